package syntax

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"unicode/utf8"
)

// onlyTable is the one table that n reads, if it reads no other and does nothing
// that neither Top nor Last could bear; else a reason.
func (c *checker) onlyTable(n Node) (*use, string) {
	switch {
	case c.shows > 0:
		return nil, "it describes tables"
	case c.ctes > 0:
		return nil, "it has a WITH clause"
	case c.setops > 0:
		return nil, "it has a set operation"
	case c.subqueries > 0 || c.selects != 1 || n.Str("type") != "SELECT_NODE":
		return nil, "it has a subquery"
	case c.samples > 0 || n["sample"] != nil:
		return nil, "it uses sampling"
	case len(c.uses) != 1 || !c.uses[0].alone():
		return nil, "it does not read exactly one table"
	case c.uses[0].key.schema == "system", c.readsInformation:
		return nil, "it reads a system table"
	case c.uses[0].ref["column_name_alias"] != nil:
		return nil, "it renames the table's columns"
	case c.windows > 0 || n["qualify"] != nil:
		return nil, "it has a window function"
	case c.spreads > 0:
		return nil, "it expands one row into several"
	case n["having"] != nil:
		return nil, "it has a HAVING clause"
	}
	for _, m := range n.Nodes("modifiers") {
		switch m.Str("type") {
		case "DISTINCT_MODIFIER":
			return nil, "it uses DISTINCT"
		case "LEGACY_LIMIT_PERCENT_MODIFIER":
			return nil, "its LIMIT is a percentage"
		}
	}
	return c.uses[0], ""
}

func modifier(n Node, kind string) Node {
	for _, m := range n.Nodes("modifiers") {
		if m.Str("type") == kind {
			return m
		}
	}
	return nil
}

func grouped(n Node) bool {
	return n["group_expressions"] != nil || n["group_sets"] != nil || n.Str("aggregate_handling") == "FORCE_AGGREGATES"
}

func (c *checker) top(n Node, u *use) (*Top, string) {
	if c.aggregates > 0 || grouped(n) {
		return nil, "it aggregates"
	}
	order, limit := modifier(n, "ORDER_MODIFIER").Nodes("orders"), modifier(n, "LIMIT_MODIFIER")
	if limit.Node("limit") == nil {
		return nil, "it has no LIMIT"
	}
	if len(order) == 0 || !c.isTimeKey(n, order[0].Node("expression"), u) {
		return nil, "its first ORDER BY key is not time"
	}
	rows, ok := c.rowCount(limit.Node("limit"))
	skip := int64(0)
	if ok && limit.Node("offset") != nil {
		skip, ok = c.rowCount(limit.Node("offset"))
	}
	if !ok || rows < 0 || skip < 0 || rows > math.MaxInt64-skip {
		return nil, "its LIMIT or OFFSET is not a constant"
	}
	t := &Top{Desc: order[0].Str("type") == "DESCENDING", Rows: rows + skip, Limit: rows}
	t.Nearest = c.nearest(n.Node("where_clause"), u, t.Desc)
	return t, ""
}

// nearest reports whether where passes with a sample all nearer ones of its
// series.
func (c *checker) nearest(where Node, u *use, desc bool) bool {
	if where == nil {
		return true
	}
	// Which labels the table has is not known yet. Any other name is an alias or the whole row, which vary within a series.
	aliases, known := selectAliases(u.from.node)
	isLabel := func(column string) bool { return known && label(column) && !aliases[column] && column != u.alias }
	for _, n := range conjuncts(where) {
		if !moves(n) && c.rowWise(n, u, isLabel) {
			continue
		}
		op, e := n.Str("type"), n.Node("right")
		if !c.isTime(n.Node("left"), u) {
			op, e = flipped[op], n.Node("left")
			if !c.isTime(n.Node("right"), u) {
				return false
			}
		}
		far := op == "COMPARE_GREATERTHAN" || op == "COMPARE_GREATERTHANOREQUALTO"
		if !desc {
			far = op == "COMPARE_LESSTHAN" || op == "COMPARE_LESSTHANOREQUALTO"
		}
		if _, closed := closed(e); !far || !closed || !c.followsClock(e) {
			return false
		}
	}
	return true
}

// isTimeKey reports whether a key of ORDER BY is the table's column time. To
// DuckDB a number is a place in the select list, and a plain name is first an
// alias in that list, then a column. Of a star that renames or computes columns
// it is not known what it makes.
func (c *checker) isTimeKey(n, key Node, u *use) bool {
	items := n.Nodes("select_list")
	if place, ok := Int(key, nil); ok {
		if place < 1 || place > int64(len(items)) || slices.ContainsFunc(items[:place], isStar) {
			return false
		}
		return c.isTime(items[place-1], u)
	}
	names := key.Strs("column_names")
	if len(names) != 1 {
		return c.isTime(key, u)
	}
	found := false
	for _, item := range items {
		if isStar(item) && (item["replace_list"] != nil || item["rename_list"] != nil || item["columns"] != nil || item["expr"] != nil) {
			return false
		}
		if Fold(item.Str("alias")) == Fold(names[0]) {
			found = true
			if !c.isTime(item, u) {
				return false
			}
		}
	}
	return found || c.isTime(key, u)
}

func (c *checker) isTime(n Node, u *use) bool { return Fold(c.column(n, u)) == "time" }

// isStar reports whether n stands for columns whose number is not known here.
func isStar(n Node) bool {
	star := false
	every(n, func(n Node) bool {
		star = star || n.Str("class") == "STAR"
		return !star
	})
	return star
}

// rowWise reports whether n is computed of one row, of those of its columns that
// may be used. Lambdas are left out, as their arguments look like columns.
func (c *checker) rowWise(n Node, u *use, may func(column string) bool) bool {
	ok := true
	every(n, func(n Node) bool {
		switch n.Str("class") {
		case "COLUMN_REF":
			if keyword(n) != "" {
				break
			}
			column := Fold(c.column(n, u))
			ok = ok && column != "" && may(column)
		case "STAR", "WINDOW", "LAMBDA", "POSITIONAL_REFERENCE", "DEFAULT", "SUBQUERY":
			ok = false
		case "FUNCTION":
			ok = ok && !all().Aggregate[Fold(n.Str("function_name"))]
		case "OPERATOR":
			ok = ok && n.Str("type") != "GROUPING_FUNCTION"
		}
		return ok
	})
	return ok
}

// label reports whether a column, folded, is a label.
func label(column string) bool { return !slices.Contains(own, column) }

func aggregateIn(n Node) bool {
	found := false
	every(n, func(n Node) bool {
		found = found || n.Str("class") == "FUNCTION" && all().Aggregate[Fold(n.Str("function_name"))]
		return !found
	})
	return found
}

// latest are the aggregates that take a value at the greatest time, earliest at
// the least.
var (
	latest   = []string{"arg_max", "argmax", "max_by", "arg_max_null", "last"}
	earliest = []string{"arg_min", "argmin", "min_by", "arg_min_null", "first"}
)

func (c *checker) last(n Node, u *use) (*Last, string) {
	if modifier(n, "LIMIT_MODIFIER") != nil {
		return nil, "it has a LIMIT"
	}
	if where := n.Node("where_clause"); where != nil && !c.rowWise(where, u, func(column string) bool { return label(column) || column == "time" }) {
		return nil, "its WHERE clause filters on more than labels and time"
	}
	for _, o := range modifier(n, "ORDER_MODIFIER").Nodes("orders") {
		if aggregateIn(o) {
			return nil, "its ORDER BY contains an aggregate"
		}
	}
	l := &Last{Group: []string{}}
	if why := c.lastItems(n, u, l); why != "" {
		return nil, why
	}
	if why := c.lastGroups(n, u, l); why != "" {
		return nil, why
	}
	return l, ""
}

// lastItems reads the select list: aggregates of the right kind, all in one
// direction, and expressions of labels.
func (c *checker) lastItems(n Node, u *use, l *Last) string {
	for i, item := range n.Nodes("select_list") {
		desc, ok := c.atExtreme(item, u)
		switch {
		case !ok && c.rowWise(item, u, label):
			continue
		case !ok:
			return "it selects something other than labels, last, arg_max or max(time)"
		case len(l.Aggregates) > 0 && desc != l.Desc:
			return "it selects both first and last values"
		}
		l.Desc = desc
		l.Aggregates = append(l.Aggregates, i)
	}
	if len(l.Aggregates) == 0 {
		return "it selects no last or first value"
	}
	return ""
}

// atExtreme reports whether n is an aggregate that rows of other times than the
// greatest (desc) or least do not change.
func (c *checker) atExtreme(n Node, u *use) (desc, ok bool) {
	name, args := Fold(n.Str("function_name")), n.Nodes("children")
	if n.Str("class") != "FUNCTION" || n["filter"] != nil || n["distinct"] != nil || n.Node("order_bys")["orders"] != nil || hasNamedArgument(n) {
		return false, false
	}
	switch {
	case len(args) == 1 && (name == "max" || name == "min"):
		return name == "max", c.isTime(args[0], u)
	case len(args) == 2 && (slices.Contains(latest, name) || slices.Contains(earliest, name)):
		any := func(string) bool { return true }
		return slices.Contains(latest, name), c.isTime(args[1], u) && c.rowWise(args[0], u, any)
	default:
		return false, false
	}
}

// lastGroups reads GROUP BY: label columns, by name, alias or place.
func (c *checker) lastGroups(n Node, u *use, l *Last) string {
	const why = "its GROUP BY is not a list of labels"
	items := n.Nodes("select_list")
	if n.Str("aggregate_handling") == "FORCE_AGGREGATES" { // GROUP BY ALL
		for i, item := range items {
			if !slices.Contains(l.Aggregates, i) && !l.group(c.column(item, u)) {
				return why
			}
		}
		return ""
	}
	groups := n.Nodes("group_expressions")
	if sets, _ := n["group_sets"].([]any); len(sets) > 1 || len(sets) == 1 && !wholeSet(sets[0], len(groups)) || c.groupingWord() {
		return "it has several grouping sets"
	}
	for _, g := range groups {
		if place, ok := Int(g, nil); ok {
			if place < 1 || place > int64(len(items)) {
				return why
			}
			g = items[place-1]
		} else if names := g.Strs("column_names"); len(names) == 1 {
			hasAlias := func(item Node) bool { return Fold(item.Str("alias")) == Fold(names[0]) }
			if i := slices.IndexFunc(items, hasAlias); i >= 0 {
				if slices.ContainsFunc(items[i+1:], hasAlias) {
					return "its GROUP BY names an alias that is defined twice"
				}
				g = items[i]
				if Fold(c.column(g, u)) != Fold(names[0]) {
					l.Aliases = append(l.Aliases, names[0])
				}
			}
		}
		if !l.group(c.column(g, u)) {
			return why
		}
	}
	return ""
}

func (l *Last) group(column string) bool {
	if column == "" || !label(Fold(column)) {
		return false
	}
	if !slices.ContainsFunc(l.Group, func(g string) bool { return Fold(g) == Fold(column) }) {
		l.Group = append(l.Group, column)
	}
	return true
}

// groupingWord looks for ROLLUP, CUBE and GROUPING SETS in the text: a tree
// without empty lists does not show the grouping set that is empty.
func (c *checker) groupingWord() bool {
	for i, t := range c.words.Tokens {
		if t.Kind != Word {
			continue
		}
		switch c.words.Name(i) {
		case "rollup", "cube", "grouping":
			return true
		}
	}
	return false
}

func wholeSet(set any, n int) bool {
	list, _ := set.([]any)
	return len(list) == n
}

// table judges what stands in FROM.
func (c *checker) table(n Node, p place) error {
	kind := n.Str("type")
	s, ok := tables[kind]
	if !ok {
		return ErrorAt(n.Position(), "unknown kind of table %q", kind)
	}
	if p.sel == nil {
		return ErrorAt(n.Position(), "table reference outside a SELECT")
	}
	if p.depth++; p.depth > maxDepth {
		return ErrorAt(n.Position(), "the statement is nested too deeply")
	}
	what := fmt.Sprintf("a table of kind %s", kind)
	if n["sample"] != nil {
		p.frozen = true
		c.samples++
	}
	if kind == "JOIN" {
		return c.join(n, s, p)
	}
	u := p.sel.add(n, p)
	switch kind {
	case "BASE_TABLE":
		if err := c.base(u, p); err != nil {
			return err
		}
	case "TABLE_FUNCTION":
		return c.tableFunction(n, s, p)
	case "PIVOT":
		p.frozen, p.opaque = true, true
		p.sel.star = true
	case "SHOW_REF":
		if err := c.show(n); err != nil {
			return err
		}
	case "SUBQUERY":
		c.subqueries++
		p.defines = &derived{}
		u.read(p.defines)
	}
	return c.fields(n, what, s, tableFields, p)
}

// join decides which side may be read in part. A condition of WHERE on a table's
// column keeps only results with a row of the table that satisfies it: other
// rows can be left out from the start, for outer joins too, as a row of NULLs
// does not satisfy a comparison. Not so where one row's presence decides which
// other row is joined: the right side of ASOF, both sides of POSITIONAL. The
// right side of SEMI and ANTI cannot be named in WHERE at all.
func (c *checker) join(n Node, s shape, p place) error {
	left, right := p, p
	switch kind := n.Str("ref_type"); kind {
	case "REGULAR", "CROSS":
	case "NATURAL":
		p.sel.star = true
	case "ASOF":
		right.frozen = true
		left.frozen = left.frozen || n.Str("join_type") != "INNER" && n.Str("join_type") != "LEFT"
	case "POSITIONAL":
		left.frozen, right.frozen = true, true
		left.padded, right.padded = true, true
	default:
		return ErrorAt(n.Position(), "unknown kind of join %q", kind)
	}
	switch kind := n.Str("join_type"); kind {
	case "INNER":
	case "LEFT":
		right.padded = true
	case "RIGHT":
		left.padded = true
	case "FULL":
		left.padded, right.padded = true, true
	case "SEMI", "ANTI":
		right.frozen = true
	default:
		return ErrorAt(n.Position(), "unknown kind of join %q", kind)
	}
	for _, name := range n.Strs("using_columns") {
		c.names[Fold(name)] = true
	}
	if err := c.table(n.Node("left"), left); err != nil {
		return err
	}
	joined := &fromItem{join: n, left: p.sel.from, frozen: p.frozen}
	if err := c.table(n.Node("right"), right); err != nil {
		return err
	}
	if !p.opaque {
		joined.right = p.sel.from
		p.sel.from = joined
	}
	rest := maps.Clone(n)
	delete(rest, "left")
	delete(rest, "right")
	return c.fields(rest, "a join", s, tableFields, p)
}

func (c *checker) tableFunction(n Node, s shape, p place) error {
	f := n.Node("function")
	if f.Str("class") != "FUNCTION" {
		return ErrorAt(n.Position(), "unsupported table function syntax")
	}
	var err error
	if IsPromQL(Fold(f.Str("function_name"))) {
		err = c.promql(n, f)
	} else {
		if f.Position() < 0 { // DuckDB records the position on the table, not on its function.
			f["query_location"] = n["query_location"]
		}
		err = c.function(f, true)
	}
	if err != nil {
		return err
	}
	if err := c.fields(f, "a table function", expressions["FUNCTION"], expressionFields, p); err != nil {
		return err
	}
	rest := maps.Clone(n)
	delete(rest, "function")
	return c.fields(rest, "a table function", s, tableFields, p)
}

func (c *checker) show(n Node) error {
	c.shows++
	switch n.Str("show_type") {
	case "DESCRIBE", "SUMMARY":
		if n.Node("query") != nil && n.Str("table_name") == "" {
			return nil
		}
	case "SHOW_SPECIAL":
		if name := n.Str("table_name"); n.Node("query") == nil && (name == `"tables"` || name == "__show_tables_expanded") {
			c.showsTables++
			return nil
		}
	}
	return ErrorAt(n.Position(), "%s is not available; use SHOW TABLES, SHOW ALL TABLES, DESCRIBE or SUMMARIZE",
		strings.TrimSpace("SHOW "+strings.Trim(n.Str("table_name"), `"`)))
}

// query judges a query node. Names made by WITH are known to those after them
// and to the node itself.
func (c *checker) query(n Node, p place) error {
	s, ok := queries[n.Str("type")]
	if !ok {
		return ErrorAt(-1, "unknown kind of query %q", n.Str("type"))
	}
	defines := p.defines
	if defines != nil && defines.isUnion {
		defines = defines.addBranch()
	}
	p.defines, p.opaque = nil, false
	var err error
	if p.ctes, err = c.with(n, p); err != nil {
		return err
	}
	what := "a query"
	switch n.Str("type") {
	case "SELECT_NODE":
		if c.selects++; c.selects > maxSelects {
			return ErrorAt(-1, "the statement has more than %d SELECTs", maxSelects)
		}
		p.sel = &selection{node: n, defines: defines}
		c.selections[n.identity()] = p.sel
		if defines != nil {
			defines.selection = p.sel
		}
	case "SET_OPERATION_NODE":
		c.setops++
		p.sel = nil
		what = "a set operation"
		if defines != nil && concatenates(n) {
			defines.isUnion, p.defines = true, defines
		}
	case "RECURSIVE_CTE_NODE":
		return c.recursive(n, s, p)
	}
	p.frozen, p.padded = false, false
	return c.fields(n, what, s, queryFields, p)
}

// recursive: the right side sees the name that is being made, the left does not.
func (c *checker) recursive(n Node, s shape, p place) error {
	left, right := shape{}, shape{}
	for _, f := range s.fields {
		if f.name != "right" {
			left.fields = append(left.fields, f)
		}
	}
	right.fields = []field{{"right", query}}
	p.sel = nil
	all := maps.Clone(n)
	delete(all, "right")
	if err := c.fields(all, "a recursive query", left, queryFields, p); err != nil {
		return err
	}
	p.ctes = &cte{name: Fold(n.Str("cte_name")), outer: p.ctes}
	return c.fields(Node{"right": n["right"]}, "a recursive query", right, nil, p)
}

func (c *checker) with(n Node, p place) (*cte, error) {
	list := n.Node("cte_map").Nodes("map")
	p.sel = nil
	for _, entry := range list {
		c.ctes++
		value := entry.Node("value")
		if value == nil || len(entry) != 2 {
			return nil, ErrorAt(-1, "unsupported WITH syntax")
		}
		query, inside := &derived{aliases: value.Strs("aliases")}, p
		if value["key_targets"] == nil { // They could contain another query.
			inside.defines = query
		}
		if err := c.fields(value, "WITH", cteShape, nil, inside); err != nil {
			return nil, err
		}
		p.ctes = &cte{name: Fold(entry.Str("key")), query: query, outer: p.ctes}
	}
	for name := range n.Node("cte_map") {
		if name != "map" {
			return nil, ErrorAt(-1, "WITH with %q is not supported", name)
		}
	}
	return p.ctes, nil
}

// kind says what a field of the parse tree holds.
type kind int

const (
	leaf        kind = iota // Names, flags, numbers: nothing that could run.
	expr                    // An expression.
	exprs                   // A list of expressions.
	exprRows                // A list of lists of expressions.
	query                   // A query node.
	wrapped                 // {"node": a query node}.
	table                   // A table reference.
	typed                   // A type.
	constants               // {"value", "type", "is_null"}, one or a list.
	orders                  // A list of {type, null_order, expression}.
	ordered                 // {"type":"ORDER_MODIFIER", "orders"}.
	modifiers               // A list of modifiers of a query node.
	cases                   // A list of {when_expr, then_expr}.
	replacement             // A list of {key, value expression}.
	pivots                  // A list of columns of a PIVOT.
	sample                  // TABLESAMPLE, USING SAMPLE.
)

type field struct {
	name string
	kind kind
}

// shape is every field that a node may have, in the order they are judged, and
// the values that its field "type" may have; none given means any.
type shape struct {
	types  []string
	fields []field
}

// expressions are the classes of expressions. All may also have class, type,
// alias and query_location.
var expressions = map[string]shape{
	"BETWEEN":    {types: []string{"COMPARE_BETWEEN"}, fields: []field{{"input", expr}, {"lower", expr}, {"upper", expr}}},
	"CASE":       {types: []string{"CASE_EXPR"}, fields: []field{{"case_checks", cases}, {"else_expr", expr}}},
	"CAST":       {types: []string{"OPERATOR_CAST"}, fields: []field{{"child", expr}, {"cast_type", typed}, {"try_cast", leaf}}},
	"COLLATE":    {types: []string{"COLLATE"}, fields: []field{{"child", expr}, {"collation", leaf}}},
	"COLUMN_REF": {types: []string{"COLUMN_REF"}, fields: []field{{"column_names", leaf}}},
	"COMPARISON": {
		types: []string{"COMPARE_EQUAL", "COMPARE_NOTEQUAL", "COMPARE_LESSTHAN", "COMPARE_GREATERTHAN", "COMPARE_LESSTHANOREQUALTO",
			"COMPARE_GREATERTHANOREQUALTO", "COMPARE_DISTINCT_FROM", "COMPARE_NOT_DISTINCT_FROM"},
		fields: []field{{"left", expr}, {"right", expr}},
	},
	"CONJUNCTION": {types: []string{"CONJUNCTION_AND", "CONJUNCTION_OR"}, fields: []field{{"children", exprs}}},
	"CONSTANT":    {types: []string{"VALUE_CONSTANT"}, fields: []field{{"value", constants}}},
	"DEFAULT":     {types: []string{"VALUE_DEFAULT"}},
	"FUNCTION": {types: []string{"FUNCTION"}, fields: []field{
		{"function_name", leaf}, {"schema", leaf}, {"catalog", leaf}, {"children", exprs}, {"filter", expr}, {"order_bys", ordered},
		{"distinct", leaf}, {"is_operator", leaf},
	}},
	"LAMBDA": {types: []string{"LAMBDA"}, fields: []field{{"lhs", expr}, {"expr", expr}}},
	"OPERATOR": {
		types: []string{"OPERATOR_NOT", "OPERATOR_IS_NULL", "OPERATOR_IS_NOT_NULL", "OPERATOR_COALESCE", "OPERATOR_TRY", "OPERATOR_UNPACK",
			"COMPARE_IN", "COMPARE_NOT_IN", "GROUPING_FUNCTION", "ARRAY_CONSTRUCTOR", "ARRAY_EXTRACT", "ARRAY_SLICE", "STRUCT_EXTRACT"},
		fields: []field{{"children", exprs}},
	},
	"PARAMETER":            {types: []string{"VALUE_PARAMETER"}, fields: []field{{"identifier", leaf}}},
	"POSITIONAL_REFERENCE": {types: []string{"POSITIONAL_REFERENCE"}, fields: []field{{"index", leaf}}},
	"STAR": {types: []string{"STAR"}, fields: []field{
		{"relation_name", leaf}, {"exclude_list", leaf}, {"qualified_exclude_list", leaf}, {"rename_list", leaf}, {"columns", leaf},
		{"replace_list", replacement}, {"expr", expr},
	}},
	"SUBQUERY": {types: []string{"SUBQUERY"}, fields: []field{
		{"subquery_type", leaf}, {"comparison_type", leaf}, {"subquery", wrapped}, {"child", expr},
	}},
	"WINDOW": {
		types: []string{"WINDOW_AGGREGATE", "WINDOW_RANK", "WINDOW_RANK_DENSE", "WINDOW_NTILE", "WINDOW_PERCENT_RANK", "WINDOW_CUME_DIST",
			"WINDOW_ROW_NUMBER", "WINDOW_FIRST_VALUE", "WINDOW_LAST_VALUE", "WINDOW_LEAD", "WINDOW_LAG", "WINDOW_NTH_VALUE", "WINDOW_FILL"},
		fields: []field{
			{"function_name", leaf}, {"schema", leaf}, {"catalog", leaf}, {"children", exprs}, {"partitions", exprs}, {"orders", orders},
			{"start", leaf}, {"end", leaf}, {"start_expr", expr}, {"end_expr", expr}, {"offset_expr", expr}, {"default_expr", expr},
			{"ignore_nulls", leaf}, {"filter_expr", expr}, {"exclude_clause", leaf}, {"distinct", leaf}, {"arg_orders", orders},
		},
	},
}

var expressionFields = []field{{"class", leaf}, {"type", leaf}, {"alias", leaf}, {"query_location", leaf}}

// queries are the types of query nodes. cte_map is judged before, see query.
var queries = map[string]shape{
	"SELECT_NODE": {fields: []field{
		{"from_table", table}, {"select_list", exprs}, {"where_clause", expr}, {"group_expressions", exprs}, {"group_sets", leaf},
		{"aggregate_handling", leaf}, {"having", expr}, {"qualify", expr}, {"sample", sample},
	}},
	"SET_OPERATION_NODE": {fields: []field{{"setop_type", leaf}, {"setop_all", leaf}, {"left", query}, {"right", query}}},
	"RECURSIVE_CTE_NODE": {fields: []field{
		{"cte_name", leaf}, {"union_all", leaf}, {"left", query}, {"right", query}, {"aliases", leaf}, {"key_targets", exprs},
	}},
}

var queryFields = []field{{"type", leaf}, {"cte_map", leaf}, {"modifiers", modifiers}}

// tables are the types of what stands in FROM.
var tables = map[string]shape{
	"BASE_TABLE": {fields: []field{
		{"catalog_name", leaf}, {"schema_name", leaf}, {"table_name", leaf}, {"column_name_alias", leaf},
	}},
	"EMPTY":           {},
	"EXPRESSION_LIST": {fields: []field{{"values", exprRows}, {"column_name_alias", leaf}}},
	"JOIN": {fields: []field{
		{"join_type", leaf}, {"ref_type", leaf}, {"using_columns", leaf}, {"left", table}, {"right", table}, {"condition", expr},
	}},
	"PIVOT": {fields: []field{
		{"source", table}, {"aggregates", exprs}, {"unpivot_names", leaf}, {"pivots", pivots}, {"groups", leaf},
		{"column_name_alias", leaf}, {"include_nulls", leaf},
	}},
	"SHOW_REF":       {fields: []field{{"show_type", leaf}, {"table_name", leaf}, {"query", query}}},
	"SUBQUERY":       {fields: []field{{"subquery", wrapped}, {"column_name_alias", leaf}}},
	"TABLE_FUNCTION": {fields: []field{{"function", expr}, {"column_name_alias", leaf}, {"with_ordinality", leaf}}},
}

var tableFields = []field{{"type", leaf}, {"alias", leaf}, {"query_location", leaf}, {"sample", sample}}

// modifierShapes are what follows a query node.
var modifierShapes = map[string]shape{
	"ORDER_MODIFIER":                {fields: []field{{"orders", orders}}},
	"LIMIT_MODIFIER":                {fields: []field{{"limit", expr}, {"offset", expr}}},
	"LEGACY_LIMIT_PERCENT_MODIFIER": {fields: []field{{"limit", expr}, {"offset", expr}}},
	"DISTINCT_MODIFIER":             {fields: []field{{"distinct_on_targets", exprs}}},
}

var modifierFields = []field{{"type", leaf}}

// The parts that are no nodes of their own.
var (
	orderShape    = shape{fields: []field{{"type", leaf}, {"null_order", leaf}, {"expression", expr}}}
	caseShape     = shape{fields: []field{{"when_expr", expr}, {"then_expr", expr}}}
	replaceShape  = shape{fields: []field{{"key", leaf}, {"value", expr}}}
	wrappedShape  = shape{fields: []field{{"node", query}}}
	statementForm = shape{fields: []field{{"named_param_map", leaf}, {"node", query}}}
	pivotShape    = shape{fields: []field{{"pivot_expressions", exprs}, {"unpivot_names", leaf}, {"entries", pivots}, {"values", constants}, {"alias", leaf}}}
	cteShape      = shape{fields: []field{{"aliases", leaf}, {"query", wrapped}, {"materialized", leaf}, {"key_targets", exprs}}}
	sampleShape   = shape{fields: []field{{"sample_size", constants}, {"is_percentage", leaf}, {"method", leaf}, {"seed", leaf}, {"repeatable", leaf}}}
	constantShape = shape{fields: []field{{"type", typed}, {"is_null", leaf}, {"value", leaf}}}
)

// maxLength is the greatest length of a statement in bytes. Long ones are lists of values
// that a dashboard puts in.
const maxLength = 256 << 10

// maxTokens is the greatest number of words, values and signs of a statement: time and
// memory grow with them, not with the length.
const maxTokens = 64 << 10

// CheckSize rejects a statement that is too long or has too many tokens. Call it before anything that allocates per token.
func CheckSize(text string) error {
	if len(text) > maxLength {
		return ErrorAt(-1, "the statement is %d bytes long, exceeding the limit of %d", len(text), maxLength)
	}
	n := 0
	for range Scan(text) {
		n++
	}
	if n > maxTokens {
		return ErrorAt(-1, "the statement is too complex: it has %d tokens, exceeding the limit of %d", n, maxTokens)
	}
	return nil
}

// Command is a statement without the words that this package understands itself.
type Command struct {
	Explain, Analyze, Verbose bool
	// Delete: it is a DELETE, for ParseDelete, and Select is the query of the rows
	// to delete.
	Delete bool
	// Select is the rest: no EXPLAIN before it, and no semicolon, space or
	// comment after it. DuckDB takes a query that begins with FROM, so that of a
	// DELETE is the rest of it as it stands.
	Select string
	// Offset is where Select starts in the text, in bytes.
	Offset int
}

// Split takes EXPLAIN with its options and one final semicolon off a text. It
// does not look at the rest. Spaces beyond ASCII that are outside quotes become
// ASCII spaces of the same length, as DuckDB would shift positions over them.
func Split(text string) (Command, error) {
	if err := CheckSize(text); err != nil {
		return Command{}, err
	}
	if i := strings.IndexByte(text, 0); i >= 0 {
		return Command{}, ErrorAt(i, "the statement contains a NUL byte")
	}
	if !utf8.ValidString(text) {
		return Command{}, ErrorAt(-1, "the statement is not valid UTF-8")
	}
	w := wordsOf(text)
	if n := len(w.Tokens); n > 0 && w.Is(n-1, ';') {
		w.Tokens = w.Tokens[:n-1]
	}
	if err := w.rejectUnsupportedQuoting(); err != nil {
		return Command{}, err
	}
	var c Command
	next, err := c.explain(w)
	if err != nil {
		return Command{}, err
	}
	if next >= len(w.Tokens) {
		return Command{}, ErrorAt(len(text), "the statement is empty")
	}
	if CreatesView(text) {
		return Command{}, ErrorAt(-1, NoCreateView)
	}
	if w.Tokens[next].Kind == Word && w.Name(next) == "delete" {
		if next, err = c.deletes(w, next+1); err != nil {
			return Command{}, err
		}
	}
	c.Offset = w.Tokens[next].Start
	end := w.Tokens[len(w.Tokens)-1].End
	c.Select = asciiSpaces(text[:end], w.Tokens[next:])[c.Offset:]
	return c, nil
}

// deletes reads what follows DELETE and returns the token FROM. The words that
// only a DELETE or only a SELECT has are refused here: in the tree the first
// would be mistakes, and some of the second could not be seen.
func (c *Command) deletes(w words, next int) (int, error) {
	c.Delete = true
	if next >= len(w.Tokens) {
		return 0, ErrorAt(len(w.Text), "expected DELETE FROM table WHERE conditions")
	}
	if w.Tokens[next].Kind != Word || w.Name(next) != "from" {
		return 0, ErrorAt(w.Tokens[next].Start, "expected DELETE FROM table WHERE conditions")
	}
	for i := next + 1; i < len(w.Tokens); i++ {
		switch name := w.Name(i); name {
		case "select", "using", "returning":
			if w.Tokens[i].Kind == Word && !w.Is(i-1, '.') {
				return 0, ErrorAt(w.Tokens[i].Start, "DELETE does not support %s; expected DELETE FROM table WHERE conditions", strings.ToUpper(name))
			}
		}
	}
	return next, nil
}

// explain reads EXPLAIN and its options and returns the first token after them.
func (c *Command) explain(w words) (next int, err error) {
	if w.Name(0) != "explain" || w.Tokens[0].Kind != Word {
		return 0, nil
	}
	c.Explain = true
	next = 1
	if w.Is(next, '(') && explainOption(w.Name(next+1)) {
		return c.options(w, next+1)
	}
	for explainOption(w.Name(next)) {
		if err := c.set(w, next); err != nil {
			return 0, err
		}
		next++
	}
	return next, nil
}

// options reads "ANALYZE, VERBOSE)" from token i on.
func (c *Command) options(w words, i int) (next int, err error) {
	for {
		if err := c.set(w, i); err != nil {
			return 0, err
		}
		switch {
		case w.Is(i+1, ','):
			i += 2
		case w.Is(i+1, ')'):
			return i + 2, nil
		default:
			return 0, ErrorAt(w.Tokens[i].End, "EXPLAIN supports only the ANALYZE and VERBOSE options, without values")
		}
	}
}

func explainOption(name string) bool {
	return name == "analyze" || name == "analyse" || name == "verbose" || name == "format"
}

func (c *Command) set(w words, i int) error {
	switch w.Name(i) {
	case "analyze", "analyse":
		c.Analyze = true
	case "verbose":
		c.Verbose = true
	case "format":
		return ErrorAt(w.Tokens[i].Start, "EXPLAIN does not support FORMAT; the plan is always text")
	default:
		return ErrorAt(w.Tokens[min(i, len(w.Tokens)-1)].Start, "EXPLAIN supports only the ANALYZE and VERBOSE options")
	}
	return nil
}

func asciiSpaces(text string, tokens []Token) string {
	b := []byte(text)
	for i, t := range tokens[1:] {
		for j := tokens[i].End; j < t.Start; j++ {
			if b[j] >= utf8.RuneSelf {
				b[j] = ' '
			}
		}
	}
	return string(b)
}
