package e2e

import (
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"herringbone/internal/tier"
)

// Prometheus keeps the samples that a node without tenants rejects because of their header, and delivers all of them once
// tenants.mode is set.
func TestPrometheusKeepsBacklogOfRejectedTenant(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	for mode, reader := range map[string]string{"header": "team-a", "off": "default"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			n := newNode(t, "")
			n.startReady()
			p, _ := newPrometheus(t, "prometheus", fmt.Sprintf(`
global: {scrape_interval: 200ms}
scrape_configs: [{job_name: demo, static_configs: [{targets: [%q]}]}]
remote_write: [{url: %q, headers: {X-Scope-OrgID: team-a}, queue_config: {batch_send_deadline: 200ms}}]
`, newExporter(t).address, n.url("/api/v1/write")))
			p.startReady()
			retried := regexp.MustCompile(`(?m)^prometheus_remote_storage_samples_retried_total\{.*\} [1-9]`)
			await(t, "a backlog of ten scrapes, and a rejected write", time.Minute, func() error {
				text, err := p.get("/metrics")
				if err != nil || !retried.Match(text) {
					return errors.Join(errors.New("no write was retried"), err)
				}
				if text, err = p.get("/api/v1/query?query=" + url.QueryEscape("count_over_time(up[1h]) >= 10")); !strings.Contains(string(text), `"job":"demo"`) {
					return errors.Join(errors.New("too few scrapes"), err)
				}
				return nil
			})
			until := time.Now()
			if got, err := n.readSamples(0, until.UnixMilli(), everything); err != nil || len(got) > 0 {
				t.Fatalf("the default tenant has %d series: %v", len(got), err)
			}

			n.process.stop()
			replaceFile(t, n.config, "tenants: {mode: "+mode+"}")
			n.startReady()
			await(t, "the whole backlog", time.Minute, func() error {
				const selector = `{__name__=~".+"}[1h]`
				want, err := p.query(selector, until)
				got, nodeErr := n.withHeader("X-Scope-OrgID", reader).query(selector, until)
				if err := errors.Join(err, nodeErr); err != nil {
					return err
				}
				return compareMatrix(got, want, 0)
			})
			p.process.stop()
			n.process.stop()
		})
	}
}
