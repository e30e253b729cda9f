package rules

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/config"
	"github.com/prometheus/prometheus/discovery"
	_ "github.com/prometheus/prometheus/discovery/dns"  // Registers dns_sd_configs.
	_ "github.com/prometheus/prometheus/discovery/file" // Registers file_sd_configs.
	"github.com/prometheus/prometheus/model/labels"
	promnotifier "github.com/prometheus/prometheus/notifier"
	promrules "github.com/prometheus/prometheus/rules"
	"github.com/prometheus/prometheus/util/strutil"

	"herringbone/storage/instrument"
	"herringbone/storage/series"
)

// queueCapacity is the number of alerts that can wait for each Alertmanager, as in Prometheus.
const queueCapacity = 10_000

// notifier is Prometheus' notifier with Alertmanager discovery and retries. Its queues are not drained at shutdown,
// because the next owner of a group sends its firing and recently resolved alerts again.
type notifier struct {
	sender    *promnotifier.Manager
	discovery *discovery.Manager
	stop      context.CancelFunc

	requests, failures prometheus.Counter
}

func newNotifier(reg prometheus.Registerer, log *slog.Logger) (*notifier, error) {
	f := instrument.New(reg, "herringbone_rules_")
	n := &notifier{
		requests: f.Counter("notification_requests_total", "Total number of alert batches that the node attempted to send to an Alertmanager."),
		failures: f.Counter("notification_failures_total", "Total number of batches of alerts that an Alertmanager rejected, or did not receive despite retries."),
	}
	dropped := f.Counter("notifications_dropped_total", "Total number of alerts that were dropped from the queue of an Alertmanager, usually because it was full.")
	log = slog.New(warningsOnly{log.Handler(), dropped})
	n.sender = promnotifier.NewManager(&promnotifier.Options{QueueCapacity: queueCapacity, Do: n.send}, model.UTF8Validation, log)
	f.GaugeFunc("alertmanagers", "Number of Alertmanagers that have been discovered.", func() float64 { return float64(len(n.sender.Alertmanagers())) })
	unexposed := prometheus.NewRegistry()
	metrics, err := discovery.CreateAndRegisterSDMetrics(unexposed)
	if err != nil {
		return nil, fmt.Errorf("set up Alertmanager discovery: %w", err)
	}
	var ctx context.Context
	ctx, n.stop = context.WithCancel(context.Background())
	n.discovery = discovery.NewManager(ctx, log, unexposed, metrics, discovery.Updatert(100*time.Millisecond))
	return n, nil
}

func (n *notifier) configure(s *Settings) error {
	err := n.sender.ApplyConfig(&config.Config{
		GlobalConfig:   config.GlobalConfig{ExternalLabels: s.ExternalLabels, MetricNameValidationScheme: model.UTF8Validation},
		AlertingConfig: s.Alerting,
	})
	if err != nil {
		return series.Errorf(series.ErrInvalid, "alerting: %w", err)
	}
	configs := map[string]discovery.Configs{}
	for name, c := range s.Alerting.AlertmanagerConfigs.ToMap() {
		configs[name] = c.ServiceDiscoveryConfigs
	}
	return n.discovery.ApplyConfig(configs)
}

func (n *notifier) run(ctx context.Context) {
	var loops sync.WaitGroup
	loops.Go(func() { _ = n.discovery.Run() }) // It only returns the error of its context.
	loops.Go(func() { n.sender.Run(n.discovery.SyncCh()) })
	<-ctx.Done()
	n.sender.Stop()
	n.stop()
	loops.Wait()
}

// send retries a batch until ctx ends, which happens after the Alertmanager's timeout.
func (n *notifier) send(ctx context.Context, client *http.Client, req *http.Request) (*http.Response, error) {
	n.requests.Inc()
	for pause := 100 * time.Millisecond; ; pause = min(2*pause, 2*time.Second) {
		attempt := req.Clone(ctx)
		attempt.Body, _ = req.GetBody() // The body is in memory.
		res, err := client.Do(attempt)
		if err == nil && res.StatusCode/100 == 2 {
			return res, nil
		}
		permanent := err == nil && res.StatusCode < http.StatusInternalServerError && res.StatusCode != http.StatusTooManyRequests
		if err == nil {
			reason, _ := io.ReadAll(io.LimitReader(res.Body, 512))
			_ = res.Body.Close()
			err = fmt.Errorf("the Alertmanager returned %s: %s", res.Status, strings.TrimSpace(string(reason)))
		}
		if permanent || !sleep(ctx, pause) {
			n.failures.Inc()
			return nil, err
		}
	}
}

// notify queues alerts, which it may modify. With multi-tenancy it sets the tenant label, so that a tenant cannot raise or
// resolve the alerts of another.
func (r *runner) notify(s *Settings, rule *rule, alerts []*promrules.Alert) {
	if len(alerts) == 0 {
		return
	}
	if r.opts.MultiTenant() {
		for _, a := range alerts {
			a.Labels = withTenant(a.Labels, s.TenantLabel, r.group.Tenant)
		}
	}
	link := s.ExternalURL.String() + strutil.TableLinkForExpression(rule.text)
	promrules.SendAlerts(linkingSender{r.notifier.sender, link}, "")(context.Background(), "", alerts...)
}

// linkingSender makes alerts share their generator URL, which contains the whole expression.
type linkingSender struct {
	next promrules.Sender
	link string
}

// Send implements promrules.Sender.
func (s linkingSender) Send(alerts ...*promnotifier.Alert) {
	for _, a := range alerts {
		a.GeneratorURL = s.link
	}
	s.next.Send(alerts...)
}

// withTenant sets the tenant label. An existing value moves to a label with the prefix exported_, so that alerts stay distinct.
func withTenant(ls labels.Labels, name string, t series.Tenant) labels.Labels {
	b := labels.NewBuilder(ls).Set(name, string(t))
	for ; ls.Has(name); name = model.ExportedLabelPrefix + name {
		b.Set(model.ExportedLabelPrefix+name, ls.Get(name))
	}
	return b.Labels()
}

// warningsOnly drops the routine messages of Prometheus' packages, which would appear even without any rules.
// It also counts the alerts that the notifier reports as dropped. The notifier's own counter includes failed requests, and
// disappears with its Alertmanager.
type warningsOnly struct {
	slog.Handler
	dropped prometheus.Counter
}

func (h warningsOnly) Enabled(_ context.Context, l slog.Level) bool {
	return l >= slog.LevelWarn
}

func (h warningsOnly) WithAttrs(attrs []slog.Attr) slog.Handler {
	return warningsOnly{h.Handler.WithAttrs(attrs), h.dropped}
}

// Handle drops the warning that the notifier logs about each queue at shutdown, if the queue is empty.
func (h warningsOnly) Handle(ctx context.Context, r slog.Record) error {
	for a := range r.Attrs {
		if a.Equal(slog.Int("count", 0)) {
			return nil
		}
		if a.Key == "count" && a.Value.Kind() == slog.KindInt64 && strings.HasSuffix(r.Message, "dropping alerts") {
			h.dropped.Add(float64(a.Value.Int64()))
		}
	}
	if !h.Handler.Enabled(ctx, r.Level) {
		return nil
	}
	return h.Handler.Handle(ctx, r)
}
