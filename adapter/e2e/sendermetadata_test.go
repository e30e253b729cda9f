package e2e

import (
	"fmt"
	"os"
	"testing"
	"time"

	"herringbone/internal/tier"
)

// TestMetadataBesideTwo: Prometheus 3.17 sends no types and help texts by remote-write 2.0, so the
// documents have a second entry, by 1.0, that sends nothing else.
func TestMetadataBesideTwo(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newNode(t, "")
	n.startReady()
	p, config := newPrometheus(t, "prometheus", "")
	text := fmt.Sprintf(`
global: {scrape_interval: 1s}
scrape_configs:
  - job_name: prometheus
    static_configs: [{targets: [%q]}]
remote_write:
  - url: %[2]s
    protobuf_message: io.prometheus.write.v2.Request
    queue_config: {batch_send_deadline: 200ms}
  - url: %[2]s
    name: metadata
    write_relabel_configs: [{action: drop}]
    metadata_config: {send_interval: 1s}
`, p.address, n.url("/api/v1/write"))
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	p.startReady()
	want := description{"gauge", "Number of goroutines that currently exist.", ""}
	await(t, "samples, and what they are", time.Minute, func() error {
		got, err := n.metadata()
		if err != nil {
			return err
		}
		found, err := n.query(`go_goroutines[1m]`, time.Now())
		if err != nil {
			return err
		}
		if len(found) != 1 || len(got["go_goroutines"]) != 1 || got["go_goroutines"][0] != want {
			return fmt.Errorf("%d series, described as %q", len(found), got["go_goroutines"])
		}
		return nil
	})
	sent, err := p.query(`prometheus_remote_storage_samples_total{remote_name="metadata"}[1m]`, time.Now())
	if err != nil || len(sent) != 1 {
		t.Fatalf("%v, %v", sent, err)
	}
	for _, points := range sent {
		if last := points[len(points)-1]; last[1] != "0" {
			t.Errorf("the entry for metadata sent %s samples", last[1])
		}
	}
	p.process.stop()
	n.process.stop()
}
