package syntax

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

// This file finds the table column that a name refers to, through joins, subqueries and WITH queries. It follows a subset of
// DuckDB's rules, and gives up on everything else.

// fromItem is a FROM clause or a part of one: either a use, or a join of two items.
type fromItem struct {
	use *use

	join        Node
	left, right *fromItem
	frozen      bool // See use.frozen.
}

// contains reports whether a use is a part of the item.
func (a *analysis) contains(from *fromItem, u *use) bool {
	if from.use != nil || !a.spend(1) {
		return from.use == u
	}
	return a.contains(from.left, u) || a.contains(from.right, u)
}

// derived is a subquery in FROM, a WITH query, or a branch of their UNION ALL.
type derived struct {
	selection *selection // nil for a set operation or a recursive query.
	aliases   []string   // The column names after the name of a WITH query.
	readers   []*use

	isUnion  bool // See concatenates.
	branches []*derived
	union    *derived // Of a branch, which has no readers of its own.
}

// add makes the use of a table reference, and leaves it in s.from for the enclosing join to pick up.
func (s *selection) add(ref Node, p place) *use {
	renamed := ref["column_name_alias"] != nil
	u := &use{ref: ref, from: s, alias: Fold(cmp.Or(ref.Str("alias"), ref.Str("table_name"))), frozen: p.frozen, padded: p.padded, star: renamed}
	if !p.opaque { // The tables inside a PIVOT are not visible outside it.
		s.from = &fromItem{use: u}
	}
	return u
}

func (u *use) read(query *derived) {
	if query != nil {
		u.query, query.readers = query, append(query.readers, u)
	}
}

// renames reports whether the use has a list of column names, as in t(a, b).
func (u *use) renames() bool { return u.ref["column_name_alias"] != nil }

// columnNames returns the names that the use and its WITH query give to the first columns of a subquery.
func (u *use) columnNames() []string {
	aliases := u.ref.Strs("column_name_alias")
	return append(aliases, u.query.aliases[min(len(aliases), len(u.query.aliases)):]...)
}

// column is a column of a table, a column that a query computes, or a column of a use that passes one on unchanged. Within one
// analysis, equal columns are the same pointer. A lookup returns nil if there is certainly no such column, and otherwise untraced
// if it cannot tell which.
type column struct {
	use        *use    // nil for the own column of a table, a function or a query.
	source     *column // The table's column, or the column inside the subquery.
	name, kind string  // The name and SQL type in the table. Both are empty if it has a value or is rounded.
	number     int     // Orders columns by their first mention.

	branches []*column    // Of the own column of a UNION ALL, in place of source.
	value    Node         // An expression without columns, which it equals in every row.
	rounded  *timeOperand // It is computed from a time. The ranges of its constraints are those of that time.
}

var untraced = &column{}

func (c *column) traced() bool  { return c != nil && c != untraced }
func (c *column) isTime() bool  { return c.traced() && c.name == "time" }
func (c *column) isLabel() bool { return c.traced() && c.kind == "VARCHAR" }

// columnKey identifies a column of a use, a table or a query.
type columnKey struct {
	use   *use
	table *Table
	name  string

	query    *derived
	position int
}

// resolve returns the column of from that the expression n is. It never returns nil: a name that from does not have is an
// alias, or belongs to an outer query.
func (a *analysis) resolve(from *fromItem, n Node) *column {
	names := n.Strs("column_names")
	if n.Str("class") != "COLUMN_REF" || len(names) == 0 || len(names) > 3 {
		return untraced
	}
	name := Fold(names[len(names)-1])
	if len(names) == 1 {
		return cmp.Or(a.unqualified(from, name), untraced)
	}
	uses := a.named(from, Fold(names[len(names)-2]))
	if len(uses) != 1 || len(names) == 3 && !uses[0].inSchema(Fold(names[0])) {
		return untraced
	}
	return cmp.Or(a.columnOf(uses[0], name), untraced)
}

func (u *use) inSchema(schema string) bool {
	return u.table != nil && u.ref.Str("alias") == "" && cmp.Or(u.key.schema, "main") == schema
}

// hidesRight reports whether the columns of a join's right side are visible only in its condition.
func (f *fromItem) hidesRight() bool {
	return f.join.Str("join_type") == "SEMI" || f.join.Str("join_type") == "ANTI"
}

// named returns the visible uses that have an alias.
func (a *analysis) named(from *fromItem, alias string) []*use {
	switch {
	case from == nil || !a.spend(1):
		return nil
	case from.use != nil && from.use.alias == alias:
		return []*use{from.use}
	case from.use != nil:
		return nil
	case from.hidesRight():
		return a.named(from.left, alias)
	}
	return append(a.named(from.left, alias), a.named(from.right, alias)...)
}

// unqualified looks up a column name without a table name.
func (a *analysis) unqualified(from *fromItem, name string) *column {
	if from == nil || !a.spend(1) {
		return untraced
	}
	if from.use != nil {
		return a.columnOf(from.use, name)
	}
	left, right := a.unqualified(from.left, name), a.unqualified(from.right, name)
	inUsing := slices.ContainsFunc(from.join.Strs("using_columns"), is(name))
	takesLeftValue := from.join.Str("join_type") != "RIGHT" && from.join.Str("join_type") != "FULL"
	switch {
	case right == nil, inUsing && takesLeftValue:
		return left
	case left == nil && !from.hidesRight():
		return right
	}
	return untraced
}

// is returns a function that compares names with one in lower case.
func is(name string) func(string) bool {
	return func(other string) bool { return Fold(other) == name }
}

// columnOf looks up a column of one use.
func (a *analysis) columnOf(u *use, name string) *column {
	key := columnKey{use: u, name: name}
	if c, ok := a.columns[key]; ok {
		return c
	}
	c := untraced
	switch {
	case u.opaque:
	case u.table != nil && !u.renames():
		c = a.tableColumn(u.table, name)
	case u.ref.Str("type") == "TABLE_FUNCTION" && !a.mayNameDuplicate(u, name):
		c = u.functionColumn(name)
	case u.query != nil && u.query.selection != nil && !a.mayNameDuplicate(u, name):
		c = a.output(u, name)
	case u.query != nil && u.query.isUnion && !a.mayNameDuplicate(u, name):
		c = a.unionOutput(u, name)
	}
	if c.traced() && c.value != nil && (u.padded || u.frozen) { // It can be NULL instead.
		c = untraced
	}
	if c.traced() {
		c = &column{use: u, source: c, name: c.name, kind: c.kind, value: c.value, rounded: c.rounded, number: len(a.columns)}
	}
	a.columns[key] = c
	return c
}

func (a *analysis) tableColumn(t *Table, name string) *column {
	key := columnKey{table: t, name: name}
	if c, ok := a.columns[key]; ok {
		return c
	}
	kind, known := a.schema(t, name)
	switch {
	case !known, t.Schema == "system" && name != "table_name": // system.columns lists only the tables that are needed.
		return untraced
	case kind == "":
		return nil
	}
	a.columns[key] = &column{name: name, kind: kind, number: len(a.columns)}
	return a.columns[key]
}

// functionColumns are the columns of the table functions that always have the same ones.
var functionColumns = map[string][]string{
	PromQLPoints:      {"time", "value", "labels", "count", "sum"},
	PromQLBuckets:     {"time", "labels", "lower", "upper", "count"},
	PromQLSeries:      {"labels"},
	"generate_series": {"generate_series"},
	"range":           {"range"},
}

// functionColumn looks up a column of a table function. The time of a PromQL result is traced, so that a join can pass its
// constraint on to a table.
func (u *use) functionColumn(name string) *column {
	columns := functionColumns[Fold(u.ref.Node("function").Str("function_name"))]
	aliases := u.ref.Strs("column_name_alias")
	kept := columns[min(len(aliases), len(columns)):]
	switch {
	case columns == nil || u.ref.Str("with_ordinality") == "WITH_ORDINALITY" || name == u.alias || slices.ContainsFunc(aliases, is(name)):
		return untraced
	case !slices.Contains(kept, name):
		return nil
	case name == "time":
		return &column{name: name, kind: "TIMESTAMPTZ"}
	}
	return untraced
}

// mayNameDuplicate reports whether DuckDB may have generated a name. It renames the second x of a subquery to x_1.
func (a *analysis) mayNameDuplicate(u *use, name string) bool {
	stem, numbered := strings.CutSuffix(strings.TrimRight(name, "0123456789"), "_")
	return numbered && (!a.spend(len(name)) || a.columnOf(u, stem) != nil)
}

// output returns the column inside the subquery that u reads under a name. The first item with that name counts.
func (a *analysis) output(u *use, name string) *column {
	s, aliases := u.query.selection, u.columnNames()
	items := s.node.Nodes("select_list")
	if !a.spend(len(items)) {
		return untraced
	}
	if s.node.Node("from_table").Str("type") == "EXPRESSION_LIST" {
		return a.valuesColumn(s, aliases, name)
	}
	if len(aliases) > 0 && len(items) == 1 && isBareStar(items[0]) {
		return s.returned(a.renamedValue(s.from, aliases, name))
	}
	for i, item := range items {
		if item.Str("class") == "STAR" && i >= len(aliases) {
			if c := a.fromStar(s.from, item, name); c != nil {
				return s.returned(c)
			}
			continue
		}
		itemName := nameOf(item)
		if i < len(aliases) {
			itemName = aliases[i]
		}
		if itemName == "" && mayBeNamed(item, name) || !a.isOneColumn(item) {
			return untraced // DuckDB chooses the names.
		}
		if Fold(itemName) == name {
			return s.returned(a.itemColumn(s, i, item))
		}
	}
	return nil
}

// nameOf returns the name of an item of a select list, or "" if DuckDB chooses it.
func nameOf(item Node) string {
	if names := item.Strs("column_names"); item.Str("alias") == "" && len(names) > 0 {
		return names[len(names)-1]
	}
	return item.Str("alias")
}

// returned is a column of the select list as the readers of s see it. A grouping set can replace a constant with NULL.
func (s *selection) returned(c *column) *column {
	if c.traced() && c.value != nil && grouped(s.node) {
		return untraced
	}
	return c
}

// itemColumn returns the column that the item at a position of a select list is.
func (a *analysis) itemColumn(s *selection, position int, item Node) *column {
	if c := a.resolve(s.from, item); c.traced() {
		return c
	}
	key := columnKey{query: s.defines, position: position}
	if c, ok := a.columns[key]; ok {
		return c
	}
	c := untraced
	if value := a.constantAfter(s, item, position); value != nil {
		c = &column{value: value, number: len(a.columns)}
	} else if t := a.timeOperand(s, item); t != nil {
		c = &column{source: t.column, rounded: t, number: len(a.columns)}
	}
	a.columns[key] = c
	return c
}

var plainName = regexp.MustCompile(`^[a-z_][a-z0-9_]*$`)

// mayBeNamed reports whether DuckDB may give a name to an expression without an alias. It normally uses the expression's text.
func mayBeNamed(item Node, name string) bool {
	refersToColumn := item.Str("class") == "POSITIONAL_REFERENCE" || item.Str("type") == "STRUCT_EXTRACT"
	return refersToColumn || !plainName.MatchString(name) || slices.Contains([]string{"null", "true", "false", "inf"}, name)
}

// valuesColumn looks up a name in (VALUES …) t(aliases), which DuckDB parses as SELECT * from a list. A column of strings
// counts as a label, so that a join can pass its constraint on to a table. A column of the only row is a constant.
func (a *analysis) valuesColumn(s *selection, aliases []string, name string) *column {
	rows, _ := s.node.Node("from_table")["values"].([]any)
	if !a.spend(len(rows) * len(aliases)) {
		return untraced
	}
	position := slices.IndexFunc(aliases, is(name))
	var value Node
	allStrings := true
	for _, row := range rows {
		cells := Node{"row": row}.Nodes("row")
		if len(cells) != len(aliases) {
			return untraced
		}
		allStrings = allStrings && position >= 0 && isString(cells[position], a.params)
		if position >= 0 && s.isOneRowOfValues() {
			value = a.constant(s, cells[position])
		}
	}
	switch {
	case position < 0:
		return nil
	case allStrings:
		return &column{use: s.from.use, name: "values", kind: "VARCHAR", value: value}
	case value != nil:
		return &column{value: value}
	}
	return untraced
}

// renamedValue looks up a name in p(aliases) AS (SELECT * FROM (VALUES …) t(names)) with one row. The PostgreSQL port writes
// VALUES in this way.
func (a *analysis) renamedValue(from *fromItem, aliases []string, name string) *column {
	if from == nil || from.use == nil || from.use.query == nil || from.use.query.selection == nil {
		return untraced
	}
	values, names := from.use.query.selection, from.use.columnNames()
	if !values.isOneRowOfValues() || len(names) != len(aliases) {
		return untraced
	}
	c := a.valuesColumn(values, aliases, name)
	switch {
	case !c.traced():
		return c
	case c.value == nil || from.use.frozen:
		return untraced
	}
	return &column{value: c.value}
}

// isOneColumn reports whether an item of a select list cannot expand into several, as COLUMNS and the unnest of a struct do.
func (a *analysis) isOneColumn(item Node) bool {
	return every(item, func(n Node) bool {
		return a.spend(1) && n.Str("class") != "STAR" && !all().Spreading[Fold(n.Str("function_name"))]
	})
}

// fromStar looks up a name among the columns of * or t.*.
func (a *analysis) fromStar(from *fromItem, star Node, name string) *column {
	for field := range star {
		if !slices.Contains([]string{"class", "type", "query_location", "relation_name", "exclude_list"}, field) {
			return untraced
		}
	}
	if slices.ContainsFunc(star.Strs("exclude_list"), is(name)) {
		return untraced
	}
	if star["relation_name"] == nil {
		return a.unqualified(from, name)
	}
	uses := a.named(from, Fold(star.Str("relation_name")))
	if len(uses) != 1 {
		return untraced
	}
	return a.columnOf(uses[0], name)
}
