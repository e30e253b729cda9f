package retention

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// This file lets the tenant API check a change before it stores it, and confirm it in advance. That can happen on any node.

// CheckChange returns an error if retention would hold a tenant's settings in next, unless the request confirms them. Confirmed
// settings are not held, but still wait for the delay.
//
// A confirmation covers all of the tenant's settings, including those from the configuration file, which the request did not choose.
// So that it never confirms a mistake there, a request confirms nothing while any change is held, or the settings in old may yet be.
func CheckChange(ctx context.Context, c Catalog, t series.Tenant, old, next Options, confirmed bool, now time.Time) error {
	from, to := newTunable(old).configured.of(t), newTunable(next).configured.of(t)
	if from.equal(to) && !confirmed {
		return nil
	}
	facts, err := readChangeFacts(ctx, c, t, from, next, now)
	if err != nil {
		return fmt.Errorf("check how much data the new retention settings would expire: %w", err)
	}
	// The next retention run compares with the accepted settings, and the caller expects a comparison with the previous ones.
	share := max(facts.share(facts.accepted, to), facts.share(from, to))
	isLarge := share > next.MaxExpireShare
	keepsLess := !to.Periods.covers(from.Periods) || lowered(from.Size, to.Size)
	heldScope, held, anyIsHeld := facts.heldChange(from)
	involvesConfirmation := isLarge && (keepsLess || confirmed)
	switch {
	case anyIsHeld && involvesConfirmation:
		return series.Errorf(series.ErrInvalid, "a retention change of %s (from %s to %s) is held, so the new settings (%s), which exceed retention.max_share, cannot be confirmed; nothing was changed. "+
			`Undo the held change if it is a mistake, or else confirm it by its ID, and repeat the request. "herringbone retention status" shows it`,
			scopeName(heldScope), held.From, held.To, to)
	case anyIsHeld:
		return nil
	case isLarge && keepsLess && !confirmed:
		return series.Errorf(series.ErrInvalid, "the new retention settings (%s) would expire about %.0f%% of the data of tenant %s, exceeding retention.max_share (%.0f%%); nothing was changed. "+
			`If this is intended, add --confirm to the command, or "confirm": true to the request`, to, 100*share, t, 100*next.MaxExpireShare)
	case keepsLess && confirmed:
		return storeConfirmation(ctx, c, t, to, now)
	case isLarge: // The old settings keep no more and are not held, so they were confirmed. That covers these too.
		return storeConfirmation(ctx, c, t, to, now)
	}
	return nil
}

// changeFacts are what the catalog knows about the retention of one tenant.
type changeFacts struct {
	tenant    series.Tenant
	accepted  settings
	pending   map[series.Tenant]change // Of all scopes.
	confirmed confirmations
	data      storedData // Only the flushed data.
	maxShare  float64
}

// readChangeFacts takes the current settings as accepted if retention has not run yet.
func readChangeFacts(ctx context.Context, c Reader, t series.Tenant, current settings, o Options, now time.Time) (changeFacts, error) {
	if err := c.Refresh(ctx); err != nil {
		return changeFacts{}, err
	}
	snapshot := c.Snapshot()
	state, stateErr := retentionStateOf(snapshot)
	confirmed, confirmedErr := readConfirmations(ctx, c)
	accepted, found, acceptedErr := acceptedOf(ctx, c, t)
	if !found {
		accepted = current
	}
	return changeFacts{
		tenant: t, accepted: accepted, pending: state.Changes, confirmed: confirmed, maxShare: o.MaxExpireShare,
		data: storedData{extents: extentsOf(snapshot, t), now: now, lateness: o.Lateness, sparseRows: o.SparseRows},
	}, errors.Join(stateErr, confirmedErr, acceptedErr)
}

// share returns the fraction of the tenant's data that a change expires.
func (f changeFacts) share(from, to settings) float64 {
	return classify(from, to, f.data, f.maxShare).Share
}

// heldChange returns the change to the tenant's current settings if retention holds it or will, or else another scope's held change.
func (f changeFacts) heldChange(current settings) (scope series.Tenant, c change, found bool) {
	if f.holds(current) {
		return f.tenant, change{From: f.accepted, To: current}, true
	}
	for _, other := range slices.Sorted(maps.Keys(f.pending)) {
		if other != f.tenant && f.pending[other].State == stateHeld {
			return other, f.pending[other], true
		}
	}
	return "", change{}, false
}

// holds reports whether retention has held some settings of the tenant, or will when it sees them.
func (f changeFacts) holds(s settings) bool {
	own, found := f.pending[f.tenant]
	isPending := found && confirmationKey(own.To) == confirmationKey(s)
	switch {
	case isPending && own.State == stateHeld:
		return true
	case isPending && !own.Provisional:
		return false
	}
	return f.share(f.accepted, s) > f.maxShare && !f.confirmed.cover(f.tenant, s, f.data.now)
}

const (
	// confirmedProperty is the catalog property that holds confirmations, as JSON.
	confirmedProperty = catalog.RetentionConfirmedProperty
	// confirmationLifetime is how long a confirmation waits for a retention run. A change that is first seen later is held.
	confirmationLifetime = time.Hour
)

// confirmations are the latest changes that were confirmed in advance, by tenant.
type confirmations map[series.Tenant]confirmation

type confirmation struct {
	Settings string `json:"settings"` // See confirmationKey.
	Until    int64  `json:"until"`    // Milliseconds.
}

// confirmationKey leaves out the downsampling rules. They never hold a change, and only the compacting nodes know all of them.
func confirmationKey(s settings) string {
	s.Rules = nil
	return shortHash(s.key())
}

func (all confirmations) cover(t series.Tenant, s settings, now time.Time) bool {
	return all[t].Settings == confirmationKey(s) && now.UnixMilli() <= all[t].Until
}

// parseConfirmations ignores an unreadable text, which only causes changes to be held.
func parseConfirmations(text string) confirmations {
	var all confirmations
	if json.Unmarshal([]byte(text), &all) != nil || all == nil {
		return confirmations{}
	}
	return all
}

func readConfirmations(ctx context.Context, c PropertyReader) (confirmations, error) {
	text, err := c.BucketProperty(ctx, confirmedProperty)
	return parseConfirmations(text), err
}

// storeConfirmation replaces a tenant's confirmation, and removes those that have expired.
func storeConfirmation(ctx context.Context, c PropertyCatalog, t series.Tenant, to settings, now time.Time) error {
	own := confirmation{Settings: confirmationKey(to), Until: now.Add(confirmationLifetime).UnixMilli()}
	_, err := c.UpdateBucketProperty(ctx, confirmedProperty, func(old string) string {
		all := parseConfirmations(old)
		maps.DeleteFunc(all, func(_ series.Tenant, c confirmation) bool { return c.Until < now.UnixMilli() })
		all[t] = own
		text, _ := json.Marshal(all) // Strings and integers cannot fail.
		return string(text)
	})
	if err != nil {
		return fmt.Errorf("confirm the retention change: %w", err)
	}
	return nil
}
