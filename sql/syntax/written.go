package syntax

import (
	"cmp"
	"encoding/json"
	"slices"
)

// Written are the names of columns in a parse tree that may be of ref, as they are
// written. A name that the statement also defines as an alias counts only if the statement does not
// write it in another case too.
func Written(tree []byte, ref Table) []string {
	var root any
	if err := json.Unmarshal(tree, &root); err != nil {
		return nil // It was parsed before: this cannot be.
	}
	w := writtenNames{tables: map[string]string{}, made: map[string]bool{}, ctes: map[string]bool{}}
	w.visit(root)
	var own []string
	for _, names := range w.columns {
		name := names[len(names)-1]
		if len(names) > 1 {
			table, ok := w.tables[Fold(names[len(names)-2])]
			if ok && table != Fold(ref.Name) && !w.ctes[table] {
				continue
			}
		}
		own = append(own, name)
	}
	slices.Sort(own)
	own = slices.Compact(own)
	spellings := map[string]int{}
	for _, name := range own {
		spellings[Fold(name)]++
	}
	return slices.DeleteFunc(own, func(name string) bool { return w.made[name] && spellings[Fold(name)] > 1 })
}

// writtenNames are those in a parse tree.
type writtenNames struct {
	tables  map[string]string // Folded, by the name that they have in the statement.
	made    map[string]bool   // By AS and by lists of columns.
	ctes    map[string]bool   // Folded. Like a subquery, a CTE may pass on the columns of any table.
	columns [][]string        // With the names of their tables before them, if these are written.
}

func (w *writtenNames) visit(n any) {
	switch n := n.(type) {
	case []any:
		for _, v := range n {
			w.visit(v)
		}
	case map[string]any:
		before := len(w.columns)
		for field, v := range n {
			w.field(n, field, v)
		}
		// In max(Pod) AS Pod, the alias does not define the name that the expression uses.
		alias, _ := n["alias"].(string)
		if !slices.ContainsFunc(w.columns[before:], func(names []string) bool { return slices.Contains(names, alias) }) {
			w.made[alias] = true
		}
	}
}

func (w *writtenNames) field(n map[string]any, field string, v any) {
	switch field {
	case "column_names":
		w.columns = append(w.columns, stringsIn(v))
	case "using_columns", "exclude_list", "column": // The last in a star's EXCLUDE and RENAME.
		for _, name := range stringsIn(v) {
			w.columns = append(w.columns, []string{name})
		}
	case "key": // In cte_map.
		if name, ok := v.(string); ok {
			w.ctes[Fold(name)] = true
		}
		w.visit(v)
	case "aliases", "column_name_alias":
		for _, name := range stringsIn(v) {
			w.made[name] = true
		}
	case "table_name":
		name, _ := v.(string)
		alias, _ := n["alias"].(string)
		w.tables[Fold(cmp.Or(alias, name))] = Fold(name)
	default:
		w.visit(v)
	}
}

// stringsIn are the strings that v is or lists.
func stringsIn(v any) []string {
	switch v := v.(type) {
	case string:
		return []string{v}
	case []any:
		var out []string
		for _, e := range v {
			out = append(out, stringsIn(e)...)
		}
		return out
	default:
		return nil
	}
}
