package merge

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// flushExemplars commits a file with the exemplars of an hour, which overlaps the next one as live flushes do.
func (r *rig) flushExemplars(rng *rand.Rand, hour, seriesCount, perSeries int) {
	r.T.Helper()
	r.Commit(r.Write(day(compacttest.Day), 0, manifest.Exemplars, func(buf *bytes.Buffer) (block.Meta, error) {
		w := block.NewExemplarWriter(buf, block.Options{})
		for i := range seriesCount {
			s := series.ExemplarSeries{Labels: labels.FromStrings("__name__", fmt.Sprint("m", 3*i/seriesCount), "pod", fmt.Sprintf("%06d", i))}
			for k := range perSeries {
				at := compacttest.Day*series.DayMillis + int64(hour)*3_600_000 + int64(k)*3_700_000/int64(perSeries)
				s.Exemplars = append(s.Exemplars, series.Exemplar{T: at, V: rng.Float64(), Labels: labels.FromStrings("trace_id", fmt.Sprintf("%x%x", rng.Uint64(), rng.Uint64()))})
			}
			if err := w.Append(s); err != nil {
				return block.Meta{}, err
			}
		}
		return w.Close()
	}))
}

// compactExemplars runs jobs until none is planned, and returns their inputs.
func (r *rig) compactExemplars(l plan.Levels, now int64) (inputs []*manifest.File) {
	r.T.Helper()
	for range 50 {
		s := r.Catalog.Snapshot()
		jobs := plan.Make(plan.State{Files: s.All(), Mask: s.Mask, Now: now, Levels: l, CleanAll: true})
		if len(jobs) == 0 {
			return inputs
		}
		r.run(jobs[0])
		inputs = append(inputs, jobs[0].FilesRead()...)
		if found, err := r.Catalog.Check(r.T.Context()); err != nil || len(found) > 0 {
			r.T.Fatalf("after %v, the catalog has the findings %v, error %v", jobs[0], found, err)
		}
	}
	r.T.Fatal("compaction does not end")
	return nil
}

func TestFullExemplarFilesAreNotMergedAgain(t *testing.T) {
	t.Parallel()
	const cutBytes = 256 << 10
	rng, r, l := seed.Rand(t), newRig(t, Options{}), plan.DefaultLevels()
	l.MaxFileBytes = 64 * cutBytes
	noon, later := compacttest.Day*series.DayMillis+series.DayMillis/2, (compacttest.Day+9)*series.DayMillis
	var inputs []*manifest.File
	for hour := range 13 {
		r.flushExemplars(rng, hour, 3, 3000)
		inputs = append(inputs, r.compactExemplars(l, noon)...)
	}
	want := r.exemplars()
	inputs = append(inputs, r.compactExemplars(l, later)...)
	if i := slices.IndexFunc(inputs, func(f *manifest.File) bool { return !f.Flushed() && f.Size >= cutBytes }); i >= 0 {
		t.Errorf("a full file of %d bytes was merged again", inputs[i].Size)
	}
	live := r.Live(manifest.Exemplars)
	if len(want) != 13*3*3000 || len(live) < 3 || len(live) > 9 || slices.ContainsFunc(live, func(f *manifest.File) bool { return f.Rows > 20_000 }) {
		t.Errorf("%d exemplars in %d files", len(want), len(live))
	}
	equal(t, "exemplars", want, r.exemplars())

	r.AddTombstone(0, later, labels.MustNewMatcher(labels.MatchEqual, "pod", "000001"))
	want = r.exemplars()
	r.compactExemplars(l, later)
	var rows int64
	for _, f := range r.Live(manifest.Exemplars) {
		rows += f.Rows
	}
	if equal(t, "exemplars after the purge", want, r.exemplars()); rows != 13*2*3000 {
		t.Errorf("%d rows are left after the purge", rows)
	}
}

// The output for two windows also spans the one between them, which has a file already.
func TestLateExemplarsAroundAWindow(t *testing.T) {
	t.Parallel()
	rng, r := seed.Rand(t), newRig(t, Options{})
	for _, hours := range [][]int{{8, 8, 8, 8}, {2, 14, 2, 14}} {
		for _, hour := range hours {
			r.flushExemplars(rng, hour, 3, 2)
		}
		r.compactExemplars(plan.DefaultLevels(), (compacttest.Day+1)*series.DayMillis)
	}
	if n := len(r.Live(manifest.Exemplars)); n != 1 {
		t.Errorf("%d files are live", n)
	}
}

// Inputs that cover the same time are interleaved, also where their series come in several parts.
func TestMergeOfOverlappingExemplars(t *testing.T) {
	t.Parallel()
	r := newRig(t, Options{})
	for _, perSeries := range []int{2500, 2500, 1700} {
		r.flushExemplars(rand.New(rand.NewPCG(uint64(perSeries), 0)), 0, 2, perSeries) // The second repeats the first.
	}
	want := r.exemplars()
	res := r.run(r.job(plan.Merge, manifest.Exemplars, 2, day(compacttest.Day), r.Live(manifest.Exemplars)...))
	equal(t, "exemplars", want, r.exemplars())
	if res.Duplicates != 5000 || res.OutputRows != 2*(2500+1700) {
		t.Errorf("%d rows and %d duplicates", res.OutputRows, res.Duplicates)
	}
}

// The memory of a merge stays within what the job reserves, however many exemplars its inputs or one of their series have.
func TestMemoryOfAnExemplarMerge(t *testing.T) {
	tier.In(t, tier.Normal)
	tier.WithoutRace(t, "it measures memory")
	const budget = 32 << 20
	rows := tier.Size(150_000, 150_000, 3_600_000) // The last is an hour at 1,000 per second.
	for name, seriesCount := range map[string]int{"many series": 15_000, "one series": 1} {
		t.Run(name, func(t *testing.T) {
			rng, r := seed.Rand(t), newRig(t, Options{MemoryBytes: budget})
			for hour := range 4 {
				r.flushExemplars(rng, hour, seriesCount, rows/seriesCount)
			}
			base, w := liveHeap(), &heapWatch{every: int64(rows / 5000)}
			r.x.opts.Bucket = &observed{r.Bucket, w.look}
			res := r.run(r.job(plan.Merge, manifest.Exemplars, 2, day(compacttest.Day), r.Live(manifest.Exemplars)...))
			t.Logf("%d rows in %d MiB: at most %d MiB live", res.InputRows, res.InputBytes>>20, (w.live-base)>>20)
			if got := w.live - base; got > budget || got <= 0 || res.OutputRows != int64(4*rows) {
				t.Errorf("the merge of %d rows held %d bytes, its budget is %d", res.OutputRows, got, budget)
			}
		})
	}
}
