package columnar

import (
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/parser"

	"herringbone/internal/tier"
	"herringbone/storage/budget"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// Each pod lives for half an hour of a week, which is 6 of 2,016 steps.
func TestCostOfChurnFollowsTheSamples(t *testing.T) {
	t.Parallel()
	const week = 7 * 24 * time.Hour
	pods := tier.Size(300, 5000, 5000)
	m, b := &seriestest.Memory{}, &series.Batch{}
	for i := range pods {
		for _, name := range []string{"x_total", "pod_info"} {
			key := series.AppendKey(nil, labels.FromStrings("__name__", name, "ns", fmt.Sprint(i%2), "pod", fmt.Sprint(i), "le", "+Inf"))
			b.Entries = append(b.Entries, series.Entry{Key: key, Samples: 15})
			for k := range int64(15) {
				b.Samples = append(b.Samples, series.Sample{T: week.Milliseconds()*int64(i)/int64(pods) + k*120_000, V: float64(k)})
			}
		}
	}
	if _, err := m.Append(t.Context(), series.DefaultTenant, b); err != nil {
		t.Fatal(err)
	}
	memoryBudget, err := budget.NewBudget(budget.BudgetOptions{Size: 1 << 30})
	if err != nil {
		t.Fatal(err)
	}
	j := newJudge(t, m, 1_000_000, false)
	for _, text := range []string{
		"sum by (ns) (rate(x_total[5m]) * on (ns, pod) group_left topk by (ns, pod) (1, max by (ns, pod) (pod_info)))",
		"(x_total > 3 and pod_info) or (x_total unless pod_info > 1)",
		"topk(3, x_total) / on (pod) quantile by (pod) (0.5, max_over_time(pod_info[10m:5m]))",
		`count_values by (pod) ("v", histogram_quantile(0.5, x_total))`,
	} {
		query, err := j.query(question{text: text, start: time.Unix(0, 0), end: time.Unix(0, 0).Add(week), step: 5 * time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		q := &Query{Source: j.source.ColumnSource(), Statement: query.Statement().(*parser.EvalStmt), Options: j.options, Cores: 2}
		memory := memoryBudget.Open()
		var steps, values int
		e, err := newEvaluator(budget.WithReservation(t.Context(), memory), q, func(e *Evaluator, node parser.Expr, out Sink) error {
			return evaluateNode(e, node, func(r Row) error {
				steps, values = steps+len(r.Values), values+present(r.Values)
				return out(r)
			})
		})
		if err == nil {
			err = e.Run(q.Statement.Expr, func(Row) error { return nil })
		}
		t.Logf("%s: rows span %d steps for %d values; %d bytes", text, steps, values, memory.Peak())
		if err != nil || values < pods || steps > 2*values || memory.Peak() > int64(2<<20+2000*pods) {
			t.Errorf("too expensive, or failed: %v", err)
		}
		memory.Close()
	}
}
