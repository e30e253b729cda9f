package storage

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/histogram"

	"herringbone/storage/series"
)

// addChecked adds a checked data point with one float in each of the metrics.
func addChecked(b *series.Batch, start, t int64, metrics ...string) *series.Batch {
	point := uint32(len(b.Entries) + 1)
	for _, metric := range metrics {
		b.Entries = append(b.Entries, series.Entry{Key: series.AppendKeyLabel(nil, "__name__", metric), Samples: 1, CheckedPoint: point})
		b.Samples = append(b.Samples, series.Sample{T: t, Start: start, V: float64(t - start)})
	}
	return b
}

func TestSecondWriter(t *testing.T) {
	t.Parallel()
	const minute = 60_000
	now := time.Now().UnixMilli() - 10*minute
	young, old := now-minute, now-60*minute
	cases := []struct {
		name      string
		start, t  int64
		unchecked bool
		rejected  bool
	}{
		{name: "the same process", start: young, t: now + minute},
		{name: "a retry", start: young, t: now},
		{name: "a restart", start: now + 1, t: now + minute},
		{name: "a start that jitters", start: young - 2000, t: now + minute},
		{name: "a start beyond the jitter", start: young - 2001, t: now + minute, rejected: true},
		{name: "an older process", start: old, t: now + 1, rejected: true},
		{name: "an older process at the same time", start: old, t: now, rejected: true},
		{name: "an older process that arrives late", start: old, t: now - 1, rejected: true},
		{name: "a backlog from before a restart", start: old, t: young + 2000},
		{name: "a point just after the younger start", start: old, t: young + 2001, rejected: true},
		{name: "just before a takeover", start: old, t: now + 5*minute - 1, rejected: true},
		{name: "a takeover", start: old, t: now + 5*minute},
		{name: "no start", t: now + minute},
		{name: "another protocol", start: old, t: now + minute, unchecked: true},
	}
	for i, state := range []string{"flushed", "replayed", "frozen", "in memory"} {
		r := newRig(t, nil)
		for _, c := range cases {
			r.append(addChecked(&series.Batch{}, young, now, c.name))
		}
		r.rearrange(i)
		for _, c := range cases {
			b := addChecked(&series.Batch{}, c.start, c.t, c.name)
			if c.unchecked {
				b.Entries[0].CheckedPoint = 0
			}
			w := r.append(b)
			if w.Partial() != c.rejected || w.StoredAny() == c.rejected {
				t.Errorf("%s, %s: %+v", state, c.name, w)
			} else if c.rejected && (w.Rejected[0].Reason != series.ReasonMultipleWriters || !strings.Contains(w.Rejected[0].Example, "service.instance.id")) {
				t.Errorf("%s, %s: %+v", state, c.name, w.Rejected)
			}
		}
	}
}

func TestSecondWriterOfNativeHistogram(t *testing.T) {
	t.Parallel()
	r, now := newRig(t, nil), time.Now().UnixMilli()
	write := func(start, at int64) series.Written {
		return r.append(&series.Batch{
			Entries:    []series.Entry{{Key: series.AppendKeyLabel(nil, "__name__", "h"), Histograms: 1, CheckedPoint: 1}},
			Histograms: []series.Histogram{{T: at, Start: start, H: &histogram.Histogram{}}},
		})
	}
	write(now-10_000, now)
	for _, state := range []string{"in memory", "replayed"} {
		if w := write(now-20_000, now+1); !w.Partial() || w.StoredAny() {
			t.Errorf("%s: %+v", state, w)
		}
		r.close()
		r.open()
	}
}

// The older process has a bucket that the younger one lacks. Storing it would mix their histograms.
func TestSecondWriterLosesWholePoint(t *testing.T) {
	t.Parallel()
	r, now := newRig(t, nil), time.Now().UnixMilli()
	b := addChecked(&series.Batch{}, now-10_000, now, "count")
	addChecked(b, now-20_000, now+1, "bucket", "count")
	addChecked(b, now-20_000, now+1, "own")
	w := r.append(b)
	if got := b.FindPoints(w.SecondWriters); !slices.Equal(got, []bool{false, true, true, false}) || w.Samples != 2 || len(w.RejectedKeys) > 0 {
		t.Errorf("rejected the entries %v: %+v", got, w)
	}
	if times := r.times("bucket"); len(times) > 0 {
		t.Errorf("the bucket has samples at %v", times)
	}
}

// A batch that replaces a value is written twice. By then, its rejected point would pass as a late one.
func TestSecondWriterStaysRejectedInRewrite(t *testing.T) {
	t.Parallel()
	r, now := newRig(t, nil), time.Now().UnixMilli()
	young, old := now-1000, now-20_000
	r.append(addChecked(&series.Batch{}, young, now, "m", "replaced"))
	b := addChecked(&series.Batch{}, old, now+1, "m")
	addChecked(b, young, now+2, "m")
	addChecked(b, young+1, now, "replaced")
	if w := r.append(b); w.Samples != 2 || len(w.SecondWriters) != 1 {
		t.Errorf("%+v", w)
	}
	if times := r.times("m"); !slices.Equal(times, []int64{now, now + 2}) {
		t.Errorf("samples at %v, want %d and %d", times, now, now+2)
	}
}
