package election

import (
	"cmp"
	"context"
	"slices"
	"strings"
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
	Selectors string    `json:"selectors,omitempty"` // See Scope.
	Standbys  []Standby `json:"standbys"`
}

// Lister is the part of the catalog that List reads.
type Lister interface {
	Elections(ctx context.Context, prefix string) (found map[string]catalog.Election, err error)
}

// List returns a tenant's elections from the catalog, sorted by cluster, with the standbys that some nodes have seen.
func List(ctx context.Context, c Lister, t series.Tenant, nodes ...Standbys) ([]Status, error) {
	list := []Status{}
	for _, prefix := range Prefixes(t) {
		entries, err := c.Elections(ctx, prefix)
		if err != nil {
			return nil, err
		}
		for name, e := range entries {
			s := Status{
				Cluster: name, Elected: e.Elected, Previous: e.Previous, Renewed: time.Now().Add(-e.Silent).UTC(),
				LastWrite: cmp.Or(e.Report.Outcome, "stored"), Failovers: e.Failovers,
				Standbys: mergeStandbys(nodes, prefix+name, e.Elected),
			}
			if prefix == scopedPrefix(t) {
				s.Selectors, s.Cluster, _ = strings.Cut(name, scopeEnd)
			}
			list = append(list, s)
		}
	}
	slices.SortFunc(list, func(a, b Status) int {
		return cmp.Or(cmp.Compare(a.Cluster, b.Cluster), cmp.Compare(a.Selectors, b.Selectors))
	})
	return list, nil
}
