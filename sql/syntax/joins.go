package syntax

// Joins reports whether DuckDB may evaluate the statement with a join, as it does for subqueries in expressions and for INTERSECT
// and EXCEPT.
func (s *Statement) Joins() bool {
	return !every(s.root, func(n Node) bool {
		comparesRows := n.Str("setop_type") == "INTERSECT" || n.Str("setop_type") == "EXCEPT"
		return n.Str("type") != "JOIN" && n.Str("class") != "SUBQUERY" && !comparesRows
	})
}
