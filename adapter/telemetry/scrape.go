package telemetry

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/internal/instrument"
	"herringbone/internal/work"
	"herringbone/storage/series"
)

// This file scrapes a node's own metrics into the node itself, so that
// there is something to query seconds after the first start.
//
// Monitor.Run gathers at once and then every interval, and appends what it found
// as one batch (scrape.go), with types and helps as metadata and with markers of
// staleness for series that went away. Monitor.Finish writes such markers for all
// of them when the node stops.

// ScrapeOptions say what is scraped and where to. All but Metrics are the caller's.
type ScrapeOptions struct {
	Gatherer prometheus.Gatherer
	Sink     series.Sink
	Source   series.Source // Searched for a scraped copy of the metrics. It may be nil.
	ID       uint32        // Identifies this node in such a copy.
	Instance string        // The value of the label instance.
	Interval time.Duration
	Logger   *slog.Logger
	Metrics  *Metrics
}

// Monitor writes the node's own metrics into its own store, so that there
// is something to query seconds after the first start. Run and Finish are called
// one after the other.
type Monitor struct {
	ScrapeOptions

	last      map[string]bool // Keys of the series that the last stored scrape had.
	described map[string]bool // Metrics whose metadata is stored.
	paused    bool            // See update.
}

// NewScraper returns one that has scraped nothing yet.
func NewScraper(o ScrapeOptions) *Monitor {
	o.Metrics.id.Set(float64(o.ID))
	return &Monitor{ScrapeOptions: o}
}

// Run scrapes at once and then every interval, until ctx ends. A scrape that
// cannot be stored is logged and counted, and the next one comes on time.
func (m *Monitor) Run(ctx context.Context) error {
	tick := time.NewTicker(m.Interval)
	defer tick.Stop()
	tries := work.Retry{What: "self-monitoring", Log: m.Logger}
	for first := true; ; first = false {
		err := m.update(ctx, time.Now())
		switch {
		case err == nil:
			tries.Succeeded()
		case first && errors.Is(err, series.ErrNotReady): // A replica has not connected to its shard yet.
		case ctx.Err() == nil:
			m.Metrics.failures.Inc()
			tries.Failed(err) // The interval is pause enough.
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// scrape gathers once and stores what it found.
func (m *Monitor) scrape(ctx context.Context, at time.Time) error {
	m.Metrics.scrapes.Inc()
	families, err := m.Gatherer.Gather()
	if err != nil {
		return fmt.Errorf("self-monitoring: gather metrics: %w", err)
	}
	s := newScrape(m.Instance, at.UnixMilli())
	s.addFamilies(families, m.described)
	s.addUp()
	now := s.end(m.last)
	if err := m.store(ctx, s); err != nil {
		return err
	}
	m.Logger.Debug("self-monitoring scrape completed", "samples", len(s.batch.Samples))
	m.last = now
	if m.described == nil {
		m.described = make(map[string]bool)
	}
	for _, d := range s.batch.Metadata {
		m.described[d.Metric] = true
	}
	return nil
}

// Finish writes staleness markers for all series of the last scrape, so that
// queries do not show a stopped node for the length of the look-back.
func (m *Monitor) Finish(ctx context.Context, at time.Time) error {
	s := newScrape(m.Instance, at.UnixMilli())
	s.end(m.last)
	if len(s.batch.Entries) == 0 {
		return nil
	}
	if err := m.store(ctx, s); err != nil {
		return err
	}
	m.last = nil
	return nil
}

func (m *Monitor) store(ctx context.Context, s *scrape) error {
	w, err := m.Sink.Append(ctx, series.DefaultTenant, &s.batch)
	if err != nil {
		return fmt.Errorf("self-monitoring: store metrics: %w", err)
	}
	for _, r := range w.Rejected {
		m.Logger.Warn("self-monitoring samples were rejected", "reason", r.Reason, "count", r.Count, "example", r.Example)
	}
	return nil
}

// scrape turns gathered metrics into the batch that a Prometheus which scraped
// them would send: the same names, the target's labels job and instance, and a
// metric's own labels of these names moved to exported_….
type scrape struct {
	target []dtoLabel // job and instance.
	t      int64      // Milliseconds, of every sample.
	batch  series.Batch
}

type dtoLabel struct{ name, value string }

func newScrape(instance string, t int64) *scrape {
	return &scrape{
		target: []dtoLabel{{"instance", instance}, {"job", ownJob}},
		t:      t,
		batch:  series.Batch{Origin: series.OriginSelf},
	}
}

// addFamilies adds every metric of fs. known holds the metrics whose metadata
// has been sent.
func (s *scrape) addFamilies(fs []*dto.MetricFamily, known map[string]bool) {
	for _, f := range fs {
		if f.GetName() == idMetric {
			continue
		}
		if !known[f.GetName()] {
			s.batch.Metadata = append(s.batch.Metadata, series.Metadata{
				Metric: f.GetName(), Type: metricType(f.GetType()), Help: f.GetHelp(), Unit: f.GetUnit(),
			})
		}
		for _, m := range f.GetMetric() {
			s.addMetric(f.GetName(), m)
		}
	}
}

func metricType(t dto.MetricType) string {
	switch t {
	case dto.MetricType_COUNTER:
		return "counter"
	case dto.MetricType_GAUGE:
		return "gauge"
	case dto.MetricType_SUMMARY:
		return "summary"
	case dto.MetricType_HISTOGRAM:
		return "histogram"
	case dto.MetricType_GAUGE_HISTOGRAM:
		return "gaugehistogram"
	default:
		return "unknown"
	}
}

func (s *scrape) addMetric(name string, m *dto.Metric) {
	switch {
	case m.Counter != nil:
		s.add(name, m, m.Counter.GetValue(), startMillis(m.Counter.GetCreatedTimestamp()))
	case m.Gauge != nil:
		s.add(name, m, m.Gauge.GetValue(), 0)
	case m.Untyped != nil:
		s.add(name, m, m.Untyped.GetValue(), 0)
	case m.Summary != nil:
		s.addSummary(name, m)
	case m.Histogram != nil:
		s.addHistogram(name, m)
	}
}

func (s *scrape) addSummary(name string, m *dto.Metric) {
	sum, start := m.Summary, startMillis(m.Summary.GetCreatedTimestamp())
	for _, q := range sum.GetQuantile() {
		s.add(name, m, q.GetValue(), 0, dtoLabel{"quantile", labels.FormatOpenMetricsFloat(q.GetQuantile())})
	}
	s.add(name+"_sum", m, sum.GetSampleSum(), start)
	s.add(name+"_count", m, float64(sum.GetSampleCount()), start)
}

func (s *scrape) addHistogram(name string, m *dto.Metric) {
	h, start := m.Histogram, startMillis(m.Histogram.GetCreatedTimestamp())
	infinite := false
	for _, b := range h.GetBucket() {
		infinite = infinite || math.IsInf(b.GetUpperBound(), 1)
		s.add(name+"_bucket", m, float64(b.GetCumulativeCount()), start,
			dtoLabel{labels.BucketLabel, labels.FormatOpenMetricsFloat(b.GetUpperBound())})
	}
	if !infinite {
		s.add(name+"_bucket", m, float64(h.GetSampleCount()), start, dtoLabel{labels.BucketLabel, "+Inf"})
	}
	s.add(name+"_sum", m, h.GetSampleSum(), start)
	s.add(name+"_count", m, float64(h.GetSampleCount()), start)
}

// add appends one sample of the series that m's labels, the target's labels and
// extra name.
func (s *scrape) add(name string, m *dto.Metric, v float64, start int64, extra ...dtoLabel) {
	key := series.AppendKeyLabel(nil, model.MetricNameLabel, name)
	for _, l := range s.target {
		key = series.AppendKeyLabel(key, l.name, l.value)
	}
	for _, l := range m.GetLabel() {
		label := l.GetName()
		if label == "job" || label == "instance" {
			label = "exported_" + label
		}
		key = series.AppendKeyLabel(key, label, l.GetValue())
	}
	for _, l := range extra {
		key = series.AppendKeyLabel(key, l.name, l.value)
	}
	if math.IsNaN(v) {
		v = math.Float64frombits(value.NormalNaN)
	}
	s.addKey(key, v, start)
}

func (s *scrape) addKey(key []byte, v float64, start int64) {
	s.batch.Entries = append(s.batch.Entries, series.Entry{Key: key, Samples: 1})
	s.batch.Samples = append(s.batch.Samples, series.Sample{T: s.t, V: v, Start: start})
}

// addUp adds what a scraper says of a target that answered.
func (s *scrape) addUp() { s.add("up", nil, 1, 0) }

// end adds a staleness marker for every series of before that this scrape does
// not have, and returns the set of those it has.
func (s *scrape) end(before map[string]bool) map[string]bool {
	now := make(map[string]bool, len(s.batch.Entries))
	for _, e := range s.batch.Entries {
		now[string(e.Key)] = true
	}
	for key := range before {
		if !now[key] {
			s.addKey([]byte(key), math.Float64frombits(value.StaleNaN), 0)
		}
	}
	return now
}

type timestamp interface{ AsTime() time.Time }

// startMillis is 0 for a metric that does not know when it began.
func startMillis(t timestamp) int64 {
	ms := t.AsTime().UnixMilli()
	return max(ms, 0)
}

// Metrics count scrapes and failures.
type Metrics struct {
	scrapes  prometheus.Counter
	failures prometheus.Counter
	id       prometheus.Gauge
}

// NewMetrics registers them with reg.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	f := instrument.New(reg, "herringbone_")
	return &Metrics{
		scrapes:  f.Counter("self_scrapes_total", "Total number of self-monitoring scrapes."),
		failures: f.Counter("self_scrape_failures_total", "Total number of self-monitoring scrapes that could not be gathered or stored."),
		id:       f.Gauge("self_monitoring_id", "Number by which the node recognises a scraped copy of its metrics, and pauses self-monitoring. 0 if self-monitoring is disabled."),
	}
}
