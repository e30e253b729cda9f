package notify

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/config"
	"github.com/prometheus/prometheus/discovery/targetgroup"
	"github.com/prometheus/prometheus/model/labels"
	promnotifier "github.com/prometheus/prometheus/notifier"
)

// scriptedAlertmanager returns its statuses in order, and then repeats the last one.
type scriptedAlertmanager struct {
	statuses []int
	bodies   []string
}

func (a *scriptedAlertmanager) RoundTrip(req *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(req.Body)
	status := a.statuses[min(len(a.bodies), len(a.statuses)-1)]
	a.bodies = append(a.bodies, string(body))
	return &http.Response{StatusCode: status, Status: http.StatusText(status), Body: io.NopCloser(strings.NewReader("why"))}, err
}

func TestNotifierRetries(t *testing.T) {
	for name, tt := range map[string]struct {
		statuses []int
		stopped  bool
		attempts int
		wantErr  string
	}{
		"temporary failures":    {statuses: []int{503, 429, 200}, attempts: 3},
		"a rejection":           {statuses: []int{400}, attempts: 1, wantErr: "Bad Request: why"},
		"until the timeout":     {statuses: []int{503}, attempts: 9, wantErr: "Service Unavailable: why"},
		"a stopped destination": {statuses: []int{503}, stopped: true, attempts: 1, wantErr: "Service Unavailable: why"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				batch, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				running, stop := context.WithCancel(t.Context())
				defer stop()
				if tt.stopped {
					stop()
				}
				req, err := http.NewRequestWithContext(batch, http.MethodPost, "http://alertmanager.test", strings.NewReader("alerts"))
				if err != nil {
					t.Fatal(err)
				}
				am := &scriptedAlertmanager{statuses: tt.statuses}
				n := New(prometheus.NewRegistry(), slog.New(slog.DiscardHandler))
				_, err = n.send(batch, running, &http.Client{Transport: am}, req)
				if (err == nil) != (tt.wantErr == "") || err != nil && !strings.Contains(err.Error(), tt.wantErr) {
					t.Errorf("got the error %v, want %q", err, tt.wantErr)
				}
				if strings.Join(am.bodies, "") != strings.Repeat("alerts", tt.attempts) {
					t.Errorf("the Alertmanager received %q, want the batch %d times", am.bodies, tt.attempts)
				}
			})
		})
	}
}

func TestDroppedNotificationsAreCounted(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	reg := prometheus.NewRegistry()
	n, err := New(reg, slog.New(slog.DiscardHandler)).newDestination()
	if err != nil {
		t.Fatal(err)
	}
	defer n.stop()
	am := config.DefaultAlertmanagerConfig
	if err := n.sender.ApplyConfig(&config.Config{AlertingConfig: config.AlertingConfig{AlertmanagerConfigs: config.AlertmanagerConfigs{&am}}}); err != nil {
		t.Fatal(err)
	}
	targets := make(chan map[string][]*targetgroup.Group)
	go n.sender.Run(targets)
	targets <- map[string][]*targetgroup.Group{"config-0": {{Targets: []model.LabelSet{{model.AddressLabel: model.LabelValue(server.Listener.Addr().String())}}}}}
	targets <- nil // Received only after the first update has been applied.
	n.sender.Send(slices.Repeat([]*promnotifier.Alert{{Labels: labels.FromStrings("alertname", "A")}}, queueCapacity+7)...)
	families, err := reg.Gather()
	dropped := 0.0
	for _, f := range families {
		if f.GetName() == "herringbone_rules_notifications_dropped_total" {
			dropped = f.GetMetric()[0].GetCounter().GetValue()
		}
	}
	if err != nil || dropped != 7 {
		t.Errorf("%v dropped alerts, %v", dropped, err)
	}
}
