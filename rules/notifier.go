package rules

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v7"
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

	"herringbone/internal/instrument"
	"herringbone/storage/series"
)

// queueCapacity is the number of alerts that can wait for each Alertmanager, as in Prometheus.
const queueCapacity = 10_000

// notifier delivers alerts to named sets of Alertmanagers. The default set has an empty name.
type notifier struct {
	log   *slog.Logger
	loops sync.WaitGroup

	requests, failures prometheus.Counter

	mu           sync.Mutex
	running      bool
	destinations map[string]*destination
}

// destination is Prometheus' notifier with Alertmanager discovery and retries. Its queues are not drained at shutdown,
// because the next owner of a group sends its firing and recently resolved alerts again.
type destination struct {
	sender    *promnotifier.Manager
	discovery *discovery.Manager
	cancel    context.CancelFunc
}

func newNotifier(reg prometheus.Registerer, log *slog.Logger) *notifier {
	f := instrument.New(reg, "herringbone_rules_")
	n := &notifier{
		destinations: map[string]*destination{},
		requests:     f.Counter("notification_requests_total", "Total number of alert batches that the node attempted to send to an Alertmanager."),
		failures:     f.Counter("notification_failures_total", "Total number of batches of alerts that an Alertmanager rejected, or did not receive despite retries."),
	}
	dropped := f.Counter("notifications_dropped_total", "Total number of alerts that were dropped from the queue of an Alertmanager, usually because it was full.")
	n.log = slog.New(warningsOnly{log.Handler(), dropped})
	f.GaugeFunc("alertmanagers", "Number of Alertmanagers that have been discovered.", func() (total float64) {
		n.mu.Lock()
		defer n.mu.Unlock()
		for _, d := range n.destinations {
			total += float64(len(d.sender.Alertmanagers()))
		}
		return total
	})
	return n
}

func (n *notifier) newDestination() (*destination, error) {
	unexposed := prometheus.NewRegistry()
	metrics, err := discovery.CreateAndRegisterSDMetrics(unexposed)
	if err != nil {
		return nil, fmt.Errorf("set up Alertmanager discovery: %w", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	send := func(batch context.Context, client *http.Client, req *http.Request) (*http.Response, error) {
		return n.send(batch, ctx, client, req)
	}
	return &destination{
		sender:    promnotifier.NewManager(&promnotifier.Options{QueueCapacity: queueCapacity, Do: send}, model.UTF8Validation, n.log),
		discovery: discovery.NewManager(ctx, n.log, unexposed, metrics, discovery.Updatert(100*time.Millisecond)),
		cancel:    cancel,
	}, nil
}

func (n *notifier) configure(s *Settings) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	wanted := map[string]config.AlertingConfig{"": s.Alerting}
	maps.Copy(wanted, s.NamedAlerting)
	for name, c := range wanted {
		if n.destinations[name] == nil {
			d, err := n.newDestination()
			if err != nil {
				return err
			}
			if n.destinations[name] = d; n.running {
				d.start(&n.loops)
			}
		}
		if err := n.destinations[name].configure(s, c); err != nil {
			return err
		}
	}
	for name, d := range n.destinations {
		if _, found := wanted[name]; !found {
			d.stop()
			delete(n.destinations, name)
		}
	}
	return nil
}

func (d *destination) configure(s *Settings, alerting config.AlertingConfig) error {
	err := d.sender.ApplyConfig(&config.Config{
		GlobalConfig:   config.GlobalConfig{ExternalLabels: s.ExternalLabels, MetricNameValidationScheme: model.UTF8Validation},
		AlertingConfig: alerting,
	})
	if err != nil {
		return series.Errorf(series.ErrInvalid, "alerting: %w", err)
	}
	configs := map[string]discovery.Configs{}
	for name, c := range alerting.AlertmanagerConfigs.ToMap() {
		configs[name] = c.ServiceDiscoveryConfigs
	}
	return d.discovery.ApplyConfig(configs)
}

func (d *destination) start(loops *sync.WaitGroup) {
	loops.Go(func() { _ = d.discovery.Run() }) // It only returns the error of its context.
	loops.Go(func() { d.sender.Run(d.discovery.SyncCh()) })
}

func (d *destination) stop() {
	d.sender.Stop()
	d.cancel()
}

func (n *notifier) run(ctx context.Context) {
	n.mu.Lock()
	n.running = true
	for _, d := range n.destinations {
		d.start(&n.loops)
	}
	n.mu.Unlock()
	<-ctx.Done()
	n.mu.Lock()
	n.running = false
	for _, d := range n.destinations {
		d.stop()
	}
	n.mu.Unlock()
	n.loops.Wait()
}

// destination returns nil for an unknown name. The default set is no substitute, because it may belong to someone else.
func (n *notifier) destination(name string) *destination {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.destinations[name]
}

func (n *notifier) alertmanagers(name string) (active, dropped []*url.URL) {
	if d := n.destination(name); d != nil {
		return d.sender.Alertmanagers(), d.sender.DroppedAlertmanagers()
	}
	return nil, nil
}

// HasAlertmanager reports whether a named set of Alertmanagers is configured.
func (m *Manager) HasAlertmanager(name string) bool { return m.notifier.destination(name) != nil }

// sender returns nil if a set has no Alertmanager.
func (n *notifier) sender(name string) promrules.Sender {
	if d := n.destination(name); d != nil && len(d.sender.Alertmanagers()) > 0 {
		return d.sender
	}
	return nil
}

// send retries a batch until ctx ends, which happens after the Alertmanager's timeout, or its destination stops running.
func (n *notifier) send(ctx, running context.Context, client *http.Client, req *http.Request) (*http.Response, error) {
	n.requests.Inc()
	var last error // Retry returns only the context's error after a timeout.
	pauses := &backoff.ExponentialBackOff{InitialInterval: 100 * time.Millisecond, Multiplier: 2, MaxInterval: 2 * time.Second}
	res, err := backoff.Retry(ctx, func() (res *http.Response, _ error) {
		res, last = post(ctx, client, req)
		if running.Err() != nil {
			return res, backoff.Permanent(last)
		}
		return res, last
	}, backoff.WithBackOff(pauses), backoff.WithMaxElapsedTime(0))
	if err != nil {
		n.failures.Inc()
	}
	return res, last
}

// post makes one attempt to send a batch. A rejection is a permanent error.
func post(ctx context.Context, client *http.Client, req *http.Request) (*http.Response, error) {
	attempt := req.Clone(ctx)
	attempt.Body, _ = req.GetBody() // The body is in memory.
	res, err := client.Do(attempt)
	if err != nil || res.StatusCode/100 == 2 {
		return res, err
	}
	reason, _ := io.ReadAll(io.LimitReader(res.Body, 512))
	_ = res.Body.Close()
	err = fmt.Errorf("the Alertmanager returned %s: %s", res.Status, strings.TrimSpace(string(reason)))
	if res.StatusCode < http.StatusInternalServerError && res.StatusCode != http.StatusTooManyRequests {
		return nil, backoff.Permanent(err)
	}
	return nil, err
}

// notify queues alerts, which it may modify. With multi-tenancy it sets the tenant label, so that a tenant cannot raise or
// resolve the alerts of another. The caller holds r.state.
func (r *runner) notify(s *Settings, rule *ruleDefinition, alerts []*promrules.Alert) {
	if len(alerts) == 0 || r.deleted(r.group) {
		return
	}
	name := r.opts.Limits(r.group.Tenant).Alertmanager
	sender := r.senderFor(name)
	if sender == nil {
		if name != "" || len(s.Alerting.AlertmanagerConfigs) > 0 {
			r.warn("alerts are not sent, because no Alertmanager was found", "alertmanager", name)
		}
		return
	}
	if r.opts.MultiTenant() {
		for _, a := range alerts {
			a.Labels = withTenant(a.Labels, s.TenantLabel, r.group.Tenant)
		}
	}
	link := s.ExternalURL.String() + strutil.TableLinkForExpression(rule.text)
	promrules.SendAlerts(linkingSender{sender, link}, "")(context.Background(), "", alerts...)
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
