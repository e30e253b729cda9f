package workload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"herringbone/internal/work"
)

// Replicas is the number of nodes in each shard of a Ring.
const Replicas = 3

// RingOptions describe a Herringbone cluster on loopback, with mutual TLS and its own PostgreSQL and S3 servers.
type RingOptions struct {
	Node   Peer // The binary and the settings that all nodes share.
	Shards int
	S3     string        // The versitygw binary.
	Delay  time.Duration // Added to each round trip to a node or to PostgreSQL.
}

// Ring is a running cluster. Close must be called.
type Ring struct {
	Nodes       []*Server // The replicas, ordered by shard.
	PostgresPID int

	opts                          RingOptions
	dir, catalog, bucket, tlsKeys string
	cleanups                      []func() error
}

// StartRing starts a cluster in a new directory below parent, and waits until all of its shards accept writes.
func StartRing(ctx context.Context, parent string, o RingOptions) (*Ring, error) {
	dir, err := os.MkdirTemp(parent, "cluster-")
	if err != nil {
		return nil, err
	}
	r := &Ring{opts: o, dir: dir}
	r.onClose(func() error { return os.RemoveAll(dir) })
	for _, step := range []func(context.Context) error{r.startServices, r.startReplicas, r.addShards, r.awaitReplication} {
		if err := step(ctx); err != nil {
			return nil, errors.Join(err, r.Close())
		}
	}
	return r, nil
}

func (r *Ring) onClose(f func() error) { r.cleanups = append(r.cleanups, f) }

// killOnClose saves the time of a graceful shutdown, since the data is discarded.
func (r *Ring) killOnClose(s *Server) {
	r.onClose(func() error {
		s.Kill()
		return nil
	})
}

// Close ends all processes and removes their data.
func (r *Ring) Close() (err error) {
	for _, cleanup := range slices.Backward(r.cleanups) {
		err = errors.Join(err, cleanup())
	}
	return err
}

func (r *Ring) startServices(ctx context.Context) error {
	s3, err := StartS3(ctx, r.opts.S3, r.dir)
	if err != nil {
		return err
	}
	r.killOnClose(s3)
	r.bucket = BucketConfig(s3.Base, "cluster")

	database, err := startPostgres(ctx)
	if err != nil {
		return err
	}
	r.onClose(database.remove)
	address, err := r.delayed(database.address())
	if err != nil {
		return err
	}
	r.catalog, r.PostgresPID = database.url(address), database.PID()

	r.tlsKeys, err = writeCertificates(r.dir)
	return err
}

// delayed returns the address at which nodes reach a server.
func (r *Ring) delayed(server string) (string, error) {
	if r.opts.Delay == 0 {
		return server, nil
	}
	address, stop, err := startDelayProxy(server, r.opts.Delay)
	if err == nil {
		r.onClose(stop)
	}
	return address, err
}

// peer returns a node with additional settings in its cluster block.
func (r *Ring) peer(name, settings string) (Peer, error) {
	listen, err := freeAddress()
	if err != nil {
		return Peer{}, err
	}
	advertise, err := r.delayed(listen)
	p := r.opts.Node
	p.Name = name
	p.Config += r.bucket + fmt.Sprintf("catalog: {url: %q, node: %s}\n", r.catalog, name)
	p.Config += fmt.Sprintf("cluster: {replicas: %d, listen: %q, advertise: %q, %s, %s}\n", Replicas, listen, advertise, r.tlsKeys, settings)
	return p, err
}

// startReplicas starts all nodes at once, because none is ready without a quorum.
func (r *Ring) startReplicas(ctx context.Context) (err error) {
	peers := make([]Peer, r.opts.Shards*Replicas)
	for i := range peers {
		if peers[i], err = r.peer(fmt.Sprint("node-", i), fmt.Sprint("shard: ", i/Replicas)); err != nil {
			return err
		}
	}
	r.Nodes = make([]*Server, len(peers))
	g, ctx := errgroup.WithContext(ctx)
	for i, p := range peers {
		g.Go(func() error {
			s, err := p.Start(ctx, r.dir)
			if err == nil {
				r.Nodes[i] = s
			}
			return err
		})
	}
	err = g.Wait()
	for _, s := range r.Nodes {
		if s != nil {
			r.killOnClose(s)
		}
	}
	return err
}

func (r *Ring) addShards(ctx context.Context) error {
	s := r.Nodes[0]
	for shard := 1; shard < r.opts.Shards; shard++ {
		address := fmt.Sprint(s.Base, "/api/v1/admin/cluster/shards/", shard)
		if err := retry(ctx, func() error { return Fetch(ctx, s.client, http.MethodPut, address, nil, io.Discard) }); err != nil {
			return fmt.Errorf("add shard %d: %w", shard, err)
		}
	}
	return nil
}

func (r *Ring) awaitReplication(ctx context.Context) error {
	return retry(ctx, func() error {
		for _, s := range r.Nodes {
			reached, err := s.Metric(ctx, "herringbone_replicas_reached")
			if err != nil {
				return err
			}
			if reached != Replicas {
				return fmt.Errorf("%s is connected to %v of %d replicas; last log lines: %s", s.Peer.Name, reached, Replicas, s.logEnd())
			}
		}
		return nil
	})
}

// retry calls f until it succeeds, for as long as a cluster may need to form.
func retry(ctx context.Context, f func() error) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for {
		if err := f(); err == nil || work.Sleep(ctx, 100*time.Millisecond) != nil {
			return err
		}
	}
}

// StartQueryNode adds a node that has only the query role.
func (r *Ring) StartQueryNode(ctx context.Context) (*Server, error) {
	p, err := r.peer("query", "")
	if err != nil {
		return nil, err
	}
	p.Config += "roles: [query]\n"
	s, err := p.Start(ctx, r.dir)
	if err == nil {
		r.killOnClose(s)
	}
	return s, err
}
