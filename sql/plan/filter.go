package plan

import (
	"regexp/syntax"
	"slices"
	"strings"

	"github.com/prometheus/prometheus/model/labels"
)

// allowed returns the condition that a row of the files passes the view's filter, or "" if there is no filter.
// everywhere is false if some of the files lack a column that it uses.
func (v *View) allowed(files []*Source) (condition string, everywhere bool) {
	if !v.Filter.Restricts() {
		return "", true
	}
	everywhere = true
	var alternatives []string
	for _, selector := range v.Filter.Alternatives() {
		var all []string
		for _, m := range selector {
			column, inAll := NameColumn, true
			if m.Name != labels.MetricName {
				column, inAll = labelFrom(m.Name, files)
			}
			all, everywhere = append(all, matches(column, m)), everywhere && inAll
		}
		alternatives = append(alternatives, strings.Join(all, " AND "))
	}
	return "(" + strings.Join(alternatives, " OR ") + ")", everywhere
}

// matches translates a matcher. A missing label is NULL in a file, and the empty string to a matcher.
func matches(column string, m *labels.Matcher) (condition string) {
	switch {
	case m.Type == labels.MatchEqual || m.Type == labels.MatchNotEqual:
		condition = column + " = " + Text(m.Value)
	case len(m.SetMatches()) > 0:
		condition = column + " IN (" + texts(m.SetMatches()) + ")"
	default:
		pattern := "(?s)" + m.Value
		if parsed, err := syntax.Parse(pattern, syntax.Perl); err == nil {
			pattern = parsed.String() // The RE2 in DuckDB lacks some of Go's newer syntax.
		}
		condition = "regexp_full_match(" + column + ", " + Text(pattern) + ")"
	}
	if m.Type == labels.MatchNotEqual || m.Type == labels.MatchNotRegexp {
		condition = "NOT (" + condition + ")"
	}
	if m.Matches("") {
		condition += " OR " + column + " IS NULL"
	}
	return "(" + condition + ")"
}

// barrier ends the SELECT of a view that has a filter. Without it, DuckDB may evaluate the statement's conditions before the
// filter, and an error such as a failed cast would quote a hidden row. Conditions cannot move below a LIMIT, so the view
// applies the time range and the leakproof conditions itself. It does so after deduplication, so that an overwritten
// value cannot reappear, and DuckDB moves them into the scans where that is correct.
func (v *View) barrier() string {
	if !v.Filter.Restricts() {
		return ""
	}
	var from, to string
	if v.MinT != MinTime {
		from = colTime + " >= " + literal(v.MinT)
	}
	if v.MaxT != MaxTime {
		to = colTime + " <= " + literal(v.MaxT)
	}
	return filter(from, to, v.Leakproof) + " LIMIT 1000000000000000000"
}

// Resolve returns the name inside the view and the type of a column, or empty strings if the view does not have it.
func (v *View) Resolve(column string) (expression, kind string) {
	c, ok := v.Table.Find(column)
	if !ok || v.Unused[c.Label] {
		return "", ""
	}
	return v.inner(slices.Index(v.Table.Columns, c)), c.Type()
}
