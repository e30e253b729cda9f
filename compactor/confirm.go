package compactor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// This file lets the tenant API check a change before it stores it, and confirm it in advance. That can happen on any node.

// CheckChange returns an error if retention would hold a tenant's settings in next, unless the request confirms them. Confirmed
// settings are not held, but still wait for the delay.
//
// A confirmation covers all of the tenant's settings, including those in old, which the request did not choose. So that it never
// confirms a mistake in the configuration file, a request confirms nothing if it leaves retention unchanged or if old is held.
func CheckChange(ctx context.Context, c Catalog, t series.Tenant, old, next Options, confirmed bool, now time.Time) error {
	from, to := newTunable(old).configured.of(t), newTunable(next).configured.of(t)
	if confirmationKey(from) == confirmationKey(to) {
		return nil
	}
	facts, err := readChangeFacts(ctx, c, t, from, next, now)
	if err != nil {
		return fmt.Errorf("check how much data the new retention settings would expire: %w", err)
	}
	// The next retention run compares with the accepted settings, and the caller expects a comparison with the previous ones.
	share := max(facts.share(facts.accepted, to), facts.share(from, to))
	needsConfirmation := share > next.MaxExpireShare
	oldIsHeld := facts.holds(from)
	switch {
	case oldIsHeld && needsConfirmation:
		return series.Errorf(series.ErrInvalid, "another retention change of tenant %s (from %s to %s) is held, and this request would confirm it too; nothing was changed. "+
			`Undo or confirm that change first: see "herringbone retention status"`, t, facts.accepted, from)
	case confirmed && !oldIsHeld:
		return storeConfirmation(ctx, c, t, to, now)
	case needsConfirmation:
		return series.Errorf(series.ErrInvalid, "the new retention settings would expire about %.0f%% of the data of tenant %s, exceeding retention.max_share (%.0f%%); nothing was changed. "+
			`If this is intended, add --confirm to the command, or "confirm": true to the request`, 100*share, t, 100*next.MaxExpireShare)
	}
	return nil
}

// changeFacts are what the catalog knows about the retention of one tenant.
type changeFacts struct {
	tenant    series.Tenant
	accepted  settings
	pending   change // Zero if there is none.
	confirmed confirmations
	data      storedData // Only the flushed data.
	maxShare  float64
}

// readChangeFacts takes the current settings as accepted if retention has not run yet.
func readChangeFacts(ctx context.Context, c RetentionReader, t series.Tenant, current settings, o Options, now time.Time) (changeFacts, error) {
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
		tenant: t, accepted: accepted, pending: state.Changes[t], confirmed: confirmed, maxShare: o.MaxExpireShare,
		data: storedData{extents: extentsOf(snapshot, t), now: now, lateness: o.Levels.Lateness},
	}, errors.Join(stateErr, confirmedErr, acceptedErr)
}

// share returns the fraction of the tenant's data that a change expires.
func (f changeFacts) share(from, to settings) float64 {
	return classify(from, to, f.data, f.maxShare).Share
}

// holds reports whether retention has held some settings, or will when it sees them.
func (f changeFacts) holds(s settings) bool {
	isPending := f.pending.ID != "" && confirmationKey(f.pending.To) == confirmationKey(s)
	switch {
	case isPending && f.pending.State == stateHeld:
		return true
	case isPending && !f.pending.Provisional:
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
