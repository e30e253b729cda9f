package engine

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"herringbone/internal/seed"
	"herringbone/promql/queryable"
	"herringbone/promql/querytest"
	"herringbone/storage/aggregate"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// droppedUntilSix returns a counter whose raw samples were replaced by hourly aggregates until 06:00 on 1 January 1970.
func droppedUntilSix(t *testing.T) *queryable.Queryable {
	m := &seriestest.Memory{}
	writeSeries(t, m, linearCounter(seed.Rand(t)), "x")
	d := recentRaw{&querytest.Downsampled{Memory: m, Share: 10}}
	return queryable.New(d, series.DefaultTenant, 0).WithAggregates(d)
}

func TestUnboundedEstimatesAreRefused(t *testing.T) {
	t.Parallel()
	q := droppedUntilSix(t)
	for name, c := range map[string]struct {
		expr             string
		backfill, starts bool
		want             string // The end of the error, or "" if the query works.
	}{
		"a function of each sample": {expr: "changes(x[10m])", want: "; start at 1970-01-01T06:10:00Z or later"},
		"a function of a long range": {
			expr: `predict_linear(x{a!="b"}[3h] offset 7m, 60)`,
			want: `start at 1970-01-01T09:07:00Z or later, or use one sample per 1h, as in predict_linear(x{a!="b"}[3h:1h] offset 7m, 60)`,
		},
		"the suggested subquery":         {expr: `predict_linear(x{a!="b"}[3h:1h] offset 7m, 60)`},
		"a range selector":               {expr: "x[3h]", want: "start at 1970-01-01T09:00:00Z or later"},
		"the longest range decides":      {expr: "resets(x[1m]) + deriv(x[1h]) + rate(x[4h])", want: "start at 1970-01-01T07:00:00Z or later"},
		"no time so far works":           {expr: "x[200y]", want: "; use a shorter range or offset"},
		"a fixed time":                   {expr: "changes(x[10m] @ 7200)", want: "; query a more recent time range"},
		"a selector in a subquery":       {expr: "avg_over_time((x > bool 1)[2h:1m])", want: "08:05:00Z or later, or make the subquery's step, and the ranges and offsets within it, multiples of 1h"},
		"a short range in a subquery":    {expr: "max_over_time(rate(x[5m])[2h:1h])", want: "multiples of 1h"},
		"irate in a subquery":            {expr: "max_over_time(irate(x[5m])[2h:1h])", want: "or use rate with a range of at least 1h"},
		"irate of a long range":          {expr: "max_over_time(irate(x[2h])[2h:1h])", want: "or use rate with a range of at least 1h"},
		"start timestamps in a subquery": {expr: "max_over_time(rate(x[5m])[2h:1h])", starts: true, want: "or use a range of at least 1h"},
		"the last of a long range":       {expr: "avg_over_time(last_over_time(x[1h])[2h:1m])", want: "multiples of 1h"},
		"the first of a long range":      {expr: "avg_over_time(first_over_time(x[1h])[2h:1m])", want: "multiples of 1h"},
		"the last of an aligned range":   {expr: "avg_over_time(last_over_time(x[1h])[2h:1h])"},
		"delta of a long range":          {expr: "avg_over_time(delta(x[1h])[2h:1m])", want: "multiples of 1h"},
		"delta of an aligned range":      {expr: "avg_over_time(delta(x[1h])[2h:1h])"},
		"a backfill of delta":            {expr: "delta(x[1h])", backfill: true, want: "multiples of 1h"},
		"presence in a long range":       {expr: "avg_over_time(present_over_time(x[1h])[2h:1m])"},
		"a backfill of the last sample":  {expr: "last_over_time(x[1h])", backfill: true, want: "multiples of 1h"},
		"a backfill of irate":            {expr: "irate(x[1h])", backfill: true, want: "or use rate with a range of at least 1h"},
		"nested subqueries":              {expr: "max_over_time(max_over_time(x[1h:1m])[2h:1h])", want: "multiples of 1h"},
		"an aligned inner subquery":      {expr: "max_over_time(max_over_time(x[1h:1h])[2h:1m])"},
		"a long range in a subquery":     {expr: "quantile_over_time(0.9, rate(x[1h])[2h:1m])"},
		"a panel":                        {expr: "x + rate(x[1m15s]) + irate(x[5m]) + last_over_time(x[1m] offset 7m)"},
		"parentheses":                    {expr: "rate((x[5m])) + rate((x[5m] @ 7300))"},
		"start timestamps":               {expr: "rate(x[5m]) + increase(x[1h])", starts: true},
		"a backfill of a selector":       {expr: "sum(x)", backfill: true, want: "06:06:00Z or later, or set align_evaluation_time_on_interval and make the group's interval, query_offset and ranges multiples of 1h"},
		"a backfill of a short range":    {expr: "rate(x[59m])", backfill: true, want: "multiples of 1h"},
		"a backfill of a long range":     {expr: "rate(x[1h])", backfill: true},
	} {
		for _, columnar := range []bool{false, true} {
			e, ctx := aggregateEngine(c.starts), t.Context()
			e.Columnar = columnar
			var lead time.Duration
			if c.backfill {
				lead = time.Minute
				ctx = aggregate.WithBackfill(ctx, lead)
			}
			err := errorAt(ctx, t, e, q, c.expr, time.Unix(5*3600+7, 0))
			_, refused := errors.AsType[*queryable.SamplesDroppedError](err)
			if c.want == "" && err != nil || c.want != "" && (!refused || !strings.HasSuffix(err.Error(), c.want)) {
				t.Errorf("%s, columnar %v: got %v, want %q", name, columnar, err, c.want)
			}
			match := namedStart.FindStringSubmatch(fmt.Sprint(err))
			if match == nil {
				continue
			}
			first, err := time.Parse(time.RFC3339, match[1])
			if err != nil {
				t.Fatal(err)
			}
			if err := errorAt(ctx, t, e, q, c.expr, first.Add(-lead)); err != nil {
				t.Errorf("%s fails at the time that its error names: %v", name, err)
			}
		}
	}
}

var namedStart = regexp.MustCompile(`start at (\S+) or later`)

func errorAt(ctx context.Context, t *testing.T, e *Engine, q *queryable.Queryable, expr string, at time.Time) error {
	return asked{expr: expr, start: at}.query(t, ctx, e, q).Err
}
