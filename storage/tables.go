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

// tablesInView returns each generation's tables, or only its table of a metric that is not "". The lists must not be changed.
func tablesInView(view *head.View, t series.Tenant, metric string) (lists [][]manifest.Table) {
	for _, summary := range view.Unloaded {
		all := summary.Tables(t)
		if metric == "" {
			lists = append(lists, all)
		} else if i := slices.IndexFunc(all, func(table manifest.Table) bool { return table.Metric == metric }); i >= 0 {
			lists = append(lists, all[i:i+1])
		}
	}
	for _, g := range view.Generations {
		switch m := g.Tenant(t); {
		case m == nil:
		case metric == "":
			lists = append(lists, m.Tables())
		default:
			if table, found := m.Table(metric); found {
				lists = append(lists, []manifest.Table{table})
			}
		}
	}
	return lists
}

func (u tables) addAll(list []manifest.Table) {
	for i := range list {
		u.add(&list[i])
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
// Errors: those of Readable and of catalog.Catalog.Current.
func (s *Store) Tables(ctx context.Context, t series.Tenant) ([]manifest.Table, error) {
	union, snapshot, err := s.unflushedTables(ctx, t, "")
	if err != nil {
		return nil, err
	}
	for _, table := range snapshot.Tables(t) {
		union.add(table)
	}
	return union.sorted(), nil
}

// Table returns the table of one metric, likewise; ok is false if there is none.
func (s *Store) Table(ctx context.Context, t series.Tenant, metric string) (_ manifest.Table, ok bool, err error) {
	union, snapshot, err := s.unflushedTables(ctx, t, metric)
	if err != nil {
		return manifest.Table{}, false, err
	}
	if table, found := snapshot.Table(t, metric); found {
		union.add(table)
	}
	table, ok := union[metric]
	return table, ok, nil
}

// unflushedTables returns the tables in the memory of the tenant's shards, and a snapshot with the rest. If metric is set,
// other tables may be omitted.
func (s *Store) unflushedTables(ctx context.Context, t series.Tenant, metric string) (tables, *manifest.Snapshot, error) {
	if err := s.currentTables(ctx); err != nil {
		return nil, nil, err
	}
	union := tables{}
	view, err := s.viewAfterShards(ctx, t, head.NeedNames(), func() error {
		limited, cancel := context.WithTimeout(ctx, tablesMost)
		defer cancel()
		remote, err := s.shards.Tables(limited, t, metric)
		if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil { // It is not the caller's timeout.
			return series.Errorf(series.ErrNotReady, "%w", err)
		}
		union.addAll(remote)
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	defer view.Close()
	snapshot := s.catalog.Snapshot()
	view.DropFlushed(snapshot.ShardFlushed(s.opts.Shard))
	for _, list := range tablesInView(view, t, metric) {
		union.addAll(list)
	}
	return union, snapshot, nil
}

// currentTables is Store.current without the need for a quorum. It keeps an erased tenant's tables from the name's next owner.
func (s *Store) currentTables(ctx context.Context) error {
	if err := s.checkOnce(ctx, s.scopeCheck(ctx), catalogOnly); err != nil {
		return err
	}
	if err := s.rejectMissedDeletes(ctx); err != nil {
		return err
	}
	return s.checkNeighbours(ctx)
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
