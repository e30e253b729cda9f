package rules

import (
	"slices"
	"strings"
	"time"

	"github.com/prometheus/prometheus/model/labels"
)

// The Alertmanager's defaults.
const (
	groupWait     = 30 * time.Second
	groupInterval = 5 * time.Minute
)

// alertmanager models an Alertmanager that puts each alert in a group of its own. The alert Cause inhibits all alerts
// whose names start with Symptom and that have the same id.
type alertmanager struct {
	alerts  []*groupedAlert
	started []alertEvent // An alert that was unknown, resolved or expired became active.
	pages   []alertEvent
}

type groupedAlert struct {
	labels         labels.Labels
	start, end     time.Time
	flushAt        time.Time
	flushed, paged bool
}

type alertEvent struct {
	at       time.Time
	name, id string
}

func eventOf(ls labels.Labels, at time.Time) alertEvent {
	return alertEvent{at, ls.Get(labels.AlertName), ls.Get("id")}
}

// alertmanager replays everything that has been sent. Causes take two seconds to arrive, as from a busy node, so they are
// overtaken by symptoms that are sent at the same time.
func (s *simulation) alertmanager() *alertmanager {
	s.lock.Lock()
	defer s.lock.Unlock()
	am, received := &alertmanager{}, slices.Clone(s.notified)
	for i := range received {
		if received[i].Name() == "Cause" {
			received[i].at = received[i].at.Add(2 * time.Second)
		}
	}
	slices.SortStableFunc(received, func(a, b notification) int { return a.at.Compare(b.at) })
	for _, n := range received {
		if n.EndsAt.Before(n.StartsAt) {
			s.t.Errorf("at %v, %v ends before it starts", n.at.Sub(s.start), n.Labels)
		}
		am.flushUntil(n.at)
		before := len(am.started)
		am.receive(n)
		if age := n.at.Sub(n.StartsAt); len(am.started) > before && age > groupWait/2 {
			s.t.Errorf("at %v, %v is new but started %v ago, which defeats group_wait", n.at.Sub(s.start), n.Labels, age)
		}
	}
	am.flushUntil(time.Now())
	return am
}

func (am *alertmanager) receive(n notification) {
	i := slices.IndexFunc(am.alerts, func(a *groupedAlert) bool { return labels.Equal(a.labels, n.Labels) })
	if i < 0 {
		i = len(am.alerts)
		am.alerts = append(am.alerts, &groupedAlert{labels: n.Labels, flushAt: n.at.Add(groupWait)})
	}
	a := am.alerts[i]
	if a.end.After(n.at) {
		a.start = earlier(a.start, n.StartsAt)
	} else {
		a.start = n.StartsAt
		if n.EndsAt.After(n.at) {
			am.started = append(am.started, eventOf(a.labels, n.at))
		}
	}
	a.end = n.EndsAt
	if !a.flushed && a.start.Add(groupWait).Before(n.at) {
		a.flushAt = n.at
	}
}

// flushUntil flushes the groups that are due, in order.
func (am *alertmanager) flushUntil(now time.Time) {
	for len(am.alerts) > 0 {
		a := slices.MinFunc(am.alerts, func(a, b *groupedAlert) int { return a.flushAt.Compare(b.flushAt) })
		at := a.flushAt
		switch {
		case at.After(now):
			return
		case !a.end.After(at):
			am.alerts = slices.DeleteFunc(am.alerts, func(other *groupedAlert) bool { return other == a })
		case !a.paged && !am.inhibited(a, at):
			a.paged, am.pages = true, append(am.pages, eventOf(a.labels, at))
		}
		a.flushed, a.flushAt = true, at.Add(groupInterval)
	}
}

func (am *alertmanager) inhibited(target *groupedAlert, at time.Time) bool {
	return strings.HasPrefix(target.labels.Get(labels.AlertName), "Symptom") && slices.ContainsFunc(am.alerts, func(a *groupedAlert) bool {
		return a.labels.Get(labels.AlertName) == "Cause" && a.labels.Get("id") == target.labels.Get("id") && a.end.After(at)
	})
}
