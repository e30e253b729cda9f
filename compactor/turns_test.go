package compactor

import (
	"slices"
	"testing"
	"time"

	"herringbone/compactor/plan"
	"herringbone/compactor/retention"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// However much a tenant has to be merged, the others have their turn after one job of it.
func TestTenantsTakeTurns(t *testing.T) {
	c := &Compactor{}
	c.current.Store(&Options{Concurrency: 1})
	job := func(t series.Tenant) plan.Job { return plan.Job{Tenant: t} }
	jobs := []plan.Job{job("a"), job("a"), job("a"), job("b"), job("c"), job("c")}
	order := func(n int) (names string) {
		for range n {
			first := c.pick(jobs, round{tries: newBackoff()})
			c.takeTurns(jobs, first)
			names += string(first[0].Tenant)
		}
		return names
	}
	if got := order(6); got != "abcabc" {
		t.Errorf("order %s", got)
	}
	jobs = jobs[:4]
	if got := order(3); got != "aba" || len(c.turns) != 2 {
		t.Errorf("order %s without c, %d tenants are remembered", got, len(c.turns))
	}
}

// A limit of a tenant reorders its own jobs, and that of the store all jobs. Those that it selects keep the planner's order.
func TestSizeLimitsReorderJobs(t *testing.T) {
	c := &Compactor{turns: map[series.Tenant]int{"b": 1}} // It is the turn of a.
	jobs := []plan.Job{
		{Tenant: "a", Why: "merge"}, {Tenant: "b", Why: "merge"},
		{Tenant: "b", Why: "drop", Shrinks: true}, {Tenant: "b", Why: "purge", Shrinks: true},
	}
	for overfull, want := range map[series.Tenant][]string{
		"c":                  {"a merge", "b merge", "b drop", "b purge"},
		"b":                  {"a merge", "b drop", "b purge", "b merge"},
		retention.WholeStore: {"b drop", "b purge", "a merge", "b merge"},
	} {
		r := round{tries: newBackoff(), goesFirst: func(scope series.Tenant, j plan.Job) bool { return scope == overfull && j.Shrinks }}
		var got []string
		for _, j := range c.order(jobs, r) {
			got = append(got, string(j.Tenant)+" "+j.Why)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s is overfull: got %q, want %q", scopeName(overfull), got, want)
		}
	}
}

func TestFailedJobsLoseTheirPriority(t *testing.T) {
	c := &Compactor{turns: map[series.Tenant]int{"b": 1}}
	r := round{tries: newBackoff(), goesFirst: func(_ series.Tenant, j plan.Job) bool { return j.Shrinks }}
	jobs := []plan.Job{{Tenant: "a"}, {Tenant: "b"}, {Tenant: "b", Kind: plan.Clean, Shrinks: true}}
	r.tries.exhausted(jobs[2], time.Now())
	if got := c.order(jobs, r); !got[2].Shrinks {
		t.Errorf("a job that found no space delays the others: %+v", got)
	}
}

func TestConcurrentJobsMustFitOnTheDiskTogether(t *testing.T) {
	c := &Compactor{}
	c.current.Store(&Options{Concurrency: 4})
	var jobs []plan.Job
	for _, size := range []int64{100, 100, 300, 1} {
		jobs = append(jobs, plan.Job{Kind: plan.Clean, Inputs: []plan.Input{{File: &manifest.File{Size: size}}}})
	}
	for spareBytes, want := range map[int64]int{-1: 1, 199: 1, 250: 2, 501: 4} {
		if got := c.pick(jobs, round{tries: newBackoff(), spareBytes: &spareBytes}); len(got) != want {
			t.Errorf("with %d spare bytes, %d jobs run, want %d", spareBytes, len(got), want)
		}
	}
}
