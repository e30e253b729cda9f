package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/url"
	"strings"
	"time"

	"github.com/prometheus/prometheus/model/labels"
)

const probeSeries = 12 // Per write. That is enough to reach both shards.

func metricIs(name string) *labels.Matcher {
	return labels.MustNewMatcher(labels.MatchEqual, labels.MetricName, name)
}

// write retries like a remote-write client, but always on the same node.
func (c *outageCluster) write(n *runningNode, batch []sent) {
	c.t.Helper()
	c.eventually("a write to "+n.name, func() error { return c.asUser(n).send(protocolOne, batch) })
}

// writeProbes writes new samples to each replica.
func (c *outageCluster) writeProbes() {
	c.t.Helper()
	c.rounds++
	for _, n := range c.undisturbed(c.replicas()) {
		var batch []sent
		for i := range probeSeries {
			sample := floatPoint(time.Now().UnixMilli(), float64(c.rounds*probeSeries+i))
			batch = append(batch, sent{labels: labels.FromStrings("__name__", "probe", "via", n.name, "i", fmt.Sprint(i)), points: []point{sample}})
		}
		c.write(n, batch)
		c.probes.write(batch)
	}
}

// checkProbes waits until all nodes respond in one attempt. A request may fail while a node detects
// a failure, but a wrong result ends the test at once.
func (c *outageCluster) checkProbes() {
	c.t.Helper()
	c.eventually("all nodes to serve queries", func() error {
		for _, n := range c.undisturbed(c.nodes()) {
			if err := errors.Join(c.readProbes(n), c.queryProbes(n)); err != nil {
				return fmt.Errorf("%s: %w", n.name, err)
			}
		}
		return nil
	})
	c.eventually("SQL", func() error { return c.countProbesInSQL(c.queryNode) })
	for _, n := range c.undisturbed(c.nodes()) { // One by one, because a readiness check has a short timeout.
		c.eventually(n.name+" to be ready for queries", func() error {
			_, err := n.get("/-/ready?for=queries")
			return err
		})
	}
	if c.disturbed != nil {
		_ = c.readProbes(c.disturbed) // It may fail, but must not be wrong.
	}
}

func (c *outageCluster) readProbes(n *runningNode) error {
	now := time.Now().UnixMilli()
	got, err := c.asUser(n).readSamples(0, now, metricIs("probe"))
	if err != nil {
		return err
	}
	if err := compare(got, c.probes.answer(0, now)); err != nil {
		c.t.Fatalf("remote read from %s: %v", n.name, err)
	}
	return nil
}

func (c *outageCluster) queryProbes(n *runningNode) error {
	const expr, step = "sum by (via) (sum_over_time(probe[1m]))", 15 * time.Second
	to := time.Now().Truncate(step).Add(step)
	from := to.Add(-time.Hour)
	text, err := c.asUser(n).get("/api/v1/query_range?" + rangeForm(expr, from, to, step).Encode())
	if err != nil {
		return err
	}
	var response struct {
		Data     json.RawMessage
		Warnings []string
	}
	if err := json.Unmarshal(text, &response); err != nil {
		return err
	}
	if len(response.Warnings) > 0 {
		return fmt.Errorf("the result has the warnings %q", response.Warnings)
	}
	got, parseErr := parseMatrix(response.Data)
	want, modelErr := c.probes.queryRange(expr, from, to, step)
	if err := errors.Join(parseErr, modelErr, compareMatrix(got, want, 0)); err != nil {
		c.t.Fatalf("PromQL on %s: %v", n.name, err)
	}
	return nil
}

func (c *outageCluster) countProbesInSQL(n *runningNode) error {
	text, err := c.asUser(n).get("/api/v1/sql?query=" + url.QueryEscape("SELECT count(*) FROM probe"))
	if err != nil {
		return fmt.Errorf("SQL: %w", err)
	}
	if want := countNotStale(c.probes.answer(0, math.MaxInt64)); !strings.Contains(string(text), fmt.Sprintf("[%d]", want)) {
		c.t.Fatalf("SQL on %s returned %s, want %d", n.name, text, want)
	}
	return nil
}

// awaitRecordedSeries waits until every group has recorded the right value at each interval up to now.
func (c *outageCluster) awaitRecordedSeries() {
	c.t.Helper()
	const services = 4
	now, interval := time.Now().UnixMilli(), outageInterval.Milliseconds()
	c.eventually("recorded series without gaps", func() error {
		got, err := c.asUser(c.queryNode).readSamples(0, now, metricIs("services"))
		if err != nil || len(got) != c.options.groups {
			return errors.Join(err, fmt.Errorf("got %d series", len(got)))
		}
		for name, points := range got {
			next := points[0].t + interval // The first evaluation may have seen only one shard's part of the first write.
			for _, p := range points[1:] {
				if p.t != next || p.bits != math.Float64bits(services) {
					return fmt.Errorf("%s has %v, want %d at %d", name, p, services, next)
				}
				next += interval
			}
			if next <= now {
				return fmt.Errorf("%s ends before %d", name, next)
			}
		}
		return nil
	})
}
