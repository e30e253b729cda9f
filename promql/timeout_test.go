package promql

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/annotations"
	"go.uber.org/goleak"

	"herringbone/internal/tier"
	"herringbone/promql/querytest"
	"herringbone/storage/aggregate"
	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// Without a check between steps, the quantiles take longer than the test's own timeout.
func TestTimeoutWithinOneSeries(t *testing.T) {
	const n = 300_000
	m := &seriestest.Memory{}
	b := &series.Batch{Entries: []series.Entry{{Key: series.AppendKey(nil, labels.FromStrings("__name__", "g")), Samples: n}}}
	for i := range int64(n) {
		b.Samples = append(b.Samples, series.Sample{T: i * 1000, V: float64(i * 7919 % 10007)})
	}
	if _, err := m.Append(t.Context(), series.DefaultTenant, b); err != nil {
		t.Fatal(err)
	}
	for _, columnar := range []bool{false, true} {
		h := testAPI(t, m, func(o *Options) { o.Timeout, o.Columnar = 400*time.Millisecond, columnar }).Handler()
		for _, expr := range []string{"max_over_time(quantile_over_time(0.9, g[2d])[3d:1s])", "max_over_time(avg_over_time(g[2d])[3d:1s])"} {
			if w := post(h, "/api/v1/query", url.Values{"query": {expr}, "time": {fmt.Sprint(n)}}); w.Code != http.StatusServiceUnavailable {
				t.Errorf("%s, columnar %v: %d %s", expr, columnar, w.Code, w.Body)
			}
		}
	}
}

func TestSlowRegularExpressions(t *testing.T) {
	slow := tier.Size(5, 30, 30)
	for ranges, want := range map[int]string{slow: "503 timed out", 1000: "400 query.max_length"} {
		h := testAPI(t, filled(t), func(o *Options) {
			if ranges == slow { // The length check must not race with the timeout.
				o.Timeout = time.Millisecond
			}
		}).Handler()
		earlier := goleak.IgnoreCurrent()
		w := post(h, "/api/v1/query", url.Values{"query": {`up{job=~"(?i)` + strings.Repeat("[B-\U0001e900]", ranges) + `"}`}})
		if code, text, _ := strings.Cut(want, " "); fmt.Sprint(w.Code) != code || !strings.Contains(w.Body.String(), text) {
			t.Errorf("%d ranges: %d %s", ranges, w.Code, w.Body)
		}
		// The parser cannot be interrupted, so it outlives the request. Each call of Find waits briefly for it.
		for range 1000 {
			if goleak.Find(earlier) == nil {
				break
			}
		}
	}
}

func TestApproximationReachesCallers(t *testing.T) {
	d := &querytest.Downsampled{Memory: steady(t), Share: 10, Known: []aggregate.Resolution{{Millis: 5 * querytest.Minute, SamplesDropped: true}}}
	a, at := testAPI(t, d.Memory, func(o *Options) { o.Source, o.Aggregates = d, d }), time.Unix(7200, 0)
	for expr, want := range map[string]bool{"max_over_time(g[7m])": true, "max_over_time(g[10m])": false} {
		var got bool
		err := a.Evaluate(t.Context(), series.DefaultTenant, expr, at, at, 0, func(_ parser.Value, w annotations.Annotations) error {
			got = errors.Is(errors.Join(w.AsErrors()...), aggregate.ErrApproximate)
			return nil
		})
		if err != nil || got != want {
			t.Errorf("Evaluate(%s): approximate %v, %v", expr, got, err)
		}
		admitter := limits.Admitter{Limits: a.opts.Limits, Memory: a.opts.Memory, Tracker: a.opts.Tracker}
		ctx, admitted, err := admitter.Admit(series.WithLack(t.Context()), limits.Request{Tenants: series.NewTenantSet(series.DefaultTenant), Kind: queries.PromQL})
		if err != nil {
			t.Fatal(err)
		}
		err = a.EachPoint(ctx, series.DefaultTenant, expr, at, at, []time.Duration{time.Hour}, false, func(labels.Labels, int64, float64, *histogram.FloatHistogram) error { return nil })
		if warnings := fmt.Sprint(series.PartialOf(ctx).Lack()); err != nil || strings.Contains(warnings, "approximate") != want {
			t.Errorf("EachPoint(%s): %s, %v", expr, warnings, err)
		}
		admitted.End(nil)
	}
}
