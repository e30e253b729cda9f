package member

import "context"

// QueryEndpoint is where a node accepts parts of queries, or requests for diagnostics.
type QueryEndpoint struct {
	ID      string `json:"id"` // See Options.ID.
	Address string `json:"address"`
	// ServerName is the name to verify the node's certificate against, if that is not the host of Address.
	ServerName string `json:"server_name,omitempty"`
}

// queryNodes are the other running nodes of this node's query pool that accept parts.
type queryNodes struct {
	names     []string // Sorted.
	endpoints []QueryEndpoint
}

// AnnounceQueryEndpoint tells the other nodes where this node accepts parts of queries.
func (m *Member) AnnounceQueryEndpoint(ctx context.Context, e QueryEndpoint) error {
	m.telling.Lock()
	defer m.telling.Unlock()
	m.about.QueryParts = &e
	return m.tellLocked(ctx)
}

// QueryEndpoints returns the other nodes of this node's query pool that accepted parts of queries at the last heartbeat,
// sorted by name.
func (m *Member) QueryEndpoints() (names []string, endpoints []QueryEndpoint) {
	nodes := m.queryNodes.Load()
	if nodes == nil {
		return nil, nil
	}
	return nodes.names, nodes.endpoints
}
