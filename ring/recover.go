package ring

import (
	"context"
	"net/http"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Until a database that has gone back has caught up with the catalog log, it can have an earlier layout than the one under
// which samples were written. That layout would hide the unflushed samples of the tenants that have moved since.
// A running replica therefore never uses an earlier layout than the one that it has saved in its memo.

// laterLayout returns the saved layout if the catalog has an earlier one or has not been read yet, and otherwise nil.
func (r *Ring) laterLayout() *manifest.Layout {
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

// register acquires this node's slot.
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
	if err := c.Current(ctx); err != nil {
		return self, err
	}
	return takePlace(ctx, c, self)
}
