package flightsql

import (
	"context"
	"errors"
	"io"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/flight"
	arrowsql "github.com/apache/arrow-go/v18/arrow/flight/flightsql"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"google.golang.org/grpc"

	"herringbone/sql"
	"herringbone/sql/format"
	"herringbone/sql/syntax"
	"herringbone/sql/worker"
	"herringbone/storage/series"
)

// maxParams is the maximum number of parameters of a prepared statement.
const maxParams = 10_000

// commands implements the commands of Flight SQL. Those that write remain unimplemented.
type commands struct{ arrowsql.BaseServer }

// arrowTypes are the Arrow types of columns of tables, and of parameters. Any other parameter is a string.
var arrowTypes = map[string]arrow.DataType{
	"BOOLEAN": arrow.FixedWidthTypes.Boolean, "INTEGER": arrow.PrimitiveTypes.Int32, "BIGINT": arrow.PrimitiveTypes.Int64,
	"DOUBLE": arrow.PrimitiveTypes.Float64, "TIMESTAMPTZ": arrow.FixedWidthTypes.Timestamp_us, "BLOB": arrow.BinaryTypes.Binary,
	"MAP(VARCHAR, VARCHAR)": arrow.MapOf(arrow.BinaryTypes.String, arrow.BinaryTypes.String),
}

func field(name, typ string) arrow.Field {
	t, ok := arrowTypes[typ]
	if !ok {
		t = arrow.BinaryTypes.String
	}
	return arrow.Field{Name: name, Type: t, Nullable: true}
}

func describe(ctx context.Context, r sql.Request) (*sql.Description, error) {
	grant := grantOf(ctx)
	d, err := grant.Engine.Describe(ctx, grant.Tenant, r)
	if err == nil {
		d.Schema = format.ArrowSchema(d.Schema)
	}
	return d, err
}

// unbound returns the request for a statement whose parameters have no values yet.
func unbound(text string) (sql.Request, error) {
	if err := syntax.CheckSize(text); err != nil {
		return sql.Request{}, err
	}
	n := syntax.CountParams(text)
	if n > maxParams {
		return sql.Request{}, series.Errorf(series.ErrLimit, "a statement can have at most %d parameters", maxParams)
	}
	return sql.Request{SQL: text, Params: sql.UsedParams(text, make([]any, n)), Examples: true}, nil
}

func info(d *flight.FlightDescriptor, schema *arrow.Schema, ticket []byte) *flight.FlightInfo {
	return &flight.FlightInfo{
		FlightDescriptor: d, Schema: flight.SerializeSchema(schema, memory.DefaultAllocator), TotalRecords: -1, TotalBytes: -1,
		Endpoint: []*flight.FlightEndpoint{{Ticket: &flight.Ticket{Ticket: ticket}}},
	}
}

func statementInfo(ctx context.Context, r sql.Request, d *flight.FlightDescriptor) (*flight.FlightInfo, error) {
	described, err := describe(ctx, r)
	if err != nil {
		return nil, err
	}
	ticket, err := encodeTicket(r)
	return info(d, described.Schema, ticket), err
}

func statementSchema(ctx context.Context, text string) (*flight.SchemaResult, error) {
	r, err := unbound(text)
	if err != nil {
		return nil, err
	}
	described, err := describe(ctx, r)
	if err != nil {
		return nil, err
	}
	return &flight.SchemaResult{Schema: flight.SerializeSchema(described.Schema, memory.DefaultAllocator)}, nil
}

func (*commands) GetFlightInfoStatement(ctx context.Context, q arrowsql.StatementQuery, d *flight.FlightDescriptor) (*flight.FlightInfo, error) {
	return statementInfo(ctx, sql.Request{SQL: q.GetQuery()}, d)
}

func (*commands) GetSchemaStatement(ctx context.Context, q arrowsql.StatementQuery, _ *flight.FlightDescriptor) (*flight.SchemaResult, error) {
	return statementSchema(ctx, q.GetQuery())
}

func (*commands) CreatePreparedStatement(ctx context.Context, q arrowsql.ActionCreatePreparedStatementRequest) (out arrowsql.ActionCreatePreparedStatementResult, err error) {
	r, err := unbound(q.GetQuery())
	if err != nil {
		return out, err
	}
	described, err := describe(ctx, r)
	if err != nil {
		return out, err
	}
	params := make([]arrow.Field, syntax.CountParams(r.SQL))
	for i := range params {
		params[i] = field("$"+strconv.Itoa(i+1), described.ParamType(i+1))
		if params[i].Type.ID() == arrow.TIMESTAMP { // The JDBC driver sends milliseconds whatever the unit.
			params[i].Type = arrow.FixedWidthTypes.Timestamp_ms
		}
	}
	out.DatasetSchema, out.ParameterSchema = described.Schema, arrow.NewSchema(params, nil)
	out.Handle, err = encodeTicket(sql.Request{SQL: r.SQL})
	return out, err
}

func (*commands) ClosePreparedStatement(context.Context, arrowsql.ActionClosePreparedStatementRequest) error {
	return nil
}

func (*commands) GetFlightInfoPreparedStatement(ctx context.Context, q arrowsql.PreparedStatementQuery, d *flight.FlightDescriptor) (*flight.FlightInfo, error) {
	r, err := decodeTicket(q.GetPreparedStatementHandle())
	if err != nil {
		return nil, err
	}
	return statementInfo(ctx, r, d)
}

func (*commands) GetSchemaPreparedStatement(ctx context.Context, q arrowsql.PreparedStatementQuery, _ *flight.FlightDescriptor) (*flight.SchemaResult, error) {
	r, err := decodeTicket(q.GetPreparedStatementHandle())
	if err != nil {
		return nil, err
	}
	return statementSchema(ctx, r.SQL)
}

// DoPutPreparedStatementQuery binds parameters by returning a new handle that contains them.
func (*commands) DoPutPreparedStatementQuery(_ context.Context, q arrowsql.PreparedStatementQuery, in flight.MessageReader, _ flight.MetadataWriter) ([]byte, error) {
	r, err := decodeTicket(q.GetPreparedStatementHandle())
	if err != nil {
		return nil, err
	}
	if err := syntax.CheckSize(r.SQL); err != nil {
		return nil, err
	}
	values, err := readParams(in)
	if err != nil {
		return nil, err
	}
	if want := syntax.CountParams(r.SQL); len(values) != want {
		return nil, series.Errorf(series.ErrInvalid, "got %d parameter values, expected %d", len(values), want)
	}
	r.Params = sql.UsedParams(r.SQL, values)
	return encodeTicket(r)
}

func readParams(in flight.MessageReader) (values []any, err error) {
	defer func() { // Offsets that point outside their buffer are found only when a value is read.
		if p := recover(); p != nil {
			err = series.Errorf(series.ErrInvalid, "invalid parameters: %v", p)
		}
	}()
	for in.Next() {
		b := in.RecordBatch()
		if b.NumRows() == 0 {
			continue
		}
		if b.NumRows() > 1 || values != nil {
			return nil, series.Errorf(series.ErrInvalid, "parameters must be a single row")
		}
		for i, column := range b.Columns() {
			v, ok := paramValue(column)
			if !ok {
				return nil, series.Errorf(series.ErrInvalid, "parameter %d: type %s is not supported; pass a string and cast it", i+1, column.DataType())
			}
			values = append(values, v)
		}
	}
	if err := in.Err(); err != nil && !errors.Is(err, io.EOF) {
		return nil, series.Errorf(series.ErrInvalid, "invalid parameters: %w", err)
	}
	return values, nil
}

// paramValue returns the first value of a column for duck.Params.
func paramValue(column arrow.Array) (_ any, ok bool) {
	id := column.DataType().ID()
	if id == arrow.NULL || column.IsNull(0) {
		return nil, true
	}
	switch a := column.(type) {
	case *array.Boolean:
		return a.Value(0), true
	case *array.Float32:
		return float64(a.Value(0)), true
	case *array.Float64:
		return a.Value(0), true
	case *array.Int8:
		return int32(a.Value(0)), true
	case *array.Int16:
		return int32(a.Value(0)), true
	case *array.Int32:
		return a.Value(0), true
	case *array.Uint64:
		return a.Value(0), true
	case *array.Binary:
		return append([]byte{}, a.Value(0)...), true
	case *array.Timestamp:
		return a.Value(0).ToTime(a.DataType().(*arrow.TimestampType).Unit), true
	case *array.String, *array.LargeString, *array.Date32:
		return strings.Clone(a.ValueStr(0)), true
	}
	if arrow.IsInteger(id) {
		v, err := strconv.ParseInt(column.ValueStr(0), 10, 64)
		return v, err == nil
	}
	return nil, false
}

// checkedStream has the caller's grant, and checks Arrow messages before arrow-go allocates what they declare.
type checkedStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s *checkedStream) Context() context.Context { return s.ctx }

func (s *checkedStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	if data, ok := m.(*flight.FlightData); ok && len(data.DataHeader) > 0 {
		if err := worker.CheckUpload(data.DataHeader, len(data.DataBody)); err != nil {
			return series.Errorf(series.ErrInvalid, "invalid Arrow message: %w", err)
		}
	}
	return nil
}
