package rules

import (
	"context"
	"slices"
	"sync"
	"time"

	"herringbone/rules/spec"
	"herringbone/storage/series"
)

const (
	// maxInputs bounds the rules that one rule waits for.
	maxInputs = 10_000
	// maxCachedInputs keeps memory linear in the number of rules, even if each of them reads all others.
	maxCachedInputs = 32
)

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
func (v *view) writersIn(t series.Tenant) map[string][]input {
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

func (v *view) inputsOf(t series.Tenant, d *spec.RuleDefinition) []input {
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
func (v *view) mayRead(from input, target func(input) bool) bool {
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

// ruleProgress is what the readers of a rule know about it.
type ruleProgress struct {
	progress
	repair repairState
}

// source is how far an input has got.
type source struct {
	ruleProgress
	name     string
	schedule spec.Schedule
	lead     time.Duration // From a slot of the reader to the latest time at which the input's result is visible to it.
	past     bool
	// repairLead replaces lead in a repair, which sees every result up to its own timestamp, whatever the order of the rules.
	repairLead time.Duration
}

type sources []source

// sourcesOf returns the inputs of a rule. At the same slot, it depends only on earlier rules of its own group and on rules
// that do not read its group, so rules that read each other cannot deadlock.
func (r *runner) sourcesOf(ctx context.Context, st *ruleState) (list sources) {
	v := r.view.Load()
	ownGroup := func(in input) bool { return in.group.ID == r.group.ID }
	self := func(in input) bool { return ownGroup(in) && in.index == st.index }
	for _, in := range v.inputsOf(r.group.Tenant, st.RuleDefinition) {
		sc, key := in.group.Schedule(v.settings), in.group.ParsedRules[in.index].Key
		s := source{name: in.group.ParsedRules[in.index].Name(), schedule: sc, lead: min(sc.Offset-r.schedule.Offset, -1), past: in.past}
		p, exists := r.progressOf(ctx, in.group, key)
		if !exists {
			continue
		}
		s.ruleProgress, s.repairLead = p, sc.Offset-r.schedule.Offset
		precedes := ownGroup(in) && in.index < st.index
		if precedes {
			s.lead = 0
		} else if in.group.Align && r.group.Align && !ownGroup(in) && !v.mayRead(in, ownGroup) {
			s.lead = min(sc.Offset-r.schedule.Offset, 0)
		}
		// The slots that a failing rule has given up are not results. In a cycle they have to count, or it would never recover.
		if s.Failing && s.Filled.After(s.Last) && in.group.ParsedRules[in.index].Record != "" && (precedes || !v.mayRead(in, self)) {
			s.Filled = s.Last
		}
		list = append(list, s)
	}
	return list
}

// complete reports whether all inputs have their final results up to a slot of the reader.
func (list sources) complete(slot time.Time) bool {
	return !slices.ContainsFunc(list, func(s source) bool { return s.Filled.Before(s.schedule.AtOrBefore(slot.Add(s.lead))) })
}

// usable is like complete, but accepts missing history if only the latest samples are read.
func (list sources) usable(slot time.Time) bool {
	return !slices.ContainsFunc(list, func(s source) bool {
		need := s.schedule.AtOrBefore(slot.Add(s.lead))
		return s.Filled.Before(need) && (s.past || need.Before(s.Resumed) || need.After(s.Last))
	})
}

// failure returns a temporary error if an input is missing because it has one. Its absence then says nothing about the data.
func (list sources) failure(slot time.Time) error {
	for i, s := range list {
		if s.Failing && !list[i:i+1].usable(slot) {
			return series.Errorf(series.ErrNotReady, "the rule reads the results of rule %q, which is failing", s.name)
		}
	}
	return nil
}

// delay returns how late the slowest input delivers its results.
func (list sources) delay() (most time.Duration) {
	for _, s := range list {
		most = max(most, s.Delay)
	}
	return most
}

// remoteProgress caches the progress of a group that another node evaluates.
type remoteProgress struct {
	mu    sync.Mutex
	read  time.Time
	rules map[string]ruleProgress // nil until its checkpoint has been looked up.
}

// progressOf returns the progress of a rule on any node. A rule that has never been started has none.
func (m *Manager) progressOf(ctx context.Context, g *spec.Group, key string) (p ruleProgress, exists bool) {
	m.mu.Lock()
	r := m.runners[g.ID]
	m.mu.Unlock()
	if r != nil {
		r.state.Lock()
		defer r.state.Unlock()
		if st := r.byKey[key]; st != nil {
			return ruleProgress{st.progress, st.repair}, true
		}
		return p, false
	}
	entry, _ := m.view.Load().remote.LoadOrStore(g.ID, &remoteProgress{})
	c := entry.(*remoteProgress)
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.read) >= pollEvery {
		c.read = time.Now()
		c.mu.Unlock() // Other readers use the previous state meanwhile.
		ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
		saved, err := m.findStates(ctx, []*spec.Group{g})
		cancel()
		c.mu.Lock()
		if c.read = time.Now(); err == nil {
			c.rules = map[string]ruleProgress{}
			for key, s := range saved[g.ID].byKey() {
				c.rules[key] = ruleProgress{saved[g.ID].progressOf(s), s.Repair}
			}
		}
	}
	p, exists = c.rules[key]
	return p, exists || c.rules == nil
}
