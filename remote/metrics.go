package remote

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/instrument"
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
