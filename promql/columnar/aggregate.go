package columnar

import (
	"container/heap"
	"math"
	"slices"
	"sort"
	"strconv"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/annotations"
)

// aggregations are those that are evaluated here.
var aggregations = []parser.ItemType{
	parser.SUM, parser.AVG, parser.MIN, parser.MAX, parser.COUNT, parser.GROUP, parser.STDDEV, parser.STDVAR,
	parser.TOPK, parser.BOTTOMK, parser.LIMITK, parser.LIMIT_RATIO, parser.QUANTILE, parser.COUNT_VALUES,
}

// group is one row of an aggregation in the making.
type group struct {
	metric   labels.Labels
	dropName bool
	span     span
	bytes    int64 // Reserved.
	Accumulator
	native *nativeSum // Used instead of the Accumulator if the rows have histograms.
}

// finish passes on the result, and releases the group's memory.
func (g *group) finish(e *Evaluator, out Sink) error {
	r := Row{Metric: g.metric, DropName: g.dropName, First: g.span.first, Values: g.Values()}
	if g.native != nil {
		if err := g.native.finish(&r); err != nil {
			return err
		}
		g.bytes = g.native.reserved
	}
	if err := out(r); err != nil {
		return err
	}
	e.Shrink(g.bytes * 2 / 3) // The collector lags behind.
	return nil
}

// evalAggregation evaluates an aggregation: each row goes into its group when it comes.
func evalAggregation(e *Evaluator, n *parser.AggregateExpr, out Sink) error {
	switch n.Op {
	case parser.TOPK, parser.BOTTOMK, parser.LIMITK, parser.LIMIT_RATIO:
		return selectSeries(e, n, out)
	case parser.COUNT_VALUES:
		return countValues(e, n, out)
	case parser.QUANTILE:
		return quantiles(e, n, out)
	}
	by := newGrouping(n)
	var groups []*group // In the order of their first series.
	found := map[uint64]*group{}
	err := e.Run(n.Expr, func(r Row) error {
		key := by.key(r.Metric)
		g := found[key]
		if g == nil {
			g = &group{metric: by.labels(r.Metric), dropName: r.DropName, Accumulator: newAccumulator(n.Op)}
			found[key], groups = g, append(groups, g)
			if r.Histograms != nil {
				g.native = &nativeSum{used: accumulatorBytes(n.Op, 0)}
			}
		}
		if (r.Histograms == nil) != (g.native == nil) {
			return errMixedTypes
		}
		if g.native != nil {
			return g.native.add(e, &r)
		}
		if grown := g.span.grownTo(r.span(), e.Grid.Steps); grown != g.span {
			bytes := accumulatorBytes(n.Op, grown.len())
			if err := e.Grow(bytes - g.bytes); err != nil {
				return err
			}
			g.Widen(g.span, grown)
			g.span, g.bytes = grown, bytes
		}
		g.Add(r.First-g.span.first, r.Values)
		return nil
	})
	if err != nil {
		return err
	}
	for i, g := range groups {
		groups[i] = nil
		if err := g.finish(e, out); err != nil {
			return err
		}
	}
	return nil
}

// grouping finds the group of a series.
type grouping struct {
	names   []string // Sorted.
	without bool
	buffer  []byte
	builder *labels.Builder
	kept    labels.ScratchBuilder
}

func newGrouping(n *parser.AggregateExpr) *grouping {
	return &grouping{names: sortedNames(n.Grouping, n.Without), without: n.Without, builder: labels.NewBuilder(labels.EmptyLabels())}
}

// sortedNames returns the labels of a clause such as by or on. One that excludes labels also excludes the name, type and unit.
func sortedNames(names []string, excluded bool) []string {
	if excluded {
		names = slices.Concat(names, []string{model.MetricNameLabel, model.MetricTypeLabel, model.MetricUnitLabel})
	}
	return slices.Sorted(slices.Values(names))
}

// key is equal for series of one group.
func (g *grouping) key(metric labels.Labels) uint64 {
	var key uint64
	switch {
	case g.without:
		key, g.buffer = metric.HashWithoutLabels(g.buffer, g.names...)
	case len(g.names) > 0:
		key, g.buffer = metric.HashForLabels(g.buffer, g.names...)
	}
	return key
}

// labels are those of the group of a series.
func (g *grouping) labels(metric labels.Labels) labels.Labels {
	switch {
	case g.without:
		g.builder.Reset(metric)
		g.builder.Del(g.names...)
		return g.builder.Labels()
	case len(g.names) > 0:
		// Builder.Keep would list and sort all other labels, of which a service mesh has dozens.
		g.kept.Reset()
		metric.Range(func(l labels.Label) {
			if l.Value != "" && slices.Contains(g.names, l.Name) {
				g.kept.Add(l.Name, l.Value)
			}
		})
		return g.kept.Labels()
	}
	return labels.EmptyLabels()
}

// valueCount says how often a group has one value at each step. Most values of a gauge are
// rare, so their counts are not kept for all steps.
type valueCount struct {
	metric labels.Labels
	rare   []int32 // Steps, one for each time; nil if counts is set.
	counts []int32 // By step.
}

// valueCounter finds the series of count_values.
type valueCounter struct {
	*Evaluator
	by      *grouping
	label   string // That has the value.
	builder *labels.Builder
	found   map[uint64]*valueCount // By the key of their labels.
	ofRow   map[uint64]*valueCount // Of the row in hand, by the value's bits.
}

// countValues evaluates count_values. Its series are sorted by labels; the engine has them in
// the order of a map.
func countValues(e *Evaluator, n *parser.AggregateExpr, out Sink) error {
	label := text(n.Param)
	by := newGrouping(n)
	if !n.Without {
		by.names = append(by.names, label)
		slices.Sort(by.names)
	}
	v := &valueCounter{
		Evaluator: e, by: by, label: label, builder: labels.NewBuilder(labels.EmptyLabels()),
		found: map[uint64]*valueCount{}, ofRow: map[uint64]*valueCount{},
	}
	if err := e.Run(n.Expr, v.add); err != nil {
		return err
	}
	return v.put(out)
}

// add counts the values of a row.
func (v *valueCounter) add(r Row) (err error) {
	clear(v.ofRow)
	for i, value := range r.Values {
		if isAbsent(value) {
			continue
		}
		bits := math.Float64bits(value)
		of := v.ofRow[bits]
		if of == nil {
			if of, err = v.of(r.Metric, value); err != nil {
				return err
			}
			v.ofRow[bits] = of
		}
		if of.counts != nil {
			of.counts[r.First+i]++
			continue
		}
		if len(of.rare) == cap(of.rare) {
			more := max(len(of.rare), 8)
			if err := v.Grow(int64(more) * 4); err != nil {
				return err
			}
			of.rare = slices.Grow(of.rare, more)
		}
		of.rare = append(of.rare, int32(r.First+i))
		if len(of.rare) > v.Grid.Steps/8 {
			if err := v.Grow(int64(v.Grid.Steps) * 4); err != nil {
				return err
			}
			v.Shrink(int64(len(of.rare)) * 4)
			of.spread(v.Grid.Steps)
		}
	}
	return nil
}

// of returns the series that a value of a metric counts for.
func (v *valueCounter) of(metric labels.Labels, value float64) (*valueCount, error) {
	v.builder.Reset(metric)
	v.builder.Set(v.label, strconv.FormatFloat(value, 'f', -1, 64))
	metric = v.builder.Labels()
	key := v.by.key(metric)
	if of := v.found[key]; of != nil {
		return of, nil
	}
	of := &valueCount{metric: v.by.labels(metric)}
	v.found[key] = of
	return of, v.Grow(3 * rowBytes) // With what finds it.
}

// spread counts by step from now on.
func (c *valueCount) spread(steps int) {
	c.counts = make([]int32, steps)
	for _, i := range c.rare {
		c.counts[i]++
	}
	c.rare = nil
}

// put puts out all series.
func (v *valueCounter) put(out Sink) error {
	all := make([]*valueCount, 0, len(v.found))
	for _, of := range v.found {
		all = append(all, of)
	}
	slices.SortFunc(all, func(a, b *valueCount) int { return labels.Compare(a.metric, b.metric) })
	values := make([]float64, v.Grid.Steps)
	for _, of := range all {
		if err := out(of.row(values)); err != nil {
			return err
		}
	}
	return nil
}

// row returns the series. values is a buffer for all steps.
func (c *valueCount) row(values []float64) Row {
	s := span{0, len(values)}
	if c.counts == nil {
		s = span{int(slices.Min(c.rare)), int(slices.Max(c.rare)) + 1}
	}
	clearRow(values[s.first:s.end])
	for _, i := range c.rare {
		if isAbsent(values[i]) {
			values[i] = 0
		}
		values[i]++
	}
	for i, n := range c.counts {
		if n > 0 {
			values[i] = float64(n)
		}
	}
	return Row{Metric: c.metric, First: s.first, Values: values[s.first:s.end]}
}

// grouped are the collected rows of an aggregation that needs all values of a step.
type grouped struct {
	*Rows
	groups [][]int // Of rows, in the order of their first ones.
}

// newGrouped evaluates the operand of an aggregation and keeps its rows.
func newGrouped(e *Evaluator, n *parser.AggregateExpr) (*grouped, error) {
	g := &grouped{Rows: e.NewRows()}
	by := newGrouping(n)
	found := map[uint64]int{}
	err := e.Run(n.Expr, func(r Row) error {
		key := by.key(r.Metric)
		at, ok := found[key]
		if !ok {
			at = len(g.groups)
			found[key], g.groups = at, append(g.groups, nil)
		}
		g.groups[at] = append(g.groups[at], len(g.List))
		return g.Add(r)
	})
	return g, err
}

// offer offers a value of a step to those that are kept of its group.
type offer func(r *ranking, item ranked)

// selectSeries evaluates topk, bottomk, limitk and limit_ratio, which keep some values of
// each group.
func selectSeries(e *Evaluator, n *parser.AggregateExpr, out Sink) error {
	params, err := e.Scalar(n.Param)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(params, func(v float64) bool { return !(math.Abs(v) < math.MaxInt64) }) {
		return fallback("a parameter of %s is NaN or too large", n.Op)
	}
	g, err := newGrouped(e, n)
	if err != nil {
		return err
	}
	defer g.Free()
	keep := g.limited(n.Op)
	if n.Op == parser.LIMIT_RATIO {
		keep = g.sampled(e, n, params[0])
	}
	ranking := &ranking{Down: n.Op == parser.BOTTOMK}
	var order []int // Of the rows that are kept, if there is one step.
	smallestK := slices.Min(params)
	for _, rows := range g.groups {
		// Dashboards guard their joins with topk by (pod) (1, ...), whose groups nearly always have a single series.
		if keepsAll := len(rows) == 1 && smallestK >= 1; keepsAll && n.Op != parser.LIMIT_RATIO {
			order = append(order, rows[0])
			continue
		}
		for i, active := range g.byStep(rows) {
			g.keep(active, i, keep(params[i]), ranking)
			e.Totals.Tied = e.Totals.Tied || ranking.Tied()
			if e.Grid.Steps == 1 {
				if n.Op == parser.TOPK || n.Op == parser.BOTTOMK {
					sort.Sort(sort.Reverse(ranking))
				}
				for _, item := range ranking.Items {
					order = append(order, item.Row)
				}
			}
		}
	}
	if e.Grid.Steps > 1 {
		order = make([]int, len(g.List))
		for i := range order {
			order[i] = i
		}
	}
	g.Release()
	for _, i := range order {
		if isEmptyRow(g.List[i].Values) {
			continue
		}
		if err := out(g.List[i]); err != nil {
			return err
		}
	}
	return nil
}

// limited says which values topk, bottomk and limitk keep at a step with a parameter.
func (g *grouped) limited(op parser.ItemType) func(param float64) offer {
	return func(param float64) offer {
		k := int(min(int64(param), int64(len(g.List))))
		return func(r *ranking, item ranked) {
			switch {
			case k < 1:
			case op != parser.LIMITK:
				r.Offer(item, k)
			case len(r.Items) < k:
				r.Insert(item)
			}
		}
	}
}

// sampled is limited for limit_ratio, which keeps series by a hash of their labels. Its
// parameter is a number.
func (g *grouped) sampled(e *Evaluator, n *parser.AggregateExpr, ratio float64) func(float64) offer {
	bound := max(min(ratio, 1), -1)
	if bound != ratio {
		e.Warnings.Add(annotations.NewInvalidRatioWarning(ratio, bound, n.Param.PositionRange()))
	}
	sampler := prom.NewHashRatioSampler()
	in := make([]bool, len(g.List))
	for i, r := range g.List {
		in[i] = ratio != 0 && sampler.AddRatioSample(bound, &prom.Sample{Metric: r.Metric})
	}
	return func(float64) offer {
		return func(r *ranking, item ranked) {
			if in[item.Row] {
				r.Insert(item)
			}
		}
	}
}

// keep drops the values of a step that are not kept of their group.
func (g *grouped) keep(rows []int, step int, keep offer, r *ranking) {
	r.Reset()
	for _, i := range rows {
		row := &g.List[i]
		if v := row.Values[step-row.First]; !isAbsent(v) {
			keep(r, ranked{Value: v, Row: i})
			row.Values[step-row.First] = absentValue
		}
	}
	for _, item := range r.Items {
		row := &g.List[item.Row]
		row.Values[step-row.First] = item.Value
	}
}

// quantiles evaluates quantile.
func quantiles(e *Evaluator, n *parser.AggregateExpr, out Sink) error {
	params, err := e.Scalar(n.Param)
	if err != nil {
		return err
	}
	g, err := newGrouped(e, n)
	if err != nil {
		return err
	}
	defer g.Free()
	warnOfQuantiles(e, n, params)
	g.Release()
	by := newGrouping(n)
	values := make([]float64, e.Grid.Steps)
	ranking := &ranking{}
	for _, rows := range g.groups {
		for i, active := range g.byStep(rows) {
			ranking.Items = ranking.Items[:0]
			for _, r := range active {
				if v := g.List[r].at(i); !isAbsent(v) {
					ranking.Items = append(ranking.Items, ranked{Value: v})
				}
			}
			values[i] = ranking.Quantile(params[i])
		}
		first, s := g.List[rows[0]], g.hull(rows)
		if err := out(Row{Metric: by.labels(first.Metric), DropName: first.DropName, First: s.first, Values: values[s.first:s.end]}); err != nil {
			return err
		}
	}
	return nil
}

// warnOfQuantiles warns of the worst parameters of a quantile.
func warnOfQuantiles(e *Evaluator, n *parser.AggregateExpr, params []float64) {
	greatest, least := -math.MaxFloat64, math.MaxFloat64
	for _, q := range params {
		greatest, least = math.Max(greatest, q), math.Min(least, q)
	}
	warn := func(q float64) { e.Warnings.Add(annotations.NewInvalidQuantileWarning(q, n.Param.PositionRange())) }
	if slices.ContainsFunc(params, math.IsNaN) {
		warn(math.NaN())
	}
	if greatest > 1 {
		warn(greatest)
	}
	if least < 0 {
		warn(least)
	}
}

// sortSeries evaluates sort, sort_by_label and those that sort down. They matter if there is
// one step; then Prometheus' own function sorts.
func sortSeries(e *Evaluator, n *parser.Call, out Sink) error {
	if e.Grid.Steps > 1 {
		return e.Run(n.Args[0], out)
	}
	rows := e.NewRows()
	defer rows.Free()
	if err := e.Run(n.Args[0], rows.Add); err != nil {
		return err
	}
	vector := make(prom.Vector, len(rows.List))
	for i, r := range rows.List {
		vector[i] = prom.Sample{T: int64(i), F: r.Values[0], Metric: r.Metric}
	}
	sorted, _ := prom.FunctionCalls[n.Func.Name]([]prom.Vector{vector}, nil, n.Args, &prom.EvalNodeHelper{})
	rows.Release()
	for _, s := range sorted {
		if err := out(rows.List[s.T]); err != nil {
			return err
		}
	}
	return nil
}

// ranked is a value of a step with the row that it is from.
type ranked struct {
	Value float64
	Row   int
}

// ranking is a heap of values, the least on top, or the greatest if Down is set. NaN is
// always nearest to the top. Where values are equal, the order is what package heap and
// package sort make of it, as in Prometheus' engine.
type ranking struct {
	Items []ranked
	Down  bool

	refused bool    // Values were offered that are not kept.
	best    float64 // Of them, the farthest from the top.
}

// Reset makes it empty.
func (r *ranking) Reset() { r.Items, r.refused = r.Items[:0], false }

// Len, Swap, Push, Pop and Less are those of heap.Interface.

func (r *ranking) Len() int      { return len(r.Items) }
func (r *ranking) Swap(i, j int) { r.Items[i], r.Items[j] = r.Items[j], r.Items[i] }
func (r *ranking) Push(x any)    { r.Items = append(r.Items, x.(ranked)) }
func (r *ranking) Pop() any {
	last := len(r.Items) - 1
	x := r.Items[last]
	r.Items = r.Items[:last]
	return x
}

func (r *ranking) Less(i, j int) bool { return r.before(r.Items[i].Value, r.Items[j].Value) }

func (r *ranking) before(a, b float64) bool {
	if r.Down {
		return math.IsNaN(a) || a > b
	}
	return math.IsNaN(a) || a < b
}

// Insert keeps an item. It is heap.Push without an allocation.
func (r *ranking) Insert(item ranked) {
	r.Items = append(r.Items, item)
	heap.Fix(r, len(r.Items)-1)
}

// Offer keeps an item if it is among the k that are farthest from the top.
func (r *ranking) Offer(item ranked, k int) {
	if len(r.Items) < k {
		r.Insert(item)
		return
	}
	top := r.Items[0].Value
	if math.IsNaN(top) && !math.IsNaN(item.Value) || !math.IsNaN(top) && r.before(top, item.Value) && !math.IsNaN(item.Value) {
		r.Items[0] = item
		heap.Fix(r, 0)
		r.refuse(top)
		return
	}
	r.refuse(item.Value)
}

func (r *ranking) refuse(v float64) {
	if !r.refused || r.before(r.best, v) {
		r.refused, r.best = true, v
	}
}

// Tied reports whether a value that was refused is equal to one that is kept.
func (r *ranking) Tied() bool {
	if !r.refused || len(r.Items) == 0 {
		return false
	}
	top := r.Items[0].Value
	return r.best == top || math.IsNaN(r.best) && math.IsNaN(top)
}

// Quantile is interpolated between the two values next to it; absent if there is none.
func (r *ranking) Quantile(q float64) float64 {
	switch {
	case len(r.Items) == 0:
		return absentValue
	case math.IsNaN(q):
		return math.NaN()
	case q < 0:
		return math.Inf(-1)
	case q > 1:
		return math.Inf(1)
	}
	sort.Sort(r)
	last := float64(len(r.Items) - 1)
	rank := q * last
	lower := math.Max(0, math.Floor(rank))
	upper := math.Min(last, lower+1)
	weight := rank - math.Floor(rank)
	return interpolate(r.Items[int(lower)].Value, r.Items[int(upper)].Value, weight)
}
