package compactor

import (
	"cmp"
	"context"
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
type changeCheck struct {
	maxShare  float64
	old, next appliedRetention
	refusals  map[series.Tenant]error
}

// refusal is the last refused change of a tenant or of WholeStore.
type refusal struct {
	Change   []string `json:"change"`   // See changeCheck.settings.
	Settings []string `json:"settings"` // Those of them that were part of a change that lost too much.
	Share    float64  `json:"share"`    // The highest loss found, or 0 if the change only awaits another attempt.
	// Extended covers the accepted periods and the refused ones, if those lengthen any. Writes already follow them, so later
	// changes are also checked against these.
	Extended periods `json:"extended,omitempty"`
}

// change describes what needs a check in the settings of a tenant or of WholeStore, or returns "".
func (c *changeCheck) change(scope series.Tenant) string {
	var parts []string
	if from, to := c.old.of(scope), c.next.of(scope); scope != WholeStore && !reflect.DeepEqual(from, to) {
		parts = append(parts, fmt.Sprintf("changing retention from %s to %s", from, to))
	} else if len(c.old.Refused[scope].Extended) > 0 {
		parts = append(parts, fmt.Sprintf("changing retention back to %s", to))
	}
	if lowered(c.old.Sizes[scope], c.next.Sizes[scope]) {
		parts = append(parts, "a size limit of "+human.Bytes(c.next.Sizes[scope]))
	}
	return strings.Join(parts, " with ")
}

// settings lists the parts of a change: a lowered limit, new periods and removed rules.
func (c *changeCheck) settings(scope series.Tenant) (list []string) {
	if lowered(c.old.Sizes[scope], c.next.Sizes[scope]) {
		list = append(list, fmt.Sprintf("a limit of %d bytes", c.next.Sizes[scope]))
	}
	if scope == WholeStore {
		return list
	}
	for _, from := range []periods{c.old.of(scope), c.longest(scope)} {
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
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// longest returns the longest periods that a tenant has had since its last accepted change.
func (c *changeCheck) longest(t series.Tenant) periods {
	if extended := c.old.Refused[t].Extended; len(extended) > 0 {
		return extended
	}
	return c.old.of(t)
}

// losses returns the higher of the losses against the accepted periods and against the extended ones.
func (c *changeCheck) losses(ctx context.Context, f forecast, next appliedRetention, scopes []series.Tenant) map[series.Tenant]loss {
	losses := f.losses(ctx, c.old, next, scopes)
	if old, found := c.old.extended(); found {
		next, _ = next.extended()
		for t, l := range f.losses(ctx, old, next, scopes) {
			if losses[t].err == nil && (l.err != nil || l.share > losses[t].share) {
				losses[t] = l
			}
		}
	}
	return losses
}

// repeated reports whether the last run refused the same change.
func (c *changeCheck) repeated(scope series.Tenant) bool {
	r, found := c.old.Refused[scope]
	return found && slices.Equal(r.Change, c.settings(scope))
}

// remaining returns the part of the last refusal that is still configured, or the zero value.
func (c *changeCheck) remaining(scope series.Tenant) refusal {
	r := c.old.Refused[scope]
	left := slices.DeleteFunc(c.settings(scope), func(s string) bool { return !slices.Contains(r.Settings, s) })
	if len(left) == 0 {
		return refusal{}
	}
	return refusal{Settings: left, Share: r.Share}
}

// needsFlush reports whether a change that the last run has not refused may shorten anything, also for tenants without files.
func (c *changeCheck) needsFlush() bool {
	scopes := slices.Concat(slices.Collect(maps.Keys(c.old.Tenants)), slices.Collect(maps.Keys(c.next.Tenants)), slices.Collect(maps.Keys(c.next.Sizes)))
	return !c.next.Default.covers(c.old.Default) || slices.ContainsFunc(scopes, func(scope series.Tenant) bool {
		return (lowered(c.old.Sizes[scope], c.next.Sizes[scope]) || !c.next.of(scope).covers(c.longest(scope))) && !c.repeated(scope)
	})
}

// run checks each tenant's settings as a whole. It then checks a lower limit for the store together with those that passed.
func (c *changeCheck) run(ctx context.Context, f forecast) {
	settled := func(scope series.Tenant) bool {
		return c.change(scope) == "" || c.repeated(scope) && c.refuseAgain(scope, 0)
	}
	tenants, first := slices.DeleteFunc(f.snapshot.Tenants(), settled), c.next
	if c.change(WholeStore) != "" {
		first.Sizes = maps.Clone(first.Sizes)
		first.Sizes[WholeStore] = c.old.Sizes[WholeStore]
	}
	losses, losing := c.losses(ctx, f, first, tenants), []series.Tenant{WholeStore}
	for _, t := range tenants {
		if c.allows(t, t, losses[t]) && losses[t].share > 0 {
			losing = append(losing, t)
		}
	}
	if !settled(WholeStore) {
		losses = c.losses(ctx, f, c.next, losing)
		worst := slices.MaxFunc(losing, func(a, b series.Tenant) int { return cmp.Compare(losses[a].share, losses[b].share) })
		c.allows(WholeStore, worst, losses[worst])
	}
}

// allows refuses the change of a scope unless a loss, possibly in one of its tenants, is small enough.
func (c *changeCheck) allows(scope, of series.Tenant, l loss) bool {
	switch {
	case l.err != nil:
		c.refuse(scope, 0, series.Errorf(plan.ErrRefused, "could not check the new retention settings of %s (set retention.max_share to 1 to skip the check): %w", scopeName(scope), l.err))
	case l.share > 0 && c.refuseAgain(scope, l.share):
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
func (c *changeCheck) refuseAgain(scope series.Tenant, share float64) bool {
	r := c.remaining(scope)
	if r.Share <= c.maxShare {
		return false
	}
	c.refuse(scope, share, series.Errorf(plan.ErrRefused, "%s was not applied to %s: it has settings (%s) from a change that was estimated to expire %.0f%% of the data, exceeding retention.max_share (%.0f%%). Undo or replace all of them. If they are intended, raise retention.max_share temporarily",
		c.change(scope), scopeName(scope), strings.Join(r.Settings, "; "), math.Ceil(100*max(r.Share, share)), 100*c.maxShare))
	return true
}

// refuse puts back the old periods of a scope, and its old limit if that was higher.
func (c *changeCheck) refuse(scope series.Tenant, share float64, err error) {
	if c.refusals[scope] = errors.Join(c.refusals[scope], err); c.change(scope) == "" {
		return
	}
	r := c.remaining(scope)
	if r.Change = c.settings(scope); share > c.maxShare {
		r.Settings, r.Share = r.Change, max(r.Share, share)
	}
	if from := c.old.of(scope); scope != WholeStore {
		if longest := c.longest(scope).covering(c.next.of(scope)); !reflect.DeepEqual(longest, from) {
			r.Extended = longest
		}
		c.next.Tenants[scope] = from
	}
	c.next.Refused[scope] = r
	if limit := c.old.Sizes[scope]; limit == 0 {
		delete(c.next.Sizes, scope)
	} else if lowered(limit, c.next.Sizes[scope]) {
		c.next.Sizes[scope] = limit
	}
}
