package pgwire

import (
	"context"
	"errors"
	"testing"

	"herringbone/sql"
	"herringbone/storage/series"
)

func TestStopRequiresTheSameCredentials(t *testing.T) {
	const (
		cancel   = "select pg_catalog.pg_cancel_backend( 7 )"
		superset = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid='7'"
	)
	owner := sql.Client{User: "u", Password: "token"}
	for name, c := range map[string]struct {
		text   string
		tenant series.Tenant
		client sql.Client
		want   error
	}{
		"cancel":             {cancel, "a", owner, errCancelled},
		"terminate":          {superset, "a", owner, errTerminated},
		"other tenant":       {superset, "b", owner, nil},
		"other token":        {cancel, "a", sql.Client{User: "u", Password: "other"}, nil},
		"other user":         {cancel, "a", sql.Client{User: "v", Password: "token"}, nil},
		"other process":      {"SELECT pg_terminate_backend(8)", "a", owner, nil},
		"ID of over 32 bits": {"SELECT pg_terminate_backend(4294967303)", "a", owner, nil},
	} {
		t.Run(name, func(t *testing.T) {
			s := New(nil, Options{})
			defer s.abort(nil)
			target, caller := newConn(s, nil), newConn(s, nil)
			statement, interrupt := context.WithCancelCause(target.ctx)
			target.interrupt.Store(&interrupt)
			target.tenant, target.client, s.sessions[7] = "a", owner, target
			caller.tenant, caller.client = c.tenant, c.client
			if err := caller.simpleQuery(c.text); err != nil {
				t.Fatal(err)
			}
			if got := context.Cause(statement); !errors.Is(got, c.want) {
				t.Errorf("the statement ended with %v, want %v", got, c.want)
			}
		})
	}
	for _, text := range []string{"SELECT 'pg_cancel_backend(7)'", "SELECT pg_cancel_backend(7) WHERE false", superset + " AND false"} {
		if m := parseStop(text); m != nil {
			t.Errorf("%s stops a statement", text)
		}
	}
}
