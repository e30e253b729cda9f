package syntax

import (
	"maps"
	"slices"
)

// This file derives the Filter of each table. The statement is never changed, so DuckDB still applies all of its conditions. A
// Filter is therefore correct if the rows that it leaves out cannot affect the result.
//
// Constraints move from the outside in:
//
//  1. A SELECT needs the rows that satisfy its WHERE clause. If each of its result rows depends on only one row or one group
//     of FROM, it also inherits what its readers need. So does each branch of UNION ALL. HAVING constrains the keys of groups.
//  2. A condition in ON constrains the sides of the join whose rows matter only when they have a match.
//  3. An equality in a join or in WHERE copies a constraint to the other side, if the same holds for that side.
//  4. Each use passes the constraints on its columns to the table or subquery that it reads, unless it is frozen. With several
//     uses, a row is needed if any of them needs it.
//
// Leaving a row out of an outer join can produce a row of NULLs in its place. A SELECT with a join therefore uses only the
// constraints that reject NULL. After the clause that it comes from, such a constraint holds for every row in which its column
// is not NULL. So any equality may copy it, also one in an enclosing join.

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
	rollsUp     bool            // It may have ROLLUP, CUBE or GROUPING SETS.
	limits      map[limitKey]*timeLimit
	widths      map[expressionKey]*boundValue // Of buckets.
	boundsBytes int                           // The size of the expressions that were added to BoundsQuery.
}

func newPruner(c *checker, root Node) *pruner {
	p := &pruner{
		checker: c, aliases: map[string]bool{}, rollsUp: c.groupingWord(),
		limits: map[limitKey]*timeLimit{}, widths: map[expressionKey]*boundValue{},
	}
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

	neededOfQuery map[*derived]needs
	results       map[*derived]result
}

func (a *analysis) spend(steps int) bool {
	a.steps += steps
	return a.steps <= maxAnalysisSteps
}

func (p *pruner) newAnalysis() *analysis {
	a := &analysis{
		pruner: p, columns: map[columnKey]*column{}, needed: map[*selection]map[*use]needs{}, shadowed: map[string]bool{},
		neededOfQuery: map[*derived]needs{}, results: map[*derived]result{},
	}
	for word := range all().MovingWord {
		hasColumn := func(t Table) bool {
			kind, _ := p.schema(&t, word)
			return kind != ""
		}
		a.shadowed[word] = p.names[word] && (p.aliases[word] || slices.ContainsFunc(p.st.Tables, hasColumn))
	}
	return a
}

func (p *pruner) setFilters() {
	a := p.newAnalysis()
	for i := range p.st.Tables {
		t := &p.st.Tables[i]
		t.Filter = a.neededBy(t.uses).filter()
	}
	for i := range p.st.Tables { // The filters come first, because the steps of an analysis are limited.
		p.st.Tables[i].Distinct = a.distinctRange(&p.st.Tables[i])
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

// neededOf returns what is needed of the result of a query.
func (a *analysis) neededOf(query *derived) needs {
	required, done := a.neededOfQuery[query]
	switch {
	case done:
	case query.union != nil:
		required = a.neededOfBranch(query)
	default:
		required = a.neededBy(query.readers)
	}
	a.neededOfQuery[query] = required
	return required
}

// neededIn returns what each use in a SELECT needs of the table or subquery that it reads.
func (a *analysis) neededIn(s *selection) map[*use]needs {
	if s.from == nil || s.node["sample"] != nil {
		return nil
	}
	required := a.where(s)
	required.requireAll(a.having(s))
	a.inherit(s, required)
	if hasJoin := s.from.use == nil; hasJoin {
		// This comes first, because a NULL that WHERE accepts is not rejected by the condition of an outer join.
		maps.DeleteFunc(required, func(_ *column, c constraint) bool { return !c.rejectsNull })
		a.joinConditions(s, s.from, required)
	}
	var keys joinKeys
	if a.resolved && len(required) > 0 {
		keys = a.keysOf(s)
	}
	byUse := map[*use]needs{}
	for _, constrained := range required.columns() {
		c := required[constrained]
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

// inherit adds what the readers of a SELECT need, if it may leave out the other rows.
func (a *analysis) inherit(s *selection, required needs) {
	if s.defines == nil || !s.passesRows() && !a.passesGroups(s) {
		return
	}
	inherited := a.neededOf(s.defines)
	for _, col := range inherited.columns() {
		if roundedHere := col.use == nil; roundedHere {
			required.require(col.source, inherited[col])
		} else {
			required.require(col, inherited[col])
		}
	}
}

// passesRows reports whether leaving out a row of FROM affects only the result rows that are made of it. An aggregate without
// GROUP BY needs no check, because such a SELECT cannot pass a column on.
func (s *selection) passesRows() bool { return !grouped(s.node) && s.independentRows() }

// independentRows reports whether no clause of a SELECT looks at several rows of its result, other than to sort them.
func (s *selection) independentRows() bool {
	onlySorts := !slices.ContainsFunc(s.node.Nodes("modifiers"), func(m Node) bool { return m.Str("type") != "ORDER_MODIFIER" })
	return onlySorts && !s.windowed
}

// passesGroups reports whether leaving out a row of FROM affects only the result row of its group. DuckDB rejects a select list
// in which a traced column could differ within a group. So a group that is needed keeps all of its rows, and the readers discard
// the others, whatever is left of them.
//
// The last values of a statement's only table are an exception. Their progressive evaluation compares the number of result rows
// with the number of groups that the Filter selects, so the SELECT itself must apply all conditions of the Filter.
func (a *analysis) passesGroups(s *selection) bool {
	mayStopEarly := len(a.uses) == 1 && s.from.use == a.uses[0] && a.lastItems(s.node, a.uses[0], &Last{}) == ""
	return a.groupsOnce(s) && s.independentRows() && !mayStopEarly
}

// groupsOnce reports whether each row of FROM belongs to only one group.
func (a *analysis) groupsOnce(s *selection) bool {
	sets, _ := s.node["group_sets"].([]any)
	return len(sets) <= 1 && !a.rollsUp
}

// where returns what the WHERE clause of a SELECT requires.
func (a *analysis) where(s *selection) needs {
	return a.clause(s.within(inWhere), s.node.Node("where_clause"))
}

// having returns what the HAVING clause of a SELECT requires of its keys. A group that satisfies it keeps all of its rows. The
// others are discarded, whatever is left of them, before a window function or LIMIT sees them.
func (a *analysis) having(s *selection) needs {
	if s.node["having"] == nil || !grouped(s.node) || !a.groupsOnce(s) {
		return nil
	}
	return a.clause(s.within(inHaving), s.node.Node("having"))
}

// joinConditions adds what the ON clauses in from require. A side whose rows are returned without a match is not constrained.
// Nor is either side of ASOF, where a condition takes part in choosing the nearest row.
func (a *analysis) joinConditions(s *selection, from *fromItem, required needs) {
	if from.use != nil || from.frozen {
		return
	}
	a.joinConditions(s, from.left, required)
	a.joinConditions(s, from.right, required)
	matched := map[string]*fromItem{"INNER": from, "LEFT": from.right, "RIGHT": from.left}[from.join.Str("join_type")]
	if matched == nil || from.join.Str("ref_type") != "REGULAR" {
		return
	}
	found := a.clause(&selection{node: s.node, from: from}, from.join.Node("condition")) // It sees only the two sides.
	for _, col := range found.columns() {
		if c := found[col]; c.rejectsNull && a.contains(matched, col.use) && a.spend(c.cost()) {
			required.require(col, c)
		}
	}
}

// clause returns what the condition of a WHERE, HAVING or ON clause requires.
func (a *analysis) clause(s *selection, condition Node) needs {
	required := needs{}
	for _, n := range conjuncts(condition) {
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

// keysOf returns the equalities of a SELECT. One in WHERE is like that of an inner join, because it also rejects a row of NULLs.
func (a *analysis) keysOf(s *selection) joinKeys {
	keys := joinKeys{equal: map[*column][]*column{}, partitions: map[*column]bool{}}
	a.findKeys(s.from, keys)
	for _, n := range conjuncts(s.node.Node("where_clause")) {
		if n.Str("type") != "COMPARE_EQUAL" {
			continue
		}
		x, y := a.resolve(s.from, n.Node("left")), a.resolve(s.from, n.Node("right"))
		if x.isLabel() && y.isLabel() || x.isTime() && y.isTime() {
			keys.equal[x], keys.equal[y] = append(keys.equal[x], y), append(keys.equal[y], x)
		}
	}
	return keys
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
