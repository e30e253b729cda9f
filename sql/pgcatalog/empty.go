package pgcatalog

import (
	"cmp"
	"slices"
	"strings"

	"herringbone/sql/syntax"
)

// Questions about keys, indexes, policies and the like use the most exotic parts of PostgreSQL's dialect, and their
// answer is always empty. This file recognizes them, so that they need no translation.

var (
	afterFrom  = []string{"where", "group", "having", "window", "order", "limit", "offset"}
	afterTable = append([]string{"on", "using", "join", "left", "right", "full", "inner", "cross", "natural", "with", "union"}, afterFrom...)
	aggregates = []string{"count", "min", "max", "sum", "avg", "array_agg", "string_agg", "bool_and", "bool_or"}
)

// withoutEmpty replaces each query that cannot have rows, and reports whether l itself is one.
func withoutEmpty(l items) (_ items, empty bool) {
	emptyGroups := map[int]bool{}
	for i := range l {
		if l[i].is("(") {
			l[i].inner, emptyGroups[i] = withoutEmpty(l[i].inner)
		}
	}
	if !l.at(0).is("select") || l.index("except", "intersect", "right", "full") < len(l) {
		return l, false
	}
	for start := 0; start < len(l); {
		end := start + l[start:].index("union")
		if !hasNoRows(l[start:end], func(i int) bool { return emptyGroups[start+i] }) {
			return l, false
		}
		start = end + 1
	}
	var columns []string
	for _, c := range l[1:l.index("from")].split(",") {
		if c.at(len(c) - 1).is("*") {
			return l, true
		}
		columns = append(columns, "NULL AS "+syntax.QuoteName(columnName(c)))
	}
	return items{{text: "SELECT", name: "select", word: true}, raw(strings.Join(columns, ", ") + " WHERE false")}, true
}

// hasNoRows reports whether one SELECT has an inner join with an empty table and does not aggregate to one row.
func hasNoRows(l items, emptyGroup func(i int) bool) bool {
	from := l.index("from")
	if l.index("group") == len(l) && callsAggregate(l[:from]) {
		return false
	}
	for i := from + 1; i < len(l) && !l[i].is(afterFrom...); i++ {
		inner := l[i-1].is("from", ",") || l[i-1].is("join") && !l[i-2].is("left", "outer")
		if _, empty := emptyTables[l[i].name]; inner && (empty || emptyGroup(i)) {
			return true
		}
	}
	return false
}

func callsAggregate(l items) bool {
	for i, it := range l {
		if slices.Contains(aggregates, it.name) && l.at(i+1).is("(") || !it.inner.at(0).is("select") && callsAggregate(it.inner) {
			return true
		}
	}
	return false
}

// columnName returns the alias, column or function that names an item of a select list.
func columnName(c items) string {
	last := c.at(len(c) - 1)
	if last.is("(") {
		last = c.at(len(c) - 2)
	}
	return cmp.Or(last.identifier(), unnamed)
}
