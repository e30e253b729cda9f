package main

import (
	"context"
	"encoding/json"
	"fmt"

	"herringbone/bench/workload"
)

// This file finds the queries of a view that Herringbone does not cache, or evaluates with Prometheus' engine.

type planCounts struct {
	Queries      int `json:"queries"`
	Fallbacks    int `json:"fallbacks"`
	RangeQueries int `json:"range_queries"`
	NeverCached  int `json:"never_cached"`
}

func (c planCounts) String() string {
	return fmt.Sprintf("%d of %d queries fall back, %d of %d range queries are never cached (%.1f%%)",
		c.Fallbacks, c.Queries, c.NeverCached, c.RangeQueries, 100*workload.Ratio(float64(c.NeverCached), float64(c.RangeQueries)))
}

func (c planCounts) with(p queryPlan) planCounts {
	c.Queries++
	if p.fallsBack() {
		c.Fallbacks++
	}
	if p.isRange {
		c.RangeQueries++
	}
	if p.missedCache() {
		c.NeverCached++
	}
	return c
}

// queryPlan has the totals of /api/v1/explain.
type queryPlan struct {
	Evaluator   string `json:"evaluator"`
	Because     string `json:"evaluator_because"`
	Results     string `json:"results"`
	CachedSteps int    `json:"kept_steps"`
	isRange     bool
}

func (p queryPlan) fallsBack() bool   { return p.Evaluator == "prometheus" }
func (p queryPlan) missedCache() bool { return p.isRange && p.CachedSteps == 0 }

func explain(ctx context.Context, s *workload.Server, q question) (queryPlan, error) {
	q.path = "/api/v1/explain"
	body, err := s.Get(ctx, q.address(""))
	if err != nil {
		return queryPlan{}, err
	}
	var response struct{ Data struct{ Totals queryPlan } }
	err = json.Unmarshal(body, &response)
	plan := response.Data.Totals
	plan.isRange = q.params.Has("step")
	return plan, err
}

// countPlans counts a range query as never cached if no step comes from the cache even when it is repeated at once.
func (r *suiteRun) countPlans(ctx context.Context, row string, v suiteView) error {
	view, err := r.open(ctx, v, 0)
	if err != nil {
		return err
	}
	for _, d := range r.deployments {
		name, s := d.name, d.backends[0]
		if !isHerringbone(name) {
			continue
		}
		var counts planCounts
		for i, q := range view.requests(v.queries) {
			plan, err := explain(ctx, s, q)
			if err == nil && plan.missedCache() {
				plan, err = explain(ctx, s, q)
			}
			if err != nil {
				return fmt.Errorf("%s: %v: %w", name, q, err)
			}
			counts, r.Plans[name] = counts.with(plan), r.Plans[name].with(plan)
			switch {
			case name == baselineServer: // Its counts are enough.
			case plan.fallsBack():
				r.note(i, q, "falls back ("+plan.Because+")")
			case plan.missedCache():
				r.note(i, q, "is never cached ("+plan.Results+")")
			}
		}
		fmt.Fprintf(r.out, "%-*s %s: %v\n", rowNameWidth, row, name, counts)
		r.printNotes()
	}
	return nil
}
