package block

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

func randomMask(rnd *rand.Rand) (mask manifest.Mask) {
	for range 1 + rnd.IntN(3) {
		q := randomQuery(rnd)
		t := &manifest.Tombstone{Matchers: q.Matchers, MinT: q.MinT, MaxT: q.MaxT}
		if len(mask) > 0 && rnd.IntN(3) == 0 {
			t.Matchers = mask[0].Matchers // Only the exceptions tell the selectors apart.
		}
		for range rnd.IntN(3) {
			if except := randomQuery(rnd).Matchers; len(except) > 0 {
				t.Except = append(t.Except, except)
			}
		}
		mask = append(mask, t)
	}
	return mask
}

func (x one) timeRange() (minT, maxT int64) { return x.s.Times[0], x.s.Times[x.s.Len()-1] }

func TestTombstonesAgreeWithLabels(t *testing.T) {
	t.Parallel()
	rnd := seed.Rand(t)
	for range tier.Size(2, 12, 30) {
		all := churningSeries(rnd, 1+rnd.IntN(300))
		o := Options{BlockSeries: []int{0, 1, 2, 5, 16}[rnd.IntN(5)], PageRows: 60, Iceberg: rnd.IntN(3) == 0}
		f := write(t, o, all)
		r := f.cached(bytes.NewReader(f.bytes), []int64{0, 20 << 10, 10 << 20}[rnd.IntN(3)])
		for range 50 {
			mask := randomMask(rnd)
			checkResolved(t, r, all, mask)
			checkMaskedLookups(t, r, all, mask, randomQuery(rnd), lookupName(rnd))
		}
	}
}

func checkResolved(t *testing.T, r *Reader, all []one, mask manifest.Mask) {
	t.Helper()
	resolved := orPanic(r.Resolve(t.Context(), mask))
	for i, x := range all {
		if got, want := resolved.Of(int32(i)), mask.Of(x.ls); !slices.Equal(got, want) {
			t.Fatalf("%v: got tombstones %v, want %v", x.ls, got, want)
		}
	}
	want := slices.DeleteFunc(slices.Clone(mask), func(ts *manifest.Tombstone) bool {
		return !slices.ContainsFunc(all, func(x one) bool { return manifest.Mask{ts}.Of(x.ls).Meets(x.timeRange()) })
	})
	if got := orPanic(r.NarrowMask(t.Context(), mask)); !slices.Equal(got, want) {
		t.Fatalf("narrowed the mask to %v, want %v", got, want)
	}
}

func checkMaskedLookups(t *testing.T, r *Reader, all []one, mask manifest.Mask, q *series.Query, label string) {
	t.Helper()
	visible := slices.Clone(all)
	for i, x := range visible {
		first, last := x.timeRange()
		if mask.Of(x.ls).Covers(max(first, q.MinT), min(last, q.MaxT)) {
			visible[i].s = nil
		}
	}
	want := scanFor(visible, q, label)
	got, err := lookUpAll(t.Context(), &Reader{*r.WithMask(mask)}, q, label)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("%+v, values of %s: %v\ngot  %q\nwant %q", q, label, err, got, want)
	}
}

func expiring(namespace string, cutoff int64) manifest.Mask {
	return manifest.Mask{{Matchers: []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "namespace", namespace)}, MinT: minTime, MaxT: cutoff}}
}

func TestMaskedLabelLookupsReadNoSeries(t *testing.T) {
	t.Parallel()
	all := append(podSeries(300), one{labels.FromStrings("__name__", "only_expired", "namespace", "7", "rare", "a"), floats(1, 1)})
	f := write(t, Options{BlockSeries: 16}, all)
	r := f.cached(bytes.NewReader(f.bytes), 1<<30)
	masked, q := &Reader{*r.WithMask(expiring("7", 1<<50))}, query(nil, minTime, maxTime)
	names, metrics := orPanic(labelNames(t.Context(), masked, q)), orPanic(labelValues(t.Context(), masked, labels.MetricName, q))
	if pods := orPanic(labelValues(t.Context(), masked, "pod", q)); len(names) != 5 || len(metrics) != 5 || len(pods) != 294 {
		t.Errorf("got names %v, metrics %v and %d pods", names, metrics, len(pods))
	}
	for n, b := range f.open(t).own.blocks {
		if r.indexes.get(indexKey{file: r.Name(), offset: b.offset}) != nil {
			t.Fatalf("series block %d was read", n)
		}
	}
}

func TestSelectorIsResolvedOnceForAllCutoffs(t *testing.T) {
	t.Parallel()
	f := write(t, Options{BlockSeries: 16}, podSeries(300))
	r := f.cached(bytes.NewReader(f.bytes), 1<<30)
	first, later := orPanic(r.Resolve(t.Context(), expiring("7", 1000))), orPanic(r.Resolve(t.Context(), expiring("7", 2000)))
	if &first.series[0][0] != &later.series[0][0] {
		t.Error("the selector was resolved again")
	}
}
