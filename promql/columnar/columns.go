package columnar

import (
	"math"

	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/kahansum"
)

// This file computes with rows of values: one for each step of a span, Absent where
// there is none, so that loops have no second array to look at.
//
// It has what Prometheus' engine does to numbers, with its additions in its order: means, aggregations of rows, the order of values (aggregate.go) and
// operators. It knows no series and no expression.

// Accumulator is one group at the steps of a span. Rows come in the order in which the engine adds
// the values of a step.
type Accumulator interface {
	// Widen changes the span, which is empty at first.
	Widen(from, to span)
	// Add adds values that begin offset steps into the span.
	Add(offset int, values []float64)
	// Values are the results. The Accumulator is not used any more.
	Values() []float64
}

// newAccumulator makes one for an aggregation that needs no other argument.
func newAccumulator(op parser.ItemType) Accumulator {
	switch op {
	case parser.SUM:
		return &sum{}
	case parser.AVG:
		return &average{}
	case parser.MIN:
		return &extreme{sign: -1}
	case parser.MAX:
		return &extreme{sign: 1}
	case parser.STDDEV, parser.STDVAR:
		return &spread{root: op == parser.STDDEV}
	default:
		return &number{each: truth(op == parser.COUNT)}
	}
}

// accumulatorBytes is what an Accumulator of that many steps takes, with its labels.
func accumulatorBytes(op parser.ItemType, steps int) int64 {
	step := 8
	switch op {
	case parser.SUM:
		step = 16
	case parser.AVG:
		step = 32
	case parser.STDDEV, parser.STDVAR:
		step = 24
	}
	return int64(step)*int64(steps) + 200
}

// sum adds with compensation c.
type sum struct{ total, c []float64 }

func (s *sum) Widen(from, to span) {
	s.total, s.c = widened(s.total, from, to, absentValue), widened(s.c, from, to, 0)
}

func (s *sum) Add(offset int, values []float64) {
	total, c := s.total[offset:][:len(values)], s.c[offset:][:len(values)]
	for i, v := range values {
		switch {
		case isAbsent(v):
		case isAbsent(total[i]):
			total[i] = v
		default:
			total[i], c[i] = kahansum.Inc(v, total[i], c[i])
		}
	}
}

func (s *sum) Values() []float64 {
	for i, v := range s.total {
		if !isAbsent(v) {
			s.total[i] = v + s.c[i]
		}
	}
	return s.total
}

// average is avg.
type average struct{ means []mean }

func (a *average) Widen(from, to span) { a.means = widened(a.means, from, to, mean{}) }

func (a *average) Add(offset int, values []float64) {
	means := a.means[offset:][:len(values)]
	for i, v := range values {
		if !isAbsent(v) {
			means[i].Add(v)
		}
	}
}

func (a *average) Values() []float64 {
	values := newRow(len(a.means))
	for i := range a.means {
		if a.means[i].count > 0 {
			values[i] = a.means[i].Value()
		}
	}
	return values
}

// extreme is min, if sign is -1, or max.
type extreme struct {
	best []float64
	sign float64
}

func (x *extreme) Widen(from, to span) { x.best = widened(x.best, from, to, absentValue) }

func (x *extreme) Add(offset int, values []float64) {
	best := x.best[offset:][:len(values)]
	for i, v := range values {
		if isAbsent(v) {
			continue
		}
		if b := best[i]; b*x.sign < v*x.sign || math.IsNaN(b) { // The marker of absence is one as well.
			best[i] = v
		}
	}
}

func (x *extreme) Values() []float64 { return x.best }

// number is count, or group if each is 0: then it stays 1.
type number struct {
	n    []float64
	each float64
}

func (n *number) Widen(from, to span) { n.n = widened(n.n, from, to, absentValue) }

func (n *number) Add(offset int, values []float64) {
	for i, v := range values {
		switch {
		case isAbsent(v):
		case isAbsent(n.n[offset+i]):
			n.n[offset+i] = 1
		default:
			n.n[offset+i] += n.each
		}
	}
}

func (n *number) Values() []float64 { return n.n }

// variance is what the engine keeps of a step for stdvar and stddev.
type variance struct{ value, mean, count float64 }

type spread struct {
	states []variance
	root   bool // The standard deviation.
}

func (s *spread) Widen(from, to span) { s.states = widened(s.states, from, to, variance{}) }

func (s *spread) Add(offset int, values []float64) {
	for i, v := range values {
		if isAbsent(v) {
			continue
		}
		state := &s.states[offset+i]
		if state.count++; state.count == 1 {
			state.mean = v
			if math.IsNaN(v) || math.IsInf(v, 0) {
				state.value = math.NaN()
			}
			continue
		}
		delta := v - state.mean
		state.mean += delta / state.count
		state.value += delta * (v - state.mean)
	}
}

func (s *spread) Values() []float64 {
	values := newRow(len(s.states))
	for i, state := range s.states {
		if state.count == 0 {
			continue
		}
		values[i] = state.value / state.count
		if s.root {
			values[i] = math.Sqrt(values[i])
		}
	}
	return values
}

// absentValue stands where a row has no value. It is the staleness marker, which is never a value
// of an expression. Code that might turn another NaN into it must check that.
var absentValue = math.Float64frombits(value.StaleNaN)

// isAbsent reports whether there is no value.
func isAbsent(v float64) bool { return math.Float64bits(v) == value.StaleNaN }

// newRow returns a row without values.
func newRow(steps int) []float64 {
	values := make([]float64, steps)
	clearRow(values)
	return values
}

// clearRow makes all values absent.
func clearRow(values []float64) {
	for i := range values {
		values[i] = absentValue
	}
}

// isEmptyRow reports whether a row has no value.
func isEmptyRow(values []float64) bool {
	for _, v := range values {
		if !isAbsent(v) {
			return false
		}
	}
	return true
}

// present is the number of values of a row.
func present(values []float64) int {
	n := 0
	for _, v := range values {
		if !isAbsent(v) {
			n++
		}
	}
	return n
}

// truth is 1 or 0.
func truth(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// mean is a sum that is divided at the end, or, as soon as it would overflow, a mean that
// every value corrects. The zero Mean has no values.
type mean struct {
	sum, c, count float64 // sum is the mean if corrected is set.
	corrected     bool
}

// Add adds a value.
func (m *mean) Add(v float64) {
	if m.count == 0 {
		m.sum, m.count = v, 1
		return
	}
	m.count++
	if !m.corrected {
		sum, c := kahansum.Inc(v, m.sum, m.c)
		if !math.IsInf(sum, 0) {
			m.sum, m.c = sum, c
			return
		}
		m.corrected = true
		m.sum /= m.count - 1
		m.c /= m.count - 1
	}
	q := (m.count - 1) / m.count
	m.sum, m.c = kahansum.Inc(v/m.count, q*m.sum, q*m.c)
}

// Value is the mean of at least one value.
func (m *mean) Value() float64 {
	if m.corrected {
		return m.sum + m.c
	}
	return m.sum/m.count + m.c/m.count
}

// operator computes what an operator makes of two values, and whether it is kept. What a
// comparison keeps is the left value.
type operator func(l, r float64) (v float64, keep bool)

// arithmetic are arithmetic and comparisons.
var arithmetic = map[parser.ItemType]operator{
	parser.ADD:   func(l, r float64) (float64, bool) { return l + r, true },
	parser.SUB:   func(l, r float64) (float64, bool) { return l - r, true },
	parser.MUL:   func(l, r float64) (float64, bool) { return l * r, true },
	parser.DIV:   func(l, r float64) (float64, bool) { return l / r, true },
	parser.POW:   func(l, r float64) (float64, bool) { return math.Pow(l, r), true },
	parser.MOD:   func(l, r float64) (float64, bool) { return math.Mod(l, r), true },
	parser.ATAN2: func(l, r float64) (float64, bool) { return math.Atan2(l, r), true },
	parser.EQLC:  func(l, r float64) (float64, bool) { return l, l == r },
	parser.NEQ:   func(l, r float64) (float64, bool) { return l, l != r },
	parser.GTR:   func(l, r float64) (float64, bool) { return l, l > r },
	parser.LSS:   func(l, r float64) (float64, bool) { return l, l < r },
	parser.GTE:   func(l, r float64) (float64, bool) { return l, l >= r },
	parser.LTE:   func(l, r float64) (float64, bool) { return l, l <= r },

	parser.BITAND: bitwise(func(l, r uint64) uint64 { return l & r }),
	parser.BITOR:  bitwise(func(l, r uint64) uint64 { return l | r }),
	parser.BITXOR: bitwise(func(l, r uint64) uint64 { return l ^ r }),
}

// bitwise returns an operator whose result is NaN unless both operands are bit fields.
func bitwise(f func(l, r uint64) uint64) operator {
	return func(l, r float64) (float64, bool) {
		if !isBitField(l) || !isBitField(r) {
			return math.NaN(), true
		}
		return float64(f(uint64(l), uint64(r))), true
	}
}

// isBitField reports whether v is a non-negative integer that cannot be the result of rounding a larger one.
func isBitField(v float64) bool { return v >= 0 && v < 1<<53 && v == math.Trunc(v) }
