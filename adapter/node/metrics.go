package node

import (
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/collectors/version"
	dto "github.com/prometheus/client_model/go"

	"herringbone/internal/fsys"
	"herringbone/internal/instrument"
)

// metrics are the node's own; the services register theirs.
type metrics struct {
	requests  *prometheus.CounterVec
	durations *prometheus.HistogramVec
	inFlight  prometheus.Gauge
	open      prometheus.Gauge
}

func newMetrics(reg prometheus.Registerer, l *life) *metrics {
	f := instrument.New(reg, "herringbone_")
	f.GaugeFunc("ready", "Whether the node is ready to serve API requests (1) or not (0).", func() float64 {
		if l.now() == phaseReady {
			return 1
		}
		return 0
	})
	return &metrics{
		requests:  f.CounterVec("http_requests_total", "Total number of HTTP requests, by handler and status code.", "handler", "code"),
		durations: f.HistogramVec("http_request_duration_seconds", "HTTP request latency, from reading the request headers to finishing the response.", []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 10, 60, 120}, "handler"),
		inFlight:  f.Gauge("http_requests_in_flight", "Number of HTTP requests currently being served."),
		open:      f.Gauge("web_unauthenticated", "1 if the node listens on a non-loopback address without both TLS and authentication, otherwise 0."),
	}
}

// showConnections exposes what server.Server.Connections says.
func showConnections(reg prometheus.Registerer, connections func() (open int, displaced, refused uint64)) {
	f := instrument.New(reg, "herringbone_http_")
	f.GaugeFunc("connections", "Number of open HTTP connections.", func() float64 {
		open, _, _ := connections()
		return float64(open)
	})
	f.CounterFunc("connections_displaced_total", "Total number of idle connections closed to make room for new ones at the connection limit.", func() float64 {
		_, displaced, _ := connections()
		return float64(displaced)
	})
	f.CounterFunc("connections_refused_total", "Total number of requests rejected with 503 because all connections were busy.", func() float64 {
		_, _, refused := connections()
		return float64(refused)
	})
}

// newRegistry returns a registry with the usual metrics of a Go process.
func newRegistry() *prometheus.Registry {
	reg := prometheus.NewRegistry()
	reg.MustRegister(
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		version.NewCollector("herringbone"),
	)
	return reg
}

// registerDisk exposes how full the disk of the data directory is. The values are NaN
// while there is no such directory.
func registerDisk(reg prometheus.Registerer, dir string) {
	figure := func(of func(free, total int64) int64) func() float64 {
		return func() float64 {
			free, total, err := fsys.Space(dir)
			if err != nil {
				return math.NaN()
			}
			return float64(of(free, total))
		}
	}
	f := instrument.New(reg, "herringbone_disk_")
	f.GaugeFunc("size_bytes", "Size of the filesystem that holds the data directory.", figure(func(_, total int64) int64 { return total }))
	f.GaugeFunc("free_bytes", "Space available to the process on the filesystem that holds the data directory.", figure(func(free, _ int64) int64 { return free }))
}

// registerNoStore exposes the state of the object store for a node that has none, so that rules and
// dashboards find it on every node.
func registerNoStore(reg prometheus.Registerer) {
	instrument.New(reg, "herringbone_object_store_").GaugeFunc("unavailable", "Whether the object store is unavailable. Always 0 on a node that stores its files locally.", func() float64 { return 0 })
}

// gatherer is all metrics of the node: those of its process, and those of the services
// that a reload replaces, each in a registry of its own. Its methods may be called from
// any goroutine.
type gatherer struct {
	process *prometheus.Registry

	mu       sync.Mutex // Guards services.
	services map[string]*prometheus.Registry
}

func newGatherer(process *prometheus.Registry) *gatherer {
	return &gatherer{process: process, services: map[string]*prometheus.Registry{}}
}

// replace shows the metrics of reg instead of those that the service had before.
func (g *gatherer) replace(service string, reg *prometheus.Registry) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.services[service] = reg
}

// misnamed is a metric of Prometheus' engine whose name breaks Prometheus' own rules; the
// summary prometheus_engine_query_duration_seconds says the same.
const misnamed = "prometheus_engine_query_duration_histogram_seconds"

// Gather implements prometheus.Gatherer.
func (g *gatherer) Gather() ([]*dto.MetricFamily, error) {
	all := prometheus.Gatherers{g.process}
	g.mu.Lock()
	for _, name := range slices.Sorted(maps.Keys(g.services)) {
		all = append(all, g.services[name])
	}
	g.mu.Unlock()
	families, err := all.Gather()
	return slices.DeleteFunc(families, func(f *dto.MetricFamily) bool { return f.GetName() == misnamed }), err
}
