package merge

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/internal/seed"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// addExemplars commits a file of random exemplars of a day.
func (r *rig) addExemplars(rng *rand.Rand) {
	r.T.Helper()
	var all []series.ExemplarSeries
	for i := range 4 {
		s := series.ExemplarSeries{Labels: labels.FromStrings("__name__", "m", "a", fmt.Sprint(i))}
		at := compacttest.Day * series.DayMillis
		for range 1 + rng.IntN(5) {
			at += int64(rng.IntN(3)) * 1000
			s.Exemplars = append(s.Exemplars, series.Exemplar{T: at, V: float64(rng.IntN(2)), Labels: labels.FromStrings("trace", fmt.Sprint(rng.IntN(2)))})
		}
		all = append(all, s)
	}
	r.Commit(r.Write(day(compacttest.Day), 0, manifest.Exemplars, func(w *bytes.Buffer) (block.Meta, error) { return block.WriteExemplars(w, all, block.Options{}) }))
}

// exemplars is the sorted text of all that a query sees, each once.
func (r *rig) exemplars() (all []string) {
	r.T.Helper()
	for _, f := range r.Live(manifest.Exemplars) {
		o := r.Open(f)
		x, err := block.OpenExemplars(r.T.Context(), o, f.Size, f.Name, f.Size-f.Tail, f.TailCRC, nil)
		if err != nil {
			r.T.Fatal(err)
		}
		err = x.Each(r.T.Context(), block.AllExemplars(), func(s series.ExemplarSeries) error {
			for _, e := range s.Exemplars {
				if r.Hider(f, s.Labels, e.T) == "" {
					all = append(all, fmt.Sprintf("%v at %d: %g %v", s.Labels, e.T, e.V, e.Labels))
				}
			}
			return nil
		})
		if err := errors.Join(err, o.Close()); err != nil {
			r.T.Fatal(err)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func TestMergeOfExemplars(t *testing.T) {
	rng := seed.Rand(t)
	r := newRig(t, Options{})
	for i := range 4 {
		r.addExemplars(rng)
		if i == 2 {
			r.AddTombstone(compacttest.Day*series.DayMillis, compacttest.Day*series.DayMillis+2000, labels.MustNewMatcher(labels.MatchEqual, "a", "1"))
		}
	}
	want := r.exemplars()
	res := r.run(r.job(plan.Merge, manifest.Exemplars, 2, day(compacttest.Day), r.Live(manifest.Exemplars)...))
	equal(t, "exemplars", want, r.exemplars())
	if res.Outputs != 1 || res.OutputRows != int64(len(want)) || res.InputRows != res.OutputRows+res.Duplicates+res.Hidden {
		t.Errorf("%d outputs, %d rows in, %d out, %d duplicates, %d hidden", res.Outputs, res.InputRows, res.OutputRows, res.Duplicates, res.Hidden)
	}
}

// What is flushed of exemplars in the running day becomes one file, again and again.
func TestExemplarsOfTheRunningDay(t *testing.T) {
	rng := seed.Rand(t)
	r := newRig(t, Options{})
	for range 2 {
		for range 5 {
			r.addExemplars(rng)
		}
		want := r.exemplars()
		jobs := plan.Make(plan.State{Files: r.Catalog.Snapshot().All(), Now: compacttest.Day*series.DayMillis + series.DayMillis/2, Levels: plan.DefaultLevels()})
		if len(jobs) != 1 {
			t.Fatalf("jobs %v", jobs)
		}
		r.run(jobs[0])
		equal(t, "exemplars", want, r.exemplars())
		if n := len(r.Live(manifest.Exemplars)); n != 1 {
			t.Errorf("%d files live", n)
		}
	}
}
