package catalog

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"herringbone/storage/storagetest"
)

// TestPasswordChanges: while a catalog is open, its password is changed at the server, then in its
// file. What was begun between the two succeeds, and other nodes go on being heard.
func TestPasswordChanges(t *testing.T) {
	server := storagetest.SharedPostgres(t)
	address := server.Database()
	run := func(statement string) {
		t.Helper()
		if err := server.Exec(nameOf(address), statement); err != nil {
			t.Fatal(err)
		}
	}
	run(`CREATE ROLE node LOGIN SUPERUSER PASSWORD 'first'`)
	file := filepath.Join(t.TempDir(), "password")
	write := func(password string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(password+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("first")
	u, err := url.Parse(address)
	if err != nil {
		t.Fatal(err)
	}
	u.User = url.User("node")
	u.RawQuery += "&password_file=" + url.QueryEscape(file)
	c := connect(t, u.String())
	if _, err := c.Commit(t.Context(), addition("before")); err != nil {
		t.Fatal(err)
	}

	run(`ALTER ROLE node PASSWORD 'second'`)
	run(`SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE usename = 'node'`)
	if err := readPool(c).Ping(); err == nil {
		t.Error("the server takes the password from before")
	}
	committed := make(chan error)
	go func() {
		_, err := c.Commit(t.Context(), addition("between"))
		committed <- err
	}()
	write("second")
	if err := <-committed; err != nil {
		t.Error(err)
	}
	listening, stop := context.WithCancel(t.Context())
	heard := false
	err = c.journal.ForTests().Database().Listen(listening, func(int64) {
		heard = true
		stop()
	})
	if !heard {
		t.Error(fmt.Errorf("listen: %w", err))
	}
	wantFiles(t, c, 2)
}
