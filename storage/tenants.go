package storage

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/block"
	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/shardrpc"
)

// Tenants returns the tenants that have files, or unflushed samples on this node, sorted.
func (s *Store) Tenants() []series.Tenant {
	var list []series.Tenant
	if view, err := s.viewFor(AllTenants, head.NeedNames()); err == nil { // Before the snapshot, so that a flush hides nothing.
		for _, g := range view.Generations {
			for _, m := range g.Tenants() {
				list = append(list, m.ID)
			}
		}
		for _, summary := range view.Unloaded {
			list = append(list, summary.Tenants()...)
		}
		view.Close()
	}
	list = append(list, s.catalog.Snapshot().Tenants()...)
	slices.Sort(list)
	return slices.Compact(list)
}

// Iceberg reports whether a tenant has the iceberg setting. It does no I/O.
func (s *Store) Iceberg(t series.Tenant) bool { return s.tuned().Iceberg[t] }

// IcebergTenants returns the tenants that have the iceberg setting, sorted. It does no I/O.
func (s *Store) IcebergTenants() []series.Tenant { return slices.Sorted(maps.Keys(s.tuned().Iceberg)) }

// FlushNeighbours makes the samples of Neighbours visible, and reports whether one of them is absent and may return with more.
func (s *Store) FlushNeighbours(ctx context.Context) (absent bool, err error) {
	if absent, err = s.catalog.AnyAbsent(ctx); err != nil { // First, because it may return in between.
		return false, err
	}
	return absent, s.flushNeighbours(ctx, shardrpc.FlushAll())
}

// HasTenant reports whether a tenant has samples, names or metadata.
func (s *Store) HasTenant(ctx context.Context, t series.Tenant) (bool, error) {
	if tables, err := s.Tables(ctx, t); err != nil || len(tables) > 0 {
		return err == nil, err
	}
	metadata, err := s.catalog.Metadata(ctx, t, "", 1)
	return len(metadata) > 0, err
}

// EraseTenant removes a tenant's samples, names and metadata from the store, and returns the ID of the delete request.
// The caller has stopped the tenant's writes, and afterwards calls ForgetTenant on every node. After an error it can be
// called again.
func (s *Store) EraseTenant(ctx context.Context, t series.Tenant) (string, error) {
	// Deleting flushes only samples, but a WAL replay would also bring metadata back.
	if err := s.flushShardsOf(ctx, t); err != nil {
		return "", fmt.Errorf("flush the tenant's nodes: %w", err)
	}
	receipts, err := s.delete(ctx, t, math.MinInt64, math.MaxInt64, [][]*promlabels.Matcher{{manifest.AllSeries}}, true)
	if err != nil {
		return "", err
	}
	request := receipts[0]
	_, err = s.catalog.Commit(ctx, manifest.Edit{Token: "erase/" + request.ID, Erase: &manifest.Erasure{Tenant: t, Request: request.ID}})
	return request.ID, err
}

// ForgetTenant drops what this node remembers about a deleted tenant. It does no I/O.
func (s *Store) ForgetTenant(t series.Tenant) {
	s.catalog.ForgetMetadata(t)
	s.metrics.ofTenant.DeleteLabelValues(string(t))
	if known := s.known.Tenant(t); known != nil {
		known.Forget()
	}
}

// RestoreActiveSeries makes a tenant's series active again that have a sample in files within SeriesIdle, so that new series
// cannot take their place in a limit after a restart. keeps reports whether the series with a key belongs to this node.
func (s *Store) RestoreActiveSeries(ctx context.Context, t series.Tenant, keeps func(key []byte) bool) error {
	s.observeIndexGaps()
	done := s.gaps.beginRestore(t)
	complete := s.catalog.Known() && !s.catalog.Provisional()
	now, maxBytes := s.now().Unix(), s.tuned().maxSeriesBytes()
	scratch := head.NewScratch()
	err := s.eachActiveInFiles(ctx, t, nil, keeps, func(ls promlabels.Labels, lastSample int64) bool {
		if s.known.Bytes() >= maxBytes {
			complete = false
			return false
		}
		known := s.known.EnsureTenant(t)
		known.Activate(known.Ensure(ls, scratch, min(lastSample/1000, now)))
		return true
	})
	if complete && err == nil {
		done()
	}
	return err
}

// eachActiveInFiles calls fn with the matching series that have a sample within SeriesIdle, once for each file that has them.
// If fn returns false, the rest of that file is skipped.
func (s *Store) eachActiveInFiles(ctx context.Context, t series.Tenant, matchers []*promlabels.Matcher, keeps func(key []byte) bool,
	fn func(ls promlabels.Labels, lastSample int64) (more bool),
) error {
	snapshot := s.catalog.Snapshot()
	q := series.Query{Matchers: matchers, MinT: s.now().Add(-s.tuned().SeriesIdle).UnixMilli(), MaxT: math.MaxInt64}
	var key []byte
	for _, f := range slices.Backward(snapshot.Files(t, manifest.Samples, q.MinT, q.MaxT)) { // The newest sets the idle time.
		file, err := s.files.Acquire(ctx, f)
		if err != nil {
			return err
		}
		mask := snapshot.Mask(f)
		err = file.Match(ctx, &q, func(e block.Entry) bool {
			r, ls := e.Ref(), e.Labels()
			key = series.AppendKey(key[:0], ls)
			if !keeps(key) || mask.Of(ls).Covers(r.MaxT, r.MaxT) {
				return true
			}
			return fn(ls, r.MaxT)
		})
		s.files.Release(file)
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}
