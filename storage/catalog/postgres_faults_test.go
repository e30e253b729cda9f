package catalog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/status"
	"herringbone/storage/storagetest"
)

func connect(t testing.TB, url string) *Catalog {
	t.Helper()
	c, err := OpenPostgres(t.Context(), url, DefaultOptions(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func nameOf(url string) string { return url[strings.LastIndex(url, "/")+1 : strings.Index(url, "?")] }

func addition(name string) Edit {
	return Edit{Token: name, Add: []File{sampleFile(name, 1)}, Tombstones: []Tombstone{sampleTombstone(name)},
		Tables: []Table{{Tenant: "t", Metric: name}}, WAL: &WALPosition{Node: "a", Segment: 1}}
}

func wantFiles(t *testing.T, c *Catalog, want int) {
	t.Helper()
	if err := c.Refresh(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := c.Snapshot().Len(); got != want {
		t.Errorf("%d files, want %d", got, want)
	}
	if found, err := c.Check(t.Context()); err != nil || len(found) > 0 {
		t.Errorf("check: %v, %v", found, err)
	}
}

// A commit that the server has made, but whose reply was lost, is found by its token.
func TestLostReplies(t *testing.T) {
	server := storagetest.SharedPostgres(t)
	url := server.Database()
	proxy := storagetest.NewProxy(t, server.Address)
	c := connect(t, server.URL(proxy.Address, nameOf(url)))
	for i := range 5 {
		proxy.LoseReplies(1 + i%2)
		s, err := c.Commit(t.Context(), addition(fmt.Sprint("file-", i)))
		if err != nil {
			t.Fatal(err)
		}
		if s.Len() != i+1 || proxy.Lost() == 0 {
			t.Fatalf("%d files after %d commits, %d replies were lost", s.Len(), i+1, proxy.Lost())
		}
	}
	proxy.LoseReplies(0)
	proxy.Cut()
	wantFiles(t, c, 5)
}

// Whichever statement of a commit fails because of another transaction, the commit is
// made all the same, once.
func TestSerialisationFailureAtEachStatement(t *testing.T) {
	server := storagetest.SharedPostgres(t)
	url := server.Database()
	c := connect(t, url)
	run := func(statement string) {
		t.Helper()
		if err := server.Exec(nameOf(url), statement); err != nil {
			t.Fatal(err)
		}
	}
	run(`CREATE SEQUENCE writes`) // It counts on when a transaction is rolled back.
	run(`CREATE TABLE faults (at BIGINT)`)
	run(`CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
		IF nextval('writes') IN (SELECT at FROM faults) THEN RAISE EXCEPTION 'forced' USING ERRCODE = '40001'; END IF;
		RETURN NULL; END $$`)
	for _, table := range []string{"catalog_state", "files", "commits", "wal_positions", "tables", "tables_state", "tombstones", "tombstones_state"} {
		run(`CREATE TRIGGER fail AFTER INSERT OR UPDATE OR DELETE ON ` + table + ` FOR EACH STATEMENT EXECUTE FUNCTION fail()`)
	}
	const most = 40
	failed := 0
	for ; failed < most; failed++ {
		run(`TRUNCATE faults`)
		run(`ALTER SEQUENCE writes RESTART`)
		run(fmt.Sprintf(`INSERT INTO faults VALUES (%d)`, failed+1))
		if _, err := c.Commit(t.Context(), addition(fmt.Sprint("file-", failed))); err != nil {
			t.Fatalf("failure at statement %d: %v", failed+1, err)
		}
		var next int64
		if err := readPool(c).QueryRow(`SELECT last_value FROM writes`).Scan(&next); err != nil {
			t.Fatal(err)
		}
		if next <= int64(failed) { // The commit has fewer statements.
			break
		}
	}
	if failed < 8 || failed == most {
		t.Errorf("%d statements failed", failed)
	}
	t.Logf("%d statements failed, one each commit", failed)
	wantFiles(t, c, failed+1)
}

// While the server is away, errors say so and that nothing has changed; afterwards the
// same edits are made, over new connections.
func TestServerAway(t *testing.T) {
	server := storagetest.StartPostgres(t)
	c := connect(t, server.Database())
	if _, err := c.Commit(t.Context(), addition("before")); err != nil {
		t.Fatal(err)
	}
	for name, end := range map[string]func(){"stopped": server.Stop, "killed": server.Kill} {
		end()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		_, err := c.Commit(ctx, addition(name))
		if !errors.Is(err, series.ErrOverload) || !errors.Is(err, manifest.ErrUnchanged) || strings.Contains(err.Error(), storagetest.PostgresPassword) {
			t.Errorf("%s: commit: %v", name, err)
		}
		if err := c.Current(ctx); err == nil {
			t.Errorf("%s: the snapshot counts as current", name)
		}
		cancel()
		server.Restart()
		if _, err := c.Commit(t.Context(), addition(name)); err != nil {
			t.Errorf("%s, then started: %v", name, err)
		}
	}
	wantFiles(t, c, 3)
}

// What was committed when the server was killed under load is there.
func TestServerKilledUnderLoad(t *testing.T) {
	server := storagetest.StartPostgres(t)
	c := connect(t, server.Database())
	const kills, between = 3, 10
	steps := make(chan int)
	done := make(chan error, 1)
	go func() {
		defer close(steps)
		for i := range kills * between {
			if _, err := c.Commit(t.Context(), addition(fmt.Sprint("file-", i))); err != nil {
				done <- err
				return
			}
			steps <- i
		}
		done <- nil
	}()
	for i := range steps {
		if i%between == between/2 { // The next commit is on its way.
			server.Kill()
			server.Restart()
		}
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	wantFiles(t, c, kills*between)
}

// A server that takes no more connections is a shortage, not damage.
func TestNoMoreConnections(t *testing.T) {
	server := storagetest.StartPostgres(t, "max_connections=12")
	url := server.Database()
	var held []*pgx.Conn
	for {
		conn, err := pgx.Connect(t.Context(), url)
		if err != nil {
			break
		}
		held = append(held, conn)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if _, err := OpenPostgres(ctx, url, DefaultOptions(), nil); !errors.Is(err, series.ErrOverload) {
		t.Errorf("without connections: %v", err)
	}
	for _, conn := range held {
		if err := conn.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	c := connect(t, url)
	if _, err := c.Commit(t.Context(), addition("a")); err != nil {
		t.Error(err)
	}
}

// A catalog that follows has the commits of others; one that does not has them when it
// asks.
func TestCommitsOfOthers(t *testing.T) {
	server := storagetest.SharedPostgres(t)
	url := server.Database()
	writer, follower, asker := connect(t, url), connect(t, url), connect(t, url)
	ctx, cancel := context.WithCancel(t.Context())
	followed := make(chan error)
	go func() { followed <- follower.Follow(ctx, slog.New(slog.DiscardHandler)) }()
	for i := range 20 {
		s, err := writer.Commit(t.Context(), addition(fmt.Sprint("file-", i)))
		if err != nil {
			t.Fatal(err)
		}
		if err := asker.Current(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := asker.Snapshot().Version(); got < s.Version() {
			t.Fatalf("version %d, %d was committed before", got, s.Version())
		}
		for follower.Snapshot().Version() < s.Version() {
			if t.Context().Err() != nil {
				t.Fatal("the follower does not follow")
			}
			time.Sleep(time.Millisecond)
		}
	}
	cancel()
	if err := <-followed; err != nil {
		t.Error(err)
	}
}

// TestRemovalsByOneClock: one node removes a file and another deletes its object after a
// grace period, so both go by the database's clock. Here it is a day ahead.
func TestRemovalsByOneClock(t *testing.T) {
	server := storagetest.SharedPostgres(t)
	url := server.Database()
	for _, statement := range []string{
		`CREATE SCHEMA ahead`,
		`CREATE FUNCTION ahead.clock_timestamp() RETURNS timestamptz LANGUAGE sql AS $$ SELECT pg_catalog.clock_timestamp() + interval '1 day' $$`,
		`ALTER DATABASE ` + nameOf(url) + ` SET search_path = public, ahead, pg_catalog`,
	} {
		if err := server.Exec(nameOf(url), statement); err != nil {
			t.Fatal(err)
		}
	}
	c := connect(t, url)
	if _, err := c.Commit(t.Context(), addition("a")); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Commit(t.Context(), Edit{Token: "removal", Remove: []string{"a"}}); err != nil {
		t.Fatal(err)
	}
	var at int64
	if err := readPool(c).QueryRow(`SELECT deleted_at FROM files WHERE id = 'a'`).Scan(&at); err != nil || time.Until(time.UnixMilli(at)) < 12*time.Hour {
		t.Errorf("removed at %v, %v", time.UnixMilli(at), err)
	}
	for age, want := range map[time.Duration]int{time.Hour: 0, -time.Hour: 1} {
		if due, err := c.Deleted(t.Context(), time.Now().Add(-age), 10); err != nil || len(due) != want {
			t.Errorf("%d files were removed more than %v ago, %v; want %d", len(due), age, err, want)
		}
	}
}

func TestStalledCatalogIsNamed(t *testing.T) {
	t.Parallel()
	c := connect(t, storagetest.Database(t))
	tx, err := writePool(c).BeginTx(t.Context(), nil) // It is rolled back when the test ends.
	if err != nil {
		t.Fatal(err)
	}
	if _, err := tx.Exec(`SET LOCAL idle_in_transaction_session_timeout = 0; LOCK TABLE catalog_state`); err != nil {
		t.Fatal(err)
	}
	for _, timeout := range []time.Duration{time.Hour, askTime / 10} {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		err := c.Current(ctx)
		cancel()
		if err == nil || status.Outage(err) != (timeout > askTime) || !strings.Contains(err.Error(), "catalog database") {
			t.Errorf("with a timeout of %v: %v", timeout, err)
		}
	}
	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	if err := c.Current(expired); !errors.Is(err, context.DeadlineExceeded) || status.Outage(err) {
		t.Errorf("a caller that had no time left: %v", err)
	}
}
