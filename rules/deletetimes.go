package rules

import (
	"context"
	"slices"
	"sync"
	"time"

	"herringbone/rules/spec"
	"herringbone/storage/series"
)

// observeDeletesEvery bounds how many results after a delete are not repaired although they could be. Safety does not depend on it.
const observeDeletesEvery = time.Minute

// deleteTimes tells by when a tenant's delete requests had taken effect. The catalog records only when a request began, and any
// time can pass until its commit. A request that this node has seen in the catalog, or that is complete, had been committed by then.
type deleteTimes struct {
	catalog Catalog

	mu     sync.Mutex
	latest map[series.Tenant]observedDelete
}

type observedDelete struct {
	id        string
	firstSeen time.Time
}

// effectiveBy returns a time by which all of a tenant's delete requests had taken effect, or zero if it has none. While one may
// be running, no past time qualifies.
func (d *deleteTimes) effectiveBy(ctx context.Context, t series.Tenant) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, catalogTimeout)
	defer cancel()
	// A delete is announced until after its commit, so reading in this order misses none.
	running, err := d.catalog.DeleteMayBeRunning(ctx, t)
	if err != nil {
		return time.Time{}, series.Errorf(series.ErrNotReady, "%s", err.Error())
	}
	if running {
		return time.Now(), nil
	}
	newest, err := d.catalog.Receipts(ctx, t, 1)
	if err != nil {
		return time.Time{}, series.Errorf(series.ErrNotReady, "%s", err.Error())
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(newest) == 0 {
		delete(d.latest, t)
		return time.Time{}, nil
	}
	request := newest[0]
	if d.latest[t].id != request.ID {
		d.latest[t] = observedDelete{id: request.ID, firstSeen: time.Now()}
	}
	firstSeen := d.latest[t].firstSeen
	completedEarlier := request.Done != 0 && request.Done < firstSeen.UnixMilli()
	if completedEarlier {
		return time.UnixMilli(request.Done), nil
	}
	return firstSeen, nil
}

// observeDeletes looks for new delete requests of the tenants that have recording rules. It includes the groups of other nodes,
// because this node may take them over.
func (m *Manager) observeDeletes(ctx context.Context) error {
	records := func(d spec.RuleDefinition) bool { return d.Record != "" }
	observed := map[series.Tenant]bool{}
	for _, g := range m.view.Load().groups {
		if observed[g.Tenant] || !slices.ContainsFunc(g.ParsedRules, records) {
			continue
		}
		observed[g.Tenant] = true
		if _, err := m.deleteTimes.effectiveBy(ctx, g.Tenant); err != nil {
			return err
		}
	}
	return nil
}
