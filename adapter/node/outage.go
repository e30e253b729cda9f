package node

import (
	"net/http"
	"strings"

	"herringbone/adapter/datadir"
	"herringbone/storage/catalog"
)

// This file tells clients about an outage of the catalog database or the bucket.

// dependency is the name of one in API responses.
type dependency string

const (
	databaseDependency dependency = "database"
	bucketDependency   dependency = "bucket"
)

// unavailable returns the dependencies that are known to be failing. It does no I/O.
func unavailable(d *datadir.Dir) (list []dependency) {
	if d.Catalog.Shared() && d.Catalog.Unavailable() {
		list = append(list, databaseDependency)
	}
	if store := d.Objects.Store; store != nil && store.Outage() != nil {
		list = append(list, bucketDependency)
	}
	return list
}

// failFast keeps the routes that describe the store from waiting for a database that is known to be away. People use
// them to diagnose the outage.
func failFast(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && describesStore(canonicalPath(r.URL.Path)) {
			r = r.WithContext(catalog.FailFast(r.Context()))
		}
		next.ServeHTTP(w, r)
	})
}

func describesStore(path string) bool {
	switch path {
	case "/api/v1/tenants/usage", "/api/v1/admin/deletes":
		return true
	}
	return strings.HasPrefix(path, "/api/v1/status/")
}
