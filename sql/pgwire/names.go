package pgwire

import (
	"strings"

	"herringbone/sql/pgcatalog"
)

// DuckDB names a column without an alias after its expression, so correcting an expression or casting a parameter would
// rename it. Programs read columns by these names. The client therefore receives the names from a description of the
// statement without those changes.

// uncorrected marks the statement that is described for its column names.
type uncorrected struct {
	values []any // Of the parameters, which can change the translation. nil before they are bound.
}

// uncorrectedColumns returns the columns of that description, or nil if their names do not differ.
func (c *conn) uncorrectedColumns(s *statement, values []any) ([]column, error) {
	probe := &statement{source: s.source, params: s.params, uncorrected: &uncorrected{values: values}}
	original, originalErr := c.request(probe, nil, true)
	actual, actualErr := c.request(s, nil, true)
	translated := originalErr == nil && actualErr == nil // The statement itself reports errors.
	if !translated || pgcatalog.SameColumnNames(original.SQL, actual.SQL) {
		return nil, nil
	}
	d, err := c.describeStatement(probe)
	if err != nil {
		isDataError := strings.HasPrefix(classify(err, "").code, "22")
		if isStatementError(err) || isDataError { // The statement runs only with the corrections.
			return nil, nil
		}
		return nil, err
	}
	return columnsOf(d.Schema)
}

// renameColumns gives columns the names of uncorrectedColumns.
func renameColumns(columns, original []column) {
	if len(columns) != len(original) {
		return
	}
	for i := range columns {
		columns[i].renamed = original[i].name
	}
}
