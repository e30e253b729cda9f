package pgwire

import (
	"context"
	"crypto/tls"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"herringbone/sql"
)

// abortSlowStatement aborts a connection whose statement takes a minute to stop.
func abortSlowStatement(t *testing.T) (*pgproto3.Frontend, *Server) {
	var s *Server
	loggedIn := false
	s = New(nil, Options{
		Authorize: func(ctx context.Context, _ sql.Client) (*sql.Grant, error) {
			if loggedIn {
				s.abort(errShutdown)
				time.Sleep(time.Minute)
				return nil, ctx.Err()
			}
			loggedIn = true
			return &sql.Grant{Context: ctx, End: func() {}}, nil
		},
		NeedsPassword: func() bool { return false }, TLS: func() (*tls.Config, error) { return nil, nil }, MaxConnections: 1,
	})
	client, socket := net.Pipe()
	s.start(socket)
	go func() {
		_, _ = client.Write(encode(hello))
		_, _ = client.Write(encode(&pgproto3.Query{String: "SELECT 1"}))
	}()
	for frontend := pgproto3.NewFrontend(client, nil); ; {
		if m, err := frontend.Receive(); err != nil {
			t.Fatal(err)
		} else if _, ready := m.(*pgproto3.ReadyForQuery); ready {
			return frontend, s
		}
	}
}

func TestLastErrorFollowsASlowCancellation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, s := abortSlowStatement(t)
		m, err := client.Receive()
		if e, ok := m.(*pgproto3.ErrorResponse); !ok || e.Code != adminShutdown {
			t.Errorf("got %#v, %v", m, err)
		}
		s.running.Wait()
	})
}

func TestLastErrorDoesNotWaitForAStalledClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, s := abortSlowStatement(t)
		time.Sleep(time.Minute + stallTimeout/2)
		if m, err := client.Receive(); err == nil {
			t.Errorf("the connection is still open: %#v", m)
		}
		s.running.Wait()
	})
}
