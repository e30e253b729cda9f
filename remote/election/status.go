package election

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// Status describes one election in the HTTP API.
type Status struct {
	Cluster   string    `json:"cluster"`
	Elected   string    `json:"elected"`
	Previous  string    `json:"previous,omitempty"`
	Renewed   time.Time `json:"renewed"`
	LastWrite string    `json:"last_write"`
	Failovers int       `json:"failovers"`
}

// Lister is the part of the catalog that List reads.
type Lister interface {
	Elections(ctx context.Context, prefix string) (found map[string]catalog.Election, err error)
}

// List returns a tenant's elections, sorted by cluster. It reads the catalog, so all nodes return the same.
func List(ctx context.Context, c Lister, t series.Tenant) ([]Status, error) {
	entries, err := c.Elections(ctx, Prefix(t))
	list := []Status{}
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		e := entries[name]
		list = append(list, Status{name, e.Elected, e.Previous, time.Now().Add(-e.Silent).UTC(), cmp.Or(e.Report.Outcome, "stored"), e.Failovers})
	}
	return list, err
}
