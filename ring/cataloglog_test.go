package ring

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// TestCatalogRecoveryHistories is TestRandomHistories while the database is lost or reverted, and uploads of the log fail.
// Each history has one such disaster. Ten of them share a cluster.
func TestCatalogRecoveryHistories(t *testing.T) {
	t.Parallel()
	for i := range (tier.Size(10, 20, 500) + 9) / 10 {
		t.Run(fmt.Sprint("cluster ", i), func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				h := newRecoveries(t, rand.New(rand.NewPCG(seed.For(t), uint64(i))), 3-i%2, 1+i%2)
				for n := range 10 {
					if h.play(); t.Failed() {
						t.Fatalf("in history %d", n)
					}
				}
			})
		})
	}
}

// faultyLog is the bucket as the catalog log sees it. Its objects look old, so they are trimmed as early as possible.
type faultyLog struct {
	bucket.Bucket
	store string
	skew  atomic.Int64                  // Added to the catalogs' clock.
	late  atomic.Pointer[time.Duration] // If set, the next entry fails, and arrives after this time.
	sent  sync.WaitGroup
}

func (b *faultyLog) List(ctx context.Context, prefix string, fn func(bucket.Info) error) error {
	return b.Bucket.List(ctx, prefix, func(i bucket.Info) error { return fn(bucket.Info{Name: i.Name}) })
}

func (b *faultyLog) Create(ctx context.Context, name string) (bucket.Writer, error) {
	w, err := b.Bucket.Create(context.WithoutCancel(ctx), name)
	if err == nil && strings.Contains(name, "/log/") {
		if delay := b.late.Swap(nil); delay != nil {
			return lateWriter{w, b, *delay}, nil
		}
	}
	return w, err
}

type lateWriter struct {
	bucket.Writer
	log   *faultyLog
	delay time.Duration
}

func (w lateWriter) Commit() error {
	w.log.sent.Go(func() {
		time.Sleep(w.delay)
		_ = w.Writer.Commit() // It fails if the number is taken.
	})
	return errors.New("the upload timed out")
}

// connect sets the options of a node's catalog. The node does not remember its position, as after a revert of its disk.
func (b *faultyLog) connect(n *node, o *catalog.Options) {
	if b.Bucket == nil {
		b.Bucket = n.objects
	}
	b.late.Store(nil) // start expects to succeed.
	o.Now = func() time.Time { return time.Now().Add(time.Duration(b.skew.Load())) }
	o.Log = &catalog.LogOptions{Bucket: b, Seen: catalog.Position{Store: b.store}}
}

// runLog restarts a node that has been fenced, like one that has moved.
func (n *node) runLog(ctx context.Context) error {
	err := n.catalog.RunLog(ctx, func() bool { return false })
	if errors.Is(err, catalog.ErrWrongHistory) && strings.Contains(err.Error(), "has taken over") {
		return ErrMoved
	}
	return err
}

type recoveries struct {
	*history
	db    *sql.DB
	dumps []string // The first is empty.
}

func newRecoveries(t *testing.T, rnd *rand.Rand, size, shards int) *recoveries {
	c := &cluster{t: t, size: size, url: sqlitePath(t), silent: true, catalogLog: &faultyLog{}, tune: func(o *storage.Options) { o.FlushInterval = 2 * time.Second }}
	return startRecoveries(c, rnd, shards)
}

// startRecoveries starts the nodes of a cluster, and its catalog log.
func startRecoveries(c *cluster, rnd *rand.Rand, shards int) *recoveries {
	t := c.t
	c.begin(c.size * shards)
	c.connected()
	db, err := sql.Open("sqlite", c.url+"?_pragma=busy_timeout(10000)")
	c.must(err)
	t.Cleanup(func() { c.catalogLog.sent.Wait(); _ = db.Close() })
	h := &recoveries{history: newHistory(c, rnd), db: db, dumps: []string{sqlitePath(t)}}
	c.must(openShared(t, h.dumps[0], catalog.DefaultOptions()).Close())
	h.dump() // From before the catalog log.
	for _, n := range c.nodes {
		c.must(n.catalog.RaiseFormat(t.Context(), series.LatestFormat))
	}
	p, err := c.nodes[0].catalog.Position(t.Context())
	c.must(err)
	c.catalogLog.store = p.Store
	return h
}

func (h *recoveries) dump() {
	h.dumps = append(h.dumps, sqlitePath(h.t))
	_, err := h.db.Exec(`VACUUM INTO ?`, h.dumps[len(h.dumps)-1])
	h.must(err)
}

// restore replaces the contents of the database under the nodes.
func (h *recoveries) restore(dump string) {
	synctest.Wait()
	var script string
	h.must(h.db.QueryRow(`SELECT group_concat('DELETE FROM ' || name || '; INSERT INTO ' || name || ' SELECT * FROM dump.' || name, '; ')
		FROM sqlite_master WHERE type = 'table' AND name NOT LIKE 'sqlite%' AND name <> 'goose_db_version'`).Scan(&script))
	_, err := h.db.Exec(`ATTACH '` + dump + `' AS dump; BEGIN IMMEDIATE; ` + script + `; COMMIT; DETACH dump`)
	h.must(err)
}

func (h *recoveries) anyNode() *node { return h.nodes[h.rnd.IntN(len(h.nodes))] }

func (h *recoveries) play() {
	for range 12 {
		switch n := h.anyNode(); h.rnd.IntN(12) {
		case 0, 1:
			h.dump()
		case 2:
			delay := time.Duration(h.rnd.IntN(2)*h.rnd.IntN(20)) * time.Second
			h.catalogLog.late.Store(&delay)
			h.remove(n)
			h.catalogLog.late.Store(nil)
		case 3:
			if h.catalogLog.skew.Add(int64(time.Hour)); n.store != nil {
				h.must(n.catalog.MaintainLog(h.t.Context()))
			}
		}
		h.step()
	}
	stopped := h.rnd.IntN(2) == 0
	if stopped {
		for _, n := range h.nodes {
			n.kill()
		}
	}
	dump := []int{0, h.rnd.IntN(len(h.dumps)), len(h.dumps) - 1}[h.rnd.IntN(3)]
	h.t.Logf("restoring dump %d of %d, stopped: %v", dump, len(h.dumps), stopped)
	h.restore(h.dumps[dump])
	for _, i := range h.rnd.Perm(len(h.nodes)) {
		if stopped {
			h.nodes[i].start()
			h.answer(h.nodes[i])
		}
		if h.write(h.nodes[i]); h.rnd.IntN(6) == 0 {
			h.remove(h.nodes[i])
		}
	}
	time.Sleep(3 * time.Second) // Running nodes notice the loss at their next poll.
	h.answer(h.anyNode())
	h.settle()
}

func TestRestartNeedsNoLogEntry(t *testing.T) {
	simulate(t, func(t *testing.T) {
		h := newRecoveries(t, seed.Rand(t), 2, 1)
		n := h.nodes[0]
		before := n.catalog.LogPosition()
		_, err := n.ring.register(t.Context())
		if after := n.catalog.LogPosition(); err != nil || after.ID != before.ID {
			t.Errorf("the log went from %+v to %+v: %v", before, after, err)
		}
	})
}
