package compactor

import (
	"testing"

	"herringbone/compactor/plan"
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
