package e2e

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/flight/flightsql"
	arrowmemory "github.com/apache/arrow-go/v18/arrow/memory"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"herringbone/internal/tier"
)

type flightClient struct {
	*flightsql.Client
	t testing.TB
}

func connectFlight(t testing.TB, n *clientNode, transport credentials.TransportCredentials) flightClient {
	c, err := flightsql.NewClient(n.flight, nil, nil, grpc.WithTransportCredentials(transport))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return flightClient{c, t}
}

// read returns a ticket's result as pgRows does.
func (c flightClient) read(ctx context.Context, ticket []byte) (string, *arrow.Schema, error) {
	r, err := c.DoGet(ctx, &flight.Ticket{Ticket: ticket})
	if err != nil {
		return "", nil, err
	}
	defer r.Release()
	var rows []string
	for r.Next() {
		for i := range int(r.RecordBatch().NumRows()) {
			var cells []string
			for _, column := range r.RecordBatch().Columns() {
				cells = append(cells, column.ValueStr(i))
			}
			rows = append(rows, strings.Join(cells, "|"))
		}
	}
	return strings.Join(rows, ";"), r.Schema(), r.Err()
}

// warnings returns the warnings that follow a ticket's result.
func (c flightClient) warnings(ctx context.Context, ticket string) []string {
	stream, err := c.Client.Client.DoGet(ctx, &flight.Ticket{Ticket: []byte(ticket)})
	for err == nil {
		_, err = stream.Recv()
	}
	if !errors.Is(err, io.EOF) {
		c.t.Fatal(err)
	}
	return stream.Trailer().Get("warning")
}

// fetch reads the result that info describes, and checks that it has the announced schema.
func (c flightClient) fetch(ctx context.Context, info *flight.FlightInfo, err error) (string, error) {
	if err != nil {
		return "", err
	}
	rows, schema, err := c.read(ctx, info.Endpoint[0].Ticket.Ticket)
	if err != nil {
		return "", err
	}
	if announced, err := flight.DeserializeSchema(info.Schema, arrowmemory.DefaultAllocator); err != nil || !announced.Equal(schema) {
		c.t.Errorf("announced %v, %v, but got %v", announced, err, schema)
	}
	return rows, nil
}

func (c flightClient) query(ctx context.Context, text string) (string, error) {
	info, err := c.Execute(ctx, text)
	return c.fetch(ctx, info, err)
}

func (c flightClient) want(want string) func(*flight.FlightInfo, error) {
	return func(info *flight.FlightInfo, err error) {
		c.t.Helper()
		if got, err := c.fetch(c.t.Context(), info, err); err != nil || got != want {
			c.t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
}

func wantCode(t *testing.T, err error, want codes.Code) {
	t.Helper()
	if status.Code(err) != want {
		t.Errorf("got %v, want %v", err, want)
	}
}

func TestFlight(t *testing.T) {
	tier.In(t, tier.Race)
	t.Parallel()
	n := newClientNode(t, "", "sql: {timeout: 5m}")
	n.startReady()
	n.writeCPU()
	c, ctx := connectFlight(t, n, insecure.NewCredentials()), t.Context()

	c.want("2026-01-02T03:00:00Z|0|eu;2026-01-02T03:00:00Z|100|(null)")(c.Execute(ctx, "SELECT time, value, dc FROM cpu ORDER BY time, host LIMIT 2"))
	c.want("NaN|true|(null)|4|[1]")(c.Execute(ctx, "SELECT 'nan'::double, true, NULL, sum(4), [1]"))
	c.want("")(c.Execute(ctx, "FROM exemplars"))
	c.want("(null)|main|cpu|TABLE")(c.GetTables(ctx, &flightsql.GetTablesOpts{TableNameFilterPattern: new("c%")}))
	c.want("(null)|main")(c.GetDBSchemas(ctx, &flightsql.GetDBSchemasOpts{}))
	c.want("TABLE")(c.GetTableTypes(ctx))
	c.want("")(c.GetPrimaryKeys(ctx, flightsql.TableRef{Table: "cpu"}))

	p, err := c.Prepare(ctx, "SELECT value FROM cpu WHERE host = ? AND time >= ? ORDER BY time LIMIT ?")
	if err != nil {
		t.Fatal(err)
	}
	for host, want := range map[string]string{"a": "2;3", "b": "102;103"} {
		row, _, err := array.RecordFromJSON(arrowmemory.DefaultAllocator, p.ParameterSchema(), strings.NewReader(`[{"$1":"`+host+`","$2":"2026-01-02T12:01:00+09:00","$3":2}]`))
		if err != nil {
			t.Fatal(err)
		}
		p.SetParameters(row)
		c.want(want)(p.Execute(ctx))
	}
	if err := p.Close(ctx); err != nil {
		t.Error(err)
	}

	c.want(`{"NULL":null}`)(c.Execute(ctx, "SELECT {'NULL': NULL}"))
	if p, err = c.Prepare(ctx, "SELECT ?, lpad('a', ?, '-')"); err != nil {
		t.Fatal(err)
	}
	row, _, err := array.RecordFromJSON(arrowmemory.DefaultAllocator, arrow.NewSchema([]arrow.Field{
		{Name: "a", Type: arrow.Null, Nullable: true}, {Name: "b", Type: arrow.PrimitiveTypes.Int32},
	}, nil), strings.NewReader(`[{"a":null,"b":3}]`))
	if err != nil {
		t.Fatal(err)
	}
	p.SetParameters(row)
	c.want("(null)|--a")(p.Execute(ctx))

	influx := `{"database":"default","sql_query":"SELECT count(*) FROM cpu WHERE host = $h","query_type":"sql","params":{"h":"a"}}`
	if got, _, err := c.read(ctx, []byte(influx)); err != nil || got != "8" {
		t.Errorf("an InfluxDB 3 ticket returned %q, %v", got, err)
	}
	for ticket, code := range map[string]codes.Code{
		`{"sql_query":"SHOW MEASUREMENTS","query_type":"influxql"}`: codes.InvalidArgument, `{`: codes.InvalidArgument, `x`: codes.InvalidArgument,
		`{"sql_query":"FROM nothing"}`: codes.InvalidArgument, `{"sql_query":"DELETE FROM cpu WHERE true"}`: codes.PermissionDenied,
		strings.Repeat(" ", 1<<20): codes.ResourceExhausted,
	} {
		_, _, err := c.read(ctx, []byte(ticket))
		wantCode(t, err, code)
	}

	cancellable, cancel := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() { _, err := c.query(cancellable, slowQuery); done <- err }()
	awaitSlowQuery(t, n.server, true)
	cancel()
	wantCode(t, <-done, codes.Canceled)
	awaitSlowQuery(t, n.server, false)
	n.process.stop()
}

func TestFlightStalledClientReleasesItsWorker(t *testing.T) {
	tier.In(t, tier.Race)
	t.Parallel()
	n := newClientNode(t, "", "sql: {timeout: 10s}")
	n.startReady()
	c := connectFlight(t, n, insecure.NewCredentials())
	await(t, "the result to start", time.Minute, func() error {
		_, err := c.DoGet(t.Context(), &flight.Ticket{Ticket: []byte(`{"sql_query":"FROM range(9999999) a, range(9999999) b"}`)})
		return err
	})
	awaitSlowQuery(t, n.server, false)
}

func TestFlightTenants(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newTokenNode(t, "")
	c := connectFlight(t, n.clientNode, insecure.NewCredentials())
	as := func(token string, more ...string) context.Context {
		return metadata.AppendToOutgoingContext(t.Context(), append(more, "authorization", "Bearer "+token)...)
	}
	a, b := as(n.tokens["a"]), as(n.tokens["b"])
	for ctx, code := range map[context.Context]codes.Code{
		t.Context(): codes.Unauthenticated, as("wrong"): codes.Unauthenticated, as(n.tokens["writer"]): codes.PermissionDenied,
		as(n.tokens["a"], "database", "b"): codes.PermissionDenied, as(n.tokens["a"], "x-scope-orgid", "b"): codes.PermissionDenied,
		as(n.tokens["a"], "x-scope-orgid", "b", "database", "a"): codes.InvalidArgument,
	} {
		_, err := c.query(ctx, "SELECT 1")
		wantCode(t, err, code)
		_, err = c.Prepare(ctx, "SELECT 1")
		wantCode(t, err, code)
		_, _, err = c.read(ctx, []byte(`{"sql_query":"SELECT 1"}`))
		wantCode(t, err, code)
	}
	// The token is checked before the message is read. Otherwise the error would be about the message.
	for _, ticket := range []string{"{", strings.Repeat(" ", 1<<20)} {
		_, _, err := c.read(t.Context(), []byte(ticket))
		wantCode(t, err, codes.Unauthenticated)
	}
	_, _, err := c.read(a, []byte(`{"database":"b","sql_query":"FROM only_b"}`))
	wantCode(t, err, codes.PermissionDenied)
	for _, test := range []struct {
		name, database string
		ctx            context.Context
		advised        bool
	}{
		{"a database that is not a tenant", "prod", a, true},
		{"a database that is no valid name of a tenant", "my db", a, true},
		{"a token that cannot read", "a", as(n.tokens["writer"]), false},
		{"a tenant header", "prod", as(n.tokens["a"], "x-scope-orgid", "prod"), false},
	} {
		_, _, err := c.read(test.ctx, fmt.Appendf(nil, `{"database":%q,"sql_query":"SELECT 1"}`, test.database))
		advice := `so set it to "a"; to select what was written to that database, add WHERE "db" = '` + test.database + "'"
		message := status.Convert(err).Message()
		if err == nil || strings.Contains(message, "database") != test.advised || strings.HasSuffix(message, advice) != test.advised {
			t.Errorf("%s: got %v", test.name, err)
		}
	}

	// A ticket carries no permission: it is evaluated for whoever presents it.
	tables, err := c.GetTables(a, &flightsql.GetTablesOpts{TableNameFilterPattern: new("only%")})
	if got, err := c.fetch(b, tables, err); err != nil || got != "(null)|main|only_b|TABLE" {
		t.Errorf("got %q, %v", got, err)
	}
	_, err = c.fetch(t.Context(), tables, nil)
	wantCode(t, err, codes.Unauthenticated)
	info, err := c.Execute(a, "FROM only_a")
	_, err = c.fetch(b, info, err)
	wantCode(t, err, codes.InvalidArgument)

	token, id := n.newToken("a", `"read"`)
	ctx, err := c.Client.Client.AuthenticateBasicToken(t.Context(), "anyone", token)
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { _, _, err := c.read(ctx, fmt.Appendf(nil, `{"sql_query":%q}`, slowQuery)); done <- err }()
	awaitSlowQuery(t, n.as("a"), true)
	n.operator.mustDo(http.MethodDelete, "/api/v1/admin/tokens/"+id, "", "")
	wantCode(t, <-done, codes.Unauthenticated)
	n.operator.mustDo(http.MethodDelete, "/api/v1/admin/tenants/b", "", "")
	_, err = c.query(b, "SELECT 1")
	wantCode(t, err, codes.Unauthenticated)
}

func TestFlightTLSAndPasswords(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n, secure := protectedNode(t)
	c := connectFlight(t, n, credentials.NewTLS(secure))
	as := func(password string, e *base64.Encoding) context.Context {
		basic := "Basic " + e.EncodeToString([]byte("reader:"+password))
		return metadata.AppendToOutgoingContext(t.Context(), "authorization", basic, "database", "acme")
	}
	for _, e := range []*base64.Encoding{base64.StdEncoding, base64.RawStdEncoding} {
		if got, err := c.query(as("secret", e), "SELECT 1"); err != nil || got != "1" {
			t.Errorf("got %q, %v", got, err)
		}
		_, err := c.query(as("wrong!", e), "SELECT 1")
		wantCode(t, err, codes.Unauthenticated)
	}
}
