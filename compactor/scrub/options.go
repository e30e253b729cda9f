package scrub

import (
	"context"
	"iter"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
)

// Catalog is the part of the catalog that a Scrubber uses. It moves live files into and out of quarantine, and stores the
// progress of a pass in a property. It cannot add or remove files.
type Catalog interface {
	Snapshot() *manifest.Snapshot
	Refresh(ctx context.Context) error

	Quarantined(ctx context.Context) ([]catalog.Quarantined, error)
	Quarantine(ctx context.Context, fileID, what string) error
	Acquit(ctx context.Context, fileID string) error

	BucketProperty(ctx context.Context, name string) (value string, err error)
	UpdateBucketProperty(ctx context.Context, name string, change func(old string) string) (value string, err error)
}

// Schedule sets how fast and how often files are read.
type Schedule struct {
	BytesPerSecond int64         // 0 disables scheduled passes, and lets Scrubber.Scrub read at full speed.
	Interval       time.Duration // How often each file is read.
	LongestPass    time.Duration // Raises BytesPerSecond for a store that would take longer; 0: never.
}

// rateFor returns the bytes per second of a pass over some live files.
func (s Schedule) rateFor(files iter.Seq[*manifest.File]) int64 {
	if s.LongestPass == 0 || s.BytesPerSecond == 0 {
		return s.BytesPerSecond
	}
	var bytes int64
	for f := range files {
		bytes += f.Size
	}
	return max(s.BytesPerSecond, int64(float64(bytes)/s.LongestPass.Seconds()))
}

// DefaultSchedule reads every file once a month. Half of the month is left for growth and outages.
func DefaultSchedule() Schedule {
	return Schedule{BytesPerSecond: 8 << 20, Interval: 30 * 24 * time.Hour, LongestPass: 15 * 24 * time.Hour}
}

// Options configure a Scrubber. Only Registerer may be nil.
type Options struct {
	Schedule
	Catalog    Catalog
	Bucket     bucket.Bucket // It must not cache reads.
	Registerer prometheus.Registerer
	Log        *slog.Logger
	Now        func() time.Time
	// Leads reports whether this node runs the scheduled passes.
	Leads func() bool
	// Leased returns a context in which catalog changes fail once this node has lost its lease.
	Leased func(context.Context) context.Context
}
