package syntax

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"herringbone/storage/series"
)

// This file narrows a statement by the first and last times of its tables, as in time = (SELECT max(time) FROM m).
//
// Once those are known, the SELECT that computes them returns constants, and needs only the rows at those times. WithExtents says so
// in a copy of the parse tree, from which the usual rules derive the filters. That copy never runs.

// Extent is a SELECT whose result depends only on the first and last time of the rows that it selects from one table.
type Extent struct {
	Table       Table // With the columns and filter of this use alone.
	First, Last bool  // It has min(time), and max(time).

	// The caller sets these, in milliseconds, before it calls WithExtents.
	MinT, MaxT int64

	use *use
}

// maxExtents bounds the extents of a statement, because finding each takes a query.
const maxExtents = 32

// Extents returns the statement's extents. It requires Resolve.
func (s *Statement) Extents() (extents []*Extent) {
	var a *analysis
	for _, u := range s.pruner.uses {
		e := s.pruner.extent(u)
		if e == nil || len(extents) == maxExtents {
			continue
		}
		if a == nil {
			a = s.pruner.newAnalysis()
		}
		e.Table.Filter = a.neededBy([]*use{u}).filter()
		extents = append(extents, e)
	}
	return extents
}

// extent returns nil unless u is all that an Extent reads.
func (p *pruner) extent(u *use) *Extent {
	n := u.from.node
	for field := range n {
		if !slices.Contains([]string{"type", "select_list", "from_table", "where_clause", "aggregate_handling"}, field) {
			return nil
		}
	}
	if !u.alone() || grouped(n) || u.renames() || u.ref["sample"] != nil {
		return nil
	}
	e := &Extent{Table: Table{Schema: u.table.Schema, Name: u.table.Name, Columns: []string{"time"}}, use: u}
	for _, item := range n.Nodes("select_list") {
		if _, ok := closed(p.withoutExtremes(item, e)); !ok {
			return nil
		}
	}
	if !e.First && !e.Last {
		return nil
	}
	if where := n.Node("where_clause"); where != nil && !p.selectsByLabelsAndTime(where, e) {
		return nil
	}
	return e
}

// withoutExtremes returns a copy of an expression with constants in place of min(time) and max(time), and notes which it has.
func (c *checker) withoutExtremes(item Node, e *Extent) Node {
	return copyTree(object(item), func(n Node) object {
		last, ok := c.atExtreme(n, e.use)
		if !ok || len(n.Nodes("children")) != 1 {
			return nil
		}
		constant := timeNode(e.MinT)
		if last {
			constant = timeNode(e.MaxT)
		}
		e.First, e.Last = e.First || !last, e.Last || last
		if n["alias"] != nil {
			constant["alias"] = n["alias"]
		}
		return constant
	}).(object)
}

// selectsByLabelsAndTime reports whether a condition selects the same rows whenever and wherever it is evaluated, and adds its columns
// to those of e. A name that the table lacks would belong to an outer query. The condition must also keep its meaning when DuckDB
// turns it back into text, so collations and other rare syntax are left out.
func (p *pruner) selectsByLabelsAndTime(where Node, e *Extent) bool {
	return !moves(where) && every(where, func(n Node) bool {
		switch n.Str("class") {
		case "COLUMN_REF":
			name := Fold(p.column(n, e.use))
			kind, _ := p.schema(e.use.table, name)
			e.Table.Columns = append(e.Table.Columns, name)
			return name == "time" || kind == "VARCHAR"
		case "CAST":
			return n.Node("cast_type")["type_info"] == nil
		case "FUNCTION":
			return !hasNamedArgument(n)
		case "OPERATOR":
			return slices.Contains([]string{"OPERATOR_NOT", "OPERATOR_IS_NULL", "OPERATOR_IS_NOT_NULL", "COMPARE_IN", "COMPARE_NOT_IN"}, n.Str("type"))
		case "", "CONJUNCTION", "COMPARISON", "BETWEEN", "CONSTANT", "PARAMETER": // A node without a class is a part of another.
			return true
		}
		return false
	})
}

// ExtentQuery returns a query like BoundsQuery. Its first column is the last or first time of an extent's rows in a view.
func (s *Statement) ExtentQuery(e *Extent, view string, last bool) []byte {
	table := object{"type": "BASE_TABLE", "schema_name": "main", "table_name": view, "alias": cmp.Or(e.use.ref.Str("alias"), e.Table.Name)}
	rows := selectNode([]any{timeColumnNode()}, table)
	if where := e.use.from.node["where_clause"]; where != nil {
		rows["where_clause"] = where
	}
	extreme := "min"
	if last {
		extreme = "max"
	}
	return s.selectTree([]Node{callNode(extreme, timeColumnNode())}, Node{"type": "SUBQUERY", "subquery": object{"node": rows}})
}

// WithExtents returns a statement that needs the rows that s needs if its extents have the given times. It is resolved, but its
// bounds are still to be set. Only its filters may be used. It is nil if it would be too large.
func (s *Statement) WithExtents(extents []*Extent) *Statement {
	c := s.pruner.checker
	constants := map[uintptr]object{}
	var parts []any // It is a list of subqueries, so none of them can see the WITH queries of another.
	for _, e := range extents {
		var items []any
		for _, item := range e.use.from.node.Nodes("select_list") {
			items = append(items, object(c.withoutExtremes(item, e)))
		}
		constants[e.use.from.node.identity()] = selectNode(items, object{"type": "EMPTY"})
		parts = append(parts, scalarNode(e.rowsAtEnds()))
	}
	query := copyTree(s.root["node"], func(n Node) object { return constants[n.identity()] })
	root := maps.Clone(s.root)
	root["node"] = selectNode(append(parts, scalarNode(query.(object))), object{"type": "EMPTY"})
	ast, err := json.Marshal(Node{"statements": []Node{root}})
	if err != nil {
		return nil
	}
	copied, root, err := examine(ast, c.words.Text, c.params)
	if err != nil {
		return nil
	}
	copied.clock = c.clock
	copied.finish(root)
	copied.st.Resolve(func(t *Table, column string) (string, bool) { return s.pruner.schema(s.table(t), column) })
	return copied.st
}

// rowsAtEnds returns a SELECT of the rows that give an extent its times.
func (e *Extent) rowsAtEnds() object {
	operands := []any{timeColumnNode()}
	if e.First {
		operands = append(operands, timeNode(e.MinT))
	}
	if e.Last {
		operands = append(operands, timeNode(e.MaxT))
	}
	condition := object{"class": "OPERATOR", "type": "COMPARE_IN", "children": operands}
	if where := e.use.from.node["where_clause"]; where != nil {
		condition = object{"class": "CONJUNCTION", "type": "CONJUNCTION_AND", "children": []any{where, condition}}
	}
	rows := selectNode([]any{timeColumnNode()}, e.use.ref)
	rows["where_clause"] = condition
	return rows
}

// Is reports whether two names mean the same table.
func (t *Table) Is(o *Table) bool { return t.Schema == o.Schema && Fold(t.Name) == Fold(o.Name) }

// table returns the table of s that a table of its copy is, or the reverse. Both have the same tables.
func (s *Statement) table(t *Table) *Table {
	return &s.Tables[slices.IndexFunc(s.Tables, func(o Table) bool { return o.Is(t) })]
}

// Within returns f with only those of its times that are also in some sorted, disjoint ranges.
func (f Filter) Within(ranges []series.TimeRange) Filter {
	f.Ranges = constraint{ranges: f.Ranges}.and(constraint{ranges: ranges}).ranges
	f.MinT, f.MaxT = 0, -1
	if len(f.Ranges) > 0 {
		f.MinT, f.MaxT = f.Ranges[0].MinT, f.Ranges[len(f.Ranges)-1].MaxT
	}
	return f
}

// copyTree copies a part of a parse tree. It replaces each node for which replace returns another.
func copyTree(v any, replace func(Node) object) any {
	switch v := v.(type) {
	case []any:
		list := make([]any, len(v))
		for i, element := range v {
			list[i] = copyTree(element, replace)
		}
		return list
	case object:
		if other := replace(v); other != nil {
			return other
		}
		n := make(object, len(v))
		for field, child := range v {
			n[field] = copyTree(child, replace)
		}
		return n
	}
	return v
}

func selectNode(items []any, from object) object {
	return object{"type": "SELECT_NODE", "cte_map": object{}, "select_list": items, "from_table": from, "aggregate_handling": "STANDARD_HANDLING"}
}

func scalarNode(query object) object {
	return object{"class": "SUBQUERY", "type": "SUBQUERY", "subquery_type": "SCALAR", "subquery": object{"node": query}}
}

func timeColumnNode() object {
	return object{"class": "COLUMN_REF", "type": "COLUMN_REF", "column_names": []any{"time"}}
}

// timeNode is a time in milliseconds, in one of the years 1 to 9999.
func timeNode(t int64) object {
	return tryCastNode(textNode(time.UnixMilli(t).UTC().Format("2006-01-02 15:04:05.000Z07:00")), timestampTZ)
}
