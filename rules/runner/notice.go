package runner

import (
	"slices"
	"time"

	promrules "github.com/prometheus/prometheus/rules"
)

// notice is what the Alertmanager has been told about an alert. It lags behind the alert while evaluations are silent.
//
// Groups run independently, so an alert can be sent before the one that inhibits it. The Alertmanager allows for that by
// delaying the first notification by group_wait, but it counts that delay from StartsAt. Whenever an alert is new to the
// Alertmanager, StartsAt therefore has to be the current time, and later sends must not move it back.
type notice struct {
	StartsAt   time.Time `json:"startsAt,omitzero"`   // Set from the first send of a firing alert until that of its resolution.
	ValidUntil time.Time `json:"validUntil,omitzero"` // When it expires in the Alertmanager.
	Unsent     bool      `json:"unsent,omitempty"`    // It fired at a silent evaluation, and has not been sent since.
	// lastSlot is that of the last send. It is not saved, because the process may stop before the alert is delivered.
	lastSlot time.Time
}

// copyNotices gives alerts the notices that they had in an earlier list.
func copyNotices(alerts, from []SavedAlert) {
	notices := make(map[uint64]notice, len(from))
	for i := range from {
		notices[from[i].Labels.Hash()] = from[i].notice
	}
	for i := range alerts {
		alerts[i].notice = notices[alerts[i].Labels.Hash()]
	}
}

// restoreNotices is like copyNotices, for a list from another runner.
func restoreNotices(alerts, from []SavedAlert) {
	copyNotices(alerts, from)
	for i := range alerts {
		a := &alerts[i]
		a.lastSlot = time.Time{}
		if a.State() == promrules.StateFiring && !a.Unsent && a.StartsAt.IsZero() { // Saved by version 0.5 or earlier.
			a.StartsAt = a.FiredAt
		}
	}
}

// withhold notes which alerts fire without having been sent.
func withhold(alerts []SavedAlert) {
	for i := range alerts {
		if a := &alerts[i]; a.State() == promrules.StateFiring && a.StartsAt.IsZero() {
			a.Unsent = true
		}
	}
}

func (a SavedAlert) firesUnsent() bool { return a.Unsent && a.State() == promrules.StateFiring }

// firesOrIsKnown reports whether an alert fires, either in the rule or as far as the Alertmanager knows.
func (a SavedAlert) firesOrIsKnown() bool {
	return a.State() == promrules.StateFiring || !a.StartsAt.IsZero()
}

// endedUnsent returns the alerts that have stopped firing since an earlier list, and that were never sent.
func endedUnsent(alerts, before []SavedAlert) []SavedAlert {
	if !slices.ContainsFunc(before, SavedAlert.firesUnsent) {
		return nil
	}
	firing := map[uint64]bool{}
	for i := range alerts {
		firing[alerts[i].Labels.Hash()] = alerts[i].State() == promrules.StateFiring
	}
	return slices.DeleteFunc(slices.Clone(before), func(a SavedAlert) bool { return !a.firesUnsent() || firing[a.Labels.Hash()] })
}

// dueAlerts returns the alerts to send after the evaluation of a slot, and updates their notices. If no slot has been
// held and now equals slot, they are the same as in Prometheus. The first resolution of an alert is in ended instead of due.
func dueAlerts(alerts []SavedAlert, slot, now time.Time, resendDelay, validFor time.Duration) (due, ended []*promrules.Alert) {
	for i := range alerts {
		a := &alerts[i]
		known, resend := !a.StartsAt.IsZero(), a.lastSlot.Add(resendDelay).Before(slot)
		switch state := a.State(); {
		case state == promrules.StateFiring && (!known || resend):
			due = append(due, a.sendFiring(now, validFor))
		case state == promrules.StatePending && known: // It was resolved at a held slot, and has become active again.
			ended = append(ended, a.sendResolved(a.ActiveAt, a.ActiveAt))
		case state == promrules.StateInactive && !a.Unsent && known:
			ended = append(ended, a.sendResolved(a.FiredAt, a.ResolvedAt))
		case state == promrules.StateInactive && !a.Unsent && resend:
			due = append(due, a.sendResolved(a.FiredAt, a.ResolvedAt))
		default:
			continue
		}
		a.lastSlot = slot
	}
	return due, ended
}

// renewedAlerts returns the alerts that fire as far as the Alertmanager knows, and a copy of the list with their new notices.
//
// That includes those that have expired in an outage, although their incident may have ended and then pages once more. Alerts
// expire at different times, so leaving them out could renew a symptom without the cause that inhibits it.
func renewedAlerts(alerts []SavedAlert, now time.Time, validFor time.Duration) (due []*promrules.Alert, updated []SavedAlert) {
	updated = slices.Clone(alerts)
	for i := range updated {
		if a := &updated[i]; !a.StartsAt.IsZero() {
			due = append(due, a.sendFiring(now, validFor))
		}
	}
	return due, updated
}

// sendFiring treats an alert as new if it may have expired when it arrives, as after a long outage. If the Alertmanager
// still has it after all, it keeps the earlier start.
func (a *SavedAlert) sendFiring(now time.Time, validFor time.Duration) *promrules.Alert {
	// Regular sends are never this late: they come after at most half of validFor.
	arrivesBy := now.Add(validFor / 8)
	if a.StartsAt.IsZero() || a.ValidUntil.Before(arrivesBy) {
		a.StartsAt = now
	}
	a.ValidUntil, a.Unsent = now.Add(validFor), false
	return &promrules.Alert{Labels: a.Labels, Annotations: a.Annotations, FiredAt: a.StartsAt, ValidUntil: a.ValidUntil}
}

func (a *SavedAlert) sendResolved(start, end time.Time) *promrules.Alert {
	a.StartsAt = time.Time{}
	return &promrules.Alert{Labels: a.Labels, Annotations: a.Annotations, FiredAt: start, ResolvedAt: end}
}
