package syntax

import (
	"maps"
	"slices"
)

// This file narrows a statement by the label values of its tables, as in pod IN (SELECT pod FROM info WHERE team = 'a').
//
// A column that is traced to a label is NULL, or has that label's value in one of the series that its use needs. This holds whatever
// else the query does with them, such as a LIMIT or a condition on value. A row that matters only if one of its labels equals that
// column is therefore needed only if the label has one of these values.
//
// The statement has the same result whether or not a use gets more rows than it needs. So the values stay valid if the table that
// they come from is read more widely for another use, or is narrowed in turn.

// LabelSource is a use of a table whose label values limit other uses.
type LabelSource struct {
	Table   Table    // With the filter of this use alone.
	Columns []string // The labels that are compared.

	// Values are set by the caller: the sorted values of each column among the series that Table selects. A column that is
	// missing limits nothing.
	Values map[string][]string

	use *use
}

// labelLink says that a row of target's use matters only if target equals source.
type labelLink struct{ source, target *column }

// maxLabelSources bounds the uses whose series are listed for a statement.
const maxLabelSources = 32

// LabelSources returns the uses that limit others, and have a condition on a label themselves. It requires Resolve.
func (s *Statement) LabelSources() (sources []*LabelSource) {
	if len(s.pruner.uses) < 2 {
		return nil
	}
	a := s.pruner.newAnalysis()
	for _, link := range a.labelLinks() {
		u, name := link.source.use, link.source.name
		i := slices.IndexFunc(sources, func(o *LabelSource) bool { return o.use == u })
		if i < 0 {
			filter := a.neededBy([]*use{u}).filter()
			if !filter.selectsSeries() || len(sources) == maxLabelSources {
				continue
			}
			i, sources = len(sources), append(sources, &LabelSource{Table: Table{Schema: u.table.Schema, Name: u.table.Name, Filter: filter}, use: u})
		}
		if !slices.Contains(sources[i].Columns, name) {
			sources[i].Columns = append(sources[i].Columns, name)
		}
	}
	return sources
}

// selectsSeries reports whether f has a condition on a label other than the metric name.
func (f Filter) selectsSeries() bool {
	return slices.ContainsFunc(f.Labels, func(t LabelTest) bool { return t.Column != "__name__" }) ||
		slices.ContainsFunc(f.others, func(c ColumnCondition) bool { return c.Column != "__name__" })
}

// Filters returns what the statement needs of some tables if its label sources have the given values.
func (s *Statement) Filters(tables []Table, sources []*LabelSource) []Filter {
	a := s.pruner.newAnalysis()
	for _, link := range a.labelLinks() {
		for _, source := range sources {
			if values, listed := source.Values[link.source.name]; listed && source.use == link.source.use {
				a.limitTo(link.target, values)
			}
		}
	}
	filters := make([]Filter, len(tables))
	for i := range tables {
		filters[i] = a.neededBy(s.table(&tables[i]).uses).filter()
	}
	return filters
}

// limitTo adds to what the use of a column needs.
func (a *analysis) limitTo(target *column, values []string) {
	c := unconstrained()
	c.values, c.rejectsNull = values, true
	if len(values) == 0 {
		c.values = []string{""} // No label has this value.
	}
	u := target.use
	if !a.spend(c.cost()) {
		return
	}
	needed := needs{}
	maps.Copy(needed, a.neededBy([]*use{u}))
	needed.require(target.source, c)
	if a.needed[u.from] == nil {
		a.needed[u.from] = map[*use]needs{}
	}
	a.needed[u.from][u] = needed
}

// labelLinks returns the links whose source is a column of a table's use. Those of a SELECT come before those of the queries that it
// reads, because a.needed does not change once it has been derived.
func (a *analysis) labelLinks() (links []labelLink) {
	for _, s := range a.selectionsOverTables() {
		if s.from == nil || s.node["sample"] != nil {
			continue
		}
		keys := a.keysOf(s)
		add := func(source *column, targets []*column) {
			source = origin(source)
			for _, target := range targets {
				mayBeLimited := !target.use.frozen || keys.partitions[target]
				if source != nil && target.isLabel() && mayBeLimited && !sameTable(source, origin(target)) && a.spend(1) {
					links = append(links, labelLink{source, target})
				}
			}
		}
		for _, source := range slices.SortedFunc(maps.Keys(keys.equal), func(x, y *column) int { return x.number - y.number }) {
			add(source, keys.equal[source])
		}
		for _, n := range conjuncts(s.node.Node("where_clause")) {
			if source := a.listedBy(n); source != nil {
				if target := a.resolve(s.from, n.Node("child")); target.isLabel() {
					add(source, keys.reachable(target))
				}
			}
		}
	}
	return links
}

// sameTable reports whether two results of origin are of one table. Its filter must let the source's rows through, so a link between
// them would narrow nothing.
func sameTable(source, target *column) bool {
	return target != nil && target.use.table == source.use.table
}

// selectionsOverTables returns the SELECTs that read a table, also through other queries. Each comes before those that it reads.
func (a *analysis) selectionsOverTables() (list []*selection) {
	seen := map[*selection]bool{}
	var visit func(uses []*use)
	visit = func(uses []*use) {
		for _, u := range uses {
			if s := u.from; !seen[s] {
				seen[s] = true
				for query := s.defines; query != nil; query = query.union {
					visit(query.readers)
				}
				list = append(list, s)
			}
		}
	}
	visit(a.uses)
	return list
}

// isInSubquery reports whether n is x IN (SELECT …). NOT IN is an operator above such a node.
func isInSubquery(n Node) bool {
	return n.Str("class") == "SUBQUERY" && n.Str("subquery_type") == "ANY" && n.Str("comparison_type") == "COMPARE_EQUAL"
}

// listedBy returns the column c of a condition x IN (SELECT c FROM …), or nil.
func (a *analysis) listedBy(n Node) *column {
	if !isInSubquery(n) {
		return nil
	}
	s := a.selections[n.Node("subquery").Node("node").identity()]
	if s == nil || len(s.node.Nodes("select_list")) != 1 {
		return nil
	}
	return a.resolve(s.from, s.node.Nodes("select_list")[0])
}

// origin returns the label of a table's use that a column passes on, or nil.
func origin(c *column) *column {
	for c.isLabel() && c.use != nil {
		if c.use.table != nil {
			return c
		}
		c = c.source
	}
	return nil
}
