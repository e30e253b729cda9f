package plan

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// This file removes overwritten rows from a view. DuckDB needs memory and planning time for each column of each scan and
// join, so all groups share their scans and one join on one key.

// splitByOverlap returns the positions of the sources that are in a group, by rank, and the other sources. The oldest source
// of each group comes first, and the others follow in the order of writing.
func (v *View) splitByOverlap() (overlapping []int, rest []*Source) {
	var later []int
	for _, g := range v.Groups {
		overlapping, later = append(overlapping, g.Sources[0]), append(later, g.Sources[1:]...)
	}
	slices.Sort(later)
	overlapping = append(overlapping, later...)
	rest = slices.Clone(v.Sources)
	for _, i := range overlapping {
		rest[i] = nil
	}
	return overlapping, slices.DeleteFunc(rest, func(s *Source) bool { return s == nil })
}

// deduplicated reads the sources of all groups. Of the samples with one series and time, it keeps the one that series.Merge
// keeps: staleness markers lose and are not shown, and otherwise the higher rank wins.
//
// The join holds only the keys of rows that can win, which excludes the oldest and usually largest source of each group.
func (v *View) deduplicated(overlapping []int) string {
	sources, shared := v.pick(overlapping), v.inOverlap(overlapping)
	scan := func(first int, columns, where string, keyed bool) string {
		var parts []string
		for _, list := range v.lists(sources[first:]) {
			key := ""
			if keyed {
				key = fmt.Sprintf(", %s AS %s, %s", v.key(list), colKey, colRank)
			}
			parts = append(parts, "SELECT "+columns+key+" FROM ("+v.from(list, first, keyed)+")"+filter(where, notStale(list)))
			first += len(list)
		}
		return strings.Join(parts, " UNION ALL ")
	}
	columns := strings.Join(v.carried(), ", ")
	text := fmt.Sprintf("SELECT a.%[1]s FROM (%[2]s) a ANTI JOIN (%[3]s) b ON a.%[4]s = b.%[4]s AND a.%[5]s = b.%[5]s AND b.%[6]s > a.%[6]s",
		strings.Join(v.carried(), ", a."), scan(0, columns, shared, true), scan(len(v.Groups), colTime, shared, true), colTime, colKey, colRank)
	return text + "\nUNION ALL " + scan(0, columns, "NOT "+shared, false)
}

// inOverlap is the condition that a row is in the shared time range of its group.
func (v *View) inOverlap(overlapping []int) string {
	ranks := map[int]string{}
	for rank, i := range overlapping {
		ranks[i] = strconv.Itoa(rank)
	}
	var times, groups []string
	for _, g := range v.Groups {
		var own []string
		for _, i := range g.Sources {
			own = append(own, ranks[i])
		}
		within := fmt.Sprintf("%s BETWEEN %s AND %s", colTime, literal(g.MinT), literal(g.MaxT))
		// DuckDB would turn a long IN list into a join.
		times, groups = append(times, within), append(groups, fmt.Sprintf("%s AND list_contains([%s], %s)", within, strings.Join(own, ", "), colRank))
	}
	if times = slices.Compact(times); len(times) == 1 {
		return "(" + times[0] + ")"
	}
	// The first condition is implied by the second, but DuckDB can apply it while it reads a file.
	return "((" + strings.Join(times, " OR ") + ") AND (" + strings.Join(groups, " OR ") + "))"
}

// key is an expression that identifies the series of a row. It encodes the labels that the series has, so it does not depend on
// which other labels the sources have.
func (v *View) key(sources []*Source) string {
	parts := []string{"''"}
	for i, c := range v.Table.Columns {
		if c.Kind == Name || c.Kind == Label && hasLabel(sources, c.Label) {
			parts = append(parts, fmt.Sprintf("'%[1]d:' || strlen(%[2]s) || ':' || %[2]s", i, v.inner(i)))
		}
	}
	return "concat(" + strings.Join(parts, ", ") + ")" // It skips the parts that are NULL.
}

// hasLabel reports whether a series in the sources may have the label.
func hasLabel(sources []*Source, label string) bool {
	return slices.ContainsFunc(sources, func(s *Source) bool {
		return s.Memory() || slices.Contains(s.Columns, label) || slices.Contains(s.Mapped, label)
	})
}
