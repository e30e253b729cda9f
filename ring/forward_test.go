package ring

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage"
	"herringbone/storage/head"
	"herringbone/storage/series"
)

// newForwarder returns a shard of three nodes, and a node of an idle shard that forwards every write to them.
func newForwarder(t *testing.T) (shard []*node, forwarder *node) {
	t.Helper()
	c := newShards(t, 3, 2)
	c.connected()
	forwarder = c.nodes[3]
	forwarder.mustWrite("a", 1, 1)
	return c.nodes[:3], forwarder
}

// Clients write in bursts, and each forwarded batch needs a connection in both directions. The next burst reuses them.
func TestSteadyWritesOpenNoConnections(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newShards(t, 3, 2)
		c.connected()
		c.network.delay(func(_, _ int, call string) time.Duration {
			if call == "forward" || call == "claim" {
				return time.Millisecond // The writes of a burst overlap.
			}
			return 0
		})
		for burst := range int64(5) {
			var writes sync.WaitGroup
			for i := range 60 {
				writes.Go(func() {
					if err := c.nodes[3].write(fmt.Sprint(i), series.Sample{T: burst}); err != nil {
						t.Error(err)
					}
				})
			}
			writes.Wait()
			if n := c.network.dials.Swap(0); burst > 0 && n > 0 {
				t.Errorf("burst %d opened %d connections", burst, n)
			}
		}
	})
}

// Limits depend on the origin of a batch, so the other shard must know it.
func TestForwardedBatchKeepsItsOrigin(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var got atomic.Value
		c := &cluster{t: t, size: 2, url: sqlitePath(t), silent: true, tune: func(o *storage.Options) {
			o.MayAdd = func(_ series.Tenant, _ labels.Labels, from series.Origin, _ head.Counts) error {
				got.Store(from)
				return nil
			}
		}}
		c.begin(4)
		c.connected()
		for _, origin := range []series.Origin{series.OriginRule, series.OriginImport, series.OriginLive} {
			batch := &series.Batch{
				Origin:  origin,
				Entries: []series.Entry{{Key: key([2]string{"__name__", fmt.Sprint("m", origin)}), Samples: 1}},
				Samples: []series.Sample{{T: time.Now().UnixMilli(), V: 1}},
			}
			if _, err := c.nodes[2].router.Append(t.Context(), series.DefaultTenant, batch); err != nil || got.Load() != origin {
				t.Errorf("origin %v arrived as %v: %v", origin, got.Load(), err)
			}
		}
	})
}

// A batch that reaches its shard after the client has given up does not undo a later write or delete.
func TestLateForwardedBatch(t *testing.T) {
	simulate(t, func(t *testing.T) {
		shard, forwarder := newForwarder(t)
		ctx, giveUp := context.WithCancel(t.Context())
		defer giveUp()
		arrive, done := make(chan struct{}), make(chan struct{})
		var first atomic.Bool
		for _, n := range shard {
			actual := *n.ring.calls.Load()
			n.ring.calls.Store(&calls{ask: actual.ask, append: func(ctx context.Context, batch []byte, emit func([]byte) error) error {
				if !first.Swap(true) {
					defer close(done)
					giveUp()
					<-arrive
				}
				return actual.append(context.WithoutCancel(ctx), batch, emit) // It has not noticed the closed connection.
			}})
		}
		batch := &series.Batch{Samples: []series.Sample{{T: 1, V: 9}, {T: 1, V: 9}}}
		for _, name := range []string{"a", "deleted"} {
			batch.Entries = append(batch.Entries, series.Entry{Key: key([2]string{"__name__", "m"}, [2]string{"series", name}), Samples: 1})
		}
		if _, err := forwarder.router.Append(ctx, series.DefaultTenant, batch); err == nil {
			t.Fatal("a batch that was held up was acknowledged")
		}
		forwarder.mustWrite("a", 1, 2)
		forwarder.deleteSeries("deleted")
		close(arrive)
		<-done
		forwarder.expect(map[string]map[int64]float64{"a": {1: 2}})
	})
}

// A replica that falls silent does not fail writes, before or after it has claimed the batch. In the latter
// case the generation that it claimed is ended first.
func TestForwardToSilentReplica(t *testing.T) {
	t.Parallel()
	for name, claims := range map[string]bool{"before its claim": false, "after its claim": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				shard, forwarder := newForwarder(t)
				var once sync.Once
				var silent atomic.Int64
				silent.Store(-1)
				// Only the forwarder loses the replica. Its peers would end the generation by themselves.
				forwarder.network.decide(func(from, to int) fate {
					if from == forwarder.number && to == int(silent.Load()) {
						return fate{late: time.Hour}
					}
					return fate{}
				})
				claimed, err := shard[0].store.Generation()
				if err != nil {
					t.Fatal(err)
				}
				for _, n := range shard {
					actual := *n.ring.calls.Load()
					n.ring.calls.Store(&calls{ask: actual.ask, append: func(ctx context.Context, batch []byte, emit func([]byte) error) error {
						once.Do(func() {
							if claims {
								if err := n.ring.Admit(ctx, claimed); err != nil {
									t.Error(err)
								}
							}
							silent.Store(int64(n.number))
						})
						if silent.Load() == int64(n.number) {
							<-ctx.Done()
							return ctx.Err()
						}
						return actual.append(ctx, batch, emit)
					}})
				}
				if err := forwarder.writeWithin(answerMost/2, "a", series.Sample{T: 1, V: 2}); err != nil {
					t.Fatal(err)
				}
				forwarder.expect(map[string]map[int64]float64{"a": {1: 2}})
				next := shard[(silent.Load()+1)%3]
				if now, err := next.store.Generation(); err != nil || (now > claimed) != claims {
					t.Errorf("the shard went from generation %d to %d, %v", claimed, now, err)
				}
			})
		})
	}
}

// A node that has moved to another shard keeps its ID and address, but does not serve its old shard's callers.
func TestCallForAnotherShardIsRejected(t *testing.T) {
	simulate(t, func(t *testing.T) {
		shard, forwarder := newForwarder(t)
		moved := shard[0].ring.self
		moved.Shard = 1
		for _, call := range []string{"ask", "forward"} {
			if err := forwarder.ring.asker.notify(t.Context(), http.MethodPost, moved, call); statusOf(err) != http.StatusMisdirectedRequest {
				t.Errorf("%s: %v", call, err)
			}
		}
	})
}

// A client that disconnects neither forces a flush of the other shard nor marks its replica as failed.
func TestClientAbandonsForwardedBatch(t *testing.T) {
	t.Parallel()
	for name, claims := range map[string]bool{"before the claim": false, "after the claim": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				shard, forwarder := newForwarder(t)
				before, err := shard[0].store.Generation()
				if err != nil {
					t.Fatal(err)
				}
				client, disconnect := context.WithCancel(t.Context())
				defer disconnect()
				for _, n := range shard {
					actual := *n.ring.calls.Load()
					n.ring.calls.Store(&calls{ask: actual.ask, append: func(ctx context.Context, batch []byte, emit func([]byte) error) error {
						if claims {
							if err := n.ring.Admit(ctx, before); err != nil {
								t.Error(err)
							}
						}
						disconnect()
						select {
						case <-ctx.Done():
						case <-time.After(time.Second): // The forwarder is still waiting.
						}
						return actual.append(ctx, batch, emit)
					}})
				}
				time.Sleep(10 * time.Second) // Failures during the start are forgotten.
				batch := &series.Batch{Entries: []series.Entry{{Key: key([2]string{"__name__", "m"}), Samples: 1}}, Samples: []series.Sample{{T: 1, V: 1}}}
				if _, err := forwarder.router.Append(client, series.DefaultTenant, batch); (err == nil) != claims {
					t.Errorf("the write returned %v", err)
				}
				for _, n := range shard {
					if now, err := n.store.Generation(); err != nil || now != before {
						t.Errorf("node %d went from generation %d to %d, %v", n.number, before, now, err)
					}
				}
				if failed := forwarder.unhealthy(shard); len(failed) > 0 {
					t.Errorf("marked as failed: %v", failed)
				}
			})
		})
	}
}

// originSink records the origin of the last batch.
type originSink struct {
	series.Sink
	last *atomic.Value
}

func (s originSink) Append(ctx context.Context, t series.Tenant, b *series.Batch) (series.Written, error) {
	s.last.Store(b.Origin)
	return s.Sink.Append(ctx, t, b)
}

// The receiving shard must know about an import to keep it out of the memory of live series.
func TestForwardedImportKeepsItsOrigin(t *testing.T) {
	simulate(t, func(t *testing.T) {
		shard, forwarder := newForwarder(t)
		var last atomic.Value
		for _, n := range shard {
			n.router.local = originSink{n.router.local, &last}
		}
		for i, origin := range []series.Origin{series.OriginImport, series.OriginLive} {
			batch := &series.Batch{Origin: origin, Samples: []series.Sample{{T: int64(i)}}, Entries: []series.Entry{{Key: key([2]string{"__name__", "m"}), Samples: 1}}}
			if _, err := forwarder.router.Append(t.Context(), series.DefaultTenant, batch); err != nil || last.Load() != origin {
				t.Errorf("origin %v arrived as %v: %v", origin, last.Load(), err)
			}
		}
	})
}
