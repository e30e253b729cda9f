package pgwire

import (
	"math"
	"regexp"
	"slices"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/jackc/pgx/v5/pgtype"
)

// A numeric without a precision is computed as a DOUBLE, because DuckDB would round it to three places. Clients still
// receive a numeric: the types come from a description of the statement in which it stays a DECIMAL.

var numericWord = regexp.MustCompile(`(?i)\b(numeric|decimal|dec)\b`)

// numericFunction matches the functions that return a numeric in the PostgreSQL dialect. Percentiles of it are computed as a
// DOUBLE too.
var numericFunction = regexp.MustCompile(`(?i)\b(extract|round|trunc)\b`)

// decimalColumns returns the columns of that description, or nil if it does not differ.
func (c *conn) decimalColumns(s *statement) ([]column, error) {
	mentionsNumeric := numericWord.MatchString(s.text) || numericFunction.MatchString(s.text)
	if !mentionsNumeric && !slices.Contains(s.declared, pgtype.NumericOID) {
		return nil, nil
	}
	probe := &statement{source: s.source, declared: s.declared, params: s.params, keepNumeric: true}
	kept, _ := c.request(probe, nil, true) // The statement itself reports errors.
	if actual, _ := c.request(s, nil, true); kept.SQL == actual.SQL {
		return nil, nil
	}
	d, err := c.describeStatement(probe)
	if err != nil {
		if isStatementError(err) { // Some statements run although they cannot be described.
			return nil, nil
		}
		return nil, err
	}
	return columnsOf(d.Schema)
}

// numericColumns is columnsOf, with the types of decimalColumns.
func numericColumns(schema *arrow.Schema, decimal []column) ([]column, error) {
	columns, err := columnsOf(schema)
	if len(columns) == len(decimal) {
		for i, col := range decimal {
			if slices.Contains(numericOIDs, col.oid) {
				columns[i].oid = col.oid
			}
		}
	}
	return columns, err
}

var numericOIDs = []uint32{pgtype.NumericOID, pgtype.NumericArrayOID}

// withoutExponent changes the text encoder of a numeric column to write floats as decimals.
func withoutExponent(e encoder, arr arrow.Array) encoder {
	switch a := arr.(type) {
	case *array.Float64:
		e.value = func(dst []byte, i int) []byte {
			v := a.Value(i)
			if math.IsInf(v, 0) {
				return appendFloat(dst, v, nil, i)
			}
			return strconv.AppendFloat(dst, v, 'f', -1, 64)
		}
	case array.ListLike:
		if values, ok := a.ListValues().(*array.Float64); ok {
			e.value = arrayEncoder(a, withoutExponent(encoder{null: values.IsNull}, values), false)
		}
	}
	return e
}
