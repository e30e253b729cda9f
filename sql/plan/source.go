package plan

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql/syntax"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// All times.
const (
	MinTime = math.MinInt64
	MaxTime = math.MaxInt64
)

// Source is one place that holds rows of a table: a file, or what is in memory.
type Source struct {
	File  *manifest.File // nil for memory.
	Index *block.File    // nil for memory.
	// Path is where the child finds the file; for memory, its table.
	Path string
	// MinT and MaxT bound the rows that the query may want, in milliseconds: of
	// the whole file, or of its matching series if they are known.
	MinT, MaxT int64
	Rows       int64 // Of the matching series, if they are known; else of the file.
	// Estimate is about how many rows the query needs of a file, or 0 if DuckDB is to guess.
	Estimate int64

	Columns []string // Labels that are columns of the file.
	Names   []string // Of these columns.
	Mapped  []string // Labels that some of its series have only in __labels__.
	Stale   bool     // It may have staleness markers.
	Masked  *Masked  // What tombstones hide of it.

	// Extract is set instead of Path if the worker gets only the selected rows of File. Columns, Names, Mapped and Stale then
	// describe that copy.
	Extract *Extract

	// Unflushed: it is a file of what is only in memory. All such files together have it once: what
	// this one has of the times in Except does not count.
	Unflushed bool
	Except    []series.TimeRange

	// Computed: it is a file of intervals that the node has made for this statement.
	Computed bool

	// Each calls fn for the matching series that have samples in the range, until it returns false. Series that are hidden
	// are left out. fn must not keep them.
	Each func(minT, maxT int64, fn func(block.Ref) bool) error
}

// Extract is a copy of some rows of a file.
type Extract struct {
	Paths       []string // Files with the same columns and consecutive ranges of series.
	Rows, Bytes int64
}

// Paths returns the files in which the worker finds the rows of s.
func (s *Source) Paths() []string {
	if s.Extract != nil {
		return s.Extract.Paths
	}
	return []string{s.Path}
}

// Memory reports whether s is what is not flushed yet.
func (s *Source) Memory() bool { return s.File == nil }

// meets reports whether s and o may have samples of one time.
func (s *Source) meets(o *Source) bool { return s.MinT <= o.MaxT && o.MinT <= s.MaxT }

// maySharePartition: series of one template's different buckets are different.
func (s *Source) maySharePartition(o *Source) bool {
	if s.Unflushed && o.Unflushed {
		return false
	}
	return s.Memory() || o.Memory() || s.File.MayShareSeries(o.File)
}

// literal is a time in SQL. Years that have no four digits are clamped: no
// sample can be outside of what DuckDB can say.
func literal(ms int64) string {
	t := time.UnixMilli(max(min(ms, 253402300799999), -62135596800000)).UTC()
	return "TIMESTAMPTZ '" + t.Format("2006-01-02 15:04:05.000") + "+00'"
}

// apart reports whether s must be read by a scan of its own: it has a column that no
// statement can name, or one that hides DuckDB's number of the file. Older versions
// wrote such columns.
func (s *Source) apart() bool {
	return slices.ContainsFunc(s.Names, func(name string) bool { return strings.ContainsRune(name, 0) || syntax.Fold(name) == fileIndex })
}

// labelFrom is the expression for a label; everywhere is false if not all files
// have all columns that it names.
func labelFrom(label string, files []*Source) (expression string, everywhere bool) {
	var places []string
	columns, mapped := 0, false
	for _, f := range files {
		i := slices.Index(f.Columns, label)
		if i < 0 {
			mapped = mapped || slices.Contains(f.Mapped, label)
			continue
		}
		columns++
		if name := syntax.QuoteName(f.Names[i]); !slices.Contains(places, name) {
			places = append(places, name)
		}
		if len(files) == 1 && f.apart() {
			places[0] = numbered(i)
		}
	}
	everywhere = columns == 0 || columns == len(files) && len(places) == 1
	if mapped {
		places = append(places, "__labels__["+Text(label)+"]")
	}
	switch len(places) {
	case 0:
		return "NULL::VARCHAR", true
	case 1:
		return places[0], everywhere
	default:
		return "COALESCE(" + strings.Join(places, ", ") + ")", everywhere
	}
}

// lists cuts sources into those that one scan can read, in their order. A table of memory is read alone, as is a file that has
// excepted times or must be read apart. The columns of other files must not differ by letter case alone, because DuckDB would take
// them for one column. Nor may one column name stand for different labels, as it can if only some files are Iceberg-compatible.
func (v *View) lists(sources []*Source) [][]*Source {
	var out [][]*Source
	known := map[string]series.Field{} // By folded column name.
	alone := true                      // Nothing can be added to the last list.
	for _, s := range sources {
		n, own := len(out), s.Memory() || len(s.Except) > 0 || s.apart()
		if alone || own || !agrees(known, s) {
			out = append(out, nil)
			n, known = n+1, map[string]series.Field{}
		}
		alone = own
		for i, c := range s.Names {
			known[syntax.Fold(c)] = series.Field{Label: s.Columns[i], Column: c}
		}
		out[n-1] = append(out[n-1], s)
	}
	return out
}

func agrees(known map[string]series.Field, s *Source) bool {
	for i, c := range s.Names {
		if f, ok := known[syntax.Fold(c)]; ok && (f.Column != c || f.Label != s.Columns[i]) {
			return false
		}
	}
	return true
}

// from selects columns, by their names inside the view, from sources that one scan can read. first is the rank of the first
// source. Unused labels are selected only for tombstones, or for the key if keyed is set.
func (v *View) from(sources []*Source, first int, keyed bool) string {
	if sources[0].Memory() {
		return v.fromMemory(sources[0], first)
	}
	list := []string{`"time" AS ` + colTime, `"value" AS ` + colValue, `__stale__ AS ` + colStale, rank(sources, first)}
	union := false
	for i, c := range v.Table.Columns {
		needed := !v.Unused[c.Label] || keyed && hasLabel(sources, c.Label) || tombstonesTest(sources, c.Label)
		if c.Kind == Time || c.Kind == value || !needed {
			continue
		}
		expression, everywhere := fileColumn(c, sources)
		list = append(list, expression+" AS "+v.inner(i))
		union = union || !everywhere
	}
	conditions, everywhere := v.tests(sources)
	conditions = append(conditions, v.times(`"time"`, sources)...)
	scan := fmt.Sprintf("SELECT %s FROM %s%s", strings.Join(list, ", "), readParquet(sources, union || !everywhere), filter(conditions...))
	return v.shown(scan, sources, first, colTime, colTime)
}

// rank is the column that numbers the sources of a scan from first on. All files of one source have the same rank.
func rank(sources []*Source, first int) string {
	var sourceOfFile []string
	for i, s := range sources {
		for range s.Paths() {
			sourceOfFile = append(sourceOfFile, fmt.Sprint(i))
		}
	}
	number := fmt.Sprint(first)
	switch {
	case len(sources) == 1:
	case len(sources) == len(sourceOfFile):
		number += " + " + fileIndex
	default:
		number += " + [" + strings.Join(sourceOfFile, ", ") + "][" + fileIndex + "::BIGINT + 1]"
	}
	return "(" + number + ")::BIGINT AS " + colRank
}

// fileColumn is the expression for a column of the table in files; everywhere is
// false if not all of them have all columns that it names.
func fileColumn(c Column, files []*Source) (expression string, everywhere bool) {
	switch c.Kind {
	case count:
		return "__hist_count__", true
	case Sum:
		return "__hist_sum__", true
	case start:
		return "__start_time__", true
	case Name:
		return "__name__", true
	default:
		return labelFrom(c.Label, files)
	}
}

// fileIndex is DuckDB's column with the number of a row's file within a scan, unless
// the files have one of that name.
const fileIndex = "file_index"

func numbered(label int) string { return fmt.Sprintf("c%d", label) }

func readParquet(sources []*Source, union bool) string {
	var paths []string
	var rows int64
	for _, s := range sources {
		rows += s.Estimate
		for _, path := range s.Paths() {
			paths = append(paths, syntax.QuoteText(path))
		}
	}
	option := ""
	if union {
		option = ", union_by_name = true"
	}
	if rows > 0 {
		option += fmt.Sprintf(", explicit_cardinality = %d", rows)
	}
	scan := "read_parquet([" + strings.Join(paths, ", ") + "]" + option + ")"
	if !sources[0].apart() {
		return scan
	}
	names := []string{labels.MetricName} // The first columns of every file.
	for i := range sources[0].Columns {
		names = append(names, numbered(i))
	}
	return scan + " t(" + strings.Join(names, ", ") + ")"
}

// tests are those of the view's labels and metric.
func (v *View) tests(files []*Source) (conditions []string, everywhere bool) {
	everywhere = true
	if v.Table.Metric != "" {
		conditions = append(conditions, "__name__ = "+Text(v.Table.Metric))
	}
	for _, t := range v.Tests {
		expression := "__name__"
		if t.Label != labels.MetricName {
			some := true
			expression, some = labelFrom(t.Label, files)
			everywhere = everywhere && some
		}
		conditions = append(conditions, oneOf(expression, t.Values))
	}
	return conditions, everywhere
}

// maxSearchedValues bounds the lists that a scan searches. The search is linear, and runs for every distinct value of a row group.
const maxSearchedValues = 100

// oneOf is the condition that a text has one of some values.
//
// A scan uses IN with several values only to skip row groups. It returns all rows of the others, and DuckDB tests them afterwards.
// The scan itself evaluates list_position, once for each entry of the column's dictionary, and returns only the matching rows.
func oneOf(expression string, values []string) string {
	in := expression + " IN (" + texts(values) + ")"
	if len(values) < 2 || len(values) > maxSearchedValues {
		return in
	}
	return in + " AND list_position([" + texts(values) + "], " + expression + ") > 0"
}

// times are the conditions on time, left out where no source needs them. Of sources with times that
// are excepted there is one.
//
// Deleted and overwritten rows are looked for only at the needed times, so no other rows may reach the statement's expressions.
func (v *View) times(column string, sources []*Source) []string {
	var out []string
	first, last := int64(MaxTime), int64(MinTime)
	for _, s := range sources {
		first, last = min(first, s.MinT), max(last, s.MaxT)
		if !s.Memory() {
			first, last = min(first, s.File.MinT), max(last, s.File.MaxT)
		}
	}
	if first < v.MinT {
		out = append(out, column+" >= "+literal(v.MinT))
	}
	if last > v.MaxT {
		out = append(out, column+" <= "+literal(v.MaxT))
	}
	for i := 1; i < len(v.Ranges); i++ {
		if before, after := v.Ranges[i-1].MaxT, v.Ranges[i].MinT; first < after && last > before {
			out = append(out, fmt.Sprintf("(%[1]s <= %[2]s OR %[1]s >= %[3]s)", column, literal(before), literal(after)))
		}
	}
	for _, s := range sources {
		for _, t := range s.Except {
			if t.MinT <= s.File.MaxT && t.MaxT >= s.File.MinT {
				out = append(out, fmt.Sprintf("%s NOT BETWEEN %s AND %s", column, literal(t.MinT), literal(t.MaxT)))
			}
		}
	}
	return out
}

// fromMemory reads the table of the rows in memory, whose columns have the names
// used here and which holds only what the query may want.
func (v *View) fromMemory(s *Source, rank int) string {
	return fmt.Sprintf("SELECT *, %d::BIGINT AS %s FROM %s%s", rank, colRank, s.Path, filter(v.times(colTime, []*Source{s})...))
}

// Step is one step of a progressive evaluation: the rows on the near side of
// Cut, which the first Count of the ordered sources hold entirely.
type Step struct {
	Count int
	Cut   int64 // Included; MinTime (descending) or MaxTime in the last step.
	Head  bool  // It has only the first series of its one source.
}

// Order returns the sources in the order in which a progressive evaluation opens
// them: by their greatest time, the greatest first, or, ascending, by their
// least.
func Order(sources []*Source, desc bool) []*Source {
	out := slices.Clone(sources)
	slices.SortStableFunc(out, func(a, b *Source) int {
		if desc {
			return cmp.Compare(b.MaxT, a.MaxT)
		}
		return cmp.Compare(a.MinT, b.MinT)
	})
	return out
}

// Steps cuts the time of ordered sources so that each step needs few of them. A
// later step holds all rows of the ones before it. The sources a step adds
// double from step to step, so that all steps together read at most about twice
// what the last one does.
func Steps(ordered []*Source, desc bool) []Step {
	var steps []Step
	for want := 1; ; want *= 2 {
		if len(steps) > 0 {
			want = max(want, steps[len(steps)-1].Count+1)
		}
		n := distinct(ordered, want, desc)
		if n >= len(ordered) {
			last := Step{Count: len(ordered), Cut: MinTime}
			if !desc {
				last.Cut = MaxTime
			}
			return append(steps, last)
		}
		steps = append(steps, StepBefore(ordered, n, desc))
	}
}

// StepBefore returns the step that reaches furthest without needing ordered[n] or a later source.
func StepBefore(ordered []*Source, n int, desc bool) Step {
	if desc {
		return Step{Count: n, Cut: ordered[n].MaxT + 1}
	}
	return Step{Count: n, Cut: ordered[n].MinT - 1}
}

// distinct is the least number of sources, at least n, after which the next one
// begins further away.
func distinct(ordered []*Source, n int, desc bool) int {
	for n < len(ordered) {
		a, b := ordered[n-1], ordered[n]
		if desc && b.MaxT < a.MaxT || !desc && b.MinT > a.MinT {
			break
		}
		n++
	}
	return n
}

// AggregateTable is the table of a metric's buckets of one resolution in
// milliseconds. A label that has another name in the table of the metric has that
// name here, too.
func AggregateTable(t manifest.Table, resolution int64) Table {
	out := Table{Metric: t.Metric, Resolution: resolution, Columns: []Column{{Kind: Time, Name: timeColumn}}}
	for _, a := range aggregates {
		out.Columns = append(out.Columns, Column{Kind: aggregate, Name: a.name})
	}
	out.addLabels(t.Labels)
	return out
}

// aggregated is the query of a table of aggregates. Rows of staleness markers
// alone are left out, and buckets that meet what tombstones hide.
func (v *View) aggregated() string {
	var parts []string
	for _, some := range byMask(v.Sources) {
		for _, files := range v.lists(some) {
			parts = append(parts, v.fromAggregates(files))
		}
	}
	if len(parts) == 0 {
		return v.Table.noRows()
	}
	rows := "(" + strings.Join(parts, "\nUNION ALL ") + ")"
	list := make([]string, 0, len(v.Table.Columns))
	for i, c := range v.Table.Columns {
		list = append(list, v.inner(i)+" AS "+syntax.QuoteName(c.Name))
	}
	timeOfDay := fmt.Sprintf("epoch_ms(%s) %% %d", colTime, series.DayMillis)
	others := fmt.Sprintf("SELECT %s FROM %s WHERE %s <> 0", strings.Join(v.carried(), ", "), rows, timeOfDay)
	switch v.Midnight {
	case MidnightMerged:
		rows = "(" + others + "\nUNION ALL " + v.joined(rows, timeOfDay+" = 0") + ")"
	case MidnightOmitted:
		rows = "(" + others + ")"
	}
	return fmt.Sprintf("SELECT %s FROM %s", strings.Join(list, ", "), rows)
}

// Seams reports whether a file's days begin where another's end. A bucket that
// ends there can be in both: what is from midnight sharp is in the later one.
func Seams(sources []*Source) bool {
	ends := map[int64]bool{}
	for _, s := range sources {
		ends[s.File.Day+int64(s.File.Days)] = true
	}
	return slices.ContainsFunc(sources, func(s *Source) bool { return ends[s.File.Day] })
}

// fromAggregates selects the columns, by their names inside the view, and what a
// counter's resets add to the difference of its last and first value. SQL cannot read them
// out of an increase that is NaN: see aggregate.Resets.
func (v *View) fromAggregates(files []*Source) string {
	list := []string{rank(files, 0)}
	union := false
	for i, c := range v.Table.Columns {
		expression := syntax.QuoteName(c.Name)
		switch {
		case c.Kind == Label:
			some := true
			expression, some = labelFrom(c.Label, files)
			union = union || !some
		case c.Name == IncreaseColumn:
			expression = syntax.QuoteName(StoredIncrease)
		}
		list = append(list, expression+" AS "+v.inner(i))
	}
	list = append(list, `CASE WHEN isnan("increase") THEN "increase" WHEN "increase" = "last" - "first" THEN 0 ELSE "increase" - ("last" - "first") END AS `+colResets)
	conditions, everywhere := v.tests(files)
	conditions = append(conditions, `"count" > 0`)
	// Both parts of a bucket have the same time, so these keep both or neither.
	if v.MinT > MinTime {
		conditions = append(conditions, `"time" >= `+literal(v.MinT))
	}
	if v.MaxT < MaxTime {
		conditions = append(conditions, `"time" <= `+literal(v.MaxT))
	}
	scan := fmt.Sprintf("SELECT %s FROM %s%s", strings.Join(list, ", "), readParquet(files, union || !everywhere), filter(conditions...))
	return v.shown(scan, files, 0, prefixAggregate+"first_time", prefixAggregate+"last_time")
}

// joined makes one row of the two parts of a bucket, as series.Coarsen does.
// DuckDB takes not-a-number for the greatest of numbers, which Prometheus does
// not.
func (v *View) joined(rows, where string) string {
	const resets = `sum(x) + CASE WHEN isnan(arg_min(a_last, a_first_time)) OR isnan(arg_max(a_first, a_first_time)) THEN 0
		WHEN arg_max(a_first, a_first_time) < arg_min(a_last, a_first_time) THEN arg_min(a_last, a_first_time) ELSE 0 END`
	const growth = "arg_max(a_last, a_first_time) - arg_min(a_first, a_first_time)"
	of := map[string]string{
		"count": "sum(a_count)::BIGINT", "min": "min(a_min)", "sum": "sum(a_sum)",
		"max":   "COALESCE(max(a_max) FILTER (WHERE NOT isnan(a_max)), max(a_max))",
		"first": "arg_min(a_first, a_first_time)", "last": "arg_max(a_last, a_first_time)",
		"first_time": "min(a_first_time)", "last_time": "max(a_last_time)",
		IncreaseColumn: "CASE WHEN count(*) = 1 THEN any_value(a_increase_within) WHEN isinf(" + growth + ") AND (" + resets + ") <> 0 THEN 'NaN'::DOUBLE ELSE " + growth + " + (" + resets + ") END",
	}
	var list, keys []string
	for i, c := range v.Table.Columns {
		if c.Kind == aggregate {
			list = append(list, of[c.Name]+" AS "+v.inner(i))
			continue
		}
		list, keys = append(list, v.inner(i)), append(keys, v.inner(i))
	}
	return fmt.Sprintf("SELECT %s FROM %s WHERE %s GROUP BY %s", strings.Join(list, ", "), rows, where, strings.Join(keys, ", "))
}
