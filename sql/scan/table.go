package scan

import (
	"math"
	"slices"
	"strconv"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/read"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// Ref is a table that a statement reads from stored samples, raw or downsampled.
type Ref struct {
	syntax.Table            // Its name, and the columns, labels and times that the statement needs.
	Definition   plan.Table // Its metric and columns.
	View         string     // Its name in DuckDB, quoted.
}

// Table is one table of the statement and what is read for it: a relation, hence r.
type Table struct {
	st       *Statement
	ref      syntax.Table
	view     string // Its name in DuckDB, quoted.
	table    plan.Table
	matchers []*labels.Matcher
	residual restrict.Filter // The statement's filter, unless matchers include it.
	tests    []plan.Test
	ranges   []series.TimeRange // The parts of times that are needed.
	// narrow adds conditions such as LIKE to matchers, for reading by index and for extracts. Views apply only the tests, so
	// they must find deleted and overwritten rows by matchers. Otherwise those would reach the statement's expressions.
	narrow []*labels.Matcher
	// learned are those of narrow that come from a first look. Files without a series that satisfies them are left out.
	learned []*labels.Matcher
	// lists are the lists of values among learned. See viewTests.
	lists []plan.Test
	// lacksSources is set if narrowing has left out a file or an unflushed series.
	lacksSources bool
	pinned       bool // It has only the rows that Look has found, even if it is read by index. See narrow.go.

	few       []series.Series  // A copy of the unflushed rows, if they are too few for a file.
	fewInfo   plan.Memory      // What they are.
	memory    *plan.Source     // These as a source, whose Path is set once the worker has them. nil: there are none.
	allLabels bool             // The worker's table of them has the unused labels too.
	unflushed []*linkedPart    // The samples in memory, unless they are few.
	files     []*manifest.File // The files that remain after pruning, in the order of writing, and those of unflushed.
	pruned    pruning
	opened    map[string]*plan.Source // By file ID; nil: no series matches.
	counted   int                     // Its files that count against sql.max_files.
	sources   []*plan.Source          // Of the newest view.
	indexed   *indexed                // What was read by index; nil: nothing.
	direct    bool                    // Those rows are a table of the name, not a view.
	viewed    bool                    // There is a view of the name.
	hasKeys   bool                    // The worker has a table of its series. See deliverKeys.
	groups    []plan.Group

	// Only for a table of intervals. See intervals.go.
	intervals *read.Intervals
	periods   map[*manifest.File]*period // Of each of files.
	seams     bool                       // Two of files may share an interval that ends at midnight.
}

// pruning counts files by what excluded them.
type pruning struct {
	manifest.Pruning // Set only for EXPLAIN, because counting examines every file.

	bySeries int
	masked   int // Opened files that tombstones hide something of.
	opened   int64
	bytes    int64 // Of the opened files.
}

func (st *Statement) newTable(ref Ref) *Table {
	r := &Table{st: st, ref: ref.Table, view: ref.View, table: ref.Definition, opened: map[string]*plan.Source{}}
	r.ranges = sampleRanges(ref.Filter, r.table.Resolution)
	r.restrict(st.filter)
	if r.table.Resolution > 0 || st.noIndex || st.needs.AllRows {
		r.ref.Distinct = nil
	}
	return r
}

// Name returns the table's name as the statement writes it.
func (r *Table) Name() string { return r.ref.Name }

// Selector returns the table's metric as PromQL writes it.
func (r *Table) Selector() string {
	if model.LegacyValidation.IsValidMetricName(r.table.Metric) {
		return r.table.Metric
	}
	return "{" + strconv.Quote(r.table.Metric) + "}"
}

// Columns returns all columns of the table. The caller must not modify them.
func (r *Table) Columns() []plan.Column { return r.table.Columns }

// Resolution returns the interval of a downsampled table in milliseconds, or 0 for raw samples.
func (r *Table) Resolution() int64 { return r.table.Resolution }

// Matchers returns matchers that all needed series satisfy. The caller must not modify them.
func (r *Table) Matchers() []*labels.Matcher { return r.narrow }

// restrict turns what the statement asks of label columns, and its filter, into matchers.
func (r *Table) restrict(filter restrict.Filter) {
	if r.table.Metric != "" {
		r.matchers = append(r.matchers, labels.MustNewMatcher(labels.MatchEqual, labels.MetricName, r.table.Metric))
	}
	for _, t := range r.ref.Filter.Labels {
		if label := r.labelOf(t.Column); label != "" {
			test := plan.Test{Label: label, Values: t.Values}
			if m, err := test.Matcher(); err == nil {
				r.tests, r.matchers = append(r.tests, test), append(r.matchers, m)
			}
		}
	}
	if selectors := filter.Alternatives(); len(selectors) == 1 {
		r.matchers = append(r.matchers, selectors[0]...)
	} else {
		r.residual = filter
	}
	r.narrow = slices.Clone(r.matchers)
	for _, m := range r.ref.OtherMatchers() {
		if m.Name = r.labelOf(m.Name); m.Name != "" {
			r.narrow = append(r.narrow, m)
		}
	}
}

// labelOf returns the label that a column shows, or "".
func (r *Table) labelOf(column string) string {
	c, ok := r.table.Find(column)
	if ok && c.Kind == plan.Name {
		return labels.MetricName
	}
	return c.Label
}

// selectsAll reports whether r has no matcher, except for the one that names its metrics if named is set.
func (r *Table) selectsAll(named bool) bool {
	return !r.residual.Restricts() && (len(r.matchers) == 0 || named && len(r.matchers) == 1)
}

// selectsSeries reports whether the statement needs only some series of r's metrics.
func (r *Table) selectsSeries() bool {
	return r.residual.Restricts() || slices.ContainsFunc(r.narrow, func(m *labels.Matcher) bool { return m.Name != labels.MetricName })
}

// allows reports whether a series that satisfies r.matchers passes the statement's filter.
func (r *Table) allows(e block.Entry) bool {
	return !r.residual.Restricts() || r.residual.Allows(e.TemporaryLabels())
}

func (r *Table) minT() int64 { return r.ref.Filter.MinT }

func (r *Table) maxT() int64 { return r.ref.Filter.MaxT }

// kind is the kind of files that r is read from.
func (r *Table) kind() manifest.Kind {
	if r.table.Resolution > 0 {
		return manifest.Aggregates(r.table.Resolution)
	}
	return manifest.Samples
}

// times are those of the samples that r asks for: a bucket in its range may be of
// samples before it.
func (r *Table) times() (minT, maxT int64) { return widened(r.minT(), r.maxT(), r.table.Resolution) }

// rowTimes bounds the times of the rows that r needs from samples in minT … maxT.
//
// The time of a downsampled row is the end of its interval, which can be after its last sample. An interval that ends at
// midnight is even in the files of two days, and a step that had only the later one would return half of it.
func (r *Table) rowTimes(minT, maxT int64) (int64, int64) {
	_, maxT = widened(minT, maxT, r.table.Resolution)
	return max(minT, r.minT()), min(maxT, r.maxT())
}

func widened(minT, maxT, by int64) (int64, int64) {
	if minT > math.MinInt64+by {
		minT -= by
	}
	if maxT < math.MaxInt64-by {
		maxT += by
	}
	return minT, maxT
}

// fileMatchers returns the matchers by which whole files are left out.
func (r *Table) fileMatchers() []*labels.Matcher { return slices.Concat(r.matchers, r.learned) }

// prune asks the catalog for the files of r.
func (st *Statement) prune(r *Table) {
	minT, maxT := r.times()
	matchers := r.fileMatchers()
	spanned := st.snapshot.Files(st.tenant, r.kind(), minT, maxT, matchers...)
	needed := slices.DeleteFunc(slices.Clone(spanned), r.skips)
	inGaps := len(spanned) - len(needed)
	if r.table.Resolution == 0 { // Otherwise findPeriods or part has set them.
		r.files = needed
	}
	for _, p := range r.unflushed { // Written last.
		if !r.skips(&p.file) {
			r.files = append(r.files, &p.file)
		}
	}
	if st.explain {
		r.pruned.Pruning = st.snapshot.Explain(st.tenant, r.kind(), minT, maxT, matchers...)
		r.pruned.Time += inGaps
	}
}
