package ring

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"testing"

	"github.com/hashicorp/memberlist"
	_ "github.com/jackc/pgx/v5/stdlib"

	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/storagetest"
)

// TestMembersOfHangingCatalog checks that a membership lookup returns when its context ends, even if it is queued
// behind other lookups.
func TestMembersOfHangingCatalog(t *testing.T) {
	t.Parallel()
	url := storagetest.Database(t)
	c, err := catalog.OpenPostgres(t.Context(), url, catalog.DefaultOptions(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	db, err := sql.Open("pgx", url)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	lock, err := db.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Rollback()
	if _, err := lock.Exec(`LOCK TABLE leases IN ACCESS EXCLUSIVE MODE`); err != nil {
		t.Fatal(err)
	}
	r := newRing(Options{Catalog: c, Self: Node{Size: 3}})
	waiting, stop := context.WithCancel(t.Context())
	patient := make(chan error, 1)
	go func() {
		_, err := r.shard(0).nodes(waiting)
		patient <- err
	}()
	for asks := 0; asks == 0; {
		if err := db.QueryRow(`SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'`).Scan(&asks); err != nil {
			t.Fatal(err)
		}
	}
	ended, end := context.WithCancel(t.Context())
	end()
	if _, err := r.shard(0).nodes(ended); !errors.Is(err, context.Canceled) {
		t.Errorf("who does not wait any more gets %v", err)
	}
	stop()
	if err := <-patient; !errors.Is(err, context.Canceled) {
		t.Errorf("who waited gets %v", err)
	}
}

// The node that replaces a lost disk is reported as up, although gossip remembers a dead node of its name.
func TestStatusOfReplacedNode(t *testing.T) {
	c := catalogAt(t, catalogtest.Path(t))
	r := newRing(Options{Catalog: c, Self: Node{ID: "1", Name: "a", Size: 3}})
	r.Member = join(t, c, "a", "1").Member
	r.inCluster = true
	join(t, c, "b", "new")
	for i := range 50 {
		r.gossip.set(&memberlist.Node{Name: fmt.Sprint("lost-", i), Meta: []byte(`{"name":"b"}`)}, false)
	}
	for _, up := range []bool{true, false} {
		r.gossip.set(&memberlist.Node{Name: "new", Meta: []byte(`{"name":"b"}`)}, up)
		if list, err := r.Statuses(t.Context()); err != nil || len(list) != 2 || list[1].Up != up {
			t.Errorf("gossip reports up=%v: %+v, %v", up, list, err)
		}
	}
}
