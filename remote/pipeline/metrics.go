package pipeline

import (
	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/instrument"
	"herringbone/storage/series"
)

// pipelineMetrics describe what happened to samples. Each sample of a completed write is in exactly one counter.
type pipelineMetrics struct {
	samples, histograms, exemplars prometheus.Counter
	overwritten                    prometheus.Counter
	deduplicated                   prometheus.Counter
	dropped                        prometheus.Counter
	skipped                        prometheus.Counter
	rejected                       *prometheus.CounterVec // reason

	merged    prometheus.Counter // Series, not samples.
	failovers prometheus.Counter
}

func newPipelineMetrics(reg prometheus.Registerer, relabelCacheBytes func() float64) *pipelineMetrics {
	f, relabelling := instrument.New(reg, "herringbone_remote_write_"), instrument.New(reg, "herringbone_relabel_")
	written := f.CounterVec("written_samples_total", "Samples stored, by type.", "type")
	m := &pipelineMetrics{
		samples: written.WithLabelValues("float"), histograms: written.WithLabelValues("histogram"), exemplars: written.WithLabelValues("exemplar"),
		overwritten:  f.Counter("overwritten_samples_total", "Samples replaced by another sample with the same series and timestamp in the same request."),
		deduplicated: f.Counter("deduplicated_samples_total", "Samples dropped because another replica of the same HA cluster is elected."),
		skipped:      f.Counter("skipped_samples_total", "Samples of imported TSDB blocks skipped because their series already covers that period."),
		rejected:     f.CounterVec("rejected_samples_total", "Samples, histograms and exemplars rejected, by reason.", "reason"),
		failovers:    f.Counter("ha_failovers_total", "Changes of the elected replica of an HA cluster that this node has seen."),
		dropped:      relabelling.Counter("dropped_samples_total", "Samples and histograms dropped by receive_relabel_configs."),
		merged:       relabelling.Counter("merged_series_total", "Series that receive_relabel_configs gave the same labels as another series."),
	}
	relabelling.GaugeFunc("cache_bytes", "Memory used by the cache of relabelling results.", relabelCacheBytes)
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
	m.skipped.Add(float64(w.Skipped.Samples + w.Skipped.Histograms))
	for _, r := range w.Rejected {
		m.rejected.WithLabelValues(string(r.Reason)).Add(float64(r.Count))
	}
}
