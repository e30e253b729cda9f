package remote

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/storage/instrument"
	"herringbone/storage/series"
)

const writeMetricsPrefix = "herringbone_remote_write_"

// metrics are the handler's: they describe requests.
type metrics struct {
	requests         *prometheus.CounterVec // version, code
	duration         *prometheus.HistogramVec
	bodyBytes        prometheus.Counter
	decodedBytes     prometheus.Counter
	inFlightRequests prometheus.Gauge
	inFlightBytes    prometheus.Gauge
}

func newMetrics(reg prometheus.Registerer) *metrics {
	f := instrument.New(reg, writeMetricsPrefix)
	return &metrics{
		requests:         f.CounterVec("requests_total", "Write requests, by protocol and HTTP status.", "version", "code"),
		duration:         f.HistogramVec("request_duration_seconds", "Duration of write requests, from the request headers to the response.", prometheus.ExponentialBuckets(0.0005, 2, 16), "version"),
		bodyBytes:        f.Counter("body_bytes_total", "Size of request bodies as received."),
		decodedBytes:     f.Counter("decoded_bytes_total", "Size of request bodies after decompression."),
		inFlightRequests: f.Gauge("in_flight_requests", "Write requests currently being decoded or stored."),
		inFlightBytes:    f.Gauge("in_flight_bytes", "Memory reserved for write requests in progress."),
	}
}

func (m *metrics) observe(protocol string, status int, took time.Duration) {
	m.requests.WithLabelValues(protocol, strconv.Itoa(status)).Inc()
	m.duration.WithLabelValues(protocol).Observe(took.Seconds())
}

// pipelineMetrics describe what happened to samples. Each sample of a completed write is in exactly one counter.
type pipelineMetrics struct {
	samples, histograms, exemplars prometheus.Counter
	overwritten                    prometheus.Counter
	deduplicated                   prometheus.Counter
	dropped                        prometheus.Counter
	rejected                       *prometheus.CounterVec // reason

	merged prometheus.Counter // Series, not samples.
}

func newPipelineMetrics(reg prometheus.Registerer, relabelCacheBytes func() float64) *pipelineMetrics {
	f, relabel := instrument.New(reg, writeMetricsPrefix), instrument.New(reg, "herringbone_relabel_")
	written := f.CounterVec("written_samples_total", "Samples stored, by type.", "type")
	m := &pipelineMetrics{
		samples: written.WithLabelValues("float"), histograms: written.WithLabelValues("histogram"), exemplars: written.WithLabelValues("exemplar"),
		overwritten:  f.Counter("overwritten_samples_total", "Samples replaced by another sample with the same series and timestamp in the same request."),
		deduplicated: f.Counter("deduplicated_samples_total", "Samples dropped because another replica of the same HA cluster is elected."),
		rejected:     f.CounterVec("rejected_samples_total", "Samples, histograms and exemplars rejected, by reason.", "reason"),
		dropped:      relabel.Counter("dropped_samples_total", "Samples and histograms dropped by receive_relabel_configs."),
		merged:       relabel.Counter("merged_series_total", "Series that receive_relabel_configs gave the same labels as another series."),
	}
	relabel.GaugeFunc("cache_bytes", "Memory used by the cache of relabelling results.", relabelCacheBytes)
	for _, r := range series.Reasons {
		m.rejected.WithLabelValues(string(r)) // Start at 0, so that rate() sees the first rejection.
	}
	return m
}

func (m *pipelineMetrics) observe(w *series.Written) {
	m.samples.Add(float64(w.Samples))
	m.histograms.Add(float64(w.Histograms))
	m.exemplars.Add(float64(w.Exemplars))
	m.overwritten.Add(float64(w.Overwritten.Samples + w.Overwritten.Histograms))
	m.deduplicated.Add(float64(w.Deduplicated.Samples + w.Deduplicated.Histograms))
	m.dropped.Add(float64(w.Dropped.Samples + w.Dropped.Histograms))
	for _, r := range w.Rejected {
		m.rejected.WithLabelValues(string(r.Reason)).Add(float64(r.Count))
	}
}
