package transfer

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb/chunkenc"
)

// findConflict describes two series that get the same labels and have different values for one timestamp. It returns
// "" if there are none.
func (s *Selection) findConflict(ctx context.Context, q storage.Querier, external labels.Labels) (string, error) {
	if possible, err := s.canMerge(ctx, q, external); err != nil || !possible {
		return "", err
	}
	rename, sizes := s.rename(external), map[uint64]int{}
	set := s.series(ctx, q, external)
	for set.Next() {
		sizes[rename(set.At().Labels()).Hash()]++
	}
	maps.DeleteFunc(sizes, func(_ uint64, n int) bool { return n == 1 })
	if set.Err() != nil || len(sizes) == 0 {
		return "", set.Err()
	}
	groups := map[uint64][]storage.Series{}
	for set = s.series(ctx, q, external); set.Next(); {
		one := set.At()
		hash := rename(one.Labels()).Hash()
		if sizes[hash] == 0 {
			continue
		}
		if groups[hash] = append(groups[hash], one); len(groups[hash]) == sizes[hash] {
			if conflict, err := conflictIn(groups[hash]); conflict != "" || err != nil {
				return conflict, err
			}
			delete(groups, hash)
		}
	}
	return "", set.Err()
}

// canMerge reports whether any series has one of the labels that the import sets or removes.
func (s *Selection) canMerge(ctx context.Context, q storage.Querier, external labels.Labels) (bool, error) {
	for _, name := range slices.AppendSeq(slices.Collect(maps.Keys(s.Labels)), maps.Keys(external.Map())) {
		if values, _, err := q.LabelValues(ctx, name, &storage.LabelHints{Limit: 1}); err != nil || len(values) > 0 {
			return true, err
		}
	}
	return false, nil
}

func conflictIn(group []storage.Series) (string, error) {
	type origin struct {
		series int
		sample string
	}
	seen := map[int64]origin{}
	for n, s := range group {
		it := s.Iterator(nil)
		for kind := it.Next(); kind != chunkenc.ValNone; kind = it.Next() {
			if kind == chunkenc.ValFloat {
				if _, v := it.At(); value.IsStaleNaN(v) {
					continue
				}
			}
			sample := appendSample(nil, kind, it)
			if other, found := seen[it.AtT()]; found && other.sample != string(sample) {
				return fmt.Sprintf("%v and %v at %s", group[other.series].Labels(), s.Labels(), formatTime(it.AtT())), nil
			}
			seen[it.AtT()] = origin{n, string(sample)}
		}
		if it.Err() != nil {
			return "", it.Err()
		}
	}
	return "", nil
}
