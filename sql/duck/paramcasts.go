package duck

import (
	"context"
	"encoding/json"
	"slices"

	"herringbone/sql/syntax"
)

// In value <= $1::int, the comparison converts the result of the cast again. DuckDB 1.5 inferred no type for such a parameter, so
// clients were told that it is text, and programs pass strings for it. DuckDB 2.0 infers INTEGER, for which drivers such as asyncpg
// reject a string. This file finds those parameters: without its cast, each is inferred as a wider type.

// widening lists the types of paramTypes that convert implicitly, each to those after it.
var widening = [][]string{{"INTEGER", "BIGINT", "DECIMAL", "DOUBLE"}, {"DATE", "TIMESTAMP", "TIMESTAMPTZ"}}

// widerTypes returns the types to which DuckDB may convert a type implicitly.
func widerTypes(typ string) []string {
	for _, family := range widening {
		if at := slices.Index(family, typ); at >= 0 {
			return family[at+1:]
		}
	}
	return nil
}

// maxCastProbes bounds the work for a statement with many parameters, because each probe prepares it again.
const maxCastProbes = 32

// untypeWidened sets the types of such parameters to VARCHAR. One whose probe fails keeps its type.
func (i *Instance) untypeWidened(ctx context.Context, sql string, types map[string]string) {
	var names []string
	for name, typ := range types {
		if len(widerTypes(typ)) > 0 {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return
	}
	ast, err := i.AST(ctx, sql)
	if err != nil {
		return
	}
	slices.Sort(names)
	for _, name := range names[:min(len(names), maxCastProbes)] {
		if slices.Contains(widerTypes(types[name]), i.typeWithoutCast(ctx, ast, name)) {
			types[name] = "VARCHAR"
		}
	}
}

// typeWithoutCast returns the type that is inferred for a parameter once its casts are removed, or "" if it has none.
func (i *Instance) typeWithoutCast(ctx context.Context, ast []byte, name string) string {
	tree, err := decodeTree(ast)
	if err != nil || !removeCasts(tree, name) {
		return ""
	}
	changed, err := json.Marshal(tree)
	if err != nil {
		return ""
	}
	sql, err := i.SQL(ctx, changed)
	if err != nil {
		return ""
	}
	types, _ := i.inferredTypes(sql) // The statement may need the cast.
	return types[name]
}

// removeCasts replaces each cast of a parameter in a parse tree with the parameter, and reports whether there was one.
func removeCasts(v any, name string) (found bool) {
	switch v := v.(type) {
	case []any:
		for _, element := range v {
			found = removeCasts(element, name) || found
		}
	case map[string]any:
		n := syntax.Node(v)
		if operand := n.Node("child"); n.Str("class") == "CAST" && syntax.Fold(operand.Str("identifier")) == syntax.Fold(name) {
			n["class"], n["type"], n["identifier"] = operand["class"], operand["type"], operand["identifier"]
			delete(n, "child")
			delete(n, "cast_type")
			delete(n, "try_cast")
			return true
		}
		for _, child := range v {
			found = removeCasts(child, name) || found
		}
	}
	return found
}
