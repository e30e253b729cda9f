package retention

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Options configure a Manager. An Admission and CheckChange use only some of them.
type Options struct {
	// Manager.Tune can change the settings in this group.

	// Retention has rules for some series. The shortest rule that matches applies. If none does, TenantKeep or DefaultKeep applies.
	Retention   []plan.RetentionRule
	DefaultKeep time.Duration                   // 0 is forever.
	TenantKeep  map[series.Tenant]time.Duration // Overrides DefaultKeep.
	SizeLimits  map[series.Tenant]int64         // In bytes, by tenant or WholeStore.
	Rules       []plan.Rule                     // For downsampling.
	// RetentionDelay is how long a change that may keep less waits before it touches files.
	RetentionDelay time.Duration
	// A change that expires more than MaxExpireShare of the bytes is held until it is confirmed. After a jump of the clock, a run
	// is blocked if it expires that much in more than MinFiles files.
	MaxExpireShare float64
	MinFiles       int
	// Interval is the pause between runs.
	Interval time.Duration
	// Lateness is how far a size cutoff stays behind the present.
	Lateness time.Duration
	// SparseRows is plan.Levels.SparseRows.
	SparseRows int64
	// RetentionConfirmed applies all changes at once.
	RetentionConfirmed bool
	// RetentionTemporary keeps these settings from being recorded as accepted or pending.
	RetentionTemporary bool

	// A Manager requires the fields in this group.

	Catalog Catalog
	Log     *slog.Logger
	// Leads reports whether this node is the one that runs retention. See follower.go.
	Leads func() bool
	// FreesSpace reports whether compaction has a job due that frees space for some tenants. A size cutoff waits for such
	// jobs. It must not read objects.
	FreesSpace func(ctx context.Context, s *manifest.Snapshot, tenants []series.Tenant, c Constraints, now time.Time) (bool, error)
	// WakeCompaction signals that there may be new jobs. It must not block.
	WakeCompaction func()
	// Refused counts the changes and runs that a safety limit has stopped, and LostRaces the commits that conflicted.
	Refused, LostRaces prometheus.Counter

	// The remaining fields are optional.

	Registerer prometheus.Registerer
	Now        func() time.Time // The default is time.Now.
	// Previous has the retention periods that applied before the catalog recorded any.
	Previous *Options
	// BeforeExpire is called before each run and may call Manager.Tune. If it fails, nothing expires.
	BeforeExpire func(context.Context) error
	// AfterAccepting is called when a run has changed the accepted settings.
	AfterAccepting func(context.Context)
	// Flush writes the unflushed samples of all nodes to files.
	Flush func(context.Context) error
	// WALBytes returns the size of this node's WAL.
	WALBytes func() int64
	// DiskSpace returns the free and total bytes of the disk with the files. It is nil for an object store.
	DiskSpace func() (free, total int64, err error)
	// Grace and IcebergHold are how long garbage collection keeps removed files. An Admission waits accordingly.
	Grace, IcebergHold time.Duration
}

// DefaultOptions returns the default RetentionDelay and MaxExpireShare. They retain everything.
func DefaultOptions() Options { return Options{RetentionDelay: 24 * time.Hour, MaxExpireShare: 0.5} }

func (o *Options) now() time.Time {
	if o.Now == nil {
		return time.Now()
	}
	return o.Now()
}

// tunable is what Tune can change. It never changes itself.
type tunable struct {
	Options
	policy       *plan.Policy
	configured   *allSettings
	retentionKey string // See retentionKeyOf.
}

func newTunable(o Options) *tunable {
	t := &tunable{Options: o, policy: plan.NewPolicy(o.Retention, o.DefaultKeep, o.TenantKeep, o.Rules)}
	t.configured = configuredSettings(t)
	t.retentionKey = retentionKeyOf(t)
	return t
}

// retentionKeyOf returns a hash of everything in the configuration that decides what a retention run does.
func retentionKeyOf(t *tunable) string {
	lines := []string{fmt.Sprint(t.RetentionDelay, t.MaxExpireShare, t.Lateness, t.MinFiles, t.configured.Default)}
	for _, scope := range slices.Sorted(slices.Values(t.configured.scopes())) {
		lines = append(lines, fmt.Sprintf("%q %s", scope, t.configured.of(scope).key()))
	}
	return shortHash(strings.Join(lines, "\n"))
}
