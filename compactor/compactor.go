package compactor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"herringbone/compactor/gc"
	"herringbone/compactor/merge"
	"herringbone/compactor/plan"
	"herringbone/compactor/retention"
	"herringbone/compactor/scrub"
	"herringbone/internal/work"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// executor runs jobs. Tests have one that fails when they want.
type executor interface {
	Run(ctx context.Context, s *manifest.Snapshot, j plan.Job) (merge.Result, error)
}

// Compactor keeps the files of a node's catalog in order.
//
// Concurrency: every method may be called from any goroutine. Rounds of
// compaction wait for each other; the other steps run beside them.
type Compactor struct {
	opts      Options                 // As at the start.
	current   atomic.Pointer[Options] // See Tune.
	tuning    sync.Mutex              // Held by Tune, so that current and retention get the same options.
	executor  executor
	merger    *merge.Executor // The same, except in tests.
	plan      func(plan.State) []plan.Job
	metrics   *metrics
	collector *gc.Collector
	scrubber  *scrub.Scrubber
	retention *retention.Manager
	journal   *journal

	poke       chan struct{}         // Asks Run for a round; holds one.
	working    chan struct{}         // Holds one while a round is under way.
	requested  atomic.Int32          // How many rounds wait for working, apart from Run's.
	turns      map[series.Tenant]int // When each tenant with jobs had its last one. Of the round that is under way.
	findings   *findings
	deletes    *deleteMatches
	oldIndexes fileFacts[bool]
	rewritten  rewrittenBytes
	expired    fileFacts[expiredCount]
	// countedExpired is set when a plan has read, or a job has rewritten, files that a size cutoff may have waited for.
	countedExpired atomic.Bool
}

// New returns a compactor. It starts nothing.
func New(o Options) (*Compactor, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	o.Levels.MemoryBytes = o.levelsMemory()
	c := &Compactor{
		opts: o, plan: plan.Make, journal: newJournal(), findings: newFindings(), deletes: newDeleteMatches(),
		poke: make(chan struct{}, 1), working: make(chan struct{}, 1),
	}
	c.current.Store(&o)
	c.scrubber = scrub.New(scrub.Options{
		Schedule: o.Scrub, Catalog: o.Catalog, Bucket: o.stored(), Registerer: o.Registerer, Log: o.log(), Now: c.now, Leads: c.leads, Leased: c.leased,
	})
	c.metrics = newMetrics(o.Registerer, o.Catalog, c.journal, c.scrubber)
	c.registerConversionMetrics()
	c.retention = c.newRetention()
	c.merger = merge.New(merge.Options{
		Bucket: o.Bucket, Catalog: o.Catalog, Node: o.Node, Concurrency: o.Concurrency, MemoryBytes: o.MemoryBytes, MaxFileBytes: o.Levels.MaxFileBytes,
		ReadBytesPerSecond: o.ReadBytesPerSecond, WriteBytesPerSecond: o.WriteBytesPerSecond,
		Duty: o.Duty, DutyUnderLoad: o.DutyUnderLoad, Now: o.Now, MayWrite: c.retention.MayWrite,
		MayGrow: c.retention.MayGrow, Drops: dropOrder{c},
	})
	c.executor = c.merger
	refused := func(step string) { c.metrics.refused.WithLabelValues(step).Inc() }
	c.collector = gc.New(gc.Options{
		Catalog: o.Catalog, Bucket: o.Bucket, Stored: o.stored(), Registerer: o.Registerer, Collect: o.Collect, Orphans: o.Orphans,
		Refused: refused, LastErasure: o.LastErasure, MayDelete: o.MayDelete,
	})
	return c, nil
}

func (c *Compactor) now() time.Time { return c.opts.now() }

func (o *Options) now() time.Time {
	if o.Now == nil {
		return time.Now()
	}
	return o.Now()
}

func (c *Compactor) leads() bool { return c.opts.Leads == nil || c.opts.Leads() }

// leased is the context of work that is planned now.
func (c *Compactor) leased(ctx context.Context) context.Context {
	if c.opts.Leased == nil {
		return ctx
	}
	return c.opts.Leased(ctx)
}

// Poke says that something has changed, so that Run looks now.
func (c *Compactor) Poke() { signal(c.poke) }

// noted notes the success of a step if err is nil. It returns err.
func (c *Compactor) noted(step string, err error) error {
	if err == nil {
		c.journal.Done(step, c.now())
	}
	return err
}

// retry makes the pauses of a loop after failures.
func (c *Compactor) retry(name string) *work.Retry {
	return &work.Retry{What: name, First: time.Second, Most: time.Minute, Log: c.opts.log()}
}

// wait returns after d, or when ctx ends or wake has something.
func wait(ctx context.Context, d time.Duration, wake <-chan struct{}) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	case <-wake:
	}
}

// guarded turns a panic into an error that names what was being done.
func guarded(what string, do func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%s: panic: %v\n%s", what, p, debug.Stack())
		}
	}()
	return do()
}

// Options steer a Compactor. Those without a default must be set.
type Options struct {
	Catalog Catalog
	Bucket  bucket.Bucket
	// Stored is what the checks of stored bytes read; nil: Bucket. It differs where Bucket
	// has copies.
	Stored     bucket.Bucket
	Node       string                // Writer of the outputs.
	Registerer prometheus.Registerer // nil: metrics are kept and not shown.
	Log        *slog.Logger          // nil: slog.Default.
	Now        func() time.Time      // The clock; nil is time.Now.
	// Owns says whether a job on a partition is this node's. It saves nodes double
	// work and need not be right; nil owns all.
	Owns func(t series.Tenant, partition string) bool
	// Leads says whether this node does what is done once for all nodes that share the
	// catalog: retention, collection and scrub. It need not be right either; nil: it does.
	Leads func() bool

	// CleanNow reports whether a tenant's deleted samples must be removed without waiting for Levels.CleanAge. It may be nil.
	CleanNow func(series.Tenant) bool

	// BeforeExpire, if not nil, is called before each retention run and may call Tune. If it fails, nothing expires.
	BeforeExpire func(context.Context) error
	// AfterAccepting, if not nil, is called when a retention run has changed the accepted settings.
	AfterAccepting func(context.Context)

	// LastErasure returns the ID of the delete request with which a tenant of that name was last erased, or "". It may be nil.
	LastErasure func(series.Tenant) string
	// MayDelete sets gc.Collector.MayDelete.
	MayDelete func(context.Context) (bool, error)

	// Leased returns a context of which commits are refused once this node has lost its
	// share to others. It is called before each plan; nil: nobody else takes it.
	Leased func(context.Context) context.Context

	Interval    time.Duration // Pause when there is nothing to do.
	Concurrency int           // Jobs, or ranges of jobs, side by side.
	Levels      plan.Levels
	Rules       []plan.Rule

	// UseStartTimestamps is set if series may depend on start timestamps to show their counter resets. See plan.Job.
	UseStartTimestamps bool

	// Iceberg has the tenants whose files are written in, and converted to, the Iceberg-compatible format.
	Iceberg map[series.Tenant]bool

	MemoryBytes         int64   // Of all jobs together.
	ReadBytesPerSecond  int64   // Of all jobs together; 0: as fast as it goes.
	WriteBytesPerSecond int64   // Of all jobs together; 0: as fast as it goes.
	Duty                float64 // Share of a core that one job may use, up to 1.
	DutyUnderLoad       float64 // … while other goroutines of the process wait for a core. Not more than Duty holds.

	// Retention has rules for some series. Of all that match a series the shortest
	// holds; where none matches, DefaultKeep does or what TenantKeep says instead.
	Retention         []plan.RetentionRule
	DefaultKeep       time.Duration                   // 0: for ever.
	TenantKeep        map[series.Tenant]time.Duration // Instead of DefaultKeep; 0: for ever.
	RetentionInterval time.Duration
	// RetentionDelay is how long a change that may keep less waits before it touches files.
	RetentionDelay time.Duration
	// MaxExpireShare, 0 to 1: a change that expires a larger fraction of the bytes is held until it is confirmed. After a jump
	// of the clock, a run is blocked if it expires that much in more than Collect.MinFiles files.
	MaxExpireShare float64
	// RetentionConfirmed applies all changes at once.
	RetentionConfirmed bool
	// RetentionTemporary keeps these settings from being recorded as accepted or pending.
	RetentionTemporary bool
	// Flush writes the unflushed samples of all nodes to files. It may be nil.
	Flush func(context.Context) error
	// HasUnflushed is storage.Store.HasUnflushed. It may be nil only if all samples are in files.
	HasUnflushed func(ctx context.Context, t series.Tenant, partition string, minT, maxT int64) (bool, error)
	// Previous has the retention periods that applied before the catalog recorded any. It may be nil.
	Previous *Options
	// SizeLimits are in bytes, by tenant or retention.WholeStore.
	SizeLimits map[series.Tenant]int64
	// WALBytes returns the size of this node's WAL. It may be nil.
	WALBytes func() int64
	// DiskSpace returns the free and total bytes of the disk with the files. It is nil for an object store.
	DiskSpace func() (free, total int64, err error)

	LongestQuery time.Duration // No query holds files for longer.
	Collect      gc.CollectorOptions
	Orphans      gc.OrphanOptions
	Scrub        scrub.Schedule
}

// DefaultOptions are right for a node that ingests up to some hundred thousand
// samples a second. They keep everything for ever.
func DefaultOptions() Options {
	return Options{
		Interval:          30 * time.Second,
		Concurrency:       1,
		Levels:            plan.DefaultLevels(),
		MemoryBytes:       JobMemoryBytes,
		Duty:              1,
		DutyUnderLoad:     0.25,
		RetentionInterval: 10 * time.Minute,
		RetentionDelay:    retention.DefaultOptions().RetentionDelay,
		MaxExpireShare:    retention.DefaultOptions().MaxExpireShare,
		LongestQuery:      30 * time.Minute,
		Collect:           gc.DefaultOptions().Collect,
		Orphans:           gc.DefaultOptions().Orphans,
		Scrub:             scrub.DefaultSchedule(),
	}
}

// stored is what the checks of stored bytes read.
func (o Options) stored() bucket.Bucket {
	if o.Stored == nil {
		return o.Bucket
	}
	return o.Stored
}

// Validate names the first option that cannot work.
func (o Options) Validate() error {
	switch {
	case o.Catalog == nil || o.Bucket == nil:
		return errors.New("compactor: Catalog or Bucket is missing")
	case o.Node == "":
		return errors.New("compactor: Node is empty")
	case o.Interval <= 0:
		return errors.New("compactor: Interval is not positive")
	case o.Concurrency < 1:
		return errors.New("compactor: Concurrency is below 1")
	case o.MemoryBytes <= 0:
		return errors.New("compactor: MemoryBytes is not positive")
	case o.ReadBytesPerSecond < 0 || o.WriteBytesPerSecond < 0:
		return errors.New("compactor: ReadBytesPerSecond or WriteBytesPerSecond is negative")
	case !(o.Duty > 0 && o.Duty <= 1):
		return errors.New("compactor: Duty is not above 0 and at most 1")
	case !(o.DutyUnderLoad > 0 && o.DutyUnderLoad <= 1):
		return errors.New("compactor: DutyUnderLoad is not above 0 and at most 1")
	}
	if err := o.Levels.Validate(); err != nil {
		return fmt.Errorf("compactor: Levels: %w", err)
	}
	for i := range o.Rules {
		if err := o.Rules[i].Validate(); err != nil {
			return fmt.Errorf("compactor: rule %d of Rules: %w", i+1, err)
		}
	}
	return errors.Join(o.validateRetention(), o.validateCleaning())
}

func (o Options) validateRetention() error {
	switch {
	case o.RetentionInterval <= 0:
		return errors.New("compactor: RetentionInterval is not positive")
	case o.RetentionDelay < 0:
		return errors.New("compactor: RetentionDelay is negative")
	case o.DefaultKeep < 0:
		return errors.New("compactor: DefaultKeep is negative")
	case !share(o.MaxExpireShare):
		return errors.New("compactor: MaxExpireShare is not within 0 and 1")
	}
	for t, keep := range o.TenantKeep {
		if keep < 0 {
			return fmt.Errorf("compactor: TenantKeep of %s is negative", t)
		}
	}
	for i, r := range o.Retention {
		if len(r.Matchers) == 0 {
			return fmt.Errorf("compactor: rule %d of Retention has no matchers; what no rule matches is kept for DefaultKeep", i+1)
		}
		if r.Keep < 0 {
			return fmt.Errorf("compactor: Keep of rule %d of Retention is negative", i+1)
		}
	}
	return nil
}

func (o Options) validateCleaning() error {
	c := o.Collect
	switch {
	case o.LongestQuery <= 0:
		return errors.New("compactor: LongestQuery is not positive")
	case c.Grace <= o.LongestQuery:
		return fmt.Errorf("compactor: Collect.Grace %v is not longer than LongestQuery %v: a query could lose its files", c.Grace, o.LongestQuery)
	case c.Interval <= 0:
		return errors.New("compactor: Collect.Interval is not positive")
	case !share(c.MaxShare):
		return errors.New("compactor: Collect.MaxShare is not within 0 and 1")
	case c.MinFiles < 0:
		return errors.New("compactor: Collect.MinFiles is negative")
	case o.Orphans.Interval < 0:
		return errors.New("compactor: Orphans.Interval is negative")
	case o.Orphans.Interval > 0 && o.Orphans.Age < time.Hour:
		return errors.New("compactor: Orphans.Age is below an hour: an object that is about to be committed could be taken for one")
	case o.Scrub.BytesPerSecond < 0:
		return errors.New("compactor: Scrub.BytesPerSecond is negative")
	case o.Scrub.BytesPerSecond > 0 && o.Scrub.Interval <= 0:
		return errors.New("compactor: Scrub.Interval is not positive")
	}
	return nil
}

func share(f float64) bool { return f >= 0 && f <= 1 }

// log is where Run writes.
func (o Options) log() *slog.Logger {
	if o.Log == nil {
		return slog.Default()
	}
	return o.Log
}

// levelsMemory is what the inputs of a merge may take: the rest is for outputs.
func (o Options) levelsMemory() int64 {
	if o.Levels.MemoryBytes > 0 {
		return o.Levels.MemoryBytes
	}
	return o.MemoryBytes / 4 * 3
}

// Run does all the work until ctx ends, then returns nil. It is where errors are
// logged; none ends it.
func (c *Compactor) Run(ctx context.Context) error {
	var g errgroup.Group
	g.Go(func() error { c.compactLoop(ctx); return nil })
	g.Go(func() error { c.checkDeletesLoop(ctx); return nil })
	g.Go(func() error { c.partitioningLoop(ctx); return nil })
	collect := make(chan struct{}, 1)
	g.Go(func() error { c.paceBySize(ctx, collect); return nil })
	c.loop(ctx, &g, "retention", c.opts.RetentionInterval, c.retention.Requests(), func(ctx context.Context, early bool) error {
		return c.retain(ctx, c.now(), early, retention.Approval{})
	})
	c.loop(ctx, &g, "collection", c.opts.Collect.Interval, collect, func(ctx context.Context, _ bool) error { return c.Collect(ctx, c.now()) })
	if c.opts.Orphans.Interval > 0 {
		c.loop(ctx, &g, "collection of orphans", c.opts.Orphans.Interval, nil, func(ctx context.Context, _ bool) error { return c.CollectOrphans(ctx, c.now()) })
	}
	if c.opts.Scrub.BytesPerSecond > 0 {
		g.Go(func() error { c.scrubLoop(ctx); return nil })
	}
	return g.Wait()
}

// leaderPoll is how often a follower checks whether it has become the leader.
const leaderPoll = 500 * time.Millisecond

// loop takes a step at once and then in intervals. When woken, it takes an extra, early one. If it failed because something
// was used up, the next try comes sooner. A step that falls due on a follower is taken as soon as that node becomes the leader.
func (c *Compactor) loop(ctx context.Context, g *errgroup.Group, name string, every time.Duration, wake <-chan struct{}, step func(ctx context.Context, early bool) error) {
	tries := c.retry(name)
	g.Go(func() error {
		var due time.Time
		for ctx.Err() == nil {
			if !c.leads() {
				wait(ctx, leaderPoll, nil)
				continue
			}
			pause, early := every, time.Now().Before(due)
			err := guarded(name, func() error { return step(c.leased(ctx), early) })
			switch {
			case err == nil, errors.Is(err, catalog.ErrLost) && c.lost(err): // Others do it now.
				tries.Succeeded()
			case ctx.Err() == nil:
				c.metrics.failures.WithLabelValues(name).Inc()
				if again := tries.Failed(err); exhausted(err) {
					pause = min(every, again)
				}
			}
			if !early {
				due = time.Now().Add(pause)
			}
			wait(ctx, time.Until(due), wake)
		}
		return nil
	})
}

// compactLoop runs rounds as long as they find work, and then pauses until the
// interval is over or Poke is called. If a job failed because something was used up
// that all need, it pauses in any case.
func (c *Compactor) compactLoop(ctx context.Context) {
	tries := newBackoff()
	tries.mostExhausted = min(backoffExhausted, c.collectionPause())
	rounds := c.retry("compaction")
	report := func(errs []error) {
		signal(c.deletes.wake) // The round may have seen new requests or added files.
		for _, e := range errs {
			c.opts.log().Error("compaction job failed", "err", e)
		}
	}
	pauseAfter := func(err error) time.Duration { return min(rounds.Failed(err), max(tries.mostExhausted, time.Second)) }
	for ctx.Err() == nil {
		t, err := c.round(ctx, round{tries: tries, report: report, pauseAfter: pauseAfter})
		if ctx.Err() != nil {
			return
		}
		report(t.errs)
		if err != nil {
			c.metrics.failures.WithLabelValues("planning").Inc()
			err = fmt.Errorf("plan: %w", err)
		}
		switch err = cmp.Or(err, t.exhausted); {
		case err != nil:
			wait(ctx, pauseAfter(err), nil)
			continue
		case t.ran == 0:
			wait(ctx, c.tuned().Interval, c.poke)
		default:
			rounds.Succeeded()
		}
	}
}

// scrubLoop runs a pass whenever one is due and this node leads, until ctx ends.
func (c *Compactor) scrubLoop(ctx context.Context) {
	walk, tries := scrub.NewWalk(c.opts.Scrub.BytesPerSecond), c.retry("scrub")
	for ctx.Err() == nil {
		pause := c.tuned().Interval
		err := guarded("scrub", func() error {
			idle, err := c.scrubber.RunIfDue(ctx, walk)
			pause = max(pause, idle)
			return err
		})
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			c.scrubber.CountError()
			pause = tries.Failed(err)
		default:
			tries.Succeeded()
		}
		wait(ctx, pause, nil)
	}
}

// retain applies retention and ends the deletes that are done.
func (c *Compactor) retain(ctx context.Context, now time.Time, early bool, by retention.Approval) error {
	return errors.Join(c.expire(ctx, now, early, by), c.LiftDone(ctx))
}

// Collect deletes the objects of files that were removed long enough before now;
// see gc.Collector.
func (c *Compactor) Collect(ctx context.Context, now time.Time) error {
	return c.noted(stepCollect, c.collector.Collect(ctx, now))
}

// CollectOrphans deletes objects that the catalog never knew; see
// gc.Collector.
func (c *Compactor) CollectOrphans(ctx context.Context, now time.Time) error {
	return c.noted(stepOrphans, c.collector.CollectOrphans(ctx, now))
}

// Scrub reads every live file once; see scrub.Scrubber.Scrub.
func (c *Compactor) Scrub(ctx context.Context) error { return c.scrubber.Scrub(ctx) }

// OnceOptions choose what RunOnce does. What is chosen is done in the order of
// the fields.
type OnceOptions struct {
	Now time.Time // Instead of Options.Now; zero is that.

	Expire   bool   // Retention.
	EndWaits bool   // With Expire: apply the waiting changes, unless a change is held.
	Confirm  string // With Expire: apply the pending change with this ID.
	Compact  bool   // Jobs, until there are none.
	Jobs     int    // With Compact: end after so many jobs, or a few more if several run at once; 0 is all.
	CleanAll bool   // With Compact: also all deletes.
	Collect  bool   // Objects of files that were removed long enough ago.
	Orphans  bool   // Objects that the catalog does not know.
	Scrub    bool   // Every file, once.
}

// RunOnce takes each of the chosen steps and returns when they are done. A
// step's error does not keep the others from being done.
func (c *Compactor) RunOnce(ctx context.Context, o OnceOptions) error {
	at := func() time.Time {
		if o.Now.IsZero() {
			return c.now()
		}
		return o.Now
	}
	var errs []error
	step := func(chosen bool, name string, do func() error) {
		if chosen && ctx.Err() == nil {
			errs = append(errs, guarded(name, do))
		}
	}
	step(o.Expire, "retention", func() error {
		return c.retain(ctx, at(), false, retention.Approval{ID: o.Confirm, EndWaits: o.EndWaits})
	})
	step(o.Compact, "compaction", func() error { return c.settle(ctx, at, o.CleanAll, o.Jobs) })
	// An offline command has no later retention run for a cutoff that has waited for the planner.
	finishesBoth := o.Expire && o.Compact && o.Jobs == 0
	for finishesBoth && errors.Join(errs...) == nil && c.countedExpired.Swap(false) {
		step(true, "retention", func() error { return c.retain(ctx, at(), false, retention.Approval{}) })
		step(true, "compaction", func() error { return c.settle(ctx, at, o.CleanAll, 0) })
	}
	step(o.Collect, "collection", func() error { return c.Collect(ctx, at()) })
	step(o.Orphans, "collection of orphans", func() error { return c.CollectOrphans(ctx, at()) })
	step(o.Scrub, "scrub", func() error { return c.Scrub(ctx) })
	return errors.Join(append(errs, ctx.Err())...)
}

// Settle compacts until only jobs are left that fail. It returns their errors.
func (c *Compactor) Settle(ctx context.Context) error { return c.settle(ctx, c.now, false, 0) }

func (c *Compactor) settle(ctx context.Context, now func() time.Time, cleanAll bool, most int) error {
	tries := newBackoff()
	var errs []error
	ran := 0
	for {
		unchecked := c.checkDeletes(ctx)
		t, err := c.round(ctx, round{now: now, cleanAll: cleanAll, tries: tries, most: max(most-ran, 0)})
		errs = append(errs, t.errs...)
		if series.DiskFull(t.exhausted) { // Smaller jobs may find space.
			errs, t.exhausted = append(errs, t.exhausted), nil
		}
		if err = cmp.Or(err, t.exhausted); err != nil {
			return fmt.Errorf("compact: %w", errors.Join(append(errs, err)...))
		}
		if ran += t.ran; t.ran == 0 || most > 0 && ran >= most {
			return errors.Join(append(errs, unchecked)...)
		}
	}
}

// Planned is what would be done now.
func (c *Compactor) Planned(ctx context.Context) ([]plan.Job, error) {
	if err := c.opts.Catalog.Refresh(ctx); err != nil {
		return nil, fmt.Errorf("plan: %w", err)
	}
	if _, err := c.deletes.check(ctx, c.opts.Bucket, c.opts.Catalog.Snapshot); err != nil {
		return nil, fmt.Errorf("plan: %w", err)
	}
	jobs, _, err := c.planned(ctx, &round{})
	return jobs, err
}

func (c *Compactor) tuned() *Options { return c.current.Load() }

// Tune changes options of a running compactor, from the next plan on: Interval,
// Concurrency, Levels except MaxFileBytes, Rules, UseStartTimestamps, Iceberg, the limits of bytes a second, Duty,
// DutyUnderLoad, and how long data is kept. Other differences are ignored. Errors
// are those of o.Validate; nothing has changed then.
func (c *Compactor) Tune(o Options) error {
	o.Catalog, o.Bucket = c.opts.Catalog, c.opts.Bucket
	if err := o.Validate(); err != nil {
		return err
	}
	o.MemoryBytes, o.Levels.MaxFileBytes = c.opts.MemoryBytes, c.opts.Levels.MaxFileBytes
	o.Levels.MemoryBytes = o.levelsMemory()
	c.merger.Pace(o.ReadBytesPerSecond, o.WriteBytesPerSecond, o.Duty, o.DutyUnderLoad)
	c.merger.SetConcurrency(o.Concurrency)
	c.tuning.Lock()
	defer c.tuning.Unlock()
	c.current.Store(&o)
	c.retention.Tune(o.RetentionOptions())
	c.Poke()
	return nil
}

// Pauses after failures of one job.
const (
	backoffFirst = time.Minute
	backoffMost  = time.Hour
	// backoffExhausted is the longest pause of a job that found no descriptor, memory
	// or disk space. Others may need less of it, and run meanwhile.
	backoffExhausted = 10 * time.Minute
	// racesFree is how often in a row a job may lose a race without a pause. Once
	// or twice is normal; more looks like a plan that can never be committed.
	racesFree = 2
)

// backoff remembers jobs that did not work out, so that each is tried less and
// less often and none holds up the others. It is for one goroutine at a time.
type backoff struct {
	jobs          map[string]trouble
	mostExhausted time.Duration // At most backoffExhausted.
}

type trouble struct {
	failures int
	races    int
	until    time.Time // Not to be tried before.
}

func newBackoff() *backoff {
	return &backoff{jobs: map[string]trouble{}, mostExhausted: backoffExhausted}
}

// jobKey is the same for a job of the next plan with the same purpose, whatever its
// inputs are then.
func jobKey(j plan.Job) string {
	return fmt.Sprintf("%s %s %s %s L%d day %d+%d", j.Kind, j.Tenant, j.Rows, j.Partition, j.Level, j.Unit.Day, j.Unit.Days)
}

func (b *backoff) ready(j plan.Job, now time.Time) bool { return !now.Before(b.jobs[jobKey(j)].until) }

func (b *backoff) hasFailed(j plan.Job) bool { return b.jobs[jobKey(j)].failures > 0 }

func (b *backoff) failed(j plan.Job, now time.Time) {
	t := b.jobs[jobKey(j)]
	t.until = now.Add(pause(t.failures))
	t.failures++
	b.jobs[jobKey(j)] = t
}

func (b *backoff) exhausted(j plan.Job, now time.Time) {
	t := b.jobs[jobKey(j)]
	t.until = now.Add(min(pause(t.failures), b.mostExhausted))
	t.failures++
	b.jobs[jobKey(j)] = t
}

func (b *backoff) lost(j plan.Job, now time.Time) {
	t := b.jobs[jobKey(j)]
	if t.races >= racesFree {
		t.until = now.Add(pause(t.races - racesFree))
	}
	t.races++
	b.jobs[jobKey(j)] = t
}

func (b *backoff) succeeded(j plan.Job) { delete(b.jobs, jobKey(j)) }

// sweep forgets jobs that have not been seen for long: their plans are outdated.
func (b *backoff) sweep(now time.Time) {
	for k, t := range b.jobs {
		if now.Sub(t.until) > 2*backoffMost && !t.until.IsZero() {
			delete(b.jobs, k)
		}
	}
}

func pause(failures int) time.Duration {
	return min(backoffFirst<<min(failures, 10), backoffMost)
}

// exhausted reports whether something was used up that all steps need.
func exhausted(err error) bool { return series.Exhausted(err) || errors.Is(err, series.ErrOverload) }
