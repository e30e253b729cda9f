package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/alecthomas/kingpin/v2"

	"herringbone/bench/workload"
	"herringbone/storage/series"
)

// This file runs a suite on clusters, next to one node. Unflushed samples are much of what a cluster's queries cost, so there
// is no stored data: each run ingests its own, which gives the ingest row.

const replicasTopology, queryNodeTopology, shardsTopology, allTopologies = "replicas", "query-node", "shards", "all"

var topologies = []string{replicasTopology, queryNodeTopology, shardsTopology}

type topologyOptions struct {
	Topologies       []string
	S3               string // The versitygw binary.
	Unflushed, Delay time.Duration
	Viewers          int
}

func (o *topologyOptions) topologyFlags(c *kingpin.CmdClause) {
	c.Flag("topology", "Compare one node with a cluster that has PostgreSQL, S3 and mutual TLS: replicas (3 nodes), query-node (in front of them), "+
		"shards (2 shards of 3 nodes) or all. This adds rows for ingestion, concurrent viewers and a p99. First loads cover at most an hour, "+
		"and no data is kept. Repeatable.").EnumsVar(&o.Topologies, slices.Concat(topologies, []string{allTopologies})...)
	c.Flag("versitygw", "With --topology, the path to the versitygw binary.").Default("versitygw").StringVar(&o.S3)
	c.Flag("unflushed", "With --topology, the part of --duration that stays in memory.").Default("45m").DurationVar(&o.Unflushed)
	c.Flag("delay", "With --topology, the time to add to each round trip to another node or to PostgreSQL, e.g. 1ms.").Default("0s").DurationVar(&o.Delay)
	c.Flag("viewers", "With --topology, the number of viewers in the row dashboards/viewers.").Default("30").IntVar(&o.Viewers)
}

func (o topologyOptions) hasClusters() bool { return len(o.Topologies) > 0 }

// includes reports whether a topology is measured. A query node needs the replicas, so it implies them.
func (o topologyOptions) includes(topology string) bool {
	implied := topology == replicasTopology && o.includes(queryNodeTopology)
	return implied || slices.Contains(o.Topologies, topology) || slices.Contains(o.Topologies, allTopologies)
}

func (o topologyOptions) measuredTopologies() []string {
	return slices.DeleteFunc(slices.Clone(topologies), func(name string) bool { return !o.includes(name) })
}

// flushInterval is the default of storage.flush_interval.
const flushInterval = time.Hour

func (o topologyOptions) validateTopologies(e workload.Extent) error {
	switch {
	case !o.hasClusters() && o.Delay != 0:
		return series.Errorf(series.ErrInvalid, "--delay requires --topology")
	case !o.hasClusters():
		return nil
	case o.Delay < 0 || o.Delay > 100*time.Millisecond:
		return series.Errorf(series.ErrInvalid, "--delay is %v, but must be between 0s and 100ms", o.Delay)
	case o.Unflushed < 0 || o.Unflushed > min(e.Duration, flushInterval):
		return series.Errorf(series.ErrInvalid, "--unflushed is %v, but must be between 0s and 1h, and at most --duration", o.Unflushed)
	case o.Viewers < 1 || o.Viewers > 1000:
		return series.Errorf(series.ErrInvalid, "--viewers is %d, but must be between 1 and 1000", o.Viewers)
	}
	return nil
}

// runTopologies starts the peers and the selected clusters, which run the binary of the last peer, and measures them.
func (r *suiteRun) runTopologies(ctx context.Context, peers []workload.Peer) error {
	r.Extent.End = time.Now().Add(-r.writtenAfterEnd()).Truncate(time.Minute)
	r.feed = r.generate(r.Extent, 0)
	var configured []workload.Peer
	for _, p := range peers {
		configured = append(configured, r.configured(p))
	}
	return workload.WithServers(ctx, r.Store, false, configured, func(servers []*workload.Server) (err error) {
		for _, s := range servers {
			defer s.Kill() // The data is discarded, so there is nothing to flush.
			fmt.Fprintf(r.out, "%s: %s\n", s.Peer.Name, s.Version)
			r.deployments = append(r.deployments, standalone(s))
		}
		fmt.Fprintf(r.out, "%d pods for %v, of which %v are unflushed; round trips are delayed by %v\n", r.Extent.Count, r.Extent.Duration, r.Unflushed, r.Delay)
		for _, shards := range r.shardCounts() {
			ring, startErr := workload.StartRing(ctx, r.Store, workload.RingOptions{Node: configured[len(configured)-1], Shards: shards, S3: r.S3, Delay: r.Delay})
			if startErr != nil {
				return startErr
			}
			defer func() { err = errors.Join(err, ring.Close()) }()
			if err := r.addCluster(ctx, ring); err != nil {
				return err
			}
		}
		return r.measureTopologies(ctx)
	})
}

// writtenAfterEnd is the time range of the samples that refreshes and profiles add. They must not be in the future.
func (r *suiteRun) writtenAfterEnd() (total time.Duration) {
	for _, v := range r.views {
		total += time.Duration(r.Rounds) * refreshInterval(dashboardView{span: v.span, scrapeInterval: r.Extent.Interval})
	}
	if r.Profile != "" {
		total += flushInterval
	}
	return total
}

// shardCounts has an element for each cluster to start.
func (o topologyOptions) shardCounts() (counts []int) {
	if o.includes(replicasTopology) {
		counts = append(counts, 1)
	}
	if o.includes(shardsTopology) {
		counts = append(counts, 2)
	}
	return counts
}

func (r *suiteRun) addCluster(ctx context.Context, ring *workload.Ring) error {
	add := func(name string, nodes []*workload.Server) *deployment {
		d := newDeployment(name, nodes...)
		d.postgres = ring.PostgresPID
		r.deployments = append(r.deployments, d)
		return d
	}
	if len(ring.Nodes) > workload.Replicas {
		add(shardsTopology, ring.Nodes)
		return nil
	}
	add(replicasTopology, ring.Nodes)
	if !r.includes(queryNodeTopology) {
		return nil
	}
	s, err := ring.StartQueryNode(ctx)
	if err != nil {
		return err
	}
	d := add(queryNodeTopology, append(slices.Clone(ring.Nodes), s))
	d.backends, d.readOnly = []*workload.Server{s}, true
	return nil
}

func (r *suiteRun) measureTopologies(ctx context.Context) error {
	row, costs := r.name+"/ingest", map[string]workload.Cost{}
	inFiles := r.Extent.Scrapes() - int(r.Unflushed/r.Extent.Interval)
	for r.scrapes < inFiles {
		if err := r.ingestTurn(ctx, min(r.scrapesPerFlush(), inFiles-r.scrapes), true, costs); err != nil {
			return err
		}
	}
	flushed, err := r.flushedSamples(ctx)
	if err != nil {
		return err
	}
	if err := r.ingestTurn(ctx, r.Extent.Scrapes()-inFiles, false, costs); err != nil {
		return err
	}
	if err := r.addIngestion(ctx, row, costs); err != nil {
		return err
	}
	if err := r.measureViews(ctx); err != nil {
		return err
	}
	flushedNow, err := r.flushedSamples(ctx)
	if err != nil {
		return err
	}
	if flushedNow != flushed {
		r.fail(row, errors.New("a node flushed samples that should have stayed in memory; use fewer --pods or a shorter --unflushed"))
	}
	if r.Profile == "" || !r.Only.MatchString(row) {
		return nil
	}
	return r.profileIngestion(ctx, row)
}

func (r *suiteRun) scrapesPerFlush() int {
	return min(int(flushInterval/r.Extent.Interval), r.Extent.Scrapes())
}

// nextScrapes encodes the requests of n scrapes in advance. A cluster that waited for them would be charged for its idle work.
func (r *suiteRun) nextScrapes(n int) [][]workload.Request {
	scrapes := make([][]workload.Request, n)
	for i := range scrapes {
		r.scrapes++
		for request, ok := r.feed.Next(r.scrapes); ok; request, ok = r.feed.Next(r.scrapes) {
			request.Bytes = bytes.Clone(request.Bytes)
			scrapes[i] = append(scrapes[i], request)
		}
	}
	return scrapes
}

// ingestTurn writes the next n scrapes to one deployment after another, and adds to their costs.
func (r *suiteRun) ingestTurn(ctx context.Context, n int, flush bool, costs map[string]workload.Cost) error {
	scrapes := r.nextScrapes(n)
	for _, d := range r.writable() {
		cost := costs[d.name]
		if err := cost.MeasureWith(d.cpuTime, func() error { return r.writeAndSettle(ctx, d, scrapes, flush) }); err != nil {
			return fmt.Errorf("write to %s: %w", d.name, err)
		}
		costs[d.name] = cost
	}
	return nil
}

func (r *suiteRun) writeAndSettle(ctx context.Context, d *deployment, scrapes [][]workload.Request, flush bool) error {
	if err := d.write(ctx, r.client, scrapes); err != nil {
		return err
	}
	if flush || d.name == victoriaServer { // Its queries do not see buffered samples.
		if err := d.flush(ctx); err != nil {
			return err
		}
	}
	return awaitQuiet(ctx, quietPeriod, d.nodes...) // The third replica may be behind.
}

// addIngestion checks what was ingested, and adds the row.
func (r *suiteRun) addIngestion(ctx context.Context, row string, costs map[string]workload.Cost) error {
	checks := dashboardView{end: r.now(), span: r.Extent.Duration}.requests(instantPanels(r.ingestChecks...))
	if _, err := r.loadAll(ctx, row, r.oneViewer(checks)); err != nil {
		return err
	}
	r.addCosts(row, "s", time.Second, []map[string]workload.Cost{costs})
	return nil
}

// flushedSamples is a number that grows when any node flushes.
func (r *suiteRun) flushedSamples(ctx context.Context) (total float64, err error) {
	for _, s := range r.nodes() {
		n, err := s.Metric(ctx, "herringbone_storage_flushed_samples_total")
		if err != nil {
			return 0, err
		}
		total += n
	}
	return total, nil
}

// profileIngestion profiles one more turn, from an empty write buffer to its flush.
func (r *suiteRun) profileIngestion(ctx context.Context, row string) error {
	scrapes := r.nextScrapes(r.scrapesPerFlush())
	for _, d := range r.writable() {
		if !isProfiled(d) {
			continue
		}
		if err := d.flush(ctx); err != nil {
			return err
		}
		if err := r.profile(ctx, row, d, func() error { return r.writeAndSettle(ctx, d, scrapes, true) }); err != nil {
			return err
		}
	}
	return nil
}
