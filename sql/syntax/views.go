package syntax

import "slices"

// PreviewRows returns a number such that the statement's result is right if its only table has just that many of its newest
// rows, or more. ok is false if no such number is known.
func (s *Statement) PreviewRows() (rows int64, ok bool) {
	n := s.root.Node("node")
	switch {
	case n["where_clause"] != nil:
		return 0, false
	case s.Top != nil && s.Top.Desc:
		return s.Top.Rows, true
	case s.FirstRows != nil && modifier(n, "LIMIT_MODIFIER")["offset"] == nil: // Pages must be cut from the same rows.
		return s.FirstRows.Limit, true
	}
	return 0, false
}

// NoCreateView is the error message for a statement that CreatesView.
const NoCreateView = "CREATE VIEW is not supported; define a view from a PromQL expression in the tenant setting views, with herringbone tenant set"

// CreatesView reports whether a statement is CREATE VIEW, with any modifiers.
func CreatesView(text string) bool {
	allowed := []string{"create"}
	for t := range Scan(text) {
		word := Fold(text[t.Start:t.End])
		if !slices.Contains(allowed, word) {
			return false
		}
		if word == "view" {
			return true
		}
		allowed = []string{"or", "replace", "temp", "temporary", "recursive", "materialized", "view"}
	}
	return false
}
