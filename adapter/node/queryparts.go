package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"herringbone/adapter/config"
	"herringbone/adapter/server"
	"herringbone/internal/work"
	"herringbone/ring"
)

// queryParts is a node's share in range queries that are split across a cluster.
type queryParts struct {
	peers   *ring.QueryPeers // nil outside a cluster.
	handler http.Handler     // nil if the node accepts no parts.
}

// queryListener is the cluster address of a query node. A replica serves the same routes on the listener of its ring.
type queryListener struct {
	address    string // Empty if the node has no such listener.
	handler    http.Handler
	trust      *certReloader
	serverName string // See member.QueryEndpoint.
}

// preparePeerRoutes returns the handler for a node's cluster address. It serves diagnostics and, if the node accepts them,
// parts of queries. A replica passes all other requests to next.
func (n *node) preparePeerRoutes(ctx context.Context, trust *certReloader, next http.Handler) http.Handler {
	c, replica, servesQueries := n.cfg.Cluster, n.cfg.Roles.Has(config.Ingest), n.cfg.Roles.Has(config.Query)
	// The default address is for a replica: nodes without the ingest role may share a host with one, or with each other.
	hasOwnAddress := c.Listen != config.Default().Cluster.Listen
	if listens := replica || servesQueries && hasOwnAddress; !listens {
		return next
	}
	if err := server.CheckInternal(ctx, c.Listen, trust != nil, c.Insecure); err != nil {
		n.log.Info("this node does not evaluate parts of other nodes' queries or share its diagnostics, which requires cluster certificates, cluster.insecure or a loopback address", "address", c.Listen)
		return next
	}
	mux := http.NewServeMux()
	mux.Handle("POST "+ring.DiagnosticsPath, ring.AddressedTo(n.dir.Node, n.servePeerDiagnostics))
	if splits := n.cfg.Query.SplitMinSamples != 0 && n.cfg.Query.Columnar; servesQueries && splits {
		n.parts.handler = ring.QueryPartHandler(n.dir.Node, c.QueryPool, func(w http.ResponseWriter, r *http.Request) { n.promql.Load().ServePart(w, r) })
		mux.Handle("POST "+ring.QueryPartPath, n.parts.handler)
	}
	if replica {
		mux.Handle("/", next)
	} else {
		n.forPeers = queryListener{address: c.Listen, handler: mux, trust: trust, serverName: trust.serverName(c.Address())}
	}
	return mux
}

// servePeers offers this node to its peers until ctx ends. A node that cannot listen keeps running, because its
// configuration may be a copy of a replica's.
func (n *node) servePeers(ctx context.Context) error {
	if n.forPeers.address == "" {
		n.announceQueryParts(ctx)
		return nil
	}
	if err := n.listenForPeers(ctx); err != nil && ctx.Err() == nil {
		n.log.Warn("this node does not evaluate parts of other nodes' queries or share its diagnostics; give it its own cluster.listen address", "err", err)
	}
	return nil
}

func (n *node) listenForPeers(ctx context.Context) error {
	var taken bool
	n.retry(ctx, "reading cluster membership", func(ctx context.Context) (err error) {
		taken, err = n.ring.AddressOfReplica(ctx)
		return err
	})
	if taken {
		return errors.New("a replica has the same cluster address")
	}
	l, err := listenFor(ctx, n.forPeers.address, n.forPeers.trust)
	if err != nil {
		return err
	}
	s := &http.Server{Handler: n.forPeers.handler, ReadHeaderTimeout: 10 * time.Second, ErrorLog: slog.NewLogLogger(n.log.Handler(), slog.LevelDebug)}
	defer s.Close()
	defer context.AfterFunc(ctx, func() { _ = s.Close() })()
	n.retry(ctx, "announcing the cluster address of this node", func(ctx context.Context) error { return n.ring.AnnounceAddress(ctx, n.forPeers.serverName) })
	n.announceQueryParts(ctx)
	return fmt.Errorf("serve cluster.listen: %w", s.Serve(l))
}

func (n *node) announceQueryParts(ctx context.Context) {
	if n.parts.handler == nil {
		return
	}
	n.retry(ctx, "announcing this node for split queries", func(ctx context.Context) error { return n.ring.AnnounceQueryParts(ctx, n.forPeers.serverName) })
}

// retry calls try until it succeeds or ctx ends.
func (n *node) retry(ctx context.Context, what string, try func(context.Context) error) {
	tries := work.Retry{What: what, First: time.Second, Most: 10 * time.Second, Log: n.log}
	for err := try(ctx); err != nil && ctx.Err() == nil; err = try(ctx) {
		_ = work.Sleep(ctx, tries.Failed(err)) // The loop checks the context.
	}
}
