package node

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/prometheus/common/version"

	"herringbone/adapter/config"
	"herringbone/adapter/server"
	"herringbone/ring"
	"herringbone/ring/member"
	"herringbone/storage/series"
)

// openRing connects the node with those that share its catalog, and with the others of its cluster. limits are
// those of its store.
func (n *node) openRing(ctx context.Context, limits series.Limits) (err error) {
	c := n.cfg.Cluster
	if c.Replicas == 1 && c.AssignedShard() != nil {
		return errors.New("cluster.shard and cluster.ordinal require cluster.replicas greater than 1")
	}
	if c.Replicas == 1 && c.QueryPool != "" { // Config.Validate cannot tell, because --cluster.join sets Replicas later.
		return errors.New("cluster.query_pool requires cluster.replicas greater than 1")
	}
	bucket := sha256.Sum256([]byte(n.cfg.Bucket.URL)) // Another cluster has another one.
	o := ring.Options{
		Catalog: n.dir.Catalog, Shared: !n.cfg.Catalog.Embedded(), Compacts: n.cfg.Compacts(),
		Auxiliary: n.isAuxiliary(),
		About: member.About{
			Version: version.Version, URL: n.options.ExternalURL, QueryPool: c.QueryPool,
			StoreFormat: series.LatestFormat, AllowedFormat: n.cfg.Storage.Format(),
		},
		Self: ring.Node{ID: n.dir.Node, Address: c.Address(), Size: c.Replicas, Zone: c.Zone, Assigned: c.AssignedShard()}, Cluster: hex.EncodeToString(bucket[:]),
		ConfirmDeletions: n.auth.ConfirmDeletionsInDatabase,
		AddShardsAfter:   time.Duration(c.AddShardsAfter),
		LimitsSeries:     func(t series.Tenant) bool { return n.tenantLimits.Load().of(t).BoundsActiveSeries() },
		Files:            n.dir.FS, Dir: n.options.DataDir, Limits: limits, Registerer: n.registry, Logger: n.log,
	}
	for _, r := range n.cfg.Roles {
		o.About.Roles = append(o.About.Roles, string(r))
	}
	if o.Shared {
		if o.Self.Name, err = n.cfg.Catalog.Name(); err != nil {
			return err
		}
	}
	var trust *certReloader
	if c.Replicas > 1 {
		if trust, err = certificates(c); err != nil {
			return err
		}
		if trust != nil {
			trust.log = n.log
		}
		o.Dial = trust.dial
	}
	registerCertificate(n.registry, trust)
	if c.Replicas > 1 && n.cfg.Roles.Has(config.Ingest) {
		if err := server.CheckInternal(ctx, c.Listen, trust != nil, c.Insecure); err != nil {
			return fmt.Errorf("cluster.listen %s: %w: set cluster.cert_file, key_file and ca_file, or set cluster.insecure on a trusted network", c.Listen, err)
		}
		o.Listen = func(ctx context.Context) (net.Listener, error) { return listenFor(ctx, c.Listen, trust) }
		o.Handler = n.rulePeers.connect(n.dir.Node, serveShared(n.cfg, trust != nil))
	}
	if c.Replicas > 1 {
		o.Handler = n.preparePeerRoutes(ctx, trust, o.Handler)
	}
	if n.ring, err = ring.Open(ctx, o); err != nil {
		return err
	}
	n.connectDiagnostics(o.Self.Name)
	if c.Replicas > 1 {
		n.parts.peers = n.ring.QueryPeers()
		n.dir.Catalog.AllowProofs(n.auth.Version)
		n.auth.UseProofs(n.dir.Catalog)
	}
	ready := n.ring.Serving
	n.life.replicas.Store(&ready)
	return nil
}

// listenFor opens the address for other nodes.
func listenFor(ctx context.Context, address string, trust *certReloader) (net.Listener, error) {
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", address)
	if err != nil {
		return nil, fmt.Errorf("cluster.listen: %w", err)
	}
	if trust != nil {
		l = tls.NewListener(l, trust.server())
	}
	return l, nil
}

// CheckCluster is an error if a node with this configuration would not start, because of the certificates
// or because everybody could reach what is for other nodes. It does not listen.
func CheckCluster(ctx context.Context, cfg config.Config) error {
	c := cfg.Cluster
	trust, err := certificates(c)
	if err != nil {
		return fmt.Errorf("configuration key %w", err)
	}
	if c.Replicas == 1 || !cfg.Roles.Has(config.Ingest) {
		return nil
	}
	if err := server.CheckInternal(ctx, c.Listen, trust != nil, c.Insecure); err != nil {
		return fmt.Errorf("configuration key cluster.listen: %w", err)
	}
	return nil
}

// retire ends the work of a node that has left its cluster, except for forwarding, and waits until ctx ends. The process
// stays healthy and does not exit, because a supervisor would restart it, and it would then join again.
func (n *node) retire(ctx context.Context, endRules, stopLoops func()) {
	n.life.enter(phaseRemoved)
	bounded, cancel := context.WithTimeout(ctx, n.options.ShutdownTimeout/2)
	defer cancel()
	n.routes.drain(bounded)
	endRules()
	stopLoops()
	n.loops.Wait()
	if err := n.ring.Close(); err != nil {
		n.log.Warn("could not close the cluster address", "err", err)
	}
	n.log.Info("this node was removed from the cluster and has stopped serving; restart it to join again")
	if backlog := n.forward.Backlog(); backlog > 0 {
		n.log.Warn("this node still has samples to forward; keep it running until herringbone_forward_queue_bytes minus herringbone_forward_held_bytes is near 0", "bytes", backlog)
	}
	for _, held := range n.forward.Warnings() {
		n.log.Warn(held)
	}
	<-ctx.Done()
}

// isAuxiliary is ring.Options.Auxiliary.
func (n *node) isAuxiliary() bool {
	return !n.cfg.Roles.Has(config.Ingest) && !n.cfg.Roles.Has(config.Query)
}
