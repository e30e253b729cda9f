package engine

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	prom "github.com/prometheus/prometheus/promql"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/promql/queryable"
	"herringbone/promql/querytest"
	"herringbone/storage/aggregate"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
	"herringbone/storage/status"
)

var staleMarker = math.Float64frombits(value.StaleNaN)

func writeSeries(t testing.TB, m *seriestest.Memory, samples []series.Sample, name string, pairs ...string) {
	t.Helper()
	key := series.AppendKey(nil, labels.FromStrings(append([]string{"__name__", name}, pairs...)...))
	b := &series.Batch{Samples: samples, Entries: []series.Entry{{Key: key, Samples: int32(len(samples))}}}
	if _, err := m.Append(t.Context(), series.DefaultTenant, b); err != nil {
		t.Fatal(err)
	}
}

// rollbacks returns a day in which two versions of build_info alternate about every ten minutes.
func rollbacks(t *testing.T, rng *rand.Rand) *seriestest.Memory {
	var versions [2][]series.Sample
	current := 0
	for at := pickInt(rng, 7000, querytest.Minute); at < 24*querytest.Hour; at += querytest.Minute {
		if rng.IntN(10) == 0 {
			versions[current] = append(versions[current], series.Sample{T: at, V: staleMarker})
			current = 1 - current
		}
		versions[current] = append(versions[current], series.Sample{T: at, V: float64(at)})
	}
	m := &seriestest.Memory{}
	for i, samples := range versions {
		writeSeries(t, m, samples, "build_info", "version", fmt.Sprint(i))
	}
	return m
}

func TestJoinAfterRollback(t *testing.T) {
	t.Parallel()
	rng := seed.Rand(t)
	for round := range tier.Size(4, 16, 200) {
		dropped := round&1 == 0
		d := &querytest.Downsampled{Memory: rollbacks(t, rng), Salt: rng.Uint64(), Share: 9, Known: []aggregate.Resolution{{Millis: querytest.Hour, SamplesDropped: dropped}}}
		source, raw := queryable.New(d, series.DefaultTenant, 0).WithAggregates(d), queryable.New(d.Memory, series.DefaultTenant, 0)
		e := aggregateEngine(false)
		e.Columnar, e.Results = round&2 == 0, NewResults(unchanged{}, 1<<20, nil)
		hourly := e.With(QueryOptions{Resolution: Limit{kind: limitForced, millis: querytest.Hour}})
		a := asked{start: time.UnixMilli(querytest.Hour + rng.Int64N(querytest.Hour)), end: time.UnixMilli(26 * querytest.Hour), step: 7 * time.Minute}
		run := func(e prom.QueryEngine, q *queryable.Queryable, expr string) (res *prom.Result, retried bool) {
			a.expr = expr
			res = a.query(t, t.Context(), e, q)
			return &prom.Result{Value: res.Value, Err: res.Err}, strings.Contains(fmt.Sprint(res.Warnings), "at the start of each 1h interval")
		}

		want, _ := run(aggregateEngine(false), raw, "1 * last_over_time(build_info[1h:1h])")
		for _, expr := range []string{"vector(1) * on () group_left (version) build_info", "max_over_time(vector(1)[5m:1m]) * on () group_left (version) max by (version) (build_info)"} {
			got, retried := run(hourly, source, expr)
			if diff := querytest.Difference(want, got, querytest.Near); diff != "" || !retried {
				t.Fatalf("round %d, %+v, retried %v (-want +got):\n%s", round, a, retried, diff)
			}
		}
		if entries, _ := e.Results.use(); entries > 0 {
			t.Error("the second evaluation was cached")
		}
		if got, retried := run(hourly, source, "build_info * build_info"); got.Err != nil || retried {
			t.Errorf("a join without duplicates: retried %v, %v", retried, got.Err)
		}
		if got, _ := run(hourly, source, "vector(1) * on () (build_info or vector(2))"); !status.DuplicateSeries(got.Err) {
			t.Errorf("a real duplicate: %v", got.Err)
		}
	}
}

// recentRaw has dropped the raw samples of the first unit only.
type recentRaw struct{ *querytest.Downsampled }

func (r recentRaw) Resolutions(_ context.Context, _ series.Tenant, q series.Query) ([]aggregate.Resolution, error) {
	return []aggregate.Resolution{{Millis: querytest.Hour, SamplesDropped: q.MinT < querytest.Unit}}, nil
}

func TestStepsAfterDownsampledRollbackStayExact(t *testing.T) {
	rng := seed.Rand(t)
	for round := range tier.Size(4, 16, 200) {
		d := recentRaw{&querytest.Downsampled{Memory: rollbacks(t, rng), Share: 5}}
		onlyFirstUnit := func(version string) bool {
			ls := labels.FromStrings("__name__", "build_info", "version", version)
			return d.Covered(ls, 0) && !d.Covered(ls, 1)
		}
		for d.Salt < 10_000 && (!onlyFirstUnit("0") || !onlyFirstUnit("1")) {
			d.Salt++
		}
		e := aggregateEngine(false)
		e.Columnar = round%2 == 0
		a := asked{expr: "vector(1) * on () group_left (version) build_info", start: time.Unix(3600, 0), end: time.Unix(11*3600, 0), step: time.Minute}
		got := a.query(t, t.Context(), e, queryable.New(d, series.DefaultTenant, 0).WithAggregates(d))
		a.expr = "(1 * last_over_time(build_info[1h:1h]) and on () vector(time()) < 6h) or on () 1 * build_info"
		want := a.query(t, t.Context(), e, queryable.New(d.Memory, series.DefaultTenant, 0))
		got.Warnings = nil
		if diff := querytest.Difference(want, got, querytest.Near); diff != "" || got.Err != nil {
			t.Fatalf("round %d: %v (-want +got):\n%s", round, got.Err, diff)
		}
	}
}

// The job runs between the last sample of one interval and the first samples of the next.
func TestIrateOfHourlyJobIsUnbiased(t *testing.T) {
	hourlyJob := func(*rand.Rand) (samples []series.Sample) {
		v := 0.0
		for at := int64(7000); at < 24*querytest.Hour; at += querytest.Minute {
			if at/querytest.Minute%200 == 30 {
				v = 0
			}
			if at%querytest.Hour < 2*querytest.Minute {
				v += 60
			}
			samples = append(samples, series.Sample{T: at, V: v})
		}
		return samples
	}
	forEachSetup(t, hourlyJob, func(t *testing.T, _ *rand.Rand, c *droppedCounter) {
		a := asked{expr: "irate(x_total[5m])", start: time.Unix(3660, 0), end: time.Unix(23*3600, 0), step: time.Minute}
		got, raw := c.evaluate(t, a)
		var gotSum, rawSum float64
		for _, at := range steps(a) {
			gotSum, rawSum = gotSum+got[at], rawSum+raw[at]
		}
		if !querytest.Near(gotSum, rawSum) || len(got) != len(raw) {
			t.Errorf("%d steps add up to %v, want %d and %v", len(got), gotSum, len(raw), rawSum)
		}
	})
}
