package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"herringbone/bench/workload"
)

// A deployment is a column of a suite's report: one server, or a cluster behind a load balancer without affinity.
type deployment struct {
	name     string
	nodes    []*workload.Server // Their CPU time counts.
	postgres int                // The PID of its database, whose CPU time also counts, or 0.
	backends []*workload.Server // The nodes that receive requests.
	readOnly bool               // It reads what is written to another deployment.
	balancer *rand.Rand
}

func newDeployment(name string, nodes ...*workload.Server) *deployment {
	return &deployment{name: name, nodes: nodes, backends: nodes, balancer: rand.New(rand.NewPCG(1, 0))}
}

func standalone(s *workload.Server) *deployment { return newDeployment(s.Peer.Name, s) }

// pick returns the node for the next request. It is not safe for concurrent use.
func (d *deployment) pick() *workload.Server { return d.backends[d.balancer.IntN(len(d.backends))] }

func (d *deployment) cpuTime() (total time.Duration, err error) {
	if d.postgres != 0 {
		if total, err = workload.CPUTimeWithChildren(d.postgres); err != nil {
			return 0, err
		}
	}
	for _, s := range d.nodes {
		cpu, err := workload.CPUTime(s.PID())
		if err != nil {
			return 0, err
		}
		total += cpu
	}
	return total, nil
}

// A pageLoad has the requests of each of several viewers, who send them at the same time.
type pageLoad struct {
	viewers     [][]question
	connections int // Of each viewer.
}

func (l pageLoad) requests() []question { return slices.Concat(l.viewers...) }

// query adds the cost of a load to c, and returns the responses in the order of l.requests.
func (d *deployment) query(ctx context.Context, client *http.Client, l pageLoad, c *workload.Cost) ([][]byte, error) {
	bodies := make([][][]byte, len(l.viewers))
	err := c.MeasureWith(d.cpuTime, func() error {
		g, ctx := errgroup.WithContext(ctx)
		for i, queries := range l.viewers {
			nodes := make([]*workload.Server, len(queries))
			for n := range nodes {
				nodes[n] = d.pick()
			}
			g.Go(func() (err error) {
				bodies[i], err = getAll(ctx, client, queries, nodes, l.connections)
				return err
			})
		}
		return g.Wait()
	})
	return slices.Concat(bodies...), err
}

// getAll sends each query to the node with the same index.
func getAll(ctx context.Context, client *http.Client, queries []question, nodes []*workload.Server, connections int) ([][]byte, error) {
	bodies := make([][]byte, len(queries))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(connections)
	for i, q := range queries {
		g.Go(func() (err error) {
			if bodies[i], err = workload.Get(ctx, client, q.address(nodes[i].Base)); err != nil {
				return fmt.Errorf("%v: %w", q, err)
			}
			return nil
		})
	}
	return bodies, g.Wait()
}

// write sends the remote-write requests of one scrape after another.
func (d *deployment) write(ctx context.Context, client *http.Client, scrapes [][]workload.Request) error {
	for _, requests := range scrapes {
		g, ctx := errgroup.WithContext(ctx)
		g.SetLimit(writeConnections)
		for _, request := range requests {
			sender := workload.NewSender(client, d.pick().WriteTarget().URL, workload.DefaultShape())
			g.Go(func() error { return sender.Send(ctx, request) })
		}
		if err := g.Wait(); err != nil {
			return err
		}
	}
	return nil
}

// flush flushes each shard, and runs the compactions that are due.
func (d *deployment) flush(ctx context.Context) error {
	for shard := range slices.Chunk(d.backends, workload.Replicas) {
		if err := shard[0].Flush(ctx); err != nil {
			return err
		}
	}
	return d.backends[0].Compact(ctx)
}
