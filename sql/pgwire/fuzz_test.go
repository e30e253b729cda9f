package pgwire

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"herringbone/sql"
	"herringbone/sql/duck"
	"herringbone/sql/syntax"
	"herringbone/storage/series"
)

// failOnLog fails a test when the server logs, which it does for panics and internal errors.
type failOnLog struct{ t *testing.T }

func (f failOnLog) Write(p []byte) (int, error) {
	f.t.Errorf("%s", p)
	return len(p), nil
}

// pipeTo connects to a server that accepts the login and has no engine.
func pipeTo(t *testing.T, needsPassword bool) (client net.Conn, done <-chan struct{}) {
	loggedIn := false
	s := New(nil, Options{
		Authorize: func(ctx context.Context, _ sql.Client) (*sql.Grant, error) {
			if loggedIn {
				return nil, series.ErrNotReady
			}
			loggedIn = true
			return &sql.Grant{Context: ctx, End: func() {}}, nil
		},
		NeedsPassword: func() bool { return needsPassword }, TLS: func() (*tls.Config, error) { return nil, nil },
		MaxConnections: 1, Logger: slog.New(slog.NewTextHandler(failOnLog{t}, nil)),
	})
	client, socket := net.Pipe()
	ended := make(chan struct{})
	go func() { newConn(s, socket).serve(); close(ended) }()
	return client, ended
}

func encode(messages ...pgproto3.FrontendMessage) (out []byte) {
	for _, m := range messages {
		out, _ = m.Encode(out)
	}
	return out
}

var hello = &pgproto3.StartupMessage{ProtocolVersion: pgproto3.ProtocolVersion30, Parameters: map[string]string{"user": "u"}}

func TestNoPasswordWithoutTLSOrLoopback(t *testing.T) {
	client, done := pipeTo(t, true) // A pipe has no loopback address.
	if _, err := client.Write(encode(hello)); err != nil {
		t.Fatal(err)
	}
	m, err := pgproto3.NewFrontend(client, nil).Receive()
	if e, ok := m.(*pgproto3.ErrorResponse); !ok || e.Code != invalidAuthorization {
		t.Errorf("got %#v, %v, want an error instead of a request for the password", m, err)
	}
	<-done
}

func TestLargeStatementIsRejectedBeforeItsTokensAreStored(t *testing.T) {
	for _, terms := range []int{500_000, 100_000} { // Too long, and too many tokens.
		text := "SELECT " + strings.Repeat("?,", terms) + "1"
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		err := new(conn).simpleQuery(text)
		runtime.ReadMemStats(&after)
		if used := after.TotalAlloc - before.TotalAlloc; err == nil || used > 4*uint64(len(text)) {
			t.Errorf("%d bytes: got %v after allocating %d bytes", len(text), err, used)
		}
	}
}

func TestListParams(t *testing.T) {
	for text, want := range map[string][]int{
		"a = ANY($2) AND b <> all ( $1 ) AND c NOT IN $3 AND d = $4":                                      {2, 1, 3},
		"a = ANY(?) AND f(b IN ?)":                                                                        {1, 2},
		"a = ANY($1::int[]) AND b IN ($2) AND c IN $3::int[] AND position('a' IN $4) > (SELECT ALL ($5))": nil,
	} {
		if got := syntax.ListParams(text); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", text, got, want)
		}
	}
}

// FuzzMessages sends bytes before and after the login. The server must neither panic nor hang.
func FuzzMessages(f *testing.F) {
	f.Add(encode(&pgproto3.SSLRequest{}), encode(&pgproto3.Query{String: "BEGIN; SET timezone = 'UTC'; SHOW ALL; SELECT 1"}))
	f.Add([]byte{}, encode(
		&pgproto3.Parse{Name: "s", Query: "SHOW timezone", ParameterOIDs: []uint32{pgtype.Int4OID}}, &pgproto3.Describe{ObjectType: 'S', Name: "s"},
		&pgproto3.Bind{PreparedStatement: "s", Parameters: [][]byte{[]byte("1")}}, &pgproto3.Execute{}, &pgproto3.Close{ObjectType: 'P'}, &pgproto3.Sync{},
	))
	f.Fuzz(func(t *testing.T, before, after []byte) {
		client, done := pipeTo(t, false)
		go func() { _, _ = io.Copy(io.Discard, client) }()
		for _, part := range [][]byte{before, encode(hello), after} {
			if len(part) > 0 {
				_, _ = client.Write(part)
			}
		}
		// Flush messages push the rest through the server's read-ahead before the disconnect.
		for range 8 {
			_, _ = client.Write(encode(&pgproto3.Flush{}))
		}
		_ = client.Close()
		<-done
	})
}

func FuzzStatement(f *testing.F) {
	for _, text := range []string{"SET LOCAL a TO 'b', c; ;SHOW x", `SELECT $1, ?, ';' FROM "public".t -- ;`, "set time zone", "$a$;$a$ /* ;"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for s := range split(text) {
			if s.text == "" || !strings.Contains(text, s.text) {
				t.Fatalf("%q is not a statement of %q", s.text, text)
			}
			if renamed := engineNames(s.text, "default"); len(renamed) != len(s.text) {
				t.Fatalf("%q moved to %q", s.text, renamed)
			}
			_, _ = new(conn).newStatement(s, nil)
			_ = (&statement{source: s, params: []uint32{pgtype.DateOID, 0}}).castParams()
			for _, p := range syntax.Placeholders(s.text) {
				if c := s.text[p.Start:p.End][0]; c != '$' && c != '?' {
					t.Fatalf("%v is not a parameter of %q", p, s.text)
				}
			}
		}
	})
}

func FuzzParam(f *testing.F) {
	for oid := range paramTypes {
		f.Add(oid, false, []byte(`{1,"a"}`))
		f.Add(oid, true, slices.Repeat([]byte{0, 0, 0, 1}, 7))
	}
	types := pgtype.NewMap()
	f.Fuzz(func(t *testing.T, oid uint32, binary bool, raw []byte) {
		format := int16(pgproto3.TextFormat)
		if binary {
			format = pgproto3.BinaryFormat
		}
		if value, err := decodeParam(types, oid, format, raw); err == nil {
			if _, err := duck.NewQuestion("", duck.Params{Positional: []any{value}}); err != nil {
				t.Fatal(err)
			}
		}
	})
}
