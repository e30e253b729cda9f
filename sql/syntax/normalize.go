package syntax

import (
	"cmp"
	"slices"
)

// This file reduces the forms in which DuckDB's parser can report the same thing to one, before a tree is checked. It only
// changes forms that it recognises completely. Anything else reaches the checker as it came, and is refused there.

// normalize rewrites the nodes in a part of a parse tree, from the leaves up.
func normalize(v any) {
	switch v := v.(type) {
	case []any:
		for _, element := range v {
			normalize(element)
		}
	case object:
		for _, child := range v {
			normalize(child)
		}
		dropEmptyClauses(v)
		foldNot(v)
		showAsDescribe(v)
	}
}

// dropEmptyClauses removes the fields that DuckDB writes in spite of skip_empty.
func dropEmptyClauses(n Node) {
	if with, ok := n["cte_map"].(object); ok && len(with) == 0 {
		delete(n, "cte_map")
	}
	if excluded, ok := n["exclude_list"].([]any); ok && len(excluded) == 0 {
		delete(n, "exclude_list")
	}
}

// negations maps a test to the one that equals its NOT, also for NULL and NaN.
var negations = map[string]string{
	"COMPARE_EQUAL": "COMPARE_NOTEQUAL", "COMPARE_NOTEQUAL": "COMPARE_EQUAL",
	"COMPARE_LESSTHAN": "COMPARE_GREATERTHANOREQUALTO", "COMPARE_GREATERTHANOREQUALTO": "COMPARE_LESSTHAN",
	"COMPARE_GREATERTHAN": "COMPARE_LESSTHANOREQUALTO", "COMPARE_LESSTHANOREQUALTO": "COMPARE_GREATERTHAN",
	"COMPARE_DISTINCT_FROM": "COMPARE_NOT_DISTINCT_FROM", "COMPARE_NOT_DISTINCT_FROM": "COMPARE_DISTINCT_FROM",
	"COMPARE_IN": "COMPARE_NOT_IN",
}

// foldNot turns NOT (a < b) into a >= b, so that it prunes files like any other comparison.
func foldNot(n Node) {
	operands := n.Nodes("children")
	if n.Str("class") != "OPERATOR" || n.Str("type") != "OPERATOR_NOT" || len(operands) != 1 {
		return
	}
	test := operands[0]
	negated := negations[test.Str("type")]
	if negated == "" {
		return
	}
	delete(n, "children")
	for field, value := range test {
		if field != "alias" && field != "query_location" {
			n[field] = value
		}
	}
	n["type"] = negated
}

// showAsDescribe turns SHOW x into DESCRIBE x, which is what it means with the setting show_behavior = 'table'.
func showAsDescribe(n Node) {
	if n.Str("type") != "SHOW_REF" || n.Str("show_type") != "SHOW" {
		return
	}
	table := object{"type": "BASE_TABLE"}
	for _, field := range nameFields {
		if name, ok := n[field]; ok {
			table[field] = name
			delete(n, field)
		}
	}
	n["show_type"] = "DESCRIBE"
	if n["query"] == nil {
		star := object{"class": "STAR", "type": "STAR"}
		n["query"] = object{"type": "SELECT_NODE", "select_list": []any{star}, "from_table": table, "aggregate_handling": "STANDARD_HANDLING"}
	}
}

// nameFields are the parts of a table's name, in the order in which they are written.
var nameFields = []string{"catalog_name", "schema_name", "table_name"}

// tableKeywords are followed by a table's name for which the tree has no position.
var tableKeywords = []string{"describe", "desc", "show", "summarize", "table"}

// tableTokens returns the tokens at which the name of the table n starts. If the tree has no position for it, these are all
// places where that name, or any string, follows one of tableKeywords.
func (w words) tableTokens(n Node) (starts []int) {
	if n.Position() >= 0 {
		i := w.At(n.Position())
		if hasPrefixAlias := w.Is(i+1, ':'); hasPrefixAlias { // FROM alias: table
			i += 2
		}
		if w.isText(i) || i >= 0 && w.Name(i) == Fold(cmp.Or(n.Str("catalog_name"), n.Str("schema_name"), n.Str("table_name"))) {
			starts = append(starts, i)
		}
		return starts
	}
	for i := 1; i < len(w.Tokens); i++ {
		afterKeyword := w.Tokens[i-1].Kind == Word && !w.Is(i-2, '.') && slices.Contains(tableKeywords, w.Name(i-1))
		if afterKeyword && (w.spells(i, n) || w.isText(i)) {
			starts = append(starts, i)
		}
	}
	return starts
}

// spells reports whether the tokens from i on are the whole name of the table n.
func (w words) spells(i int, n Node) bool {
	for _, field := range nameFields {
		name := n.Str(field)
		if name == "" {
			continue
		}
		if w.Name(i) != Fold(name) || w.Is(i+1, '.') == (field == "table_name") {
			return false
		}
		i += 2
	}
	return true
}

func (w words) isText(i int) bool { return i >= 0 && i < len(w.Tokens) && w.Tokens[i].Kind == String }
