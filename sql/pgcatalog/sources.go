package pgcatalog

import (
	"strings"

	"herringbone/sql/syntax"
)

// sources is what the FROM clauses of a statement read.
type sources struct {
	catalog bool            // A table of pg_catalog or information_schema.
	data    bool            // Any other table, or the result of a PromQL query.
	names   map[string]bool // The names and aliases of the tables.
}

// introspects reports whether the statement only explores the catalog. Clients generate such statements and their users
// cannot change them, so the checks and notices that protect results on data do not apply.
func (s sources) introspects() bool { return s.catalog && !s.data }

func findSources(l items) sources {
	l = unqualify(l, true) // A copy, which withoutEmpty may change.
	withNames := map[string]bool{}
	l.collectWithNames(withNames)
	all := sources{names: map[string]bool{}}
	all.add(l, withNames, true, false)

	// A query that is replaced with an empty result can name catalog tables that we do not know. They are not data.
	remaining := sources{names: map[string]bool{}}
	l, _ = withoutEmpty(l)
	remaining.add(l, withNames, true, false)
	all.data = remaining.data
	return all
}

// definesWith reports whether l[i] is the name in name [(columns)] AS (query).
func (l items) definesWith(i int) bool {
	as := i + 1
	if l.at(as).is("(") {
		as++
	}
	precedesQuery := l.at(as).is("as") && l.at(as+1).is("(", "materialized", "not")
	return l.at(i-1).is("with", "recursive", ",") && precedesQuery
}

func (l items) collectWithNames(names map[string]bool) {
	for i, it := range l {
		if l.definesWith(i) {
			names[it.name] = true
		}
		it.inner.collectWithNames(names)
	}
}

// isQuery reports whether the contents of a pair of brackets are a subquery.
func (l items) isQuery() bool {
	if l.at(0).is("(") {
		return l[0].inner.isQuery() && (len(l) == 1 || l[1].is("union", "except", "intersect", "order", "limit"))
	}
	return l.at(0).is("select", "with", "from", "values")
}

// add records the tables in l. Only a query has a FROM clause, unlike the arguments of extract. joined says that l is
// the contents of a join in brackets.
func (s *sources) add(l items, withNames map[string]bool, query, joined bool) {
	inFrom, atTable, inCondition := joined, joined, false
	for i, it := range l {
		isTable := atTable
		atTable = false
		before := l.at(i - 1)
		startsFrom := query && it.is("from") && !before.is("distinct", ".", "as")
		endsFrom := (it.is("select") || it.is(afterFrom...)) && !before.is(".", "as")
		switch {
		case it.is("(", "["):
			s.add(it.inner, withNames, it.inner.isQuery(), isTable && !it.inner.isQuery())
		case startsFrom, inFrom && it.is("join", ",", "lateral", "only"):
			inFrom, atTable, inCondition = true, true, false
		case endsFrom:
			inFrom = false
		case it.is("on"):
			inCondition = true
		case inFrom && !inCondition && it.name != "":
			s.names[it.name] = true
			if isTable && !withNames[it.name] {
				s.addTable(it.name, l.at(i+1))
			}
		}
	}
}

func (s *sources) addTable(name string, next item) {
	switch {
	case next.is("(") && !syntax.IsPromQL(name): // A table function.
	case isTable(name), strings.HasPrefix(name, "information_schema."):
		s.catalog = true
	default:
		s.data = true
	}
}
