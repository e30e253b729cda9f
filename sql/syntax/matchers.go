package syntax

import (
	"slices"

	"github.com/prometheus/prometheus/model/labels"
)

// maxMatcherBytes bounds the regular expressions that the server compiles for a table. DuckDB applies the other conditions.
const maxMatcherBytes = 2 << 10

// OtherMatchers returns the conditions on labels that every needed row satisfies and Filter.Labels cannot express, such as
// LIKE, <> and IS NULL. They are named after columns. The caller must ignore those whose column is not a label of the table.
func (t *Table) OtherMatchers() (matchers []*labels.Matcher) {
	for _, condition := range t.Filter.others {
		if m, err := labels.NewMatcher(condition.Type, condition.Column, condition.Value); err == nil {
			matchers = append(matchers, m)
		}
	}
	return matchers
}

// labelValues reads column = 'x', 'x' = column and column IN ('x', …).
func (a *analysis) labelValues(s *selection, n Node) needs {
	var operands []Node // The column comes first.
	switch n.Str("type") {
	case "COMPARE_EQUAL":
		operands = []Node{n.Node("left"), n.Node("right")}
		if isString(withoutTextCast(operands[0]), a.params) {
			slices.Reverse(operands)
		}
	case "COMPARE_IN":
		operands = n.Nodes("children")
	}
	if len(operands) < 2 {
		return nil
	}
	col := a.columnIn(s, operands[0])
	if !col.isLabel() {
		return nil
	}
	c := unconstrained()
	for _, v := range operands[1:] {
		v = withoutTextCast(v)
		if !isString(v, a.params) {
			return nil
		}
		c.values = append(c.values, stringOf(v, a.params))
	}
	slices.Sort(c.values)
	c.values, c.rejectsNull = slices.Compact(c.values), true
	return needs{col: c}
}

// withoutTextCast returns the operand of a cast to VARCHAR, which does not change a string, and otherwise n. postgres_fdw
// writes every string as 'x'::text or $1::text.
func withoutTextCast(n Node) Node {
	to := n.Node("cast_type")
	if n.Str("class") == "CAST" && to.Str("id") == "VARCHAR" && to["type_info"] == nil { // A collation would be in type_info.
		return n.Node("child")
	}
	return n
}

// otherConditions uses the translation of DELETE, which is exact, and skips the conditions that it does not support.
func (a *analysis) otherConditions(s *selection, n Node) needs {
	not := false
	for n.Str("type") == "OPERATOR_NOT" && len(n.Nodes("children")) == 1 {
		n, not = n.Nodes("children")[0], !not
	}
	var col *column
	d := &deleter{checker: a.checker, out: &Deletion{}}
	d.columnOf = func(n Node) string {
		found := a.columnIn(s, n)
		if !found.isLabel() || col != nil && found != col {
			return ""
		}
		col = found
		return col.name
	}
	c := unconstrained()
	if set, ok := d.truth(n, not); ok {
		d.require(set)
		c.rejectsNull = set.but == slices.Contains(set.values, "")
	} else if d.pattern(n, not) == nil {
		c.rejectsNull = true
	} else {
		return nil
	}
	for _, condition := range d.out.Columns {
		c.others = append(c.others, ColumnCondition{Position: -1, Type: condition.Type, Value: condition.Value})
	}
	return needs{col: c}
}

// withinMatcherLimit returns as many of the conditions as maxMatcherBytes allows.
func withinMatcherLimit(conditions []ColumnCondition) (kept []ColumnCondition) {
	budget := maxMatcherBytes
	for _, c := range conditions {
		if size := max(len(c.Column)+len(c.Value), 1); size <= budget && !slices.Contains(kept, c) {
			kept, budget = append(kept, c), budget-size
		}
	}
	return kept
}
