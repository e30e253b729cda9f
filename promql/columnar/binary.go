package columnar

import (
	"slices"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/schema"
)

// evalBinary evaluates an operator of which at least one operand is a vector.
func evalBinary(e *Evaluator, n *parser.BinaryExpr, out Sink) error {
	switch {
	case n.LHS.Type() == parser.ValueTypeScalar:
		return withScalar(e, n, n.RHS, n.LHS, true, out)
	case n.RHS.Type() == parser.ValueTypeScalar:
		return withScalar(e, n, n.LHS, n.RHS, false, out)
	case n.Op.IsSetOperator():
		return setOperator(e, n, out)
	}
	return match(e, n, out)
}

// changesMeaning reports whether the result of an operator is no longer the metric.
func changesMeaning(n *parser.BinaryExpr) bool {
	return n.ReturnBool || !n.Op.IsComparisonOperator()
}

// withScalar evaluates an operator between a vector and a scalar, which is the left
// operand if swapped is set.
func withScalar(e *Evaluator, n *parser.BinaryExpr, vector, scalar parser.Expr, swapped bool, out Sink) error {
	var right []float64
	warnings, err := e.Aside(func() (err error) { right, err = e.Scalar(scalar); return err })
	if err != nil {
		return err
	}
	if swapped {
		e.Warnings.Merge(warnings)
	}
	f := scalarFunction(n, right, swapped)
	unique := distinct{}
	err = e.Run(vector, func(r Row) error {
		f(r.First, r.Values)
		if changesMeaning(n) {
			r.Metric, r.DropName = e.Unnamed(r.Metric), true
			if err := unique.Add(r.Metric); err != nil {
				return err
			}
		}
		if isEmptyRow(r.Values) {
			return nil
		}
		return out(r)
	})
	if !swapped {
		e.Warnings.Merge(warnings)
	}
	return err
}

// scalarFunction changes the values of a row.
func scalarFunction(n *parser.BinaryExpr, scalar []float64, swapped bool) func(first int, values []float64) {
	op, comparison := arithmetic[n.Op], n.Op.IsComparisonOperator()
	return func(first int, values []float64) {
		for i, v := range values {
			if isAbsent(v) {
				continue
			}
			l, r := v, scalar[first+i]
			if swapped {
				l, r = r, l
			}
			result, keep := op(l, r)
			switch {
			case n.ReturnBool:
				result = truth(keep)
			case !keep:
				result = absentValue
			case comparison:
				result = v
			}
			values[i] = result
		}
	}
}

// side is one operand of an operator between vectors, collected.
type side struct {
	*Rows
	keys []string // The labels that must be equal in both operands, by row.
}

// newSide evaluates an operand. key gives the key of a series.
func newSide(e *Evaluator, expr parser.Expr, key func(labels.Labels) string) (*side, error) {
	s := &side{Rows: e.NewRows()}
	err := e.Run(expr, func(r Row) error {
		s.keys = append(s.keys, key(r.Metric))
		return s.Add(r)
	})
	return s, err
}

// newSides evaluates both operands. It skips the right one if the left is empty, and the result must therefore be empty too.
// Check has excluded the fill modifiers.
func newSides(e *Evaluator, n *parser.BinaryExpr) (left, right *side, err error) {
	key := matchingKey(n.VectorMatching)
	if left, err = newSide(e, n.LHS, key); err != nil {
		return nil, nil, err
	}
	if len(left.List) == 0 && n.Op != parser.LOR {
		return left, &side{Rows: e.NewRows()}, nil
	}
	right, err = newSide(e, n.RHS, key)
	return left, right, err
}

// byKey are the indexes of rows by their key.
func (s *side) byKey() map[string][]int {
	found := make(map[string][]int, len(s.List))
	for i, k := range s.keys {
		found[k] = append(found[k], i)
	}
	return found
}

// matchingKey returns what gives the key of a series.
func matchingKey(m *parser.VectorMatching) func(labels.Labels) string {
	var buffer []byte
	names := sortedNames(m.MatchingLabels, !m.On)
	return func(ls labels.Labels) string {
		if m.On {
			buffer = ls.BytesWithLabels(buffer, names...)
		} else {
			buffer = ls.BytesWithoutLabels(buffer, names...)
		}
		return string(buffer)
	}
}

// matched are the rows of an operator between vectors, by their labels.
type matched struct {
	*Rows
	from   []made // What each was made of.
	byHash map[uint64]int
}

// made is the rows of the many side that a row was made of.
type made struct {
	last  int      // Row.
	taken *stepSet // Steps at which any has a value; nil: there is only one.
}

// match evaluates arithmetic or a comparison between vectors. Where matches may be ambiguous
// at some step, it leaves the query to Prometheus' engine.
func match(e *Evaluator, n *parser.BinaryExpr, out Sink) error {
	many, one, err := newSides(e, n)
	if err != nil {
		return err
	}
	if n.VectorMatching.Card == parser.CardOneToMany {
		many, one = one, many
	}
	ones := one.byKey()
	if err := checkMatches(n.VectorMatching, many, one, ones); err != nil {
		return err
	}
	m := &matched{Rows: e.NewRows(), byHash: map[uint64]int{}}
	builder := labels.NewBuilder(labels.EmptyLabels())
	buffer := make([]float64, e.Grid.Steps)
	for i, l := range many.List {
		if err := e.Done(); err != nil {
			return err
		}
		for _, k := range ones[many.keys[i]] {
			r := &one.List[k]
			shared := l.span().intersect(r.span())
			values := buffer[:shared.len()]
			if len(values) == 0 || combine(n, l.within(shared), r.within(shared), values) == 0 {
				continue
			}
			metric := matchedLabels(e, n, builder, l.Metric, r.Metric)
			if err := m.insert(Row{Metric: metric, DropName: n.ReturnBool, First: shared.first, Values: values}, i, many); err != nil {
				return err
			}
		}
	}
	many.Free()
	one.Free()
	defer m.Free()
	m.Release()
	for _, r := range m.List {
		if isEmptyRow(r.Values) {
			continue
		}
		if err := out(r); err != nil {
			return err
		}
	}
	return nil
}

// checkMatches returns an error if a series may match two of the other side at one step.
func checkMatches(m *parser.VectorMatching, many, one *side, ones map[string][]int) error {
	for _, rows := range ones {
		if one.overlap(rows) {
			return fallback("a series may match more than one other series")
		}
	}
	if m.Card != parser.CardOneToOne {
		return nil
	}
	for key, rows := range many.byKey() {
		if len(ones[key]) > 0 && many.overlap(rows) {
			return fallback("a series may match more than one other series")
		}
	}
	return nil
}

// overlap reports whether two of the rows have values at the same step.
func (s *side) overlap(rows []int) bool {
	if len(rows) < 2 {
		return false
	}
	var taken stepSet
	return slices.ContainsFunc(rows, func(i int) bool { return taken.add(&s.List[i], s.evaluator.Grid) })
}

// insert adds a row that was made of row i of the many side. One with the same labels is
// the same series at other steps.
func (m *matched) insert(r Row, i int, many *side) error {
	hash := r.Metric.Hash()
	at, ok := m.byHash[hash]
	if !ok {
		m.byHash[hash], m.from = len(m.List), append(m.from, made{last: i})
		return m.Add(r)
	}
	if from := &m.from[at]; from.last != i { // Rows come in order.
		if from.taken == nil {
			from.taken = &stepSet{}
			from.taken.add(&many.List[from.last], m.evaluator.Grid)
		}
		from.last = i
		if from.taken.add(&many.List[i], m.evaluator.Grid) {
			return fallback("matched series may have identical labels")
		}
	}
	return m.merge(at, r)
}

// combine applies an operator at the steps at which both rows have a value, and returns
// the number of these steps.
func combine(n *parser.BinaryExpr, many, one, values []float64) int {
	op := arithmetic[n.Op]
	swapped := n.VectorMatching.Card == parser.CardOneToMany
	steps := 0
	for i, l := range many {
		r := one[i]
		values[i] = absentValue
		if isAbsent(l) || isAbsent(r) {
			continue
		}
		steps++
		if swapped {
			l, r = r, l
		}
		v, keep := op(l, r)
		switch {
		case n.ReturnBool:
			values[i] = truth(keep)
		case keep:
			values[i] = v
		}
	}
	return steps
}

// matchedLabels are those of the result of a match.
func matchedLabels(e *Evaluator, n *parser.BinaryExpr, b *labels.Builder, many, one labels.Labels) labels.Labels {
	m := n.VectorMatching
	b.Reset(many)
	if !n.Op.IsComparisonOperator() || n.ReturnBool && !e.Options.LateNames {
		schema.Metadata{}.SetToLabels(b)
	}
	if m.Card == parser.CardOneToOne {
		if m.On {
			b.Keep(m.MatchingLabels...)
		} else {
			b.Del(m.MatchingLabels...)
		}
	}
	for _, name := range m.Include {
		b.Set(name, one.Get(name)) // An empty one is deleted.
	}
	return b.Labels()
}

// setOperator evaluates and, or and unless.
func setOperator(e *Evaluator, n *parser.BinaryExpr, out Sink) error {
	left, right, err := newSides(e, n)
	if err != nil {
		return err
	}
	defer left.Free()
	defer right.Free()
	switch n.Op {
	case parser.LAND:
		left.keep(right.steps(), true)
	case parser.LUNLESS:
		left.keep(right.steps(), false)
	case parser.LOR:
		right.keep(left.steps(), false)
		if err := left.union(right.List); err != nil {
			return err
		}
	}
	left.Release()
	right.Release()
	for _, r := range left.List {
		if isEmptyRow(r.Values) {
			continue
		}
		if err := out(r); err != nil {
			return err
		}
	}
	return nil
}

// steps says at which steps there is any series of a key.
func (s *side) steps() map[string]stepSet {
	found := map[string]stepSet{}
	for i, key := range s.keys {
		steps := found[key]
		steps.add(&s.List[i], s.evaluator.Grid)
		found[key] = steps
	}
	return found
}

// keep drops the values at steps at which other has, or has not, a series of the same key.
func (s *side) keep(other map[string]stepSet, with bool) {
	for i, r := range s.List {
		steps := other[s.keys[i]]
		for k := range r.Values {
			if steps.has(r.First+k) != with {
				r.Values[k] = absentValue
			}
		}
	}
}

// union adds rows without copying them. Those with equal labels become one series.
func (s *side) union(rows []Row) error {
	byHash := make(map[uint64]int, len(s.List)+len(rows))
	for i, r := range s.List {
		byHash[r.Metric.Hash()] = i
	}
	for _, r := range rows {
		hash := r.Metric.Hash()
		at, ok := byHash[hash]
		if !ok {
			byHash[hash] = len(s.List)
			s.List = append(s.List, r)
		} else if err := s.merge(at, r); err != nil {
			return err
		}
	}
	return nil
}
