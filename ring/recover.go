package ring

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"path/filepath"
	"slices"

	"herringbone/storage/catalog"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

// A catalog that was rebuilt, restored from a dump or failed over can have an earlier layout than the one under which
// samples were written. That layout would hide the unflushed samples of the tenants that have moved since.
//
// Before a tenant moves, a majority of each of its shards saves the change in its memo. A replica never uses an earlier
// layout than the one that it has saved, and after a rebuild or claim it commits that layout again before it takes its slot.
// It also restores the holders of all slots, which decide whose WAL belongs to which shard.

// laterLayout returns the saved layout if the catalog has an earlier one or has not been read yet, and otherwise nil.
func (r *Ring) laterLayout() *catalog.Layout {
	saved := r.notes.layout.Load() // First, because it is saved from the catalog's snapshot.
	if saved != nil && (!r.opts.Catalog.Known() || r.opts.Catalog.Snapshot().Layout().Before(saved)) {
		return saved
	}
	return nil
}

// agreesWithCatalog rejects a call while the catalog's layout is outdated, because the caller may have used it to choose shards.
func (r *Ring) agreesWithCatalog(h call) call {
	return func(own localStore, w http.ResponseWriter, req *http.Request) error {
		if err := r.checkCatalogLayout(); err != nil {
			return err
		}
		return h(own, w, req)
	}
}

// checkCatalogLayout returns an error while laterLayout returns a layout.
func (r *Ring) checkCatalogLayout() error {
	switch {
	case r.laterLayout() == nil:
		return nil
	case !r.opts.Catalog.Known():
		return series.Errorf(series.ErrNotReady, "this replica has not read the catalog yet")
	}
	return series.Errorf(series.ErrNotReady, "the catalog has lost a change of the shard layout; if this persists, stop all nodes and rebuild or claim the catalog")
}

// register takes this node's slot. A catalog that has been rebuilt or claimed first gets the saved layout, slots and WAL position.
func (r *Ring) register(ctx context.Context) (Node, error) {
	c, self := r.opts.Catalog, r.opts.Self
	position, err := c.Position(ctx)
	if err != nil {
		return self, err
	}
	if r.storeID != "" && position.Store != r.storeID { // Its slots must not replace the saved ones.
		return self, series.Errorf(series.ErrNotReady, "the catalog database is empty or belongs to another store")
	}
	r.storeID, self.CatalogEpoch = position.Store, position.Epoch
	if m := readMemo(r.opts.Dir); m.Layout != nil && position.Epoch != position.Restored {
		if err := r.recoverLayout(ctx, m.Layout, position.Epoch); err != nil {
			return self, fmt.Errorf("recover the shard layout: %w", err)
		}
		for _, n := range m.Nodes {
			if n.Slot == "" || n.Size != self.Size || n.CatalogEpoch >= position.Epoch { // Version 0.3.0 saves no Slot.
				continue
			}
			if err := recoverSlot(ctx, c, n); err != nil {
				return self, err
			}
			if n.ID != self.ID {
				continue
			}
			if err := recoverWALPosition(ctx, c, n.Shard, m.Flushed, position.Epoch); err != nil {
				return self, fmt.Errorf("recover the WAL position: %w", err)
			}
		}
	}
	if err := c.Current(ctx); err != nil {
		return self, err
	}
	return takePlace(ctx, c, self)
}

// doubtfulSegments returns the WAL segments that count as flushed, if this node has just registered for the first time after a rebuild or claim.
// Replay would delete them, but the catalog may have lost the mark of markVacantPlaces, so they may hold the only copy of some samples.
func (r *Ring) doubtfulSegments(self Node) ([]uint64, error) {
	startedBefore := func(n Node) bool { return n.ID == self.ID && n.CatalogEpoch == self.CatalogEpoch }
	if self.New || self.CatalogEpoch == 0 || slices.ContainsFunc(readMemo(r.opts.Dir).Nodes, startedBefore) {
		return nil, nil
	}
	segments, err := wal.List(r.opts.Files, filepath.Join(r.opts.Dir, catalog.ShardDir(self.Shard)))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	flushed := r.opts.Catalog.Snapshot().ShardFlushed(self.Shard)
	return slices.DeleteFunc(segments, func(n uint64) bool { return n > flushed }), err
}

// SavePosition implements storage.Peers. It ignores errors: an earlier position is still correct, and a full disk
// must not keep segments from being removed.
func (r *Ring) SavePosition() {
	_ = r.notes.change(func(m *memo) { m.Flushed = r.opts.Catalog.Snapshot().ShardFlushed(r.self.Shard) })
}

// recoverWALPosition records that a shard was flushed up to a segment. Otherwise a replica that had been down would flush its old
// segments again, and undo later overwrites. Only the shard's first replica in this catalog epoch does so, because a replica
// that has already joined would delete those segments without checking them (doubtfulSegments).
func recoverWALPosition(ctx context.Context, c *catalog.Catalog, shard int, flushed uint64, epoch int64) error {
	nodes, err := readNodes(ctx, c)
	if err != nil || slices.ContainsFunc(nodes, func(n Node) bool { return n.Shard == shard && n.CatalogEpoch == epoch }) {
		return err
	}
	at := catalog.WALPosition{Node: catalog.ShardLog(shard), Segment: flushed}
	if known, err := c.WALPosition(ctx, at.Node); err != nil || known >= flushed {
		return err
	}
	_, err = c.Commit(ctx, catalog.Edit{Token: fmt.Sprintf("log/%s/%d", at.Node, flushed), WAL: &at})
	if errors.Is(err, catalog.ErrConflict) { // Another replica has recovered a later one.
		return nil
	}
	return err
}

// recoverSlot gives a slot back to a saved holder, unless the catalog knows of that holder or a later one. Without it, a standby
// node could take the slot and count as in sync, or the holder would count as new and set its WAL aside.
func recoverSlot(ctx context.Context, c *catalog.Catalog, saved Node) error {
	about, err := saved.description()
	if err != nil {
		return err
	}
	return c.Reinstate(ctx, saved.Slot, saved.ID, about, forGood, func(holder, about string) bool {
		if holder == "" && about == "" {
			return true
		}
		var known Node
		if json.Unmarshal([]byte(about), &known) != nil || holder != "" && holder != known.ID { // A node is taking the slot right now.
			return false
		}
		order := cmp.Or(cmp.Compare(saved.CatalogEpoch, known.CatalogEpoch), cmp.Compare(saved.Tenure, known.Tenure))
		return order > 0 || order == 0 && holder == saved.ID && known.New && !saved.New
	})
}

// recoverLayout commits saved if the catalog has an earlier layout. It does not if the tenants that would move may have
// been written to under that layout, which is possible once most replicas of one of their shards have joined in this catalog epoch.
func (r *Ring) recoverLayout(ctx context.Context, saved *catalog.Layout, epoch int64) error {
	nodes, err := readNodes(ctx, r.opts.Catalog)
	if err == nil {
		err = r.opts.Catalog.Current(ctx) // Second, so that it has what those nodes have recovered.
	}
	current := r.opts.Catalog.Snapshot().Layout()
	if err != nil || !current.Before(saved) {
		return err
	}
	joined := map[int]int{}
	for _, n := range nodes {
		if n.CatalogEpoch == epoch {
			joined[n.Shard]++
		}
	}
	// A change in progress has paused the writes of the tenants that it moves.
	change := catalog.Layout{Assignment: *cmp.Or(current.Next, &current.Assignment), Next: &saved.Assignment}
	if slices.ContainsFunc(change.Affected(), func(shard int) bool { return joined[shard] > r.opts.Self.Size/2 }) {
		r.log.Warn("this node has saved a later shard layout than the catalog's, but the cluster has continued without it; check `herringbone cluster status`",
			"epoch", saved.Epoch, "catalog_epoch", current.Epoch)
		return nil
	}
	if err := r.opts.Catalog.SetLayout(ctx, saved); errors.Is(err, catalog.ErrConflict) { // Another node has recovered a later one.
		return nil
	} else if err != nil {
		return err
	}
	r.log.Info("recovered the shard layout from the data directory", "epoch", saved.Epoch, "catalog_epoch", current.Epoch)
	return nil
}
