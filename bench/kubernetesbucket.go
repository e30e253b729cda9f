package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/alecthomas/kingpin/v2"

	"herringbone/bench/workload"
	"herringbone/storage/series"
)

// This file measures a node whose long history is in an S3 bucket with a realistic latency.

type bucketOptions struct {
	History           workload.History
	Adapter, Baseline string
	S3                string // The versitygw binary.
	Store             string
	Latency           time.Duration
	Deadline          time.Duration // For each measurement.
	Only              []string
	JSON              string
	Timeout           time.Duration
}

func kubernetesBucketCommand(app *kingpin.Application) (*kingpin.CmdClause, func(context.Context) error) {
	c := kubernetesClause(app).Command("bucket", "Store a year of a Kubernetes cluster in S3, with retention, downsampling and a delete, and count the requests of cold queries.")
	o := bucketOptions{Timeout: 3 * time.Hour}
	c.Flag("days", "Number of days of history.").Default("365").IntVar(&o.History.Days)
	c.Flag("partitions", "Number of files per day, not counting downsampled data.").Default("25").IntVar(&o.History.Partitions)
	c.Flag("seed", "Seed for names, lifetimes and values.").Default("1").Uint64Var(&o.History.Seed)
	adapterFlag(c, &o.Adapter)
	c.Flag("baseline", "Path to an older herringbone binary to include. It builds the store, so that both can read it.").StringVar(&o.Baseline)
	c.Flag("versitygw", "Path to the versitygw binary.").Default("versitygw").StringVar(&o.S3)
	c.Flag("store", "Directory in which to keep the store for later runs. Measurements use a copy. By default, it is temporary.").StringVar(&o.Store)
	c.Flag("latency", "Delay added to each object store request during a measurement.").Default("30ms").DurationVar(&o.Latency)
	c.Flag("deadline", "Time after which a measurement is reported as timed out.").Default("2m").DurationVar(&o.Deadline)
	c.Flag("only", "Run only the measurements whose name contains this string. Repeatable.").StringsVar(&o.Only)
	runFlags(c, &o.Timeout, &o.JSON)
	return c, func(ctx context.Context) error { return runBucket(ctx, o, os.Stdout) }
}

func (o bucketOptions) validate() error {
	switch h := o.History; {
	case h.Days < 4 || h.Days > 3650:
		return series.Errorf(series.ErrInvalid, "--days is %d, but must be between 4 and 3650", h.Days)
	case h.Partitions < 1 || h.Partitions > 256:
		return series.Errorf(series.ErrInvalid, "--partitions is %d, but must be between 1 and 256", h.Partitions)
	case o.Latency < 0 || o.Deadline <= 0:
		return series.Errorf(series.ErrInvalid, "--latency must not be negative, and --deadline must be positive")
	}
	for _, part := range o.Only {
		if !slices.ContainsFunc(bucketLoadNames, func(name string) bool { return strings.Contains(name, part) }) {
			return series.Errorf(series.ErrInvalid, "--only must be part of one of these names: %s", strings.Join(bucketLoadNames, "; "))
		}
	}
	return nil
}

func (o bucketOptions) selects(name string) bool {
	return len(o.Only) == 0 || slices.ContainsFunc(o.Only, func(part string) bool { return strings.Contains(name, part) })
}

func runBucket(ctx context.Context, o bucketOptions, out io.Writer) (err error) {
	if err := o.validate(); err != nil {
		return err
	}
	peers, err := serverOptions{Adapter: o.Adapter, Baseline: o.Baseline}.peers(out)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	if o.Store == "" {
		if o.Store, err = os.MkdirTemp("", "herringbone-bench-"); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(o.Store)) }()
	}
	fmt.Fprintf(out, "%s\nlatency: %v per request\n", machine(), o.Latency)
	store, err := openBucketStore(ctx, o, peers[0].Binary, out)
	if err != nil {
		return err
	}
	var results []bucketResult
	for _, p := range slices.Backward(peers) {
		r := &bucketRun{bucketOptions: o, queries: newHistoryQueries(store.history), out: out}
		r.result = bucketResult{Server: p.Name, Loads: map[string]loadResult{}}
		runErr := store.withCopy(ctx, p.Binary, func(n *bucketNode) error { return r.measure(ctx, n) })
		if runErr = errors.Join(append(r.failures, runErr)...); runErr != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", p.Name, runErr))
		}
		results = append(results, r.result)
	}
	printBucketResults(out, results)
	return errors.Join(err, workload.WriteJSON(o.JSON, results))
}

// bucketRun measures one binary, on its own copy of the store.
type bucketRun struct {
	bucketOptions
	queries  historyQueries
	node     *bucketNode
	out      io.Writer
	result   bucketResult
	failures []error // Wrong results and failed queries. They fail the run after the table is printed.
}

func (r *bucketRun) measure(ctx context.Context, n *bucketNode) error {
	r.node = n
	fmt.Fprintf(r.out, "%s: %s\n", r.result.Server, n.Version)
	for _, step := range []func(context.Context) error{r.addTombstones, r.measureColdLoads, r.measureRewrite} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// addTombstones adds the retention rule and then the delete, and measures the CPU time of a lookup before and after each.
// The store is built without them, because they cannot be undone.
func (r *bucketRun) addTombstones(ctx context.Context) error {
	n := r.node
	for _, step := range []struct {
		name   string
		change func() error
	}{
		{lookupWithoutTombstones, func() error { return nil }},
		{lookupWithRule, func() error { return n.addRetentionRule(ctx, r.queries.expiredSelector()) }},
		{lookupWithDelete, func() error { return n.delete(ctx, podSelector(r.queries.deleted)) }},
	} {
		if err := step.change(); err != nil {
			return err
		}
		if err := n.Compact(ctx); err != nil { // Otherwise, work that is due would count as the cost of the lookup.
			return err
		}
		if r.selects(step.name) {
			r.measureLookup(ctx, step.name)
		}
	}
	files, err := n.files(ctx)
	for _, f := range files {
		r.result.Files++
		r.result.Bytes += f.Bytes
	}
	return errors.Join(err, r.checkTombstones(ctx))
}

// measureLookup records the cheapest of several lookups. The first one fills the caches.
func (r *bucketRun) measureLookup(ctx context.Context, name string) {
	const rounds = 4
	best := loadResult{CPUSeconds: math.Inf(1)}
	for range rounds {
		result := r.run(ctx, 0, r.promQL(name, r.queries.names()))
		if !result.complete() {
			best = result
			break
		}
		if result.CPUSeconds < best.CPUSeconds {
			best = result
		}
	}
	r.record(name, best)
}

// checkTombstones checks that the rule and the delete hide their series, and no others.
func (r *bucketRun) checkTombstones(ctx context.Context) error {
	load := r.promQL("check the retention rule and the delete", r.queries.tombstoneChecks())
	if err := load.send(ctx); err != nil {
		return fmt.Errorf("%s: %w", load.name, err)
	}
	if err := load.check(); err != nil {
		r.failures = append(r.failures, fmt.Errorf("%s: %w", load.name, err))
	}
	return nil
}

// measureColdLoads restarts the node with an empty cache before each load. Compaction is disabled, so that all requests are
// those of the load, and nothing else warms the caches.
func (r *bucketRun) measureColdLoads(ctx context.Context) error {
	q := r.queries
	for _, load := range []bucketLoad{
		r.promQL(oneDayDashboard, q.dashboard(1, podDashboard...)),
		r.promQL(recentHistogram, q.dashboard(q.recentDays(), latencyPanel)),
		r.promQL(recentMetricNames, []checkedQuery{q.metricNames(q.recentDays())}),
		r.promQL(wholeDashboard, q.dashboard(q.Days, podDashboard...)),
		r.promQL(coldNames, q.names()),
		r.promQL(oneSeriesInPromQL, []checkedQuery{q.seriesSum()}),
		r.sql(oneSeriesInSQL, q.seriesSumSQL(), q.expectedSum),
		// This is last, because it leaves a tombstone.
		{name: absentPodDelete, send: func(ctx context.Context) error { return r.node.delete(ctx, `{pod="absent"}`) }},
	} {
		repeat := load.name == coldNames && r.selects(warmNames)
		if !r.selects(load.name) && !repeat {
			continue
		}
		if err := r.node.restartCold(ctx, "enabled: false"); err != nil {
			return err
		}
		r.record(load.name, r.run(ctx, r.Latency, load))
		if repeat {
			r.record(warmNames, r.run(ctx, r.Latency, load))
		}
	}
	return r.checkTombstones(ctx)
}

// measureRewrite makes the delete due, and counts the files that compaction replaces.
func (r *bucketRun) measureRewrite(ctx context.Context) error {
	if !r.selects(deleteRewrite) {
		return nil
	}
	n := r.node
	before, err := n.files(ctx)
	if err != nil {
		return err
	}
	if err := n.restartCold(ctx, "clean_after: 0s"); err != nil {
		return err
	}
	result := r.run(ctx, 0, bucketLoad{name: deleteRewrite, send: n.Compact})
	after, err := n.files(ctx)
	if err != nil {
		return err
	}
	pod := r.queries.deleted
	from, to := r.queries.Time(pod.First).UnixMilli(), r.queries.Time(pod.End).UnixMilli()
	for name, f := range before {
		if _, kept := after[name]; !kept {
			r.result.FilesRewritten++
		}
		if f.MinTime < to && f.MaxTime >= from {
			r.result.FilesWithPod++
		}
	}
	r.record(deleteRewrite, result)
	return r.checkTombstones(ctx)
}

// bucketLoad is what one measurement sends. check is optional, and is not part of the measurement.
type bucketLoad struct {
	name  string
	send  func(context.Context) error
	check func() error
}

// promQL returns a load that sends queries as a dashboard does.
func (r *bucketRun) promQL(name string, queries []checkedQuery) bucketLoad {
	var requests []question
	for _, q := range queries {
		requests = append(requests, q.question.uncached())
	}
	var responses [][]byte
	send := func(ctx context.Context) (err error) {
		responses, err = sendQueries(ctx, r.node.client, r.node.Server, requests, &workload.Cost{})
		return err
	}
	check := func() (err error) {
		for i, q := range queries {
			err = errors.Join(err, q.check(responses[i], promQL))
		}
		return err
	}
	return bucketLoad{name, send, check}
}

// sql returns a load with a statement whose result is a single number in the column "total".
func (r *bucketRun) sql(name, statement string, expected func() float64) bucketLoad {
	var rows []struct{ Total float64 }
	send := func(ctx context.Context) error { return querySQL(ctx, r.node, statement, &rows) }
	check := func() error {
		if want := expected(); len(rows) != 1 || !workload.Near(rows[0].Total, want) {
			return fmt.Errorf("%s: got %v, expected %v", statement, rows, want)
		}
		return nil
	}
	return bucketLoad{name, send, check}
}

// run measures a load and checks its results. A timeout is a result, and not a failure.
func (r *bucketRun) run(ctx context.Context, latency time.Duration, load bucketLoad) loadResult {
	limited, cancel := context.WithTimeout(ctx, r.Deadline)
	defer cancel()
	var cost workload.Cost
	traffic, err := r.node.proxy.Measure(latency, func() error {
		return cost.Measure(workload.CPUTime, r.node.PID(), func() error { return load.send(limited) })
	})
	result := loadResult{Traffic: traffic, Seconds: cost.Wall.Seconds(), CPUSeconds: cost.CPU.Seconds()}
	if ctx.Err() == nil && isTimeout(err) {
		result.TimedOut = true
		return result
	}
	if err == nil && load.check != nil {
		if err = load.check(); err != nil {
			err = fmt.Errorf("wrong result: %w", err)
		}
	}
	if err != nil {
		result.Failed = true
		r.failures = append(r.failures, fmt.Errorf("%s: %w", load.name, err))
	}
	return result
}

// isTimeout reports whether the benchmark's deadline or the node's own timeout ended a request.
func isTimeout(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || err != nil && strings.Contains(err.Error(), `"errorType":"timeout"`)
}

func (r *bucketRun) record(name string, result loadResult) {
	r.result.Loads[name] = result
	fmt.Fprintf(r.out, "  %s: %s s\n", name, result.format("%.2f", result.Seconds))
}
