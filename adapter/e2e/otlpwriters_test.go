package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/pmetric"
	"go.opentelemetry.io/collector/pdata/pmetric/pmetricotlp"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

const (
	// pairPoints is the number of series of a replicaPair. It is large enough for every shard to get some.
	pairPoints = 40
	// When its two processes started, relative to its first export.
	youngStart, oldStart = -time.Minute, -time.Hour
)

// replicaPair is two processes that export the same counters with identical resources.
type replicaPair struct {
	t       *testing.T
	service string
	first   time.Time // Of its exports.
}

func newReplicaPair(t *testing.T, service string) replicaPair {
	return replicaPair{t, service, time.Now().Add(-20 * time.Minute).Truncate(time.Second)}
}

// export sends the counters of one process, and returns the number of rejected data points.
func (p replicaPair) export(n *runningNode, start, at time.Duration) int {
	p.t.Helper()
	request := pmetricotlp.NewExportRequest()
	resource := request.Metrics().ResourceMetrics().AppendEmpty()
	resource.Resource().Attributes().PutStr("service.name", p.service)
	m := resource.ScopeMetrics().AppendEmpty().Metrics().AppendEmpty()
	m.SetName("pair.requests")
	m.SetEmptySum().SetAggregationTemporality(pmetric.AggregationTemporalityCumulative)
	for i := range pairPoints {
		point := m.Sum().DataPoints().AppendEmpty()
		point.Attributes().PutInt("route", int64(i))
		point.SetStartTimestamp(pcommon.NewTimestampFromTime(p.first.Add(start)))
		point.SetTimestamp(pcommon.NewTimestampFromTime(p.first.Add(at)))
		point.SetDoubleValue((at - start).Seconds())
	}
	body, err := request.MarshalProto()
	if err != nil {
		p.t.Fatal(err)
	}
	response := pmetricotlp.NewExportResponse()
	await(p.t, "the export to be accepted", time.Minute, func() error {
		text, err := n.do(http.MethodPost, "/v1/metrics", "application/x-protobuf", body)
		if err != nil {
			return err
		}
		return response.UnmarshalProto(text)
	})
	partial := response.PartialSuccess()
	if partial.RejectedDataPoints() > 0 && !strings.Contains(partial.ErrorMessage(), "give each its own service.instance.id") {
		p.t.Fatalf("rejected with %q", partial.ErrorMessage())
	}
	return int(partial.RejectedDataPoints())
}

// samples returns the number of stored samples in the plain series and in the diverted ones.
func (p replicaPair) samples(n *runningNode) (plain, diverted int) {
	p.t.Helper()
	var result matrix
	await(p.t, "a query result", time.Minute, func() (err error) {
		result, err = n.query(fmt.Sprintf(`pair_requests{job=%q}[1h]`, p.service), p.first.Add(15*time.Minute))
		return err
	})
	for name, points := range result {
		if strings.Contains(name, "otel_start=") {
			diverted += len(points)
		} else {
			plain += len(points)
		}
	}
	return plain, diverted
}

// awaitOn returns when all nodes have what was acknowledged, because a replica catches up before it serves a query.
func (p replicaPair) awaitOn(nodes []*runningNode) {
	p.t.Helper()
	for _, n := range nodes {
		p.samples(n)
	}
}

// A load balancer can pin each process to another node. Every node forwards some series to the other shard.
func TestSecondWriterInCluster(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	c := newShardedCluster(t, storagetest.Database(t), 2, 2)
	c.start(adapterBinary)
	nodes, pair := c.replicas(), newReplicaPair(t, "checkout")
	var at time.Duration
	for round, young := range nodes {
		at = time.Duration(round) * time.Minute
		if rejected := pair.export(young, youngStart, at); rejected > 0 {
			t.Fatalf("%s rejected %d points of the younger process", young.name, rejected)
		}
		pair.awaitOn(nodes)
		if round == 0 {
			c.shards[0][0].flush()
			c.shards[1][0].flush()
		}
		for i, old := range nodes {
			if rejected := pair.export(old, oldStart, at+time.Duration(7+i)*time.Second); rejected > 0 {
				t.Fatalf("after a write to %s, %s rejected %d points of the older process", young.name, old.name, rejected)
			}
		}
	}
	plain, diverted := pair.samples(c.queryNode)
	if rounds := len(nodes); plain != rounds*pairPoints || diverted != rounds*len(nodes)*pairPoints {
		t.Errorf("%d plain and %d diverted samples after %d rounds", plain, diverted, rounds)
	}
}
