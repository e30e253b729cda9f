package e2e

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/integrationtest"
	"herringbone/internal/tier"
)

// TestOperatorGuides runs the "sh guide" blocks of each page in order, applies the retention rules between them, and checks what the page promises.
func TestOperatorGuides(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	integrationtest.Needs(t, "curl")
	n := newNode(t, "{}")
	h := &handbook{runningNode: n, cwd: filepath.Dir(n.dir)}
	h.prepareDirectory(t)
	// The relabelling rule stands for the usual way to rename a label, which removes it from series that have the new name already.
	const config = `
rule_files: ['%s/*.rules.yml']
receive_relabel_configs: [{action: labeldrop, regex: environment}]
`
	configure := func(more string) {
		if err := os.WriteFile(n.config, []byte(fmt.Sprintf(config, h.cwd)+more), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	configure("")
	n.startReady()
	now := time.Now()
	counter := func(end time.Time, first, perMinute float64, pairs ...string) sent {
		s := sent{labels: labels.FromStrings(append([]string{"__name__"}, pairs...)...)}
		for i := range int64(60) {
			s.points = append(s.points, floatPoint(end.UnixMilli()-(59-i)*60_000, first+perMinute*float64(i)))
		}
		return s
	}
	old := now.Add(-35*24*time.Hour + 30*time.Minute)
	n.mustSend(protocolTwo, []sent{
		counter(old, 0, 60, "http_requests_total", "pod", "a"), counter(old, 0, 120, "http_requests_total", "pod", "b"),
		counter(now, 0, 1, "orders_total", "env", "prod"), counter(now, 1, 0, "new_total"),
		counter(now.Add(5*time.Minute), 1, 0, "up", "job", "shop"), counter(now, 0, 1, "latency_bucket", "vmrange", "1.000e+00...1.136e+00"),
	})

	remaining := map[string][]codeBlock{}
	for _, b := range docBlocks(t) {
		if page := filepath.Base(b.file); b.kind == "sh guide" || b.kind == "yaml" && page == "cardinality.md" {
			remaining[page] = append(remaining[page], b)
		}
	}
	// next runs one block for each expected output, and returns what the last one printed.
	next := func(page string, outputs ...string) (out string) {
		t.Helper()
		for _, want := range outputs {
			b := remaining[page][0]
			remaining[page] = remaining[page][1:]
			if b.kind == "yaml" {
				configure(b.text)
				b.text = "curl --fail-with-body -X POST http://" + documented + "/-/reload"
			}
			b.text = "OLDEST=" + old.Add(-time.Hour).UTC().Format(time.RFC3339) + "\n" + b.text
			if out = h.runShell(t, b); !strings.Contains(out, want) {
				t.Fatalf("%v: the output lacks %s:\n%s", b, want, out)
			}
		}
		return out
	}
	panelShows := func(query, want string) {
		t.Helper()
		await(t, query, time.Minute, func() error {
			out, _ := h.command("curl", "-s", "-H", "X-Dashboard-Uid: k8s-pods", "-H", "X-Panel-Id: 7", n.url("/api/v1/query?query="+url.QueryEscape(query)))
			if !strings.Contains(out, want) {
				return fmt.Errorf("got %s, want %s", out, want)
			}
			return nil
		})
	}
	const empty = `"result":[]`

	panelShows("up", `"1"]`)
	next("expensive-queries.md", `"dashboard":"k8s-pods","panel":"7"`, "")
	panelShows("up", "contact the platform team")
	next("expensive-queries.md", "")
	panelShows("up", `"1"]`)

	// The rule and the query evaluate rate() at different times, and its extrapolation can round differently at each, as in Prometheus.
	comparison := next("cardinality.md", "", "", "", `"name":"service:http_requests:rate5m"`)
	ratio := regexp.MustCompile(`"value":\[[\d.]+,"([^"]+)"\]`).FindStringSubmatch(comparison)
	if ratio == nil || !near(ratio[1], "1", 1e-14) {
		t.Fatalf("the ratio of the total to the original is not 1:\n%s", comparison)
	}
	next("cardinality.md", "")
	if _, err := n.do("POST", "/-/flush", "", nil); err != nil {
		t.Fatal(err)
	}
	if _, err := n.do("POST", "/-/expire", "", nil); err != nil {
		t.Fatal(err)
	}
	panelShows("http_requests_total offset 35d", empty)
	panelShows("round(service:http_requests:rate5m offset 35d)", `"3"]`)

	next("renaming.md", "60 samples", "60 samples")
	panelShows(`count_over_time(shop_orders_total{environment="prod",env=""}[1d])`, `"60"]`)
	panelShows(`count_over_time(orders_total{env="prod"}[1d])`, `"60"]`)

	next("victoriametrics-influxdb.md", "totals.rules.yml", `"60"]`, `["latency_bucket"]`)
	panelShows("rate(shop_orders_total[1m])", empty)
	panelShows("increase(new_total[1d])", `"0"]`)
	panelShows("histogram_quantile(0.99, rate(latency_bucket[1h]))", empty)
	panelShows("rate(new_total)", "parse error")

	for _, blocks := range remaining {
		if len(blocks) > 0 {
			t.Errorf("these blocks were not run: %v", blocks)
		}
	}
}
