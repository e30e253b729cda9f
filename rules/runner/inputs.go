package runner

import (
	"context"
	"slices"
	"time"

	"herringbone/rules/spec"
	"herringbone/storage/series"
)

// RuleProgress is what the readers of a rule know about it.
type RuleProgress struct {
	progress
	repair repairState
}

// source is how far an input has got.
type source struct {
	RuleProgress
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
func (r *Runner) sourcesOf(ctx context.Context, st *ruleState) (list sources) {
	v := r.host.Graph()
	ownGroup := func(in input) bool { return in.group.ID == r.group.ID }
	self := func(in input) bool { return ownGroup(in) && in.index == st.index }
	for _, in := range v.inputsOf(r.group.Tenant, st.RuleDefinition) {
		sc, key := in.group.Schedule(v.settings), in.group.ParsedRules[in.index].Key
		s := source{name: in.group.ParsedRules[in.index].Name(), schedule: sc, lead: min(sc.Offset-r.schedule.Offset, -1), past: in.past}
		p, exists := r.host.ProgressOf(ctx, in.group, key)
		if !exists {
			continue
		}
		s.RuleProgress, s.repairLead = p, sc.Offset-r.schedule.Offset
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
