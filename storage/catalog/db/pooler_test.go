package db

import (
	"errors"
	"strings"
	"testing"

	"herringbone/storage/storagetest"
)

func TestPoolModes(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		settings []string
		works    bool
	}{
		"session":           {[]string{"pool_mode = session"}, true},
		"transaction":       {[]string{"pool_mode = transaction"}, false},
		"rotating sessions": {[]string{"pool_mode = transaction", "server_round_robin = 1"}, false},
		"statement":         {[]string{"pool_mode = statement"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			d := openBehindPooler(t, tt.settings...)
			fillPool(t, d, 2)
			err := d.Reach(t.Context())
			if tt.works && err != nil || !tt.works && (err == nil || !strings.Contains(err.Error(), "behind a connection pooler")) {
				t.Error(err)
			}
		})
	}
}

func openBehindPooler(t *testing.T, settings ...string) *DB {
	pooler := storagetest.SharedPostgres(t).StartPgBouncer(settings...)
	d, err := OpenPostgres(pooler.URL(pooler.Address, "postgres"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

// fillPool makes the pooler open several sessions, unless its mode forbids transactions.
func fillPool(t *testing.T, d *DB, sessions int) {
	if tx, err := d.write.BeginTx(t.Context(), nil); err == nil {
		defer tx.Rollback()
		if sessions > 1 {
			fillPool(t, d, sessions-1)
		}
	}
}

func TestErrorsNameThePoolMode(t *testing.T) {
	t.Parallel()
	d := openBehindPooler(t, "pool_mode = transaction", "default_pool_size = 1")
	c, err := d.write.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	// Newer poolers can track the statements that the driver prepares, but none tracks these.
	const prepare = `PREPARE taken AS SELECT 1`
	if _, err := c.ExecContext(t.Context(), prepare); err != nil {
		t.Fatal(err)
	}
	for _, statement := range []string{prepare, `EXECUTE elsewhere`} {
		_, err := d.write.ExecContext(t.Context(), statement)
		if err = d.classify(err); !errors.Is(err, ErrUnavailable) || !strings.Contains(err.Error(), "pool mode") {
			t.Errorf("%s: %v", statement, err)
		}
	}
}

func TestPlaceNamesEveryServer(t *testing.T) {
	t.Parallel()
	for url, want := range map[string]string{
		"postgres://u:secret@a:1,[::1]:2/x":       "x on PostgreSQL at a:1 or [::1]:2",
		"postgres://u:secret@/x?host=/dir&port=1": "x on PostgreSQL at /dir/.s.PGSQL.1",
	} {
		d, err := OpenPostgres(url) // It does not connect.
		if err != nil {
			t.Fatal(err)
		}
		if d.Place != want {
			t.Errorf("got %q, want %q", d.Place, want)
		}
		d.Close()
	}
}
