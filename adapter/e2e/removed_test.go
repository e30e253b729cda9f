package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
)

func TestRemovedNodeKeepsForwarding(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	var available, delivered atomic.Bool
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if available.Load() {
			delivered.Store(true)
		} else {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	t.Cleanup(receiver.Close)
	r := prepareReplicas(t, 3, 3)
	n := r.nodes[0]
	n.configure(func(text string) string {
		return text + fmt.Sprintf("forward: {remote_write: [{url: %q}]}\n", receiver.URL)
	})
	r.startAll()
	n.mustSend(protocolTwo, []sent{{labels: labels.FromStrings("__name__", "m"), points: []point{floatPoint(time.Now().UnixMilli(), 1)}}})
	await(t, "the node to leave", time.Minute, func() error { return r.forget(n, 0) })
	await(t, "a warning, and then the delivery", time.Minute, func() error {
		if strings.Contains(n.process.tail(100), "still has samples to forward") {
			available.Store(true)
		}
		if !delivered.Load() {
			return errors.New("nothing was delivered")
		}
		return nil
	})
}
