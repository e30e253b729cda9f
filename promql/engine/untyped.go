package engine

import (
	"cmp"
	"context"
	"slices"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/storage"
)

// This file evaluates a query a second time if it failed because of series that differ only in their type and unit labels.

// evaluateUntyped evaluates a query again whose series have the same labels, which is res. The
// feature type-and-unit-labels gives series other labels from when it is switched on, and the
// old ones from when it is off. A range across that moment has both, of which one function makes
// series with the same labels. Here series that differ only in these labels are one, as without
// the feature. Series with two different types or units stay apart. If there are none, res is the answer.
func (q *query) evaluateUntyped(ctx context.Context, res *prom.Result) *prom.Result {
	whole, err := q.prepare(untyped{q.queryable})
	if err != nil {
		return res
	}
	if stmt, ok := whole.Statement().(*parser.EvalStmt); !ok || !hasTypes(ctx, q.queryable, stmt) {
		whole.Close()
		return res
	}
	rawOnly := Limit{kind: limitRaw, why: "merging series that differ only in type or unit requires raw samples"}
	p, err := newPlan(ctx, rawOnly, whole.Statement(), q.substitutions, q.engine.options.SubqueryStep, q.engine.options.UseStarts, q.engine.Metrics.selectors)
	if err != nil {
		whole.Close()
		return &prom.Result{Err: err}
	}
	q.Close()
	q.Query = whole
	return p.Finish(ctx, execInterruptibly(ctx, whole))
}

// hasTypes reports whether any series in the time of a statement has a type or a unit.
func hasTypes(ctx context.Context, source storage.Queryable, s *parser.EvalStmt) bool {
	querier, err := source.Querier(prom.FindMinMaxTime(s))
	if err != nil {
		return false
	}
	defer querier.Close()
	return slices.ContainsFunc([]string{model.MetricTypeLabel, model.MetricUnitLabel}, func(name string) bool {
		values, _, err := querier.LabelValues(ctx, name, &storage.LabelHints{Limit: 1})
		return err == nil && len(values) > 0
	})
}

// untyped makes one series of those that differ only in their type and unit.
type untyped struct{ storage.Queryable }

// Querier implements storage.Queryable.
func (u untyped) Querier(minT, maxT int64) (storage.Querier, error) {
	q, err := u.Queryable.Querier(minT, maxT)
	return untypedQuerier{q}, err
}

type untypedQuerier struct{ storage.Querier }

func (q untypedQuerier) Select(ctx context.Context, sorted bool, hints *storage.SelectHints, matchers ...*labels.Matcher) storage.SeriesSet {
	return &untypedSet{SeriesSet: q.Querier.Select(ctx, sorted, hints, matchers...), at: -1}
}

// untypedSet has the series in the order of the first of each.
type untypedSet struct {
	storage.SeriesSet
	series [][]storage.Series // nil: not read yet.
	at     int
}

func (s *untypedSet) Next() bool {
	if s.series == nil {
		s.series = [][]storage.Series{}
		places := map[string]int{}
		var key []byte
		for s.SeriesSet.Next() {
			one := s.SeriesSet.At()
			key = one.Labels().BytesWithoutLabels(key, model.MetricTypeLabel, model.MetricUnitLabel)
			place, ok := places[string(key)]
			if !ok {
				place = len(s.series)
				places[string(key)], s.series = place, append(s.series, nil)
			}
			s.series[place] = append(s.series[place], one)
		}
		s.series = separateConflicts(s.series)
	}
	s.at++
	return s.at < len(s.series) && s.SeriesSet.Err() == nil
}

// separateConflicts splits up the groups that have two types or two units. Switching the feature only adds or removes these labels,
// so such series measure different things.
func separateConflicts(groups [][]storage.Series) [][]storage.Series {
	separated := make([][]storage.Series, 0, len(groups))
	for _, group := range groups {
		if hasTwoValues(group, model.MetricTypeLabel) || hasTwoValues(group, model.MetricUnitLabel) {
			separated = slices.AppendSeq(separated, slices.Chunk(group, 1))
		} else {
			separated = append(separated, group)
		}
	}
	return separated
}

func hasTwoValues(group []storage.Series, label string) bool {
	first := ""
	return slices.ContainsFunc(group, func(s storage.Series) bool {
		value := s.Labels().Get(label)
		first = cmp.Or(first, value)
		return value != "" && value != first
	})
}

func (s *untypedSet) At() storage.Series {
	same := s.series[s.at]
	if len(same) == 1 {
		return same[0]
	}
	slices.SortFunc(same, func(a, b storage.Series) int { return b.Labels().Len() - a.Labels().Len() }) // The first one's labels are those of all.
	return storage.ChainedSeriesMerge(same...)
}
