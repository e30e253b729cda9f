package retention

import (
	"context"
	"time"

	"herringbone/internal/work"
	"herringbone/storage/series"
)

// This file keeps the accepted retention periods in memory for the write path.
//
// Senders do not retry a rejected sample, so undoing a mistaken period would not bring it back. A node therefore accepts what either
// its own or the accepted period retains. For a tenant that has files, that holds before any retention run has seen the edit.
// An outdated copy accepts samples for a few seconds after a shorter period has applied, and they then expire.

const (
	readAcceptedEvery = 5 * time.Second
	// readAcceptedWithin bounds how long an unavailable catalog delays Admission.Refresh.
	readAcceptedWithin = 2 * time.Second
)

// acceptedPeriods has the longest accepted period of each tenant, where 0 is forever. It is never modified.
type acceptedPeriods struct {
	text      string // The value of appliedProperty.
	byDefault time.Duration
	tenants   map[series.Tenant]time.Duration
	drops     dropAges
}

func (p *acceptedPeriods) of(t series.Tenant) time.Duration {
	if own, found := p.tenants[t]; found {
		return own
	}
	return p.byDefault
}

// Refresh reads the record of the clock and the accepted periods. If that fails, it keeps the previous ones, and retention runs report the cause.
func (a *Admission) Refresh(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, readAcceptedWithin)
	defer cancel()
	a.refreshing.Lock()
	defer a.refreshing.Unlock()
	if clock, err := storedClock(ctx, a.opts.Catalog); err == nil {
		a.clock.Store(&clock)
	}
	text, err := a.opts.Catalog.BucketProperty(ctx, appliedProperty)
	last := a.accepted.Load()
	unchanged := last != nil && last.text == text
	if err != nil || text == "" || unchanged {
		return
	}
	record, err := parseAccepted(text)
	if err != nil {
		return
	}
	next := &acceptedPeriods{text: text, byDefault: record.Default.longest(), tenants: map[series.Tenant]time.Duration{}, drops: dropAges{}}
	for t, own := range record.Tenants {
		next.tenants[t] = own.longest()
	}
	for _, own := range record.Downsampling {
		next.drops.add(own.Rules)
	}
	a.accepted.Store(next)
}

// Run calls Refresh regularly, until ctx ends.
func (a *Admission) Run(ctx context.Context) error {
	for work.Sleep(ctx, readAcceptedEvery) == nil {
		a.Refresh(ctx)
	}
	return nil
}
