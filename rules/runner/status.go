package runner

import (
	"time"

	"herringbone/rules/spec"
)

// Group returns the version of the group that the runner evaluates.
func (r *Runner) Group() *spec.Group { return r.group }

// Schedule returns the schedule that the group had when the runner was created.
func (r *Runner) Schedule() spec.Schedule { return r.schedule }

// Latest returns the last published state, or nil before the group's first slot. It does not block.
func (r *Runner) Latest() *Checkpoint { return r.latest.Load() }

// Progress returns how far a rule has got, if the group has it.
func (r *Runner) Progress(key string) (p RuleProgress, exists bool) {
	r.state.Lock()
	defer r.state.Unlock()
	if st := r.byKey[key]; st != nil {
		return RuleProgress{st.progress, st.repair}, true
	}
	return p, false
}

// Status summarizes the rules of a group.
type Status struct {
	Failing    int           // The rules whose latest evaluation failed.
	Warned     int           // The rules that cannot fire, or have missed an alert.
	Alerting   int           // The alerting rules.
	Duration   time.Duration // Of the latest evaluations, in total.
	Overdue    time.Duration // How long the next evaluation of the most delayed rule has been due.
	HistoryLag time.Duration // The age of the oldest slot that still has to be filled in.
}

// Status returns the current state of the rules.
func (r *Runner) Status(now time.Time) (s Status) {
	r.state.Lock()
	defer r.state.Unlock()
	for _, st := range r.rules {
		if st.saved.Error != "" {
			s.Failing++
		}
		if len(st.findings.Warnings()) > 0 {
			s.Warned++
		}
		if st.Alert != "" {
			s.Alerting++
		}
		s.Duration += st.saved.Duration
		s.Overdue = max(s.Overdue, now.Sub(r.schedule.After(st.attempted)), st.saved.StalledFor(now))
		s.HistoryLag = max(s.HistoryLag, now.Sub(r.schedule.After(st.Filled)))
	}
	return s
}
