package sql

import (
	"context"
	"errors"
	"net/http"

	"herringbone/sql/duck"
	"herringbone/sql/scan"
	"herringbone/sql/syntax"
	"herringbone/sql/worker"
	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// DownsamplingAdvice ends the message for a table that cannot have all selected rows.
const DownsamplingAdvice = scan.PromQLAdvice

// Failure describes an error for a client.
type Failure struct {
	Status   int    // What the HTTP API would return.
	Type     string // The errorType of that response.
	Message  string // Without the position, which the text of a syntax error includes.
	Position int    // Byte offset in the statement, or -1.
}

// Explain classifies an error of the engine.
func Explain(err error) Failure {
	code, f := classify(err)
	f.Status = code
	if s, ok := errors.AsType[*syntax.Error](err); ok {
		f.Message = s.Message
	}
	return f
}

// classify chooses the status and the type for err. It handles the errors that are specific to SQL, and leaves the rest
// to status.Of.
func classify(err error) (code int, f Failure) {
	f = Failure{Message: err.Error(), Position: -1}
	var s *syntax.Error
	var d *duck.Error
	code, _ = status.Of(err)
	switch {
	case code == http.StatusUnprocessableEntity, code == http.StatusRequestEntityTooLarge:
	case errors.Is(err, queries.ErrCancelled):
		code = status.Cancelled
	case timedOut(err):
		code = http.StatusGatewayTimeout
	case errors.Is(err, context.Canceled):
		f.Type = "canceled"
	case errors.Is(err, errReadOnly):
		code = http.StatusMethodNotAllowed
	case errors.Is(err, ErrForbidden):
		code, f.Type = http.StatusForbidden, "unavailable"
	case errors.As(err, &s):
		code, f.Position = http.StatusBadRequest, max(s.Position, -1)
	case errors.Is(err, series.ErrCorrupt):
		code = http.StatusInternalServerError
	case code == http.StatusServiceUnavailable:
	case errors.Is(err, worker.ErrDied):
		code = http.StatusUnprocessableEntity
	case errors.As(err, &d):
		code, f.Type = duckStatus(d.Class)
		f.Position = max(d.Position, -1)
	case code == http.StatusTooManyRequests && !errors.As(err, new(*limits.Error)): // Too many rows, bytes or files.
		code = http.StatusUnprocessableEntity
	}
	if f.Type == "" {
		f.Type = status.Type(code)
	}
	return code, f
}

// duckStatus tells a statement that cannot run from one that failed while it ran.
func duckStatus(c duck.Class) (int, string) {
	switch c {
	case duck.Parser, duck.Binder, duck.Catalog, duck.Parameter, duck.NotImplemented:
		return http.StatusBadRequest, "bad_data"
	case duck.Conversion, duck.OutOfRange, duck.InvalidInput, duck.OutOfMemory:
		return http.StatusUnprocessableEntity, "execution"
	case duck.Interrupt:
		return http.StatusGatewayTimeout, "timeout"
	default:
		return http.StatusInternalServerError, "internal"
	}
}
