package syntax

import "slices"

// SeriesKeyColumn is the column that identifies a series. A table has it only if the statement asks for it.
const SeriesKeyColumn = "__series__"

// NeedsSeriesKey reports whether the statement refers to the column __series__ without defining that name itself. If it does
// define it, a new column could take precedence over its alias, or appear in its stars.
func (s *Statement) NeedsSeriesKey() bool {
	if !s.Mentions(SeriesKeyColumn) {
		return false
	}
	return every(s.root, func(n Node) bool { return !defines(n, SeriesKeyColumn) })
}

// defines reports whether n gives a name, in lower case, to a column or a table.
func defines(n Node, name string) bool {
	if isExpression := n.Str("class") != ""; isExpression && Fold(n.Str("alias")) == name {
		// Clients generate t.x AS x. An expression cannot refer to its own alias, so that x must come from elsewhere.
		return every(n, func(below Node) bool { return !refersTo(below, name) })
	}
	return containsFolded(definedNames(n), name) || containsFolded(n.Strs("unpivot_names"), name)
}

// refersTo reports whether n itself names a column: as an expression, in USING, or in the GROUP BY of a PIVOT.
func refersTo(n Node, column string) bool {
	if names := n.Strs("column_names"); len(names) > 0 {
		return Fold(names[len(names)-1]) == column
	}
	return containsFolded(n.Strs("using_columns"), column) || containsFolded(n.Strs("groups"), column)
}

func containsFolded(names []string, folded string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return Fold(name) == folded })
}
