package engine

import (
	"strings"
	"testing"
	"time"

	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"

	"herringbone/promql/columnar"
	"herringbone/promql/queryable"
	"herringbone/promql/querytest"
	"herringbone/storage/status"
)

// functionClass says which optimisations apply to a function or an aggregation. ../ENGINE.md explains when each is safe.
type functionClass struct{ columnar, cached, narrowed, aggregates bool }

var classifiedFunctions = map[functionClass]string{
	{columnar: true, cached: true, narrowed: true, aggregates: true}: `rate irate increase delta
		avg_over_time count_over_time first_over_time last_over_time max_over_time min_over_time present_over_time sum_over_time`,
	{columnar: true, cached: true, aggregates: true}: `absent_over_time ts_of_first_over_time ts_of_last_over_time`,
	{columnar: true, cached: true, narrowed: true}: `
		idelta deriv predict_linear changes resets mad_over_time quantile_over_time stddev_over_time stdvar_over_time
		abs ceil floor round sgn exp sqrt ln log2 log10 clamp clamp_max clamp_min timestamp sort sort_desc
		histogram_avg histogram_count histogram_sum histogram_quantile label_join label_replace
		sum avg min max count group stddev stdvar quantile topk bottomk`,
	{columnar: true, cached: true}: `acos acosh asin asinh atan atanh cos cosh sin sinh tan tanh deg rad pi
		time minute hour day_of_week day_of_month day_of_year days_in_month month year
		absent scalar vector histogram_fraction sort_by_label sort_by_label_desc ts_of_max_over_time ts_of_min_over_time count_values`,
	{columnar: true}: `start end range step limitk limit_ratio`,
	// Their steps are independent, but the cache stores only results of the columnar engine.
	{cached: true}: `double_exponential_smoothing histogram_quantiles histogram_stddev histogram_stdvar integral max_of min_of start_timestamp`,
	{}:             `info`,
}

// exampleCalls returns, for each function and aggregation of Prometheus, a call with and one without its optional arguments.
func exampleCalls() map[string][]string {
	arguments := map[parser.ValueType]string{
		parser.ValueTypeVector: `{__name__="x"}`, parser.ValueTypeMatrix: "x[5m]", parser.ValueTypeScalar: "0.5", parser.ValueTypeString: `"a"`,
	}
	calls := map[string][]string{}
	for name, f := range parser.Functions {
		var args []string
		for _, kind := range f.ArgTypes {
			args = append(args, arguments[kind])
		}
		calls[name] = []string{name + "(" + strings.Join(args, ", ") + ")"}
		if f.Variadic != 0 {
			calls[name] = append(calls[name], name+"("+strings.Join(args[:len(args)-1], ", ")+")")
		}
	}
	for op, name := range parser.ItemTypeStr {
		switch {
		case op == parser.COUNT_VALUES:
			calls[name] = []string{name + ` by (ns) ("a", x)`}
		case op.IsAggregatorWithParam():
			calls[name] = []string{name + " by (ns) (1, x)"}
		case op.IsAggregator():
			calls[name] = []string{name + " by (ns) (x)"}
		}
	}
	return calls
}

// classOf returns how the engine treats a call.
func classOf(t *testing.T, name, call string) (class functionClass) {
	expr, err := querytest.Options().Parser.ParseExpr(call + " + y") // The columnar engine needs a selector.
	if err != nil {
		t.Fatalf("%s: %v", call, err)
	}
	class.cached = dependence(expr, false) == nil
	class.narrowed = narrower{label: "ns"}.keepsLabel(expr.(*parser.BinaryExpr).LHS)
	_, class.aggregates = queryable.RangeFunctions[name]
	if expr, err = prom.PreprocessExpr(expr, time.Unix(0, 0), time.Unix(3600, 0), time.Minute); err != nil {
		t.Fatalf("%s: %v", call, err)
	}
	class.columnar = columnar.Check(expr, columnar.Options{}) == nil
	return class
}

func TestEveryFunctionIsClassified(t *testing.T) {
	unclassified := exampleCalls()
	for want, names := range classifiedFunctions {
		for name := range strings.FieldsSeq(names) {
			if unclassified[name] == nil {
				t.Errorf("%s is listed twice, or Prometheus no longer has it", name)
			}
			for _, call := range unclassified[name] {
				if got := classOf(t, name, call); got != want {
					t.Errorf("%s is treated as %+v, but listed as %+v", call, got, want)
				}
			}
			delete(unclassified, name)
		}
	}
	for name := range unclassified {
		t.Errorf(`%s is not classified; see "Adding a function" in promql/ENGINE.md`, name)
	}
}

// The retries in query.admit recognise these errors by their text.
func TestDuplicateSeriesErrorsAreRecognised(t *testing.T) {
	source := counters(t, 20, 40)
	for _, expr := range []string{
		`label_replace(x_total, "i", "", "i", ".*")`, `x_total * on (dc) x_total`, `x_total * on (dc) max by (dc) (x_total)`,
	} {
		if _, res := ask(t, source, expr, false, 1e6, nil); !status.DuplicateSeries(res.Err) {
			t.Errorf("%s: %v", expr, res.Err)
		}
	}
}
