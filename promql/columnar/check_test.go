package columnar

import (
	"errors"
	"testing"
	"time"

	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
)

func TestCheck(t *testing.T) {
	p := parser.NewParser(parser.Options{
		EnableExperimentalFunctions: true, EnableBinopFillModifiers: true,
	})
	for text, why := range map[string]string{
		`up`:                                  "",
		`sum by (le) (rate(b[5m] offset 1h))`: "",
		`histogram_quantile(0.9, sum by (le) (rate(b[5m])))`: "",
		`max_over_time(rate(b[5m])[1h:1m] @ 100)`:            "",
		`a / on (x) group_left (y) b > bool 2`:               "",
		`a or b`:                                             "",
		`topk(5, a)`:                                         "",
		`label_replace(a, "x", "$1", "y", "(.*)")`:           "",
		`1 + 1`:                          "the query has no selector",
		`vector(1)`:                      "the query has no selector",
		`scalar(a)`:                      "",
		`a[5m]`:                          "the query returns raw samples",
		`(rate(a[5m])[1d:5m])`:           "",
		`info(a) + info(b smoothed)`:     "unsupported function info; the selector is anchored or smoothed",
		`topk(scalar(b), a)`:             "",
		`topk(scalar(b @ 5), a)`:         "a parameter uses the @ modifier",
		`limit_ratio(scalar(b), a)`:      "limit_ratio has a non-numeric parameter",
		`topk(scalar(rate((b[5m]))), a)`: "an argument of rate is in parentheses",
		`topk(scalar(label_join(b, "x", (""))), a)`: "an argument of label_join is in parentheses",
		`sort_by_label(a, "x")`:                     "",
		`limitk(5, a)`:                              "",
		`limit_ratio(-0.5, a)`:                      "",
		`count_values("x", a)`:                      "",
		`info(a)`:                                   "unsupported function info",
		`histogram_count(a)`:                        "",
		`histogram_stddev(a)`:                       "unsupported function histogram_stddev",
		`start_timestamp(a)`:                        "unsupported function start_timestamp",
		`rate(a[5m] anchored)`:                      "the selector is anchored or smoothed",
		`a smoothed`:                                "the selector is anchored or smoothed",
		`a + fill (0) b`:                            "the query uses fill modifiers",
		`predict_linear(a[5m] @ 100, 60)`:           "predict_linear is applied to a fixed window at multiple steps",
		`sum_over_time((a @ 5)[5m:1m])`:             "a subquery uses the @ modifier",
		`timestamp(a @ 5 offset 1m)`:                "timestamp is applied to a selector with both @ and offset",
		`sum(abs(double_exponential_smoothing(a[5m], 0.5, 0.5)))`: "unsupported function double_exponential_smoothing",
	} {
		expr, err := p.ParseExpr(text)
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		if expr, err = prom.PreprocessExpr(expr, time.Unix(0, 0), time.Unix(3600, 0), time.Minute); err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		got := ""
		var left *FallbackError
		if err := Check(expr, Options{}); errors.As(err, &left) {
			got = left.Why
		}
		if got != why {
			t.Errorf("%s: %q, want %q", text, got, why)
		}
	}
}
