package head

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"herringbone/internal/seed"
	"herringbone/storage/series"
)

const slot = 1 << slotShift

func TestWritten(t *testing.T) {
	const (
		cpu, load = uint64(1) << 3, uint64(1) << 9
		now       = 1000 * slot
	)
	type batch struct {
		group uint64
		times []int64
	}
	tests := map[string]struct {
		before, after []batch
		groups        uint64
		want          []series.TimeRange
	}{
		"nothing was written": {groups: cpu},
		"what was written before is seen": {
			before: []batch{{cpu, []int64{now}}}, groups: cpu,
		},
		"a sample changes its slot": {
			after: []batch{{cpu, []int64{now + 5}}}, groups: cpu,
			want: []series.TimeRange{{MinT: now, MaxT: now + slot - 1}},
		},
		"slots side by side are one range": {
			after: []batch{{cpu, []int64{now, now + slot}}, {cpu, []int64{now + 2*slot}}}, groups: cpu,
			want: []series.TimeRange{{MinT: now, MaxT: now + 3*slot - 1}},
		},
		"another metric": {
			after: []batch{{load, []int64{now}}}, groups: cpu,
		},
		"a late sample changes its time alone": {
			after: []batch{{cpu, []int64{now, now - 200*slot}}}, groups: cpu,
			want: []series.TimeRange{{MinT: now - 200*slot, MaxT: now - 199*slot - 1}, {MinT: now, MaxT: now + slot - 1}},
		},
		"late samples change all between them": {
			after: []batch{{cpu, []int64{now, now - 200*slot, now - 198*slot}}}, groups: cpu,
			want: []series.TimeRange{{MinT: now - 200*slot, MaxT: now - 197*slot - 1}, {MinT: now, MaxT: now + slot - 1}},
		},
		"out of the range": {
			after: []batch{{cpu, []int64{now + 600*slot, now - 600*slot}}}, groups: cpu,
		},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			w := &Written{}
			w.Now()
			for _, b := range tt.before {
				w.Add(times(b.group, b.times...))
			}
			then := w.Now()
			for _, b := range tt.after {
				w.Add(times(b.group, b.times...))
			}
			got := w.Since(then, tt.groups, now-500*slot, now+500*slot-1)
			if diff := cmp.Diff(tt.want, got); diff != "" {
				t.Errorf("changed times (-want +got):\n%s", diff)
			}
		})
	}
}

func times(group uint64, all ...int64) *BatchTimes {
	b := &BatchTimes{}
	for _, t := range all {
		b.Add(group, t)
	}
	return b
}

// Whatever was written later is reported, also of times that pages are no longer kept of.
func TestWrittenForgetsNothing(t *testing.T) {
	rng := seed.Rand(t)
	w := &Written{}
	type write struct {
		clock uint64
		t     int64
		group uint64
	}
	var writes []write
	span := int64(3 * mostPages * pageSlots * slot)
	at := func() int64 { return rng.Int64N(span) - span/2 }
	for range 4000 {
		clock := w.Now()
		group, t := uint64(1)<<rng.IntN(64), at()
		batch := []int64{t}
		if rng.IntN(5) == 0 {
			batch = append(batch, at(), at())
		}
		w.Add(times(group, batch...))
		for _, one := range batch {
			writes = append(writes, write{clock, one, group})
		}
	}
	if len(w.pages) > mostPages {
		t.Errorf("%d pages", len(w.pages))
	}
	for range 2000 {
		one := writes[rng.IntN(len(writes))]
		found := false
		for _, r := range w.Since(one.clock, one.group, one.t-rng.Int64N(1e9), one.t+rng.Int64N(1e9)) {
			found = found || r.MinT <= one.t && one.t <= r.MaxT
		}
		if !found {
			t.Fatalf("a write of group %b at %d after clock %d is not reported", one.group, one.t, one.clock)
		}
	}
}
