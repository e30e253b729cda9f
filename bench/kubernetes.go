package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/alecthomas/kingpin/v2"

	"herringbone/bench/workload"
	"herringbone/internal/work"
	"herringbone/storage/series"
)

// This file compares servers on a generated Kubernetes cluster.

type kubernetesOptions struct {
	serverOptions
	Cluster    workload.Cluster
	History    bool
	Realtime   bool          // With neither, the steady-state mode.
	Window     time.Duration // Of compaction, if Realtime.
	MemoryMiB  int           // For each server. 0 leaves their defaults.
	StorageMiB int           // storage.memory, if Realtime. 0 leaves its default.
	Rounds     int
	Settle     time.Duration // From the restart to the first query.
	Root, JSON string
	Timeout    time.Duration
}

func kubernetesHistoryCommand(app *kingpin.Application) (*kingpin.CmdClause, func(context.Context) error) {
	c := kubernetesClause(app).Command("history", "Load days of a Kubernetes cluster with churn, compact, restart, and compare the CPU time of queries.").Default()
	o := &kubernetesOptions{History: true, MemoryMiB: 4096, Cluster: workload.Cluster{Pods: 3000, Duration: 10 * workload.Day, Interval: time.Hour}}
	c.Flag("rounds", "Number of timed loads per query. Each load is for a different pod or namespace.").Default("9").IntVar(&o.Rounds)
	c.Flag("settle", "Minimum time between the restart and the queries. It should include the usage count that starts after a minute.").Default("70s").DurationVar(&o.Settle)
	return c, o.flags(c)
}

func kubernetesSteadyCommand(app *kingpin.Application) (*kingpin.CmdClause, func(context.Context) error) {
	c := kubernetesClause(app).Command("steady", "Ingest the scrapes of a large Kubernetes cluster, and compare CPU time, memory and disk usage, including compaction.")
	o := &kubernetesOptions{Cluster: workload.Cluster{Pods: 10_000, Duration: 30 * time.Minute, Interval: 15 * time.Second}}
	return c, o.flags(c)
}

func kubernetesClause(app *kingpin.Application) *kingpin.CmdClause {
	if c := app.GetCommand("kubernetes"); c != nil {
		return c
	}
	return app.Command("kubernetes", "Compare Herringbone with VictoriaMetrics on a generated Kubernetes cluster, and check every result.")
}

// flags adds the flags of all modes, and returns the function that runs the command.
func (o *kubernetesOptions) flags(c *kingpin.CmdClause) func(context.Context) error {
	k := &o.Cluster
	c.Flag("pods", "Number of running pods, with 100 series each.").Default(fmt.Sprint(k.Pods)).IntVar(&k.Pods)
	c.Flag("duration", "Time range of the samples.").Default(k.Duration.String()).DurationVar(&k.Duration)
	c.Flag("interval", "Interval between scrapes.").Default(k.Interval.String()).DurationVar(&k.Interval)
	c.Flag("seed", "Seed for names, lifetimes and values.").Default("1").Uint64Var(&k.Seed)
	if o.Realtime {
		adapterFlag(c, &o.Adapter)
	} else {
		o.serverOptions.flags(c, false)
		c.Flag("end", "Time of the last scrape, e.g. 2026-01-31T12:00:00Z. Defaults to now.").SetValue(parsedFlag{set: func(text string) (err error) {
			k.End, err = time.Parse(time.RFC3339, text)
			return err
		}})
	}
	c.Flag("memory", "Memory for each server, in MiB. With 0, the servers use their defaults.").Default(fmt.Sprint(o.MemoryMiB)).IntVar(&o.MemoryMiB)
	c.Flag("root", "Directory in which to keep data and logs. By default, they are temporary.").StringVar(&o.Root)
	o.Timeout = 6 * time.Hour
	runFlags(c, &o.Timeout, &o.JSON)
	return func(ctx context.Context) error { return runKubernetes(ctx, *o, os.Stdout) }
}

func (o kubernetesOptions) validate() error {
	if err := o.Cluster.Validate(); err != nil {
		return err
	}
	switch {
	case o.MemoryMiB < 0 || o.StorageMiB < 0:
		return series.Errorf(series.ErrInvalid, "--memory and --storage-memory must not be negative")
	case o.Realtime:
		return o.validateRealtime()
	case o.Cluster.End.After(time.Now()):
		return series.Errorf(series.ErrInvalid, "--end must not be in the future")
	case !o.History:
		return nil
	case o.Cluster.Duration < 2*workload.Day:
		return series.Errorf(series.ErrInvalid, "--duration is %v, but must be at least 48h so that there is a past day to query", o.Cluster.Duration)
	case o.Rounds < 1 || o.Rounds >= len(o.Cluster.Namespaces()):
		return series.Errorf(series.ErrInvalid, "--rounds is %d, but must be at least 1 and less than the number of namespaces (%d: one per 10 pods, at most 50)", o.Rounds, len(o.Cluster.Namespaces()))
	}
	return nil
}

// configurePeer sets the memory of a server, and keeps VictoriaMetrics from rejecting the queries.
func (o kubernetesOptions) configurePeer(p *workload.Peer) {
	if p.Name != victoriaServer {
		if o.MemoryMiB > 0 {
			p.Config += fmt.Sprintf("runtime: {memory_limit: %dMiB}\n", o.MemoryMiB)
		}
		if o.Realtime {
			p.Config += o.realtimeConfig()
		}
		if o.History {
			p.Config += "scrub: {rate: 0B}\n" // It reads all files after a restart, which would count as the cost of queries.
		}
		return
	}
	p.Args = append(p.Args, victoriaLimits...)
	p.Args = append(p.Args, "-search.maxLabelsAPISeries=20000000", "-search.maxLabelsAPIDuration=5m", "-search.maxQueryDuration=5m", "-search.maxQueueDuration=5m",
		"-search.maxSamplesPerQuery=0",
		// By default, it estimates a lookback for each series, and its results for ended pods depend on that estimate.
		fmt.Sprintf("-search.maxLookback=%v", o.Cluster.Spread()))
	if o.MemoryMiB > 0 { // It would use 60% of a container's memory for its caches.
		p.Args = append(p.Args, fmt.Sprintf("-memory.allowedBytes=%dMiB", o.MemoryMiB*6/10))
	}
}

type kubernetesRun struct {
	kubernetesOptions
	serverTable
	client     *http.Client
	out        io.Writer
	mismatches []error // They fail the run after the table is printed.
}

func runKubernetes(ctx context.Context, o kubernetesOptions, out io.Writer) error {
	if o.Cluster.End.IsZero() {
		o.Cluster.End = time.Now().Truncate(o.Cluster.Interval)
	}
	if o.Realtime {
		o.Cluster.End = o.Cluster.End.Add(o.Cluster.Duration.Truncate(o.Cluster.Interval))
	}
	if err := o.validate(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	r := &kubernetesRun{kubernetesOptions: o, out: out, client: workload.NewClient(dashboardConnections, 10*time.Minute)}
	defer r.client.CloseIdleConnections()
	cluster := o.Cluster.String()
	if o.Realtime { // It always starts now.
		cluster, _, _ = strings.Cut(cluster, " --end=")
	}
	fmt.Fprintf(out, "%s\ncluster: %s\n", machine(), cluster)
	o.configure = o.configurePeer
	err := o.withServers(ctx, o.Root, o.Root != "", out, func(servers []*workload.Server) error {
		r.servers = servers
		if o.Realtime {
			return r.measureRealtime(ctx)
		}
		return r.measure(ctx)
	})
	if len(r.rows) == 0 {
		return err
	}
	r.print(out)
	return errors.Join(append(r.mismatches, err, workload.WriteJSON(o.JSON, r.rows))...)
}

func (r *kubernetesRun) measure(ctx context.Context) error {
	retries, err := r.ingest(ctx)
	if err != nil {
		return err
	}
	if s := r.servers[len(r.servers)-1]; !r.History {
		if err := r.addReplay(ctx, s, s.RestartCopy); err != nil {
			return err
		}
	}
	if err := r.addIngestion(ctx, retries); err != nil {
		return err
	}
	queries := newClusterQueries(r.Cluster)
	if r.History {
		if err := r.addHistory(ctx, queries); err != nil {
			return err
		}
	}
	// These checks come last, so that they affect no measurement.
	if _, err := r.load(ctx, queries.rawSamples()); err != nil {
		return err
	}
	return checkSampleCount(ctx, r.servers, r.Cluster.Time(-1), r.Cluster.End, r.Cluster.Samples(), r.out)
}

const (
	writeConnections = 4
	scrapesPerTurn   = 5
)

// ingest sends all scrapes, and returns the number of retried requests for each server. The servers take turns. Scrapes
// arrive faster than in real time, so each turn waits for compaction, which would otherwise fall behind and do less work.
func (r *kubernetesRun) ingest(ctx context.Context) (retries []int, err error) {
	var runs []*writeRun
	for _, s := range r.servers {
		w := newWriteRun(s.WriteTarget(), workload.DefaultShape(), r.Cluster.Interval, r.Cluster.Feeds(writeConnections))
		defer w.client.CloseIdleConnections()
		runs = append(runs, w)
	}
	for from := 0; from < r.Cluster.Scrapes(); from += scrapesPerTurn {
		for i, s := range r.servers {
			if err := runs[i].load(ctx, from, min(from+scrapesPerTurn, r.Cluster.Scrapes())); err != nil {
				return nil, fmt.Errorf("write to %s: %w", s.Peer.Name, err)
			}
			if err := s.Compact(ctx); err != nil {
				return nil, fmt.Errorf("compact %s: %w", s.Peer.Name, err)
			}
		}
	}
	retries = make([]int, len(runs))
	for i, w := range runs {
		retries[i] = w.retries()
	}
	return retries, nil
}

func (r *writeRun) retries() (total int) {
	for _, s := range r.senders {
		for status, n := range s.Statuses {
			if !strings.HasPrefix(status, "2") {
				total += n
			}
		}
	}
	return total
}

// addReplay adds the size of Herringbone's WAL, and the cost of a restart that replays it.
func (r *kubernetesRun) addReplay(ctx context.Context, s *workload.Server, restart func(context.Context) (workload.Cost, error)) error {
	size, err := s.Metric(ctx, "herringbone_storage_log_bytes")
	if err != nil {
		return err
	}
	cost, err := restart(ctx)
	if err != nil {
		return fmt.Errorf("replay the WAL: %w", err)
	}
	r.addValue("WAL after the last scrape (MB)", size/1e6)
	r.addValue("Restart after a crash (s)", cost.Wall.Seconds())
	r.addValue("Restart after a crash (CPU s)", cost.CPU.Seconds())
	return nil
}

// addValue adds a row for the last server, which is Herringbone.
func (r *kubernetesRun) addValue(name string, v float64) {
	r.rows = append(r.rows, tableRow{Name: name, Values: map[string]float64{r.servers[len(r.servers)-1].Peer.Name: v}})
}

// noCompactionDelays makes the compactions due that a node would otherwise start up to a day later.
const noCompactionDelays = "compaction: {level0_age: 0s, settle: 0s, late_age: 0s}\n"

// addIngestion finishes flushes and compactions, and adds the cost of everything since the servers started.
func (r *kubernetesRun) addIngestion(ctx context.Context, retries []int) error {
	cpuTarget, memoryTarget := 0.35, 1.3
	if r.History {
		cpuTarget, memoryTarget = 0, 0
		for _, s := range r.servers {
			if s.Peer.Name == victoriaServer {
				continue
			}
			// Flush first, so that the last flush does not cause another round of compactions.
			if err := errors.Join(s.Flush(ctx), s.Reload(ctx, s.Peer.Config+noCompactionDelays)); err != nil {
				return fmt.Errorf("finish the compaction of %s: %w", s.Peer.Name, err)
			}
		}
	}
	samples := float64(r.Cluster.Samples())
	if err := r.addDiskUse(ctx, "Bytes per sample", 0, r.Cluster.Samples()); err != nil {
		return err
	}
	return errors.Join(
		r.addRow("CPU for ingestion and compaction (s)", cpuTarget, cpuSeconds),
		r.addRow("Peak memory during ingestion (MB)", memoryTarget, peakMegabytes),
		r.addRow("Retried write requests", 0, func(i int, _ *workload.Server) (float64, error) { return float64(retries[i]), nil }),
		r.addMetric(ctx, "Flushes, including the final one", "herringbone_storage_flushes_total", 1),
		r.addMetric(ctx, "Bytes per sample, as flushed", "herringbone_storage_flushed_bytes_total", samples),
		r.addMetric(ctx, "Times that compaction wrote each sample", `herringbone_compactor_rows_total{what="out"}`, samples),
		r.addMetric(ctx, "Files", "herringbone_catalog_files", 1),
	)
}

// addMetric adds a row for a metric that only Herringbone has.
func (r *kubernetesRun) addMetric(ctx context.Context, name, metric string, divisor float64) error {
	err := r.addRow(name, 0, func(_ int, s *workload.Server) (float64, error) {
		v, err := s.Metric(ctx, metric)
		return v / divisor, err
	})
	if err == nil {
		delete(r.rows[len(r.rows)-1].Values, victoriaServer)
	}
	return err
}

// addHistory restarts the servers and adds the mean CPU time of each kind of load. Round 0 is not timed.
func (r *kubernetesRun) addHistory(ctx context.Context, queries *clusterQueries) error {
	for _, s := range r.servers {
		if err := s.Stop(); err != nil {
			return err
		}
		if _, err := s.Restart(ctx); err != nil {
			return err
		}
	}
	if err := r.awaitIdle(ctx); err != nil {
		return err
	}
	for _, w := range queries.workloads() {
		cpu := make([]time.Duration, len(r.servers))
		for round := range r.Rounds + 1 {
			costs, err := r.load(ctx, w.next())
			if err != nil {
				return err
			}
			for i, c := range costs {
				if round > 0 {
					cpu[i] += c.CPU
				}
			}
		}
		if err := r.addRow(w.name+" (CPU ms)", w.target, func(i int, _ *workload.Server) (float64, error) {
			return workload.Millis(cpu[i]) / float64(r.Rounds), nil
		}); err != nil {
			return err
		}
	}
	return r.addRow("Peak memory during the queries (MB)", 0, peakMegabytes)
}

// awaitIdle waits for r.Settle, and then until each server uses less than a tenth of a core, so that their background work does not
// count as the cost of queries.
func (r *kubernetesRun) awaitIdle(ctx context.Context) error {
	if r.Settle <= 0 {
		return nil
	}
	if err := work.Sleep(ctx, r.Settle); err != nil {
		return err
	}
	return awaitQuiet(ctx, time.Second, r.servers...)
}

// load sends the queries to each server in turn, checks the results, and returns the cost for each server.
func (r *kubernetesRun) load(ctx context.Context, queries []checkedQuery) ([]workload.Cost, error) {
	requests := make([]question, len(queries))
	for i, q := range queries {
		requests[i] = q.question.uncached()
	}
	costs := make([]workload.Cost, len(r.servers))
	for i, s := range r.servers {
		bodies, err := sendQueries(ctx, r.client, s, requests, &costs[i])
		if err != nil {
			return nil, fmt.Errorf("%s: %w", s.Peer.Name, err)
		}
		d := promQL
		if s.Peer.Name == victoriaServer {
			d = metricsQL
		}
		var mismatch error
		for n, q := range queries {
			mismatch = cmp.Or(mismatch, q.check(bodies[n], d))
		}
		if mismatch != nil {
			r.mismatches = append(r.mismatches, fmt.Errorf("wrong result from %s: %w", s.Peer.Name, mismatch))
		}
	}
	return costs, nil
}
