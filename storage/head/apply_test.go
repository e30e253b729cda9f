package head

import (
	"errors"
	"testing"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/tsdb/record"

	"herringbone/storage/series"
)

func ignoreTimes(series.Tenant, *BatchTimes) {}

// Frames of one process are taken in their order, each once: a later one may refer to series
// that an earlier one defines.
func TestFramesInOrder(t *testing.T) {
	r := NewRecordReader(NewGeneration(NewRegistry(series.Limits{})), 0)
	w := NewRecordWriter()
	w.Begin(series.DefaultTenant)
	place := func(number uint64) (Placed, error) {
		h, payload := ParseFrame(w.Frame(FrameHeader{Origin: 7, Number: number}))
		return r.Origin(h.Origin).Place(h, payload, ignoreTimes, func() error { return nil })
	}
	for _, step := range []struct {
		number uint64
		old    bool
		err    error
	}{{1, false, nil}, {3, false, ErrGap}, {1, true, nil}, {2, false, nil}, {3, false, nil}} {
		if p, err := place(step.number); p.Old != step.old || !errors.Is(err, step.err) {
			t.Errorf("frame %d: %+v, %v", step.number, p, err)
		}
	}
	w.add(func(b []byte) []byte { return append(b, 255) }) // A record of no known type.
	h, payload := ParseFrame(w.Frame(FrameHeader{Origin: 7, Number: 4}))
	_, err := r.Origin(h.Origin).Place(h, payload, ignoreTimes, func() error {
		t.Error("a frame that no start could read is logged")
		return nil
	})
	if !errors.Is(err, series.ErrInvalid) {
		t.Errorf("a frame that cannot be read: %v", err)
	}
	if list := r.Positions(5); len(list) != 1 || list[0] != (series.Position{Generation: 5, Origin: 7, Number: 3}) {
		t.Errorf("%+v", list)
	}
}

// A frame that arrives twice reports the same conflict both times, and its times are recorded before
// its number is visible.
func TestRepeatedFrame(t *testing.T) {
	r := NewRecordReader(NewGeneration(NewRegistry(series.Limits{})), 0)
	place := func(frame []byte) Placed {
		t.Helper()
		h, payload := ParseFrame(frame)
		o, recorded := r.Origin(h.Origin), false
		p, err := o.Place(h, payload, func(series.Tenant, *BatchTimes) { recorded = o.number < h.Number }, nil)
		if err != nil || recorded == p.Old {
			t.Fatalf("frame %d: %+v, %v; times recorded in time: %v", h.Number, p, err, recorded)
		}
		return p
	}
	sample := func(origin uint64, v float64) []byte {
		d := NewDefinitions().WriteRefs(series.DefaultTenant, []record.RefSeries{{Labels: labels.FromStrings("__name__", "m")}})
		place(d.Frame(FrameHeader{Origin: origin, Number: 1}))
		w := NewRecordWriter()
		w.Begin(series.DefaultTenant)
		w.Floats([]record.RefSample{{T: 1, V: v}}, false)
		return w.Frame(FrameHeader{Origin: origin, Number: 2})
	}
	first, second := sample(7, 9), sample(8, 2)
	for _, old := range []bool{false, true} {
		if got, want := place(first), (Placed{Old: old}); got != want {
			t.Errorf("first write: %+v, want %+v", got, want)
		}
		if got, want := place(second), (Placed{Next: 1, Old: old}); got != want {
			t.Errorf("overwrite: %+v, want %+v", got, want)
		}
	}
}
