package compactor

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"sync"

	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// raisedSettings are the periods and limits above the accepted ones that have been configured since the last retention run.
// Writes have followed them, so lowering them needs a check even though no run has applied them.
type raisedSettings struct {
	Default []periods                   `json:"default,omitempty"`
	Tenants map[series.Tenant][]periods `json:"tenants,omitempty"`
	Sizes   map[series.Tenant]int64     `json:"sizes,omitempty"` // 0 is no limit.
}

// RaiseRecorder stores raised settings for the next retention run, on whichever node. It applies nothing.
type RaiseRecorder struct {
	Catalog  *catalog.Catalog
	Previous *Options // As Options.Previous.

	mu      sync.Mutex
	last    appliedRetention
	pending []appliedRetention
}

// Record stores what some settings have raised. After an error, the next call stores that too.
func (r *RaiseRecorder) Record(ctx context.Context, o Options) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if now := configuredSettings(newTunable(o)); !reflect.DeepEqual(now, r.last) {
		r.last, r.pending = now, append(r.pending, now)
	}
	if len(r.pending) == 0 {
		return nil
	}
	err := updateRecord(ctx, r.Catalog, func(a appliedRetention) appliedRetention {
		if a.Format == 0 {
			a = firstRecord(r.Previous, o)
		}
		for _, next := range r.pending {
			a.noteRaised(next)
		}
		return a
	})
	if err == nil {
		r.pending = nil
	}
	return err
}

func (a *appliedRetention) noteRaised(next appliedRetention) {
	r := &a.Raised
	r.Default = addLonger(r.Default, a.Default, next.Default)
	for _, t := range slices.Concat(slices.Collect(maps.Keys(a.Tenants)), slices.Collect(maps.Keys(next.Tenants))) {
		if lists := addLonger(r.Tenants[t], a.of(t), next.of(t)); lists != nil {
			put(&r.Tenants, t, lists)
		}
	}
	for scope, limit := range a.Sizes {
		if higher, found := r.Sizes[scope]; found {
			limit = higher
		}
		if lowered(next.Sizes[scope], limit) {
			put(&r.Sizes, scope, next.Sizes[scope])
		}
	}
}

func put[V any](m *map[series.Tenant]V, t series.Tenant, value V) {
	if *m == nil {
		*m = map[series.Tenant]V{}
	}
	(*m)[t] = value
}

// addLonger adds next to some lists of periods, unless one of them or base keeps everything as long.
func addLonger(lists []periods, base, next periods) []periods {
	if base.covers(next) || slices.ContainsFunc(lists, func(list periods) bool { return list.covers(next) }) {
		return lists
	}
	return append(slices.DeleteFunc(slices.Clone(lists), next.covers), next)
}

// loweredBy reports whether next may keep less than any of the raised settings.
func (r raisedSettings) loweredBy(next appliedRetention) bool {
	shortens := func(to periods, lists []periods) bool {
		return slices.ContainsFunc(lists, func(list periods) bool { return !to.covers(list) })
	}
	found := shortens(next.Default, r.Default)
	for t, lists := range r.Tenants {
		found = found || shortens(next.of(t), lists)
	}
	for scope, limit := range r.Sizes {
		found = found || lowered(limit, next.Sizes[scope])
	}
	return found
}

// withRaised returns the settings that next is checked against. Raised limits count as accepted. Raised periods that next has
// lowered again count like the longer periods of a refused change.
func (a appliedRetention) withRaised(next appliedRetention, tenants []series.Tenant) appliedRetention {
	a.Sizes, a.Refused = maps.Clone(a.Sizes), maps.Clone(a.Refused)
	for scope, limit := range a.Raised.Sizes {
		if lowered(limit, a.Sizes[scope]) {
			a.Sizes[scope] = limit
		}
	}
	for _, t := range tenants {
		r, lists := a.Refused[t], a.Raised.Tenants[t]
		if _, own := a.Tenants[t]; !own {
			lists = slices.Concat(lists, a.Raised.Default)
		}
		for _, list := range lists {
			if r.Longer = addLonger(r.Longer, next.of(t), list); r.Longer != nil {
				put(&a.Refused, t, r)
			}
		}
	}
	return a
}
