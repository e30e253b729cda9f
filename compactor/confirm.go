package compactor

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// This file lets the tenant API check a change before it stores it, and confirm it in advance. That can happen on any node.

// ShareOfChange returns the fraction of a tenant's flushed data that the settings in next expire, if they differ from those in
// old. It compares them with both those and the accepted settings, as the next retention run will.
func ShareOfChange(ctx context.Context, c RetentionReader, t series.Tenant, old, next Options, now time.Time) (float64, error) {
	from, to := newTunable(old).configured.of(t), newTunable(next).configured.of(t)
	if confirmationKey(from) == confirmationKey(to) {
		return 0, nil
	}
	if err := c.Refresh(ctx); err != nil {
		return 0, err
	}
	data := storedData{extents: extentsOf(c.Snapshot(), t), now: now, lateness: next.Levels.Lateness}
	share := classify(from, to, data, next.MaxExpireShare).Share
	accepted, found, err := acceptedOf(ctx, c, t)
	if found {
		share = max(share, classify(accepted, to, data, next.MaxExpireShare).Share)
	}
	return share, err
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

// ConfirmChange keeps a tenant's settings in next from being held. They still wait for the delay. If they equal those in old, it
// confirms nothing: a request about something else must not confirm a mistake in the configuration file.
func ConfirmChange(ctx context.Context, c PropertyCatalog, t series.Tenant, old, next Options, now time.Time) error {
	from, to := newTunable(old).configured.of(t), newTunable(next).configured.of(t)
	if confirmationKey(from) == confirmationKey(to) {
		return nil
	}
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
