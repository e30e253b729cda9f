package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"herringbone/internal/instrument"
	"herringbone/internal/work"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
)

// processStart precedes every write that this process has accepted.
var processStart = time.Now()

// Options configure the continuous backup of one node.
type Options struct {
	Catalog Catalog
	Files   Opener
	// Open opens the backup location. It is called until it succeeds.
	Open func(context.Context) (b bucket.Bucket, closeBucket func() error, err error)
	// Claim, if not nil, receives what the backup learns about the owner of that location.
	Claim *Claim
	// Node is the node's name. A node that replaces another under the same name replaces its WAL too.
	Node string
	// Directory is the ID of the node's data directory; see TakeName.
	Directory string
	// WALDir is the directory of the node's WAL, and WALName its name in the catalog.
	WALDir, WALName string
	// Replicated is set in a cluster, where the WAL of each shard needs a node that uploads it.
	Replicated bool
	// Leads reports whether this node creates and expires the restore points of the store.
	Leads func() bool
	// Resign lets another node lead. It is called after a failure, which may be specific to this node.
	Resign      func()
	Every, Keep time.Duration
	// FinalTimeout limits the restore point that Run creates when its context has ended. With 0, there is none.
	FinalTimeout time.Duration
	Metrics      *Metrics
	Log          *slog.Logger
	Now          func() time.Time // Defaults to time.Now.
}

// Continuous is the continuous backup of one node. Every node uploads its WAL and reports the ranges
// to the catalog. One node turns the catalog, with those reports, into restore points.
type Continuous struct {
	o           Options
	backup      Backup
	wal         *uploader
	closeBucket func() error
	lagKnown    bool
	published   time.Time         // Of the last complete restore point.
	unreported  int               // The number of consecutive restore points with Point.Unreported.
	backedUp    map[string]uint64 // See coverage.Positions.
	counted     int64             // Of backup.Copied, what is in the metric.
}

// NewContinuous returns a continuous backup. It does no I/O.
func NewContinuous(o Options) *Continuous {
	if o.Claim == nil {
		o.Claim = &Claim{}
	}
	return &Continuous{o: o, backup: Backup{From: Source{Files: o.Files, Export: o.Catalog.Export}, Now: o.Now, interval: o.Every, catalog: o.Catalog, replicated: o.Replicated}}
}

// Run backs up at the configured interval until ctx ends. It logs failures and retries.
func (c *Continuous) Run(ctx context.Context) {
	var expiry errgroup.Group
	expiry.SetLimit(1)
	defer func() {
		_ = expiry.Wait() // It logs its errors.
		c.finish(context.WithoutCancel(ctx))
		c.wal.release()
		if c.closeBucket != nil {
			if err := c.closeBucket(); err != nil {
				c.o.Log.Warn("failed to close the backup location", "err", err)
			}
		}
	}()
	c.o.Metrics.through.Store(processStart.UnixMilli())
	retry := work.Retry{What: "backup", First: min(c.o.Every, 10*time.Second), Most: max(c.o.Every, time.Minute), Log: c.o.Log}
	for expired := (time.Time{}); ; {
		began := time.Now()
		p, err := c.Step(ctx)
		if ctx.Err() != nil {
			return
		}
		pause := c.o.Every - time.Since(began)
		if err != nil {
			c.o.Metrics.failures.Inc()
			pause = retry.Failed(err)
			if p == nil {
				c.o.Resign()
			}
		} else {
			retry.Succeeded()
		}
		if p != nil && began.Sub(expired) > time.Hour {
			expired = began
			b := &Backup{To: c.backup.To, Now: func() time.Time { return p.Time }}
			expiry.TryGo(func() error { // Restore points never wait for it.
				if err := b.Expire(ctx, c.o.Keep); err != nil && ctx.Err() == nil {
					c.o.Log.Warn("failed to remove expired restore points, retrying in one hour", "err", err)
				}
				return nil
			})
		}
		if work.Sleep(ctx, pause) != nil {
			return
		}
	}
}

// finish creates the final restore point. Every node does, because the one that leads may have stopped already.
func (c *Continuous) finish(ctx context.Context) {
	if c.o.FinalTimeout == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, c.o.FinalTimeout)
	defer cancel()
	c.o.Leads, c.backup.interimEvery, c.published = func() bool { return true }, c.o.FinalTimeout/4, time.Time{}
	err := c.o.Catalog.Away()
	if err == nil {
		_, err = c.Step(ctx)
	}
	if c.published.IsZero() {
		c.o.Log.Warn("could not create a final restore point; the backup lacks the latest samples, so keep the data directory", "err", err)
		return
	}
	c.o.Log.Info("created the final restore point", "at", c.published.Format(TimeLayout))
}

// Step uploads the node's WAL. If the node leads, Step also creates a restore point and returns it.
func (c *Continuous) Step(ctx context.Context) (*Point, error) {
	p, err := c.step(ctx)
	compared := c.o.Catalog.Known() && c.o.Catalog.LogUnread() == nil
	if errors.Is(err, errForked) && compared { // A reverted catalog catches up with its log first.
		c.o.Log.Warn("starting a new backup timeline, because this store is a copy or was reverted to an earlier state", "reason", err)
		if err = EndTimeline(ctx, c.o.Catalog); err == nil {
			p, err = c.step(ctx)
		}
	}
	if err != nil && p == nil {
		c.wal.release()
	}
	// A directory may have been emptied. Opening it again recreates its subdirectories.
	if _, disk := c.backup.To.(*bucket.Directory); disk && err != nil && p == nil {
		c.backup.To = nil
	}
	return p, err
}

func (c *Continuous) step(ctx context.Context) (p *Point, err error) {
	defer c.countBytes()
	if err := c.o.Catalog.AwaitDatabase(ctx); err != nil {
		return nil, err
	}
	timeline, err := Timeline(ctx, c.o.Catalog)
	if err != nil {
		return nil, err
	}
	if err := c.o.Claim.load(ctx, c.o.Catalog); err != nil {
		return nil, err
	}
	if !c.lagKnown { // The location may take a long time to fail.
		_ = c.updateLag(ctx, timeline) // The deferred call reports the error.
	}
	defer func() { err = errors.Join(err, c.updateLag(ctx, timeline)) }()
	if c.backup.To == nil {
		to, closeBucket, err := c.o.Open(ctx)
		if err != nil {
			return nil, err
		}
		c.backup.To, c.closeBucket = to, closeBucket
	}
	if err := c.reportWAL(ctx, timeline); err != nil {
		return nil, err
	}
	if !c.o.Leads() {
		c.o.Metrics.skipped.Set(0)
		return nil, nil
	}
	return c.createPoint(ctx, timeline)
}

func (c *Continuous) countBytes() {
	copied := c.backup.Copied()
	c.o.Metrics.bytes.Add(float64(copied - c.counted))
	c.counted = copied
}

// createPoint copies the new files and creates a restore point. If that takes longer than an interval, it keeps
// uploading the WAL and writes interim restore points.
func (c *Continuous) createPoint(ctx context.Context, timeline string) (*Point, error) {
	var overtaken, logged bool
	keepUp := func(ctx context.Context, base *Point) {
		written, err := c.interimStep(ctx, timeline, base)
		if overtaken = overtaken || written; err == nil || ctx.Err() != nil {
			return
		}
		level := slog.LevelInfo
		if !errors.Is(err, errNoInterim) {
			level = slog.LevelWarn
			c.o.Metrics.failures.Inc()
		}
		if !logged {
			c.o.Log.Log(ctx, level, "restore points are delayed while the backup copies files", "err", err)
		}
		logged = true
	}
	c.backup.whileCopying = func(ctx context.Context) { keepUp(ctx, nil) }
	point, err := c.backup.Run(ctx)
	if err != nil {
		return nil, err
	}
	if overtaken && len(point.Skipped) == 0 { // Make the newest restore point use the new files.
		keepUp(ctx, &point)
		return &point, nil
	}
	return &point, c.publish(ctx, point)
}

// interimStep uploads the WAL, and writes an interim restore point if the node still leads.
func (c *Continuous) interimStep(ctx context.Context, timeline string, base *Point) (written bool, err error) {
	defer c.countBytes()
	if err := c.reportWAL(ctx, timeline); err != nil || !c.o.Leads() {
		return false, err
	}
	point, err := c.backup.writeInterim(ctx, base)
	if err != nil {
		return false, err
	}
	return true, errors.Join(c.publish(ctx, point), c.updateLag(ctx, timeline))
}

// publish announces the newest restore point in the metrics and to the other nodes.
func (c *Continuous) publish(ctx context.Context, point Point) error {
	if len(point.Unreported) == 0 {
		c.unreported = 0
	} else if c.unreported++; c.unreported%60 == 3 { // Other nodes need an interval or two for their first report.
		c.o.Log.Warn(point.unreportedWarning())
	}
	c.o.Metrics.last.Set(float64(point.Time.UnixMilli()) / 1000)
	c.o.Metrics.skipped.Set(float64(len(point.Skipped)))
	for _, why := range point.Skipped {
		return fmt.Errorf("the restore point is incomplete: %s", why)
	}
	c.published = point.Time
	return writeProperty(ctx, c.o.Catalog, newestProperty, coverage{Time: point.Time, Nodes: point.Nodes, Shards: point.shardsThrough, Positions: point.positions})
}

// reportLife is how long restore points keep including the WAL of a node that has stopped reporting.
const reportLife = time.Hour

func (c *Continuous) reportWAL(ctx context.Context, timeline string) error {
	began := c.backup.now()
	store, err := c.o.Catalog.BucketProperty(ctx, owner.IdentityProperty)
	if err != nil {
		return err
	}
	err = claim(ctx, c.backup.To, store, began)
	c.o.Claim.observe(err)
	if err != nil {
		return err
	}
	if c.wal == nil || c.wal.timeline != timeline {
		if err := c.o.Claim.save(ctx, c.o.Catalog); err != nil { // The end of a timeline removes the record.
			return err
		}
		if _, err := c.o.Catalog.UpdateBucketProperty(ctx, directoryPrefix+c.o.Directory, func(string) string { return c.o.Node }); err != nil {
			return err
		}
		c.wal.release()
		c.wal = &uploader{timeline: timeline, node: c.o.Node, dir: c.o.WALDir, log: c.o.WALName, progress: &c.backup.Progress}
	}
	c.wal.to = c.backup.To
	if err := c.wal.upload(ctx, began, c.backedUp); err != nil {
		c.wal.release()
		return fmt.Errorf("upload the WAL: %w", err)
	}
	return writeProperty(ctx, c.o.Catalog, reportPrefix+c.o.Node, report{
		Format: format, Timeline: timeline, Directory: c.o.Directory, Log: c.o.WALName,
		Through: began, Expires: c.backup.now().Add(reportLife + 2*c.o.Every), Segments: c.wal.segments, Flushed: c.wal.flushed,
	})
}

// updateLag finds out up to when the newest complete restore point has this node's samples and those of
// every shard. Until a restore point includes the node, the lag counts from the newest restore point or
// from the start of the timeline, so that a restart does not reset it.
func (c *Continuous) updateLag(ctx context.Context, timeline string) error {
	text, err := c.o.Catalog.BucketProperty(ctx, newestProperty)
	if err != nil {
		return err
	}
	var newest coverage
	if err := json.Unmarshal([]byte(cmp.Or(text, "{}")), &newest); err != nil {
		return fmt.Errorf("read the state of the backup from the catalog: %w", err)
	}
	c.backedUp = newest.Positions
	through, included := newest.Nodes[c.o.Node]
	switch {
	case included:
	case c.lagKnown:
		return nil
	case text != "":
		through = newest.Time
	default:
		if through, err = timelineStart(timeline); err != nil {
			return err
		}
	}
	if !included && processStart.Before(through) { // Nothing that the node has accepted is backed up yet.
		through = processStart
	}
	if !newest.Shards.IsZero() && newest.Shards.Before(through) {
		through = newest.Shards
	}
	c.lagKnown = true
	c.o.Metrics.through.Store(through.UnixMilli())
	return nil
}

// Metrics are the metrics of continuous backup.
type Metrics struct {
	through             atomic.Int64 // Unix milliseconds; 0 if backup is disabled.
	last, skipped, loss prometheus.Gauge
	failures, bytes     prometheus.Counter
}

// NewMetrics registers the metrics. They are 0 unless a Continuous or a LossReporter runs.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	f := instrument.New(reg, "herringbone_backup_")
	m := &Metrics{
		last:     f.Gauge("last_point_timestamp_seconds", "Time of the last restore point that this node created, or 0 if it has created none."),
		skipped:  f.Gauge("files_left_out", "Number of files and WAL ranges omitted from the last restore point because they are missing or corrupt at the source."),
		failures: f.Counter("failures_total", "Total number of backup attempts that failed or produced an incomplete restore point."),
		bytes:    f.Counter("copied_bytes_total", "Total bytes of files and WAL copied to the backup location."),
	}
	m.loss = instrument.New(reg, "herringbone_wal_").Gauge("last_loss_timestamp_seconds",
		"Time at which the store last continued without the unflushed samples of a lost disk or quorum, or 0 if it never has.")
	f.GaugeFunc("lag_seconds", "Age of the newest complete restore point that includes the samples of this node and of every shard, or 0 if backup is disabled.", func() float64 {
		if through := m.through.Load(); through != 0 {
			return time.Since(time.UnixMilli(through)).Seconds()
		}
		return 0
	})
	return m
}
