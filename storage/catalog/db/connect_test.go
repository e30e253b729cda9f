package db

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/series"
)

// rejectingServer returns the URL of a server that rejects every connection with an error code.
func rejectingServer(t *testing.T, code string) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	t.Cleanup(func() {
		_ = listener.Close()
		serving.Wait()
	})
	serving.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			server := pgproto3.NewBackend(conn, conn)
			if _, err := server.ReceiveStartupMessage(); err == nil {
				server.Send(&pgproto3.ErrorResponse{Severity: "FATAL", Code: code, Message: "the server's reason"})
				_ = server.Flush() // The client reports a missing response.
			}
			_ = conn.Close()
		}
	})
	return "postgres://user@" + listener.Addr().String() + "/catalog?sslmode=disable"
}

func TestEveryRejectedConnectionIsAnOutage(t *testing.T) {
	// After a statement, the last three would mean a corrupt catalog or a rejected row.
	codes, rng := []string{"58P01", "42501", "55000", "XX000", "XX001", "42P01", "22023"}, seed.Rand(t)
	for range tier.Size(20, 50, 500) {
		codes = append(codes, fmt.Sprintf("%05X", rng.IntN(1<<20)))
	}
	for _, code := range codes {
		t.Run(code, func(t *testing.T) {
			d, err := OpenPostgres(rejectingServer(t, code))
			if err != nil {
				t.Fatal(err)
			}
			defer d.Close()
			for _, err := range []error{d.Reach(t.Context()), d.Migrate(t.Context()), d.Listen(t.Context(), nil)} {
				if !errors.Is(err, ErrUnavailable) || errors.Is(err, series.ErrCorrupt) || !strings.Contains(err.Error(), "the server's reason") {
					t.Errorf("got %v, want an outage with the server's message", err)
				}
			}
		})
	}
}
