package member

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/series"
)

func catalogAt(t *testing.T, path string) *catalog.Catalog {
	t.Helper()
	c, err := catalog.OpenSQLite(t.Context(), path, catalog.DefaultOptions(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func join(t *testing.T, c *catalog.Catalog, name, identity string) *Member {
	t.Helper()
	m, err := Join(t.Context(), c, Options{Name: name, ID: identity, Compacts: true, Auxiliary: true})
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// impatientCatalog stops a node once it has looked up how long it must wait for a lease.
type impatientCatalog struct {
	*catalog.Catalog
	lease string
	stop  func()
}

func (c impatientCatalog) Descriptions(ctx context.Context, prefix string, ago time.Duration) ([]catalog.Description, error) {
	if prefix == c.lease {
		defer c.stop()
	}
	return c.Catalog.Descriptions(ctx, prefix, ago)
}

// A name is one node's; who is told to stop frees it, and who was killed is followed by
// a process on the same directory.
func TestNames(t *testing.T) {
	t.Parallel()
	c := catalogAt(t, catalogtest.Path(t))
	killed := join(t, c, "a", "a-1")
	waiting, cancel := context.WithCancel(t.Context())
	defer cancel()
	if _, err := Join(waiting, impatientCatalog{c, NamePrefix + "a", cancel}, Options{Name: "a", ID: "a-2", Compacts: true}); !errors.Is(err, catalog.ErrHeld) {
		t.Errorf("a second node of the name: %v", err)
	}
	renewed := make(chan error, 1)
	go func() {
		time.Sleep(20 * time.Millisecond)
		_, err := c.Renew(t.Context(), killed.leases[0], 2*nameTerm)
		renewed <- err
	}()
	if _, err := Join(t.Context(), c, Options{Name: "a", ID: "a-2", Compacts: true}); !errors.Is(err, catalog.ErrHeld) {
		t.Errorf("a second node beside one that lives: %v", err)
	}
	if err := <-renewed; err != nil {
		t.Fatal(err)
	}
	next := join(t, c, "a", "a-1")
	if _, err := c.Renew(t.Context(), killed.leases[0], nameTerm); !errors.Is(err, catalog.ErrLost) {
		t.Errorf("the process before renews: %v", err)
	}
	ctx, stop := context.WithCancel(t.Context())
	stop()
	if err := next.HoldNames(ctx); err != nil {
		t.Fatal(err)
	}
	join(t, c, "a", "a-2")
}

// joiningCatalog is a catalog that has not joined its log at first.
type joiningCatalog struct {
	*catalog.Catalog
	joined bool
}

func (c *joiningCatalog) AnswersAddressChecks() bool { return c.joined }

func TestDescriptionFollowsAddressChecks(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	c := &joiningCatalog{Catalog: catalogAt(t, sqlitePath(t))}
	m, err := Join(ctx, c, Options{Name: "a", ID: "a-1"})
	if err != nil {
		t.Fatal(err)
	}
	if err := m.TellAbout(ctx, About{Roles: []string{"ingest"}}); err != nil {
		t.Fatal(err)
	}
	for _, joined := range []bool{false, true} {
		c.joined = joined
		if err := m.findOthers(ctx); err != nil { // A heartbeat.
			t.Fatal(err)
		}
		nodes, err := c.Descriptions(ctx, NamePrefix, 0)
		if err != nil || len(nodes) != 1 {
			t.Fatal(nodes, err)
		}
		if got := strings.Contains(nodes[0].About, `"address_checks":true`); got != joined {
			t.Errorf("joined: %v, but the description is %s", joined, nodes[0].About)
		}
	}
}

// Each partition has one owner, each member about its share, and one leads.
func TestShares(t *testing.T) {
	c := catalogAt(t, catalogtest.Path(t))
	var all []*Member
	for _, name := range []string{"a", "b", "c"} {
		all = append(all, join(t, c, name, name))
	}
	leaders := 0
	for _, m := range all {
		if err := m.findOthers(t.Context()); err != nil {
			t.Fatal(err)
		}
		if m.Leads() {
			leaders++
		}
	}
	if leaders != 1 {
		t.Errorf("%d nodes lead", leaders)
	}
	shares := make([]int, len(all))
	const partitions = 3000
	for p := range partitions {
		owners := 0
		for i, m := range all {
			if m.Owns(series.DefaultTenant, fmt.Sprintf("__name__~3000=%d", p)) {
				shares[i]++
				owners++
			}
		}
		if owners != 1 {
			t.Fatalf("partition %d has %d owners", p, owners)
		}
	}
	for i, n := range shares {
		if n < partitions/4 || n > partitions/2 {
			t.Errorf("member %d has %d of %d partitions", i, n, partitions)
		}
	}
}

// Every node sees what the others tell of themselves, and which of them have left.
func TestStatus(t *testing.T) {
	c := catalogAt(t, catalogtest.Path(t))
	a, b := join(t, c, "a", "1"), join(t, c, "b", "2")
	told := About{Roles: []string{"query", "ingest"}, Version: "1.2", URL: "https://example.com/b"}
	if err := b.TellAbout(t.Context(), told); err != nil {
		t.Fatal(err)
	}
	if err := a.ReleaseNames(t.Context()); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	list, err := a.UsedWithin(t.Context(), time.Hour)
	if err != nil || len(list) != 2 {
		t.Fatalf("%+v, %v", list, err)
	}
	if n := list[0]; n.Name != "a" || n.Up {
		t.Errorf("who has left: %+v", n)
	}
	if n := list[1]; n.Name != "b" || !n.Up || !reflect.DeepEqual(n.About, told) || n.Heartbeat.Before(began.Add(-time.Minute)) || n.Heartbeat.After(time.Now().Add(time.Second)) {
		t.Errorf("who is there: %+v", n)
	}
}

// A node that starts while the database is too busy to respond acquires its name once the database recovers.
func TestJoinWhileTheDatabaseIsBusy(t *testing.T) {
	t.Parallel() // The database waits ten seconds for a lock.
	path := catalogtest.Path(t)
	c := catalogAt(t, path)
	other, err := sql.Open("sqlite", path+"?_txlock=immediate")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	busy, err := other.Begin()
	if err != nil {
		t.Fatal(err)
	}
	m, err := Join(t.Context(), c, Options{Name: "a", ID: "1", Compacts: true, Auxiliary: true})
	if err := errors.Join(err, busy.Rollback()); err != nil {
		t.Fatal(err)
	}
	if len(m.leases) > 0 {
		t.Fatal("it had its name although the database was busy")
	}
	if err := m.awaitNames(t.Context()); err != nil || len(m.leases) != 3 {
		t.Errorf("%d leases, %v", len(m.leases), err)
	}
}
