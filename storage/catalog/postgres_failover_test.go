package catalog

import (
	"database/sql"
	"fmt"
	"testing"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"herringbone/storage/series"
	"herringbone/storage/storagetest"
)

// TestCurrentDuringCommit: queries see what others have committed while this node's own
// commit waits for another one.
func TestCurrentDuringCommit(t *testing.T) {
	url := storagetest.Database(t)
	c, other := connect(t, url), connect(t, url)
	if _, err := other.Commit(t.Context(), addition("other")); err != nil {
		t.Fatal(err)
	}
	db, err := sql.Open("pgx", url)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	long, err := db.BeginTx(t.Context(), nil) // The commit of a third node.
	if err != nil {
		t.Fatal(err)
	}
	defer long.Rollback()
	if _, err := long.Exec(`UPDATE catalog_state SET version = version WHERE id = 1`); err != nil {
		t.Fatal(err)
	}
	committed := make(chan error, 1)
	go func() {
		_, err := c.Commit(t.Context(), addition("own"))
		committed <- err
	}()
	for waiting := 0; waiting == 0; time.Sleep(time.Millisecond) {
		if err := db.QueryRowContext(t.Context(), `SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'`).Scan(&waiting); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.Current(t.Context()); err != nil || c.Snapshot().Len() != 1 {
		t.Errorf("%d files, %v; want that of the other node", c.Snapshot().Len(), err)
	}
	select {
	case err := <-committed:
		t.Errorf("the commit did not wait: %v", err)
	default:
	}
	if err := long.Rollback(); err != nil {
		t.Fatal(err)
	}
	if err := <-committed; err != nil {
		t.Fatal(err)
	}
	wantFiles(t, c, 2)
}

// TestReadOnlySessions: who connects while a name still leads to the server that has been
// taken over from gets sessions that can only read. They are left for ones that can write.
func TestReadOnlySessions(t *testing.T) {
	server := storagetest.SharedPostgres(t)
	url := server.Database()
	c := connect(t, url)
	if _, err := c.Commit(t.Context(), addition("before")); err != nil {
		t.Fatal(err)
	}
	exec := func(statement string) {
		t.Helper()
		if err := server.Exec("postgres", statement); err != nil {
			t.Fatal(err)
		}
	}
	// Sessions that are open turn read-only, as when their server is demoted in its place.
	for range postgresSessions {
		if _, err := c.db.Write.Exec(`SET default_transaction_read_only = on`); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := c.Commit(t.Context(), addition("demoted")); err != nil {
		t.Errorf("a new session could write: %v", err)
	}
	// New ones are, too, and then not any more.
	exec(`ALTER DATABASE ` + nameOf(url) + ` SET default_transaction_read_only = on`)
	exec(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '` + nameOf(url) + `'`)
	if err := c.Current(t.Context()); err == nil {
		t.Error("a server that cannot write is used")
	}
	exec(`ALTER DATABASE ` + nameOf(url) + ` RESET default_transaction_read_only`)
	if _, err := c.Commit(t.Context(), addition("after")); err != nil {
		t.Error(err)
	}
	wantFiles(t, c, 3)
}

// postgresSessions is more than a pool has.
const postgresSessions = 8

// TestDatabaseWentBack: a server that lacks the last commits takes over under running nodes.
func TestDatabaseWentBack(t *testing.T) {
	for _, overtaken := range []bool{false, true} {
		t.Run(fmt.Sprint("overtaken ", overtaken), func(t *testing.T) {
			server := storagetest.SharedPostgres(t)
			url := server.Database()
			a, b := connect(t, url), connect(t, url)
			commit := func(c *Catalog, e Edit) {
				t.Helper()
				if _, err := c.Commit(t.Context(), e); err != nil {
					t.Fatal(err)
				}
			}
			flush := func(node string, segment int) Edit {
				name := fmt.Sprintf("%s-%d", node, segment)
				return Edit{Token: flushPrefix + name, Add: []File{sampleFile(name, 1)},
					Tables: []Table{{Tenant: "t", Metric: name}}, WAL: &WALPosition{Node: node, Segment: uint64(segment)}}
			}
			hides := sampleTombstone("delete")
			hides.Tenant, hides.MaxT = series.DefaultTenant, 2*series.DayMillis
			commit(a, flush("a", 1))
			commit(b, flush("b", 1))
			failover(t, server, url, func() {
				commit(a, flush("a", 2))
				commit(b, Edit{Token: "delete", Tombstones: []Tombstone{hides}})
				commit(a, flush("a", 3))
				commit(a, Edit{Token: "merge", Add: []File{sampleFile("merged", 1)}, Remove: []string{"a-1", "a-2"}})
			})
			if overtaken { // Versions alone do not tell that something is missing.
				fresh := connect(t, url)
				for i := range 10 {
					e := flush("c", i+1)
					e.Least = 7 // After the lost commits.
					commit(fresh, e)
				}
			}
			for _, c := range []*Catalog{a, b, a} {
				if err := c.Current(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			want := []string{"a-1", "a-2", "a-3", "b-1"} // What was merged is merged again.
			all := want
			if overtaken {
				all = append(all, "c-1", "c-2", "c-3", "c-4", "c-5", "c-6", "c-7", "c-8", "c-9", "c-10")
			}
			fresh := connect(t, url)
			for name, c := range map[string]*Catalog{"a": a, "b": b, "a new one": fresh} {
				s, hidden := c.Snapshot(), map[string]bool{}
				for f := range s.All() {
					hidden[f.ID] = s.Mask(f) != nil
				}
				if len(hidden) != len(all) {
					t.Errorf("node %s has %v, want %v", name, hidden, all)
				}
				for _, id := range want {
					was, there := hidden[id]
					if !there || was != (id != "a-3") { // Written after the delete.
						t.Errorf("node %s: file %s is there: %v, hidden by the delete: %v", name, id, there, was)
					}
				}
				if _, known := s.Table("t", "a-3"); !known {
					t.Errorf("node %s does not know the table of a-3", name)
				}
			}
			if at, err := fresh.WALPosition(t.Context(), "a"); err != nil || at != 3 {
				t.Errorf("files hold the log of a up to %d, %v", at, err)
			}
			commit(a, flush("a", 4))
			wantFiles(t, b, len(all)+1)
		})
	}
}

// TestWentBackDuringRestore: recovery looks at the database, too, and may find that it has gone
// back once more.
func TestWentBackDuringRestore(t *testing.T) {
	c := &Catalog{}
	c.restoring.Lock()
	defer c.restoring.Unlock()
	c.markDiverged(7)
	c.markDiverged(5)
	if got := c.behind.Load(); got != 7 {
		t.Errorf("back from version %d, want 7", got)
	}
}

// failover makes the database what it was before lost ran.
func failover(t *testing.T, server *storagetest.Databases, url string, lost func()) {
	t.Helper()
	exec := func(statement string) {
		t.Helper()
		if err := server.Exec("postgres", statement); err != nil {
			t.Fatal(err)
		}
	}
	name := nameOf(url)
	end := `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '` + name + `'`
	exec(end)
	exec(`CREATE DATABASE behind_` + name + ` TEMPLATE ` + name)
	lost()
	exec(end)
	exec(`ALTER DATABASE ` + name + ` RENAME TO lost_` + name)
	exec(`ALTER DATABASE behind_` + name + ` RENAME TO ` + name)
}
