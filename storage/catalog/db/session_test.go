package db

import (
	"net"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"

	"herringbone/storage/storagetest"
)

func TestSessionSettings(t *testing.T) {
	d, err := OpenPostgres(storagetest.Database(t))
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	for name, want := range map[string]string{"lock_timeout": "10s", "idle_in_transaction_session_timeout": "5s", "synchronous_commit": "on", "application_name": "herringbone"} {
		var got string
		if err := d.write.QueryRow(`SHOW ` + name).Scan(&got); err != nil || got != want {
			t.Errorf("%s is %q, %v; want %q", name, got, err, want)
		}
	}
}

// TestStartupParameters: PgBouncer refuses a connection that begins with any other.
func TestStartupParameters(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	begun := make(chan map[string]string, 1)
	go func() {
		defer close(begun)
		c, err := l.Accept()
		if err != nil {
			return
		}
		defer c.Close()
		if m, err := pgproto3.NewBackend(c, c).ReceiveStartupMessage(); err == nil {
			if start, ok := m.(*pgproto3.StartupMessage); ok {
				begun <- start.Parameters
			}
		}
	}()
	d, err := OpenPostgres("postgres://u:p@" + l.Addr().String() + "/catalog?sslmode=disable")
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if err := d.write.PingContext(t.Context()); err == nil {
		t.Error("connected to nothing")
	}
	l.Close()
	got := <-begun
	for _, name := range []string{"user", "database", "application_name", "client_encoding"} {
		delete(got, name)
	}
	if got == nil || len(got) > 0 {
		t.Errorf("startup parameters %v", got)
	}
}
