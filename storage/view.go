package storage

import (
	"context"
	"fmt"
	"time"

	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/read"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// maxLooks bounds how often a reader looks again because tombstones came or went
// between its look at memory and its look at the catalog, which are a few
// instructions apart.
const maxLooks = 100

// readView returns what a read looks at: memory, oldest first, and then the
// catalog. In this order, so that a sample in motion is seen once or twice,
// never zero times.
//
// No tombstone came between the two: a delete flushes what it hides before it
// commits, so memory of before it together with files of after it would show some
// of that and not the rest.
//
// The snapshot has what other nodes committed before the read's scope began (current.go).
//
// The caller closes the view of memory when it has found its series.
func (s *Store) readView(ctx context.Context, t series.Tenant, ask read.AskShards) (*head.View, *manifest.Snapshot, error) {
	if err := s.current(ctx, t); err != nil {
		return nil, nil, err
	}
	before := s.catalog.Snapshot().TombstonesVersion()
	for range maxLooks {
		view, err := s.viewAfterShards(ctx, t, ask)
		if err != nil {
			return nil, nil, err
		}
		snapshot := s.Snapshot()
		after := snapshot.TombstonesVersion()
		if after == before {
			view.DropFlushed(snapshot.ShardFlushed(s.opts.Shard))
			return view, snapshot, nil
		}
		view.Close()
		before = after
	}
	return nil, nil, series.Errorf(status.ErrDataChanged, "tombstones changed during all %d attempts to read them; try again", maxLooks)
}

// viewAfterShards calls ask, and returns this node's memory. What other shards
// had flushed is then in the catalog's snapshot.
func (s *Store) viewAfterShards(ctx context.Context, t series.Tenant, ask read.AskShards) (*head.View, error) {
	if err := ask(); err != nil {
		return nil, err
	}
	series.ResumeTurn(ctx)
	return s.viewOf(t)
}

// AsksOthers reports whether other nodes are asked for what they have in memory: nothing can be kept then.
func (s *Store) AsksOthers(t series.Tenant) bool { return len(s.shards.Shards(t)) > 0 }

// holds is Options.Holds. If it is false, the tenant must not depend on this node's shard, which may have no quorum.
func (s *Store) holds(t series.Tenant) bool {
	return t == AllTenants || s.opts.Holds == nil || s.opts.Holds(t)
}

// refreshLayout makes the catalog's snapshot, and with it the shard layout, current. Outside a cluster it does nothing.
func (s *Store) refreshLayout(ctx context.Context) error {
	if s.opts.Holds == nil {
		return nil
	}
	return s.catalog.Current(ctx)
}

// viewOf is View, or an empty view if the tenant does not use this node's shard.
func (s *Store) viewOf(t series.Tenant) (*head.View, error) {
	if !s.holds(t) {
		return head.NewView(nil), nil
	}
	return s.View()
}

// View returns what queries must look at; the last generation is active. The
// caller closes it when it has found what it looked for.
//
// Errors: series.ErrNotReady before Replay and after Close, and while there are samples
// that are only in the log.
func (s *Store) View() (*head.View, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.active == nil {
		return nil, errNotOpen
	}
	all := make([]*head.Generation, 0, len(s.frozen)+1)
	for _, g := range s.frozen {
		if g.logOnly.Load() || g.hasDeletedSeries() {
			return nil, s.notReadBackLocked()
		}
		all = append(all, g.Generation)
	}
	return head.NewView(append(all, s.active.Generation)), nil
}

func (s *Store) notReadBackLocked() error {
	return s.awaitsFlushLocked("some samples are only in the WAL and cannot be queried until they are flushed")
}

// awaitsFlushLocked returns the error for a read that needs a flush first. It says why flushes fail, if they do.
func (s *Store) awaitsFlushLocked(why string) error {
	err := series.Errorf(series.ErrNotReady, "%s", why)
	if s.failure.err != nil {
		return fmt.Errorf("%w; flushes have been failing since %s: %w", err, s.failure.since.UTC().Format(time.RFC3339), s.failure.err)
	}
	return err
}
