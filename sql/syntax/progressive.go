package syntax

import (
	"maps"
	"slices"
)

// Stream says that a statement is ORDER BY time without a limit, and that each row of its result is made of one row of
// its only table. Its result is then the concatenation of its results for consecutive time ranges.
type Stream struct{ Desc bool }

func (c *checker) stream(n Node, u *use) *Stream {
	order := modifier(n, "ORDER_MODIFIER").Nodes("orders")
	if c.aggregates > 0 || grouped(n) || modifier(n, "LIMIT_MODIFIER") != nil || c.st.moves || len(order) == 0 || !c.isTimeKey(n, order[0].Node("expression"), u) {
		return nil
	}
	return &Stream{Desc: order[0].Str("type") == "DESCENDING"}
}

// FirstRows says that a statement has a LIMIT but no ORDER BY, and that each row of its result is made of one row of its
// only table. It is complete as soon as a part of the table gives Limit rows.
type FirstRows struct{ Limit int64 }

func (c *checker) firstRows(n Node) *FirstRows {
	limit := modifier(n, "LIMIT_MODIFIER")
	if c.aggregates > 0 || grouped(n) || limit.Node("limit") == nil {
		return nil
	}
	rows, constant := c.rowCount(limit.Node("limit"))
	if constant && limit.Node("offset") != nil {
		_, constant = c.rowCount(limit.Node("offset"))
	}
	if !constant || rows < 0 || modifier(n, "ORDER_MODIFIER") != nil {
		return nil
	}
	return &FirstRows{Limit: rows}
}

// CanStopEarly reports whether a part of the statement's only table may be enough to compute its result.
func (s *Statement) CanStopEarly() bool {
	return s.Top != nil || s.Last != nil || s.FirstRows != nil
}

// subquery returns the text in the innermost parentheses around the statement's only use of a table, or "".
// Its parameters are named by NameParams.
func (c *checker) subquery() string {
	if len(c.uses) != 1 || c.shows > 0 {
		return ""
	}
	depth := 0
	for i := c.words.At(c.uses[0].ref.Position()); i >= 0; i-- {
		if c.words.Is(i, ')') {
			depth++
		} else if c.words.Is(i, '(') {
			depth--
		}
		if depth >= 0 {
			continue
		}
		end := c.words.closing(i)
		if end < 0 {
			return ""
		}
		return NameParams(c.words.Text, c.words.Tokens[i].End, c.words.Tokens[end].Start)
	}
	return ""
}

// Repeatable reports whether rows that are enough to stop early in one run are also enough in a later run.
func (s *Statement) Repeatable() bool { return !s.moves || s.Top != nil && s.Top.Desc && s.Top.Nearest }

// clauses lists the ORDER BY, LIMIT and OFFSET clauses of the SELECT that has the statement's only use of a table.
func (c *checker) clauses() (list []string) {
	if len(c.uses) != 1 || c.uses[0].from == nil {
		return nil
	}
	for _, m := range c.uses[0].from.node.Nodes("modifiers") {
		list = append(append(list, m.Str("type")), slices.Sorted(maps.Keys(m))...)
	}
	return list
}

// SameClauses reports whether sub, which was parsed from s.Subquery, has all the clauses that apply to it in s.
// A clause that follows the parentheses, as in (… ORDER BY time) LIMIT 3, becomes part of the same SELECT. It cannot
// replace a clause inside them, so comparing which clauses exist is enough.
func (s *Statement) SameClauses(sub *Statement) bool { return slices.Equal(s.clauses, sub.clauses) }
