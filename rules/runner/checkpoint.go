package runner

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	promrules "github.com/prometheus/prometheus/rules"

	"herringbone/rules/spec"
)

// CheckpointFormat is the version of the JSON.
const CheckpointFormat = 1

// Checkpoint is the state of a group after a slot. It is immutable. The next owner of the group continues from it, and
// the API reports it. storage/catalog/FORMAT.md describes the JSON.
type Checkpoint struct {
	Format   int           `json:"format"`
	Slot     time.Time     `json:"slot"`
	Offset   time.Duration `json:"offset,omitempty"`
	Started  time.Time     `json:"started"`
	Duration time.Duration `json:"duration"`
	Rules    []SavedRule   `json:"rules"`
	Timeline timeline      `json:"timeline,omitzero"`
	// Definition is set for a group from a file, which can differ between nodes.
	Definition string `json:"definition,omitempty"`
}

// SavedRule is the state of one rule of a Checkpoint.
type SavedRule struct {
	Key      string        `json:"key"`
	Started  time.Time     `json:"started"`
	Duration time.Duration `json:"duration"`
	Error    string        `json:"error,omitempty"`
	Broken   bool          `json:"broken,omitempty"` // A retry does not cure the error, so its alerts are left to expire.
	Alerts   []SavedAlert  `json:"alerts,omitempty"`
	Warnings []string      `json:"warnings,omitempty"`
	Progress progress      `json:"progress,omitzero"`
	Repair   repairState   `json:"repair,omitzero"`
	Findings Findings      `json:"findings,omitzero"`
	// Withheld is the value of the latest record, if that has withheldMark.
	Withheld float64 `json:"withheld,omitempty"`
	// StalledAt is the slot since which every evaluation has failed for lack of data. See lacksData.
	StalledAt time.Time `json:"stalledAt,omitzero"`
}

// StalledFor returns how long a rule has lacked data. Such attempts do not count as evaluations, so the rule is overdue.
func (s *SavedRule) StalledFor(now time.Time) time.Duration {
	return now.Sub(cmp.Or(s.StalledAt, now))
}

// SavedAlert is a pending, firing or recently resolved alert.
type SavedAlert struct {
	Labels          labels.Labels `json:"labels"`
	Annotations     labels.Labels `json:"annotations"`
	Value           string        `json:"value"`
	ActiveAt        time.Time     `json:"activeAt"`
	FiredAt         time.Time     `json:"firedAt,omitzero"`
	ResolvedAt      time.Time     `json:"resolvedAt,omitzero"`
	KeepFiringSince time.Time     `json:"keepFiringSince,omitzero"`
	notice
}

func (a *SavedAlert) State() promrules.AlertState {
	switch {
	case !a.ResolvedAt.IsZero():
		return promrules.StateInactive
	case !a.FiredAt.IsZero():
		return promrules.StateFiring
	}
	return promrules.StatePending
}

func (a *SavedAlert) alert() promrules.Alert {
	value, _ := strconv.ParseFloat(a.Value, 64) // Only informational.
	return promrules.Alert{
		State: a.State(), Labels: a.Labels, Annotations: a.Annotations, Value: value,
		ActiveAt: a.ActiveAt, FiredAt: a.FiredAt, ResolvedAt: a.ResolvedAt, KeepFiringSince: a.KeepFiringSince,
	}
}

func (r *rule) save() SavedRule {
	s := SavedRule{Key: r.Key, Started: r.started, Duration: r.duration, Warnings: r.warnings}
	if r.err != nil {
		s.Error = spec.Shorten(r.err).Error()
	}
	if r.alerting == nil {
		return s
	}
	r.alerting.ForEachActiveAlert(func(a *promrules.Alert) {
		s.Alerts = append(s.Alerts, SavedAlert{
			Labels: a.Labels, Annotations: a.Annotations, Value: strconv.FormatFloat(a.Value, 'e', -1, 64),
			ActiveAt: a.ActiveAt, FiredAt: a.FiredAt, ResolvedAt: a.ResolvedAt, KeepFiringSince: a.KeepFiringSince,
		})
	})
	slices.SortFunc(s.Alerts, func(a, b SavedAlert) int { return labels.Compare(a.Labels, b.Labels) })
	return s
}

// Newer reports whether c is further on than other. Slot stands still while a group waits.
func (c *Checkpoint) Newer(other *Checkpoint) bool {
	return cmp.Or(c.Slot.Compare(other.Slot), c.Timeline.Seen.Compare(other.Timeline.Seen)) > 0
}

// progressOf falls back to the group's slot for a new rule, and for a checkpoint of version 0.4.
func (c *Checkpoint) progressOf(s SavedRule) progress {
	if s.Progress.Last.IsZero() {
		return progressAt(c.Slot)
	}
	return s.Progress
}

// ByKey returns the rules of a checkpoint, which may be nil.
func (c *Checkpoint) ByKey() map[string]SavedRule {
	rules := map[string]SavedRule{}
	if c != nil {
		for _, r := range c.Rules {
			rules[r.Key] = r
		}
	}
	return rules
}

// ProgressByKey returns the progress of each rule of a checkpoint, which may be nil. The result is never nil.
func (c *Checkpoint) ProgressByKey() map[string]RuleProgress {
	rules := map[string]RuleProgress{}
	for key, s := range c.ByKey() {
		rules[key] = RuleProgress{c.progressOf(s), s.Repair}
	}
	return rules
}
