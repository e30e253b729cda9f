package rules

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	promrules "github.com/prometheus/prometheus/rules"

	"herringbone/rules/spec"
)

const checkpointFormat = 1

// checkpoint is the state of a group after a slot. It is immutable. The next owner of the group continues from it, and
// the API reports it. storage/catalog/FORMAT.md describes the JSON.
type checkpoint struct {
	Format   int           `json:"format"`
	Slot     time.Time     `json:"slot"`
	Offset   time.Duration `json:"offset,omitempty"`
	Started  time.Time     `json:"started"`
	Duration time.Duration `json:"duration"`
	Rules    []savedRule   `json:"rules"`
	Timeline timeline      `json:"timeline,omitzero"`
	// Definition is set for a group from a file, which can differ between nodes.
	Definition string `json:"definition,omitempty"`
}

type savedRule struct {
	Key      string        `json:"key"`
	Started  time.Time     `json:"started"`
	Duration time.Duration `json:"duration"`
	Error    string        `json:"error,omitempty"`
	Broken   bool          `json:"broken,omitempty"` // A retry does not cure the error, so its alerts are left to expire.
	Alerts   []savedAlert  `json:"alerts,omitempty"`
	Warnings []string      `json:"warnings,omitempty"`
	Progress progress      `json:"progress,omitzero"`
	Repair   repairState   `json:"repair,omitzero"`
	// StalledAt is the slot since which every evaluation has failed for lack of data. See lacksData.
	StalledAt time.Time `json:"stalledAt,omitzero"`
}

// stalledFor returns how long a rule has lacked data. Such attempts do not count as evaluations, so the rule is overdue.
func (s *savedRule) stalledFor(now time.Time) time.Duration {
	return now.Sub(cmp.Or(s.StalledAt, now))
}

type savedAlert struct {
	Labels          labels.Labels `json:"labels"`
	Annotations     labels.Labels `json:"annotations"`
	Value           string        `json:"value"`
	ActiveAt        time.Time     `json:"activeAt"`
	FiredAt         time.Time     `json:"firedAt,omitzero"`
	ResolvedAt      time.Time     `json:"resolvedAt,omitzero"`
	KeepFiringSince time.Time     `json:"keepFiringSince,omitzero"`
	notice
}

func (a *savedAlert) state() promrules.AlertState {
	switch {
	case !a.ResolvedAt.IsZero():
		return promrules.StateInactive
	case !a.FiredAt.IsZero():
		return promrules.StateFiring
	}
	return promrules.StatePending
}

func (a *savedAlert) alert() promrules.Alert {
	value, _ := strconv.ParseFloat(a.Value, 64) // Only informational.
	return promrules.Alert{
		State: a.state(), Labels: a.Labels, Annotations: a.Annotations, Value: value,
		ActiveAt: a.ActiveAt, FiredAt: a.FiredAt, ResolvedAt: a.ResolvedAt, KeepFiringSince: a.KeepFiringSince,
	}
}

func (r *rule) save() savedRule {
	s := savedRule{Key: r.Key, Started: r.started, Duration: r.duration, Warnings: r.warnings}
	if r.err != nil {
		s.Error = spec.Shorten(r.err).Error()
	}
	if r.alerting == nil {
		return s
	}
	r.alerting.ForEachActiveAlert(func(a *promrules.Alert) {
		s.Alerts = append(s.Alerts, savedAlert{
			Labels: a.Labels, Annotations: a.Annotations, Value: strconv.FormatFloat(a.Value, 'e', -1, 64),
			ActiveAt: a.ActiveAt, FiredAt: a.FiredAt, ResolvedAt: a.ResolvedAt, KeepFiringSince: a.KeepFiringSince,
		})
	})
	slices.SortFunc(s.Alerts, func(a, b savedAlert) int { return labels.Compare(a.Labels, b.Labels) })
	return s
}

// newer reports whether c is further on than other. Slot stands still while a group waits.
func (c *checkpoint) newer(other *checkpoint) bool {
	return cmp.Or(c.Slot.Compare(other.Slot), c.Timeline.Seen.Compare(other.Timeline.Seen)) > 0
}

// progressOf falls back to the group's slot for a new rule, and for a checkpoint of version 0.4.
func (c *checkpoint) progressOf(s savedRule) progress {
	if s.Progress.Last.IsZero() {
		return progressAt(c.Slot)
	}
	return s.Progress
}

// byKey returns the rules of a checkpoint, which may be nil.
func (c *checkpoint) byKey() map[string]savedRule {
	rules := map[string]savedRule{}
	if c != nil {
		for _, r := range c.Rules {
			rules[r.Key] = r
		}
	}
	return rules
}

// ProgressByKey returns the progress of each rule of a checkpoint, which may be nil. The result is never nil.
func (c *checkpoint) ProgressByKey() map[string]ruleProgress {
	rules := map[string]ruleProgress{}
	for key, s := range c.byKey() {
		rules[key] = ruleProgress{c.progressOf(s), s.Repair}
	}
	return rules
}
