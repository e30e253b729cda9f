package syntax

import (
	"slices"
	"strings"
)

// This file resolves the names that can mean an alias of their own SELECT: in WHERE, in HAVING and in later items of the select
// list. An alias yields to a column or a table in FROM, but hides the columns of outer queries. In HAVING it can also hide a
// column in FROM, depending on the form of GROUP BY, so such a name is not traced there.

// clauseKind is the part of a SELECT in which names are looked up.
type clauseKind int

const (
	elsewhere clauseKind = iota // No alias is traced.
	inWhere
	inHaving
)

// within returns the SELECT as one of its clauses sees it.
func (s *selection) within(clause clauseKind) *selection {
	return &selection{node: s.node, from: s.from, clause: clause}
}

// aliased returns the position of the item in the select list that n certainly refers to, or -1.
func (a *analysis) aliased(s *selection, n Node) int {
	names, items := n.Strs("column_names"), s.node.Nodes("select_list")
	if len(names) != 1 || keyword(n) != "" || !a.aliases[Fold(names[0])] {
		return -1
	}
	name := Fold(names[0])
	if !a.showsAliases(items) || !a.lacks(s.from, name) {
		return -1
	}
	hasName := func(item Node) bool { return Fold(nameOf(item)) == name }
	i := slices.IndexFunc(items, hasName)
	if i < 0 || items[i].Str("alias") == "" || slices.ContainsFunc(items[i+1:], hasName) {
		return -1
	}
	return i
}

// showsAliases reports whether a select list has no aliases other than those of its items. RENAME, COLUMNS and struct.* make more.
func (a *analysis) showsAliases(items []Node) bool {
	return a.spend(len(items)) && !slices.ContainsFunc(items, func(item Node) bool { return !isBareStar(item) && !a.isOneColumn(item) })
}

// selectAliases returns the aliases in the select list of a SELECT, in lower case. known is false if a star may make more.
func selectAliases(n Node) (aliases map[string]bool, known bool) {
	aliases, known = map[string]bool{}, true
	for _, item := range n.Nodes("select_list") {
		aliases[Fold(item.Str("alias"))] = true
		known = known && every(item, func(n Node) bool {
			return n.Str("class") != "STAR" || n["rename_list"] == nil && !n.Flag("columns") && item.Str("alias") == ""
		})
	}
	return aliases, known
}

func isBareStar(item Node) bool {
	for field := range item {
		if !slices.Contains([]string{"class", "type", "query_location"}, field) {
			return false
		}
	}
	return item.Str("class") == "STAR"
}

// lacks reports whether a FROM clause certainly has no column or table with a name.
func (a *analysis) lacks(from *fromItem, name string) bool {
	if from != nil && from.use != nil && from.use.ref.Str("type") == "EMPTY" {
		return true
	}
	mayBeGenerated := strings.HasPrefix(name, "unnamed_subquery") || functionColumns[name] != nil
	return !mayBeGenerated && len(a.named(from, name)) == 0 && a.unqualified(from, name) == nil
}

// usesAliasName reports whether an expression has a name that may also be an alias in the select list.
func (a *analysis) usesAliasName(s *selection, e Node) bool {
	items := s.node.Nodes("select_list")
	return !a.showsAliases(items) || !every(e, func(n Node) bool {
		for _, name := range n.Strs("column_names") {
			isAlias := func(item Node) bool { return Fold(item.Str("alias")) == Fold(name) }
			if !a.spend(len(items)) || slices.ContainsFunc(items, isAlias) {
				return false
			}
		}
		return true
	})
}

// aliasedTime returns the time operand that a name in WHERE or HAVING is an alias of, or nil.
func (a *analysis) aliasedTime(s *selection, n Node) *timeOperand {
	if s.clause == elsewhere {
		return nil
	}
	i := a.aliased(s, n)
	if i < 0 {
		return nil
	}
	item := s.node.Nodes("select_list")[i]
	if s.clause == inHaving && a.usesAliasName(s, item) {
		return nil
	}
	return a.timeOperand(s.within(elsewhere), item)
}

// columnIn is resolve for a name in a clause. In HAVING it traces only the keys of GROUP BY, because DuckDB looks for any other
// name in the outer queries. A column that is an item of the select list is a key: see passesGroups.
func (a *analysis) columnIn(s *selection, n Node) *column {
	c := a.resolve(s.from, n)
	if s.clause != inHaving || !c.traced() {
		return c
	}
	keys := slices.Concat(s.node.Nodes("group_expressions"), s.node.Nodes("select_list"))
	isKey := a.spend(len(keys)) && slices.ContainsFunc(keys, func(key Node) bool { return a.resolve(s.from, key) == c })
	if !isKey || a.usesAliasName(s, n) {
		return untraced
	}
	return c
}
