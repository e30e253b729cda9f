package queries

import (
	"cmp"
	"slices"
	"strings"

	"herringbone/storage/series"
)

// evictFairly returns the keys to drop so that the cost of the others is at most budget. The tenants that use the most lose
// entries first, so a tenant within an equal share of the budget loses none. keys are sorted with the most valuable first.
func evictFairly[K any, O comparable](keys []K, budget int, describe func(K) (owner O, cost int)) (drop []K) {
	type entry struct {
		key        K
		cost, used int // used includes the owner's more valuable entries.
	}
	entries, used := make([]entry, len(keys)), map[O]int{}
	for i, k := range keys {
		owner, cost := describe(k)
		used[owner] += cost
		entries[i] = entry{k, cost, used[owner]}
	}
	slices.SortStableFunc(entries, func(a, b entry) int { return cmp.Compare(a.used, b.used) })
	for _, e := range entries {
		if budget -= e.cost; budget < 0 {
			drop = append(drop, e.key)
		}
	}
	return drop
}

// maxPrunedTenants bounds a prunedTenants. In header mode, clients can make up any number of tenant names.
const maxPrunedTenants = 2000

// prunedTenants records which tenants have lost entries. The zero value is empty.
type prunedTenants struct {
	tenants  map[series.Tenant]bool
	overflow bool // Any tenant may have.
}

func (p *prunedTenants) add(owners ...series.Tenant) {
	for _, t := range owners {
		switch {
		case p.tenants[t]:
		case len(p.tenants) >= maxPrunedTenants:
			p.overflow = true
		case p.tenants == nil:
			p.tenants = map[series.Tenant]bool{}
			fallthrough
		default:
			p.tenants[series.Tenant(strings.Clone(string(t)))] = true
		}
	}
}

// affects reports whether entries that viewer could see may be missing.
func (p *prunedTenants) affects(viewer Viewer) bool {
	return p.overflow || viewer.All && len(p.tenants) > 0 ||
		slices.ContainsFunc(viewer.Tenants, func(t series.Tenant) bool { return p.tenants[t] })
}
