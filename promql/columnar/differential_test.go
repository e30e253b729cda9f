package columnar

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"sort"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/annotations"
	apiv1 "github.com/prometheus/prometheus/web/api/v1"

	"herringbone/internal/floattest"
	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/promql/queryable"
	"herringbone/storage/series"
)

// judge compares this package with Prometheus' engine.
type judge struct {
	testing.TB
	engine  *prom.Engine
	options Options
	source  *queryable.Queryable
	cores   int

	asked, errors int
	limited       int            // Refused because of their samples.
	fallbacks     map[string]int // By reason.
}

// newJudge makes one for queries that may hold so many samples here. late: names are dropped at
// the end.
func newJudge(tb testing.TB, m series.Source, maxSamples int, late bool) *judge {
	return &judge{
		TB: tb, source: queryable.New(m, series.DefaultTenant, 0).For(queryable.Use{Kind: queryable.Evaluated}), cores: 2, fallbacks: map[string]int{},
		options: Options{MaxSamples: maxSamples, SubqueryStep: time.Minute, LookbackDelta: 5 * time.Minute, LateNames: late},
		engine:  newEngine(10_000_000, late),
	}
}

func newEngine(maxSamples int, late bool) *prom.Engine {
	return prom.NewEngine(engineOptions(maxSamples, late))
}

func engineOptions(maxSamples int, late bool) prom.EngineOpts {
	return prom.EngineOpts{
		MaxSamples: maxSamples, Timeout: time.Minute, LookbackDelta: 5 * time.Minute, EnableDelayedNameRemoval: late,
		NoStepSubqueryIntervalFn: func(int64) int64 { return time.Minute.Milliseconds() },
		EnableAtModifier:         true, EnableNegativeOffset: true,
		Parser: parser.NewParser(parser.Options{
			EnableExperimentalFunctions: true, EnableBinopFillModifiers: true,
		}),
	}
}

// question is one query; without a step it is an instant one.
type question struct {
	text       string
	start, end time.Time
	step       time.Duration
}

func (q question) String() string {
	return fmt.Sprintf("%s from %d to %d step %v", q.text, q.start.UnixMilli(), q.end.UnixMilli(), q.step)
}

func (j *judge) query(q question) (prom.Query, error) { return j.queryOf(j.engine, q) }

func (j *judge) queryOf(engine *prom.Engine, q question) (prom.Query, error) {
	if q.step == 0 {
		return engine.NewInstantQuery(context.Background(), j.source, nil, q.text, q.start)
	}
	return engine.NewRangeQuery(context.Background(), j.source, nil, q.text, q.start, q.end, q.step)
}

// answer is what is compared of an answer: its JSON, and what was said of it.
type answer struct {
	value           parser.Value
	JSON            []byte
	Warnings, Infos []string
}

// unorderedText finds what the engine has in the order of a map also at one step.
var unorderedText = regexp.MustCompile("histogram_|count_values|info|fill|:")

func newAnswer(tb testing.TB, q question, v parser.Value, warnings annotations.Annotations) answer {
	switch v := v.(type) {
	case prom.Matrix:
		sort.Sort(v)
	case prom.Vector:
		if !unorderedText.MatchString(q.text) {
			break
		}
		// The engine has them in the order of a map.
		slices.SortStableFunc(v, func(a, b prom.Sample) int { return labels.Compare(a.Metric, b.Metric) })
	}
	text, err := apiv1.JSONCodec{}.Encode(&apiv1.Response{Data: &apiv1.QueryData{ResultType: v.Type(), Result: v}})
	if err != nil {
		tb.Fatal(err)
	}
	a := answer{value: v, JSON: text}
	a.Warnings, a.Infos = warnings.AsStrings(q.text, 0, 0)
	slices.Sort(a.Warnings)
	slices.Sort(a.Infos)
	return a
}

// wanted is the engine's answer; nil is an error.
func (j *judge) wanted(q question) *answer {
	query, err := j.query(q)
	if err != nil {
		j.Fatalf("%v: %v", q, err)
	}
	defer query.Close()
	res := query.Exec(context.Background())
	if res.Err != nil {
		return nil
	}
	a := newAnswer(j, q, res.Value, res.Warnings)
	return &a
}

// compare asks both.
func (j *judge) compare(q question) {
	j.Helper()
	query, err := j.query(q)
	if err != nil {
		j.Fatalf("%v: %v", q, err)
	}
	defer query.Close()
	j.asked++
	asked := Query{Source: j.source.ColumnSource(), Statement: query.Statement().(*parser.EvalStmt), Options: j.options, Cores: j.cores, separateWindows: true}
	var got Answer
	if err = Check(asked.Statement.Expr, j.options); err == nil {
		got, err = Run(context.Background(), asked)
	}
	var left *FallbackError
	var tooMany prom.ErrTooManySamples
	switch {
	case errors.As(err, &left):
		j.fallbacks[left.Why]++
		return
	case errors.As(err, &tooMany):
		j.limited++
		j.checkLimit(q)
		return
	}
	want := j.wanted(q)
	again, _ := j.query(q) // The engine changes expressions.
	expr := again.Statement().(*parser.EvalStmt).Expr
	if want == nil && err == nil && skipsOperand(asked) {
		return
	}
	if want == nil || err != nil {
		if j.errors++; (want == nil) != (err != nil) && !j.refusesByChance(q, expr, err != nil) {
			j.Errorf("%v: error %v, the engine's answer: %v", q, err, want != nil)
		}
		return
	}
	mine := newAnswer(j, q, got.Value, got.Annotations(&asked))
	if !slices.Equal(mine.annotations(), want.annotations()) && skipsOperand(asked) {
		mine.Warnings, mine.Infos = want.Warnings, want.Infos
	}
	if j.differs(q, expr, mine, *want) {
		if parts := byChance(expr); parts != nil {
			for _, part := range parts {
				own := q
				own.text = part.String()
				j.compare(own)
			}
			return
		}
		j.Errorf("%v, late names %v (-engine +columnar):\n%s", q, j.options.LateNames, cmp.Diff(want, &mine, cmpopts.IgnoreUnexported(answer{}), cmp.Transformer("text", func(b []byte) string { return string(b) })))
	}
}

func (a answer) annotations() []string { return slices.Concat(a.Warnings, a.Infos) }

// skipsOperand reports whether a join has an empty left side. The errors and annotations of its right side may then disappear.
func skipsOperand(q Query) (skips bool) {
	q.Options.MaxSamples = math.MaxInt
	e, err := newEvaluator(context.Background(), &q, func(e *Evaluator, node parser.Expr, out Sink) error {
		if n, ok := node.(*parser.BinaryExpr); ok && n.VectorMatching != nil && n.Op != parser.LOR {
			rows := 0
			if err := e.At(e.Grid).Run(n.LHS, func(Row) error { rows++; return nil }); err != nil {
				return err
			}
			skips = skips || rows == 0
		}
		return evaluateNode(e, node, out)
	})
	if err == nil {
		_, err = evaluateRoot(e, q.Statement.Expr)
	}
	return err == nil && skips
}

// checkLimit checks that the engine, too, refuses a question because of its samples. It does not count
// what absent_over_time makes.
func (j *judge) checkLimit(q question) {
	query, err := j.queryOf(newEngine(j.options.MaxSamples, j.options.LateNames), q)
	if err != nil {
		j.Fatalf("%v: %v", q, err)
	}
	defer query.Close()
	if has(query.Statement().(*parser.EvalStmt).Expr, func(n parser.Node) bool {
		c, ok := n.(*parser.Call)
		return ok && c.Func.Name == "absent_over_time"
	}) {
		return
	}
	if res := query.Exec(context.Background()); res.Err == nil {
		j.Errorf("%v: more than %d samples are held; the engine holds fewer", q, j.options.MaxSamples)
	}
}

// refusesByChance reports whether the engine answers a question with an error at times
// and at times without, as it did not do now: which series it has of equal ones, or the
// last digit of a sum, can decide whether there are two matches for one.
func (j *judge) refusesByChance(q question, expr parser.Expr, refused bool) bool {
	if ranksUnordered(expr) {
		return true // See differs.
	}
	if !addsUnordered(expr) {
		return false
	}
	for range 100 {
		if (j.wanted(q) == nil) == refused {
			return true
		}
	}
	return false
}

// differs reports whether an answer is none that the engine gives. Where that adds up
// series in the order of a map, a point has several values; then it may be one that is
// near, or another one if the engine's own are not alike.
func (j *judge) differs(q question, expr parser.Expr, got, want answer) bool {
	if ranksUnordered(expr) {
		return false // Of equal values, any series may be the first: there are too many answers.
	}
	unordered := addsUnordered(expr)
	figures := !unordered && !readsUnordered(expr)
	open, had := points(got.value), map[string]float64{}
	for range 100 {
		if !figures { // Those of an info depend on the order as well.
			got, want = got.withoutFigures(), want.withoutFigures()
		}
		if !cmp.Equal(got, want, cmpopts.IgnoreUnexported(answer{}), cmpopts.IgnoreFields(answer{}, "JSON")) {
			return true
		}
		if bytes.Equal(got.JSON, want.JSON) {
			return false
		}
		if !unordered {
			return true
		}
		for key, v := range points(want.value) {
			before, again := had[key]
			if w, ok := open[key]; ok && (near(v, w) || again && !same(before, v)) {
				delete(open, key)
			}
			had[key] = v
		}
		if len(open) == 0 {
			return false
		}
		want = *j.wanted(q)
	}
	return true
}

// byChance returns the parts of an expression that are compared instead of it where the
// engine's answer is chance: sides of a comparison whose last digits depend on the order of a
// map, and buckets that count_values made, whose bounds may be NaN and then have no order.
func byChance(expr parser.Expr) (parts []parser.Expr) {
	has(expr, func(n parser.Node) bool {
		switch n := n.(type) {
		case *parser.BinaryExpr:
			if n.Op.IsComparisonOperator() && (addsUnordered(n.LHS) || addsUnordered(n.RHS)) {
				parts = []parser.Expr{n.LHS, n.RHS}
			}
		case *parser.Call:
			if strings.HasPrefix(n.Func.Name, "histogram_") && has(n, countsBounds) {
				parts = n.Args
			}
		}
		return parts != nil
	})
	return parts
}

func countsBounds(n parser.Node) bool {
	a, ok := n.(*parser.AggregateExpr)
	return ok && a.Op == parser.COUNT_VALUES && strings.Contains(a.Param.String(), labels.BucketLabel)
}

func (a answer) withoutFigures() answer {
	infos, warnings := a.Infos, a.Warnings
	a.Infos, a.Warnings = nil, nil
	for _, text := range warnings {
		text, sum, _ := strings.Cut(text, ", got ") // Its last digits may be chance.
		number, rest, _ := strings.Cut(sum, " ")
		if v, err := strconv.ParseFloat(number, 64); err == nil {
			sum = fmt.Sprintf("%.9g %s", v, rest)
		}
		a.Warnings = append(a.Warnings, text+sum)
	}
	for _, text := range infos {
		text, _, _ = strings.Cut(text, ", from buckets ")
		a.Infos = append(a.Infos, text)
	}
	return a
}

func same(a, b float64) bool { return a == b || math.IsNaN(a) && math.IsNaN(b) }
func near(a, b float64) bool {
	return floattest.Near(a, b, 1e-9, 0)
}

// addsUnordered reports whether an aggregation gets series in the order of a map.
func addsUnordered(expr parser.Node) bool {
	return has(expr, func(n parser.Node) bool {
		a, ok := n.(*parser.AggregateExpr)
		return ok && unordered(a.Expr)
	})
}

// ranksUnordered reports whether topk, bottomk or limitk gets series in such an order, or
// count_values sums of them: their last digits are then in labels.
func ranksUnordered(expr parser.Node) bool {
	return has(expr, func(n parser.Node) bool {
		a, ok := n.(*parser.AggregateExpr)
		return ok && ((a.Op == parser.TOPK || a.Op == parser.BOTTOMK || a.Op == parser.LIMITK) && unordered(a.Expr) ||
			a.Op == parser.COUNT_VALUES && addsUnordered(a.Expr))
	})
}

// readsUnordered reports whether a function of range vectors gets series in such an order.
func readsUnordered(expr parser.Node) bool {
	return has(expr, func(n parser.Node) bool {
		s, ok := n.(*parser.SubqueryExpr)
		return ok && unordered(s.Expr)
	})
}

// unordered reports whether the engine has the series of an expression in the order of a
// map.
func unordered(expr parser.Expr) bool {
	switch n := expr.(type) {
	case *parser.VectorSelector:
		return false
	case *parser.ParenExpr:
		return unordered(n.Expr)
	case *parser.StepInvariantExpr:
		return unordered(n.Expr)
	case *parser.UnaryExpr:
		return unordered(n.Expr)
	case *parser.AggregateExpr:
		switch n.Op {
		case parser.TOPK, parser.BOTTOMK, parser.LIMITK, parser.LIMIT_RATIO, parser.COUNT_VALUES:
			return true
		}
		return unordered(n.Expr)
	case *parser.Call:
		at, ok := rangeArgument(n)
		if !ok {
			return true
		}
		subquery, ok := n.Args[at].(*parser.SubqueryExpr)
		return ok && unordered(subquery.Expr)
	}
	return true
}

// points are the values of an answer by series and time.
func points(v parser.Value) map[string]float64 {
	found := map[string]float64{}
	switch v := v.(type) {
	case prom.Matrix:
		for _, s := range v {
			for _, p := range s.Floats {
				found[fmt.Sprint(s.Metric, p.T)] = p.F
			}
		}
	case prom.Vector:
		for _, s := range v {
			found[s.Metric.String()] = s.F
		}
	case prom.Scalar:
		found[""] = v.V
	}
	return found
}

// TestRandomQueries compares random expressions over random samples.
func TestRandomQueries(t *testing.T) {
	rng := seed.Rand(t)
	const each = 500 // Questions of the same samples.
	fallbacks := map[string]int{}
	asked, left, refused, limited := 0, 0, 0, 0
	for asked < tier.Size(1500, 6000, 50_000) && !t.Failed() {
		g := &generator{Rand: rng, churn: asked/each%2 == 0}
		j := newJudge(t, g.samples(), []int{1_000_000, 1_000_000, 5000, 500}[rng.IntN(4)], rng.IntN(3) == 0)
		for range each {
			j.compare(g.question())
		}
		asked, refused, limited = asked+j.asked, refused+j.errors, limited+j.limited
		for why, n := range j.fallbacks {
			fallbacks[why] += n
			left += n
		}
	}
	t.Logf("%d queries, %d of them refused, %d because of their samples, %d left to Prometheus' engine: %v", asked, refused, limited, left, fallbacks)
	if left > asked/2 {
		t.Errorf("%d of %d queries were left to Prometheus' engine", left, asked)
	}
}
