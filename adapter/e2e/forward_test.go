package e2e

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
)

// A receiver that has only a URL gets native histograms, and other tenants than the default one only once that is configured.
func TestForwardingDefaults(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	receiver := newNode(t, "tenants: {mode: 'off'}\n")
	receiver.startReady()
	n := newNode(t, fmt.Sprintf("tenants: {mode: header, require_header: false}\nforward: {remote_write: [{url: %q}]}\n", receiver.url("/api/v1/write")))
	n.startReady()
	for _, tenant := range []string{"other", "default"} {
		native := point{t: time.Now().UnixMilli(), h: &histogram.Histogram{Count: 1, ZeroCount: 1}}
		n.withHeader("X-Scope-OrgID", tenant).mustSend(protocolOne, []sent{{labels: labels.FromStrings("__name__", "of_"+tenant), points: []point{native}}})
	}
	awaitMetrics := func(want ...string) {
		t.Helper()
		await(t, "the forwarded samples", time.Minute, func() error {
			names, err := receiver.metricNames()
			names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, "of_") })
			if err == nil && !slices.Equal(names, want) {
				err = fmt.Errorf("the receiver has %q, want %q", names, want)
			}
			return err
		})
	}
	awaitMetrics("of_default")
	if log := n.process.tail(100); !strings.Contains(log, "forward.all_tenants") {
		t.Errorf("the server log does not name the setting:\n%s", log)
	}
	if status := n.mustDo(http.MethodGet, "/api/v1/status/compactor", "", ""); !strings.Contains(status, "forward.all_tenants") {
		t.Errorf("the status does not name the setting: %s", status)
	}
	n.process.stop()
	n.configure(func(text string) string {
		return strings.Replace(text, "forward: {", "forward: {all_tenants: true, ", 1)
	})
	n.startReady()
	awaitMetrics("of_default", "of_other")
}
