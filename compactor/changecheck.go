package compactor

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strings"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/plan"
	"herringbone/storage/human"
	"herringbone/storage/series"
)

// changeCheck takes the changes that lose too much out of the next settings.
//
// A refusal does not depend on later estimates, which fall as new data arrives. While any of the refused settings remains, a change
// of that scope passes only if it expires nothing, or if maxShare has been raised to the recorded loss.
//
// The longer periods of a refused change still apply, because writes already follow them.
type changeCheck struct {
	maxShare  float64
	old, next appliedRetention
	limits    map[series.Tenant]int64 // As configured.
	refusals  map[series.Tenant]error
	losses    func(next appliedRetention, scopes ...series.Tenant) map[series.Tenant]loss // Compared with old.
}

// refusal is the last refused change of a tenant or of WholeStore.
type refusal struct {
	Change   []string `json:"change"`   // See changeCheck.settings.
	Limits   [2]int64 `json:"limits"`   // The configured limits of the scope and of the store.
	Settings []string `json:"settings"` // What remains of the change that lost too much.
	Share    float64  `json:"share"`    // The loss of that change, or 0 if the check only awaits another attempt.
	// Paused means that even the longer periods were refused, because the rows that they bring back would displace too much under a
	// size limit. Nothing expires by age then.
	Paused bool `json:"paused,omitempty"`
}

// change describes what needs a check in the settings of a tenant or of WholeStore, or returns "".
func (c *changeCheck) change(scope series.Tenant) string {
	var parts []string
	if from, to := c.old.of(scope), c.next.of(scope); scope != WholeStore && !reflect.DeepEqual(from, to) {
		parts = append(parts, fmt.Sprintf("changing retention from %s to %s", from, to))
	}
	if lowered(c.old.Sizes[scope], c.next.Sizes[scope]) {
		parts = append(parts, "a size limit of "+human.Bytes(c.next.Sizes[scope]))
	}
	return strings.Join(parts, " with ")
}

// settings lists the parts of a change: a lowered limit, new periods and removed rules.
func (c *changeCheck) settings(scope series.Tenant, from periods) (list []string) {
	if lowered(c.old.Sizes[scope], c.next.Sizes[scope]) {
		list = append(list, fmt.Sprintf("a limit of %d bytes", c.next.Sizes[scope]))
	}
	if scope == WholeStore {
		return list
	}
	for _, p := range c.next.of(scope) {
		if !from.has(p) {
			p.Match = slices.SortedFunc(slices.Values(p.Match), func(a, b *labels.Matcher) int { return cmp.Compare(a.String(), b.String()) })
			list = append(list, periods{p}.String())
		}
	}
	for _, old := range from {
		if !slices.ContainsFunc(c.next.of(scope), old.sameSelector) {
			list = append(list, "no rule for "+old.Match.String())
		}
	}
	return list
}

// repeated reports whether the last run refused the same change under the same limits.
func (c *changeCheck) repeated(scope series.Tenant) bool {
	r, found := c.old.Refused[scope]
	return found && slices.Equal(r.Change, c.settings(scope, c.old.of(scope))) && r.Limits == [2]int64{c.limits[scope], c.limits[WholeStore]}
}

// remaining returns the part of the last refusal that is still configured, or the zero value.
func (c *changeCheck) remaining(scope series.Tenant) refusal {
	r := c.old.Refused[scope]
	r.Settings = slices.DeleteFunc(c.settings(scope, c.old.of(scope)), func(s string) bool { return !slices.Contains(r.Settings, s) })
	if len(r.Settings) == 0 {
		return refusal{}
	}
	return r
}

// needsFlush reports whether a change that the last run has not refused may expire anything, also for tenants without files.
func (c *changeCheck) needsFlush() bool {
	scopes := slices.Concat(slices.Collect(maps.Keys(c.old.Tenants)), slices.Collect(maps.Keys(c.next.Tenants)), slices.Collect(maps.Keys(c.next.Sizes)))
	return !reflect.DeepEqual(c.old.Default, c.next.Default) || slices.ContainsFunc(scopes, func(scope series.Tenant) bool {
		limited := c.limits[scope] > 0 || c.limits[WholeStore] > 0
		return c.change(scope) != "" && !c.repeated(scope) && (limited || !c.next.of(scope).covers(c.old.of(scope)))
	})
}

// run checks each tenant's settings as a whole. It then checks a lower limit for the store together with those that passed.
func (c *changeCheck) run(all []series.Tenant) {
	settled := func(scope series.Tenant) bool {
		return c.change(scope) == "" || c.repeated(scope) && c.refuseAgain(scope)
	}
	tenants, first := slices.DeleteFunc(all, settled), c.next
	if c.change(WholeStore) != "" {
		first.Sizes = maps.Clone(first.Sizes)
		first.Sizes[WholeStore] = c.old.Sizes[WholeStore]
	}
	losses, losing := c.losses(first, tenants...), []series.Tenant{WholeStore}
	for _, t := range tenants {
		if c.allows(t, t, losses[t]) && losses[t].share > 0 {
			losing = append(losing, t)
		}
	}
	if !settled(WholeStore) {
		losses = c.losses(c.next, losing...)
		worst := slices.MaxFunc(losing, func(a, b series.Tenant) int { return cmp.Compare(losses[a].share, losses[b].share) })
		c.allows(WholeStore, worst, losses[worst])
	}
}

// allows refuses the change of a scope unless a loss, possibly in one of its tenants, is small enough.
func (c *changeCheck) allows(scope, of series.Tenant, l loss) bool {
	switch {
	case l.err != nil:
		c.refuse(scope, 0, series.Errorf(plan.ErrRefused, "could not check the new retention settings of %s (set retention.max_share to 1 to skip the check): %w", scopeName(scope), l.err))
	case l.share > 0 && c.refuseAgain(scope):
	case l.share > c.maxShare:
		amount := "would expire about"
		if l.share-l.doubt <= c.maxShare {
			amount = "cannot be checked exactly while files are unreadable or await a rewrite, and may expire"
		}
		c.refuse(scope, l.share, series.Errorf(plan.ErrRefused, "%s %s %.0f%% of the data of %s, exceeding retention.max_share (%.0f%%); the change was not applied. If it is intended, raise retention.max_share temporarily",
			c.change(scope), amount, math.Ceil(100*l.share), scopeName(of), 100*c.maxShare))
	}
	return c.refusals[scope] == nil
}

// refuseAgain refuses a change that has refused settings, unless they have been confirmed. It reports whether it did.
func (c *changeCheck) refuseAgain(scope series.Tenant) bool {
	r := c.remaining(scope)
	if r.Share <= c.maxShare {
		return false
	}
	c.refuse(scope, 0, series.Errorf(plan.ErrRefused, "%s was not applied to %s: it has settings (%s) from a change that was estimated to expire %.0f%% of the data, exceeding retention.max_share (%.0f%%). Undo or replace all of them. If they are intended, raise retention.max_share temporarily",
		c.change(scope), scopeName(scope), strings.Join(r.Settings, "; "), math.Ceil(100*r.Share), 100*c.maxShare))
	return true
}

// refuse puts back the old periods and the old limit of a scope, where they keep more.
func (c *changeCheck) refuse(scope series.Tenant, share float64, err error) {
	if c.refusals[scope] = errors.Join(c.refusals[scope], err); c.change(scope) == "" {
		return
	}
	r, applied := c.remaining(scope), c.old.of(scope)
	if scope != WholeStore {
		longer := applied.covering(c.next.of(scope))
		if r.Paused = !reflect.DeepEqual(longer, applied) && (r.Paused || !c.mayLengthen(scope, longer)); !r.Paused {
			applied = longer
		}
	}
	r.Change, r.Limits = c.settings(scope, applied), [2]int64{c.limits[scope], c.limits[WholeStore]}
	if share > c.maxShare {
		r.Settings, r.Share = r.Change, share
	}
	if c.next.Refused[scope] = r; scope != WholeStore {
		c.next.Tenants[scope] = applied
	}
	if limit := c.old.Sizes[scope]; limit == 0 {
		delete(c.next.Sizes, scope)
	} else if lowered(limit, c.next.Sizes[scope]) {
		c.next.Sizes[scope] = limit
	}
}

// mayLengthen checks longer periods on their own.
func (c *changeCheck) mayLengthen(t series.Tenant, longer periods) bool {
	next := c.next
	next.Tenants, next.Sizes = maps.Clone(next.Tenants), maps.Clone(next.Sizes)
	next.Tenants[t] = longer
	for scope, limit := range next.Sizes {
		if lowered(c.old.Sizes[scope], limit) {
			next.Sizes[scope] = c.old.Sizes[scope]
		}
	}
	l := c.losses(next, t)[t]
	return l.err == nil && l.share <= c.maxShare
}
