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

// inputGroups returns the other groups of the tenant that write a metric that this group may read.
func (r *runner) inputGroups(v *view) (groups []*Group) {
	reads, readsAny := map[string]bool{}, false
	for _, rule := range r.rules {
		readsAny = readsAny || rule.readsAny
		for _, name := range rule.reads {
			reads[name] = true
		}
	}
	isRead := func(d ruleDefinition) bool {
		return readsAny || slices.ContainsFunc(d.metrics(), func(name string) bool { return reads[name] })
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
	waiting, cancel := context.WithTimeout(ctx, progressWindow)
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
	for pause := time.Duration(0); len(behind) > 0; pause = min(2*pause+time.Millisecond, pollEvery) {
		if !sleep(waiting, pause) {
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
