package ring

import (
	"context"
	"io"
	"net/http"
	"slices"
	"time"

	"herringbone/ring/member"
	"herringbone/ring/peer"
	"herringbone/storage/series"
)

// Nodes of a cluster evaluate parts of each other's range queries. A node that accepts parts announces an endpoint in its
// About, so it needs no replica slot and takes no part in gossip. The content of the calls is up to package promql.
//
// Parts stay within a query pool. A sender chooses peers of its own pool, but that is not enough: its list can be older than
// a peer's restart into another pool. So each call names the sender's pool,
// and the receiver rejects any other before it reads the part. As after any failure, the sender then evaluates the part
// itself and avoids that peer for a while.

// headerQueryPool is the sender's query pool. It is empty or absent for the default pool.
const headerQueryPool = "Herringbone-Query-Pool"

// QueryPartPath is where a node accepts parts of queries.
const QueryPartPath = "/cluster/v1/query-part"

// partStartTimeout is how long a node may take to start a part.
const partStartTimeout = 2 * time.Second

// AnnounceQueryParts tells the other nodes that this node accepts parts of queries at its cluster address. They notice
// within one heartbeat.
func (r *Ring) AnnounceQueryParts(ctx context.Context, serverName string) error {
	return r.AnnounceQueryEndpoint(ctx, member.QueryEndpoint{ID: r.opts.Self.ID, Address: r.opts.Self.Address, ServerName: serverName})
}

// AddressOfReplica reports whether this node's cluster address belongs to a replica, which may be down at the moment.
func (r *Ring) AddressOfReplica(ctx context.Context) (bool, error) {
	all, err := r.read(ctx)
	return slices.ContainsFunc(all, func(n Node) bool { return n.Address == r.opts.Self.Address }), err
}

// QueryPartHandler serves QueryPartPath on the node with the given ID and query pool. It rejects calls from other pools, and
// calls that are meant for an earlier owner of the address, which may have belonged to another cluster.
func QueryPartHandler(id, pool string, serve http.HandlerFunc) http.Handler {
	return AddressedTo(id, func(w http.ResponseWriter, req *http.Request) {
		if req.Header.Get(headerQueryPool) != pool {
			http.Error(w, "the node belongs to a different query pool", http.StatusMisdirectedRequest)
			return
		}
		serve(w, req)
	})
}

// QueryPeers sends parts of queries to the other nodes of a query pool. It implements engine.Peers.
type QueryPeers struct {
	member *member.Member
	pool   string
	peers  *peer.Pool
}

// QueryPeers returns the peers of a node that belongs to a cluster.
func (r *Ring) QueryPeers() *QueryPeers {
	return &QueryPeers{r.Member, r.opts.About.QueryPool, r.peers}
}

var errNoQueryParts = series.Errorf(series.ErrNotReady, "the node no longer accepts parts of queries")

// Names returns the nodes that accepted parts at the last heartbeat.
func (p *QueryPeers) Names() []string {
	names, _ := p.member.QueryEndpoints()
	return names
}

// Send returns the response of a node once it has started the part. The error wraps series.ErrOverload if the node is busy.
func (p *QueryPeers) Send(ctx context.Context, name string, request []byte) (io.ReadCloser, error) {
	names, endpoints := p.member.QueryEndpoints()
	at := slices.Index(names, name)
	if at < 0 {
		return nil, errNoQueryParts
	}
	resp, err := callNode(ctx, p.peers, endpoints[at], nodeCall{
		method: http.MethodPost, path: QueryPartPath, body: request, queryPool: p.pool, policy: peer.Policy{Timeout: partStartTimeout},
	})
	if err != nil {
		return nil, err
	}
	switch resp.StatusCode {
	case http.StatusOK:
		return resp.Body, nil
	case http.StatusServiceUnavailable:
		return nil, series.Errorf(series.ErrOverload, "%w", refusal(resp))
	}
	return nil, refusal(resp)
}
