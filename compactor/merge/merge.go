package merge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"syscall"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/plan"
	"herringbone/internal/instrument"
	"herringbone/internal/work"
	"herringbone/storage/block"
	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// mergeSamples runs Merge and Downsample of samples.
func (w *task) mergeSamples() error {
	sources, err := w.openAll(anyFile)
	if err != nil {
		return err
	}
	if err := w.mergeRanges(sources); err != nil {
		return err
	}
	var rows int64
	for _, s := range sources {
		rows += s.Rows
	}
	if w.rows.in != rows {
		return differ("read %d of %d samples", w.rows.in, rows)
	}
	return nil
}

// mergeRange merges the series in the task's range.
func (w *task) mergeRange(sources []*source) error {
	m := newMerger(w)
	var to *outputs // nil: the samples stay where they are.
	if w.job.Kind == plan.Merge {
		to = w.newOutputs(w.target(manifest.Samples, w.inputs()), sources)
	}
	down := w.newDownsamplers(sources)
	for walk := newWalk(w, sources); ; {
		parts, err := walk.next()
		if err != nil {
			return err
		}
		if len(parts) == 0 {
			break
		}
		if err := w.mergeSeries(m, parts, to, down); err != nil {
			return err
		}
	}
	if to != nil {
		if err := to.finish(); err != nil {
			return err
		}
	}
	return down.finish()
}

// mergeSeries merges one series into to and makes its aggregates.
func (w *task) mergeSeries(m *merger, parts []part, to *outputs, down downsamplers) error {
	ls := parts[0].ref.Labels()
	wanted := down.begin(ls)
	if to == nil && !wanted {
		w.rows.leave(parts)
		return nil
	}
	if to != nil {
		if err := to.begin(); err != nil {
			return err
		}
	}
	err := m.stream(parts, func(s *series.Samples) error {
		if wanted {
			down.add(s)
		}
		if to == nil {
			w.rows.aggregated += int64(s.Len())
			return nil
		}
		return to.samples(ls, s)
	})
	if err != nil {
		return fmt.Errorf("merge series %v: %w", ls, err)
	}
	return down.end(ls)
}

// clean rewrites each input for itself: it keeps its place in the order of
// writing.
func (w *task) clean() error {
	for _, in := range w.job.Inputs {
		t := w.inPlace(in.File)
		if w.job.Split {
			t.level, t.unitAt = w.job.Level, w.job.SplitUnit
			t.created = in.Created // The parts have no new samples, so they need not settle again.
		}
		var err error
		switch {
		case in.Kind == manifest.Samples:
			err = w.cleanSamples(in, t)
		case in.Kind == manifest.Exemplars:
			err = w.mergeExemplars([]plan.Input{in}, t)
		default:
			err = w.cleanBuckets(in, t)
		}
		w.closeSources()
		if err != nil {
			return err
		}
	}
	return nil
}

// inPlace returns the target of a file that takes the place of f.
func (w *task) inPlace(f *manifest.File) target {
	t := w.target(f.Kind, []*manifest.File{f})
	t.partition, t.level, t.unit, t.window, t.samplesDropped = f.Partition, f.Level, plan.UnitOfFile(f), 0, f.SamplesDropped
	return t
}

func (w *task) cleanSamples(in plan.Input, t target) error {
	s, err := w.openSource(in)
	if err != nil {
		return err
	}
	return w.rewriteSamples(s, t)
}

// rewriteSamples writes the samples of s that its mask does not hide.
func (w *task) rewriteSamples(s *source, t target) error {
	sources := []*source{s}
	m := newMerger(w)
	to := w.newOutputs(t, sources)
	to.maxBytes = 0 // The output is no larger than the input.
	if w.job.Kind == plan.Convert && s.Flushed() {
		to.maxSeries = 0 // Each part would count as a flush.
	}
	err := w.eachSeries(sources, func(parts []part) error { return w.mergeSeries(m, parts, to, nil) })
	if err != nil {
		return err
	}
	return to.finish()
}

// Result says what a job did. Bytes are of objects, rows of samples, buckets or
// exemplars.
type Result struct {
	Inputs, Outputs         int   // Files; inputs that were not read are not counted.
	InputBytes, OutputBytes int64 // Of those files.
	InputRows, OutputRows   int64 // Of those files.
	Duplicates              int64 // Rows that a later written one replaced, or that became one bucket with another.
	Hidden                  int64 // Rows that tombstones hid.
	Dropped                 int64 // Samples that only aggregates are left of.
	Aggregated              int64 // Samples that stay: they went into aggregates, or no rule wanted them there.

	Ranges int              // Of series, which were merged separately.
	Files  []manifest.File  // The outputs.
	Purged []manifest.Purge // What went to the receipts of tombstones.

	Idle     bool          // The job has committed nothing, and would not if it ran again.
	StaysRaw plan.RawBytes // Why, for DropSamples.
	// RefusedBytes is the size of the outputs that Options.MayGrow has refused.
	RefusedBytes int64

	Took time.Duration // In all.
	Busy time.Duration // Without pauses and waits for limits.
}

// Run runs one job that was planned on the snapshot. When it returns nil, the
// outputs are in the catalog in the inputs' place. On an error of one of these
// kinds nothing has changed, and what was written is deleted:
//
//   - errLostRace: somebody else changed what the job works on.
//   - *DamagedError: an input cannot be read.
//   - Errors that wrap series.ErrInvalid: the job cannot be meant.
//   - *verifyError: the outputs are not what they should be.
//   - The context's error, or the bucket's.
//
// If the catalog failed to say how the commit ended, the outputs stay: they are
// live, or garbage for the collector.
func (x *Executor) Run(ctx context.Context, s *manifest.Snapshot, j plan.Job) (_ Result, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("%s of %s/%s level %d: %w", j.Kind, j.Tenant, j.Partition, j.Level, err)
		}
	}()
	if err := j.Check(); err != nil {
		return Result{}, err
	}
	if j.Kind == plan.DropSamples && !j.DryRun && x.opts.Drops != nil {
		if err := x.opts.Drops.Check(ctx, s, &j); err != nil {
			return Result{}, err
		}
	}
	need := min(x.estimate(&j), x.opts.MemoryBytes)
	if err := x.memory.Acquire(ctx, need); err != nil {
		return Result{}, fmt.Errorf("wait for memory: %w", err)
	}
	defer x.memory.Release(need)
	releaseSlot, err := x.takeSlot(ctx)
	if err != nil {
		return Result{}, err
	}
	defer releaseSlot()
	stop := work.CompactionHeadroom.Enforce()
	defer stop()
	w := newWork(ctx, x, s, &j)
	w.releaseSlot = releaseSlot
	defer func() { err = errors.Join(err, w.close()) }()
	began := time.Now()
	if err := w.run(); err != nil {
		return Result{}, err
	}
	commit := w.commit
	mayGrow := j.Split || j.Kind == plan.Coarsen && !w.idle && !j.DryRun
	if mayGrow && x.opts.MayGrow != nil {
		commit = w.commitIfItFits
	}
	if err := commit(); err != nil {
		return Result{}, err
	}
	r := w.result()
	r.Took = time.Since(began)
	r.Busy = r.Took - w.pace.Paused() - w.paused
	return r, nil
}

// run writes and verifies the outputs.
func (w *task) run() error {
	var err error
	switch {
	case w.job.Kind == plan.Clean:
		err = w.clean()
	case w.job.Kind == plan.Convert:
		err = w.convert()
	case w.job.Rows == manifest.Exemplars:
		err = w.mergeExemplars(w.job.Inputs, w.target(w.job.Rows, w.inputs()))
	case w.job.Kind == plan.DropSamples:
		err = w.dropSamples()
	case w.job.Kind == plan.Coarsen:
		err = w.coarsen()
	case w.job.Kind == plan.Merge && w.job.Rows.Resolution() > 0:
		err = w.mergeBuckets()
	case w.job.Kind == plan.Downsample:
		err = w.downsample()
	default:
		err = w.mergeSamples()
	}
	if err != nil {
		return err
	}
	return errors.Join(w.rows.balance("samples"), w.buckets.balance("buckets"))
}

// result says what was done, after the commit.
func (w *task) result() Result {
	r := Result{Files: w.made, Outputs: len(w.made), Purged: w.purges(), Ranges: w.splits + 1, Idle: w.idle, StaysRaw: w.staysRaw}
	if w.idle || w.job.DryRun {
		r.RefusedBytes = w.refusedBytes
		r.Files, r.Outputs = nil, 0 // close deletes any that were written.
		return r
	}
	for _, f := range w.inputs() {
		r.Inputs++
		r.InputBytes += f.Size
		r.InputRows += f.Rows
	}
	for _, f := range w.made {
		r.OutputBytes += f.Size
		r.OutputRows += f.Rows
	}
	r.Duplicates = w.rows.duplicates + w.buckets.duplicates
	r.Hidden = w.rows.hidden + w.buckets.hidden
	r.Dropped, r.Aggregated = w.rows.dropped, w.rows.aggregated
	return r
}

// The prefixes of the commit tokens of jobs. They tell garbage collection that the inputs were removed on purpose. Version 0.5.0
// knows only SupersedeToken, which is for outputs of another kind or unit.
const (
	CompactToken   = "compact/"
	SupersedeToken = "supersede/"
)

// commit exchanges inputs and outputs in the catalog.
func (w *task) commit() error {
	e := manifest.Edit{
		Token: CompactToken + ulid.Make().String(),
		Add:   w.made, Remove: w.removed(), Needs: w.needed(), Purged: w.purges(),
		Base: w.snapshot.Version(), Rewrite: w.job.Kind == plan.Clean || w.job.Kind == plan.Convert,
	}
	if w.job.Kind == plan.DropSamples || w.job.Split {
		e.Token = SupersedeToken + ulid.Make().String()
	}
	isEmpty := len(e.Add) == 0 && len(e.Remove) == 0
	if w.idle || w.job.DryRun || isEmpty {
		return nil
	}
	if err := errors.Join(w.ctx.Err(), w.present()); err != nil {
		return err
	}
	if !e.DropsSamples() || w.x.opts.Drops == nil {
		return w.commitEdit(e)
	}
	return w.x.opts.Drops.Commit(w.ctx, w.snapshot, w.job, func(announced *manifest.Drop) error {
		e.Drop = announced
		return w.commitEdit(e)
	})
}

// commitEdit tries once more if the outcome is unknown: the same token commits once.
func (w *task) commitEdit(e manifest.Edit) error {
	_, err := w.x.opts.Catalog.Commit(w.ctx, e)
	if err == nil {
		w.keep = true
		return nil
	}
	unknown := !errors.Is(err, manifest.ErrUnchanged) // The first attempt may succeed even if the second one changes nothing.
	if !errors.Is(err, series.ErrInvalid) {
		again, cancel := context.WithTimeout(context.WithoutCancel(w.ctx), commitAgain)
		defer cancel()
		_, err = w.x.opts.Catalog.Commit(again, e)
	}
	switch {
	case err == nil:
		w.keep = true
		return nil
	case errors.Is(err, manifest.ErrConflict):
		return fmt.Errorf("%w: %w", errLostRace, err)
	case errors.Is(err, series.ErrInvalid), !unknown && errors.Is(err, manifest.ErrUnchanged):
		return fmt.Errorf("commit: %w", err)
	}
	w.keep = true // Nobody knows whether they are live.
	return fmt.Errorf("commit: %w", err)
}

// commitIfItFits is commit, unless Options.MayGrow refuses the outputs.
func (w *task) commitIfItFits() error {
	var bytes int64
	for i := range w.made {
		bytes += w.made[i].Size
	}
	w.x.growing.Lock()
	defer w.x.growing.Unlock()
	allowed, err := w.x.opts.MayGrow(w.ctx, w.job, bytes)
	if err != nil {
		return fmt.Errorf("check the size limits: %w", err)
	}
	if !allowed {
		w.idle, w.refusedBytes = true, bytes
		return nil
	}
	return w.commit()
}

// present is an error unless the outputs are still there. The first may be so
// much older than the commit that the collection of orphans has had it, and has
// forgotten that.
func (w *task) present() error {
	for i := range w.made {
		o, err := w.x.opts.Bucket.Open(w.ctx, w.made[i].Name)
		switch {
		case errors.Is(err, bucket.ErrNotFound):
			return fmt.Errorf("%w: output %s is missing: %w", errLostRace, w.made[i].ID, err)
		case err != nil:
			return fmt.Errorf("look up output %s: %w", w.made[i].ID, err)
		}
		_ = o.Close() // It was not read.
	}
	return nil
}

// commitAgain is how long the second attempt may take, also when the job was
// told to stop.
const commitAgain = 10 * time.Second

func (w *task) removed() []string {
	var ids []string
	for _, in := range w.job.Inputs {
		if in.Remove {
			ids = append(ids, in.ID)
		}
	}
	return ids
}

// needed are the files that are read and stay.
func (w *task) needed() []string {
	var ids []string
	for _, f := range w.job.Compared {
		ids = append(ids, f.ID)
	}
	for _, in := range w.job.Inputs {
		if !in.Remove {
			ids = append(ids, in.ID)
		}
	}
	return ids
}

// purges is what the receipts of tombstones get to know: files of any kind, and the rows that
// they count. Those are samples, and aggregates whose samples have been dropped.
func (w *task) purges() []manifest.Purge {
	by := map[string]*manifest.Purge{}
	counted := map[string]bool{} // By file ID.
	for _, in := range w.job.Inputs {
		counted[in.ID] = in.Kind == manifest.Samples || in.SamplesDropped
	}
	for _, l := range []*ledger{&w.rows, &w.buckets} {
		for p, rows := range l.purged {
			if by[p.tombstone] == nil {
				by[p.tombstone] = &manifest.Purge{Tombstone: p.tombstone}
			}
			if counted[p.file] {
				by[p.tombstone].Rows += rows
			}
			by[p.tombstone].Files++
		}
	}
	var all []manifest.Purge
	for _, id := range slices.Sorted(maps.Keys(by)) {
		all = append(all, *by[id])
	}
	return all
}

// task is one job being run.
type task struct {
	x        *Executor
	ctx      context.Context
	snapshot *manifest.Snapshot
	job      *plan.Job
	pace     *work.Pace
	fields   manifest.Fields // Of the tenant, including those that the job has registered.

	releaseSlot func() // Passes the job's slot on to its ranges. It is nil in the task of a range.

	from, to labels.Labels // The range of series, excluding to. Empty labels mean no limit.
	splits   int           // How many boundaries between concurrent ranges there were.
	paused   time.Duration // The longest total pause of a concurrent range.

	sources []*source       // To be closed.
	writing []bucket.Writer // To be aborted unless they are finished.
	made    []manifest.File // Outputs whose objects are there.
	keep    bool            // Objects stay: they are committed, or may be.
	idle    bool            // There is nothing to do: the inputs stay as well.

	staysRaw     plan.RawBytes // See Result.
	refusedBytes int64         // See Result.

	rows ledger // Of samples or exemplars.
	// buckets is the ledger of aggregates that were read.
	buckets ledger
}

func newWork(ctx context.Context, x *Executor, s *manifest.Snapshot, j *plan.Job) *task {
	x.pacing.Lock()
	defer x.pacing.Unlock()
	p := work.NewPace(ctx, x.reads, x.writes, x.opts.Duty, x.opts.DutyUnderLoad)
	return &task{x: x, ctx: ctx, snapshot: s, job: j, pace: p, fields: s.Fields(j.Tenant)}
}

// close lets go of everything. Outputs go unless they are, or may be, live:
// their names are new and nobody else's.
func (w *task) close() error {
	w.closeSources()
	var errs []error
	for _, o := range w.writing {
		errs = append(errs, o.Abort())
	}
	if w.keep {
		return errors.Join(errs...)
	}
	for i := range w.made {
		errs = append(errs, w.x.opts.Bucket.Delete(context.WithoutCancel(w.ctx), w.made[i].Name))
	}
	return errors.Join(errs...)
}

func (w *task) closeSources() {
	for _, s := range w.sources {
		s.close()
	}
	w.sources = nil
}

// inputs are those that the job reads.
func (w *task) inputs() []*manifest.File { return w.job.FilesRead() }

func matchesAny(rules []*plan.Rule, ls labels.Labels) bool {
	for _, r := range rules {
		if series.Matches(ls, r.Matchers) {
			return true
		}
	}
	return false
}

// openObject opens the object of a file and checks its size.
func (w *task) openObject(ctx context.Context, f *manifest.File) (bucket.Object, error) {
	o, err := bucket.OpenSized(ctx, w.x.opts.Bucket, f.Name, f.Size)
	if err != nil {
		return nil, err
	}
	if o.Size() != f.Size {
		size := o.Size()
		return nil, errors.Join(series.Errorf(series.ErrCorrupt, "size is %d bytes, but the catalog records %d", size, f.Size), o.Close())
	}
	return o, nil
}

// open opens a source unless it is open.
func (w *task) open(s *source) error {
	if s.object != nil {
		return nil
	}
	f := s.File
	_, s.span = instrument.Step(w.ctx, "read file")
	s.span.Text("file", f.Name)
	object, err := w.openObject(w.ctx, f)
	if err != nil {
		s.span.End(err)
		return damaged(f, err)
	}
	s.object = object
	r := w.reader(object)
	if f.Kind == manifest.Samples {
		if s.samples, err = block.Open(r, f.Size, f.Name, f.Size-f.Tail, f.TailCRC); err != nil {
			return damaged(f, err)
		}
		s.scan = s.samples.Scan(math.MinInt64, math.MaxInt64)
		s.index = &s.samples.File
	} else {
		if s.buckets, err = block.OpenAggregates(r, f.Size, f.Name, f.Size-f.Tail, f.TailCRC); err != nil {
			return damaged(f, err)
		}
		s.index = &s.buckets.File
	}
	return nil
}

// openSource opens one input, and reads what must be known of it before a merge starts.
func (w *task) openSource(in plan.Input) (*source, error) {
	f := in.File
	s := &source{Input: in, mask: w.snapshot.Mask(f)}
	w.sources = append(w.sources, s)
	if err := w.open(s); err != nil {
		return nil, err
	}
	has, err := s.index.Summary(w.ctx)
	if err != nil {
		return nil, damaged(f, err)
	}
	if has.Rows != f.Rows || has.Series != f.Series {
		return nil, damaged(f, series.Errorf(series.ErrCorrupt, "file has %d rows and %d series, but the catalog records %d and %d", has.Rows, has.Series, f.Rows, f.Series))
	}
	s.labels, s.spelled = has.Labels, spelled(w.ctx, s.index)
	return s, w.probe(s)
}

// openAll returns the inputs that the job reads and that want accepts, in the order of writing. It leaves only flushed files
// open. The others may be ranges of a run, which a walk opens one at a time.
func (w *task) openAll(want func(*manifest.File) bool) ([]*source, error) {
	return w.openInputs(slices.DeleteFunc(slices.Clone(w.job.Inputs), func(in plan.Input) bool { return !w.job.Reads(in.File) || !want(in.File) }))
}

// openInputs is openAll for any files. It sorts inputs.
func (w *task) openInputs(inputs []plan.Input) ([]*source, error) {
	slices.SortFunc(inputs, func(a, b plan.Input) int { return cmp.Or(cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.ID, b.ID)) })
	var all []*source
	for _, in := range inputs {
		s, err := w.openSource(in)
		if err != nil {
			return nil, err
		}
		if !s.Flushed() {
			s.close()
		}
		all = append(all, s)
	}
	return all, nil
}

func anyFile(*manifest.File) bool { return true }

// ledger counts rows, so that none is lost unseen: each row that came in went
// out, or is counted with the reason why not.
type ledger struct {
	in         int64
	out        int64 // Counted in the outputs, after they were read again.
	duplicates int64
	hidden     int64
	dropped    int64 // Not meant to come out: aggregates are there instead.
	aggregated int64 // Not meant to come out: they stay where they are, see Result.

	purged map[purge]int64 // Of inputs that go.
}

// purge is rows of one input that one tombstone hid.
type purge struct{ tombstone, file string }

// skip counts series that are not read because nothing becomes of them.
func (t *ledger) skip(parts []part) {
	for i := range parts {
		t.in += parts[i].ref.Rows
		t.dropped += parts[i].ref.Rows
	}
}

// leave counts series that are not read because no rule wants them: their rows
// stay where they are.
func (t *ledger) leave(parts []part) {
	for i := range parts {
		t.in += parts[i].ref.Rows
		t.aggregated += parts[i].ref.Rows
	}
}

// clone returns a copy of t that shares nothing with it.
func (t *ledger) clone() ledger {
	c := *t
	c.purged = maps.Clone(t.purged)
	return c
}

// restore returns to an earlier clone, after rows were read only to examine them.
func (t *ledger) restore(earlier ledger) { *t = earlier }

// hide counts n rows of an input that a tombstone hid.
func (t *ledger) hide(in *plan.Input, by *manifest.Tombstone, n int64) {
	if n == 0 {
		return
	}
	t.hidden += n
	if !in.Remove {
		return // They are still there.
	}
	if t.purged == nil {
		t.purged = map[purge]int64{}
	}
	t.purged[purge{by.ID, in.ID}] += n
}

// cut drops the hidden samples of s, which came from in. A row that several
// tombstones hide is counted for the first of them.
func (t *ledger) cut(in *plan.Input, mask manifest.Mask, s *series.Samples) {
	for i, by := range mask {
		t.hide(in, by, int64(mask[i:i+1].Cut(s)))
	}
}

// balance is an error unless every row is accounted for.
func (t *ledger) balance(what string) error {
	if t.in == t.out+t.duplicates+t.hidden+t.dropped+t.aggregated {
		return nil
	}
	return differ("counts do not add up: %d %s read, %d written, %d duplicate, %d deleted, %d dropped, %d only downsampled",
		t.in, what, t.out, t.duplicates, t.hidden, t.dropped, t.aggregated)
}

// errLostRace: a job's inputs are not live any more, or what it relied on has
// changed. Nothing was written; a new plan does better.
var errLostRace = series.Errorf(manifest.ErrConflict, "conflict with a concurrent commit")

// DamagedError says which input of a job is damaged. It wraps the error of the read,
// and so series.ErrCorrupt.
type DamagedError struct {
	File *manifest.File
	Err  error
}

func (e *DamagedError) Error() string {
	return fmt.Sprintf("input %s (%s) is corrupt: %v", e.File.ID, e.File.Name, e.Err)
}

func (e *DamagedError) Unwrap() error { return e.Err }

// UnreadableError says which input of a job the disk could not read. The next try may
// succeed.
type UnreadableError struct {
	File *manifest.File
	err  error
}

func (e *UnreadableError) Error() string { return fmt.Sprintf("read input %s: %v", e.File.ID, e.err) }

func (e *UnreadableError) Unwrap() error { return e.err }

// damaged turns an error of reading f into a DamagedError if the bytes are to
// blame, and into an UnreadableError if the disk is.
func damaged(f *manifest.File, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, series.ErrCorrupt):
		return &DamagedError{File: f, Err: err}
	case errors.Is(err, syscall.EIO):
		return &UnreadableError{f, err}
	default:
		return fmt.Errorf("read input %s: %w", f.ID, err)
	}
}

// verifyError says how outputs, as they were read again, differ from what a job
// should have written. It is a fault of the program, of memory or of the disk.
type verifyError struct {
	What string
}

func (e *verifyError) Error() string { return "output verification failed: " + e.What }

func differ(format string, args ...any) error {
	return &verifyError{What: fmt.Sprintf(format, args...)}
}
