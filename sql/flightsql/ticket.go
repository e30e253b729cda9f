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

	"herringbone/internal/stall"
	"herringbone/sql"
	"herringbone/sql/duck"
	"herringbone/sql/format"
	"herringbone/storage/series"
)

var (
	errInvalidTicket = series.Errorf(series.ErrInvalid, "invalid ticket or handle: expected a JSON object with sql_query")
	errTooManyParams = series.Errorf(series.ErrInvalid, "a ticket or handle can have at most %d parameters", maxParams)
)

// ticket is what InfluxDB 3's clients send to DoGet. Our own tickets and handles have the same form.
// DoGet reads the key "database" separately.
type ticket struct {
	SQL    string          `json:"sql_query"`
	Type   string          `json:"query_type,omitempty"`
	Params json.RawMessage `json:"params,omitempty"`
	Bound  *duck.Question  `json:"bound,omitempty"` // Our parameters, with their types.
}

// encodeTicket returns the ticket for a request.
func encodeTicket(r sql.Request) ([]byte, error) {
	bound, err := duck.NewQuestion("", r.Params)
	if err != nil {
		return nil, err
	}
	return json.Marshal(ticket{SQL: r.SQL, Bound: &bound})
}

// decodeTicket returns a ticket's request.
func decodeTicket(text []byte) (r sql.Request, err error) {
	if sql.CountJSONValues(text) > 2*maxParams+16 { // Each of our parameters has a type and a text.
		return r, errTooManyParams
	}
	var t ticket
	if err := json.Unmarshal(text, &t); err != nil {
		return r, errInvalidTicket
	}
	if t.Type != "" && t.Type != "sql" {
		return r, series.Errorf(series.ErrInvalid, "query type %.40q is not supported: use sql", t.Type)
	}
	r = sql.Request{SQL: t.SQL, ReadOnly: true}
	if t.Bound == nil {
		r.Params, err = sql.ParseParams(t.Params)
	} else if r.Params, err = t.Bound.Params(); err != nil {
		err = series.Errorf(series.ErrInvalid, "invalid parameter in ticket or handle: %.100v", err)
	}
	if len(r.Params.Positional)+len(r.Params.Named) > maxParams {
		return r, errTooManyParams
	}
	return r, err
}

// DoGet streams the result of a statement, and leaves metadata to arrow-go.
func (s *service) DoGet(t *flight.Ticket, stream flight.FlightService_DoGetServer) error {
	if !bytes.HasPrefix(bytes.TrimLeft(t.GetTicket(), " "), []byte("{")) {
		return s.authorized(stream.Context(), "", func(ctx context.Context) error { return s.FlightServer.DoGet(t, getStream{stream, ctx}) })
	}
	var target struct{ Database string } // Nothing else is decoded before the caller is authorized.
	if err := json.Unmarshal(t.GetTicket(), &target); err != nil {
		return errInvalidTicket
	}
	return s.authorized(stream.Context(), target.Database, func(ctx context.Context) error {
		r, err := decodeTicket(t.GetTicket())
		if err != nil {
			return err
		}
		return sendResult(ctx, r, stream)
	})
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
		stalled := time.AfterFunc(min(stall.Timeout, time.Until(a.Deadline())+time.Second), ctx.Value(abortKey{}).(context.CancelFunc))
		err := out.Write(a.Batch())
		if stalled.Stop(); err != nil {
			return cmp.Or(a.Interrupted(), err)
		}
	}
	if err := a.Err(); err != nil {
		return err
	}
	for _, lack := range series.PartialOf(ctx).Warnings() {
		stream.SetTrailer(metadata.Pairs("warning", strconv.QuoteToASCII("the result may be incomplete: "+lack)))
	}
	return out.Close()
}
