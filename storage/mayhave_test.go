package storage

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"herringbone/storage/series"
)

func TestMayHaveFindsWhatIsStored(t *testing.T) {
	rng, r, start := seeded(t), newRig(t, nil), time.Now().Add(-time.Hour).UnixMilli()
	const metrics, pods = 3, 8
	key := func(n int) []byte { // The labels are in any order, and one may be empty.
		labels := [][2]string{{"__name__", fmt.Sprint("m", n%metrics)}, {"Pod", fmt.Sprint(n / metrics)}, {"job", "j"}, {"empty", ""}}[:3+rng.IntN(2)]
		var key []byte
		for _, i := range rng.Perm(len(labels)) {
			key = series.AppendKeyLabel(key, labels[i][0], labels[i][1])
		}
		return key
	}
	stored := make([][]int64, metrics*pods)
	for range 100 {
		if !r.rearrange(rng.IntN(20)) {
			n, at := rng.IntN(len(stored)), start+rng.Int64N(1000)
			r.append(&series.Batch{Entries: []series.Entry{{Key: key(n), Samples: 1}}, Samples: []series.Sample{{T: at}}})
			stored[n] = append(stored[n], at)
		}
		var keys [][]byte
		for n := range stored {
			keys = append(keys, key(n))
		}
		minT := start + rng.Int64N(1000)
		times := series.TimeRange{MinT: minT, MaxT: minT + rng.Int64N(300)}
		found := r.mayHave(times, keys...)
		for n, own := range stored {
			hasSample := slices.ContainsFunc(own, func(at int64) bool { return times.MinT <= at && at <= times.MaxT })
			if hasSample && !slices.Contains(found, n) {
				t.Fatalf("series %d, with samples at %v, is ruled out for %v", n, own, times)
			}
		}
	}
}

func TestMayHaveRulesOutOtherSeriesAndTimes(t *testing.T) {
	r, at := newRig(t, nil), time.Now().Add(-time.Hour).UnixMilli()
	flushed, inMemory, later := floats("flushed", at), floats("memory", at), floats("later", at+1)
	r.append(flushed)
	r.flush()
	r.append(inMemory)
	r.append(later)
	otherLabels := series.AppendKeyLabel(slices.Clone(inMemory.Entries[0].Key), "pod", "a")
	keys := [][]byte{flushed.Entries[0].Key, inMemory.Entries[0].Key, later.Entries[0].Key, otherLabels}
	if got := r.mayHave(series.TimeRange{MinT: at, MaxT: at}, keys...); !slices.Equal(got, []int{0, 1}) {
		t.Errorf("got %v at the first timestamp", got)
	}
	if got := r.mayHave(series.TimeRange{MinT: at + 1, MaxT: at + 1}, keys...); !slices.Equal(got, []int{2}) {
		t.Errorf("got %v at the second timestamp", got)
	}
}

func (r *rig) mayHave(times series.TimeRange, keys ...[]byte) []int {
	r.t.Helper()
	var identifier series.Identifier
	var wanted []series.Identified
	for _, key := range keys {
		wanted = append(wanted, identifier.Identify(key))
	}
	found, err := r.store.MayHave(r.t.Context(), tenant, times, wanted)
	if err != nil {
		r.t.Fatal(err)
	}
	return found
}
