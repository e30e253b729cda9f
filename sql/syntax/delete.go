package syntax

import (
	"maps"
	"math"
	"regexp/syntax"
	"slices"
	"strings"

	"github.com/grafana/regexp"
	"github.com/prometheus/prometheus/model/labels"
)

// ParseDelete is Parse for a Command that is a DELETE: the Statement has a
// Deletion, and its Text selects the rows that are to go. It reads one table.
func ParseDelete(ast []byte, text string, params Params) (*Statement, error) {
	c, root, err := examine(ast, text, params)
	if err != nil {
		return nil, err
	}
	n := root.Node("node")
	if err := c.deleteForm(n, len(text)); err != nil {
		return nil, err
	}
	u := c.uses[0]
	u.opaque = true // A Filter would be wider than the conditions are.
	c.finish(root)
	d := &deleter{checker: c, use: u, out: &Deletion{MinT: math.MinInt64, MaxT: math.MaxInt64}}
	d.columnOf = func(n Node) string { return c.column(n, u) }
	c.st.Delete = d.out
	if err := d.condition(n.Node("where_clause"), false); err != nil {
		return nil, err
	}
	return c.st, nil
}

// deleteForm checks everything but the conditions.
func (c *checker) deleteForm(n Node, end int) error {
	const form = "expected DELETE FROM table WHERE conditions"
	if n.Str("type") != "SELECT_NODE" {
		return ErrorAt(-1, form)
	}
	for _, field := range slices.Sorted(maps.Keys(n)) {
		switch field {
		case "type", "select_list", "from_table", "where_clause", "aggregate_handling":
		default:
			return ErrorAt(-1, form+"; unsupported clause: %s", field)
		}
	}
	items := n.Nodes("select_list")
	// DuckDB adds a star that nobody wrote, which has only a class and a type.
	if len(items) != 1 || items[0].Str("class") != "STAR" || len(items[0]) != 2 || grouped(n) {
		return ErrorAt(-1, form)
	}
	if c.subqueries > 0 || c.ctes > 0 || c.selects != 1 || c.shows > 0 || c.readsInformation || len(c.uses) != 1 || !c.uses[0].alone() ||
		c.uses[0].ref["column_name_alias"] != nil || c.uses[0].ref["sample"] != nil {
		return ErrorAt(-1, form+"; joins, subqueries and other tables are not supported")
	}
	if n.Node("where_clause") == nil {
		return ErrorAt(end, "DELETE without WHERE would delete the whole table; add WHERE true if that is intended")
	}
	return nil
}

// opposites of tests and comparisons: one is true where the other is false, and
// both are null for the same rows.
var opposites = map[string]string{
	"COMPARE_EQUAL": "COMPARE_NOTEQUAL", "COMPARE_NOTEQUAL": "COMPARE_EQUAL",
	"COMPARE_LESSTHAN": "COMPARE_GREATERTHANOREQUALTO", "COMPARE_GREATERTHANOREQUALTO": "COMPARE_LESSTHAN",
	"COMPARE_GREATERTHAN": "COMPARE_LESSTHANOREQUALTO", "COMPARE_LESSTHANOREQUALTO": "COMPARE_GREATERTHAN",
	"CONJUNCTION_AND": "CONJUNCTION_OR", "CONJUNCTION_OR": "CONJUNCTION_AND",
}

// condition adds the condition n, or if not is set, NOT n.
func (d *deleter) condition(n Node, not bool) error {
	op := n.Str("type")
	if not {
		op = opposites[op]
	}
	if value, ok := booleanConstant(n); ok {
		d.out.Nothing = d.out.Nothing || d.null(n) || value == not
		return nil
	}
	switch {
	case n.Str("type") == "OPERATOR_NOT" && len(n.Nodes("children")) == 1:
		return d.condition(n.Nodes("children")[0], !not)
	case op == "CONJUNCTION_AND":
		for _, child := range n.Nodes("children") {
			if err := d.condition(child, not); err != nil {
				return err
			}
		}
		return nil
	case d.readsTime(n):
		return d.time(n, op)
	}
	if s, ok := d.truth(n, not); ok {
		d.require(s)
		return nil
	}
	return d.pattern(n, not)
}

// booleanConstant reads TRUE, FALSE and a NULL that stands alone.
func booleanConstant(n Node) (value, ok bool) {
	if n.Str("class") == "CAST" && n.Node("cast_type").Str("id") == "BOOLEAN" && n.Node("child").Str("class") == "CONSTANT" {
		text := n.Node("child").Node("value").Str("value")
		return text == "t", text == "t" || text == "f"
	}
	v := n.Node("value")
	return v.Flag("value"), n.Str("class") == "CONSTANT" && (v.Node("type").Str("id") == "BOOLEAN" || v.Flag("is_null"))
}

// readsTime reports whether n compares the column time, and records its spelling.
func (d *deleter) readsTime(n Node) bool {
	for _, field := range []string{"left", "right", "input"} {
		if d.isTime(n.Node(field), d.use) {
			d.out.TimeNames = append(d.out.TimeNames, d.column(n.Node(field), d.use))
			return true
		}
	}
	return false
}

// time adds a comparison of the column time.
func (d *deleter) time(n Node, op string) error {
	type side struct {
		op   string
		expr Node
	}
	var sides []side
	switch {
	case op == "COMPARE_BETWEEN" && d.isTime(n.Node("input"), d.use):
		sides = []side{{"COMPARE_GREATERTHANOREQUALTO", n.Node("lower")}, {"COMPARE_LESSTHANOREQUALTO", n.Node("upper")}}
	case flipped[op] != "" && d.isTime(n.Node("left"), d.use):
		sides = []side{{op, n.Node("right")}}
	case flipped[op] != "" && d.isTime(n.Node("right"), d.use):
		sides = []side{{flipped[op], n.Node("left")}}
	default:
		return ErrorAt(n.Position(), "unsupported time comparison in DELETE: use <, <=, =, >=, > or BETWEEN")
	}
	for _, s := range sides {
		keywords, ok := closed(s.expr)
		if !ok || !onlyClocks(s.expr) {
			return ErrorAt(n.Position(), "DELETE can compare time only with constants, parameters, now() and intervals")
		}
		refusal := callNode("error", textNode("DELETE cannot compare time with a value in nanoseconds; cast it to TIMESTAMPTZ"))
		v := &boundValue{expr: unlessNanoseconds(s.expr, refusal), keywords: keywords}
		d.st.values = append(d.st.values, v)
		if s.op != "COMPARE_EQUAL" {
			d.out.bounds = append(d.out.bounds, bound{s.op, v})
			continue
		}
		d.out.bounds = append(d.out.bounds, bound{"COMPARE_GREATERTHANOREQUALTO", v}, bound{"COMPARE_LESSTHANOREQUALTO", v})
	}
	return nil
}

// pattern adds LIKE, regexp_matches and regexp_full_match, or if not is set,
// their opposites. They are NULL for a label that the series does not have.
func (d *deleter) pattern(n Node, not bool) error {
	args := n.Nodes("children")
	if n.Str("class") != "FUNCTION" || len(args) != 2 || n["filter"] != nil || hasNamedArgument(n) {
		return ErrorAt(n.Position(), deletable)
	}
	s, ok := d.label(args[0])
	args[1] = withoutTextCast(args[1])
	text := stringOf(args[1], d.params)
	if !ok || !d.null(args[1]) && !isString(args[1], d.params) {
		return ErrorAt(n.Position(), deletable)
	}
	switch Fold(n.Str("function_name")) {
	case "!~~":
		not, text = !not, like(text)
	case "~~":
		text = like(text)
	case "regexp_full_match":
		ok = plainRegexp(text)
		text = "(?-s:" + text + ")"
	case "regexp_matches":
		ok = plainRegexp(text)
		text = ".*(?-s:" + text + ").*" // A matcher's own dot matches line ends.
	default:
		return ErrorAt(n.Position(), deletable)
	}
	switch {
	case d.null(args[1]):
		d.out.Nothing, text = true, ""
	case !ok:
		return ErrorAt(n.Position(), "regular expressions in DELETE cannot use (?i), (?m), \\p, \\b or named groups")
	}
	kind := labels.MatchRegexp
	if not {
		kind = labels.MatchNotRegexp
	}
	d.out.Columns = append(d.out.Columns, ColumnCondition{s.column, s.at, kind, text}, ColumnCondition{s.column, s.at, labels.MatchNotEqual, ""})
	return nil
}

// like turns a pattern of LIKE into a matcher's regular expression.
func like(pattern string) string {
	var b strings.Builder
	for _, r := range pattern {
		switch r {
		case '%':
			b.WriteString(".*")
		case '_':
			b.WriteByte('.')
		default:
			b.WriteString(regexp.QuoteMeta(string(r)))
		}
	}
	return b.String()
}

// plainRegexp reports whether DuckDB and Prometheus, whose engines are relatives,
// are known to match text alike. Tables of Unicode may be of different age.
func plainRegexp(text string) bool {
	if strings.Contains(text, `\p`) || strings.Contains(text, `\P`) {
		return false
	}
	re, err := syntax.Parse(text, syntax.Perl)
	return err == nil && plain(re)
}

func plain(re *syntax.Regexp) bool {
	switch re.Op {
	case syntax.OpLiteral, syntax.OpCharClass:
		if re.Flags&syntax.FoldCase != 0 {
			return false
		}
	case syntax.OpEmptyMatch, syntax.OpAnyCharNotNL, syntax.OpAnyChar, syntax.OpBeginText, syntax.OpEndText, syntax.OpStar,
		syntax.OpPlus, syntax.OpQuest, syntax.OpRepeat, syntax.OpConcat, syntax.OpAlternate:
	case syntax.OpCapture:
		if re.Name != "" {
			return false
		}
	default:
		return false
	}
	for _, sub := range re.Sub {
		if !plain(sub) {
			return false
		}
	}
	return true
}
