package pgwire

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"

	"herringbone/sql"
	"herringbone/sql/duck"
	"herringbone/storage/status"
)

// SQLSTATE codes.
const (
	successful            = "00000"
	warning               = "01000"
	protocolViolation     = "08P01"
	notSupported          = "0A000"
	dataException         = "22000"
	divisionByZero        = "22012"
	outOfRange            = "22003"
	invalidValue          = "22023"
	invalidText           = "22P02"
	readOnly              = "25006"
	noTransaction         = "25P01"
	failedTransaction     = "25P02"
	undefinedStatement    = "26000"
	invalidAuthorization  = "28000"
	invalidPassword       = "28P01"
	undefinedPortal       = "34000"
	insufficientPrivilege = "42501"
	syntaxError           = "42601"
	undefinedColumn       = "42703"
	undefinedObject       = "42704"
	undefinedFunction     = "42883"
	undefinedTable        = "42P01"
	duplicatePortal       = "42P03"
	duplicateStatement    = "42P05"
	invalidStatement      = "42000"
	outOfMemory           = "53200"
	tooManyConnections    = "53300"
	limitExceeded         = "53400"
	queryCancelled        = "57014"
	adminShutdown         = "57P01"
	unavailable           = "57P03"
	idleSession           = "57P05"
	fdwError              = "HV000"
	internalError         = "XX000"
)

// pgError is an error with its SQLSTATE.
type pgError struct {
	code, message string
	position      int // In characters, from 1. 0 if unknown.
	routine       string
	forbidden     bool // Only this statement is denied. The credentials are still valid.
}

func (e *pgError) Error() string { return e.message }

func errorf(code, format string, args ...any) error {
	return &pgError{code: code, message: fmt.Sprintf(format, args...)}
}

var (
	errShutdown   = errorf(adminShutdown, "terminating the connection because the node is stopping")
	errCancelled  = errorf(queryCancelled, "canceling statement due to user request")
	errTerminated = errorf(adminShutdown, "terminating the connection because of pg_terminate_backend")
	// Drivers prepare a statement again if the error names this routine.
	errStalePlan = &pgError{code: notSupported, message: "cached plan must not change result type", routine: "RevalidateCachedQuery"}
	errAborted   = errorf(failedTransaction, "current transaction is aborted, commands ignored until end of transaction block")
)

// classify gives an error its SQLSTATE.
func classify(err error) *pgError {
	if own, ok := errors.AsType[*pgError](err); ok {
		return own
	}
	f := sql.Explain(err)
	e := &pgError{code: sqlState(f, duck.ClassOf(err)), message: f.Message, forbidden: errors.Is(err, sql.ErrForbidden)}
	if e.code == dataException && strings.HasPrefix(f.Message, "division by zero") {
		e.code = divisionByZero
	}
	if f.Status == http.StatusGatewayTimeout {
		e.message = "canceling statement due to statement timeout (sql.timeout or SET statement_timeout)"
	}
	return e
}

func sqlState(f sql.Failure, class duck.Class) string {
	switch class {
	case duck.Conversion:
		return invalidText
	case duck.OutOfRange:
		return outOfRange
	case duck.InvalidInput:
		return dataException
	case duck.NotImplemented:
		return notSupported
	case duck.OutOfMemory:
		return outOfMemory
	}
	switch f.Status {
	case http.StatusBadRequest:
		return statementState(f.Message)
	case http.StatusUnauthorized:
		return invalidPassword
	case http.StatusForbidden:
		return insufficientPrivilege
	case http.StatusMethodNotAllowed:
		return readOnly
	case http.StatusUnprocessableEntity, http.StatusTooManyRequests, http.StatusRequestEntityTooLarge:
		return limitExceeded
	case status.Cancelled, http.StatusGatewayTimeout:
		return queryCancelled
	case http.StatusServiceUnavailable:
		return unavailable
	}
	return internalError
}

// statementState refines the class of invalid statements. DuckDB distinguishes these cases only in its messages.
func statementState(message string) string {
	has := func(s string) bool { return strings.Contains(message, s) }
	switch {
	case has("syntax error"), has("unterminated"):
		return syntaxError
	case strings.HasPrefix(message, "table "):
		return undefinedTable
	case has("Referenced column"), has("does not have a column"):
		return undefinedColumn
	case strings.HasPrefix(message, "function "), has("unknown function"), has("No function matches"):
		return undefinedFunction
	}
	return invalidStatement
}

func (e *pgError) response(severity string) *pgproto3.ErrorResponse {
	return &pgproto3.ErrorResponse{
		Severity: severity, SeverityUnlocalized: severity, Code: e.code, Message: cString(e.message), Position: int32(e.position), Routine: e.routine,
	}
}

// cString makes s safe for a field that ends at a NUL byte.
func cString(s string) string {
	return strings.ToValidUTF8(strings.ReplaceAll(s, "\x00", "\uFFFD"), "\uFFFD")
}
