package iceberg

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"herringbone/internal/work"
	"herringbone/storage/catalog"
)

const (
	// checkInterval is how often all tables are compared with the catalog. Each snapshot has new manifests, so a table is
	// published more often only on request.
	checkInterval = time.Minute
	// requestInterval is how often the publisher looks for the requests of other nodes.
	requestInterval = time.Second
)

func (s *Service) poke() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// Run tracks the age of all snapshots, and publishes new ones while this node has that duty, until ctx ends.
// The catalog and the tenants' settings must have been read.
func (s *Service) Run(ctx context.Context) error {
	p := &publisher{Service: s, attempts: map[string]*attempt{}}
	retry := work.Retry{What: "checking the Iceberg tables", First: time.Second, Most: time.Minute, Log: s.opts.Log}
	var checked time.Time
	for ctx.Err() == nil {
		pause, wake := requestInterval, s.wake
		all := time.Since(checked) >= checkInterval
		switch err := p.round(ctx, all); {
		case err == nil:
			if retry.Succeeded(); all {
				checked = time.Now()
			}
		case ctx.Err() != nil, errors.Is(err, catalog.ErrUnavailable) && s.opts.Catalog.Unavailable(): // The catalog reports its own outages.
			wake = nil
		default:
			pause, wake = retry.Failed(err), nil
		}
		select {
		case <-ctx.Done():
		case <-wake:
		case <-time.After(pause):
		}
	}
	return nil
}

// publisher is the state of Run.
type publisher struct {
	*Service
	attempts map[string]*attempt // By table ID, for tables whose last attempt failed or did not finish.
}

type attempt struct {
	retry work.Retry
	next  time.Time
}

// round attends to all tables, or only to those that are requested or unfinished.
func (p *publisher) round(ctx context.Context, all bool) error {
	tenants := p.Tenants()
	if !all && (len(tenants) == 0 || !p.opts.Publishes(ctx)) {
		return nil
	}
	rows, err := p.opts.Catalog.IcebergTables(ctx)
	if err != nil {
		return err
	}
	due := func(id string) bool { return all || rows[id].Requested || p.attempts[id] != nil }
	busy := map[string]bool{} // By tenant.
	for id := range rows {
		if due(id) {
			tenant, _, _ := strings.Cut(id, "/")
			busy[tenant] = true
		}
	}
	existing := map[string]bool{}
	for _, tenant := range tenants {
		if !all && !busy[string(tenant)] {
			continue
		}
		n, _ := p.Namespace(tenant) // Before the files are listed, so that they cannot belong to an earlier tenant.
		tables, err := p.Tables(ctx, n)
		if err != nil {
			return err
		}
		for _, t := range tables {
			if existing[t.id()] = true; due(t.id()) {
				if err := p.update(ctx, t, rows[t.id()]); err != nil {
					return err
				}
			}
		}
	}
	if !all {
		return nil
	}
	p.metrics.keep(existing)
	maps.DeleteFunc(p.attempts, func(id string, _ *attempt) bool { return !existing[id] })
	for id := range rows {
		if !existing[id] && p.opts.Publishes(ctx) {
			if err := p.opts.Catalog.DropIcebergTable(ctx, id); err != nil {
				return err
			}
		}
	}
	return nil
}

// update publishes a snapshot if the table has changed. A failure to build it affects only that table, and is not returned.
func (p *publisher) update(ctx context.Context, t Table, row catalog.IcebergTable) error {
	position, err := p.opts.Catalog.Position(ctx)
	if err != nil {
		return err
	}
	began := time.Now()
	c := p.newContents(t, position, row)
	current := c.fingerprint == row.Fingerprint
	p.metrics.observe(t, current, row.Metadata, began)
	if !p.opts.Publishes(ctx) {
		return nil
	}
	if current || c.checkConverted() != nil {
		delete(p.attempts, t.id())
		if row.Requested || row.Status != "" {
			return p.opts.Catalog.SetIcebergStatus(ctx, t.id(), "")
		}
		return nil
	}
	a := p.attempts[t.id()]
	if a == nil {
		a = &attempt{retry: work.Retry{What: "publishing an Iceberg snapshot", First: time.Second, Most: time.Minute, Log: p.opts.Log.With("tenant", t.Tenant, "table", t.Name)}}
		p.attempts[t.id()] = a
	}
	if began.Before(a.next) {
		return nil
	}
	metadata, err := p.build(ctx, c, row)
	switch {
	case err == nil:
		a.retry.Succeeded()
		delete(p.attempts, t.id())
		p.metrics.published.Inc()
		p.metrics.observe(t, true, metadata, began)
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.As(err, new(unfinished)):
		p.poke()
	default:
		p.metrics.failures.Inc()
		a.next = time.Now().Add(a.retry.Failed(err))
	}
	return p.opts.Catalog.SetIcebergStatus(ctx, t.id(), strings.ToValidUTF8(strings.ReplaceAll(fmt.Sprintf("%.500s", err), "\x00", ""), ""))
}
