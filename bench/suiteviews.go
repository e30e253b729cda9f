package main

import (
	"context"
	"encoding/json"
	"fmt"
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
	body, err := r.servers[0].Get(ctx, q.address(""))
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

// measureFirstLoads has another viewer in each round, and bypasses the results caches.
func (r *suiteRun) measureFirstLoads(ctx context.Context, row string, v suiteView) error {
	return r.measureLoads(ctx, row, func(round int) ([]question, error) {
		view, err := r.open(ctx, v, round)
		// Instant queries at a whole hour could be computed from aggregates alone, which is not the usual case.
		view.end = view.end.Add(-time.Minute)
		requests := view.requests(v.queries)
		for _, q := range requests {
			q.uncached()
		}
		return requests, err
	})
}

// measureRefreshes has one viewer. Between two rounds, the samples of a step arrive, or those of a minute if that is longer.
func (r *suiteRun) measureRefreshes(ctx context.Context, row string, v suiteView) error {
	view, err := r.open(ctx, v, 0)
	if err != nil {
		return err
	}
	return r.measureLoads(ctx, row, func(round int) ([]question, error) {
		if round > 0 {
			if err := r.advance(ctx, max(view.step(), time.Minute)); err != nil {
				return nil, err
			}
		}
		view.end = r.now()
		return view.requests(v.queries), nil
	})
}

// advance writes the next scrapes to all servers.
func (r *suiteRun) advance(ctx context.Context, d time.Duration) error {
	if r.feed == nil {
		r.feed = r.generate(r.Extent, r.scrapes)
	}
	r.scrapes += int(d / r.Extent.Interval)
	if err := r.send(ctx, r.feed, r.scrapes, r.servers...); err != nil {
		return err
	}
	for _, s := range r.servers {
		if s.Peer.Name == victoriaServer {
			return s.Flush(ctx) // Its queries do not see buffered samples.
		}
	}
	return nil
}

// measureLoads sends the requests of each round to each server in turn, and checks the results. Round 0 is not timed.
func (r *suiteRun) measureLoads(ctx context.Context, row string, prepare func(round int) ([]question, error)) error {
	var loads [][]question
	cpu := measurements{}
	for round := range r.Rounds + 1 {
		requests, err := prepare(round)
		if err != nil {
			return err
		}
		responses := map[string][][]byte{}
		for _, s := range r.servers {
			if err := awaitQuiet(ctx, quietPeriod, r.servers...); err != nil {
				return err
			}
			var cost workload.Cost
			if responses[s.Peer.Name], err = sendQueries(ctx, r.client, s, requests, &cost); err != nil {
				return fmt.Errorf("%s: %w", s.Peer.Name, err)
			}
			if round > 0 {
				cpu.add(s.Peer.Name, workload.Millis(cost.CPU))
			}
		}
		r.check(row, requests, responses)
		loads = append(loads, requests)
	}
	r.addRow(row, "CPU ms", cpu)
	if r.Profile == "" {
		return nil
	}
	return r.profileLoads(ctx, row, loads)
}
