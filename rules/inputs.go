package rules

import (
	"context"
	"slices"
	"time"
)

// inputs tracks the groups whose results a group reads, so that it does not overtake them while it catches up.
type inputs struct {
	view   *view // The source of groups.
	groups []*Group
	done   map[string]time.Time // By group ID: the last slot that is known to be complete.
}

// inputGroups returns the other groups of the tenant that may write a series that this group reads.
func (r *runner) inputGroups(v *view) (groups []*Group) {
	selectors, readsMore := map[string][]selector{}, false
	for _, rule := range r.rules {
		readsMore = readsMore || rule.readsMore
		for _, s := range rule.selectors {
			selectors[s.metric] = append(selectors[s.metric], s)
		}
	}
	isRead := func(d ruleDefinition) bool {
		selected := func(metric string) bool { return slices.ContainsFunc(selectors[metric], d.mayWrite) }
		return readsMore || selected("") || slices.ContainsFunc(d.metrics(), selected)
	}
	for _, g := range v.groups {
		if g.Tenant == r.group.Tenant && g.id != r.group.id && slices.ContainsFunc(g.rules, isRead) {
			groups = append(groups, g)
		}
	}
	return groups
}

// awaitInputs waits until the input groups, on any node, have written the samples that a slot would have seen on time. It
// waits only for earlier slots, so groups that read each other cannot deadlock. It returns false if it gives up.
func (r *runner) awaitInputs(ctx context.Context, s *Settings, sc schedule, slot time.Time) bool {
	// An input group with a longer offset resumes later, which is neither group's fault.
	resuming := max(time.Until(r.outage.until.Add(maxResumeDelay)), time.Until(resumeAt(r.outage, r.pauses, slot.Add(-sc.offset), maxResumeDelay)), 0)
	waiting, cancel := context.WithTimeout(ctx, resuming+progressWindow)
	defer cancel()
	in := r.inputs
	if v := r.view.Load(); v != in.view {
		in.view, in.groups = v, r.inputGroups(v)
	}
	ready := func(g *Group) bool {
		other := g.schedule(s)
		return !in.done[g.id].Before(other.atOrBefore(slot.Add(min(other.offset-sc.offset, -1))))
	}
	behind := slices.DeleteFunc(slices.Clone(in.groups), ready)
	if resuming > 0 && len(behind) > 0 {
		r.behindSince = time.Time{}
	}
	for pause := time.Duration(0); len(behind) > 0; pause = min(2*pause+time.Millisecond, pollEvery) {
		if !r.awaitProgress(waiting, behind[0], in.done[behind[0].id], pause) {
			if ctx.Err() != nil {
				return true // The next version of the group continues to wait.
			}
			r.warn("catching up without waiting for a group whose results this group reads", "input_file", behind[0].Namespace, "input_group", behind[0].Name)
			return false
		}
		states, err := r.states(waiting, behind)
		if err != nil {
			continue
		}
		behind = slices.DeleteFunc(behind, func(g *Group) bool {
			if states[g.id] == nil { // A new or removed group has nothing to catch up on.
				return true
			}
			in.done[g.id] = states[g.id].Slot
			return ready(g)
		})
	}
	return true
}

// awaitProgress sleeps for at most d. It returns earlier if this node evaluates g and has completed a slot after done.
// It returns false if ctx has ended.
func (m *Manager) awaitProgress(ctx context.Context, g *Group, done time.Time, d time.Duration) bool {
	var completed <-chan struct{}
	m.mu.Lock()
	if r := m.runners[g.id]; r != nil {
		completed = r.completed
		if c := r.latest.Load(); c != nil && c.Slot.After(done) {
			d = 0
		}
	}
	m.mu.Unlock()
	select {
	case <-ctx.Done():
	case <-completed:
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
