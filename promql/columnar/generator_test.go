package columnar

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// generator makes random samples, and random questions of them.
type generator struct {
	*rand.Rand
	churn bool // All series begin and end at random times.
}

const (
	hours        = 2
	columnarSpan = hours * 3600_000
)

var (
	metrics = []string{"c_total", "d_total", "g", "odd"}
	bounds  = []string{"0.1", "1", "10", "+Inf"}
)

// samples are some hours of some metrics: counters, gauges, odd values, and classic
// histograms; now and then also a native one.
func (g *generator) samples() *seriestest.Memory {
	m := &seriestest.Memory{}
	many := g.IntN(20) // Perhaps one has so many series that cores share them.
	for k, metric := range metrics {
		n := 3 + g.IntN(8)
		if k == many {
			n = 3 * worthCores
		}
		for i := range n {
			ls := labels.FromStrings("__name__", metric, "a", fmt.Sprint(i%3), "b", fmt.Sprint(i))
			if g.IntN(30) == 0 {
				ls = labels.FromStrings("__name__", metric, "__type__", "gauge", "__unit__", "bytes", "a", fmt.Sprint(i%3), "b", fmt.Sprint(i))
			}
			g.series(m, ls, 1)
		}
	}
	for i := range 4 {
		for k, le := range bounds {
			g.series(m, labels.FromStrings("__name__", "h_bucket", "a", fmt.Sprint(i%2), "b", fmt.Sprint(i), "le", le), k+1)
		}
	}
	if g.IntN(2) == 0 {
		g.native(m)
	}
	return m
}

func (g *generator) series(m *seriestest.Memory, ls labels.Labels, slope int) {
	b := &series.Batch{}
	e := series.Entry{Key: series.AppendKey(nil, ls)}
	from, to := int64(0), int64(columnarSpan)
	if g.IntN(3) == 0 || g.churn {
		from, to = g.Int64N(columnarSpan), g.Int64N(columnarSpan)
		from, to = min(from, to), max(from, to)
	}
	interval := []int64{5_000, 15_000, 15_000, 60_000}[g.IntN(4)]
	sum := 0.0
	for t := from + g.Int64N(interval); t < to; t += interval {
		v := sum
		switch g.IntN(60) {
		case 0:
			t += g.Int64N(1200_000)
		case 1:
			sum = 0
		case 2:
			v = math.Float64frombits(value.StaleNaN)
		case 3:
			t += g.Int64N(interval) // Out of the rhythm.
		}
		sum += g.Float64() * float64(slope)
		if ls.Get("__name__") == "odd" && !value.IsStaleNaN(v) {
			v = g.odd()
		}
		b.Samples = append(b.Samples, series.Sample{T: t, V: v})
		e.Samples++
	}
	g.append(m, b, e)
}

func (g *generator) append(m *seriestest.Memory, b *series.Batch, e series.Entry) {
	b.Entries = append(b.Entries, e)
	if _, err := m.Append(context.Background(), series.DefaultTenant, b); err != nil {
		panic(err)
	}
}

// odd are values at which arithmetic is special.
func (g *generator) odd() float64 {
	values := []float64{
		0, math.Copysign(0, -1), math.Inf(1), math.Inf(-1), math.NaN(), math.Float64frombits(0xfff8_0000_0000_0003),
		math.MaxFloat64, -math.MaxFloat64, math.SmallestNonzeroFloat64, 1e300, 1, -1, 2, 1 << 53,
	}
	if g.IntN(2) == 0 {
		return math.Round(g.NormFloat64() * 10)
	}
	return values[g.IntN(len(values))]
}

func (g *generator) native(m *seriestest.Memory) {
	b := &series.Batch{}
	e := series.Entry{Key: series.AppendKey(nil, labels.FromStrings("__name__", "n", "a", "1", "b", "1"))}
	for t := int64(0); t < columnarSpan; t += 60_000 {
		n := uint64(t / 1000)
		b.Histograms = append(b.Histograms, series.Histogram{T: t, H: &histogram.Histogram{
			Count: n, Sum: float64(n), Schema: 1, PositiveSpans: []histogram.Span{{Length: 1}}, PositiveBuckets: []int64{int64(n)},
		}})
		e.Histograms++
	}
	g.append(m, b, e)
}

// question asks for any expression at any times.
func (g *generator) question() question {
	q := question{text: g.vector(g.IntN(5))}
	q.start = time.UnixMilli(g.Int64N(columnarSpan))
	if g.IntN(3) == 0 {
		q.start = q.start.Truncate(15 * time.Second) // On samples, perhaps.
	}
	q.end = q.start
	if g.IntN(5) > 0 {
		q.step = []time.Duration{time.Duration(1+g.IntN(600_000)) * time.Millisecond, time.Minute, 15 * time.Second, 5 * time.Minute}[g.IntN(4)]
		q.end = q.start.Add(time.Duration(g.Int64N(60 * int64(q.step))))
	}
	switch kind := g.IntN(12); {
	case kind == 0:
		q.text = g.scalar(1 + g.IntN(3))
	case kind < 4 && q.step == 0:
		q.text = fmt.Sprintf("(%s)[%s:%s]%s", q.text, g.pick("30s", "20m"), g.pick("1m", "37s", ""), g.modifier())
	}
	return q
}

func (g *generator) pick(s ...string) string { return s[g.IntN(len(s))] }

func (g *generator) selector() string {
	name := g.pick("c_total", "d_total", "g", "odd", "h_bucket", "c_total", "g", "n", `{__name__=~"c_total|g"}`, `{__name__=~".+_total"}`)
	if !strings.HasPrefix(name, "{") {
		name += g.pick("", "", `{a="1"}`, `{b!="2"}`, `{a=~"0|1"}`)
	}
	return name
}

func (g *generator) modifier() string {
	return g.pick("", "", "", "", " offset 3m", " offset -2m", " @ 3000", " @ end()", " @ 1234.567 offset 1m")
}

func (g *generator) matrix(depth int) string {
	if depth > 0 && g.IntN(6) == 0 {
		return fmt.Sprintf("(%s)[%s:%s]%s", g.vector(depth-1), g.pick("5m", "20m", "1h"), g.pick("1m", "37s", ""), g.modifier())
	}
	return g.selector() + g.pick("[1m]", "[5m]", "[5m]", "[10m]", "[1h]", "[37s]") + g.modifier()
}

var overTimes = []string{
	"rate", "rate", "rate", "increase", "delta", "irate", "idelta", "resets", "changes", "deriv",
	"avg_over_time", "sum_over_time", "min_over_time", "max_over_time", "count_over_time", "last_over_time", "first_over_time",
	"present_over_time", "absent_over_time", "stddev_over_time", "stdvar_over_time", "mad_over_time", "ts_of_max_over_time",
}

func (g *generator) scalar(depth int) string {
	if depth == 0 {
		return g.pick("1", "2.5", "0", "-1", "100", "NaN", "Inf", "time()", "pi()")
	}
	return g.pick("scalar("+g.vector(depth-1)+")", "("+g.scalar(depth-1)+" * "+g.scalar(depth-1)+")", "-"+g.scalar(depth-1), "("+g.scalar(depth-1)+" > bool 3)")
}

func (g *generator) grouping() string {
	return g.pick("", "", " by (a)", " by (a, b)", " without (b)", " without (a, le)", " by (__name__)", " by (le, a)", " by (nothing)")
}

// parameter is a number, or at times a scalar that differs from step to step.
func (g *generator) parameter(depth int, numbers ...string) string {
	if g.IntN(4) == 0 {
		return "scalar(" + g.vector(depth-1) + ")"
	}
	return g.pick(numbers...)
}

// vector is an expression of an instant vector.
func (g *generator) vector(depth int) string {
	if depth == 0 {
		if g.IntN(3) == 0 {
			return g.selector() + g.modifier()
		}
		return g.pick(overTimes...) + "(" + g.matrix(0) + ")"
	}
	before := ""
	inner := func() string { // At times the same again.
		if before == "" || g.IntN(4) > 0 {
			before = g.vector(depth - 1)
		}
		return before
	}
	switch g.IntN(19) {
	case 0, 1, 2, 3:
		return g.pick("sum", "sum", "avg", "min", "max", "count", "group", "stddev", "stdvar") + g.grouping() + " (" + inner() + ")"
	case 4:
		switch g.IntN(6) {
		case 0:
			return "limitk" + g.grouping() + " (" + g.parameter(depth, "0", "1", "3") + ", " + inner() + ")"
		case 1:
			return "limit_ratio" + g.grouping() + " (" + g.pick("0", "0.5", "-0.3", "2", "-1.5") + ", " + inner() + ")"
		}
		return g.pick("topk", "bottomk") + g.grouping() + " (" + g.parameter(depth, "1", "2", "5") + ", " + inner() + ")"
	case 5:
		return "quantile" + g.grouping() + " (" + g.parameter(depth, "0.3", "0.9", "2") + ", " + inner() + ")"
	case 6:
		return fmt.Sprintf("histogram_quantile(%s, %s)", g.pick("0.5", "0.99", "0", "1", "-1", "NaN"), g.pick(inner(), "h_bucket", "sum by (le, a) (rate(h_bucket[5m]))", "rate(h_bucket[5m])"))
	case 7, 8:
		return fmt.Sprintf("(%s) %s (%s)", inner(), g.pick("+", "-", "*", "/", "%", "^", "atan2", "bitand", "bitor", "bitxor", ">", "<= bool", "==", "!="), g.scalar(g.IntN(2)))
	case 9:
		return fmt.Sprintf("(%s) %s (%s)", g.scalar(g.IntN(2)), g.pick("+", "-", "*", "/", ">", "<= bool", "=="), inner())
	case 10, 11:
		return fmt.Sprintf("(%s) %s %s (%s)", inner(), g.pick("+", "-", "*", "/", ">", "<= bool", "=="), g.pick("", "on (a, b)", "ignoring (le)", "on (a) group_left ()", "on (a) group_right ()", "on (b) group_left (a)", "on (a, b) group_left (__name__)"), inner())
	case 12:
		return fmt.Sprintf("(%s) %s %s (%s)", inner(), g.pick("and", "or", "unless"), g.pick("", "on (a, b)", "on (a)", "ignoring (b)"), inner())
	case 13:
		return g.pick("abs", "ceil", "sqrt", "ln", "sgn", "round", "timestamp", "hour", "sort", "exp") + "(" + inner() + ")"
	case 18:
		return g.pick("sort_by_label", "sort_by_label_desc") + "(" + inner() + `, "b", "a")`
	case 14:
		return fmt.Sprintf("clamp(%s, %s, %s)", inner(), g.scalar(0), g.scalar(0))
	case 15:
		return g.pick("absent("+inner()+")", "-("+inner()+")", "vector("+g.scalar(1)+")", "minute()", "quantile_over_time("+g.scalar(0)+", "+g.matrix(depth)+")", "predict_linear("+g.matrix(depth)+", 60)")
	case 16:
		return "count_values" + g.grouping() + ` ("` + g.pick("v", "v", "a", "le", "__name__", "") + `", ` + g.pick(inner(), "round("+inner()+", 10)") + ")"
	default:
		return fmt.Sprintf(`label_replace(%s, "%s", "$1%s", "a", "(.*)")`, inner(), g.pick("c", "c", "c", "__name__", "__type__"), g.pick("", "x"))
	}
}
