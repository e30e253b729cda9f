package node

import (
	"context"
	"net/http"
	"time"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/storage/iceberg"
	"herringbone/storage/iceberg/rest"
	"herringbone/storage/series"
)

// openIceberg creates the Iceberg tables and returns their handler. Nodes with the compact role compete for publishing them.
func (n *node) openIceberg() (_ http.Handler, err error) {
	location, local := rest.LocalLocation, n.cfg.Bucket.Directory()
	if !local {
		if location, err = n.cfg.Bucket.Location(); err != nil {
			return nil, err
		}
	}
	duty, compacts := n.ring.Duty("iceberg"), n.cfg.Roles.Has(config.Compact)
	n.iceberg = iceberg.New(iceberg.Options{
		Catalog: n.dir.Catalog, Bucket: n.dir.Objects.Background, Store: n.store, Location: location, Incarnation: n.auth.LastDeletion,
		SharedLocation: local, FlushedBefore: n.store.FlushedBefore,
		Publishes:  func(ctx context.Context) bool { return compacts && duty.Held() && n.dir.Owner.Check(ctx) == nil },
		Registerer: n.registry, Log: n.log,
	})
	if !n.cfg.Roles.Has(config.Query) {
		return refuse(errNoQueries), nil
	}
	return rest.New(rest.Options{
		Tables: n.iceberg, Access: icebergAccess{n.auth}, Local: local, BaseURL: n.location.URLFor, Validity: time.Duration(n.cfg.Iceberg.Hold),
	}), nil
}

// publishIceberg runs the publisher once the files and the tenants' settings are known.
func (n *node) publishIceberg(ctx context.Context) error {
	if err := n.dir.Catalog.AwaitLog(ctx); err != nil || ctx.Err() != nil {
		return err
	}
	if err := n.auth.Await(ctx); err != nil || ctx.Err() != nil {
		return err
	}
	return n.iceberg.Run(ctx)
}

type icebergAccess struct{ *access.Authenticator }

// Tenants implements rest.Access.
func (icebergAccess) Tenants(ctx context.Context) ([]series.Tenant, error) {
	return access.TenantFilter(ctx)
}

// iceberg are the routes of the REST catalog, and of the objects that a store on local disk serves itself.
func (r *routes) iceberg() []route {
	h := r.whenReady(func(a *api) http.Handler { return a.iceberg })
	list := []route{{rest.ObjectPattern, forAll, h}} // It verifies the signature of each request.
	for _, pattern := range rest.Patterns() {
		list = append(list, route{pattern, forReaders, h})
	}
	return list
}
