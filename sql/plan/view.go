package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/grafana/regexp"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql/syntax"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Test restricts a label to values; it is put inside a view where DuckDB cannot
// push the query's own predicate.
type Test struct {
	Label  string // __name__ for the metric.
	Values []string
}

// Matcher passes the series that t passes. It fails if the values are too much for a regular expression. A test only saves
// reading, so the caller can then do without it.
func (t Test) Matcher() (*labels.Matcher, error) {
	if len(t.Values) == 1 {
		return labels.NewMatcher(labels.MatchEqual, t.Label, t.Values[0])
	}
	quoted := make([]string, len(t.Values))
	for i, v := range t.Values {
		quoted[i] = regexp.QuoteMeta(v)
	}
	return labels.NewMatcher(labels.MatchRegexp, t.Label, strings.Join(quoted, "|"))
}

// View is how one table is read in one query.
type View struct {
	Table   Table
	Sources []*Source // In the order of writing; memory last.
	Groups  []Group
	MinT    int64 // Rows outside are left out; MinTime and MaxTime leave out none.
	MaxT    int64
	// Ranges are sorted and disjoint. Samples in the gaps between them are left out.
	Ranges []series.TimeRange
	Tests  []Test // What the query's own predicates say; wider is right too.

	// Unused has the labels that the statement does not refer to. The view has no columns for them. It is nil for aggregates.
	Unused map[string]bool
	// Keys supplies the table's column __series__. It is nil if there is no such column, or if the only source has it.
	Keys *Keys

	Midnight Midnight // Only for aggregates.
}

// Midnight is what a view of aggregates does with the intervals that end at midnight. See Seams.
type Midnight int

// The ways to handle them.
const (
	MidnightAsStored Midnight = iota // No two sources share one.
	MidnightMerged                   // Their parts are merged, and returned after all other rows.
	MidnightOmitted                  // The view is the beginning of one that merges them.
)

// Columns inside a view; l0, l1 … are the labels in the order of the table.
const (
	colTime  = "t"
	colValue = "v"
	colStale = "s"
	colStart = "st"
	colCount = "hc"
	colSum   = "hs"
	colName  = "n"
	colRank  = "r"
	colKey   = "k"

	colSeries = "sk" // __series__

	colResets       = "x" // Of aggregates.
	prefixAggregate = "a_"
)

// inner is the name inside the view of the table's column i.
func (v *View) inner(i int) string { return inner(i, v.Table.Columns[i]) }

// inner names column i of a table inside views and in the tables of rows in
// memory that they read.
func inner(i int, c Column) string {
	switch c.Kind {
	case Time:
		return colTime
	case value:
		return colValue
	case count:
		return colCount
	case Sum:
		return colSum
	case start:
		return colStart
	case Name:
		return colName
	case Key:
		return colSeries
	case aggregate:
		return prefixAggregate + c.Name
	default:
		return fmt.Sprintf("l%d", i)
	}
}

// byMask cuts sources in those that tombstones hide nothing of and the others:
// the first need not read columns that only tombstones ask for.
func byMask(sources []*Source) [2][]*Source {
	var out [2][]*Source
	for _, s := range sources {
		if s.Masked == nil {
			out[0] = append(out[0], s)
		} else {
			out[1] = append(out[1], s)
		}
	}
	return out
}

func filter(conditions ...string) string {
	conditions = slices.DeleteFunc(conditions, func(c string) bool { return c == "" })
	if len(conditions) == 0 {
		return ""
	}
	return " WHERE " + strings.Join(conditions, " AND ")
}

// carried are the columns that leave a branch of the view.
func (v *View) carried() []string {
	var list []string
	for i, c := range v.Table.Columns {
		if !v.Unused[c.Label] {
			list = append(list, v.inner(i))
		}
	}
	return list
}

// SQL is the statement that makes the view, called name (quoted as needed).
func (v *View) SQL(name string) string {
	if v.Keys != nil {
		return createView(name, v.withKeys())
	}
	return createView(name, v.rows())
}

func createView(name, query string) string { return "CREATE OR REPLACE VIEW " + name + " AS " + query }

// rows is the query that reads the sources.
func (v *View) rows() string {
	if v.Table.Resolution > 0 {
		return v.aggregated()
	}
	overlapping, rest := v.splitByOverlap()
	parts := v.scans(rest)
	if len(v.Groups) > 0 {
		parts = append(parts, v.deduplicated(overlapping))
	}
	if len(parts) == 0 {
		return v.Table.noRows()
	}
	var list []string
	for i, c := range v.Table.Columns {
		if !v.Unused[c.Label] {
			list = append(list, v.inner(i)+" AS "+syntax.QuoteName(c.Name))
		}
	}
	return fmt.Sprintf("SELECT %s FROM (%s)", strings.Join(list, ", "), strings.Join(parts, "\nUNION ALL "))
}

// Leading returns the sources that need no deduplication, in the order in which the view returns their rows. A view of the first
// n returns the first rows of the whole view, if that has a fixed order. It has none with tombstones or deduplication.
func (v *View) Leading() []*Source {
	_, rest := v.splitByOverlap()
	parts := byMask(rest)
	return slices.Concat(parts[:]...)
}

func (v *View) pick(indexes []int) []*Source {
	out := make([]*Source, len(indexes))
	for k, i := range indexes {
		out[k] = v.Sources[i]
	}
	return out
}

// scans reads sources that share nothing; staleness markers are left out.
func (v *View) scans(sources []*Source) []string {
	var parts []string
	for _, some := range byMask(sources) {
		for _, files := range v.lists(some) {
			from := v.from(files, 0, false)
			parts = append(parts, "SELECT "+strings.Join(v.carried(), ", ")+" FROM ("+from+")"+filter(notStale(files)))
		}
	}
	return parts
}

func notStale(sources []*Source) string {
	if slices.ContainsFunc(sources, func(s *Source) bool { return s.Stale }) {
		return "NOT " + colStale
	}
	return ""
}

// Kind says what a column is.
type Kind int

// The kinds of column.
const (
	Time Kind = iota
	value
	Label
	count
	Sum
	start
	Name
	aggregate // Of a bucket; Column.Name says which.
	Key       // __series__
)

// The names of the columns that are not labels.
const (
	timeColumn  = "time"
	valueColumn = "value"
	countColumn = "count"
	sumColumn   = "sum"
	startColumn = "start_time"
	NameColumn  = "__name__"
)

// reserved are no names of labels, whether a table shows the column or not: a label
// keeps its column's name when the first histogram arrives. In lower case: SQL does
// not tell letter case apart.
var reserved = []string{timeColumn, valueColumn, countColumn, sumColumn, startColumn, NameColumn}

// Column is one column of a table.
type Column struct {
	Kind  Kind
	Name  string // As SQL sees it, without quotes.
	Label string // Of a Label.
}

// Type is the column's SQL type.
func (c Column) Type() string {
	switch c.Kind {
	case aggregate:
		return aggregateType(c.Name)
	case Time, start:
		return "TIMESTAMPTZ"
	case value, count, Sum:
		return "DOUBLE"
	case Key:
		return "BIGINT"
	default:
		return "VARCHAR"
	}
}

// Table is what SQL sees of one metric, or of all.
type Table struct {
	Metric  string // "" is samples: all metrics in one, with the column __name__.
	Columns []Column
	// Resolution, in milliseconds, of a table of aggregates; 0 of samples.
	Resolution int64
	// Histograms and Starts: some row may have one.
	Histograms, Starts bool
	// Alike: labels differ by letter case alone, so that names rest on the statement.
	Alike bool
}

// MetricTable is the table of one metric.
func MetricTable(t manifest.Table) Table {
	out := Table{Metric: t.Metric, Histograms: t.Histograms, Starts: t.Starts}
	out.columns(t.Labels)
	return out
}

// SamplesTable is the table of all metrics.
func SamplesTable(tables []manifest.Table) Table {
	out := Table{Columns: []Column{{Kind: Name, Name: NameColumn}}}
	var names []string
	for _, t := range tables {
		names = append(names, t.Labels...)
		out.Histograms = out.Histograms || t.Histograms
		out.Starts = out.Starts || t.Starts
	}
	slices.Sort(names)
	out.columns(slices.Compact(names))
	return out
}

func (t *Table) columns(labels []string) {
	t.Columns = append(t.Columns, Column{Kind: Time, Name: timeColumn}, Column{Kind: value, Name: valueColumn})
	t.addLabels(labels)
	if t.Histograms {
		t.Columns = append(t.Columns, Column{Kind: count, Name: countColumn}, Column{Kind: Sum, Name: sumColumn})
	}
	if t.Starts {
		t.Columns = append(t.Columns, Column{Kind: start, Name: startColumn})
	}
}

func (t *Table) addLabels(labels []string) {
	for _, l := range labels {
		t.Columns = append(t.Columns, Column{Kind: Label, Label: l})
	}
	if err := t.Spell(nil); err != nil {
		panic("BUG: nothing was written, and yet in two ways: " + err.Error())
	}
}

// Find returns the column that SQL calls name, whatever its letter case.
func (t *Table) Find(name string) (Column, bool) {
	name = syntax.Fold(name)
	for _, c := range t.Columns {
		if len(c.Name) == len(name) && syntax.Fold(c.Name) == name {
			return c, true
		}
	}
	return Column{}, false
}

// Stub is a view of the table without rows, for those who only ask what there is.
func (t *Table) Stub(name string) string { return createView(name, t.noRows()) }

func (t *Table) noRows() string {
	list := make([]string, len(t.Columns))
	for i, c := range t.Columns {
		list[i] = "NULL::" + c.Type() + " AS " + syntax.QuoteName(c.Name)
	}
	return "SELECT " + strings.Join(list, ", ") + " WHERE false"
}

// The columns of a table of aggregates that are neither time, which is the end of
// the bucket, nor labels, and their types.
var aggregates = []struct{ name, kind string }{
	{"count", "BIGINT"}, {"min", "DOUBLE"}, {"max", "DOUBLE"}, {"sum", "DOUBLE"}, {"first", "DOUBLE"}, {"last", "DOUBLE"},
	{"first_time", "TIMESTAMPTZ"}, {"last_time", "TIMESTAMPTZ"}, {IncreaseColumn, "DOUBLE"},
}

const (
	// IncreaseColumn has the growth from the first to the last sample of an interval.
	IncreaseColumn = "increase_within"
	// StoredIncrease is its name in files. No column of a table has that name, because sum(increase) would seem to be the growth of
	// a counter, but lack the growth between intervals.
	StoredIncrease = "increase"
)

// reservedInAggregates are no names of labels in a table of aggregates.
var reservedInAggregates = func() []string {
	names := append(slices.Clone(reserved), StoredIncrease)
	for _, a := range aggregates {
		names = append(names, a.name)
	}
	return names
}()

func aggregateType(name string) string {
	for _, a := range aggregates {
		if a.name == name {
			return a.kind
		}
	}
	panic("BUG: no aggregate is called " + name)
}

func texts(values []string) string {
	quoted := make([]string, len(values))
	for i, s := range values {
		quoted[i] = Text(s)
	}
	return strings.Join(quoted, ", ")
}

// Text writes s as an expression of SQL. No statement can hold a zero byte.
func Text(s string) string {
	quoted := syntax.QuoteText(s)
	if strings.ContainsRune(s, 0) {
		quoted = "(" + strings.ReplaceAll(quoted, "\x00", "' || chr(0) || '") + ")"
	}
	return quoted
}

// labelPrefix is put before the name of a label whose own name is another column's.
const labelPrefix = "label_"

// Visible is how SQL writes a name: no statement can hold a zero byte.
func Visible(name string) string { return strings.ReplaceAll(name, "\x00", "␀") }

// wish is a label and the name that its column has if no other label wants it, too.
type wish struct {
	label, name string
	order       int // Of labels that want one name the least gets it.
}

// wishes rest on each label alone.
func wishes(labels, reserved []string) []wish {
	out := make([]wish, len(labels))
	for i, l := range labels {
		w := wish{label: l, name: Visible(l)}
		folded := syntax.Fold(l)
		switch {
		case slices.Contains(reserved, folded):
			w.name, w.order = labelPrefix+l, 2 // A label that really has this name takes precedence.
		case w.name != l:
			w.order = 4
		}
		if folded != l {
			w.order++
		}
		out[i] = w
	}
	slices.SortFunc(out, func(a, b wish) int { return cmp.Or(cmp.Compare(a.order, b.order), cmp.Compare(a.label, b.label)) })
	return out
}

// Spell names the columns of labels. To SQL, names that differ by the case of ASCII
// letters alone are one; to Prometheus they are several labels. Which of them has the
// name is decided by the statement: written are the names of columns as it writes
// them, and each is the label that is spelled so. The others have labelPrefix before
// theirs, once or more.
//
// The error wraps series.ErrInvalid: the statement writes two such names.
func (t *Table) Spell(written []string) error {
	names := t.wishes()
	taken := map[string]string{} // By folded name.
	for _, r := range t.reserved() {
		taken[r] = r
	}
	chosen, err := choose(names, written, taken)
	if err != nil {
		return err
	}
	// Assign the preferred names first, so that no renamed label takes the name of another label.
	for _, w := range names {
		if chosen[w.label] == "" && taken[syntax.Fold(w.name)] == "" {
			taken[syntax.Fold(w.name)], chosen[w.label] = w.name, w.name
		}
	}
	t.Alike = false
	columns := t.labels()
	for i, w := range names {
		name := chosen[w.label]
		if name == "" {
			for name = w.name; taken[syntax.Fold(name)] != ""; name = labelPrefix + name {
				t.Alike = true
			}
			taken[syntax.Fold(name)] = name
		}
		columns[i] = Column{Kind: Label, Name: name, Label: w.label}
	}
	slices.SortFunc(columns, func(a, b Column) int { return cmp.Compare(a.Name, b.Name) })
	return nil
}

// Candidates returns the labels that a column name could refer to, sorted. A name that spells a
// label exactly refers only to that label.
func (t *Table) Candidates(name string) []string {
	column, ok := t.Find(name)
	if !ok || column.Kind != Label {
		return nil
	}
	out := []string{column.Label}
	if Visible(column.Label) == name {
		return out
	}
	names := t.wishes()
	preferred := names[slices.IndexFunc(names, func(w wish) bool { return w.label == column.Label })].name
	exactCase := spelled(names, countFolded(names), name) == column.Label
	for _, w := range names {
		if syntax.Fold(Visible(w.label)) == syntax.Fold(name) || !exactCase && syntax.Fold(w.name) == syntax.Fold(preferred) {
			out = append(out, w.label)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// reserved returns the column names that no label can have in this table.
func (t *Table) reserved() []string {
	if t.Resolution > 0 {
		return reservedInAggregates
	}
	return reserved
}

// wishes returns the preferred column name of each label, in order of precedence.
func (t *Table) wishes() []wish {
	var labels []string
	for _, c := range t.labels() {
		labels = append(labels, c.Label)
	}
	return wishes(labels, t.reserved())
}

// countFolded counts the labels that prefer each column name, ignoring case.
func countFolded(names []wish) map[string]int {
	counts := map[string]int{}
	for _, w := range names {
		counts[syntax.Fold(w.name)]++
	}
	return counts
}

// labels are the columns of labels, which stand together.
func (t *Table) labels() []Column {
	from := 0
	for from < len(t.Columns) && t.Columns[from].Kind != Label {
		from++
	}
	to := from
	for to < len(t.Columns) && t.Columns[to].Kind == Label {
		to++
	}
	return t.Columns[from:to]
}

// choose gives the labels that a statement writes the names by which it does, and
// notes them in taken.
func choose(names []wish, written []string, taken map[string]string) (chosen map[string]string, err error) {
	alike := countFolded(names)
	// The shortest first: a label's own name comes before the one with labelPrefix.
	written = slices.SortedFunc(slices.Values(written), func(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b)) })
	chosen = map[string]string{}
	for _, name := range written {
		label := spelled(names, alike, name)
		other := taken[syntax.Fold(name)]
		switch {
		case label == "":
		case chosen[label] != "" && other == "":
			taken[syntax.Fold(name)] = name // No column's: DuckDB says so, if the statement means one.
		case chosen[label] != "":
		case other != "":
			return nil, series.Errorf(series.ErrInvalid, "columns %q and %q are different labels that differ only in case: refer to the second as %q",
				other, name, labelPrefix+name)
		default:
			taken[syntax.Fold(name)], chosen[label] = name, name
		}
	}
	return chosen, nil
}

// spelled is the label that a statement means by a name: the one whose name it is or,
// of several that want one name, the one that it is after labelPrefix; "" if there is
// none.
func spelled(names []wish, alike map[string]int, name string) string {
	for prefixes, ok := 0, true; ok; prefixes++ {
		var same []string
		for _, w := range names {
			if w.name == name {
				same = append(same, w.label)
			}
		}
		if len(same) > 0 && (prefixes == 0 || alike[syntax.Fold(name)] > 1) {
			return same[min(prefixes, len(same)-1)]
		}
		name, ok = strings.CutPrefix(name, labelPrefix)
	}
	return ""
}
