package scan

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/storage/block"
	"herringbone/storage/series"
)

// This file narrows tables by what a first look at their rows has shown, such as the newest time.
//
// What a scout finds must still be true when the statement runs. A scout and a narrowed table are therefore parts of the table that
// Look has found: they have its snapshot and its unflushed rows. A read by index would take a snapshot of its own, so a table that
// has had a scout is pinned. See pinned.go.
//
// They share nothing else. Masks and extracts cover only the filter of the table that they were made for.

// part returns a new table with the rows of r that also pass a filter.
func (r *Table) part(filter syntax.Filter) *Table {
	p := &Table{
		st: r.st, ref: r.ref, view: r.view, table: r.table, opened: map[string]*plan.Source{},
		matchers: r.matchers, residual: r.residual, tests: r.tests, unflushed: r.unflushed, pinned: r.pinned,
		intervals: r.intervals, periods: r.periods, seams: r.seams,
	}
	p.ref.Filter = r.ref.Filter.Within(filter.Ranges)
	p.ranges = sampleRanges(p.ref.Filter, p.table.Resolution)
	p.learned, p.lists = r.newMatchers(filter)
	p.narrow = slices.Concat(r.narrow, p.learned)
	p.keepFew(r)
	if r.table.Resolution > 0 {
		p.files = slices.DeleteFunc(slices.Clone(r.files), p.skips)
	}
	r.st.prune(p)
	p.lacksSources = len(p.files) < len(r.files) || len(p.few) < len(r.few)
	return p
}

// viewTests returns the tests of a view over r.sources.
//
// The statement's own conditions remove the series that a learned list excludes, but only after expressions have seen them. If some
// of their rows were left out, those could fail on an overwritten sample or a partial sum, so the view must test the list. Otherwise
// it does not, because a long list makes a scan slower.
func (r *Table) viewTests() []plan.Test {
	hasExtract := slices.ContainsFunc(r.sources, func(s *plan.Source) bool { return s.Extract != nil })
	if hasPartialSeries := r.lacksSources || r.pruned.bySeries > 0 || hasExtract; hasPartialSeries {
		return slices.Concat(r.tests, r.lists)
	}
	return r.tests
}

// newMatchers returns the conditions of a filter on labels that r does not have yet, and the lists of values among them.
func (r *Table) newMatchers(filter syntax.Filter) (matchers []*labels.Matcher, lists []plan.Test) {
	for _, t := range filter.Labels {
		test := plan.Test{Label: r.labelOf(t.Column), Values: t.Values}
		same := func(o plan.Test) bool { return o.Label == test.Label && slices.Equal(o.Values, test.Values) }
		if test.Label == "" || slices.ContainsFunc(r.tests, same) {
			continue
		}
		if m, err := test.Matcher(); err == nil {
			matchers, lists = append(matchers, m), append(lists, test)
		}
	}
	for _, m := range (&syntax.Table{Filter: filter}).OtherMatchers() {
		m.Name = r.labelOf(m.Name)
		same := func(o *labels.Matcher) bool { return o.Name == m.Name && o.Type == m.Type && o.Value == m.Value }
		if m.Name != "" && !slices.ContainsFunc(r.narrow, same) {
			matchers = append(matchers, m)
		}
	}
	return matchers, lists
}

// keepFew gives r the series that it may need among the few unflushed ones of another table.
func (r *Table) keepFew(of *Table) {
	r.fewInfo.Stale = of.fewInfo.Stale
	for i, ref := range of.fewInfo.Refs {
		if overlapping(ref, r.ranges) > 0 && r.matches(of.few[i].Labels()) {
			r.few, r.fewInfo.Refs = append(r.few, of.few[i]), append(r.fewInfo.Refs, ref)
			r.fewInfo.Rows += ref.Rows
		}
	}
	if len(r.few) > 0 {
		r.memory = memorySource("", &r.fewInfo)
	}
}

// Narrow returns the table that replaces r, and has only the rows that also pass a filter. r must not have been shown.
func (r *Table) Narrow(filter syntax.Filter) *Table {
	narrowed := r.part(filter)
	r.st.tables[slices.Index(r.st.tables, r)] = narrowed
	r.st.indexes -= r.counted
	return narrowed
}

// Scout returns a table for a first look at the columns and rows that one use of r needs. Its view is in the schema main and has
// the returned name. The caller calls Discard.
func (r *Table) Scout(use syntax.Table) (scout *Table, name string) {
	r.pinned = true
	r.st.scouts++
	name = fmt.Sprintf("__scout_%d", r.st.scouts)
	scout = r.part(use.Filter)
	scout.ref.Distinct = nil
	scout.lists = nil // Its own query has those conditions.
	scout.view, scout.viewed, scout.ref.Columns = "main."+name, true, use.Columns
	scout.table.Columns = slices.DeleteFunc(slices.Clone(r.table.Columns), func(c plan.Column) bool { return c.Kind == plan.Key })
	return scout, name
}

// Discard frees what a scout has delivered, so that it does not count against the statement's limits. Whole files stay, because the
// narrowed table may need the same ones.
func (r *Table) Discard() error {
	st := r.st
	r.reportReads(&st.scouted)
	st.indexes -= r.counted
	for _, s := range r.opened {
		var bytes int64
		switch {
		case s != nil && s.Extract != nil:
			bytes = s.Extract.Bytes
		case s != nil && s.Computed:
			bytes = s.File.Size
		default:
			continue
		}
		for _, path := range s.Paths() {
			if err := os.Remove(path); err != nil {
				return series.Classify(err)
			}
		}
		st.disk.AddExtracted(-bytes)
	}
	if r.indexed != nil {
		r.indexed.trace = nil // It has been reported.
	}
	return st.dropIndexed(r)
}

// A label with more values, or longer ones, narrows nothing. They become a regular expression.
const maxListedValues, maxListedBytes = 1000, 64 << 10

// LabelValues returns the sorted values of some label columns among the series of a scout that the caller may read. They include
// every value in its rows. A column is left out if it has too many.
//
// It returns an *IncompleteError if samples were dropped, because their series would be missing.
func (r *Table) LabelValues(columns []string) (map[string][]string, error) {
	if r.table.Resolution > 0 { // Its series are known only once its rows are computed.
		return nil, nil
	}
	if err := r.st.checkKept(r, r.minT(), r.maxT()); err != nil {
		return nil, err
	}
	sources, err := r.st.openAll(r)
	if err != nil {
		return nil, err
	}
	var lists []*valueList
	for _, column := range columns {
		if label := r.labelOf(column); label != "" {
			lists = append(lists, &valueList{column: column, label: label, values: map[string]bool{}})
		}
	}
	err = r.eachNeededWhile(sources, func(ref block.Ref) bool {
		ls := ref.Labels()
		lists = slices.DeleteFunc(lists, func(l *valueList) bool { return !l.add(ls.Get(l.label)) })
		return len(lists) > 0
	})
	values := map[string][]string{}
	for _, l := range lists {
		values[l.column] = slices.Sorted(maps.Keys(l.values))
	}
	return values, err
}

// valueList collects the values of one label.
type valueList struct {
	column, label string
	values        map[string]bool
	bytes         int
}

// add reports whether the list can still be used.
func (l *valueList) add(value string) bool {
	if value == "" || l.values[value] {
		return true
	}
	l.values[strings.Clone(value)] = true // It would keep all labels of its series in memory.
	l.bytes += len(value)
	return len(l.values) <= maxListedValues && l.bytes <= maxListedBytes && utf8.ValidString(value)
}
