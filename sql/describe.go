package sql

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"herringbone/sql/duck"
	"herringbone/sql/syntax"
	"herringbone/sql/worker"
	"herringbone/storage/series"
)

// Description is what is known about a statement before it runs.
type Description struct {
	Schema *arrow.Schema
	params map[string]string
}

// ParamType returns the inferred type of a numbered parameter, or "" if it is unused. See duck.Instance.ParamTypes.
func (d *Description) ParamType(number int) string {
	name := strconv.Itoa(number)
	return cmp.Or(d.params[name], d.params[syntax.NamePrefix+name])
}

// Describe checks a statement and returns its parameters and columns without reading any samples. r.Params.Named must
// list every parameter. Their types are reported only if r.Examples is set.
func (e *Engine) Describe(ctx context.Context, tenant series.Tenant, r Request) (*Description, error) {
	r.description, r.ReadOnly = &Description{}, true
	a, err := e.Run(ctx, tenant, r)
	if err != nil {
		return nil, err
	}
	for a.Next() { // Closing earlier would end the worker.
	}
	r.description.Schema = a.Schema
	return r.description, a.Close()
}

// Example returns a parameter value of a type that Describe reports.
func Example(typ string) any {
	switch typ {
	case "BOOLEAN":
		return true
	case "INTEGER":
		return int32(1)
	case "BIGINT":
		return int64(1)
	case "DOUBLE":
		return 1.0
	case "TIMESTAMPTZ":
		return time.Unix(0, 0)
	case "BLOB":
		return []byte{}
	case "VARCHAR":
		return "1"
	}
	return nil
}

// describeOnly returns an answer that has the statement's columns and no rows.
func (q *query) describeOnly() (_ *Answer, err error) {
	if err := q.prepare(); err != nil {
		return nil, err
	}
	examples := duck.Params{Named: maps.Clone(q.request.Params.Named)}
	infer := q.request.Examples && len(examples.Named) > 0
	if infer {
		if q.request.description.params, err = q.session.ParamTypes(q.ctx, q.statement.Text); err != nil {
			return nil, q.shown(err)
		}
	}
	for name, value := range examples.Named {
		if infer && value == nil {
			examples.Named[name] = Example(q.request.description.params[name])
		}
	}
	if q.command.Explain {
		schema, empty := batch(nil)
		empty.Release()
		return &Answer{query: q, Schema: schema, Plan: true}, nil
	}
	if len(examples.Named) == 0 {
		return q.columnsOf(q.statement.Text)
	}
	// The types can depend on the parameters' values, which DuckDB binds only when it runs a statement. So it runs DESCRIBE.
	columns, err := q.columns(examples)
	if d, ok := errors.AsType[*duck.Error](err); ok && d.User() && infer {
		for name := range examples.Named { // An example may be invalid, for example as a unit of time.
			if _, text := examples.Named[name].(string); text {
				examples.Named[name] = nil
			}
		}
		if columns, err = q.columns(examples); errors.As(err, &d) && d.User() {
			d.Message += "\nIf the type of a parameter cannot be inferred, cast it, as in $1::double."
		}
	}
	if err != nil {
		return nil, q.shown(err)
	}
	return q.columnsOf("SELECT " + strings.Join(columns, ", "))
}

// columnsOf plans a text without parameters, and returns an answer that has its columns and no rows.
func (q *query) columnsOf(text string) (*Answer, error) {
	rows, err := q.session.Query(q.ctx, text, duck.Params{}, worker.QueryOptions{ColumnsOnly: true, Rename: q.columnName})
	if err != nil {
		return nil, q.shown(err)
	}
	return &Answer{query: q, rows: rows, Schema: rows.Schema()}, nil
}

// quotedInType matches the quoted parts of a type. The match for a field's name includes the space before the field's type.
var quotedInType = regexp.MustCompile(`(?:"[^"]*")+ ?|'[^']*'`)

// columns returns one expression per result column, with the column's name and type.
func (q *query) columns(params duck.Params) (list []string, err error) {
	prefix, suffix := "DESCRIBE ", ""
	text := q.statement.Text
	switch first := syntax.Tokens(text)[0]; syntax.Fold(text[first.Start:first.End]) {
	case "show", "describe", "desc", "summarize":
		prefix, suffix = "DESCRIBE FROM (", ")"
	}
	rows, err := q.session.Query(q.ctx, prefix+text+suffix, params, worker.QueryOptions{MaxBytes: duck.MaxMeta})
	if err != nil {
		if d, ok := errors.AsType[*duck.Error](err); ok {
			d.Position = max(d.Position-len(prefix), -1)
		}
		return nil, err
	}
	defer rows.Close()
	defer func() { // The worker is not trusted to send valid arrays.
		if p := recover(); p != nil {
			err = series.Errorf(series.ErrCorrupt, "corrupt description: %v", p)
		}
	}()
	for rows.Next() {
		names, types := rows.Batch().Column(0).(*array.String), rows.Batch().Column(1).(*array.String)
		for i := range names.Len() {
			typ := quotedInType.ReplaceAllStringFunc(types.Value(i), func(quoted string) string {
				if quoted == `"NULL"` { // The type of an untyped NULL, which a result has as INTEGER.
					return "INTEGER"
				}
				return quoted
			})
			list = append(list, fmt.Sprintf("CAST(NULL AS %s) AS %s", typ, syntax.QuoteName(names.Value(i))))
		}
	}
	return list, rows.Err()
}
