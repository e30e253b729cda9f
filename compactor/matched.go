package compactor

import (
	"context"
	"math"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/plan"
	"herringbone/storage/block"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
)

// seriesIndex is what files of samples and of aggregates have in common.
type seriesIndex interface {
	Rows() int64
	Match(matchers []*labels.Matcher, minT, maxT int64, fn func(number int32) bool)
	Ref(number int32) block.Ref
}

func hasIndex(f *catalog.File) bool { return f.Kind == catalog.Samples || f.Kind.Resolution() > 0 }

// openIndex opens the series index of a file of samples or aggregates.
func openIndex(ctx context.Context, b bucket.Bucket, f *catalog.File) (index seriesIndex, closeIndex func(), err error) {
	o, err := bucket.OpenSized(ctx, b, f.Name, f.Size)
	if err != nil {
		return nil, nil, err
	}
	closeIndex = func() { _ = o.Close() } // It was only read.
	if f.Kind == catalog.Samples {
		index, err = block.Open(o, f.Size, f.Name, f.Size-f.Tail, f.TailCRC)
	} else {
		index, err = block.OpenAggregates(o, f.Size, f.Name, f.Size-f.Tail, f.TailCRC)
	}
	if err != nil {
		closeIndex()
		return nil, nil, err
	}
	return index, closeIndex, nil
}

// matchedShare returns the share of a file's rows that match at least one of the selectors and none of except.
// It reads only the file's index. Exemplars are not counted.
func matchedShare(ctx context.Context, b bucket.Bucket, f *catalog.File, selectors, except []plan.Selector) (float64, error) {
	if !hasIndex(f) {
		return 0, nil
	}
	index, closeIndex, err := openIndex(ctx, b, f)
	if err != nil {
		return 0, err
	}
	defer closeIndex()
	var rows int64
	counted := map[int32]bool{}
	for _, s := range except {
		index.Match(s, math.MinInt64, math.MaxInt64, func(number int32) bool {
			counted[number] = true
			return true
		})
	}
	for _, s := range selectors {
		index.Match(s, math.MinInt64, math.MaxInt64, func(number int32) bool {
			if !counted[number] {
				counted[number] = true
				rows += index.Ref(number).Rows
			}
			return true
		})
	}
	return float64(rows) / float64(max(index.Rows(), 1)), nil
}
