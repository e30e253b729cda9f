package syntax

import (
	"slices"

	"github.com/prometheus/prometheus/model/labels"
)

// maxMatcherBytes bounds the regular expressions that the server compiles for a table. DuckDB applies the other conditions.
const maxMatcherBytes = 2 << 10

// OtherMatchers returns the conditions on labels that every needed row satisfies and Filter.Labels cannot express, such as
// LIKE, <> and IS NULL. They are named after columns. The caller must ignore those whose column is not a label of the table.
func (t *Table) OtherMatchers(params Params) (matchers []*labels.Matcher) {
	c := &checker{params: params}
	var common []ColumnCondition
	for i, u := range t.uses {
		if own := c.otherConditions(u); i == 0 {
			common = own
		} else {
			common = slices.DeleteFunc(common, func(condition ColumnCondition) bool { return !slices.Contains(own, condition) })
		}
	}
	for _, condition := range common {
		if m, err := labels.NewMatcher(condition.Type, condition.Column, condition.Value); err == nil {
			matchers = append(matchers, m)
		}
	}
	return matchers
}

// otherConditions uses the translation of DELETE, which is exact, and skips the conditions that it does not support.
func (c *checker) otherConditions(u *use) (all []ColumnCondition) {
	budget := maxMatcherBytes
	where := u.from.node.Node("where_clause")
	if u.frozen || where == nil || u.from.node["sample"] != nil {
		return nil
	}
	for _, n := range conjuncts(where) {
		if _, ok := c.labelTest(n, u); ok {
			continue
		}
		not := false
		for n.Str("type") == "OPERATOR_NOT" && len(n.Nodes("children")) == 1 {
			n, not = n.Nodes("children")[0], !not
		}
		d := &deleter{checker: c, use: u, out: &Deletion{}}
		if s, ok := d.truth(n, not); ok {
			// In an outer join, leaving out a row produces NULLs, so the condition must reject those. Patterns always do.
			if u.alone() || s.but == slices.Contains(s.values, "") {
				d.require(s)
			}
		} else if d.pattern(n, not) != nil {
			continue
		}
		for _, condition := range d.out.Columns {
			if size := len(condition.Column) + len(condition.Value); size <= budget {
				condition.Position, budget = -1, budget-size
				all = append(all, condition)
			}
		}
	}
	return all
}
