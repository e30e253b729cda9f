package syntax

// checkModifierOrder refuses an ORDER BY, LIMIT or OFFSET that is added to a parenthesised query which has already sorted or cut
// its rows, as in (FROM m LIMIT 5) ORDER BY time.
//
// DuckDB 1.5 merged the two sets of clauses as PostgreSQL does, or rejected them. DuckDB 2.0 applies them one after the other, so
// such a statement would silently return other rows. The analysis of progressive evaluation also relies on there being one
// ORDER BY, which comes before the LIMIT.
func checkModifierOrder(n Node) error {
	var sorted, skipped, limited bool
	for _, m := range n.Nodes("modifiers") {
		sorts, skips, limits := m.Str("type") == "ORDER_MODIFIER", m["offset"] != nil, m["limit"] != nil
		sortsAgain := sorts && (sorted || skipped)
		skipsAgain := skips && skipped
		if limited || sortsAgain || skipsAgain {
			return ErrorAt(-1, "ORDER BY, LIMIT and OFFSET cannot be added to a parenthesised query that has its own: "+
				"move them inside the parentheses, or use a subquery such as SELECT * FROM (...) ORDER BY ... to apply them to its result")
		}
		sorted, skipped, limited = sorted || sorts, skipped || skips, limits
	}
	return nil
}
