package node

import (
	"context"
	"encoding/json"

	"herringbone/adapter/config"
	"herringbone/storage/block"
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
