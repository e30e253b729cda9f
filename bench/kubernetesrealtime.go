package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/alecthomas/kingpin/v2"
	"golang.org/x/sync/errgroup"

	"herringbone/bench/workload"
	"herringbone/internal/work"
	"herringbone/storage/series"
)

// This file checks that one node sustains a Kubernetes cluster in real time.

const (
	// maxFinalLag is how late the last scrape may be acknowledged.
	maxFinalLag = time.Minute
	// firstDashboard is the first scrape after which there are enough samples for every panel.
	firstDashboard = 4
	// readBackLoads is how often the samples of a few pods are read back.
	readBackLoads = 20
)

func kubernetesRealtimeCommand(app *kingpin.Application) (*kingpin.CmdClause, func(context.Context) error) {
	c := kubernetesClause(app).Command("realtime", "Check that one node keeps up with a large Kubernetes cluster in real time, with dashboards and compaction. Then kill it and read samples back.")
	o := &kubernetesOptions{Realtime: true, Cluster: workload.Cluster{Pods: 50_000, Duration: 90 * time.Minute, Interval: 15 * time.Second}}
	c.Flag("window", "The node's compaction.window. A run of at least three windows fails if none is compacted.").Default("30m").DurationVar(&o.Window)
	c.Flag("storage-memory", "The node's storage.memory, in MiB. With 0, the node uses its default.").Default("0").IntVar(&o.StorageMiB)
	return c, o.flags(c)
}

func (o kubernetesOptions) validateRealtime() error {
	switch {
	case o.Cluster.Scrapes() <= firstDashboard:
		return series.Errorf(series.ErrInvalid, "--duration must be at least %d times --interval", firstDashboard+1)
	case o.Cluster.Duration >= o.Timeout:
		return series.Errorf(series.ErrInvalid, "--timeout must be longer than --duration")
	case o.Window < time.Minute || o.Window%time.Minute != 0 || workload.Day%o.Window != 0:
		return series.Errorf(series.ErrInvalid, "--window is %v, but must be a whole number of minutes that divides 24h", o.Window)
	}
	return nil
}

// realtimeConfig shortens the delays of compaction in proportion to its window. A small cluster also needs a flush per window.
func (o kubernetesOptions) realtimeConfig() string {
	return fmt.Sprintf("compaction: {window: %v, lateness: %[2]v, level0_age: %[2]v, settle: %v}\nstorage: {flush_interval: %v, memory: %dMiB}\n",
		o.Window, o.Window/3, o.Window/6, min(o.Window, time.Hour), o.StorageMiB)
}

func (r *kubernetesRun) measureRealtime(ctx context.Context) error {
	s, queries := r.servers[0], newClusterQueries(r.Cluster)
	w := newWriteRun(s.WriteTarget(), workload.DefaultShape(), r.Cluster.Interval, r.Cluster.Feeds(writeConnections))
	defer w.client.CloseIdleConnections()
	var lags, loads []time.Duration
	scraped := make(chan int, 1)
	g, running := errgroup.WithContext(ctx)
	g.Go(func() (err error) {
		defer close(scraped)
		lags, err = r.scrapeOnTime(running, w, scraped)
		return err
	})
	g.Go(func() error {
		for scrape := range scraped {
			costs, err := r.load(running, queries.liveDashboards(scrape))
			if err != nil {
				return err
			}
			loads = append(loads, costs[0].Wall)
		}
		return nil
	})
	if err := g.Wait(); err != nil {
		return err
	}
	r.addValue("Lag of a scrape, median (s)", workload.Summarise(lags).P50/1000)
	r.addValue("Lag of a scrape, maximum (s)", workload.Summarise(lags).Max/1000)
	r.addValue("Slowest write request (s)", w.slowest().Seconds())
	r.addValue("CPU of the generator (s)", w.own.CPU.Seconds())
	r.addValue("Dashboard loads", float64(len(loads)))
	r.addValue("Dashboard load, median (ms)", workload.Summarise(loads).P50)
	r.addValue("Dashboard load, maximum (ms)", workload.Summarise(loads).Max)
	r.require(w.retries() == 0, "%d write requests failed and were retried", w.retries())
	r.require(lags[len(lags)-1] <= maxFinalLag, "ingestion ended %v behind", lags[len(lags)-1].Round(time.Second))
	if err := errors.Join(r.addNodeCosts(ctx), r.checkCompaction(ctx, s)); err != nil {
		return err
	}
	if err := r.addReplay(ctx, s, s.RestartCost); err != nil {
		return err
	}
	if err := r.addRow("Peak memory of the restart (MB)", 0, peakMegabytes); err != nil {
		return err
	}
	for range readBackLoads {
		if _, err := r.load(ctx, queries.rawSamples()); err != nil {
			return err
		}
	}
	return nil
}

// scrapeOnTime sends each scrape when it is due, and returns how much later each was acknowledged. It offers the
// acknowledged scrapes to the dashboards without waiting for them.
func (r *kubernetesRun) scrapeOnTime(ctx context.Context, w *writeRun, scraped chan<- int) (lags []time.Duration, err error) {
	for scrape := range r.Cluster.Scrapes() {
		due := r.Cluster.Time(scrape)
		if err := work.Sleep(ctx, time.Until(due)); err != nil {
			return nil, err
		}
		if err := w.load(ctx, scrape, scrape+1); err != nil {
			return nil, fmt.Errorf("write scrape %d: %w", scrape+1, err)
		}
		lags = append(lags, time.Since(due))
		if len(lags)%20 == 0 {
			fmt.Fprintf(r.out, "scrape %d of %d: lag %.1fs, peak memory %s MB, %d retries\n", len(lags), r.Cluster.Scrapes(), lags[scrape].Seconds(), megabytes(w.anon), w.retries())
		}
		if scrape >= firstDashboard {
			select {
			case scraped <- scrape:
			default:
			}
		}
	}
	return lags, nil
}

// liveDashboards returns a pod's dashboard and a namespace's CPU panel for the hour up to a scrape.
func (q *clusterQueries) liveDashboards(to int) []checkedQuery {
	from := max(0, to-max(firstDashboard, int(time.Hour/q.Interval)))
	return append(q.panels(q.nextPod((from+to)/2), between(from, to), podDashboard...), q.panels(q.nextNamespace(), between(from, to), cpuPanel("pod"))...)
}

func (r *kubernetesRun) addNodeCosts(ctx context.Context) error {
	return errors.Join(
		r.addRow("CPU (s)", 0, cpuSeconds),
		r.addRow("CPU per sample (µs)", 0, func(i int, s *workload.Server) (float64, error) {
			seconds, err := cpuSeconds(i, s)
			return seconds * 1e6 / float64(r.Cluster.Samples()), err
		}),
		r.addRow("Peak memory (MB)", 0, peakMegabytes),
		r.addMetric(ctx, "Flushes", "herringbone_storage_flushes_total", 1),
		r.addMetric(ctx, "Times that compaction wrote each sample", `herringbone_compactor_rows_total{what="out"}`, float64(r.Cluster.Samples())),
		r.addMetric(ctx, "Live files (MB)", "herringbone_compactor_level_bytes", 1e6),
		r.addMetric(ctx, "Compaction backlog (MB)", "herringbone_compactor_backlog_bytes", 1e6),
	)
}

// checkCompaction requires that the node has compacted a window, if the run was long enough.
func (r *kubernetesRun) checkCompaction(ctx context.Context, s *workload.Server) error {
	written, err := s.Metric(ctx, `herringbone_compactor_written_bytes_total{level="1",rows="samples"}`)
	if err != nil {
		return err
	}
	r.addValue("Written to compacted windows (MB)", written/1e6)
	r.require(written > 0 || r.Cluster.Duration < 3*r.Window, "no window was compacted")
	return nil
}

// require makes the run fail at its end unless ok is true.
func (r *kubernetesRun) require(ok bool, format string, args ...any) {
	if !ok {
		r.mismatches = append(r.mismatches, fmt.Errorf(format, args...))
	}
}
