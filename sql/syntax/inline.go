package syntax

import (
	"encoding/json"
	"maps"
	"slices"
)

// This file finds the constants behind scalar subqueries and the columns of subqueries, as in
//
//	WITH period AS (SELECT now() - INTERVAL 1 DAY AS since) FROM m WHERE time > (SELECT since FROM period)
//
// It puts their expressions in their places, in a copy that only the bounds use. The copy may call random(), so the caller must
// check what it depends on.

// maxInlined bounds the size of a copy, in nodes. Each WITH query in a chain could double it.
const maxInlined = 500

// constant returns an expression without columns and subqueries that equals e in every row of a SELECT, or nil.
func (a *analysis) constant(s *selection, e Node) Node { return a.constantAfter(s, e, 0) }

// constantAfter is constant for an expression that can use the aliases of a number of items at the start of the select list.
func (a *analysis) constantAfter(s *selection, e Node, earlier int) Node {
	if _, ok := closed(e); ok {
		return e
	}
	in := inliner{analysis: a, selection: s, earlier: earlier, left: maxInlined}
	copied := Node(in.copy(object(e)).(object))
	if _, ok := closed(copied); !ok || in.left < 0 {
		return nil
	}
	return copied
}

// inliner makes one copy. It has failed if left is negative.
type inliner struct {
	*analysis
	selection *selection
	earlier   int
	left      int
}

func (in *inliner) copy(v any) any {
	switch v := v.(type) {
	case string:
		in.charge(len(v) / 64)
	case []any:
		list := make([]any, 0, len(v))
		for i := 0; i < len(v) && in.left >= 0; i++ {
			list = append(list, in.copy(v[i]))
		}
		return list
	case object:
		n := object{}
		for field, child := range in.replaced(v) {
			if in.left >= 0 {
				n[field] = in.copy(child)
			}
		}
		return n
	}
	return v
}

func (in *inliner) charge(nodes int) {
	if in.left -= nodes; !in.spend(nodes) {
		in.left = -1
	}
}

// replaced returns the constant that a column or subquery stands for. Other nodes stay as they are.
func (in *inliner) replaced(n Node) Node {
	in.charge(1)
	var value Node
	isAlias := false // DuckDB puts the expression in the place of an alias, so a literal stays one.
	switch class := n.Str("class"); {
	case class == "COLUMN_REF" && keyword(n) == "":
		c := in.columnIn(in.selection, n)
		if item := in.earlierItem(n); item != nil {
			c, isAlias = item, item.use == nil
		}
		value = c.value
	case class == "SUBQUERY":
		value = in.scalar(n)
	default:
		return n
	}
	if value == nil {
		in.left = -1
		return nil
	}
	value = maps.Clone(value)
	delete(value, "alias")
	if isLiteral(value) && !isAlias {
		// A literal adapts to the type of what it meets, which a column does not. CASE gives it the type that the column has.
		one := constantNode("INTEGER", 1)
		value = ifInNode(one, []object{one}, value, constantNode("NULL", nil))
	}
	if n["alias"] != nil { // It names an argument.
		value["alias"] = n["alias"]
	}
	return value
}

func isLiteral(n Node) bool { return n.Str("class") == "CONSTANT" || n.Str("class") == "PARAMETER" }

// earlierItem returns the column of the item that a name is an alias of, or nil.
func (in *inliner) earlierItem(n Node) *column {
	if in.earlier == 0 {
		return nil
	}
	s := in.selection
	if i := in.aliased(s, n); 0 <= i && i < in.earlier && in.hasOneRow(s) {
		return in.itemColumn(s, i, s.node.Nodes("select_list")[i])
	}
	return nil
}

// scalar returns the constant that a subquery in an expression returns, or nil.
func (a *analysis) scalar(subquery Node) Node {
	s, item := a.onlyValue(subquery)
	if subquery.Str("subquery_type") != "SCALAR" || s == nil {
		return nil
	}
	return a.constant(s, item)
}

// onlyValue returns the SELECT of a subquery in an expression and its item, or nil unless it has one row and one item.
func (a *analysis) onlyValue(subquery Node) (s *selection, item Node) {
	s = a.selections[subquery.Node("subquery").Node("node").identity()]
	if s == nil || len(s.node.Nodes("select_list")) != 1 || !a.hasOneRow(s) {
		return nil, nil
	}
	return s, s.node.Nodes("select_list")[0]
}

// isOneRowOfValues reports whether a SELECT is VALUES with one row.
func (s *selection) isOneRowOfValues() bool {
	list, items := s.node.Node("from_table"), s.node.Nodes("select_list")
	rows, _ := list["values"].([]any)
	return len(rows) == 1 && list["sample"] == nil && len(items) == 1 && isBareStar(items[0]) && !grouped(s.node)
}

// hasOneRow reports whether a SELECT has no FROM, is one row of VALUES or reads one such SELECT, and does nothing that changes the
// number of rows. A subquery without rows would be NULL instead of its expression.
func (a *analysis) hasOneRow(s *selection) bool {
	for field := range s.node {
		if !slices.Contains([]string{"type", "cte_map", "select_list", "from_table", "aggregate_handling"}, field) {
			return false
		}
	}
	if s.isOneRowOfValues() {
		return true
	}
	spreads := slices.ContainsFunc(s.node.Nodes("select_list"), func(item Node) bool { return !isBareStar(item) && !a.isOneColumn(item) })
	if spreads || grouped(s.node) || s.from == nil || s.from.use == nil || s.from.use.frozen {
		return false
	}
	u := s.from.use
	return u.ref.Str("type") == "EMPTY" || u.query != nil && u.query.selection != nil && a.hasOneRow(u.query.selection)
}

// expressionKey identifies an expression for BoundsQuery across the analyses of a statement.
type expressionKey struct {
	written uintptr // The identity of the node that it is made of.
	tree    string  // Empty if it is that node. Otherwise it could depend on the columns that are known.
}

func keyOf(written, made Node) expressionKey {
	key := expressionKey{written: written.identity()}
	if made.identity() != key.written {
		tree, err := json.Marshal(made)
		if err != nil {
			panic("BUG: a tree that was decoded cannot be encoded: " + err.Error())
		}
		key.tree = string(tree)
	}
	return key
}
