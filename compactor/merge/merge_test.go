package merge

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"golang.org/x/sync/errgroup"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/internal/fsys"
	"herringbone/internal/fsys/fsystest"
	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// chronicle makes random files and tombstones.
type chronicle struct {
	rig    *rig
	rng    *rand.Rand
	series []labels.Labels
	unit   plan.Unit
	long   int // Samples of a series of a file, at most.
}

func newChronicle(r *rig, rng *rand.Rand, unit plan.Unit) *chronicle {
	h := &chronicle{rig: r, rng: rng, unit: unit, long: 200}
	for m := range 3 {
		for i := range 1 + rng.IntN(5) {
			h.series = append(h.series, labels.FromStrings("__name__", fmt.Sprintf("m%d", m), "a", fmt.Sprint(i%3), "B", fmt.Sprint(i)))
		}
	}
	return h
}

// file adds a file of random days of the unit.
func (h *chronicle) file() *manifest.File {
	day := plan.Unit{Day: h.unit.Day + int64(h.rng.IntN(h.unit.Days)), Days: 1}
	from := day.Day*series.DayMillis + h.rng.Int64N(series.DayMillis)
	width := 1 + h.rng.Int64N(series.DayMillis)
	var all []compacttest.Series
	for _, ls := range h.series {
		if h.rng.IntN(3) > 0 || len(all) == 0 {
			all = append(all, compacttest.Series{Labels: ls, Samples: h.samples(from, min(from+width, (day.Day+1)*series.DayMillis-1))})
		}
	}
	return h.rig.Add(day, 0, all)
}

// samples are on a coarse grid, so that files have times in common.
func (h *chronicle) samples(minT, maxT int64) *series.Samples {
	grid := []int64{1, 1000, 60_000}[h.rng.IntN(3)]
	times := map[int64]bool{minT: true}
	for range h.rng.IntN(h.long) {
		t := minT + h.rng.Int64N(maxT-minT+1)
		times[max(t-t%grid, minT)] = true
	}
	odd := h.rng.IntN(4) // 0: histograms, 1: starts.
	s := &series.Samples{}
	for _, t := range sortedKeys(times) {
		start := int64(0)
		if odd == 1 && h.rng.IntN(3) > 0 {
			start = t - 1000
		}
		if odd == 0 && h.rng.IntN(3) > 0 {
			s.AppendHistogram(h.histogram(t, start))
			continue
		}
		s.AppendFloat(t, h.value(), start)
	}
	return s
}

func sortedKeys(m map[int64]bool) (keys []int64) {
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}

func (h *chronicle) value() float64 {
	odd := []float64{math.Float64frombits(value.StaleNaN), math.NaN(), math.Inf(1), math.Copysign(0, -1), math.Float64frombits(0xfff8_dead_beef_0001)}
	if h.rng.IntN(4) == 0 {
		return odd[h.rng.IntN(len(odd))]
	}
	return float64(h.rng.IntN(1000)) / 8
}

func (h *chronicle) histogram(t, start int64) series.Histogram {
	one := &histogram.Histogram{
		Schema: 1, Count: uint64(h.rng.IntN(100)), Sum: h.value(), ZeroThreshold: 0.5,
		PositiveSpans: []histogram.Span{{Offset: 1, Length: 2}}, PositiveBuckets: []int64{int64(h.rng.IntN(9)), 2},
	}
	if h.rng.IntN(2) == 0 {
		return series.Histogram{T: t, Start: start, FH: one.ToFloat(nil)}
	}
	return series.Histogram{T: t, Start: start, H: one}
}

// tombstone hides something at random.
func (h *chronicle) tombstone() {
	matchers := []*labels.Matcher{labels.MustNewMatcher(labels.MatchRegexp, "__name__", fmt.Sprintf("m[%d%d]", h.rng.IntN(3), h.rng.IntN(3)))}
	if h.rng.IntN(2) == 0 {
		matchers = append(matchers, labels.MustNewMatcher(labels.MatchNotEqual, "B", fmt.Sprint(h.rng.IntN(3))))
	}
	span := int64(h.unit.Days) * series.DayMillis
	a, b := h.rng.Int64N(span), h.rng.Int64N(span)
	if h.rng.IntN(5) == 0 {
		a, b = 0, span
	}
	h.rig.AddTombstone(h.unit.Day*series.DayMillis+min(a, b), h.unit.Day*series.DayMillis+max(a, b), matchers...)
}

// Whatever was written and deleted in whatever order, a merge changes no answer,
// and every row is accounted for.
func TestMergeChangesNoAnswer(t *testing.T) {
	t.Parallel()
	runs := tier.Size(6, 24, 100)
	rng := seed.Rand(t)
	for range runs {
		mergeRandom(t, rng)
	}
}

func mergeRandom(t *testing.T, rng *rand.Rand) {
	unit := plan.Unit{Day: compacttest.Day, Days: []int{1, 1, 7, 31}[rng.IntN(4)]}
	r := newRig(t, Options{MaxFileBytes: []int64{0, 1 << 10, 8 << 10}[rng.IntN(3)], MemoryBytes: 64 << 20})
	h := newChronicle(r, rng, unit)
	for range 1 + rng.IntN(3) {
		for range 1 + rng.IntN(6) {
			h.file()
			if rng.IntN(3) == 0 {
				h.tombstone()
			}
		}
		files := r.Live(manifest.Samples)
		from := rng.IntN(len(files))
		to := from + 1 + rng.IntN(len(files)-from)
		for to < len(files) && files[to].Seq == files[to-1].Seq {
			to++ // Else what is older would seem to be written after it.
		}
		mergeAndCheck(t, r, rng, unit, files[from:to])
	}
}

func mergeAndCheck(t *testing.T, r *rig, rng *rand.Rand, unit plan.Unit, inputs []*manifest.File) {
	t.Helper()
	level := 1 + rng.IntN(5)
	j := r.job(plan.Merge, manifest.Samples, level, unit, inputs...)
	if level == 1 {
		j.Window = []int64{0, 6 * 3600_000, 24 * 3600_000}[rng.IntN(3)]
	}
	want, hidden, version := r.Visible(), r.Hidden(inputs), r.Catalog.Snapshot().Version()
	before := purged(r)
	res := r.run(j)
	if diff := cmp.Diff(want, r.Visible()); diff != "" {
		t.Fatalf("a merge of %d files changed the answer (-before +after):\n%s", len(inputs), diff)
	}
	for id, n := range purged(r) {
		if n-before[id] != hidden[id] {
			t.Fatalf("tombstone %s: %d rows purged, %d were hidden", id, n-before[id], hidden[id])
		}
	}
	last := inputs[len(inputs)-1].Seq
	for _, f := range res.Files {
		if f.Seq != last || f.Clean != version || f.Level != level || f.Day != unit.Day || f.Days != unit.Days {
			t.Fatalf("output has sequence %d, clean %d, level %d, days %d from %d", f.Seq, f.Clean, f.Level, f.Days, f.Day)
		}
		if j.Window > 0 && floor(f.MinT, j.Window) != floor(f.MaxT, j.Window) {
			t.Fatalf("output of %d to %d is in two windows", f.MinT, f.MaxT)
		}
	}
	checkDisjoint(t, r, res.Files)
	if n := r.Objects(); n > r.Catalog.Snapshot().Len()+len(removed(r)) {
		t.Fatalf("%d objects of %d live files", n, r.Catalog.Snapshot().Len())
	}
}

// removed are objects that wait for the collector.
func removed(r *rig) (names []string) {
	live := map[string]bool{}
	for f := range r.Catalog.Snapshot().All() {
		live[f.Name] = true
	}
	_ = r.Bucket.List(r.T.Context(), "", func(i bucket.Info) error {
		if !live[i.Name] {
			names = append(names, i.Name)
		}
		return nil
	})
	return names
}

func purged(r *rig) map[string]int64 {
	n := map[string]int64{}
	for _, ts := range r.Catalog.Snapshot().Tombstones(compacttest.Tenant) {
		n[ts.ID] = ts.Purged
	}
	return n
}

// checkDisjoint: of two outputs, no series is in both at one time of their days,
// but for windows.
func checkDisjoint(t *testing.T, r *rig, files []manifest.File) {
	t.Helper()
	type span struct{ minT, maxT int64 }
	seen := map[string][]span{}
	for i := range files {
		for _, x := range r.Samples(&files[i]) {
			s := span{x.Samples.Times[0], x.Samples.Times[x.Samples.Len()-1]}
			for _, o := range seen[x.Labels.String()] {
				if s.minT <= o.maxT && o.minT <= s.maxT {
					t.Fatalf("series %v is in two outputs", x.Labels)
				}
			}
			seen[x.Labels.String()] = append(seen[x.Labels.String()], s)
		}
	}
}

// Long series come in parts, and parts that overlap do so across parts.
func TestLongSeriesMergeInParts(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	r := newRig(t, Options{})
	unit := plan.Unit{Day: compacttest.Day, Days: 31}
	ls := labels.FromStrings("__name__", "long")
	first := compacttest.Day * series.DayMillis
	for i, step := range []int64{1000, 3000, 1000} {
		s := &series.Samples{}
		n := streamRows + 777*(i+1)
		for k := range n {
			s.AppendFloat(first+int64(i)*100_000_000+int64(k)*step, float64(i), 0)
		}
		r.Add(unit, 2, []compacttest.Series{{Labels: ls, Samples: s}})
	}
	want := r.Visible()
	res := r.run(r.job(plan.Merge, manifest.Samples, 4, unit, r.Live(manifest.Samples)...))
	if diff := cmp.Diff(want, r.Visible()); diff != "" {
		t.Fatalf("the merge changed the answer (-before +after):\n%.2000s", diff)
	}
	if res.Outputs != 1 || res.Duplicates == 0 || res.InputRows != res.OutputRows+res.Duplicates {
		t.Errorf("%d outputs, %d rows in, %d out, %d duplicates", res.Outputs, res.InputRows, res.OutputRows, res.Duplicates)
	}
}

// threeFiles adds some files of a day that have times in common.
func threeFiles(t testing.TB, r *rig) []*manifest.File {
	h := newChronicle(r, rand.New(rand.NewPCG(7, 7)), plan.Unit{Day: compacttest.Day, Days: 1})
	for range 3 {
		h.file()
	}
	return r.Live(manifest.Samples)
}

func day(d int64) plan.Unit { return plan.Unit{Day: d, Days: 1} }

// checkNothingHappened: the old files are live, and no object is there that was
// not before.
func checkNothingHappened(t *testing.T, r *rig, want compacttest.Flat, objects int) {
	t.Helper()
	if diff := cmp.Diff(want, r.Visible()); diff != "" {
		t.Errorf("the answer has changed (-before +after):\n%.2000s", diff)
	}
	if n := r.Objects(); n != objects {
		t.Errorf("%d objects, there were %d", n, objects)
	}
}

func TestALostRaceIsHarmless(t *testing.T) {
	r := newRig(t, Options{})
	files := threeFiles(t, r)
	j := r.job(plan.Merge, manifest.Samples, 2, day(compacttest.Day), files...)
	old := r.Catalog.Snapshot()
	r.run(j)
	want, objects := r.Visible(), r.Objects()
	_, err := r.x.Run(t.Context(), old, j)
	if !errors.Is(err, errLostRace) || !errors.Is(err, manifest.ErrConflict) {
		t.Errorf("the second of two equal jobs ended with %v", err)
	}
	checkNothingHappened(t, r, want, objects)
}

// forgetful is a catalog that does not say how a commit ended: before it, or
// after.
type forgetful struct {
	manifest.Committer
	done  bool
	calls int
	lasts int // Calls that end so.
}

var errForgot = errors.New("connection lost")

func (f *forgetful) Commit(ctx context.Context, e manifest.Edit) (*manifest.Snapshot, error) {
	f.calls++
	if f.calls > f.lasts {
		return f.Committer.Commit(ctx, e)
	}
	if f.done {
		if _, err := f.Committer.Commit(ctx, e); err != nil {
			return nil, err
		}
	}
	return nil, errForgot
}

func TestACommitWithUnknownOutcome(t *testing.T) {
	tests := map[string]struct {
		done  bool
		lasts int
		err   error
		files int // Live afterwards.
	}{
		"it was done, and the second attempt says so":           {done: true, lasts: 1, files: 1},
		"it was not done, and the second attempt does it":       {lasts: 1, files: 1},
		"it was done, but nobody says so: the outputs are live": {done: true, lasts: 2, err: errForgot, files: 1},
		"it was not done: the outputs wait for the collector":   {lasts: 2, err: errForgot, files: 3},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, Options{})
			files := threeFiles(t, r)
			want := r.Visible()
			r.x.opts.Catalog = &forgetful{Committer: r.Catalog, done: tt.done, lasts: tt.lasts}
			_, err := r.x.Run(t.Context(), r.Catalog.Snapshot(), r.job(plan.Merge, manifest.Samples, 2, day(compacttest.Day), files...))
			if !errors.Is(err, tt.err) {
				t.Errorf("error is %v", err)
			}
			checkNothingHappened(t, r, want, 4)
			if n := len(r.Live(manifest.Samples)); n != tt.files {
				t.Errorf("%d live files", n)
			}
		})
	}
}

// A job that is told to stop at any time leaves all as it was, or is done.
func TestCancelAtAnyTime(t *testing.T) {
	t.Parallel()
	rng := seed.Rand(t)
	done := 0
	var r *rig
	var files []*manifest.File
	var want compacttest.Flat
	var operations int64 // Of the first job, which is not cancelled.
	for range 40 {
		if r == nil {
			r = newRig(t, Options{MaxFileBytes: 4 << 10})
			files, want = threeFiles(t, r), r.Visible()
		}
		ctx, cancel := context.WithCancel(t.Context())
		var left atomic.Int64
		if operations > 0 {
			left.Store(1 + rng.Int64N(operations))
		}
		r.x.opts.Bucket = &observed{r.Bucket, func() {
			if left.Add(-1) == 0 {
				cancel()
			}
		}}
		_, err := r.x.Run(ctx, r.Catalog.Snapshot(), r.job(plan.Merge, manifest.Samples, 2, day(compacttest.Day), files...))
		cancel()
		switch {
		case err == nil:
			if done++; operations == 0 {
				operations = -left.Load()
			}
			checkNothingHappened(t, r, want, r.Objects())
			r = nil
		case errors.Is(err, context.Canceled):
			checkNothingHappened(t, r, want, 3)
		default:
			t.Fatalf("error is %v", err)
		}
	}
	if done == 0 || done == 40 {
		t.Errorf("%d of 40 jobs were done: the test proves little", done)
	}
}

// A byte that is flipped anywhere in an input is found before anything is
// committed, or does not matter.
func TestADamagedInputIsNamed(t *testing.T) {
	t.Parallel()
	r := newRig(t, Options{})
	files := threeFiles(t, r)
	want := r.Visible()
	found := 0
	for at := range files[1].Size {
		if at%tier.Size[int64](2930, 293, 293) != 0 && at < files[1].Size-40 {
			continue
		}
		r.x.opts.Bucket = &flipped{r.Bucket, files[1].Name, at}
		_, err := r.x.Run(t.Context(), r.Catalog.Snapshot(), r.job(plan.Merge, manifest.Samples, 2, day(compacttest.Day), files...))
		if err == nil { // A byte that no read needs.
			checkNothingHappened(t, r, want, r.Objects())
			back := r.Live(manifest.Samples)
			r = newRig(t, Options{})
			if files = threeFiles(t, r); len(back) != 1 {
				t.Fatalf("%d files after a merge", len(back))
			}
			continue
		}
		found++
		damage := new(DamagedError)
		if !errors.As(err, &damage) || damage.File.ID != files[1].ID || !errors.Is(err, series.ErrCorrupt) {
			t.Fatalf("byte %d of %d: error is %v", at, files[1].Size, err)
		}
		checkNothingHappened(t, r, want, 3)
	}
	if found < tier.Size(2, 20, 20) {
		t.Errorf("only %d bytes mattered", found)
	}
	r.x.opts.Bucket = &flipped{r.Bucket, files[2].Name, -1}
	_, err := r.x.Run(t.Context(), r.Catalog.Snapshot(), r.job(plan.Merge, manifest.Samples, 2, day(compacttest.Day), files...))
	if damage, ok := errors.AsType[*DamagedError](err); !ok || damage.File.ID != files[2].ID {
		t.Errorf("a missing input: error is %v", err)
	}
}

// flipped is a bucket with a flipped byte, or without an object.
type flipped struct {
	bucket.Bucket
	name string // Also of what only begins so.
	at   int64  // Negative: the object is missing.
}

func (b *flipped) Open(ctx context.Context, name string) (bucket.Object, error) {
	o, err := b.Bucket.Open(ctx, name)
	if err != nil || !strings.HasPrefix(name, b.name) {
		return o, err
	}
	if b.at < 0 {
		_ = o.Close()
		return nil, bucket.ErrNotFound
	}
	return &flippedObject{o, b.at % o.Size()}, nil
}

type flippedObject struct {
	bucket.Object
	at int64
}

func (o *flippedObject) ReadAt(b []byte, off int64) (int, error) {
	n, err := o.Object.ReadAt(b, off)
	if off <= o.at && o.at < off+int64(n) {
		b[o.at-off] ^= 0x10
	}
	return n, err
}

// The power goes off at any operation of the bucket: what the catalog names is
// there whole.
func TestPowerLossLeavesTheOldOrTheNew(t *testing.T) {
	t.Parallel()
	rng := seed.Rand(t)
	committed := 0
	for range 30 {
		fs := fsystest.NewCrash()
		if err := fsys.MkdirAll(fs, "/data"); err != nil {
			t.Fatal(err)
		}
		r := newRigOn(t, fs, "/data/objects", Options{MaxFileBytes: 4 << 10})
		files := threeFiles(t, r)
		want := r.Visible()
		var n, at = int64(0), 1 + rng.Int64N(60)
		fs.SetHook(func(op fsystest.Op) error {
			if op.Kind.Changes() {
				if n++; n >= at {
					return errForgot
				}
			}
			return nil
		})
		_, err := r.x.Run(t.Context(), r.Catalog.Snapshot(), r.job(plan.Merge, manifest.Samples, 2, day(compacttest.Day), files...))
		if err == nil {
			committed++
		}
		after, err := bucket.Dir(fs.Clone(rng), "/data/objects")
		if err != nil {
			t.Fatal(err)
		}
		r.Bucket = after
		if diff := cmp.Diff(want, r.Visible()); diff != "" {
			t.Fatalf("the answer has changed (-before +after):\n%.2000s", diff)
		}
	}
	if committed == 0 || committed == 30 {
		t.Errorf("%d of 30 jobs were committed: the test proves little", committed)
	}
}

func TestJobsThatCannotBeMeant(t *testing.T) {
	r := newRig(t, Options{})
	files := threeFiles(t, r)
	rule := &plan.Rule{Tenant: compacttest.Tenant, Resolution: 300_000}
	dropped, live := *files[0], *files[0]
	dropped.Kind, dropped.SamplesDropped, live.Kind = manifest.Aggregates(300_000), true, manifest.Aggregates(300_000)
	tests := map[string]func(j *plan.Job){
		"no inputs":                     func(j *plan.Job) { j.Inputs = nil },
		"no days":                       func(j *plan.Job) { j.Unit.Days = 0 },
		"another tenant's input":        func(j *plan.Job) { j.Tenant = "other" },
		"another partition":             func(j *plan.Job) { j.Partition = "zone=us" },
		"aggregates by no rule":         func(j *plan.Job) { j.Kind, j.Rules = plan.Downsample, nil },
		"coarse samples":                func(j *plan.Job) { j.Kind = plan.Coarsen },
		"exemplars downsampled":         func(j *plan.Job) { j.Kind, j.Rows = plan.Downsample, manifest.Exemplars },
		"the only aggregates made anew": func(j *plan.Job) { j.Inputs = append(j.Inputs, plan.Input{File: &dropped, Remove: true}) },
		"aggregates that samples outlive": func(j *plan.Job) {
			j.Rows = manifest.Aggregates(300_000)
			j.Inputs = []plan.Input{{File: &live, Remove: true}}
		},
	}
	for name, change := range tests {
		j := r.job(plan.Merge, manifest.Samples, 2, day(compacttest.Day), files...)
		j.Rules = []*plan.Rule{rule}
		change(&j)
		if _, err := r.x.Run(t.Context(), r.Catalog.Snapshot(), j); !errors.Is(err, series.ErrInvalid) && !errors.As(err, new(*DamagedError)) {
			t.Errorf("%s: error is %v", name, err)
		}
	}
}

// Jobs run side by side, also if all of them need the whole memory.
func TestJobsSideBySide(t *testing.T) {
	r := newRig(t, Options{MemoryBytes: 16 << 20, ReadBytesPerSecond: 1 << 30, Duty: 0.9})
	rng := seed.Rand(t)
	var jobs []plan.Job
	for d := range int64(5) {
		h := newChronicle(r, rng, day(compacttest.Day+d))
		jobs = append(jobs, r.job(plan.Merge, manifest.Samples, 2, h.unit, h.file(), h.file(), h.file()))
	}
	want, s := r.Visible(), r.Catalog.Snapshot()
	var g errgroup.Group
	for _, j := range jobs {
		g.Go(func() error {
			_, err := r.x.Run(t.Context(), s, j)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	if n := len(r.Live(manifest.Samples)); n != len(jobs) {
		t.Errorf("%d live files of %d jobs", n, len(jobs))
	}
	if diff := cmp.Diff(want, r.Visible()); diff != "" {
		t.Errorf("the answer has changed (-before +after):\n%.2000s", diff)
	}
}

func TestAJobWaitsForMemoryOnlyAsLongAsItMay(t *testing.T) {
	r := newRig(t, Options{MemoryBytes: 1 << 20})
	files := threeFiles(t, r)
	if !r.x.memory.TryAcquire(1) {
		t.Fatal("no memory is left")
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := r.x.Run(ctx, r.Catalog.Snapshot(), r.job(plan.Merge, manifest.Samples, 2, day(compacttest.Day), files...)); !errors.Is(err, context.Canceled) {
		t.Errorf("error is %v", err)
	}
	r.x.memory.Release(1)
	r.run(r.job(plan.Merge, manifest.Samples, 2, day(compacttest.Day), files...))
}
