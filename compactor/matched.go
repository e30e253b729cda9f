package compactor

import (
	"context"
	"math"
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/plan"
	"herringbone/storage"
	"herringbone/storage/block"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

func hasIndex(f *catalog.File) bool { return f.Kind == catalog.Samples || f.Kind.Resolution() > 0 }

// openIndex opens the series index of a file of samples or aggregates.
func openIndex(ctx context.Context, b bucket.Bucket, f *catalog.File) (index *block.File, closeIndex func(), err error) {
	o, err := bucket.OpenSized(ctx, b, f.Name, f.Size)
	if err != nil {
		return nil, nil, err
	}
	closeIndex = func() { _ = o.Close() } // It was only read.
	opened, err := storage.OpenObject(o, f)
	if err != nil {
		closeIndex()
		return nil, nil, err
	}
	return opened.File, closeIndex, nil
}

// eachMatch calls fn for every series that matches a selector, at any time.
func eachMatch(ctx context.Context, index *block.File, s []*labels.Matcher, fn func(block.Ref)) error {
	return index.Match(ctx, &series.Query{Matchers: s, MinT: math.MinInt64, MaxT: math.MaxInt64}, func(e block.Entry) bool {
		fn(e.Ref())
		return true
	})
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
	for i, s := range slices.Concat(except, selectors) {
		err := eachMatch(ctx, index, s, func(ref block.Ref) {
			if !counted[ref.Number] && i >= len(except) {
				rows += ref.Rows
			}
			counted[ref.Number] = true
		})
		if err != nil {
			return 0, err
		}
	}
	return float64(rows) / float64(max(f.Rows, 1)), nil
}
