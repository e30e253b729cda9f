package ring

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"time"

	"herringbone/ring/member"
)

// This file carries the requests of package adapter/diagnostics, which reach all shards and query pools.

// DiagnosticsPath is where a node accepts them.
const DiagnosticsPath = "/cluster/v1/diagnostics"

// listPeersTimeout is short, because diagnostics are needed most during an outage.
const listPeersTimeout = 2 * time.Second

var (
	errNoCluster  = errors.New("nodes that only share a catalog cannot reach each other")
	errNoEndpoint = errors.New("it has no cluster address; a query node needs its own cluster.listen")
)

// AnnounceAddress tells the other nodes that this node, which is not a replica, listens on its cluster address.
func (r *Ring) AnnounceAddress(ctx context.Context, serverName string) error {
	return r.AnnounceEndpoint(ctx, member.QueryEndpoint{ID: r.opts.Self.ID, Address: r.opts.Self.Address, ServerName: serverName})
}

// DiagnosticsPeers implements diagnostics.Peers.
type DiagnosticsPeers struct {
	ring *Ring
}

// DiagnosticsPeers returns the peers of any node.
func (r *Ring) DiagnosticsPeers() *DiagnosticsPeers { return &DiagnosticsPeers{r} }

// List returns the other running nodes, and all replicas even if they are down, sorted by name. After an error, it still
// returns the nodes that it last knew.
func (p *DiagnosticsPeers) List(ctx context.Context) ([]member.Peer, error) {
	ctx, cancel := context.WithTimeout(ctx, listPeersTimeout)
	defer cancel()
	peers, err := p.ring.RunningPeers(ctx)
	if !p.ring.inCluster {
		return peers, err
	}
	replicas, replicasErr := p.ring.known(ctx, func(Node) bool { return true })
	for _, n := range replicas {
		if n.Name != p.ring.opts.Self.Name {
			peers = slices.DeleteFunc(peers, func(other member.Peer) bool { return other.Name == n.Name })
			peers = append(peers, member.Peer{Name: n.Name, Writes: true, Endpoint: &member.QueryEndpoint{ID: n.ID, Address: n.Address}})
		}
	}
	slices.SortFunc(peers, func(a, b member.Peer) int { return cmp.Compare(a.Name, b.Name) })
	return peers, cmp.Or(err, replicasErr)
}

// Send returns the body of a node's response.
func (p *DiagnosticsPeers) Send(ctx context.Context, to member.Peer, request []byte) (io.ReadCloser, error) {
	if !p.ring.inCluster {
		return nil, errNoCluster
	}
	if to.Endpoint == nil {
		return nil, errNoEndpoint
	}
	return callForBody(ctx, p.ring.peers, *to.Endpoint, nodeCall{method: http.MethodPost, path: DiagnosticsPath, body: request})
}
