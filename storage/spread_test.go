package storage

import (
	"bytes"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"herringbone/internal/tier"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// spreadBatches are n samples of 16 series over span days up to now, in random
// order, and what a model of them knows.
func spreadBatches(rng *rand.Rand, m *model, now time.Time, span int64, n int) (batches []*series.Batch) {
	const each = 2000
	for ; n > 0; n -= each {
		b := &series.Batch{}
		for s := range 16 {
			e := series.Entry{}
			e.Key = series.AppendKeyLabel(e.Key, "__name__", fmt.Sprintf("spread_%d", s/2))
			e.Key = series.AppendKeyLabel(e.Key, "instance", fmt.Sprint("host-", s%2))
			for range min(n, each) / 16 {
				t := now.UnixMilli() - rng.Int64N(span*series.DayMillis)
				b.Samples = append(b.Samples, series.Sample{T: t, V: float64(rng.IntN(100))})
				e.Samples++
			}
			b.Entries = append(b.Entries, e)
		}
		m.acknowledged(b)
		batches = append(batches, b)
	}
	return batches
}

func (r *rig) liveFiles() (files []*manifest.File) {
	for f := range r.catalog.Snapshot().All() {
		files = append(files, f)
	}
	return files
}

// Samples of many years make few files, and all of them are found in these.
func TestSamplesOfManyYearsMakeFewFiles(t *testing.T) {
	tier.In(t, tier.Normal)
	for name, test := range map[string]struct {
		span int64
		n    int
		most int // Files a flush.
	}{
		"twenty years":           {7305, 60_000, 8 * 25},
		"far more than there is": {100_000, 20_000, 8 * 27},
		"a fortnight, dense":     {14, 60_000, 8 * 15},
		"three days":             {2, 2000, 8 * 4},
	} {
		t.Run(name, func(t *testing.T) {
			rng := seeded(t)
			r := newRig(t, nil)
			m := newModel()
			now := time.Now()
			for i, b := range spreadBatches(rng, m, now, test.span, test.n) {
				r.append(b)
				if i == 3 {
					r.flush()
				}
			}
			r.flush()
			files := r.liveFiles()
			if len(files) > 2*test.most {
				t.Errorf("%d files after two flushes, at most %d each should be", len(files), test.most)
			}
			near := series.Unit{Day: series.Day(now.UnixMilli()) - 1, Days: 3}
			for _, f := range files {
				if u := (series.Unit{Day: f.Day, Days: f.Days}); f.Days > 1 && u.Overlaps(near) {
					t.Errorf("today is in a file of %v", u)
				}
			}
			m.check(t, r.store, tenant, all())
			q := all()
			q.MinT = now.UnixMilli() - rng.Int64N(test.span)*series.DayMillis
			q.MaxT = q.MinT + rng.Int64N(100)*series.DayMillis
			m.check(t, r.store, tenant, q)
		})
	}
}

// All times that can be stored, in one flush.
func TestSamplesOfAllTimes(t *testing.T) {
	const first = math.MinInt64/1000 + 1
	rng := seeded(t)
	r := newRig(t, nil)
	m := newModel()
	b := floats("m", first, first+1)
	for range 3000 {
		b.Samples = append(b.Samples, series.Sample{T: first + rng.Int64N(-first), V: 1})
	}
	b.Entries[0].Samples = int32(len(b.Samples))
	m.acknowledged(b)
	r.append(b)
	r.flush()
	if n := len(r.liveFiles()); n > 30 {
		t.Errorf("%d files", n)
	}
	m.check(t, r.store, tenant, all())
}

func TestExemplarsOfManyDaysMakeFewFiles(t *testing.T) {
	r := newRig(t, nil)
	now := time.Now().UnixMilli()
	r.append(floats("m", now))
	for i := range int64(100) {
		r.exemplar("m", now-i*7*series.DayMillis)
	}
	want := r.exemplars()
	r.flush()
	if got := r.exemplars(); got != want || want == 0 {
		t.Errorf("%d exemplars of %d", got, want)
	}
	n := 0
	for _, f := range r.liveFiles() {
		if f.Kind == manifest.Exemplars {
			n++
		}
	}
	if n > 25 {
		t.Errorf("%d files of exemplars", n)
	}
}

// Where only aggregates are left of some days, a flush writes no file of these and
// of other days.
func TestLateSamplesBesideDroppedOnes(t *testing.T) {
	r := newRig(t, nil)
	day := series.Day(time.Date(2015, 3, 1, 0, 0, 0, 0, time.UTC).UnixMilli())
	r.append(floats("m", day*series.DayMillis+1, (day+1)*series.DayMillis+1))
	r.flush()
	r.aggregate(day, 31, 300_000, true, func() {})
	b := &series.Batch{}
	for i := range int64(300) {
		b.Samples = append(b.Samples, series.Sample{T: (day-150+i)*series.DayMillis + 5, V: 1})
	}
	e := floats("m").Entries[0]
	e.Samples = int32(len(b.Samples))
	b.Entries = []series.Entry{e}
	r.append(b)
	r.flush()
	march, within := series.Unit{Day: day, Days: 31}, 0
	for _, f := range r.liveFiles() {
		u := series.Unit{Day: f.Day, Days: f.Days}
		if f.Kind == manifest.Samples && u.Overlaps(march) {
			within++
			if !march.Contains(u) {
				t.Errorf("a file of %v, samples of %v were dropped", u, march)
			}
		}
	}
	if within == 0 {
		t.Error("no file has the late samples")
	}
}

func TestWarningOfSpreadSamples(t *testing.T) {
	var text bytes.Buffer
	r := newRig(t, nil)
	r.close()
	r.log = slog.New(slog.NewTextHandler(&text, nil))
	r.open()
	now := time.Now().UnixMilli()
	for i := range 3 {
		b := floats("fine", now)
		if i > 0 {
			r.append(b)
			b = floats("wrong_clock")
			for d := range int64(500) {
				b.Samples = append(b.Samples, series.Sample{T: now - d*series.DayMillis, V: float64(i)})
			}
			b.Entries[0].Samples = 500
		}
		r.append(b)
		r.flush()
		if got, want := strings.Count(text.String(), "samples span many days"), min(i, 1); got != want {
			t.Fatalf("%d warnings after flush %d:\n%s", got, i, text.String())
		}
	}
	if !strings.Contains(text.String(), "wrong_clock") || !strings.Contains(text.String(), "days=500") {
		t.Errorf("the warning lacks its example or number:\n%s", text.String())
	}
}
