package e2e

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/pmetric"
	"go.opentelemetry.io/collector/pdata/pmetric/pmetricotlp"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
)

const statelessDeltas = "--enable-feature=otlp-native-delta-ingestion,use-start-timestamps"

// deltaRequest reports 3 events for one minute: as a delta of each type, and in a cumulative sum.
func deltaRequest(from time.Time, minute int) ([]byte, error) {
	start := pcommon.NewTimestampFromTime(from.Add(time.Duration(minute) * time.Minute))
	end := start + pcommon.Timestamp(time.Minute)
	md := pmetric.NewMetrics()
	metrics := md.ResourceMetrics().AppendEmpty().ScopeMetrics().AppendEmpty().Metrics()
	metric := func(name string) pmetric.Metric {
		m := metrics.AppendEmpty()
		m.SetName(name)
		return m
	}
	addSum := func(temporality pmetric.AggregationTemporality, start pcommon.Timestamp, v int) {
		sum := metric("orders").SetEmptySum()
		sum.SetIsMonotonic(true)
		sum.SetAggregationTemporality(temporality)
		p := sum.DataPoints().AppendEmpty()
		p.Attributes().PutStr("temporality", temporality.String())
		p.SetStartTimestamp(start)
		p.SetTimestamp(end)
		p.SetIntValue(int64(v))
	}
	addSum(pmetric.AggregationTemporalityDelta, start, 3)
	addSum(pmetric.AggregationTemporalityCumulative, pcommon.NewTimestampFromTime(from.AddDate(-1, 0, 0)), 3*(minute+1)) // A new counter would stay raw.

	explicit := metric("explicit").SetEmptyHistogram()
	explicit.SetAggregationTemporality(pmetric.AggregationTemporalityDelta)
	p := explicit.DataPoints().AppendEmpty()
	p.SetStartTimestamp(start)
	p.SetTimestamp(end)
	p.SetCount(3)
	p.ExplicitBounds().Append(1)
	p.BucketCounts().Append(3, 0)

	exponential := metric("exponential").SetEmptyExponentialHistogram()
	exponential.SetAggregationTemporality(pmetric.AggregationTemporalityDelta)
	e := exponential.DataPoints().AppendEmpty()
	e.SetStartTimestamp(start)
	e.SetTimestamp(end)
	e.SetCount(3)
	e.Positive().BucketCounts().Append(1, 2)
	return pmetricotlp.NewExportRequestFromMetrics(md).MarshalProto()
}

// sendDeltas sends 30 minutes of deltas as a load balancer might: to any node, in any order, and some of them twice.
func sendDeltas(t *testing.T, from time.Time, nodes ...*runningNode) {
	t.Helper()
	rng := seed.Rand(t)
	for _, minute := range slices.Concat(rng.Perm(30), rng.Perm(30)[:10]) {
		body, err := deltaRequest(from, minute)
		if err != nil {
			t.Fatal(err)
		}
		response, err := nodes[rng.IntN(len(nodes))].do(http.MethodPost, "/api/v1/otlp/v1/metrics", "application/x-protobuf", body)
		if err != nil || len(response) > 0 {
			t.Fatalf("%q, %v", response, err)
		}
	}
}

// checkDeltas expects 60 events in 20 minutes, from every series of sendDeltas.
func checkDeltas(t *testing.T, state string, n *runningNode, from time.Time) {
	t.Helper()
	at := seconds(from.Add(25 * time.Minute))
	for _, expr := range []string{
		`increase(orders_total{temporality="Delta"}[20m])`,
		`sum_over_time(orders_total{temporality="Delta"}[20m])`,
		`avg(rate(orders_total[20m])) * 1200`, // One selector reads both raw samples and aggregates.
		`increase(explicit_bucket{le="1"}[20m])`,
		`histogram_count(increase(exponential[20m]))`,
	} {
		data, err := n.call("query_range", url.Values{"query": {expr}, "start": {at}, "end": {at}, "step": {"60"}, "nocache": {"1"}})
		if err != nil {
			t.Fatal(err)
		}
		got, err := parseMatrix(data)
		if err != nil || len(got) != 1 {
			t.Fatalf("%s: %s: %s, %v", state, expr, data, err)
		}
		for _, points := range got {
			if !near(points[0][1], "60", 1e-12) {
				t.Errorf("%s: %s is %s, want 60", state, expr, points[0][1])
			}
		}
	}
}

func TestDeltasBehindLoadBalancer(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	c, from := newSplitCluster(t), daysAgo(t, 1)
	nodes := []*runningNode{c.node("a", "ingest, query", freeAddress(t)), c.node("b", "ingest, query", freeAddress(t))}
	for _, n := range nodes {
		n.args = append(n.args, statelessDeltas)
		n.start()
	}
	for _, n := range nodes {
		n.ready()
	}
	sendDeltas(t, from, nodes...)
	for _, n := range nodes {
		checkDeltas(t, "in memory", n, from)
	}
	nodes[0].flush()
	sendDeltas(t, from, nodes...)
	for _, n := range nodes {
		checkDeltas(t, "retried after a flush", n, from)
	}
}

func TestDeltasSurviveDownsampling(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newNode(t, calmConfig+"downsampling: [{resolution: 5m, after: 1d, keep_samples: false}]\nretention: {delay: 0s}\n")
	n.args = append(n.args, statelessDeltas)
	n.startReady()
	from := daysAgo(t, 70)
	sendDeltas(t, from, n)
	n.flush()
	checkDeltas(t, "in files", n, from)
	if err := n.compactAll(); err != nil {
		t.Fatal(err)
	}
	if raw := fmt.Sprint(n.mustSQL("SELECT count(*) FROM orders_total WHERE temporality = 'Delta'").Rows); raw != "[[30]]" {
		t.Errorf("raw samples: %s, want the 30 deltas", raw)
	}
	if _, err := n.query(`orders_total{temporality="Cumulative"}[1h]`, from.Add(time.Hour)); !strings.Contains(fmt.Sprint(err), "only has data downsampled") {
		t.Errorf("the raw samples of the running counter were not dropped: %v", err)
	}
	checkDeltas(t, "downsampled", n, from)

	n.process.stop()
	compact := []string{"compact", "--config.file=" + n.config, "--data.dir=" + n.dir}
	if out := runCommand(t, false, compact...); !strings.Contains(out, "use-start-timestamps") {
		t.Errorf("offline compaction does not name the missing feature flag: %s", out)
	}
	runCommand(t, true, append(compact, statelessDeltas)...)
}
