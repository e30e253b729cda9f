package duck

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unsafe"

	"github.com/apache/arrow-go/v18/arrow"
	duckdb "github.com/duckdb/duckdb-go-bindings"
)

// Params are the values of a statement's parameters. Positional ones are for $1,
// $2 … and ?, in order; named ones for $name, whatever the case. A value is nil,
// bool, int32, int64, uint64, float64, string, []byte or time.Time (bound as TIMESTAMPTZ,
// microseconds).
type Params struct {
	Positional []any
	Named      map[string]any
}

// Bytes estimates the memory of the values.
func (p Params) Bytes() (bytes int64) {
	for _, v := range p.Positional {
		bytes += valueBytes(v)
	}
	for name, v := range p.Named {
		bytes += int64(len(name)) + valueBytes(v)
	}
	return bytes
}

func valueBytes(v any) int64 {
	bytes := int64(32)
	switch v := v.(type) {
	case string:
		bytes += int64(len(v))
	case []byte:
		bytes += int64(len(v))
	}
	return bytes
}

// prepare makes one statement ready to run. Nothing has run when it fails.
func (i *Instance) prepare(sql string, params Params) (duckdb.PreparedStatement, error) {
	st, err := i.prepareUnbound(sql)
	if err != nil {
		return st, err
	}
	if err := bind(st, params); err != nil {
		duckdb.DestroyPrepare(&st)
		return duckdb.PreparedStatement{}, err
	}
	return st, nil
}

func (i *Instance) prepareUnbound(sql string) (_ duckdb.PreparedStatement, err error) {
	var none, st duckdb.PreparedStatement
	if strings.ContainsRune(sql, 0) {
		return none, &Error{Class: Parser, Message: "statement contains a NUL byte", Position: strings.IndexByte(sql, 0)}
	}
	var all duckdb.ExtractedStatements
	defer duckdb.DestroyExtracted(&all)
	n := duckdb.ExtractStatements(i.conn, sql, &all)
	if n != 1 {
		if text := duckdb.ExtractStatementsError(all); n == 0 && text != "" {
			return none, parse(text)
		}
		return none, &Error{Class: Parser, Message: fmt.Sprintf("expected exactly one statement, got %d", n), Position: -1}
	}
	state := duckdb.PrepareExtractedStatement(i.conn, all, 0, &st)
	defer func() {
		if err != nil {
			duckdb.DestroyPrepare(&st)
		}
	}()
	if state != duckdb.StateSuccess {
		return none, parse(duckdb.PrepareError(st))
	}
	return st, nil
}

// bind gives every parameter of st its value, and every value a parameter.
func bind(st duckdb.PreparedStatement, params Params) error {
	wanted, names := map[string]any{}, []string(nil)
	for n, v := range params.Positional {
		wanted[strconv.Itoa(n+1)] = v
	}
	for name, v := range params.Named {
		wanted[strings.ToLower(name)] = v
	}
	for n := duckdb.IdxT(1); n <= duckdb.NParams(st); n++ {
		name := strings.ToLower(duckdb.ParameterName(st, n))
		value, ok := wanted[name]
		if !ok {
			return parameterError("parameter $%s has no value", name)
		}
		if !bindValue(st, n, value) {
			return parameterError("parameter $%s: a value of type %T cannot be bound", name, value)
		}
		names = append(names, name)
	}
	for name := range wanted {
		if !slices.Contains(names, name) {
			return parameterError("the statement has no parameter $%s", name)
		}
	}
	return nil
}

func parameterError(format string, args ...any) *Error {
	return &Error{Class: Parameter, Message: fmt.Sprintf(format, args...), Position: -1}
}

func bindValue(st duckdb.PreparedStatement, n duckdb.IdxT, value any) bool {
	var state duckdb.State
	switch v := value.(type) {
	case nil:
		state = duckdb.BindNull(st, n)
	case bool:
		state = duckdb.BindBoolean(st, n, v)
	case int32:
		state = duckdb.BindInt32(st, n, v)
	case int64:
		state = duckdb.BindInt64(st, n, v)
	case uint64:
		state = duckdb.BindUInt64(st, n, v)
	case float64:
		state = duckdb.BindDouble(st, n, v)
	case string:
		state = duckdb.BindVarcharLength(st, n, v, duckdb.IdxT(len(v)))
	case []byte:
		state = duckdb.BindBlob(st, n, v)
	case time.Time:
		state = duckdb.BindTimestampTZ(st, n, duckdb.NewTimestamp(v.UnixMicro()))
	default:
		return false
	}
	return state == duckdb.StateSuccess
}

// Exec runs statements in order, until one fails; each text is exactly one
// statement. It is meant for our own statements (CREATE VIEW), not the user's.
func (i *Instance) Exec(ctx context.Context, statements ...string) error {
	defer i.watch(ctx)()
	return i.exec(statements)
}

func (i *Instance) exec(statements []string) error {
	for _, s := range statements {
		err := i.addMacros(s, false)
		if err == nil {
			err = i.run(s, Params{})
		}
		if err != nil {
			return fmt.Errorf("execute %.120q: %w", s, err)
		}
	}
	return nil
}

// runOwn executes a text that this package wrote, which needs no macros, no parameters and no check of the number of statements.
// It is cheaper than run, because DuckDB plans a prepared statement again when it executes it.
func (i *Instance) runOwn(sql string) error {
	var res duckdb.Result
	defer duckdb.DestroyResult(&res)
	if duckdb.Query(i.conn, sql, &res) != duckdb.StateSuccess {
		return fmt.Errorf("execute %.120q: %w", sql, parse(duckdb.ResultError(&res)))
	}
	return nil
}

// run executes one statement whose rows nobody wants.
func (i *Instance) run(sql string, params Params) error {
	st, err := i.prepare(sql, params)
	if err != nil {
		return err
	}
	defer duckdb.DestroyPrepare(&st)
	var res duckdb.Result
	defer duckdb.DestroyResult(&res)
	if duckdb.ExecutePrepared(st, &res) != duckdb.StateSuccess {
		return parse(duckdb.ResultError(&res))
	}
	return nil
}

// Result is the rows of a running query. DuckDB works ahead by at most its
// streaming buffer (about 1 MiB).
//
// Ownership: a batch is valid until the next Next or Close; Retain it to keep it.
type Result struct {
	stop    func()
	ctx     context.Context
	st      duckdb.PreparedStatement
	res     duckdb.Result
	options duckdb.ArrowOptions
	schema  *arrow.Schema
	batch   arrow.RecordBatch
	err     error
}

// Query runs exactly one statement; anything else is an error before anything has
// run. When ctx ends, DuckDB is interrupted and Next ends with an Interrupt error.
// The caller closes the result.
func (i *Instance) Query(ctx context.Context, sql string, params Params) (_ *Result, err error) {
	r := &Result{stop: i.watch(ctx), ctx: ctx}
	defer func() {
		if err != nil {
			r.Close()
		}
	}()
	if err := i.addMacros(sql, true); err != nil {
		return nil, err
	}
	if r.st, err = i.prepare(sql, params); err != nil {
		return nil, err
	}
	// Between two phases of a statement DuckDB forgets an interrupt, so ask.
	if ctx.Err() != nil {
		return nil, &Error{Class: Interrupt, Message: "interrupted", Position: -1}
	}
	if duckdb.ExecutePreparedStreaming(r.st, &r.res) != duckdb.StateSuccess {
		return nil, parse(duckdb.ResultError(&r.res))
	}
	r.options = duckdb.ResultGetArrowOptions(&r.res)
	r.schema, err = arrowSchema(r.options, resultColumns(&r.res))
	return r, err
}

// Columns returns the schema that Query would return, but only plans the statement. It must have no parameters, because their
// values can change the types.
func (i *Instance) Columns(ctx context.Context, sql string) (*arrow.Schema, error) {
	defer i.watch(ctx)()
	if err := i.addMacros(sql, true); err != nil {
		return nil, err
	}
	st, err := i.prepare(sql, Params{})
	if err != nil {
		return nil, err
	}
	defer duckdb.DestroyPrepare(&st)
	var options duckdb.ArrowOptions
	duckdb.ConnectionGetArrowOptions(i.conn, &options)
	defer duckdb.DestroyArrowOptions(&options)
	return arrowSchema(options, preparedColumns(st))
}

// Schema returns the columns, named and typed as DuckDB exports them.
func (r *Result) Schema() *arrow.Schema { return r.schema }

// Batch returns the rows that Next has fetched: one to 2,048.
func (r *Result) Batch() arrow.RecordBatch { return r.batch }

// Err returns why Next returned false: nil at the end of the rows.
func (r *Result) Err() error { return r.err }

// Next fetches the next batch.
func (r *Result) Next() bool {
	r.drop()
	if r.err != nil {
		return false
	}
	chunk := duckdb.FetchChunk(r.res)
	if chunk.Ptr == nil {
		if text := duckdb.ResultError(&r.res); text != "" {
			r.err = parse(text)
		}
		return false
	}
	defer duckdb.DestroyDataChunk(&chunk)
	if duckdb.DataChunkGetSize(chunk) == 0 {
		return false
	}
	r.batch, r.err = arrowBatch(r.options, r.schema, chunk)
	return r.err == nil
}

func (r *Result) drop() {
	if r.batch != nil {
		r.batch.Release()
		r.batch = nil
	}
}

// Close ends the query, finished or not. It may be called twice.
func (r *Result) Close() {
	r.drop()
	if r.stop == nil {
		return
	}
	if r.options.Ptr != nil {
		duckdb.DestroyArrowOptions(&r.options)
	}
	duckdb.DestroyResult(&r.res)
	duckdb.DestroyPrepare(&r.st)
	r.stop()
	r.stop = nil
}

// BatchBytes is the memory that the values of a batch take.
func BatchBytes(b arrow.RecordBatch) (n int64) {
	for _, c := range b.Columns() {
		n += int64(c.Data().SizeInBytes())
	}
	return n
}

// AST returns DuckDB's parse tree of sql as JSON: an object with "error" and
// "statements", or "error_message" and "position". Text that DuckDB can parse but
// not serialise (everything that is no SELECT) is such an error, too; err is
// only about running the call. Nulls, empty lists and default values are left out.
func (i *Instance) AST(ctx context.Context, sql string) ([]byte, error) {
	const call = "SELECT system.main.json_serialize_sql(?::VARCHAR, skip_null := true, skip_empty := true, skip_default := true)::VARCHAR"
	defer i.watch(ctx)()
	text, err := i.convert(&i.parseSQL, call, sql)
	return []byte(text), err
}

// convert runs a statement that makes one string of another. It keeps the statement in st, because preparing it takes about as
// long as running it.
func (i *Instance) convert(st *duckdb.PreparedStatement, sql, input string) (_ string, err error) {
	if st.Ptr == nil {
		if *st, err = i.prepareUnbound(sql); err != nil {
			return "", err
		}
	}
	defer duckdb.ClearBindings(*st)
	if err := bind(*st, Params{Positional: []any{input}}); err != nil {
		return "", err
	}
	return preparedText(*st)
}

// text runs a statement that gives one string.
func (i *Instance) text(sql string) (string, error) {
	st, err := i.prepare(sql, Params{})
	if err != nil {
		return "", err
	}
	defer duckdb.DestroyPrepare(&st)
	return preparedText(st)
}

// preparedText runs a prepared statement that gives one string. It returns "" for NULL.
func preparedText(st duckdb.PreparedStatement) (string, error) {
	var res duckdb.Result
	defer duckdb.DestroyResult(&res)
	if duckdb.ExecutePrepared(st, &res) != duckdb.StateSuccess {
		return "", parse(duckdb.ResultError(&res))
	}
	chunk := duckdb.FetchChunk(res)
	if chunk.Ptr == nil {
		return "", &Error{Class: internal, Message: "no row", Position: -1}
	}
	defer duckdb.DestroyDataChunk(&chunk)
	column := duckdb.DataChunkGetVector(chunk, 0)
	if valid := duckdb.VectorGetValidity(column); valid != nil && !duckdb.ValidityRowIsValid(valid, 0) {
		return "", nil
	}
	s := (*duckdb.StringT)(unsafe.Pointer(duckdb.VectorGetData(column)))
	return duckdb.StringTData(s), nil
}

// Class says what kind of error DuckDB gave.
type Class string

// The classes. Every type of DuckDB's that is not listed is Other.
const (
	Parser         Class = "parser"
	Binder         Class = "binder"
	Catalog        Class = "catalog"
	Conversion     Class = "conversion"
	OutOfRange     Class = "out_of_range"
	InvalidInput   Class = "invalid_input"
	Parameter      Class = "parameter" // Missing, surplus or of no type.
	NotImplemented Class = "not_implemented"
	OutOfMemory    Class = "out_of_memory"
	Interrupt      Class = "interrupt"
	permission     Class = "permission"
	IO             Class = "io"
	internal       Class = "internal" // Also fatal: the instance is of no more use.
	other          Class = "other"
)

// Error is an error of DuckDB.
type Error struct {
	Class    Class  `json:"class"`
	Message  string `json:"message"`
	Position int    `json:"position"` // Byte offset in the statement, -1 when unknown.
}

// Error implements error.
func (e *Error) Error() string { return e.Message }

// User says whether the statement is at fault, not the instance or the machine:
// the same statement would fail again on any instance, and this one still works.
func (e *Error) User() bool {
	switch e.Class {
	case OutOfMemory, Interrupt, IO, internal, permission, other:
		return false
	}
	return true
}

// ExceedsMemory reports whether DuckDB has reached its memory limit. It is for packages that do not link DuckDB.
func (e *Error) ExceedsMemory() bool { return e.Class == OutOfMemory }

// ClassOf returns the class of err's *Error, or "" if it wraps none.
func ClassOf(err error) Class {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Class
	}
	return ""
}

// report is an error as DuckDB writes it with errors_as_json.
type report struct {
	Type     string `json:"exception_type"`
	Message  string `json:"exception_message"`
	Position string `json:"position"`
}

// byType maps DuckDB's names to classes.
var byType = map[string]Class{
	"Parser":                 Parser,
	"Syntax":                 Parser,
	"Binder":                 Binder,
	"Expression":             Binder,
	"Catalog":                Catalog,
	"Conversion":             Conversion,
	"Mismatch Type":          Conversion,
	"Decimal":                Conversion,
	"Out of Range":           OutOfRange,
	"Divide by Zero":         OutOfRange,
	"Invalid Input":          InvalidInput,
	"Invalid type":           InvalidInput,
	"Constraint":             InvalidInput,
	"Sequence":               InvalidInput,
	"Dependency":             InvalidInput,
	"Parameter Not Resolved": Parameter,
	"Parameter Not Allowed":  Parameter,
	"Not implemented":        NotImplemented,
	"Out of Memory":          OutOfMemory,
	"INTERRUPT":              Interrupt,
	"Permission":             permission,
	"IO":                     IO,
	"INTERNAL":               internal,
	"FATAL":                  internal,
	"TransactionContext":     internal,
}

// parse makes an Error from DuckDB's text. Text from before errors_as_json was
// set, or from another source, is "Kind Error: message".
func parse(text string) *Error {
	var r report
	if strings.HasPrefix(text, "{") && json.Unmarshal([]byte(text), &r) == nil {
		return newError(r.Type, r.Message, r.Position)
	}
	kind, message, found := strings.Cut(text, " Error: ")
	if !found || strings.ContainsAny(kind, "\n:") {
		return newError("", text, "")
	}
	if strings.HasPrefix(message, "{") {
		return parse(message) // Errors of extracting statements come so.
	}
	return newError(kind, message, "")
}

func newError(kind, message, position string) *Error {
	e := &Error{Class: other, Message: message, Position: -1}
	if c, ok := byType[kind]; ok {
		e.Class = c
	}
	if p, err := strconv.Atoi(position); err == nil {
		e.Position = p
	}
	if outOfMemory(message) {
		e.Class = OutOfMemory
	}
	if match := outOfRangeError.FindStringSubmatch(message); match != nil {
		return &Error{Class: OutOfRange, Message: match[1], Position: -1}
	}
	if match := rejection.FindStringSubmatch(message); match != nil {
		return &Error{Class: InvalidInput, Message: match[1], Position: -1}
	}
	switch e.Class {
	case OutOfMemory:
		// The rest tells how to set temp_directory and memory_limit.
		e.Message, _, _ = strings.Cut(message, "\n")
	case internal:
		// The rest is DuckDB's stack.
		e.Message, _, _ = strings.Cut(message, "\n\nStack Trace")
	default:
		e.Message = advice.ReplaceAllString(message, "")
	}
	return e
}

// advice is what DuckDB recommends to people with a hand on its settings and
// extensions. Statements here may not change them.
var advice = regexp.MustCompile(`(?: |\n+)(?:Use "?|\* )SET \w+(?:=| TO )[^\n]*|(?s:\n\n(?:Possible solutions:|Please try installing ).*)`)

// outOfMemory knows the texts of allocations that the system refused, which have
// other types, or none.
func outOfMemory(message string) bool {
	for _, text := range []string{"Allocation failure", "std::bad_alloc", "bad allocation", "ArrowBuffer: failed to allocate", "failed to allocate data"} {
		if strings.Contains(message, text) {
			return true
		}
	}
	return false
}

// dataError takes ownership of an error value of the C interface.
func dataError(ed duckdb.ErrorData) error {
	defer duckdb.DestroyErrorData(&ed)
	if ed.Ptr == nil || !duckdb.ErrorDataHasError(ed) {
		return nil
	}
	return parse(duckdb.ErrorDataMessage(ed))
}
