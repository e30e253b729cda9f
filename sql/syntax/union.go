package syntax

import "slices"

// This file traces columns through UNION ALL. It matches the columns of its branches by position, and takes their names from
// the first branch.

// concatenates reports whether a set operation returns the rows of its two branches, and has no clause of its own.
// UNION ALL BY NAME has another setop_type.
func concatenates(n Node) bool {
	keepsDuplicates := n["setop_all"] != false // The tree omits its default, which is true.
	return n.Str("setop_type") == "UNION" && keepsDuplicates && n["modifiers"] == nil
}

func (d *derived) addBranch() *derived {
	branch := &derived{union: d}
	d.branches = append(d.branches, branch)
	return branch
}

// result is the first columns of a query's result, as far as their positions are known.
type result struct {
	items    []Node // They name the columns.
	columns  []*column
	complete bool
}

func (a *analysis) result(query *derived) result {
	r, done := a.results[query]
	switch {
	case done:
	case query.isUnion && len(query.branches) == 2:
		r = a.unionResult(query)
	case query.selection != nil:
		r = a.selectResult(query.selection)
	}
	a.results[query] = r
	return r
}

// selectResult ends at the first item that can have several columns.
func (a *analysis) selectResult(s *selection) (r result) {
	for _, item := range s.node.Nodes("select_list") {
		if !a.isOneColumn(item) {
			if first := a.leadingTime(s.from, item); first != nil {
				r.items, r.columns = append(r.items, Node{"alias": "time"}), append(r.columns, first)
			}
			return r
		}
		r.items, r.columns = append(r.items, item), append(r.columns, a.resolve(s.from, item))
	}
	r.complete = true
	return r
}

// leadingTime returns the first column of an item if that is time, or nil. It knows only a star over one table. A table starts
// with time, unless it has the column __name__.
func (a *analysis) leadingTime(from *fromItem, item Node) *column {
	if item.Str("class") != "STAR" || from == nil || from.use == nil || from.use.table == nil || a.columnOf(from.use, "__name__") != nil {
		return nil
	}
	if c := a.fromStar(from, item, "time"); c.isTime() {
		return c
	}
	return nil
}

// unionResult traces the columns that are a time in both branches, or a label in both. Any other pair could be converted to a
// type that compares differently.
func (a *analysis) unionResult(union *derived) result {
	left, right := a.result(union.branches[0]), a.result(union.branches[1])
	if !a.spend(len(left.columns)) {
		return result{}
	}
	r := result{items: left.items, complete: left.complete}
	for i, first := range left.columns {
		c := untraced
		if i < len(right.columns) {
			if second := right.columns[i]; first.isTime() && second.isTime() || first.isLabel() && second.isLabel() {
				c = &column{name: first.name, kind: first.kind, branches: []*column{first, second}, number: len(a.columns)}
				a.columns[columnKey{query: union, position: i}] = c
			}
		}
		r.columns = append(r.columns, c)
	}
	return r
}

// unionOutput is output for a use of UNION ALL.
func (a *analysis) unionOutput(u *use, name string) *column {
	r, aliases := a.result(u.query), u.columnNames()
	if !a.spend(len(r.items)) {
		return untraced
	}
	for i, item := range r.items {
		itemName := nameOf(item)
		if i < len(aliases) {
			itemName = aliases[i]
		}
		if itemName == "" && mayBeNamed(item, name) {
			return untraced
		}
		if Fold(itemName) == name {
			return r.columns[i]
		}
	}
	if !r.complete {
		return untraced
	}
	return nil
}

// neededOfBranch returns what is needed of a UNION ALL, for the columns of one branch.
func (a *analysis) neededOfBranch(branch *derived) needs {
	side := slices.Index(branch.union.branches, branch)
	ofUnion, required := a.neededOf(branch.union), needs{}
	for _, col := range ofUnion.columns() {
		if c := ofUnion[col]; a.spend(c.cost()) {
			required.require(col.branches[side], c)
		}
	}
	return required
}
