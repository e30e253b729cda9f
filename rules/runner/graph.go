package runner

import (
	"slices"
	"sync"

	"herringbone/rules/spec"
	"herringbone/storage/series"
)

const (
	// maxInputs bounds the rules that one rule waits for.
	maxInputs = 10_000
	// maxCachedInputs keeps memory linear in the number of rules, even if each of them reads all others.
	maxCachedInputs = 32
)

// Graph says which rules read which, for one set of groups. It is safe for concurrent use.
type Graph struct {
	groups   []*spec.Group
	settings *spec.Settings // The ones that the groups were loaded with.
	inputs   sync.Map       // A cache, from *spec.RuleDefinition to []input.

	indexWriters sync.Once
	writers      map[series.Tenant]map[string][]input // See writersIn.
}

// NewGraph does no work until the graph is used. The groups must not change afterwards.
func NewGraph(groups []*spec.Group, s *spec.Settings) *Graph {
	return &Graph{groups: groups, settings: s}
}

// input is a rule whose output another rule may read.
type input struct {
	group *spec.Group
	index int
	past  bool // More than its latest samples are read.
}

// writersOf indexes rules by their tenant and the metrics that they write.
func writersOf(groups []*spec.Group) map[series.Tenant]map[string][]input {
	all := map[series.Tenant]map[string][]input{}
	for _, g := range groups {
		if all[g.Tenant] == nil {
			all[g.Tenant] = map[string][]input{}
		}
		for i := range g.ParsedRules {
			for _, metric := range g.ParsedRules[i].Metrics() {
				all[g.Tenant][metric] = append(all[g.Tenant][metric], input{group: g, index: i})
			}
		}
	}
	return all
}

// writersIn returns a tenant's part of writersOf. The index is built on first use, because only evaluations need it.
func (v *Graph) writersIn(t series.Tenant) map[string][]input {
	v.indexWriters.Do(func() { v.writers = writersOf(v.groups) })
	return v.writers[t]
}

// findInputs returns the rules that may write a series that d selects. They can include d.
func findInputs(d *spec.RuleDefinition, writers map[string][]input) (found []input) {
	for _, s := range d.Selectors {
		candidates := writers[s.Metric]
		if s.Metric == "" {
			matches := s.NameFilter()
			for metric, list := range writers {
				if matches(metric) {
					candidates = append(candidates, list...)
				}
			}
		}
		for _, in := range candidates {
			if in.past = s.Past; in.group.ParsedRules[in.index].MayWrite(s) {
				found = append(found, in)
			}
			if len(found) == maxInputs {
				return found
			}
		}
	}
	return found
}

func (v *Graph) inputsOf(t series.Tenant, d *spec.RuleDefinition) []input {
	if cached, found := v.inputs.Load(d); found {
		return cached.([]input)
	}
	list := findInputs(d, v.writersIn(t))
	if len(list) <= maxCachedInputs {
		v.inputs.Store(d, list)
	}
	return list
}

// mayRead reports whether a rule may depend on a target, directly or not. If the search gets long, it assumes so.
func (v *Graph) mayRead(from input, target func(input) bool) bool {
	queue := []input{from}
	for i := 0; i < len(queue); i++ {
		for _, in := range v.inputsOf(from.group.Tenant, &queue[i].group.ParsedRules[queue[i].index]) {
			if target(in) || len(queue) > maxCachedInputs {
				return true
			}
			if !slices.Contains(queue, in) {
				queue = append(queue, in)
			}
		}
	}
	return false
}
