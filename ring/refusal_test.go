package ring

import (
	"context"
	"errors"
	"math"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage"
	"herringbone/storage/budget"
	"herringbone/storage/budget/budgettest"
	"herringbone/storage/limits"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// limitedShards is two shards whose nodes have little query memory, and would wait an hour for it. The first shard has the series.
type limitedShards struct {
	*cluster
	shard  []*node
	reader *node // Of the second shard.
	memory map[string]*budget.Budget
}

// Series of these lengths need the reserve for small queries, more than that, and more than a node has.
const (
	smallSeries    = 10
	largeSeries    = 20_000
	tooLargeSeries = 200_000
)

func newLimitedShards(t *testing.T, length int) *limitedShards {
	return newShardsThatWait(t, length, time.Hour)
}

func newShardsThatWait(t *testing.T, length int, wait time.Duration) *limitedShards {
	c := &limitedShards{cluster: &cluster{t: t, size: 3, url: sqlitePath(t), silent: true}, memory: map[string]*budget.Budget{}}
	c.tune = func(o *storage.Options) {
		o.QueryMemory = budgettest.New(t, budget.MinMemory, wait)
		c.memory[o.Node] = o.QueryMemory
	}
	c.begin(2 * c.size)
	c.shard, c.reader = c.nodes[:c.size], c.nodes[c.size]
	for _, n := range c.shard {
		n.must(n.ring.look(t.Context()))
	}
	c.connected()
	samples := make([]series.Sample, length)
	for i := range samples {
		samples[i] = series.Sample{T: int64(i), V: math.Sqrt(float64(i))}
	}
	c.reader.must(c.shard[0].write("a", samples...))
	time.Sleep(10 * time.Second) // Failures during the start are forgotten.
	return c
}

func (c *limitedShards) mustRead(from, to int64) {
	c.t.Helper()
	if got, err := c.reader.readSpan(from, to); err != nil || len(got["a"]) != int(to-from+1) {
		c.t.Fatalf("got %d samples from %d to %d: %v", len(got["a"]), from, to, err)
	}
}

func TestRefusedReadContinuesOnAnotherReplica(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newShardsThatWait(t, largeSeries, 0) // They refuse before the reader hedges.
		for _, idle := range c.shard {
			var held []*budget.Reservation
			for _, n := range c.shard {
				if n != idle {
					held = append(held, budgettest.FillLarge(t, c.memory[n.id]))
				}
			}
			c.mustRead(0, largeSeries-1)
			for _, r := range held {
				r.Close()
			}
		}
	})
}

func TestOverloadedShardIsNoOutage(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newLimitedShards(t, largeSeries)
		var requests atomic.Int64
		count := func() { requests.Add(1) }
		for _, n := range c.shard {
			budgettest.FillLarge(t, c.memory[n.id])
			n.asked.Store(&count)
		}
		_, err := c.reader.store.Select(series.WithPartial(t.Context()), series.DefaultTenant, series.Query{MaxT: largeSeries})
		if !errors.Is(err, status.ErrSaturated) || status.Outage(err) || requests.Load() != 3 {
			t.Errorf("got %v after %d requests, want an overload after one to each replica", err, requests.Load())
		}
		if avoided := c.reader.unhealthy(c.shard); len(avoided) > 0 {
			t.Errorf("the reader avoids %v", avoided)
		}
		c.mustRead(0, smallSeries)
	})
}

// query reads all samples as an admitted query, and returns how many attempts it took.
func (c *limitedShards) query(ctx context.Context) (attempts int, err error) {
	request := limits.Request{Tenants: series.NewTenantSet(series.DefaultTenant), MaxWait: 2 * time.Minute}
	_, admitted, err := limits.Admitter{Memory: c.memory[c.reader.id]}.Admit(ctx, request)
	c.reader.must(err)
	defer admitted.End(nil)
	err = admitted.Run(func(ctx context.Context) error {
		attempts++
		set, err := c.reader.store.Select(ctx, series.DefaultTenant, series.Query{MaxT: largeSeries})
		if err != nil {
			return err
		}
		return set.Close()
	})
	return attempts, err
}

func TestQueryRunsAgainUntilAShardHasMemory(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newLimitedShards(t, largeSeries)
		for _, n := range c.shard {
			time.AfterFunc(20*time.Second, budgettest.FillLarge(t, c.memory[n.id]).Close)
		}
		if attempts, err := c.query(t.Context()); err != nil || attempts < 2 {
			t.Errorf("got %v after %d attempts", err, attempts)
		}
	})
}

func TestRulesHaveTheirPriorityOnOtherShards(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newLimitedShards(t, largeSeries)
		for _, n := range c.shard {
			export := budgettest.Fill(t, c.memory[n.id])
			context.AfterFunc(export.Attempt(t.Context()), export.Close)
		}
		if attempts, err := c.query(limits.WithLiveRule(t.Context())); err != nil || attempts != 1 {
			t.Errorf("got %v after %d attempts", err, attempts)
		}
	})
}

func TestReadThatNoReplicaCanHoldIsTooLarge(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newLimitedShards(t, tooLargeSeries)
		_, err := c.reader.read()
		if code, _ := status.Of(err); code != http.StatusUnprocessableEntity {
			t.Errorf("got %v with status %d", err, code)
		}
		c.mustRead(0, largeSeries)
	})
}

// The queries of each shard hold all of its memory, and wait for the other shard.
func TestShardsThatReadFromEachOtherDoNotDeadlock(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newLimitedShards(t, smallSeries)
		held := map[*node]*budget.Reservation{}
		for _, n := range c.nodes {
			held[n] = budgettest.Fill(t, c.memory[n.id])
		}
		ctx, cancel := context.WithTimeout(t.Context(), answerMost)
		defer cancel()
		var queries sync.WaitGroup
		for _, n := range c.nodes {
			queries.Go(func() {
				defer held[n].Close()
				request := `{"kind":"written","tenant":"default","windows":[{}]}`
				err := n.ring.shard(1-n.ring.self.Shard).Ask(ctx, []byte(request), func([]byte) error { return nil })
				if err != nil && !errors.Is(err, status.ErrSaturated) {
					t.Errorf("%s: %v", n.id, err)
				}
			})
		}
		queries.Wait()
		c.mustRead(0, smallSeries-1)
	})
}

// pipeListener accepts the connections of a channel, until that is closed.
type pipeListener chan net.Conn

func (l pipeListener) Addr() net.Addr { return address("pipe") }
func (l pipeListener) Close() error   { return nil }

func (l pipeListener) Accept() (net.Conn, error) {
	if conn, open := <-l; open {
		return conn, nil
	}
	return nil, net.ErrClosed
}

// The test uses net.Pipe, because writes to the simulated network never block.
func TestHangingReaderReleasesTheMemoryOfItsReplica(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newLimitedShards(t, largeSeries)
		replica, conns := c.shard[0], make(pipeListener)
		go func() { _ = http.Serve(conns, replica.ring.handler()) }()
		client, server := net.Pipe()
		defer client.Close()
		conns <- server
		close(conns)

		body := strings.NewReader(`{"kind":"series","tenant":"default","max_time":1000000}`)
		req, err := c.reader.ring.asker.request(t.Context(), http.MethodPost, replica.ring.self, "ask", body)
		replica.must(err)
		replica.must(req.Write(client))
		time.Sleep(answerMost / 2)
		during := c.memory[replica.id].Reserved()
		time.Sleep(answerMost)
		if after := c.memory[replica.id].Reserved(); during == 0 || after != 0 {
			t.Errorf("%d bytes were reserved at first, and %d in the end", during, after)
		}
	})
}

func TestOnlyReadsNeedQueryMemory(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newLimitedShards(t, smallSeries)
		for _, n := range c.nodes {
			budgettest.Fill(t, c.memory[n.id])
		}
		n, ctx := c.reader, t.Context()
		n.must(n.ring.CanQuery(ctx))
		n.must(n.write("forwarded", series.Sample{T: 1}))
		n.must(c.shard[1].ring.Current(ctx))
		_, err := n.store.Delete(ctx, series.DefaultTenant, 0, 1, []*labels.Matcher{labels.MustNewMatcher(labels.MatchRegexp, "series", "a.*")})
		n.must(err)
		n.must(n.write("forwarded", series.Sample{T: 2}))
		n.must(n.ring.shard(0).flush(ctx))
	})
}
