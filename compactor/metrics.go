package compactor

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/compactor/merge"
	"herringbone/compactor/plan"
	"herringbone/compactor/scrub"
	"herringbone/internal/instrument"
)

type metrics struct {
	jobs       *prometheus.CounterVec
	jobSeconds *prometheus.HistogramVec
	read       *prometheus.CounterVec
	written    *prometheus.CounterVec
	rows       *prometheus.CounterVec
	paused     prometheus.Counter
	lostRaces  prometheus.Counter
	failures   *prometheus.CounterVec
	refused    *prometheus.CounterVec

	badPartitioning *prometheus.GaugeVec
}

func newMetrics(reg prometheus.Registerer, c FileReader, journal *journal, scrubber *scrub.Scrubber) *metrics {
	f := instrument.New(reg, "herringbone_compactor_")
	f.GaugeFunc("backlog_jobs", "Number of jobs in the latest compaction plan, including those that a quarantined file blocks.", func() float64 { return float64(journal.Backlog().Jobs) })
	f.GaugeFunc("backlog_bytes", "Total input size of the jobs in the latest compaction plan, plus the files that are due but must wait for those jobs.", func() float64 { return float64(journal.Backlog().Bytes) })
	lastSuccess := func(step string) time.Time {
		if step == stepScrub {
			return scrubber.LastSuccess()
		}
		return journal.LastSuccess(step)
	}
	for _, step := range []string{stepCompact, stepExpire, stepCollect, stepOrphans, stepScrub} {
		f.LabeledGaugeFunc("last_success_timestamp_seconds",
			"Unix time at which each step (compaction, retention, garbage collection, orphan scan, scrub) last succeeded, or 0 if it has not succeeded since startup. The time of the last scrub pass survives restarts.",
			prometheus.Labels{"step": step}, func() float64 { return seconds(lastSuccess(step)) })
	}
	if reg != nil {
		reg.MustRegister(&levelsCollector{Catalog: c})
	}
	m := &metrics{
		jobs:       f.CounterVec("jobs_total", "Total number of finished compaction jobs, by kind and result: done, lost_race, damaged_input, stopped or failed.", "kind", "result"),
		jobSeconds: f.HistogramVec("job_duration_seconds", "Duration of successful compaction jobs, including throttling pauses, by kind.", prometheus.ExponentialBuckets(0.01, 4, 10), "kind"),
		read:       f.CounterVec("read_bytes_total", "Total input bytes of successful compaction jobs, by level and row kind.", "level", "rows"),
		written:    f.CounterVec("written_bytes_total", "Total bytes written by compaction jobs, by level and row kind. Divide by herringbone_storage_flushed_bytes_total to get write amplification.", "level", "rows"),
		rows:       f.CounterVec("rows_total", "Total number of rows processed by successful compaction jobs: in, out, duplicate (overwritten by a later write), hidden (removed by a delete request or retention), dropped (replaced by downsampled data) or aggregated (read for downsampling and retained).", "what"),
		paused:     f.Counter("paused_seconds_total", "Total time that successful compaction jobs were paused to yield CPU to requests or to respect compaction.duty and throughput limits."),
		lostRaces:  f.Counter("lost_races_total", "Total number of compaction commits that conflicted with another commit. This is harmless: the work is planned again."),
		failures:   f.CounterVec("failures_total", "Total number of failures in maintenance steps other than compaction jobs.", "step"),
		refused:    f.CounterVec("refused_total", "Total number of times a safety limit stopped a step (expire, collect or orphans) from deleting too much data. Each retention run counts the changes that are held. The server log reports what to do.", "step"),
	}
	m.badPartitioning = f.GaugeVec("bad_partitioning", "1 for each tenant whose partition labels are inefficient, by reason: missing_label or tiny_partitions. The server log has the details.", "tenant", "reason")
	for _, step := range []string{stepExpire, stepCollect, stepOrphans} {
		m.refused.WithLabelValues(step) // From 0 on, so that the first one shows as growth.
	}
	for _, step := range []string{"planning", "retention", "collection", "collection of orphans"} {
		m.failures.WithLabelValues(step)
	}
	return m
}

// ran counts a job that ended.
func (m *metrics) ran(j plan.Job, r merge.Result, result string, took time.Duration) {
	m.jobs.WithLabelValues(string(j.Kind), result).Inc()
	if result != "done" {
		return
	}
	m.jobSeconds.WithLabelValues(string(j.Kind)).Observe(took.Seconds())
	for _, in := range j.Inputs {
		m.read.WithLabelValues(strconv.Itoa(in.Level), string(in.Kind)).Add(float64(in.Size))
	}
	for i := range r.Files {
		m.written.WithLabelValues(strconv.Itoa(r.Files[i].Level), string(r.Files[i].Kind)).Add(float64(r.Files[i].Size))
	}
	m.paused.Add((r.Took - r.Busy).Seconds())
	m.rows.WithLabelValues("in").Add(float64(r.InputRows))
	m.rows.WithLabelValues("out").Add(float64(r.OutputRows))
	m.rows.WithLabelValues("duplicate").Add(float64(r.Duplicates))
	m.rows.WithLabelValues("hidden").Add(float64(r.Hidden))
	m.rows.WithLabelValues("dropped").Add(float64(r.Dropped))
	m.rows.WithLabelValues("aggregated").Add(float64(r.Aggregated))
}

func seconds(t time.Time) float64 {
	if t.IsZero() {
		return 0
	}
	return float64(t.UnixMilli()) / 1000
}
