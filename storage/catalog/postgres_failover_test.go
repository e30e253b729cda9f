package catalog

import (
	"database/sql"
	"testing"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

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
		if _, err := writePool(c).Exec(`SET default_transaction_read_only = on`); err != nil {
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

// After a failover, the pool still holds connections to the old server.
func TestMigrationRetriesLostConnections(t *testing.T) {
	server := storagetest.SharedPostgres(t)
	r, c := newLogRig(t, server.Database())
	r.must(server.Exec(nameOf(r.database), `DROP SCHEMA public CASCADE; CREATE SCHEMA public; CREATE SEQUENCE attempts;
		CREATE FUNCTION disconnect() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN
			IF nextval('attempts') = 2 THEN PERFORM pg_terminate_backend(pg_backend_pid()); END IF;
		END $$;
		CREATE EVENT TRIGGER disconnect ON ddl_command_start WHEN TAG IN ('CREATE TRIGGER') EXECUTE FUNCTION disconnect()`))
	commitAll(t, c, addition("a"))
	wantFiles(t, r.node(), 1)
}
