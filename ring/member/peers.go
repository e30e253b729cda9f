package member

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"

	"herringbone/storage/catalog"
)

// Peer is another node that serves writes or queries.
type Peer struct {
	Name     string
	Writes   bool
	Endpoint *QueryEndpoint // nil if it has no known cluster address.
}

// AnnounceEndpoint tells the other nodes the cluster address of a node that is not a replica.
func (m *Member) AnnounceEndpoint(ctx context.Context, e QueryEndpoint) error {
	m.telling.Lock()
	defer m.telling.Unlock()
	m.about.Endpoint = &e
	return m.tellLocked(ctx)
}

// RunningPeers returns the running peers in all query pools. If the catalog is unavailable, it returns the peers as of the
// last heartbeat together with the error.
func (m *Member) RunningPeers(ctx context.Context) ([]Peer, error) {
	if !m.Shared() {
		return nil, nil
	}
	nodes, err := m.catalog.Descriptions(ctx, NamePrefix, 0)
	if last := m.running.Load(); err != nil && last != nil {
		nodes = *last
	}
	return m.peersAmong(nodes), err
}

func (m *Member) peersAmong(nodes []catalog.Description) (peers []Peer) {
	for _, d := range nodes {
		var about About
		_ = json.Unmarshal([]byte(d.About), &about) // A node that is starting has no description, and has served nothing.
		p := Peer{
			Name: strings.TrimPrefix(d.Name, NamePrefix), Writes: slices.Contains(about.Roles, "ingest"),
			Endpoint: cmp.Or(about.Endpoint, about.QueryParts),
		}
		if about.serves() && p.Name != m.name {
			peers = append(peers, p)
		}
	}
	return peers
}
