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
	"herringbone/internal/human"
	"herringbone/storage/series"
)

// changeCheck takes the changes that lose too much out of the next settings.
//
// A refusal does not depend on later estimates, which fall as new data arrives. While any of the refused settings remains, a change
// of that scope passes only if it expires nothing, or if maxShare has been raised to the recorded loss.
type changeCheck struct {
	maxShare  float64
	old, next appliedRetention
	limits    map[series.Tenant]int64 // As configured.
	refusals  map[series.Tenant]error
}

// refusal is the last refused change of a tenant or of WholeStore.
type refusal struct {
	Change   []string `json:"change"`   // See changeCheck.settings.
	Limits   [2]int64 `json:"limits"`   // The configured limits of the scope and of the store.
	Settings []string `json:"settings"` // What remains of the change that lost too much.
	Share    float64  `json:"share"`    // The loss of that change, or 0 if the check only awaits another attempt.
	// Longer has the periods of this and earlier refused changes that keep anything longer than the accepted ones. Writes have
	// followed them, so a row expires only if they all expire it too, and undoing them needs a check.
	Longer []periods `json:"longer,omitempty"`
}

// change describes what needs a check in the settings of a tenant or of WholeStore, or returns "".
func (c *changeCheck) change(scope series.Tenant) string {
	var parts []string
	if from, to := c.old.of(scope), c.next.of(scope); scope != WholeStore && !reflect.DeepEqual(from, to) {
		if longer := c.old.Refused[scope].Longer; len(longer) > 0 && to.covers(from) && !to.covers(longer[0]) {
			from = longer[0]
		}
		parts = append(parts, fmt.Sprintf("changing retention from %s to %s", from, to))
	} else if len(c.old.Refused[scope].Longer) > 0 {
		parts = append(parts, fmt.Sprintf("changing retention back to %s", to))
	}
	if lowered(c.old.Sizes[scope], c.next.Sizes[scope]) {
		parts = append(parts, "a size limit of "+human.Bytes(c.next.Sizes[scope]))
	}
	if c.changesRules(scope) {
		parts = append(parts, fmt.Sprintf("changing the downsampling rules of tenant %s under a size limit", scope))
	}
	return strings.Join(parts, " with ")
}

func (c *changeCheck) limited(scope series.Tenant) bool {
	return c.limits[scope] > 0 || c.limits[WholeStore] > 0
}

// changesRules reports whether a tenant has other downsampling rules, and a size limit that may expire data for them.
func (c *changeCheck) changesRules(t series.Tenant) bool {
	return c.limited(t) && !c.old.sameRules(c.next, t)
}

// settings lists the parts of a change: a lowered limit, downsampling rules, new periods and removed rules.
func (c *changeCheck) settings(scope series.Tenant, from periods) (list []string) {
	if lowered(c.old.Sizes[scope], c.next.Sizes[scope]) {
		list = append(list, fmt.Sprintf("a limit of %d bytes", c.next.Sizes[scope]))
	}
	if scope == WholeStore {
		return list
	}
	if c.changesRules(scope) {
		list = append(list, "the downsampling rules "+c.next.Downsampling[scope].Rules.String())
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
	configured := slices.Concat(c.settings(scope, c.old.of(scope)), c.settings(scope, nil))
	r.Settings = slices.DeleteFunc(slices.Clone(r.Settings), func(s string) bool { return !slices.Contains(configured, s) })
	if len(r.Settings) == 0 {
		return refusal{}
	}
	return r
}

// needsFlush reports whether a change that the last run has not refused may expire anything, also for tenants without files.
func (c *changeCheck) needsFlush() bool {
	scopes := slices.Concat(slices.Collect(maps.Keys(c.old.Tenants)), slices.Collect(maps.Keys(c.next.Tenants)), slices.Collect(maps.Keys(c.next.Sizes)),
		slices.Collect(maps.Keys(c.old.Downsampling)), slices.Collect(maps.Keys(c.next.Downsampling)))
	return c.old.Raised.loweredBy(c.next) || !reflect.DeepEqual(c.old.Default, c.next.Default) || slices.ContainsFunc(scopes, func(scope series.Tenant) bool {
		return c.change(scope) != "" && !c.repeated(scope) && (c.limited(scope) || len(c.old.Refused[scope].Longer) > 0 || !c.next.of(scope).covers(c.old.of(scope)))
	})
}

// run checks each tenant's settings as a whole. It then checks a lower limit for the store together with those that passed.
func (c *changeCheck) run(ctx context.Context, f forecast) {
	settled := func(scope series.Tenant) bool { // Downsampling rules may come to expire nothing, as when another tenant's are undone.
		return c.change(scope) == "" || c.repeated(scope) && !c.changesRules(scope) && c.refuseAgain(scope)
	}
	tenants := slices.DeleteFunc(f.snapshot.Tenants(), settled)
	losses, losing := f.losses(ctx, c.old, c.withOldStoreLimit(), tenants), []series.Tenant{WholeStore}
	for _, t := range tenants {
		if c.allows(t, t, losses[t]) && losses[t].found {
			losing = append(losing, t)
		}
	}
	c.checkRulesInStore(ctx, f, tenants, c.withOldStoreLimit())
	if settled(WholeStore) {
		return
	}
	waits := len(c.refusals) > 0
	unchanged := waits && len(tenants) == 0 && c.repeated(WholeStore)
	// A limit does not count the rows of longer refused periods, so its loss is unknown until they are accepted or undone.
	unknown := slices.ContainsFunc(slices.Collect(maps.Values(c.next.Refused)), func(r refusal) bool { return len(r.Longer) > 0 })
	if !unchanged && !unknown {
		losses = f.losses(ctx, c.old, c.next, losing)
		worst := slices.MaxFunc(losing, func(a, b series.Tenant) int { return cmp.Compare(losses[a].share, losses[b].share) })
		waits = c.allows(WholeStore, worst, losses[worst]) && waits && losses[WholeStore].found
	}
	if waits {
		c.waitFor(slices.Min(slices.Collect(maps.Keys(c.refusals))))
	}
}

// withOldStoreLimit returns the next settings without a lower limit for the store.
func (c *changeCheck) withOldStoreLimit() appliedRetention {
	next := c.next
	if c.change(WholeStore) != "" {
		next.Sizes = maps.Clone(next.Sizes)
		next.Sizes[WholeStore] = c.old.Sizes[WholeStore]
	}
	return next
}

// waitFor holds back a lower limit for the store, which may rely on the space that a tenant's change frees.
func (c *changeCheck) waitFor(t series.Tenant) {
	if change := c.change(WholeStore); change != "" {
		c.refuse(WholeStore, 0, series.Errorf(plan.ErrRefused, "%s for the store waits until the retention change of tenant %s is applied or undone; without that change, it may expire the oldest data of all tenants", change, t))
	}
}

// allows refuses the change of a scope unless a loss, possibly in one of its tenants, is small enough.
func (c *changeCheck) allows(scope, of series.Tenant, l loss) bool {
	switch {
	case l.err != nil:
		c.refuse(scope, 0, series.Errorf(plan.ErrRefused, "could not check the new retention settings of %s (set retention.max_share to 1 to skip the check): %w", scopeName(scope), l.err))
	case l.found && c.refuseAgain(scope):
	case l.share > c.maxShare:
		amount := "would expire about"
		if l.share-l.doubt <= c.maxShare {
			amount = "may expire, with a margin for sampled or unreadable files, up to"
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

func (c *changeCheck) refuse(scope series.Tenant, share float64, err error) {
	c.refusals[scope] = errors.Join(c.refusals[scope], err)
	c.postpone(scope, share)
}

// postpone puts back the old periods and downsampling rules of a scope, and its old limit if that was higher.
func (c *changeCheck) postpone(scope series.Tenant, share float64) {
	if c.change(scope) == "" {
		return
	}
	r, from, to := c.remaining(scope), c.old.of(scope), c.next.of(scope)
	r.Change, r.Limits, r.Longer = c.settings(scope, from), [2]int64{c.limits[scope], c.limits[WholeStore]}, c.old.Refused[scope].Longer
	if share > c.maxShare {
		if r.Settings, r.Share = r.Change, share; len(r.Change) == 0 { // It undoes a longer period.
			r.Settings = c.settings(scope, nil)
		}
	}
	if scope != WholeStore {
		r.Longer, c.next.Tenants[scope] = addLonger(r.Longer, from, to), from
	}
	if c.changesRules(scope) {
		c.next.Downsampling[scope] = c.old.Downsampling[scope]
	}
	c.next.Refused[scope] = r
	if limit := c.old.Sizes[scope]; limit == 0 {
		delete(c.next.Sizes, scope)
	} else if lowered(limit, c.next.Sizes[scope]) {
		c.next.Sizes[scope] = limit
	}
}
