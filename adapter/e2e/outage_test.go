package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// outageTest is a node under load whose catalog fails, and its ledger.
type outageTest struct {
	crashTest
	database *storagetest.Postgres
	url      string
}

func newOutageTest(t *testing.T, settings ...string) *outageTest {
	seed := seed.For(t)
	o := &outageTest{database: storagetest.StartPostgres(t, settings...)}
	o.url = o.database.Database()
	o.crashTest = crashTest{t: t, rng: rand.New(rand.NewPCG(seed, 0)), began: time.Now()}
	o.node = newNode(t, "storage: {memory_per_generation: 1MiB, flush_interval: 1s, memory: 16MiB, max_log: 4MiB}\n"+onPostgres(o.url, "a"))
	for n := range 2 {
		o.writers = append(o.writers, newWriter(n+1, seed, o.began.Add(-40*time.Hour).UnixMilli()))
	}
	o.node.startReady()
	return o
}

// loadUntil lets the writers write while fn runs.
func (o *outageTest) loadUntil(fn func()) {
	var stop atomic.Bool
	var load sync.WaitGroup
	defer load.Wait()
	defer stop.Store(true)
	for _, w := range o.writers {
		load.Go(func() { w.load(o.node.server, &stop) })
	}
	fn()
}

// metric is the value of one of the node's metrics, which must be there.
func (o *outageTest) metric(name string) float64 {
	o.t.Helper()
	v, err := o.node.metricValue(name)
	if err != nil {
		o.t.Fatal(err)
	}
	return v
}

// becomes waits until a metric is as wanted.
func (o *outageTest) becomes(what, name string, wanted func(float64) bool) {
	o.t.Helper()
	await(o.t, what, time.Minute, func() error {
		if v := o.metric(name); !wanted(v) {
			return fmt.Errorf("%s is %v", name, v)
		}
		return nil
	})
}

func above(n float64) func(float64) bool { return func(v float64) bool { return v > n } }

// allThere wants every acknowledged sample in files, once.
func (o *outageTest) allThere() {
	o.t.Helper()
	await(o.t, "queries to be answered", time.Minute, func() error {
		_, err := o.node.get("/api/v1/query?query=up")
		return err
	})
	o.node.flush()
	o.verifyAll()
	o.node.process.stop()
	o.node.fsck()
	o.t.Logf("%d samples acknowledged, %d compared", o.acked(), o.verdict.samples)
}

// wantAway wants a refusal that names the catalog.
func (o *outageTest) wantAway(path string) {
	o.t.Helper()
	_, err := o.node.get(path)
	var a *answerError
	if !errors.As(err, &a) || a.status != http.StatusServiceUnavailable || !strings.Contains(string(a.body), "catalog") {
		o.t.Errorf("%s while the catalog is away: %v", path, err)
	}
}

// TestOutageOfPostgres: the catalog's server is stopped under load, and the node is killed
// meanwhile. It starts without it, takes writes until the log is full, and goes on by itself
// when the server is back.
func TestOutageOfPostgres(t *testing.T) {
	tier.In(t, tier.Cluster)
	t.Parallel()
	o := newOutageTest(t)
	stopped := time.Now()
	o.loadUntil(func() {
		o.becomes("flushes", "herringbone_storage_flushes_total", above(1))
		o.database.Stop()
		stopped = time.Now()
		o.becomes("the outage to be noticed", "herringbone_catalog_unavailable", above(0))
	})
	o.node.process.kill()
	before := o.acked()
	o.node.startReady()
	o.wantAway("/-/ready?for=queries")
	o.wantAway("/api/v1/query?query=up")
	o.wantAway("/api/v1/sql?query=SELECT+1")
	o.loadUntil(func() {
		const refusals, step = "herringbone_storage_log_full_refusals_total", 1 << 18
		for size := float64(step); size <= 4<<20; size += step { // In steps, so that a slow machine has as long as it needs.
			o.becomes("the WAL to grow", "herringbone_storage_log_bytes", func(v float64) bool { return v > size || o.metric(refusals) > 0 })
		}
		o.becomes("the log to be full", refusals, above(0))
		time.Sleep(time.Until(stopped.Add(tier.Size(0, 0, time.Minute)))) // How long it lasts, nothing is awaited.
		o.database.Restart()
		o.becomes("the log to be shorter", "herringbone_storage_log_bytes", func(v float64) bool { return v < 3<<20 })
		written := o.metric("herringbone_storage_samples_appended_total")
		o.becomes("writes to be taken", "herringbone_storage_samples_appended_total", above(written))
	})
	if o.acked() == before {
		t.Error("nothing was acknowledged during the outage")
	}
	o.allThere()
}

// TestClusterStartsWhileTheCatalogIsBusy: somebody has locked what a node needs for its place among
// the replicas. It waits for that and does not end.
func TestClusterStartsWhileTheCatalogIsBusy(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	url := storagetest.Database(t)
	first := newNode(t, onPostgres(url, "a")) // It makes the tables.
	first.startReady()
	first.process.stop()
	c, err := pgx.Connect(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(context.Background())
	lock, err := c.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := lock.Exec(t.Context(), `SELECT * FROM catalog_state FOR UPDATE`); err != nil {
		t.Fatal(err)
	}
	n := newNode(t, onPostgres(url, "b")+overS3(storagetest.StartS3(t).URL, "busy")+
		fmt.Sprintf("cluster: {replicas: 3, insecure: true, listen: %q}\n", freeAddress(t)))
	n.start()
	says := func(what string) {
		t.Helper()
		await(t, "the node to say: "+what, 2*time.Minute, func() error {
			if log := n.process.tail(50); !strings.Contains(log, what) {
				return errors.New(log)
			}
			return nil
		})
	}
	says("joining the cluster failed; will retry")
	if err := lock.Rollback(t.Context()); err != nil {
		t.Fatal(err)
	}
	says("joining the cluster succeeded after earlier failures")
}

// TestPostgresWithoutConnections: the catalog's server is killed under load, and when it is
// back others have all its connections for a while.
func TestPostgresWithoutConnections(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	const connections = 10
	o := newOutageTest(t, fmt.Sprint("max_connections=", connections))
	o.loadUntil(func() {
		o.becomes("flushes", "herringbone_storage_flushes_total", above(1))
		o.database.Kill()
		o.database.Restart()
		release := o.takeConnections(connections)
		failures := o.metric("herringbone_storage_flush_failures_total")
		o.becomes("a flush to fail", "herringbone_storage_flush_failures_total", above(failures))
		flushes := o.metric("herringbone_storage_flushes_total")
		release()
		o.becomes("flushes to work again", "herringbone_storage_flushes_total", above(flushes))
	})
	o.allThere()
}

// takeConnections takes all that the server has, also those of the node, until release is
// called.
func (o *outageTest) takeConnections(all int) (release func()) {
	o.t.Helper()
	ctx := context.Background()
	var taken []*pgx.Conn
	await(o.t, "the node to be without a connection", time.Minute, func() error {
		for {
			c, err := pgx.Connect(ctx, o.url)
			if err != nil {
				break
			}
			taken = append(taken, c)
		}
		if len(taken) == all {
			return nil
		}
		if len(taken) > 0 { // What the node has is free a little later.
			_, err := taken[0].Exec(ctx, `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'herringbone'`)
			if err != nil {
				return err
			}
		}
		return fmt.Errorf("%d of %d connections are taken", len(taken), all)
	})
	return func() {
		for _, c := range taken {
			if err := c.Close(ctx); err != nil {
				o.t.Error(err)
			}
		}
	}
}
