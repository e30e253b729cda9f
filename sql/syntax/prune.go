package syntax

import (
	"slices"
)

// This file derives the Filter of each table. The statement is never changed, so DuckDB still applies all of its conditions. A
// Filter is therefore correct if the rows that it leaves out cannot affect the result.
//
// Constraints move from the outside in:
//
//  1. A SELECT needs the rows that satisfy its WHERE clause. If each of its result rows depends on only one row of FROM, it
//     also inherits what its readers need.
//  2. An equality in a join copies a constraint to the other side, if rows of that side matter only when they have a match.
//  3. Each use passes the constraints on its columns to the table or subquery that it reads, unless it is frozen. With several
//     uses, a row is needed if any of them needs it.
//
// Leaving a row out of an outer join can produce a row of NULLs in its place. A SELECT with a join therefore uses only the
// constraints that reject NULL.

// Schema returns the SQL type of a table's column, or "" if there is no such column. known is false if it cannot tell.
type Schema func(t *Table, column string) (kind string, known bool)

// Resolve derives the filters again with the real columns of the tables. Until then they assume that a table has every column
// that is looked up, and do not follow the equalities of joins.
func (s *Statement) Resolve(schema Schema) {
	s.pruner.schema, s.pruner.resolved = schema, true
	s.pruner.setFilters()
}

// pruner holds what the analyses of one statement share. They are repeated as its bounds and columns become known.
type pruner struct {
	*checker
	schema   Schema
	resolved bool

	aliases     map[string]bool // All that the statement defines, in lower case.
	limits      map[limitKey]*timeLimit
	boundsBytes int // The size of the expressions that were added to BoundsQuery.
}

func newPruner(c *checker, root Node) *pruner {
	p := &pruner{checker: c, aliases: map[string]bool{}, limits: map[limitKey]*timeLimit{}}
	every(root, func(n Node) bool {
		for _, name := range definedNames(n) {
			p.aliases[Fold(name)] = true
		}
		return true
	})
	// BoundsQuery runs before the columns are known. This analysis finds all that it has to compute, because no label can
	// make a name ambiguous.
	p.schema = onlyTime
	p.setFilters()
	p.schema = everyColumn
	return p
}

// definedNames returns the aliases that a node gives to itself or to columns.
func definedNames(n Node) []string {
	names := append(n.Strs("aliases"), n.Strs("column_name_alias")...)
	for _, renamed := range n.Nodes("rename_list") {
		names = append(names, renamed.Str("value"))
	}
	return append(names, n.Str("alias"))
}

func onlyTime(_ *Table, column string) (kind string, known bool) {
	if column == "time" {
		return "TIMESTAMPTZ", true
	}
	return "", true
}

func everyColumn(t *Table, column string) (kind string, known bool) {
	switch {
	case column == "time" || all().MovingWord[column]:
		return onlyTime(t, column)
	case label(column):
		return "VARCHAR", true
	}
	return "", false
}

// maxAnalysisSteps bounds the time and memory of an analysis, which would otherwise grow with the product of a statement's
// conditions and tables. Beyond it, constraints are dropped, which is always safe.
const maxAnalysisSteps = 200_000

// analysis is one derivation of the filters.
type analysis struct {
	*pruner
	steps    int
	columns  map[columnKey]*column
	needed   map[*selection]map[*use]needs
	shadowed map[string]bool // The keywords, such as current_date, that may be a column or an alias instead.
}

func (a *analysis) spend(steps int) bool {
	a.steps += steps
	return a.steps <= maxAnalysisSteps
}

func (p *pruner) setFilters() {
	a := &analysis{pruner: p, columns: map[columnKey]*column{}, needed: map[*selection]map[*use]needs{}, shadowed: map[string]bool{}}
	for word := range all().MovingWord {
		hasColumn := func(t Table) bool {
			kind, _ := p.schema(&t, word)
			return kind != ""
		}
		a.shadowed[word] = p.names[word] && (p.aliases[word] || slices.ContainsFunc(p.st.Tables, hasColumn))
	}
	for i := range p.st.Tables {
		t := &p.st.Tables[i]
		t.Filter = a.neededBy(t.uses).filter()
	}
}

// neededBy returns what the uses of one table or subquery need of it.
func (a *analysis) neededBy(uses []*use) needs {
	alternatives := make([]needs, len(uses))
	for i, u := range uses {
		if _, done := a.needed[u.from]; !done {
			a.needed[u.from] = a.neededIn(u.from)
		}
		alternatives[i] = a.needed[u.from][u]
	}
	return anyOf(alternatives)
}

// neededIn returns what each use in a SELECT needs of the table or subquery that it reads.
func (a *analysis) neededIn(s *selection) map[*use]needs {
	if s.from == nil || s.node["sample"] != nil {
		return nil
	}
	required := a.where(s)
	if s.defines != nil && s.passesRows() {
		required.requireAll(a.neededBy(s.defines.readers))
	}
	keys := joinKeys{equal: map[*column][]*column{}, partitions: map[*column]bool{}}
	if a.resolved && len(required) > 0 {
		a.findKeys(s.from, keys)
	}
	byUse := map[*use]needs{}
	hasJoin := s.from.use == nil
	for _, constrained := range required.columns() {
		c := required[constrained]
		if hasJoin && !c.rejectsNull {
			continue
		}
		for _, col := range keys.reachable(constrained) {
			if !a.spend(c.cost()) {
				return byUse
			}
			if col.use.frozen && !keys.partitions[col] {
				continue
			}
			if byUse[col.use] == nil {
				byUse[col.use] = needs{}
			}
			byUse[col.use].require(col.source, c)
		}
	}
	return byUse
}

// passesRows reports whether leaving out a row of FROM affects only the result rows that are made of it. An aggregate without
// GROUP BY needs no check, because such a SELECT cannot pass a column on.
func (s *selection) passesRows() bool {
	onlySorts := !slices.ContainsFunc(s.node.Nodes("modifiers"), func(m Node) bool { return m.Str("type") != "ORDER_MODIFIER" })
	return onlySorts && !grouped(s.node) && !s.windowed
}

// where returns what the WHERE clause of a SELECT requires.
func (a *analysis) where(s *selection) needs {
	required := needs{}
	for _, n := range conjuncts(s.node.Node("where_clause")) {
		found := a.condition(s, n, true)
		if len(found) == 0 && a.resolved {
			found = a.otherConditions(s, n)
		}
		for col, c := range found {
			if a.spend(len(required[col].others) / 16) {
				required.require(col, c)
			}
		}
	}
	return required
}

// condition returns the label values that n requires, and the times if withTimes is set.
func (a *analysis) condition(s *selection, n Node, withTimes bool) needs {
	if n.Str("class") != "CONJUNCTION" {
		if found := a.labelValues(s, n); found != nil || !withTimes {
			return found
		}
		return a.timeCondition(s, n)
	}
	children, isOr := n.Nodes("children"), n.Str("type") == "CONJUNCTION_OR"
	if isOr && len(children) > maxRanges {
		withTimes = false // Computing so many bounds can take longer than the statement.
	}
	var parts []needs
	for _, child := range children {
		part := a.condition(s, child, withTimes)
		if isOr && len(part) == 0 {
			return nil
		}
		parts = append(parts, part)
	}
	if isOr {
		return anyOf(parts)
	}
	required := needs{}
	for _, part := range parts {
		required.requireAll(part)
	}
	return required
}

// joinKeys are the equalities in the joins of one SELECT.
type joinKeys struct {
	equal map[*column][]*column // The columns that inherit a column's constraint.
	// partitions are the labels on the right side of ASOF that must equal a column on the left. That side is frozen, because
	// leaving out the nearest row would join an older one. But a constraint on such a label removes all candidates or none.
	partitions map[*column]bool
}

// reachable returns a column and all that inherit its constraint.
func (k joinKeys) reachable(from *column) []*column {
	found, seen := []*column{from}, map[*column]bool{from: true}
	for i := 0; i < len(found); i++ {
		for _, next := range k.equal[found[i]] {
			if !seen[next] {
				found, seen[next] = append(found, next), true
			}
		}
	}
	return found
}

// findKeys adds the equalities of the inner and left joins in from.
func (a *analysis) findKeys(from *fromItem, keys joinKeys) {
	if from.use != nil || from.frozen {
		return
	}
	a.findKeys(from.left, keys)
	a.findKeys(from.right, keys)
	inner, asof := from.join.Str("join_type") == "INNER", from.join.Str("ref_type") == "ASOF"
	if !inner && from.join.Str("join_type") != "LEFT" {
		return
	}
	for _, pair := range a.equalities(from) {
		left, right := pair[0], pair[1]
		// Between different types, a cast could make different values equal.
		bothLabels, bothTimes := left.isLabel() && right.isLabel(), left.isTime() && right.isTime()
		if !bothLabels && (!bothTimes || asof) {
			continue
		}
		keys.equal[left] = append(keys.equal[left], right)
		if inner {
			keys.equal[right] = append(keys.equal[right], left)
		}
		if asof && right.use == from.right.use && right.use.ref["sample"] == nil {
			keys.partitions[right] = true
		}
	}
}

// equalities returns the pairs of a left and a right column that a join requires to be equal.
func (a *analysis) equalities(join *fromItem) (pairs [][2]*column) {
	using := join.join.Strs("using_columns")
	if join.join.Str("ref_type") == "ASOF" && len(using) > 0 {
		using = using[:len(using)-1] // The last one is compared with >=.
	}
	for _, name := range using {
		pairs = append(pairs, [2]*column{a.unqualified(join.left, Fold(name)), a.unqualified(join.right, Fold(name))})
	}
	for _, n := range conjuncts(join.join.Node("condition")) {
		x, y := n.Node("left"), n.Node("right")
		// A name without a table could be a USING column of the other side.
		qualified := len(x.Strs("column_names")) > 1 && len(y.Strs("column_names")) > 1
		if n.Str("type") == "COMPARE_EQUAL" && qualified {
			pairs = append(pairs, [2]*column{a.resolve(join.left, x), a.resolve(join.right, y)}, [2]*column{a.resolve(join.left, y), a.resolve(join.right, x)})
		}
	}
	return pairs
}
