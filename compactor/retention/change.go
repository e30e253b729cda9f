package retention

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"herringbone/compactor/plan"
	"herringbone/storage/series"
)

// This file decides what becomes of new settings. It does no I/O.
//
// Every scope has accepted settings, which govern its files, and at most one pending change:
//
//	New settings                                State      Queries     Files
//	provably keep as much, or there is no data  accepted   follow      follow
//	expire up to max_share                      waiting    follow      unchanged until the delay ends
//	expire more                                 held       unchanged   unchanged
//
// The share is rough on purpose. It only decides whether somebody must confirm. What protects the data is the delay, during which
// undoing the change restores everything, so a better estimate would prevent no loss. Data can arrive during the delay, so a waiting
// change is classified again when it falls due.

type changeState string

const (
	stateAccepted changeState = "accepted"
	stateWaiting  changeState = "waiting"
	stateHeld     changeState = "held"
)

// change is the pending change of one scope. Several can have the same ID: see withIDs.
type change struct {
	ID    string      `json:"id"`
	State changeState `json:"state"`
	From  settings    `json:"from"` // The accepted settings.
	To    settings    `json:"to"`
	// Share and Bytes are what the change would have expired when it was first seen, or when it was held after its wait.
	Share float64 `json:"share"`
	Bytes int64   `json:"bytes"`
	// Provisional means that some samples may not have been counted. Each run then classifies the change again.
	Provisional bool `json:"provisional,omitempty"`
	// Since and Deadline are the start and the end of the wait, in milliseconds. A held change has neither.
	Since    int64 `json:"since,omitempty"`
	Deadline int64 `json:"deadline,omitempty"`
}

// storedData is what the catalog tells about the samples of a scope.
type storedData struct {
	extents extents
	// incomplete means that a flush has failed, so there may be samples that are in no file.
	incomplete bool
	now        time.Time
	lateness   time.Duration
	sparseRows int64
	storeLimit int64 // The configured size limit of the store; 0 is none.
}

// cutoff returns the time up to which some settings expire all series.
func (d storedData) cutoff(s settings) int64 {
	return max(s.Periods.cutoff(d.now), d.sizeCutoff(s.Size, retainedPercent))
}

// sizeCutoff returns the earliest time after which the data fits in a percentage of a limit. It stays behind the present by the
// lateness, so that a limit never expires or rejects live samples.
func (d storedData) sizeCutoff(limit, percent int64) int64 {
	if limit == 0 {
		return math.MinInt64
	}
	return min(d.extents.cutoff(percentOf(limit, percent)), d.now.Add(-d.lateness).UnixMilli())
}

// withSafeParts returns the accepted settings with each part of next that provably keeps as much. Under the scope's or the
// store's size limit, a new downsampling rule is not such a part even if it keeps the raw samples: its aggregates displace history.
func withSafeParts(accepted, next settings, storeLimit int64) settings {
	if next.Periods.covers(accepted.Periods) {
		accepted.Periods = next.Periods
	}
	limited := next.Size > 0 || storeLimit > 0
	addsRules := slices.ContainsFunc(next.Rules, func(r plan.Rule) bool { return !accepted.Rules.contains(r) })
	mayDisplace := limited && addsRules
	if !next.Rules.dropsSamples() && !mayDisplace {
		accepted.Rules = next.Rules
	}
	accepted.Size = larger(accepted.Size, next.Size)
	return accepted
}

// classify returns the change from the accepted settings to the next ones, without an ID or a deadline.
func classify(accepted, next settings, data storedData, maxShare float64) change {
	c := change{From: withSafeParts(accepted, next, data.storeLimit), To: next, Provisional: data.incomplete}
	noData := len(data.extents) == 0 && !data.incomplete
	if c.From.equal(next) || noData {
		c.State = stateAccepted
		return c
	}
	kept := data.extents.bytesAfter(data.cutoff(c.From))
	c.Bytes = data.bytesAtRisk(data.cutoff(c.From), data.cutoff(next))
	c.Share = float64(c.Bytes) / float64(max(kept, 1))
	c.State = stateWaiting
	if c.Share > maxShare {
		c.State = stateHeld
	}
	return c
}

// withIDs names the changes that a run sees for the first time. They may come from several edits, and a confirmation must not apply
// one that the administrator did not mean. So only those that set the same values share an ID, as all tenants do when the default changes.
func withIDs(changes map[series.Tenant]change) map[series.Tenant]change {
	members := map[string][]string{} // By change.newValues.
	for _, scope := range slices.Sorted(maps.Keys(changes)) {
		c := changes[scope]
		members[c.newValues()] = append(members[c.newValues()], fmt.Sprintf("%q %s", scope, c.To.key()))
	}
	named := map[series.Tenant]change{}
	for scope, c := range changes {
		c.ID = shortHash(strings.Join(members[c.newValues()], "\n"))
		named[scope] = c
	}
	return named
}

// newValues describes what a change sets, without the settings that it leaves as they are.
func (c change) newValues() string {
	var set periods
	for _, p := range c.To.Periods {
		same := func(old period) bool { return old.sameSelector(p) && old.Keep == p.Keep }
		if !slices.ContainsFunc(c.From.Periods, same) {
			set = append(set, p)
		}
	}
	removed := slices.DeleteFunc(slices.Clone(c.From.Periods), func(old period) bool { return slices.ContainsFunc(c.To.Periods, old.sameSelector) })
	text := fmt.Sprintf("%q without %q", set, removed)
	if c.From.Size != c.To.Size {
		text += fmt.Sprint(" size ", c.To.Size)
	}
	if c.From.Rules.String() != c.To.Rules.String() {
		text += " rules " + c.To.Rules.String()
	}
	return text
}

// scheduled returns a pending change with its state and deadline under the current options. A held change starts to wait once
// maxShare allows it. Lowering maxShare does not hold a waiting one again.
func (c change) scheduled(now time.Time, delay time.Duration, maxShare float64) change {
	if c.State == stateHeld && c.Share > maxShare {
		return c
	}
	c.State = stateWaiting
	if c.Since == 0 {
		c.Since = now.UnixMilli()
	}
	c.Deadline = c.Since + delay.Milliseconds()
	return c
}

// mayOutgrow reports whether a change waits because its share was within maxShare, and could exceed that. One that began to wait
// with a larger share was allowed to by an administrator.
func (c change) mayOutgrow(maxShare float64) bool {
	return c.State == stateWaiting && c.Share <= maxShare && maxShare < 1
}

// Approval is what an administrator has asked a retention run to apply.
type Approval struct {
	ID       string // This change, whether it is waiting or held.
	EndWaits bool   // All waiting changes.
	all      bool   // All changes.
}

// confirms reports whether the administrator has accepted a change, however much it expires.
func (by Approval) confirms(c change) bool { return by.all || by.ID == c.ID }

// applies reports whether a pending change is to be applied now.
func (c change) applies(now time.Time, by Approval) bool {
	if by.confirms(c) {
		return true
	}
	return c.State == stateWaiting && !c.Provisional && (by.EndWaits || now.UnixMilli() >= c.Deadline)
}

// expiredNothing reports whether a change would have removed no samples when it was classified. The estimate does not cover
// unflushed samples, selective rules or downsampling.
func (c change) expiredNothing() bool {
	return c.Bytes == 0 && c.Share == 0 && !c.Provisional && !c.From.hasRules() && !c.To.hasRules()
}

// pausesExpiry reports whether the accepted periods must not be applied, because the new ones may keep what they expire.
func (c change) pausesExpiry() bool { return !c.From.Periods.covers(c.To.Periods) }

// pausesDrops reports whether raw samples may wait to be dropped, because the new downsampling rules are not accepted yet.
func (c change) pausesDrops() bool {
	return c.From.Rules.String() != c.To.Rules.String() && (c.From.Rules.dropsSamples() || c.To.Rules.dropsSamples())
}
