package syntax

import (
	"maps"
	"math"
	"slices"

	"herringbone/storage/series"
)

// This file combines conditions with AND and OR. A result may allow more than the exact combination, but never less.

// maxRanges bounds the time ranges of a table, because each is read separately. More are replaced with one that spans them.
const maxRanges = 32

// constraint is what conditions require of one column. Its slices are shared, and never modified.
type constraint struct {
	ranges      []series.TimeRange // Sorted and disjoint.
	values      []string           // Sorted. nil allows all.
	others      []ColumnCondition  // Without column names.
	rejectsNull bool
}

func unconstrained() constraint {
	return constraint{ranges: []series.TimeRange{{MinT: math.MinInt64, MaxT: math.MaxInt64}}}
}

func (c constraint) and(o constraint) constraint {
	both := constraint{values: c.values, others: withinMatcherLimit(slices.Concat(c.others, o.others)), rejectsNull: c.rejectsNull || o.rejectsNull}
	if c.values == nil || o.values != nil && len(o.values) < len(c.values) {
		both.values = o.values
	}
	for _, r := range o.ranges {
		both.ranges = append(both.ranges, Clip(c.ranges, r.MinT, r.MaxT)...)
	}
	both.ranges = coalesce(both.ranges)
	return both
}

// cost is the work of combining c with another constraint, for analysis.spend.
func (c constraint) cost() int { return 1 + len(c.values)/16 + len(c.others) }

// anyConstraint joins at least one constraint with OR.
func anyConstraint(list []constraint) constraint {
	either := constraint{others: slices.Clone(list[0].others), rejectsNull: true}
	allHaveValues := !slices.ContainsFunc(list, func(c constraint) bool { return c.values == nil })
	for _, c := range list {
		either.ranges = append(either.ranges, c.ranges...)
		if allHaveValues {
			either.values = append(either.values, c.values...)
		}
		either.others = slices.DeleteFunc(either.others, func(o ColumnCondition) bool { return !slices.Contains(c.others, o) })
		either.rejectsNull = either.rejectsNull && c.rejectsNull
	}
	slices.Sort(either.values)
	either.ranges, either.values = coalesce(either.ranges), slices.Compact(either.values)
	return either
}

// Clip returns the parts of ranges that are within minT … maxT.
func Clip(ranges []series.TimeRange, minT, maxT int64) (clipped []series.TimeRange) {
	for _, r := range ranges {
		if from, to := max(r.MinT, minT), min(r.MaxT, maxT); from <= to {
			clipped = append(clipped, series.TimeRange{MinT: from, MaxT: to})
		}
	}
	return clipped
}

// coalesce sorts ranges, joins those that overlap or touch, and applies maxRanges. It modifies its argument.
func coalesce(ranges []series.TimeRange) (joined []series.TimeRange) {
	for _, r := range series.Union(ranges) {
		if last := len(joined) - 1; last >= 0 && joined[last].MaxT+1 == r.MinT {
			joined[last].MaxT = r.MaxT
		} else {
			joined = append(joined, r)
		}
	}
	if len(joined) > maxRanges {
		return []series.TimeRange{{MinT: joined[0].MinT, MaxT: joined[len(joined)-1].MaxT}}
	}
	return joined
}

// needs are the constraints that every needed row satisfies. An empty one allows all rows.
type needs map[*column]constraint

// require adds a constraint with AND.
func (n needs) require(col *column, c constraint) {
	if old, ok := n[col]; ok {
		c = old.and(c)
	}
	n[col] = c
}

func (n needs) requireAll(more needs) {
	for col, c := range more {
		n.require(col, c)
	}
}

// columns returns the constrained columns in the order of their first mention, so that plans do not vary between runs.
func (n needs) columns() []*column {
	return slices.SortedFunc(maps.Keys(n), func(a, b *column) int { return a.number - b.number })
}

// anyOf joins needs with OR, which keeps the columns that all of them constrain.
func anyOf(alternatives []needs) needs {
	byColumn := map[*column][]constraint{}
	for _, n := range alternatives {
		for col, c := range n {
			byColumn[col] = append(byColumn[col], c)
		}
	}
	either := needs{}
	for col, list := range byColumn {
		if len(list) == len(alternatives) {
			either[col] = anyConstraint(list)
		}
	}
	return either
}

// filter converts the needs of a table.
func (n needs) filter() Filter {
	f := Filter{MinT: 0, MaxT: -1, Ranges: unconstrained().ranges}
	for _, col := range n.columns() {
		c := n[col]
		if col.isTime() {
			f.Ranges = c.ranges
		}
		if c.values != nil {
			f.Labels = append(f.Labels, LabelTest{Column: col.name, Values: c.values})
		}
		for _, other := range c.others {
			other.Column = col.name
			f.others = append(f.others, other)
		}
	}
	if len(f.Ranges) > 0 {
		f.MinT, f.MaxT = f.Ranges[0].MinT, f.Ranges[len(f.Ranges)-1].MaxT
	}
	f.others = withinMatcherLimit(f.others)
	return f
}
