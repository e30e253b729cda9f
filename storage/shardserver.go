package storage

import (
	"context"
	"fmt"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/budget"
	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/shardrpc"
)

// ServeShardRequest responds to another node's request for unflushed data or for a flush. See shardrpc.Serve.
func (s *Store) ServeShardRequest(ctx context.Context, request []byte, emit func(part []byte) error) error {
	return shardrpc.Serve(ctx, shardReplica{s}, s.catalog, s.opts.QueryMemory, request, emit)
}

// shardReplica is the store as a shardrpc.Replica. It serves the samples of any tenant, because the client's layout decides
// which shards to read.
type shardReplica struct{ store *Store }

func (r shardReplica) Check(ctx context.Context, previous shardrpc.Stamp) (shardrpc.Stamp, error) {
	done := &readCheck{stamp: previous, replicas: true} // Clients get only the stamps of complete checks.
	if err := r.store.checkOnce(ctx, done, replicasAndCatalog); err != nil {
		return shardrpc.Stamp{}, err
	}
	return done.stamp, r.store.rejectMissedDeletes(ctx)
}

func (r shardReplica) View(t series.Tenant, need head.Need) (*head.View, error) {
	view, err := r.store.viewFor(t, need)
	if err != nil {
		return nil, err
	}
	view.DropFlushed(r.store.Flushed())
	return view, nil
}

func (r shardReplica) Tables(ctx context.Context, t series.Tenant, metric string) ([]manifest.Table, error) {
	view, err := r.View(t, head.NeedNames())
	if err != nil {
		return nil, fmt.Errorf("read unflushed tables: %w", err)
	}
	defer view.Close()
	union, memory := tables{}, budget.NewTally(ctx)
	for _, list := range tablesInView(view, t, metric) {
		for i := range list {
			if err := memory.Add(shardrpc.TableBytes(&list[i])); err != nil {
				return nil, fmt.Errorf("read unflushed tables: %w", err)
			}
			union.add(&list[i])
		}
	}
	return union.sorted(), nil
}

func (r shardReplica) Teams(ctx context.Context, t series.Tenant, label string, selectors [][]*promlabels.Matcher) ([]shardrpc.TeamCount, error) {
	return r.store.ownTeams(ctx, t, label, selectors)
}

func (r shardReplica) Cardinality(ctx context.Context, t series.Tenant, names []string) (*series.Cardinality, error) {
	return r.store.ownCardinality(ctx, t, names)
}

func (r shardReplica) Written(t series.Tenant) *head.Written { return r.store.written.Of(t) }

func (r shardReplica) FlushAll(ctx context.Context) error { return r.store.FlushLocal(ctx) }

func (r shardReplica) FlushForDelete(ctx context.Context, t series.Tenant, times series.TimeRange, requests []shardrpc.Delete) error {
	defer r.store.note.settle(ctx, r.store.allFlushed)
	return r.store.flushForDelete(ctx, t, times, requests)
}
