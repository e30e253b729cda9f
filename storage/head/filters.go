package head

import (
	"context"
	"errors"

	promlabels "github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/tsdb"
	"github.com/prometheus/prometheus/tsdb/index"

	"herringbone/storage/series"
)

// The index resolves a matcher such as pod!="" by visiting every value of the label in the tenant, and needs memory for each
// match. If the selector's other matchers leave fewer series than that, a search tests the labels of those series instead.

// splitMatchers returns the matchers to resolve in the index, and those to test on each series that it returns.
func (t *Index) splitMatchers(ctx context.Context, matchers []*promlabels.Matcher) (indexed, filters []*promlabels.Matcher) {
	var others []*promlabels.Matcher
	for _, m := range matchers {
		if namesItsValues(m) {
			indexed = append(indexed, m)
		} else {
			others = append(others, m)
		}
	}
	if len(indexed) == 0 || len(others) == 0 {
		return matchers, nil
	}
	candidates, err := tsdb.PostingsForMatchers(ctx, postingsReader{tenant: t}, indexed...)
	if err != nil { // The search reports it.
		return matchers, nil
	}
	counted, more := 0, true
	for _, m := range others {
		values := len(t.postings.order(m.Name).values)
		for more && counted < values {
			if more = candidates.Next(); more {
				counted++
			}
		}
		if counted < values {
			filters = append(filters, m)
		} else {
			indexed = append(indexed, m)
		}
	}
	return indexed, filters
}

// namesItsValues reports whether the series of a matcher can be looked up, as for job="a" and job=~"a|b".
func namesItsValues(m *promlabels.Matcher) bool {
	listed := m.Type == promlabels.MatchEqual || m.Type == promlabels.MatchRegexp && len(m.SetMatches()) > 0
	return listed && !m.Matches("")
}

// eachMatching is each for the series that pass some filters.
func (t *Index) eachMatching(ctx context.Context, p index.Postings, filters []*promlabels.Matcher, fn func(*Series) (more bool)) error {
	if len(filters) == 0 {
		return t.each(p, fn)
	}
	var canceled error
	err := t.each(p, func(s *Series) (more bool) {
		if series.Matches(s.Labels, filters) {
			return fn(s)
		}
		canceled = ctx.Err()
		return canceled == nil
	})
	return errors.Join(err, canceled)
}
