package node

import (
	"context"
	"encoding/json"

	"herringbone/adapter/config"
	"herringbone/storage/block"
)

// outdatedNodes returns the running nodes that do not support a tenant's settings. Without support for iceberg, a node could
// not read the tenant's files; a stopped one does not matter, because it cannot open the catalog again. Without support for
// limits per team, it would ignore all of the tenant's limits, and without support for blocked queries, it would run them.
func (n *node) outdatedNodes(ctx context.Context, settings json.RawMessage) ([]string, error) {
	s, _ := config.StoredTenantSettings(settings) // The caller rejects invalid settings.
	teamLimits := s.HasTeamLimits()
	blocks := len(s.BlockedQueries) > 0
	if !s.Iceberg && !teamLimits && !blocks {
		return nil, nil
	}
	nodes, err := n.ring.Statuses(ctx)
	var outdated []string
	for _, other := range nodes {
		lacksIceberg := s.Iceberg && other.FileFormat < block.IcebergFormat
		lacksTeamLimits := teamLimits && !other.TeamLimits
		lacksBlocking := blocks && !other.BlockedQueries
		if other.Up && (lacksIceberg || lacksTeamLimits || lacksBlocking) {
			outdated = append(outdated, other.Name)
		}
	}
	return outdated, err
}
