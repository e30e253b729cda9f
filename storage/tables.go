package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/read"
	"herringbone/storage/series"
)

// tables are the union of several lists, by metric.
type tables map[string]manifest.Table

func (u tables) add(t *manifest.Table) {
	if known, ok := u[t.Metric]; ok {
		u[t.Metric] = known.Union(t)
		return
	}
	u[t.Metric] = *t
}

func (u tables) addView(view *head.View, t series.Tenant) {
	for _, g := range view.Generations {
		if m := g.Tenant(t); m != nil {
			list := m.Tables()
			for i := range list {
				u.add(&list[i])
			}
		}
	}
}

func (u tables) sorted() []manifest.Table {
	return slices.SortedFunc(maps.Values(u), func(a, b manifest.Table) int { return cmp.Compare(a.Metric, b.Metric) })
}

// tablesMost is how long other nodes are waited for.
const tablesMost = 10 * time.Second

// Tables returns the tenant's tables, sorted by metric: of memory and of files
// together. A sample's table and columns are there from when its Append
// returned, and stay when the sample is flushed. The slice is the caller's, the
// label names in it are shared: do not modify them.
//
// Errors: those of View and of catalog.Catalog.Current.
func (s *Store) Tables(t series.Tenant) ([]manifest.Table, error) {
	ctx, cancel := context.WithTimeout(context.Background(), tablesMost)
	defer cancel()
	if err := s.currentTables(ctx); err != nil {
		return nil, err
	}
	return s.allTables(ctx, t)
}

// allTables is Tables after currentTables.
func (s *Store) allTables(ctx context.Context, t series.Tenant) ([]manifest.Table, error) {
	union := tables{}
	view, err := s.viewWithOthers(ctx, t, func() ([]*head.Generation, error) {
		theirs, err := s.opts.Others.Tables(ctx, t)
		for _, list := range theirs {
			for i := range list {
				union.add(&list[i])
			}
		}
		return nil, err
	})
	if err != nil {
		return nil, err
	}
	defer view.Close()
	snapshot := s.catalog.Snapshot()
	view.DropFlushed(snapshot.ShardFlushed(s.opts.Shard))
	union.addView(view, t)
	for _, table := range snapshot.Tables(t) {
		union.add(table)
	}
	return union.sorted(), nil
}

// currentTables is Store.current without the need for a quorum. It keeps an erased tenant's tables from the name's next owner.
func (s *Store) currentTables(ctx context.Context) error {
	if err := s.catalog.Current(ctx); err != nil {
		return err
	}
	return s.rejectMissedDeletes(ctx)
}

// Table returns the table of one metric, likewise; ok is false if there is none.
func (s *Store) Table(t series.Tenant, metric string) (_ manifest.Table, ok bool, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), tablesMost)
	defer cancel()
	if err := s.currentTables(ctx); err != nil {
		return manifest.Table{}, false, err
	}
	if !s.AsksOthers(t) {
		return s.localTable(t, metric)
	}
	all, err := s.allTables(ctx, t)
	i, ok := slices.BinarySearchFunc(all, metric, func(t manifest.Table, m string) int { return cmp.Compare(t.Metric, m) })
	if err != nil || !ok {
		return manifest.Table{}, false, err
	}
	return all[i], true, nil
}

// localTable is Table for this node's memory and snapshot.
func (s *Store) localTable(t series.Tenant, metric string) (_ manifest.Table, ok bool, err error) {
	view, err := s.View()
	if err != nil {
		return manifest.Table{}, false, err
	}
	defer view.Close()
	snapshot := s.catalog.Snapshot()
	view.DropFlushed(snapshot.ShardFlushed(s.opts.Shard))
	union := manifest.Table{Tenant: t, Metric: metric}
	for _, g := range view.Generations {
		if m := g.Tenant(t); m != nil {
			if table, found := m.Table(metric); found {
				union, ok = union.Union(&table), true
			}
		}
	}
	if table, found := snapshot.Table(t, metric); found {
		union, ok = union.Union(table), true
	}
	return union, ok, nil
}

// tablesToken names the edit that backfillTables commits.
const tablesToken = "tables"

// backfillTables adds the tables of all files to a catalog that is older than the list
// of tables. It does so once, and reads the index of one file at a time. If a file is
// damaged, it adds those of the others and tries again at the next start: a query for
// that file is an error anyway.
func backfillTables(ctx context.Context, c FileCatalog, opened *read.FileCache, log *slog.Logger) error {
	snapshot := c.Snapshot()
	if snapshot.TablesComplete() {
		return nil
	}
	log.Info("adding the columns of older files to the catalog's SQL schema", "files", snapshot.Len())
	found := tableUnion{}
	complete := true
	for f := range snapshot.All() {
		if f.Kind != manifest.Samples {
			continue
		}
		err := backfillFile(ctx, opened, f, found)
		switch {
		case errors.Is(err, series.ErrCorrupt):
			log.Error("columns of a corrupt file are missing from the SQL schema", "err", err)
			complete = false
		case err != nil:
			return fmt.Errorf("backfill tables: %w", err)
		}
	}
	edit := manifest.Edit{Token: tablesToken, Tables: found.sorted(), TablesComplete: complete}
	if !complete {
		edit.Token = fmt.Sprintf("%s/%d", tablesToken, snapshot.Version())
	}
	if _, err := c.Commit(ctx, edit); err != nil {
		return fmt.Errorf("backfill tables: %w", err)
	}
	return nil
}

func backfillFile(ctx context.Context, opened *read.FileCache, f *manifest.File, found tableUnion) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	r, release, err := opened.Samples(ctx, f)
	if err != nil {
		return err
	}
	defer release()
	metrics, err := r.Metrics(ctx)
	if err != nil {
		return fmt.Errorf("read metric names from file %s: %w", f.Name, err)
	}
	for _, m := range metrics {
		found.add(manifest.Table{Tenant: f.Tenant, Metric: m.Name, Labels: m.Labels, Histograms: m.Histograms, Starts: m.Starts})
	}
	return nil
}

// tableUnion collects tables of several tenants.
type tableUnion map[tableKey]manifest.Table

type tableKey struct {
	tenant series.Tenant
	metric string
}

func (u tableUnion) add(t manifest.Table) {
	key := tableKey{t.Tenant, t.Metric}
	if known, ok := u[key]; ok {
		t = known.Union(&t)
	}
	u[key] = t
}

func (u tableUnion) sorted() []manifest.Table {
	return slices.SortedFunc(maps.Values(u), func(a, b manifest.Table) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Metric, b.Metric))
	})
}
