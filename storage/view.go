package storage

import (
	"context"
	"fmt"
	"slices"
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
func (s *Store) readView(ctx context.Context, t series.Tenant, need head.Need, ask read.AskShards) (*head.View, *manifest.Snapshot, error) {
	if err := s.current(ctx, t); err != nil {
		return nil, nil, err
	}
	before := s.catalog.Snapshot().TombstonesVersion()
	for range maxLooks {
		view, err := s.viewAfterShards(ctx, t, need, ask)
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
func (s *Store) viewAfterShards(ctx context.Context, t series.Tenant, need head.Need, ask read.AskShards) (*head.View, error) {
	if err := ask(); err != nil {
		return nil, err
	}
	series.ResumeTurn(ctx)
	if !s.holds(t) {
		return head.NewView(nil), nil
	}
	return s.viewFor(t, need)
}

// AsksOthers reports whether some of a tenant's unflushed samples are outside this node's memory: on other shards, or only in
// the WAL. A reader then selects what it needs with Unflushed, instead of keeping a copy of everything with UnflushedSince.
func (s *Store) AsksOthers(t series.Tenant) bool {
	return len(s.shards.Shards(t)) > 0 || s.canView(t, head.NeedEverything()) != nil
}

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

// viewFor returns the memory for one read, without the unloaded generations that it does not need. The caller takes the
// catalog's snapshot afterwards, and closes the view. Errors wrap series.ErrNotReady.
func (s *Store) viewFor(t series.Tenant, need head.Need) (*head.View, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.active == nil {
		return nil, errNotOpen
	}
	loaded := make([]*head.Generation, 0, len(s.frozen)+1)
	var unloaded []*head.Summary
	for _, g := range slices.Backward(s.frozen) { // An error names the newest samples that are in the way.
		switch {
		case g.seq <= s.Flushed(): // Another replica has flushed it, and the snapshot has its files.
		case g.summary != nil:
			if times, blocks := g.summary.Blocks(t, need); blocks {
				return nil, s.unloadedErrorLocked(times)
			}
			unloaded = append(unloaded, g.summary)
		case g.logOnly.Load() || g.hasDeletedSeries():
			return nil, s.notReadBackLocked()
		default:
			loaded = append(loaded, g.Generation)
		}
	}
	slices.Reverse(loaded)
	view := head.NewView(append(loaded, s.active.Generation))
	view.Unloaded = unloaded
	return view, nil
}

func (s *Store) canView(t series.Tenant, need head.Need) error {
	view, err := s.viewFor(t, need)
	if err == nil {
		view.Close()
	}
	return err
}

// Readable returns an error if the state of this node's memory fails all reads. Unloaded samples with a known time range do not,
// even if that includes the present: one tenant's timestamps must not take the node away from the others.
func (s *Store) Readable() error { return s.canView(AllTenants, head.NeedNames()) }

// View returns all unflushed samples; the last generation is active. The caller closes it.
// Unlike viewFor, it never omits a generation, so callers can conclude from it that the WAL has nothing else.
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

func (s *Store) unloadedErrorLocked(times series.TimeRange) error {
	if times.MinT > times.MaxT { // The tenant has only exemplars there.
		return s.notReadBackLocked()
	}
	format := func(t int64) string { return time.UnixMilli(t).UTC().Format(time.RFC3339) }
	return s.awaitsFlushLocked(fmt.Sprintf("some samples from %s to %s are only in the WAL and cannot be queried until they are flushed",
		format(times.MinT), format(times.MaxT)))
}

// awaitsFlushLocked returns the error for a read that needs a flush first. It says why flushes fail, if they do.
func (s *Store) awaitsFlushLocked(why string) error {
	err := series.Errorf(series.ErrNotReady, "%s", why)
	if s.failure.err != nil {
		return fmt.Errorf("%w; flushes have been failing since %s: %w", err, s.failure.since.UTC().Format(time.RFC3339), s.failure.err)
	}
	return err
}
