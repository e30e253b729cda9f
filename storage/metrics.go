package storage

import (
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/instrument"
	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

type metrics struct {
	samples, histograms, exemplars prometheus.Counter
	writerReadFailures             prometheus.Counter
	rejected                       *prometheus.CounterVec
	appendSeconds                  prometheus.Histogram
	appendFailures                 prometheus.Counter
	ofTenant                       *prometheus.CounterVec

	flushes, flushFailures    prometheus.Counter
	flushedSamples, flushedBy prometheus.Counter
	flushSeconds              prometheus.Histogram

	deletes, deletedRows prometheus.Counter

	held       prometheus.Counter
	logRefused prometheus.Counter

	newSeriesRejected prometheus.Counter

	corruptReads prometheus.Counter

	spread *spreadMetrics

	wal                             *wal.Metrics
	walTorn, walDamaged, walOrphans prometheus.Counter
}

func newMetrics(reg prometheus.Registerer) *metrics {
	f := instrument.New(reg, "herringbone_storage_")
	seconds := func(start float64) []float64 { return prometheus.ExponentialBuckets(start, 2, 14) }
	return &metrics{
		samples:            f.Counter("samples_appended_total", "Total number of float samples durably stored."),
		histograms:         f.Counter("histograms_appended_total", "Total number of native histogram samples durably stored."),
		exemplars:          f.Counter("exemplars_appended_total", "Total number of exemplars durably stored."),
		writerReadFailures: f.Counter("writer_read_failures_total", "Total number of writes of OTLP senders without an ID whose series could not be compared with the stored samples."),
		rejected:           f.CounterVec("rejected_total", "Total number of samples rejected by the storage engine, by reason.", "reason"),
		appendSeconds:      f.Histogram("append_duration_seconds", "Duration of appends, including the WAL sync.", seconds(0.0005)),
		appendFailures:     f.Counter("append_failures_total", "Total number of failed appends."),
		ofTenant:           instrument.New(reg, "herringbone_tenant_").CounterVec("appended_samples_total", "Total number of samples durably appended per tenant, including native histograms and samples overwritten within their own request.", "tenant"),
		flushes:            f.Counter("flushes_total", "Total number of successful flushes."),
		flushFailures:      f.Counter("flush_failures_total", "Total number of failed flushes. Failed flushes are retried."),
		flushedSamples:     f.Counter("flushed_samples_total", "Total number of samples written to level 0 files."),
		flushedBy:          f.Counter("flushed_bytes_total", "Total bytes written to level 0 files."),
		flushSeconds:       f.Histogram("flush_duration_seconds", "Duration of flushes.", seconds(0.01)),
		deletes:            f.Counter("deletes_total", "Total number of delete requests committed."),
		deletedRows:        f.Counter("deleted_rows_total", "Total number of rows in files that delete requests marked as deleted."),
		held:               f.Counter("flush_held_seconds_total", "Total time that flushes waited for compaction to catch up. Writes can be delayed during this time."),
		logRefused:         f.Counter("log_full_refusals_total", "Total number of writes rejected while flushes were failing, because the WAL reached storage.max_log or the remaining disk space was needed for flushing."),
		newSeriesRejected:  f.Counter("new_series_refused_samples_total", "Total number of samples rejected because storage.memory had no room for new series. Clients retry these samples."),
		corruptReads:       f.Counter("corrupt_reads_total", "Total number of reads by queries that failed because a data file is corrupt or missing."),
		spread:             newSpreadMetrics(f),
		wal:                wal.NewMetrics(reg),
		walTorn:            f.Counter("wal_torn_total", "Total number of torn writes truncated from the end of the WAL at startup."),
		walDamaged:         f.Counter("wal_damaged_records_total", "Total number of corrupt WAL records skipped at startup."),
		walOrphans:         f.Counter("wal_orphan_samples_total", "Total number of samples lost because their series was defined in a corrupt WAL record."),
	}
}

// measure registers the metrics whose values are asked for at each scrape.
func (s *Store) measure(reg prometheus.Registerer) {
	f := instrument.New(reg, "herringbone_storage_")
	f.GaugeFunc("memory_bytes", "Estimated memory used by samples and series that are unflushed or being flushed.", func() float64 { return float64(s.MemoryBytes()) })
	f.GaugeFunc("memory_series", "Number of series in the current generation (the in-memory write buffer).", func() float64 { return float64(s.activeSeries()) })
	f.GaugeFunc("known_series", "Number of active series: those written to within storage.series_idle or not yet flushed.", func() float64 { return float64(s.known.Len()) })
	f.GaugeFunc("known_series_bytes", "Estimated memory used by the labels and label index of active series.", func() float64 { return float64(s.known.Bytes()) })
	f.GaugeFunc("known_series_limit_bytes", "Memory limit for active series, derived from storage.memory. At this limit, samples of new series are rejected.", func() float64 { return float64(s.tuned().maxSeriesBytes()) })
	f.CounterFunc("series_created_total", "Total number of series created in memory.", func() float64 { return float64(s.known.Created()) })
	f.CounterFunc("series_removed_total", "Total number of idle series removed from memory.", func() float64 { return float64(s.known.Removed()) })
	f.GaugeFunc("generation_limit_bytes", "Size of the in-memory write buffer that triggers a flush.", func() float64 { return float64(s.generationLimit()) })
	f.GaugeFunc("log_flush_threshold_bytes", "Size of the write buffer's WAL that triggers a flush, even if the buffer is not full.", func() float64 { return float64(s.segmentLimit()) })
	f.GaugeFunc("memory_pressure", "Memory needed to buffer a few samples per active series, as a ratio of the write buffer size limit. Above 1, flushes happen early and produce small files.", func() float64 { return s.pressure() })
	f.GaugeFunc("log_bytes", "Size of the WAL.", func() float64 { return float64(s.logBytes()) })
	f.GaugeFunc("log_limit_bytes", "Maximum WAL size (storage.max_log). Writes are rejected if the WAL reaches this size while flushes are failing.", func() float64 { return float64(s.tuned().MaxLogBytes) })
	f.GaugeFunc("file_bytes", "Total size of the live files of the whole store. Every node reports the same files.", func() float64 { return float64(s.tenants.totalBytes()) })
	f.GaugeFunc("page_cache_bytes", "Memory used by the cache of decoded pages (storage.page_cache).", func() float64 { return float64(s.files.PageBytes()) })
	f.GaugeFunc("index_cache_bytes", "Estimated memory used by the cache of series indexes (storage.index_cache).", func() float64 { _, n := s.files.Stats(); return float64(n) })
	f.GaugeFunc("level0_files", "Highest number of uncompacted level 0 files in any partition.", func() float64 { return float64(s.catalog.Snapshot().MostFlushed()) })
}

func (s *Store) activeSeries() (n int) {
	s.mu.RLock()
	g := s.active
	s.mu.RUnlock()
	if g == nil {
		return 0
	}
	for _, m := range g.Tenants() {
		n += len(m.All())
	}
	return n
}

func (m *metrics) flushed(files []manifest.File, d time.Duration) {
	m.flushes.Inc()
	m.flushSeconds.Observe(d.Seconds())
	for _, f := range files {
		m.flushedBy.Add(float64(f.Size))
		if f.Kind == manifest.Samples {
			m.flushedSamples.Add(float64(f.Rows))
		}
	}
}

func (m *metrics) appended(t series.Tenant, w series.Written, d time.Duration) {
	if n := w.Samples + w.Histograms; n > 0 { // A tenant name that stores nothing must not create a series.
		m.ofTenant.WithLabelValues(string(t)).Add(float64(n))
	}
	m.samples.Add(float64(w.Samples))
	m.histograms.Add(float64(w.Histograms))
	m.exemplars.Add(float64(w.Exemplars))
	for _, r := range w.Rejected {
		if r.Reason != series.ReasonMultipleWriters {
			m.rejected.WithLabelValues(string(r.Reason)).Add(float64(r.Count))
		}
	}
	m.appendSeconds.Observe(d.Seconds())
}

// spread says over how many days the samples of a flush are spread.
type spread struct {
	days  int          // In all.
	most  int          // Of one series …
	which *head.Chunks // … this one.
}

func (s *spread) see(ms *head.Chunks, days int) {
	if days > s.most {
		s.most, s.which = days, ms
	}
}

const (
	// manyDays in one flush are a backfill, or a sender whose clock or unit of time is
	// wrong.
	manyDays = 60
	// warnAgain is the pause between two warnings.
	warnAgain = time.Hour
)

// spreadMetrics tell of flushes with samples of very many days.
type spreadMetrics struct {
	dates   prometheus.Gauge
	flushes prometheus.Counter

	mu      sync.Mutex // Guards what follows.
	warned  time.Time
	unheard int // Flushes with many days since then.
}

func newSpreadMetrics(f instrument.Factory) *spreadMetrics {
	return &spreadMetrics{
		dates:   f.Gauge("flush_dates", "Number of distinct UTC days covered by the samples of the most recently flushed tenant."),
		flushes: f.Counter("scattered_flushes_total", "Total number of flushes in which a tenant's samples covered more than 60 distinct days."),
	}
}

// scattered records over how many days a tenant's samples are spread. It warns if they
// are very many, at most once in warnAgain, and then says how often it was so since the
// last warning.
func (p *spreadMetrics) scattered(log *slog.Logger, now time.Time, t series.Tenant, s spread) {
	p.dates.Set(float64(s.days))
	if s.days <= manyDays {
		return
	}
	p.flushes.Inc()
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.warned.IsZero() && now.Sub(p.warned) < warnAgain {
		p.unheard++
		return
	}
	log.Warn("flushed samples span many days; this indicates a backfill or a client with an incorrect clock",
		"tenant", t, "days", s.days, "series", s.which.Labels().String(), "series_days", s.most, "flushes_since_last_warning", p.unheard)
	p.warned, p.unheard = now, 0
}

// tenantMetrics tells what each tenant has: series that are known, and files.
type tenantMetrics struct {
	known    func() map[series.Tenant]int
	snapshot func() *manifest.Snapshot

	series, files, bytes, rows *prometheus.Desc

	mu   sync.Mutex // Guards what follows.
	of   *manifest.Snapshot
	sums map[series.Tenant]tenantFiles // Those of the snapshot.
}

// tenantFiles is what the files of a tenant come to.
type tenantFiles struct{ files, bytes, rows int64 }

func newTenantMetrics(known func() map[series.Tenant]int, snapshot func() *manifest.Snapshot) *tenantMetrics {
	return &tenantMetrics{
		known: known, snapshot: snapshot,
		series: prometheus.NewDesc("herringbone_tenant_known_series", "Number of active series per tenant on this node: those written to within storage.series_idle or not yet flushed.", []string{"tenant"}, nil),
		files:  prometheus.NewDesc("herringbone_tenant_files", "Number of live files per tenant.", []string{"tenant"}, nil),
		bytes:  prometheus.NewDesc("herringbone_tenant_file_bytes", "Total size of live files per tenant.", []string{"tenant"}, nil),
		rows:   prometheus.NewDesc("herringbone_tenant_file_rows", "Number of rows in live files per tenant. Duplicate samples are counted until their files are compacted.", []string{"tenant"}, nil),
	}
}

// Describe implements prometheus.Collector.
func (m *tenantMetrics) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{m.series, m.files, m.bytes, m.rows} {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (m *tenantMetrics) Collect(out chan<- prometheus.Metric) {
	tell := func(d *prometheus.Desc, n int64, t series.Tenant) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(n), string(t))
	}
	for t, n := range m.known() {
		tell(m.series, int64(n), t)
	}
	for t, sum := range m.ofFiles() {
		tell(m.files, sum.files, t)
		tell(m.bytes, sum.bytes, t)
		tell(m.rows, sum.rows, t)
	}
}

func (m *tenantMetrics) totalBytes() (bytes int64) {
	for _, sum := range m.ofFiles() {
		bytes += sum.bytes
	}
	return bytes
}

// ofFiles looks at all files once a commit, and not once a scrape. The result is not changed.
func (m *tenantMetrics) ofFiles() map[series.Tenant]tenantFiles {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.snapshot()
	if m.of == now {
		return m.sums
	}
	sums := map[series.Tenant]tenantFiles{}
	for f := range now.All() {
		s := sums[f.Tenant]
		sums[f.Tenant] = tenantFiles{files: s.files + 1, bytes: s.bytes + f.Size, rows: s.rows + f.Rows}
	}
	m.of, m.sums = now, sums
	return sums
}
