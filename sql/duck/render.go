package duck

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"herringbone/sql/syntax"
)

// SQL is AST's inverse: the text of the one statement of a parse tree. Every query
// node of the tree needs its cte_map, even an empty one, which AST leaves out.
//
// The text is run without being checked again, so nothing in the tree may turn into other SQL. DuckDB quotes names and
// strings, except the names of parameters, which this function quotes for it.
func (i *Instance) SQL(ctx context.Context, ast []byte) (string, error) {
	defer i.watch(ctx)()
	tree, err := decodeTree(ast)
	if err != nil {
		return "", err
	}
	quoteParameters(tree)
	quoted, err := json.Marshal(tree)
	if err != nil {
		return "", fmt.Errorf("encode the parse tree: %w", err)
	}
	return i.convert(&i.printSQL, "SELECT system.main.json_deserialize_sql(?::VARCHAR::JSON)", string(quoted))
}

// decodeTree decodes a parse tree without rounding its numbers.
func decodeTree(ast []byte) (tree any, err error) {
	d := json.NewDecoder(bytes.NewReader(ast))
	d.UseNumber()
	if err := d.Decode(&tree); err != nil {
		return nil, fmt.Errorf("decode the parse tree: %w", err)
	}
	return tree, nil
}

// quoteParameters puts the name of each named parameter in quotes. DuckDB writes it after a $ as it is.
func quoteParameters(v any) {
	switch v := v.(type) {
	case []any:
		for _, element := range v {
			quoteParameters(element)
		}
	case map[string]any:
		n := syntax.Node(v)
		isNamed := strings.Trim(n.Str("identifier"), "0123456789") != ""
		if n.Str("class") == "PARAMETER" && isNamed {
			n["identifier"] = syntax.QuoteName(n.Str("identifier"))
		}
		for _, child := range v {
			quoteParameters(child)
		}
	}
}
