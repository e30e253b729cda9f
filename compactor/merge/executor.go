package merge

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"herringbone/compactor/plan"
	"herringbone/internal/work"
	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
)

// Defaults of Options.
const (
	defaultMemoryBytes  = 256 << 20
	defaultMaxFileBytes = 512 << 20
)

// Options steer an Executor. Zero fields take the default.
type Options struct {
	Bucket  bucket.Bucket
	Catalog manifest.Committer
	Node    string // Who writes, for the catalog and for people.

	// Concurrency is how many jobs, or ranges of jobs, work at once. 0 does not limit.
	Concurrency int
	// MemoryBytes is what the jobs that run at once may take together; default
	// defaultMemoryBytes. A job that needs more runs, but alone.
	MemoryBytes int64
	// MaxFileBytes is about where an output ends and the next begins; default
	// defaultMaxFileBytes. One series is never in two outputs of one window.
	MaxFileBytes int64

	// Bytes a second that all jobs together read and write; 0 does not limit.
	ReadBytesPerSecond, WriteBytesPerSecond int64
	// Duty is the share of the time, above 0 and at most 1, that a job works; the
	// rest it pauses, for others to have the processor. Default 1: no pause.
	Duty float64
	// DutyUnderLoad is that share while other goroutines of the process wait for a
	// core. Default, and at most, Duty: a job makes no way for them.
	DutyUnderLoad float64
	Now           func() time.Time // Default time.Now.
	// MayWrite, if not nil, is called before each write of samples or aggregates. Its error ends the job.
	MayWrite func(bytes int) error
	// MayGrow, if not nil, decides whether a split or Coarsen is committed, given the size of its outputs.
	MayGrow func(ctx context.Context, j *plan.Job, outputBytes int64) (bool, error)
	// Drops may be nil only if nothing is written while jobs run.
	Drops DropOrder
	// BlockSeries, if not 0, replaces block.DefaultBlockSeries. Tests split small indexes with it.
	BlockSeries int
}

// DropOrder orders the jobs that drop raw samples with writes. An error that wraps manifest.ErrConflict makes the job give way.
type DropOrder interface {
	// Check fails if the job's period has samples that are not in the snapshot that it was planned on.
	Check(ctx context.Context, planned *manifest.Snapshot, j *plan.Job) error
	// Commit announces the job, repeats Check, and calls commit with the announcement.
	Commit(ctx context.Context, planned *manifest.Snapshot, j *plan.Job, commit func(*manifest.Drop) error) error
}

func (o Options) withDefaults() Options {
	if o.Concurrency <= 0 {
		o.Concurrency = math.MaxInt32
	}
	if o.MemoryBytes <= 0 {
		o.MemoryBytes = defaultMemoryBytes
	}
	if o.MaxFileBytes <= 0 {
		o.MaxFileBytes = defaultMaxFileBytes
	}
	if o.Duty <= 0 || o.Duty > 1 {
		o.Duty = 1
	}
	if o.DutyUnderLoad <= 0 || o.DutyUnderLoad > o.Duty {
		o.DutyUnderLoad = o.Duty
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	return o
}

// Executor runs jobs: it reads the inputs, writes the outputs, checks them, and
// commits the exchange.
//
// Concurrency: Run may be called from any goroutine. A job waits for memory first, and then for a slot. Whoever holds a slot
// waits for neither, so there is no deadlock.
type Executor struct {
	opts   Options
	memory *semaphore.Weighted

	growing sync.Mutex // Held from MayGrow to the commit, so that two jobs do not count on the same room.

	pacing        sync.Mutex    // Guards what follows, and the concurrency and shares of opts.
	reads, writes *rate.Limiter // nil: no limit.
	slots         *semaphore.Weighted
}

// New makes an Executor.
func New(o Options) *Executor {
	o = o.withDefaults()
	return &Executor{
		opts:   o,
		memory: semaphore.NewWeighted(o.MemoryBytes),
		slots:  semaphore.NewWeighted(int64(o.Concurrency)),
		reads:  work.Limiter(o.ReadBytesPerSecond),
		writes: work.Limiter(o.WriteBytesPerSecond),
	}
}

// Pace changes the bytes a second and the shares of Options for the jobs that begin from
// now on.
func (x *Executor) Pace(readBytesPerSecond, writeBytesPerSecond int64, duty, dutyUnderLoad float64) {
	x.pacing.Lock()
	defer x.pacing.Unlock()
	o := Options{Duty: duty, DutyUnderLoad: dutyUnderLoad}.withDefaults()
	x.opts.Duty, x.opts.DutyUnderLoad = o.Duty, o.DutyUnderLoad
	x.reads, x.writes = work.Limiter(readBytesPerSecond), work.Limiter(writeBytesPerSecond)
}

// SetConcurrency changes Options.Concurrency for the jobs and ranges that begin from now on.
func (x *Executor) SetConcurrency(n int) {
	x.pacing.Lock()
	defer x.pacing.Unlock()
	if n != x.opts.Concurrency {
		x.opts.Concurrency, x.slots = n, semaphore.NewWeighted(int64(n))
	}
}

// takeSlot waits for one of Options.Concurrency. release may be called more than once.
func (x *Executor) takeSlot(ctx context.Context) (release func(), err error) {
	x.pacing.Lock()
	slots := x.slots
	x.pacing.Unlock()
	if err := slots.Acquire(ctx, 1); err != nil {
		return nil, fmt.Errorf("wait for other jobs: %w", err)
	}
	return sync.OnceFunc(func() { slots.Release(1) }), nil
}

// What a job takes of memory beside its inputs (see plan.InputMemory), measured by
// TestMemoryOfAMerge.
const (
	outputMemory = 20 << 20 // A file being written: one row group, compressors.
	workMemory   = 8 << 20  // Samples on their way.
)

// estimate is the memory that a job will take, in bytes.
func (x *Executor) estimate(j *plan.Job) int64 {
	var inputs, indexed int64
	for _, f := range j.FilesRead() {
		inputs += plan.InputMemory(f, false)
		indexed += f.Series
	}
	if j.MaxSeries > 0 {
		indexed = min(indexed, j.MaxSeries)
	}
	indexes := int64(1+len(resolutions(j.Rules))) * indexed * plan.SeriesMemory
	return workMemory + cmp.Or(j.InputMemory, inputs) + int64(writers(j))*outputMemory + indexes
}

// writers is how many files the job has open for writing at once.
func writers(j *plan.Job) int {
	if j.Split {
		return 12 // The months of a year.
	}
	n := len(resolutions(j.Rules))
	if j.Kind == plan.Coarsen || j.Kind == plan.Downsample {
		return n
	}
	if j.Kind == plan.DropSamples {
		return n + len(replacingResolutions(j)) + len(j.RawUnits())
	}
	n++
	if j.Window > 0 && j.Rows == manifest.Samples {
		minT, maxT := int64(math.MaxInt64), int64(math.MinInt64)
		for _, in := range j.Inputs {
			minT, maxT = min(minT, in.MinT), max(maxT, in.MaxT)
		}
		n += int((floor(maxT, j.Window) - floor(minT, j.Window)) / j.Window)
	}
	return n
}

// rowGroupRows is how many rows a row group of each of n files may have at most,
// so that their pages fit the memory of one job.
func (x *Executor) rowGroupRows(n int) int {
	const bytesPerRow = 12 // More than incompressible samples take.
	share := min(x.opts.MemoryBytes, defaultMemoryBytes) / 4 / int64(max(n, 1))
	return int(max(share/bytesPerRow, 16<<10))
}

// resolutions returns the different resolutions of rules, rising.
func resolutions(rules []*plan.Rule) []int64 {
	var all []int64
	for _, r := range rules {
		all = append(all, r.Resolution)
	}
	slices.Sort(all)
	return slices.Compact(all)
}
