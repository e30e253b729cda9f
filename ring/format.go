package ring

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"herringbone/storage/series"
)

// ExcludeOlder makes sure that no node runs that accepts less than a format version. It revokes the names of such nodes that have
// been silent, so that one that was only cut off from the catalog stops when it returns. It fails if one of them is running.
func (m *Member) ExcludeOlder(ctx context.Context, format series.StoreFormat) error {
	if m.catalog == nil {
		return nil
	}
	const always = 100 * 365 * 24 * time.Hour
	nodes, err := m.catalog.Descriptions(ctx, namePrefix, always)
	if err != nil {
		return err
	}
	for _, d := range nodes {
		var about About
		_ = json.Unmarshal([]byte(d.About), &about) // A node that has not described itself accepts the base format.
		if max(about.StoreFormat, series.BaseFormat) < format && strings.TrimPrefix(d.Name, namePrefix) != m.name {
			if err := m.catalog.Revoke(ctx, d.Name); err != nil {
				return err
			}
		}
	}
	return nil
}
