package member

import (
	"context"
	"time"

	"herringbone/storage/series"
)

// Registered returns all nodes that have ever shared the catalog.
func (m *Member) Registered(ctx context.Context) ([]Status, error) {
	if m.catalog == nil {
		return nil, nil
	}
	return m.UsedWithin(ctx, 100*365*24*time.Hour)
}

// ExcludeOlder makes sure that no node runs that cannot read a format version. It revokes the names of such nodes that have
// been silent, so that one that was only cut off from the catalog stops when it returns. It fails if one of them is running.
func (m *Member) ExcludeOlder(ctx context.Context, format series.StoreFormat) error {
	nodes, err := m.Registered(ctx)
	for _, other := range nodes {
		if err == nil && max(other.StoreFormat, series.BaseFormat) < format {
			err = m.catalog.Revoke(ctx, NamePrefix+other.Name)
		}
	}
	return err
}
