package syntax

import (
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Limits on what Leakproof copies from a statement, which can repeat a long parameter many times.
const maxLeakproofConstants, maxLeakproofString = 1000, 1024

// maxLeakproofUses limits the different conditions on one table, because each use of the table evaluates all of them.
const maxLeakproofUses = 4

// Leakproof returns an SQL condition that every needed row of the table satisfies, or "" if it finds none. The condition
// only compares columns with constants and cannot fail, so it is safe to evaluate on rows that the caller may not see.
//
// resolve returns the expression and the SQL type of a column, or empty strings if the table has no such column.
func (t *Table) Leakproof(params Params, resolve func(column string) (expression, kind string)) string {
	l := leakproof{checker: &checker{params: params}, resolve: resolve}
	var uses []string
	for _, l.use = range t.uses {
		if l.use.frozen || l.use.renames() || l.use.from.node["sample"] != nil {
			return ""
		}
		uses = append(uses, l.condition(l.use.from.node.Node("where_clause")))
	}
	slices.Sort(uses)
	if uses = slices.Compact(uses); len(uses) > maxLeakproofUses {
		return ""
	}
	return joinKnown(" OR ", uses...)
}

// leakproof translates the WHERE clause of one use of a table. Its methods return "" for what they do not support.
type leakproof struct {
	*checker
	use       *use
	resolve   func(column string) (expression, kind string)
	constants int
}

// joinKnown joins parts in parentheses. It returns "" if any of them is unsupported.
func joinKnown(separator string, parts ...string) string {
	if len(parts) == 0 || slices.Contains(parts, "") {
		return ""
	}
	return "(" + strings.Join(parts, separator) + ")"
}

var comparisonOperators = map[string]string{
	"COMPARE_EQUAL": "=", "COMPARE_NOTEQUAL": "<>", "COMPARE_LESSTHAN": "<", "COMPARE_GREATERTHAN": ">",
	"COMPARE_LESSTHANOREQUALTO": "<=", "COMPARE_GREATERTHANOREQUALTO": ">=",
}

// condition returns a condition that n implies. An outer join replaces an omitted row with NULLs, so in a join the
// condition must reject those.
func (l *leakproof) condition(n Node) string {
	children := n.Nodes("children")
	var parts []string
	switch op := n.Str("type"); {
	case op == "CONJUNCTION_AND" || op == "CONJUNCTION_OR":
		for _, child := range children {
			if part := l.condition(child); part != "" || op == "CONJUNCTION_OR" {
				parts = append(parts, part)
			}
		}
		return joinKnown(" "+strings.TrimPrefix(op, "CONJUNCTION_")+" ", parts...)
	case comparisonOperators[op] != "":
		if column, kind := l.operand(n.Node("left")); column != "" {
			return joinKnown(" ", column, comparisonOperators[op], l.literal(n.Node("right"), kind))
		}
		column, kind := l.operand(n.Node("right"))
		return joinKnown(" ", l.literal(n.Node("left"), kind), comparisonOperators[op], column)
	case op == "COMPARE_BETWEEN":
		column, kind := l.operand(n.Node("input"))
		return joinKnown(" ", column, "BETWEEN", l.literal(n.Node("lower"), kind), "AND", l.literal(n.Node("upper"), kind))
	case op == "COMPARE_IN" && len(children) > 1:
		column, kind := l.operand(children[0])
		for _, child := range children[1:] {
			parts = append(parts, l.literal(child, kind))
		}
		return joinKnown(" IN ", column, joinKnown(", ", parts...))
	case len(children) == 1 && (op == "OPERATOR_IS_NOT_NULL" || op == "OPERATOR_IS_NULL" && l.use.alone()):
		column, _ := l.operand(children[0])
		return joinKnown(" ", column, strings.ReplaceAll(strings.TrimPrefix(op, "OPERATOR_"), "_", " "))
	case n.Str("function_name") == "~~" && len(children) == 2:
		// Only a prefix: the time that other patterns take can reveal the value.
		column, kind := l.operand(children[0])
		if kind == "VARCHAR" && !strings.ContainsAny(strings.TrimSuffix(stringOf(children[1], l.params), "%"), `%\`) {
			return joinKnown(" LIKE ", column, l.literal(children[1], kind))
		}
	}
	return ""
}

func (l *leakproof) operand(n Node) (expression, kind string) { return l.resolve(l.column(n, l.use)) }

// plainNumber matches strings whose cast to DOUBLE cannot fail.
var plainNumber = regexp.MustCompile(`^-?\d{1,20}(\.\d{1,20})?$`)

// literal returns a constant or parameter that can be compared with a column of the given type without a cast that could
// fail. Numbers keep their type, so that DuckDB rounds them as it does in the statement.
func (l *leakproof) literal(n Node, kind string) string {
	if l.constants++; l.constants > maxLeakproofConstants {
		return ""
	}
	if isString(n, l.params) {
		s := stringOf(n, l.params)
		if len(s) <= maxLeakproofString && (kind == "VARCHAR" && utf8.ValidString(s) && !strings.ContainsRune(s, 0) || kind == "DOUBLE" && plainNumber.MatchString(s)) {
			return QuoteText(s)
		}
		return ""
	}
	if i, ok := Int(n, l.params); ok && (kind == "DOUBLE" || kind == "BIGINT") {
		return fmt.Sprint(i)
	}
	if kind != "DOUBLE" {
		return ""
	}
	switch n.Str("class") {
	case "CAST":
		if n.Node("cast_type").Str("id") == "DOUBLE" {
			return joinKnown("::", joinKnown("", l.literal(n.Node("child"), kind)), kind)
		}
	case "PARAMETER":
		v, _ := l.params.Value(n.Str("identifier"))
		if f, ok := v.(float64); ok && !math.IsInf(f, 0) {
			return fmt.Sprintf("'%v'::DOUBLE", f)
		}
	case "CONSTANT":
		number, ok := n.Node("value")["value"].(json.Number)
		switch t := n.Node("value").Node("type"); {
		case ok && t.Str("id") == "DOUBLE":
			return fmt.Sprintf("'%s'::DOUBLE", number)
		case ok && t.Str("id") == "DECIMAL": // The tree has the digits without the decimal point.
			scale, _ := t.Node("type_info")["scale"].(json.Number)
			places, err := strconv.Atoi(scale.String())
			if exact, valid := new(big.Rat).SetString(fmt.Sprintf("%se-%d", number, places)); valid && err == nil {
				return fmt.Sprintf("'%s'::DECIMAL(18, %d)", exact.FloatString(places), places)
			}
		}
	}
	return ""
}
