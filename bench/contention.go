package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/alecthomas/kingpin/v2"

	"herringbone/bench/workload"
	"herringbone/storage/queries"
	"herringbone/storage/series"
)

// This file measures what it costs when more queries arrive at once than fit in query.memory.

// A container of containerMiB gets a Go memory limit of goLimitMiB.
const containerMiB, goLimitMiB = 512, 400

// contentionRules has an alert that is as large as a panel.
const contentionRules = `groups:
  - name: pods
    interval: 5s
    rules:
      - alert: Busy
        expr: sum by (namespace) (rate(container_cpu_usage_seconds_total[1h]) * on (namespace, pod) group_left (node) kube_pod_info) > 1e9
`

// contentionView is a dashboard of the whole cluster.
func contentionView(span time.Duration) suiteView {
	v := newView("cluster", rangePanels(
		`sum by (pod) (rate(container_cpu_usage_seconds_total[$__rate_interval]))`,
		`topk(10, sum by (namespace, pod) (container_memory_working_set_bytes))`,
	))
	for _, other := range slices.Concat(networkViews(), resourceViews()) {
		if len(other.variables) == 0 {
			v.queries = append(v.queries, other.queries...)
		}
	}
	v.span = span
	return v
}

func kubernetesContentionCommand(app *kingpin.Application) (*kingpin.CmdClause, func(context.Context) error) {
	c := kubernetesClause(app).Command("contention", "Open a dashboard from many viewers at once on nodes with 512 MiB, beside an alerting rule, "+
		"and compare the CPU time with that of the same queries in turn. It fails if a query or rule does, or if a node exceeds its memory.")
	r := &contentionRun{out: os.Stdout}
	r.Extent = workload.Extent{Interval: time.Minute}
	c.Flag("pods", "Number of pods that run at the same time.").Default("1500").IntVar(&r.Extent.Count)
	c.Flag("duration", "Time range of the samples and of the dashboard.").Default("2h").DurationVar(&r.Extent.Duration)
	c.Flag("viewers", "Number of viewers. Each requests all panels at once.").Default("12").IntVar(&r.Viewers)
	c.Flag("rounds", "Number of timed loads of each kind.").Default("3").IntVar(&r.Rounds)
	c.Flag("shards", "Send the queries to a query node in front of so many shards of 3 nodes. With 0, there is a single node.").Default("0").IntVar(&r.shards)
	c.Flag("versitygw", "With --shards, the path to the versitygw binary.").Default("versitygw").StringVar(&r.S3)
	adapterFlag(c, &r.Adapter)
	return c, r.run
}

type contentionRun struct {
	suiteRun
	shards int
	out    io.Writer
}

func (r *contentionRun) run(ctx context.Context) (err error) {
	r.Extent.End = time.Now().Truncate(time.Minute)
	if r.Viewers < 1 || r.Rounds < 1 || r.shards < 0 {
		return series.Errorf(series.ErrInvalid, "--viewers and --rounds must be positive, and --shards must not be negative")
	}
	if err := r.Extent.Validate(); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "herringbone-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	rules := filepath.Join(dir, "rules.yml")
	if err := os.WriteFile(rules, []byte(contentionRules), 0o600); err != nil {
		return err
	}
	r.client = workload.NewClient(10_000, 10*time.Minute)
	defer r.client.CloseIdleConnections()
	node := workload.Herringbone(r.Adapter, "")
	node.Config = fmt.Sprintf("runtime: {memory_limit: %dMiB}\nscrub: {rate: 0B}\nrule_files: [%q]\n", goLimitMiB, rules)
	if r.shards == 0 {
		return workload.WithServers(ctx, dir, false, []workload.Peer{node}, func(servers []*workload.Server) error {
			defer servers[0].Kill() // The data is discarded, so there is nothing to flush.
			return r.measure(ctx, standalone(servers[0]), standalone(servers[0]))
		})
	}
	ring, err := workload.StartRing(ctx, dir, workload.RingOptions{Node: node, Shards: r.shards, S3: r.S3})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, ring.Close()) }()
	reader, err := ring.StartQueryNode(ctx)
	if err != nil {
		return err
	}
	readers := newDeployment(queryNodeTopology, append(slices.Clone(ring.Nodes), reader)...)
	readers.backends, readers.postgres = []*workload.Server{reader}, ring.PostgresPID
	return r.measure(ctx, newDeployment(shardsTopology, ring.Nodes...), readers)
}

// measure stores the data, of which the last quarter stays in memory, and runs the rounds.
func (r *contentionRun) measure(ctx context.Context, writers, readers *deployment) error {
	feed := workload.MonitoredCluster(r.Extent, 0)
	r.scrapes, r.deployments = r.Extent.Scrapes(), []*deployment{readers}
	if err := errors.Join(r.send(ctx, feed, r.scrapes*3/4, writers), writers.flush(ctx)); err != nil {
		return err
	}
	if err := r.send(ctx, feed, r.scrapes, writers); err != nil {
		return err
	}
	panels, err := r.firstLoad(ctx, contentionView(r.Extent.Duration), 0)
	if err != nil {
		return err
	}
	want, err := readers.query(ctx, r.client, pageLoad{[][]question{panels}, 1}, &workload.Cost{})
	if err != nil {
		return err
	}
	if err := r.printDemand(ctx, readers.backends[0], panels); err != nil {
		return err
	}
	inTurn := pageLoad{[][]question{slices.Repeat(panels, r.Viewers)}, 1}
	atOnce := pageLoad{slices.Repeat([][]question{panels}, r.Viewers), len(panels)}
	var ratios []float64
	for round := range r.Rounds {
		var costs [2]workload.Cost
		for i, load := range []pageLoad{inTurn, atOnce} {
			if err := r.loadWatched(ctx, readers, load, want, &costs[i]); err != nil {
				return err
			}
		}
		ratios = append(ratios, workload.Ratio(costs[1].CPU.Seconds(), costs[0].CPU.Seconds()))
		fmt.Fprintf(r.out, "round %d: at once takes %.2f times the CPU time\n", round+1, ratios[round])
	}
	slices.Sort(ratios)
	fmt.Fprintf(r.out, "median: %.2f\n", ratios[len(ratios)/2])
	return nil
}

// printDemand compares the memory that all viewers' queries need with what a node has. It has run each of them.
func (r *contentionRun) printDemand(ctx context.Context, s *workload.Server, panels []question) error {
	body, err := s.Get(ctx, "/api/v1/status/top_queries?by=memory&limit=100")
	if err != nil {
		return err
	}
	var top struct{ Data queries.Top }
	if err := json.Unmarshal(body, &top); err != nil {
		return err
	}
	var needed int64
	for _, q := range top.Data.Queries {
		if slices.ContainsFunc(panels, func(p question) bool { return p.String() == q.Query }) {
			needed += int64(r.Viewers) * q.Memory
		}
	}
	limit, err := s.Metric(ctx, "herringbone_query_memory_limit_bytes")
	fmt.Fprintf(r.out, "%s; %d viewers of %d panels need %.1f times query.memory\n", machine(), r.Viewers, len(panels), float64(needed)/limit)
	return err
}

// loadWatched sends a load, and checks its results, the rule and the memory of each node.
func (r *contentionRun) loadWatched(ctx context.Context, d *deployment, l pageLoad, want [][]byte, cost *workload.Cost) error {
	counters := []string{"herringbone_rules_evaluations_total", "herringbone_rules_evaluation_failures_total", "herringbone_query_memory_restarts_total"}
	before, err := sumMetrics(ctx, d.nodes, counters)
	if err != nil {
		return err
	}
	var got [][]byte
	peak, err := watchAnonymousMemory(d.nodes, func() (err error) {
		got, err = d.query(ctx, r.client, l, cost)
		return err
	})
	if err != nil {
		return err
	}
	after, err := sumMetrics(ctx, d.nodes, counters)
	if err != nil {
		return err
	}
	evaluations, failures, restarts := after[0]-before[0], after[1]-before[1], after[2]-before[2]
	fmt.Fprintf(r.out, "  %d at once: %.1f s of CPU time in %.1f s; %.0f restarts; %.0f of %.0f rule evaluations failed; peak %d MiB\n",
		len(l.viewers)*l.connections, cost.CPU.Seconds(), cost.Wall.Seconds(), restarts, failures, evaluations, peak>>20)
	for i, q := range l.requests() {
		if err := compareResponses(want[i%len(want)], got[i]); err != nil {
			return fmt.Errorf("%s: %w", oneLine(q), err)
		}
	}
	switch {
	case failures > 0:
		return errors.New("the rule has failed")
	case peak > containerMiB<<20:
		return fmt.Errorf("a node has exceeded %d MiB", containerMiB)
	}
	return nil
}

// sumMetrics returns the total of each metric over some servers.
func sumMetrics(ctx context.Context, servers []*workload.Server, names []string) ([]float64, error) {
	sums := make([]float64, len(names))
	for _, s := range servers {
		for i, name := range names {
			v, err := s.Metric(ctx, name)
			if err != nil {
				return nil, err
			}
			sums[i] += v
		}
	}
	return sums, nil
}

// watchAnonymousMemory runs f, and returns the most memory that any of the servers has had meanwhile, without mapped files.
func watchAnonymousMemory(servers []*workload.Server, f func() error) (peak int64, err error) {
	if len(servers) == 0 {
		return 0, f()
	}
	first, err := workload.WatchMemory(servers[0].PID(), 50*time.Millisecond, func() (err error) {
		peak, err = watchAnonymousMemory(servers[1:], f)
		return err
	})
	return max(peak, first.Anon), err
}
