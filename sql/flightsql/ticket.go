package flightsql

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"strconv"
	"time"

	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"google.golang.org/grpc/metadata"

	"herringbone/sql"
	"herringbone/sql/duck"
	"herringbone/sql/format"
	"herringbone/storage/series"
)

// stallTimeout is how long a client may take to accept one batch while it holds an SQL worker.
const stallTimeout = 30 * time.Second

// ticket is what InfluxDB 3's clients send to DoGet. Our own tickets and handles have the same form.
type ticket struct {
	Database string          `json:"database,omitempty"`
	SQL      string          `json:"sql_query"`
	Type     string          `json:"query_type,omitempty"`
	Params   json.RawMessage `json:"params,omitempty"`
	Bound    *duck.Question  `json:"bound,omitempty"` // Our parameters, with their types.
}

// encodeTicket returns the ticket for a request.
func encodeTicket(r sql.Request) ([]byte, error) {
	bound, err := duck.NewQuestion("", r.Params)
	if err != nil {
		return nil, err
	}
	return json.Marshal(ticket{SQL: r.SQL, Bound: &bound})
}

// decodeTicket returns a ticket's request and database.
func decodeTicket(text []byte) (r sql.Request, database string, err error) {
	var t ticket
	if err := json.Unmarshal(text, &t); err != nil {
		return r, "", series.Errorf(series.ErrInvalid, "invalid ticket or handle: expected a JSON object with sql_query")
	}
	if t.Type != "" && t.Type != "sql" {
		return r, "", series.Errorf(series.ErrInvalid, "query type %.40q is not supported: use sql", t.Type)
	}
	r = sql.Request{SQL: t.SQL, ReadOnly: true}
	if t.Bound == nil {
		r.Params, err = sql.ParseParams(t.Params)
	} else if r.Params, err = t.Bound.Params(); err != nil {
		err = series.Errorf(series.ErrInvalid, "invalid parameter in ticket or handle: %.100v", err)
	}
	return r, t.Database, err
}

// DoGet streams the result of a statement, and leaves metadata to arrow-go.
func (s *service) DoGet(t *flight.Ticket, stream flight.FlightService_DoGetServer) error {
	if !bytes.HasPrefix(bytes.TrimLeft(t.GetTicket(), " "), []byte("{")) {
		return s.authorized(stream.Context(), "", func(ctx context.Context) error { return s.FlightServer.DoGet(t, getStream{stream, ctx}) })
	}
	r, database, err := decodeTicket(t.GetTicket())
	if err != nil {
		return err
	}
	return s.authorized(stream.Context(), database, func(ctx context.Context) error { return sendResult(ctx, r, stream) })
}

type getStream struct {
	flight.FlightService_DoGetServer
	ctx context.Context
}

func (s getStream) Context() context.Context { return s.ctx }

func sendResult(ctx context.Context, r sql.Request, stream flight.FlightService_DoGetServer) error {
	grant := grantOf(ctx)
	a, err := grant.Engine.Run(ctx, grant.Tenant, r)
	if err != nil {
		return err
	}
	defer func() { _ = a.Close() }() // Err has returned the error.
	for _, f := range a.Schema.Fields() {
		if _, err := format.TypeName(f); err != nil {
			return err
		}
	}
	out := format.NewArrow(flight.NewRecordWriter(stream, ipc.WithSchema(format.ArrowSchema(a.Schema))), a.Schema)
	for a.Next() {
		// A client that still reads gets the statement's timeout as an error.
		stalled := time.AfterFunc(min(stallTimeout, time.Until(a.Deadline())+time.Second), ctx.Value(abortKey{}).(context.CancelFunc))
		err := out.Write(a.Batch())
		if stalled.Stop(); err != nil {
			return cmp.Or(a.Interrupted(), err)
		}
	}
	if err := a.Err(); err != nil {
		return err
	}
	for _, lack := range series.PartialOf(ctx).Lack() {
		stream.SetTrailer(metadata.Pairs("warning", strconv.QuoteToASCII("the result may be incomplete: "+lack)))
	}
	return out.Close()
}
