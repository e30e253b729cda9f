package engine

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/parser"

	"herringbone/internal/seed"
	"herringbone/promql/querytest"
	"herringbone/storage/series"
)

// In each case, HAS is a matcher that the user wrote, and GETS is where it must be copied to.
func TestNarrowJoins(t *testing.T) {
	for _, text := range []string{
		"x HAS * y GETS", "x GETS and y HAS", "x HAS / y HAS", "x HAS unless y GETS", "x unless y HAS", "x HAS or y",
		"x HAS * on (pod) y", "x HAS * ignoring (ns) y", "x HAS * ignoring (pod) y GETS", "x HAS + fill (0) y",
		"rate(x HAS[5m]) * on (ns, pod) group_left topk by (ns, pod) (1, max by (ns, pod) (y GETS))",
		"x HAS * sum without (pod) (y GETS)", "x HAS * sum without (ns) (y)", "x HAS * topk(1, y)",
		"x HAS * (y GETS > scalar(z))", "x HAS * topk by (ns) (scalar(z), y GETS)", "scalar(x HAS * y GETS) * z",
		"x HAS * (y GETS or z GETS)", "x HAS * (y or absent(z))", "x HAS * (y or on (pod) z)", "(x HAS or y HAS) * z GETS", "(x HAS or y) * z",
		"x HAS * (absent(y) unless z)", "x HAS * (y GETS unless on (pod) z)",
		"x HAS * (y GETS * on (pod) group_left z)", "x HAS * (y * on (pod) group_right z GETS)", "x HAS * (y * on (pod) group_left (ns) z)",
		`x HAS * label_replace(y GETS, "pod", "", "", "")`, `x HAS * label_replace(y, ("ns"), "", "", "")`,
		"x HAS * max_over_time((-y GETS)[1h:])", `x{__type__="gauge"} * on (__name__, __type__) y`,
		"x HAS" + strings.Repeat(" + y", maxNarrowedMatchers),
	} {
		parse := func(gets string) parser.Expr {
			expr, err := querytest.Options().Parser.ParseExpr(strings.NewReplacer(" HAS", `{ns="a"}`, " GETS", gets).Replace(text))
			if err != nil {
				t.Fatal(text, err)
			}
			return expr
		}
		got := parse("")
		narrowJoins(&parser.EvalStmt{Expr: got})
		if got.String() != parse(`{ns="a"}`).String() {
			t.Errorf("%s became %s", text, got)
		}
	}
}

// listedConstructs returns an expression for every construct that the rewrite considers safe.
func listedConstructs() (all []string) {
	arguments := map[parser.ValueType]string{parser.ValueTypeVector: "X", parser.ValueTypeMatrix: "X[5m]", parser.ValueTypeScalar: "0.1", parser.ValueTypeString: `"ns"`}
	for _, name := range append([]string{"histogram_quantile", "label_join"}, seriesFunctions...) {
		var args []string
		for _, kind := range parser.Functions[name].ArgTypes {
			args = append(args, arguments[kind])
		}
		all = append(all, name+"("+strings.Join(args, ", ")+")")
	}
	for _, op := range groupAggregations {
		parameter := ""
		if op == parser.COUNT_VALUES {
			parameter = `"ns", `
		} else if op.IsAggregatorWithParam() {
			parameter = "1, "
		}
		all = append(all, fmt.Sprintf("%s by (ns, le) (%sX)", op, parameter))
	}
	return all
}

// unsafeConstructs returns the listed constructs that change a result. The other side of each join has the labels that its
// matcher selects, including values that h_bucket does not have.
func (w *podWorld) unsafeConstructs(prefix string) (found []string) {
	for _, construct := range listedConstructs() {
		if !strings.HasPrefix(construct, prefix) {
			continue
		}
		for _, join := range []string{`on (ns) g{ns="1"}`, `on (ns) probe{ns="0"}`, `on (le) g{le=""}`} {
			expr := strings.ReplaceAll(construct, "X", "h_bucket") + " and " + join
			if diff, _ := w.difference(asked{expr: expr, start: time.Unix(600, 0), end: time.Unix(6000, 0), step: 5 * time.Minute}); diff != "" {
				found = append(found, expr)
			}
		}
	}
	return found
}

// It modifies the lists, so it must not be parallel.
func TestListedConstructsAreSafe(t *testing.T) {
	w := newPodWorld(t, seed.Rand(t), false)
	w.coordinator.Results = nil
	writeSeries(t, w.memory, []series.Sample{{T: 600_000}}, "probe", "ns", "0")
	writeSeries(t, w.memory, []series.Sample{{T: 600_000}}, "h_bucket", "le", "1")
	if found := w.unsafeConstructs(""); len(found) > 0 {
		t.Errorf("the rewrite changes %q", found)
	}

	functions, aggregations := seriesFunctions, groupAggregations
	defer func() { seriesFunctions, groupAggregations = functions, aggregations }()
	seriesFunctions, groupAggregations = []string{"absent", "absent_over_time", "histogram_fraction"}, []parser.ItemType{parser.COUNT_VALUES}
	for _, prefix := range []string{"absent(", "absent_over_time", "histogram_fraction", "count_values"} {
		if len(w.unsafeConstructs(prefix)) == 0 {
			t.Errorf("the test accepts %s", prefix)
		}
	}
}

func TestJoinReadsOnlyWhatCanMatch(t *testing.T) {
	const perDC = 10 * 239 // Samples. There are ten values of dc.
	source := counters(t, 100, 240)
	const join = `rate(x_total{dc="1"}[5m]) * on (dc, i) group_left max by (dc, i) (x_total)`
	for _, tt := range []struct {
		expr     string
		columnar bool
		samples  int64
	}{
		{join, true, 2 * perDC},
		{"histogram_stddev(" + join + ")", true, 2 * perDC}, // It falls back.
		{join, false, 11 * perDC},
		{`(x_total{dc="1"} < 0) * on (i) x_total`, true, perDC},
		{`x_total{dc="1"} < 0 unless on (i) x_total`, true, perDC},
		{`x_total{dc="1"} < 0 or x_total`, true, 11 * perDC},
	} {
		x := &Explanation{}
		ask(t, source, tt.expr, tt.columnar, 1e6, x)
		if got := x.Answer(false).Totals.SamplesReturned; got != tt.samples {
			t.Errorf("%+v: read %d samples", tt, got)
		}
	}
	parts := newTestCluster(t, source, false, "peer").explain(hourOf(join)).Totals.Split
	if len(parts) != 2 || parts[0].Samples > 2*perDC {
		t.Errorf("a peer did not narrow the join: %+v", parts)
	}
}

func TestMistakesInSkippedOperandsAreReported(t *testing.T) {
	for _, operand := range []string{`label_replace(x, "a", "", "", "(")`, `label_join(x, "a", "", "")`, `count_values("", x)`} {
		if _, res := ask(t, counters(t, 1, 1), "missing and "+operand, true, 1000, nil); res.Err == nil {
			t.Errorf("%s succeeded", operand)
		}
	}
}

func TestUnreadSelectorsCountAsUsed(t *testing.T) {
	var used []string
	record := func(tenant series.Tenant, matchers []*labels.Matcher) {
		i := slices.IndexFunc(matchers, func(m *labels.Matcher) bool { return m.Name == "__name__" })
		used = append(used, string(tenant)+"/"+matchers[i].Value)
	}
	c := newTestCluster(t, counters(t, 1, 1).WithUsage(record), false)
	c.coordinator.Results = NewResults(unchanged{}, 1<<20, nil)
	for _, tt := range []struct {
		name    string
		tenants series.TenantSet
		want    string
	}{
		{"skipped", series.TenantSet{"a"}, "[a/y]"},
		{"cached", series.TenantSet{"a"}, "[a/x a/y]"},
		{"several tenants", series.TenantSet{"a", "b", "c"}, "[a/y c/y]"},
	} {
		used, c.tenants = nil, tt.tenants
		c.run(t.Context(), hourOf(`x and y{__tenant_id__!="b"}`))
		if fmt.Sprint(used) != tt.want {
			t.Errorf("%s: got %v, want %s", tt.name, used, tt.want)
		}
	}
}
