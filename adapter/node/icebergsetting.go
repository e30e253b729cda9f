package node

import (
	"context"
	"encoding/json"
	"errors"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/storage/block"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// outdatedNodes returns the running nodes that could not read the files of a tenant with these settings. Stopped nodes do
// not matter, because an older version cannot open the catalog again.
func (n *node) outdatedNodes(ctx context.Context, settings json.RawMessage) ([]string, error) {
	if s, _ := config.StoredTenantSettings(settings); !s.Iceberg { // The caller rejects invalid settings.
		return nil, nil
	}
	nodes, err := n.ring.Statuses(ctx)
	var outdated []string
	for _, other := range nodes {
		if other.Up && other.FileFormat < block.IcebergFormat {
			outdated = append(outdated, other.Name)
		}
	}
	return outdated, err
}

// recoverIceberg enables the iceberg setting of tenants in the rebuilt catalog at path.
func recoverIceberg(ctx context.Context, path string, tenants []series.Tenant) (err error) {
	if len(tenants) == 0 {
		return nil
	}
	c, err := catalog.OpenSQLite(ctx, path, catalog.DefaultOptions(), nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	for _, t := range tenants {
		if err := access.PatchTenant(ctx, c, t, map[string]any{"iceberg": true}); err != nil {
			return err
		}
	}
	return nil
}
