package storage

import (
	"context"
	"strings"
	"sync"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/shardrpc"
)

// A read first checks that this node is current. It catches up with a quorum of its replicas, and then with the catalog. The order
// matters, because a replica does not report the samples that it knows to be flushed.
//
// Afterwards, every write that was acknowledged before the check is in memory or in the snapshot, and stays in one of them: snapshots
// only advance, and a flushed generation is dropped only when the snapshot has its files. So one check serves all the reads of a
// series.ReadScope. It is repeated if the node's stamp changes:
//
//   - A new layout can change which shards matter to the tenant.
//   - An unloaded generation loses the records that were fetched from other replicas, which are not in this node's WAL.

// readCheck is what the reads of one scope have checked.
type readCheck struct {
	// mu is held during a check, so that concurrent reads of the scope wait for it instead of making their own.
	mu sync.Mutex

	stamp       shardrpc.Stamp // Zero until the catalog has been checked.
	replicas    bool           // Whether the check included the replicas.
	replicasErr error          // Why they were unavailable, if the query accepted that.
}

func (s *Store) scopeCheck(ctx context.Context) *readCheck {
	return series.InReadScope[readCheck](ctx, s)
}

func (s *Store) checkStamp() shardrpc.Stamp {
	return shardrpc.Stamp{Process: s.process, Layout: s.catalog.Snapshot().Position(manifest.ShardsLog), Unloads: s.unloads.Load()}
}

// current returns when this node has everything of a tenant that was acknowledged or committed before the context's read scope began,
// or before the call if there is no scope. It fails if some of that may be in the memory of Neighbours.
//
// The shard layout is then at least as new. It may change again during the read, which is harmless:
// a snapshot that gives the tenant other shards also has the files with all that its previous shards held.
func (s *Store) current(ctx context.Context, t series.Tenant) error {
	done := s.scopeCheck(ctx)
	local := s.holds(t)
	if !local {
		if err := s.checkOnce(ctx, done, catalogOnly); err != nil {
			return err
		}
		local = s.holds(t) // The snapshot may have been stale.
	}
	if local {
		if err := s.checkOnce(ctx, done, replicasAndCatalog); err != nil {
			return err
		}
		if err := s.rejectMissedDeletes(ctx); err != nil {
			return err
		}
	}
	if s.catalog.LogUnread() != nil {
		series.PartialOf(ctx).Doubt("the object store is unavailable, so this node cannot check that its catalog has the latest flushes and deletes")
	}
	return s.checkNeighbours(ctx)
}

type checkExtent int

const (
	catalogOnly checkExtent = iota
	replicasAndCatalog
)

// checkOnce makes a check and records it in done, unless done has one that still holds.
func (s *Store) checkOnce(ctx context.Context, done *readCheck, extent checkExtent) error {
	done.mu.Lock()
	defer done.mu.Unlock()
	_, unreplicated := s.opts.Peers.(Nobody)
	needsReplicas := extent == replicasAndCatalog && !unreplicated
	hasReplicas := done.replicas && (done.replicasErr == nil || series.PartialOf(ctx).Accepts(done.replicasErr))
	if done.stamp == s.checkStamp() && (hasReplicas || !needsReplicas) {
		return nil
	}
	if s.sharesCatalog() {
		series.YieldTurn(ctx)
	}
	unloads := s.unloads.Load() // An unload during the check can undo it.
	var replicasErr error
	if needsReplicas {
		replicasErr = s.opts.Peers.Current(ctx)
	}
	if replicasErr != nil && !series.PartialOf(ctx).Accepts(replicasErr) {
		return replicasErr
	}
	if err := s.catalog.CurrentForRead(ctx); err != nil {
		return err
	}
	done.stamp, done.replicas, done.replicasErr = s.checkStamp(), needsReplicas, replicasErr
	done.stamp.Unloads = unloads
	return nil
}

// RefreshForRead is Refresh for a caller that changes nothing in the catalog. In a cluster, it also works without the database.
func (s *Store) RefreshForRead(ctx context.Context) error { return s.catalog.CurrentForRead(ctx) }

// sharesCatalog reports whether other nodes can commit, so that a check needs the network.
func (s *Store) sharesCatalog() bool { return s.opts.Neighbours != nil || s.opts.Holds != nil }

// checkNeighbours fails while Neighbours may have unflushed samples, unless the query accepts a partial result.
//
// The caller has checked the catalog, and takes its snapshot afterwards. A neighbour reports samples before it acknowledges them,
// and withdraws that report only after it has committed their files. So if there is no report, the snapshot has the samples.
func (s *Store) checkNeighbours(ctx context.Context) error {
	if s.opts.Neighbours == nil {
		return nil
	}
	names := s.opts.Neighbours.Unflushed()
	if len(names) == 0 {
		return nil
	}
	err := series.Errorf(series.ErrNotReady, "node %s may have unflushed samples, which this node cannot read. "+
		"If it is running, stop it, or set cluster.replicas above 1 on all nodes. If it is down, start it (with --roles=compact if this node has replaced it) "+
		"or, if it is permanently lost, forget it (POST /-/replicas/forget?node=%s)", strings.Join(names, ", "), names[0])
	if series.PartialOf(ctx).Accepts(err) {
		return nil
	}
	return err
}
