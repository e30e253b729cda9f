package retention

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/instrument"
	"herringbone/storage/manifest"
)

type metrics struct {
	expiredFiles *prometheus.CounterVec
	expiredBytes *prometheus.CounterVec
}

func newMetrics(reg prometheus.Registerer) *metrics {
	f := instrument.New(reg, "herringbone_compactor_")
	return &metrics{
		expiredFiles: f.CounterVec("expired_files_total", "Total number of whole files removed by retention, by row kind.", "rows"),
		expiredBytes: f.CounterVec("expired_bytes_total", "Total size of whole files removed by retention, by row kind.", "rows"),
	}
}

func (m *Manager) registerRetentionMetrics() {
	if m.opts.Registerer != nil {
		m.opts.Registerer.MustRegister(retentionCollector{m})
	}
	f := instrument.New(m.opts.Registerer, "herringbone_compactor_")
	f.GaugeFunc("size_limit_bytes", "Size limit of the store that is in force (storage.retention_size), or 0 if there is none.", func() float64 { return float64(m.StoreSize().LimitBytes) })
	f.GaugeFunc("size_used_bytes", "Size of the live files, the files that await deletion and this node's WAL, or 0 if the store has no size limit.", func() float64 { return float64(m.StoreSize().UsedBytes) })
	f.GaugeFunc("size_limits_exceeded", "Number of size limits, of the store and of tenants, whose usage is above the limit.", func() float64 {
		return float64(len(slices.DeleteFunc(m.sizes.load(), func(r SizeRecord) bool { return r.UsedBytes <= r.LimitBytes })))
	})
}

func (m *metrics) expired(files []*manifest.File) {
	for _, f := range files {
		m.expiredFiles.WithLabelValues(string(f.Kind)).Inc()
		m.expiredBytes.WithLabelValues(string(f.Kind)).Add(float64(f.Size))
	}
}
