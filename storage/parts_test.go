package storage

import (
	"slices"
	"testing"
	"time"

	"herringbone/storage/series"
)

// Reading a series in parts returns the same samples as reading it whole, however files and memory overlap.
func TestPartsEqualWholeSeries(t *testing.T) {
	rng, r := seeded(t), newRig(t, nil)
	base, mostParts := time.Now().UnixMilli()-100_000, 0
	for step := range 20 {
		b, start := floats("m"), base+rng.Int64N(10_000)
		for i := range int64(30) {
			b.Samples = append(b.Samples, series.Sample{T: start + 10*i - start%10, V: float64(step)})
		}
		b.Entries[0].Samples = int32(len(b.Samples))
		r.append(b)
		if step%4 != 3 {
			r.flush()
		}
		q := all()
		if step%2 == 0 {
			q.MinT, q.MaxT = base+rng.Int64N(5000), base+5000+rng.Int64N(5000)
		}
		set, err := r.store.Select(t.Context(), tenant, q)
		if err != nil {
			t.Fatal(err)
		}
		for set.Next() {
			var whole, joined, one series.Samples
			if err := set.At().Read(&whole); err != nil {
				t.Fatal(err)
			}
			parts := series.Parts(set.At(), 40)
			mostParts = max(mostParts, len(parts))
			for _, part := range parts {
				if err := part.Read(&one); err != nil {
					t.Fatal(err)
				}
				joined.AppendRange(&one, 0, one.Len())
			}
			if !slices.Equal(whole.Times, joined.Times) || !slices.Equal(whole.Values, joined.Values) {
				t.Errorf("step %d: %d samples in %d parts differ from the %d of the whole series", step, joined.Len(), len(parts), whole.Len())
			}
		}
		if err := set.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if mostParts < 2 {
		t.Error("the series was never split")
	}
}
