package datadir

import (
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/adapter/config"
	"herringbone/storage/catalog"
	"herringbone/storage/storagetest"
)

// TestCatalogPasswordFile: an open catalog connects with what its password's file holds by then.
func TestCatalogPasswordFile(t *testing.T) {
	server := storagetest.SharedPostgres(t)
	u, err := url.Parse(server.Database())
	if err != nil {
		t.Fatal(err)
	}
	run := func(statement string) {
		t.Helper()
		if err := server.Exec("postgres", statement); err != nil {
			t.Fatal(err)
		}
	}
	run(`CREATE ROLE node LOGIN SUPERUSER PASSWORD 'first'`)
	u.User = url.User("node")
	file := filepath.Join(t.TempDir(), "the node's password & more")
	cfg := config.Default()
	cfg.Catalog.URL, cfg.Catalog.PasswordFile = config.URL(u.String()), file
	if _, err := Open(t.Context(), cfg, t.TempDir(), Serve, Descriptors{Background: 8}, prometheus.NewRegistry(), nil); err == nil {
		t.Fatal("a start without the file succeeds")
	}
	if err := os.WriteFile(file, []byte("first\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := OpenCatalog(t.Context(), cfg, t.TempDir(), catalog.DefaultOptions(), prometheus.NewRegistry())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	run(`ALTER ROLE node PASSWORD 'second'`)
	if err := os.WriteFile(file, []byte("second\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	run(`SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE usename = 'node'`)
	if err := c.Refresh(t.Context()); err != nil {
		t.Error(err)
	}
}
