package shardrpc

import (
	"slices"
	"strconv"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

func TestExemplarsAreSentInSmallParts(t *testing.T) {
	const count, minT, maxT = 5 * recordsPerPart, 10, 4*recordsPerPart + 20
	long := series.ExemplarSeries{Labels: labels.FromStrings("__name__", "long")}
	for i := range count {
		long.Exemplars = append(long.Exemplars, series.Exemplar{T: int64(i), V: 1, Labels: labels.FromStrings("trace_id", strconv.Itoa(i))})
	}
	generations := []series.ExemplarSeries{
		{Labels: long.Labels, Exemplars: long.Exemplars[:100]},
		{Labels: labels.FromStrings("__name__", "too_early"), Exemplars: long.Exemplars[:minT]},
		{Labels: long.Labels, Exemplars: long.Exemplars[100:]},
	}
	var d recordDecoder
	parts := 0
	e := newRecordEncoder(series.DefaultTenant, func(part []byte) error {
		parts++
		return d.decode(part, func(int64) error { return nil })
	})
	for i := range generations {
		if err := e.addExemplars(&generations[i], minT, maxT); err != nil {
			t.Fatal(err)
		}
	}
	if err := e.flush(); err != nil {
		t.Fatal(err)
	}
	got := d.chunks(series.DefaultTenant)
	if parts != 5 || len(got) != 1 || !slices.EqualFunc(got[0].Exemplars(), long.Exemplars[minT:maxT+1], series.Exemplar.Equal) {
		t.Errorf("%d series in %d parts, or wrong exemplars", len(got), parts)
	}
}
