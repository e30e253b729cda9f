package main

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"herringbone/bench/workload"
)

// This file measures the views of a suite.

// quietPeriod is how long servers must be idle before a load, so that it is not charged with earlier work.
const quietPeriod = 30 * time.Millisecond

// viewRows are the rows of each view. First loads come first for all views, so that they read only stored data.
var viewRows = []struct {
	suffix  string
	measure func(r *suiteRun, ctx context.Context, row string, v suiteView) error
}{
	{"/first", (*suiteRun).measureFirstLoads},
	{"/refresh", (*suiteRun).measureRefreshes},
	{"/plan", (*suiteRun).countPlans},
}

func (v suiteView) rowNames() (names []string) {
	for _, kind := range viewRows {
		names = append(names, v.name+kind.suffix)
	}
	return names
}

// measureViews measures the selected rows. A row that fails does not stop the others.
func (r *suiteRun) measureViews(ctx context.Context) error {
	for _, kind := range viewRows {
		for _, v := range r.views {
			row := v.name + kind.suffix
			if !r.Only.MatchString(row) || ctx.Err() != nil {
				continue
			}
			if err := kind.measure(r, ctx, row, v); err != nil {
				r.fail(row, err)
			}
		}
	}
	if row := r.name + "/viewers"; r.hasViewers && r.Only.MatchString(row) && ctx.Err() == nil {
		if err := r.measureViewers(ctx, row); err != nil {
			r.fail(row, err)
		}
	}
	return ctx.Err()
}

// now is the time of the newest scrape.
func (r *suiteRun) now() time.Time { return r.Extent.Time(r.scrapes - 1) }

// open returns a view as its nth viewer sees it now.
func (r *suiteRun) open(ctx context.Context, v suiteView, n int) (dashboardView, error) {
	variables, err := v.chooseVariables(n, r.Variables, func(selector, label string) ([]string, error) {
		return r.labelValues(ctx, selector, label)
	})
	return dashboardView{variables: variables, end: r.now(), span: v.span, scrapeInterval: r.Extent.Interval}, err
}

// labelValues returns the current values of a label. It queries the first server, so that it warms no cache of Herringbone.
// The label values API would also list pods that have ended.
func (r *suiteRun) labelValues(ctx context.Context, selector, label string) (values []string, err error) {
	q := instantQuery(fmt.Sprintf("group by (%s) (%s)", label, selector), r.now()).uncached()
	body, err := r.nodes()[0].Get(ctx, q.address(""))
	if err != nil {
		return nil, err
	}
	var response struct {
		Data struct {
			Result []struct{ Metric map[string]string }
		}
	}
	if err := json.Unmarshal(body, &response); err != nil {
		return nil, err
	}
	for _, s := range response.Data.Result {
		if value := s.Metric[label]; value != "" {
			values = append(values, value)
		}
	}
	slices.Sort(values)
	return values, nil
}

// firstLoad returns the requests of the nth viewer, which bypass the results caches.
func (r *suiteRun) firstLoad(ctx context.Context, v suiteView, n int) ([]question, error) {
	view, err := r.open(ctx, v, n)
	// Instant queries at a whole hour could be computed from aggregates alone, which is not the usual case.
	view.end = view.end.Add(-time.Minute)
	if r.hasClusters() {
		view.span = min(view.span, time.Hour) // Most of it is unflushed, which is the expensive case.
	}
	return uncachedCopies(view.requests(v.queries)), err
}

func uncachedCopies(requests []question) (copies []question) {
	for _, q := range requests {
		q.params = maps.Clone(q.params)
		copies = append(copies, q.uncached())
	}
	return copies
}

// measureFirstLoads has another viewer in each round.
func (r *suiteRun) measureFirstLoads(ctx context.Context, row string, v suiteView) error {
	return r.measureLoads(ctx, row, r.Rounds, func(round int) (pageLoad, error) {
		requests, err := r.firstLoad(ctx, v, round)
		return r.oneViewer(requests), err
	})
}

// oneViewer sends one request at a time if there are clusters, in which concurrent queries would share their round trips.
func (r *suiteRun) oneViewer(requests []question) pageLoad {
	if r.hasClusters() {
		return pageLoad{[][]question{requests}, 1}
	}
	return pageLoad{[][]question{requests}, dashboardConnections}
}

// maxViewerRounds is enough for a row in which each round consists of many loads.
const maxViewerRounds = 3

// measureViewers divides the viewers among the views. The round that is not timed has one viewer for each.
func (r *suiteRun) measureViewers(ctx context.Context, row string) error {
	views := slices.DeleteFunc(slices.Clone(r.views), func(v suiteView) bool { return v.withoutViewers })
	return r.measureLoads(ctx, row, min(r.Rounds, maxViewerRounds), func(round int) (pageLoad, error) {
		l, viewers := pageLoad{connections: dashboardConnections}, r.Viewers
		if round == 0 {
			viewers = len(views)
		}
		for i := range viewers {
			requests, err := r.firstLoad(ctx, views[i%len(views)], round*viewers+i)
			if err != nil {
				return l, err
			}
			l.viewers = append(l.viewers, requests)
		}
		return l, nil
	})
}

func refreshInterval(v dashboardView) time.Duration { return max(v.step(), time.Minute) }

// measureRefreshes has one viewer. Between two rounds, the samples of a refresh interval arrive.
func (r *suiteRun) measureRefreshes(ctx context.Context, row string, v suiteView) error {
	view, err := r.open(ctx, v, 0)
	if err != nil {
		return err
	}
	return r.measureLoads(ctx, row, r.Rounds, func(round int) (pageLoad, error) {
		if round > 0 {
			if err := r.advance(ctx, refreshInterval(view)); err != nil {
				return pageLoad{}, err
			}
		}
		view.end = r.now()
		return r.oneViewer(view.requests(v.queries)), nil
	})
}

// advance writes the next scrapes to all servers.
func (r *suiteRun) advance(ctx context.Context, d time.Duration) error {
	if r.feed == nil {
		r.feed = r.generate(r.Extent, r.scrapes)
	}
	r.scrapes += int(d / r.Extent.Interval)
	if err := r.send(ctx, r.feed, r.scrapes, r.writable()...); err != nil {
		return err
	}
	for _, s := range r.nodes() {
		if s.Peer.Name == victoriaServer {
			return s.Flush(ctx) // Its queries do not see buffered samples.
		}
	}
	return nil
}

// measureLoads adds a row with the cost of each round's load. Round 0 is not timed.
func (r *suiteRun) measureLoads(ctx context.Context, row string, rounds int, prepare func(round int) (pageLoad, error)) error {
	var loads []pageLoad
	var costs []map[string]workload.Cost
	for round := range rounds + 1 {
		l, err := prepare(round)
		if err == nil && round == 0 {
			err = r.warmBackends(ctx, l)
		}
		if err != nil {
			return err
		}
		cost, err := r.loadAll(ctx, row, l)
		if err != nil {
			return err
		}
		loads, costs = append(loads, l), append(costs, cost)
	}
	r.addCosts(row, "ms", time.Millisecond, costs[1:])
	if r.Profile == "" {
		return nil
	}
	return r.profileLoads(ctx, row, loads)
}

// warmBackends lets each node of a cluster read the files of a load, as one server does in round 0. It does not fill the
// results caches: a refresh that reaches another node than before is a real cost of a cluster.
func (r *suiteRun) warmBackends(ctx context.Context, l pageLoad) error {
	for _, d := range r.deployments {
		if len(d.backends) == 1 {
			continue
		}
		for _, s := range d.backends {
			if _, err := sendQueries(ctx, r.client, s, uncachedCopies(l.requests()), &workload.Cost{}); err != nil {
				return fmt.Errorf("%s: %w", d.name, err)
			}
		}
	}
	return nil
}

// loadAll sends a load to each deployment in turn, checks the results, and returns the costs by deployment.
func (r *suiteRun) loadAll(ctx context.Context, row string, l pageLoad) (_ map[string]workload.Cost, err error) {
	costs, responses := map[string]workload.Cost{}, map[string][][]byte{}
	for _, d := range r.deployments {
		if err := awaitQuiet(ctx, quietPeriod, r.nodes()...); err != nil {
			return nil, err
		}
		var cost workload.Cost
		if responses[d.name], err = d.query(ctx, r.client, l, &cost); err != nil {
			return nil, fmt.Errorf("%s: %w", d.name, err)
		}
		costs[d.name] = cost
	}
	r.check(row, l.requests(), responses)
	return costs, nil
}

// addCosts reports the CPU time of each round. Clusters also wait for the network, so they get a line for the elapsed time.
func (r *suiteRun) addCosts(row, unitName string, unit time.Duration, rounds []map[string]workload.Cost) {
	cpu, elapsed := measurements{}, measurements{}
	for _, costs := range rounds {
		for name, c := range costs {
			cpu.add(name, float64(c.CPU)/float64(unit))
			elapsed.add(name, float64(c.Wall)/float64(unit))
		}
	}
	r.addRow(row, "CPU "+unitName, cpu)
	if r.hasClusters() {
		r.addRow(row, "wall "+unitName, elapsed)
	}
}
