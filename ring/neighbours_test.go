package ring

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"herringbone/ring/member"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
	"herringbone/storage/storagetest"
)

// Nodes outside a cluster exchange reports and requests through the catalog.
func TestNeighbours(t *testing.T) {
	t.Parallel()
	t.Run("unflushed", func(t *testing.T) {
		onBothCatalogs(t, func(t *testing.T, url string) { testUnflushed(t, nodesOf(t, url)) })
	})
	t.Run("writable", func(t *testing.T) { onBothCatalogs(t, testWritable) })
	t.Run("questions", func(t *testing.T) { // They arrive as PostgreSQL notifications.
		t.Parallel()
		testQuestions(t, nodesOf(t, storagetest.Database(t)))
	})
}

// heartbeat and nameTerm are how often a member renews its name, and for how long.
const (
	heartbeat = 10 * time.Second
	nameTerm  = 30 * time.Second
)

// joined is a member with its connection to the catalog.
type joined struct {
	*member.Member
	catalog *catalog.Catalog
	name    string
}

func catalogAt(t *testing.T, path string) *catalog.Catalog {
	t.Helper()
	c, err := catalog.OpenSQLite(t.Context(), path, catalog.DefaultOptions(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func join(t *testing.T, c *catalog.Catalog, name, id string) joined {
	t.Helper()
	return joinWith(t, c, member.Options{Name: name, ID: id, Compacts: true, Auxiliary: true})
}

func joinWith(t *testing.T, c *catalog.Catalog, o member.Options) joined {
	t.Helper()
	m, err := member.Join(t.Context(), c, o)
	if err != nil {
		t.Fatal(err)
	}
	return joined{m, c, o.Name}
}

type starts func(name, id string, unflushed bool) joined

func nodesOf(t *testing.T, url string) starts {
	return func(name, id string, unflushed bool) joined {
		t.Helper()
		c := openShared(t, url, catalog.DefaultOptions())
		t.Cleanup(func() { c.Close() })
		m := join(t, c, name, id)
		if err := m.TellAbout(t.Context(), member.About{WALState: catalog.WALState{Unflushed: unflushed}}); err != nil {
			t.Fatal(err)
		}
		return m
	}
}

// Each node learns immediately which other nodes have samples that it cannot query, under their current names. That
// includes killed nodes and, unless it belongs to the cluster itself, replicas.
func testUnflushed(t *testing.T, start starts) {
	a, b := start("a", "1", true), start("b", "2", false)
	check := func(m joined, want ...string) {
		t.Helper()
		if err := m.catalog.Current(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := m.Unflushed(); !slices.Equal(got, want) {
			t.Errorf("node %s finds %q, want %q", m.name, got, want)
		}
	}
	check(b) // A compactor serves no reads.
	b = joinWith(t, b.catalog, member.Options{Name: "b", ID: "2"})
	check(b, "a")
	if err := a.ReportUnflushed(t.Context(), false); err != nil {
		t.Fatal(err)
	}
	check(b)
	if err := a.ReportUnflushed(t.Context(), true); err != nil {
		t.Fatal(err)
	}
	join(t, a.catalog, "a", "1") // Killed and restarted: nothing changes until it has replayed its WAL.
	check(b, "a")
	start("renamed", "1", true)
	check(b, "renamed")
	if _, err := takePlace(t.Context(), b.catalog, Node{ID: "3", Name: "c", Address: "c:1", Size: 3}); err != nil {
		t.Fatal(err)
	}
	check(b, "renamed", "c")
	check(joinWith(t, b.catalog, member.Options{Name: "b", ID: "2", InCluster: true}), "renamed")
}

// Reads and deletes wait for a node that accepts writes even if that node reports nothing unflushed: it may have
// been unable to. A clean stop ends this, and a crash does not.
func testWritable(t *testing.T, url string) {
	a := joinWith(t, nodesOf(t, url)("a", "1", false).catalog, member.Options{Name: "a", ID: "1", InCluster: true})
	start := func() *member.Member {
		r, err := Open(t.Context(), Options{Catalog: a.catalog, Shared: true, Self: Node{ID: "2", Name: "b", Size: 1}, About: member.About{Roles: []string{"ingest"}}})
		if err == nil {
			err = r.ReportUnflushed(t.Context(), false)
		}
		if err != nil {
			t.Fatal(err)
		}
		return r.Member
	}
	ask := func(within time.Duration) error {
		ctx, cancel := context.WithTimeout(t.Context(), within)
		defer cancel()
		return a.Ask(ctx, []byte("flush"), nil)
	}
	start()
	if ask(500*time.Millisecond) == nil {
		t.Error("a delete did not wait for a running node")
	}
	if names := a.Unflushed(); !slices.Equal(names, []string{"b"}) {
		t.Errorf("reads wait for %v, but a running node may be accepting writes", names)
	}
	held, err := a.catalog.Leases(t.Context(), member.NamePrefix+"b")
	if err != nil || len(held) != 1 {
		t.Fatal(held, err)
	}
	if err := a.catalog.Release(t.Context(), held[0]); err != nil { // As if it had expired.
		t.Fatal(err)
	}
	if err := ask(time.Minute); err == nil || !strings.Contains(err.Error(), "node b") {
		t.Errorf("after a crash: %v", err)
	}
	if names := a.Unflushed(); !slices.Equal(names, []string{"b"}) {
		t.Errorf("reads wait for %v, but a silent node may be accepting writes", names)
	}
	if err := errors.Join(start().ReleaseNames(t.Context()), ask(time.Minute)); err != nil {
		t.Errorf("after a clean stop: %v", err)
	}
}

// A request is served once by every node that may have unflushed samples, and by no other. If such a node is down, the
// error names it until it is forgotten.
func testQuestions(t *testing.T, start starts) {
	a, b, c := start("a", "1", true), start("b", "2", true), start("c", "3", false)
	var done atomic.Int64
	var running sync.WaitGroup
	for _, m := range []joined{a, b} {
		ctx, stop := context.WithCancel(t.Context())
		running.Go(func() { _ = m.catalog.Follow(ctx, slog.New(slog.DiscardHandler)) })
		running.Go(func() {
			_ = m.AnswerNeighbours(ctx, slog.New(slog.DiscardHandler), func(_ context.Context, text []byte, _ func([]byte) error) error {
				if done.Add(1) == 1 {
					return errors.New("a flush that fails is tried again")
				}
				if string(text) != "flush" {
					return fmt.Errorf("asked for %q", text)
				}
				return nil
			})
		})
		t.Cleanup(func() { stop(); running.Wait() })
	}
	for range 2 {
		if err := c.Ask(t.Context(), []byte("flush"), nil); err != nil {
			t.Fatal(err)
		}
	}
	if n := done.Load(); n != 5 {
		t.Errorf("asked %d times, want 5", n)
	}
	if err := c.ForgetUnflushed(t.Context(), "b"); !errors.Is(err, series.ErrInvalid) {
		t.Errorf("a node that is running was forgotten: %v", err)
	}
	if err := b.ReleaseNames(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := c.Ask(t.Context(), []byte("flush"), nil); !errors.Is(err, series.ErrNotReady) || !strings.Contains(err.Error(), "node b") {
		t.Errorf("a node is away: %v", err)
	}
	const report = "backup/wal/b"
	if _, err := c.catalog.UpdateBucketProperty(t.Context(), report, func(string) string { return `{"format":2,"expires":"2999-01-01T00:00:00Z"}` }); err != nil {
		t.Fatal(err)
	}
	if err := c.ForgetUnflushed(t.Context(), "b"); err != nil {
		t.Fatal(err)
	}
	if text, err := c.catalog.BucketProperty(t.Context(), report); err != nil || strings.Contains(text, "2999") {
		t.Errorf("restore points still include the WAL of a forgotten node: %s, %v", text, err)
	}
	if err := c.Ask(t.Context(), []byte("flush"), nil); err != nil {
		t.Error(err)
	}
}
