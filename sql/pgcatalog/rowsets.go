package pgcatalog

import (
	"fmt"
	"strings"
)

// This file compares a row with a list of rows or with a subquery. rows.go explains why DuckDB's result can differ.

// place describes where in a statement a comparison is.
type place struct {
	inFilter bool // NULL and false have the same effect.
	inWhere  bool // The row has no aggregate or window function, so it keeps its meaning inside a subquery.
}

// Up to these sizes, a list after IN becomes conditions joined by OR. The engine limits their number and their tokens.
const (
	maxAlternatives      = 1000
	maxAlternativeFields = 4000
)

// rowIn translates left IN (list), where list is rows or a subquery. It returns "" if PostgreSQL has no such comparison.
func (r *rewriter) rowIn(left row, list items, at place) string {
	if list.isQuery() {
		if list.selectsStruct(left) {
			return ""
		}
		return r.rowInQuery(left, list.String(), at)
	}
	elements := list.split(",")
	isLong := len(elements) > maxAlternatives || len(elements)*len(left) > maxAlternativeFields
	exceedsBudget := len(elements)*len(left.String()) > r.budget/2
	if isLong || exceedsBudget {
		return r.rowInValues(left, elements, at)
	}
	alternatives := make([]string, len(elements))
	for i, element := range elements {
		right, end := element.rowAt(0)
		if right != nil && end == len(element) {
			alternatives[i] = r.compare(left, "=", right)
		} else { // NULL, or an expression whose value is a struct.
			alternatives[i] = left.constructor() + " = (" + element.String() + ")"
		}
	}
	return strings.Join(alternatives, " OR ")
}

// selectsStruct reports whether a query that is compared with a row of several fields has only one column. That is valid
// only in DuckDB.
func (l items) selectsStruct(left row) bool {
	columns := l[:l.index("from")]
	expands := columns.index("*") < len(columns) || columns.mentions("columns") || columns.mentions("unnest")
	hasOneColumn := l.at(0).is("select") && len(columns.split(",")) == 1 && !expands
	return len(left) > 1 && hasOneColumn
}

// rowInValues translates IN with a long list. In a WHERE clause the list appears only once, so that it can be as long as
// the engine allows.
func (r *rewriter) rowInValues(left row, elements []items, at place) string {
	rows := make([]string, len(elements))
	for i, element := range elements {
		if element.at(0).is("row") {
			element = element[1:]
		}
		if element.at(0).is("null") {
			element = items{raw("(NULL" + strings.Repeat(", NULL", len(left)-1) + ")")}
		}
		rows[i] = element.String()
	}
	values := "VALUES " + strings.Join(rows, ",")
	if at.inFilter || !at.inWhere {
		return r.rowInQuery(left, values, at)
	}
	const list = "FROM __list"
	matches := existsRow(list, len(left), r.compare(left, "=", queryColumns(len(left))))
	return "(WITH __list AS (" + values + ") SELECT CASE WHEN " + matches + " THEN true ELSE " + r.withoutMatch(left, list) + " END)"
}

// rowInQuery translates left IN (query). DuckDB finds the same matches as PostgreSQL, which is enough for a filter. Without a
// match, it returns NULL if any field on either side is NULL, even if another field differs. Only that result is corrected.
func (r *rewriter) rowInQuery(left row, query string, at place) string {
	builtIn := left.String() + " IN (" + query + ")"
	switch {
	case at.inFilter:
		return builtIn
	case at.inWhere:
		return "coalesce(" + builtIn + ", " + r.withoutMatch(left, query) + ")"
	}
	return "coalesce(" + builtIn + ", " + anyRow(left, query, func(a, b row) string { return r.compare(a, "=", b) }) + ")"
}

// withoutMatch returns the result of left IN (query) if no row is equal: NULL if the comparison with some row is NULL, and
// otherwise false. That requires a NULL on one side, so each of the two searches joins only the rows that have one.
func (r *rewriter) withoutMatch(left row, query string) string {
	columns := queryColumns(len(left))
	search := func(side row) string {
		return existsRow(query, len(left), side.test("IS NULL", "OR")+" AND "+r.compare(left, "=", columns)+" IS NULL")
	}
	return "CASE WHEN " + search(left) + " OR " + search(columns) + " THEN NULL ELSE false END"
}

// anyRow returns the OR of the comparisons of left with each row of a query. It collects the rows in a list and compares
// them one by one. That is slower than a join, but left stays outside the subquery, so it can be count(*) or an alias.
func anyRow(left row, query string, compare func(a, b row) string) string {
	var a, b row
	for i := range left {
		a = append(a, fmt.Sprintf("__pair[1][%d]", i+1))
		b = append(b, fmt.Sprintf("__row[%d]", i+1))
	}
	rows := "(SELECT list(DISTINCT " + queryColumns(len(left)).constructor() + ") " + fromQuery(query, len(left)) + ")"
	comparisons := "list_transform(__pair[2], lambda __row: " + compare(a, b) + ")"
	return "list_transform([row(" + left.constructor() + ", " + rows + ")], lambda __pair: __pg_any(" + comparisons + "))[1]"
}

func (fields row) constructor() string { return "row" + fields.String() }

// queryColumns returns the names that fromQuery gives to the columns of a query.
func queryColumns(count int) (columns row) {
	for i := range count {
		columns = append(columns, fmt.Sprint("__field", i))
	}
	return columns
}

func fromQuery(query string, columns int) string {
	return "FROM (" + query + ") __rows" + queryColumns(columns).String()
}

func existsRow(query string, columns int, condition string) string {
	return "EXISTS (SELECT 1 " + fromQuery(query, columns) + " WHERE " + condition + ")"
}
