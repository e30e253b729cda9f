package e2e

import (
	"fmt"
	"math"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/internal/tier"
)

// A node stores its own metrics exactly while no scraper does.
func TestSelfMonitoringYieldsToScraper(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newNode(t, "self_monitoring: {interval: 1s}\nsql: {enabled: false}\n")
	n.args = slices.DeleteFunc(n.args, func(arg string) bool { return arg == "--self-monitoring=false" })
	n.startReady()
	const metric = "herringbone_self_monitoring_id"
	id, err := n.metricValue(metric)
	if err != nil {
		t.Fatal(err)
	}
	scrape := func(job, instance string, v float64) {
		n.mustSend(protocolTwo, []sent{{
			labels: labels.FromStrings("__name__", metric, "job", job, "instance", instance, "cluster", "prod"), points: []point{floatPoint(time.Now().UnixMilli(), v)},
		}})
	}
	wantOwn := func(want bool) {
		t.Helper()
		await(t, fmt.Sprint("self-monitoring to be ", want), time.Minute, func() error {
			data, err := n.call("query", url.Values{"query": {"up"}})
			if err == nil && strings.Contains(string(data), n.address) != want {
				err = fmt.Errorf("up is %s", data)
			}
			return err
		})
	}
	wantOwn(true)
	scrape("herringbone", "another-node", id+1)
	scrape("another-job", n.address, id)
	scrape("herringbone", n.address, id)
	wantOwn(false)
	scrape("herringbone", n.address, math.Float64frombits(value.StaleNaN))
	wantOwn(true)
}
