package notify

import (
	"context"
	"fmt"
	"io"
	"log/slog"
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

	"herringbone/internal/instrument"
	"herringbone/storage/series"
)

// queueCapacity is the number of alerts that can wait for each Alertmanager, as in Prometheus.
const queueCapacity = 10_000

// Notifier delivers alerts to named sets of Alertmanagers. The default set has an empty name.
type Notifier struct {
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

// New returns a Notifier without Alertmanagers.
func New(reg prometheus.Registerer, log *slog.Logger) *Notifier {
	f := instrument.New(reg, "herringbone_rules_")
	n := &Notifier{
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

func (n *Notifier) newDestination() (*destination, error) {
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

// Configure replaces the sets of Alertmanagers.
func (n *Notifier) Configure(wanted map[string]config.AlertingConfig, external labels.Labels) error {
	n.mu.Lock()
	defer n.mu.Unlock()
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
		if err := n.destinations[name].configure(c, external); err != nil {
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

func (d *destination) configure(alerting config.AlertingConfig, external labels.Labels) error {
	err := d.sender.ApplyConfig(&config.Config{
		GlobalConfig:   config.GlobalConfig{ExternalLabels: external, MetricNameValidationScheme: model.UTF8Validation},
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

// Run discovers Alertmanagers and delivers alerts until ctx ends.
func (n *Notifier) Run(ctx context.Context) {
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
func (n *Notifier) destination(name string) *destination {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.destinations[name]
}

// Alertmanagers returns the discovered members of a set.
func (n *Notifier) Alertmanagers(name string) (active, dropped []*url.URL) {
	if d := n.destination(name); d != nil {
		return d.sender.Alertmanagers(), d.sender.DroppedAlertmanagers()
	}
	return nil, nil
}

// Has reports whether a set is configured.
func (n *Notifier) Has(name string) bool { return n.destination(name) != nil }

// Sender returns nil if a set has no Alertmanager.
func (n *Notifier) Sender(name string) promrules.Sender {
	if d := n.destination(name); d != nil && len(d.sender.Alertmanagers()) > 0 {
		return d.sender
	}
	return nil
}

// send retries a batch until ctx ends, which happens after the Alertmanager's timeout, or its destination stops running.
func (n *Notifier) send(ctx, running context.Context, client *http.Client, req *http.Request) (*http.Response, error) {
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
