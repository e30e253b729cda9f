package sql

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/human"
	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/sql/worker"
	"herringbone/storage/block"
)

// This file writes the answer of EXPLAIN: sections of lines, indented as trees,
// and DuckDB's profile among them.

// explain answers EXPLAIN: the plan is made as for running, and with ANALYZE the
// statement is run.
func (q *query) explain() (*Answer, error) {
	how, err := q.progressive()
	if err != nil {
		return nil, err
	}
	var ran *totals
	switch {
	case how != nil && q.command.Analyze:
		if ran, err = q.runForPlan(how); err != nil {
			return nil, err
		}
	case how != nil:
		if _, err := q.prepareStep(how, 0); err != nil {
			return nil, err
		}
	default:
		if _, err := q.windows(); err != nil {
			return nil, err
		}
		if err := q.prepare(); err != nil {
			return nil, err
		}
	}
	sections, err := q.duckPlans()
	if err != nil {
		return nil, err
	}
	text, err := q.physical()
	if err != nil {
		return nil, err
	}
	sections = slices.Insert(sections, 1, section{Kind: "physical_plan", Text: text})
	if q.command.Analyze {
		analyzed, err := q.analyze(ran)
		if err != nil {
			return nil, err
		}
		sections = append(sections, analyzed...)
	}
	if q.command.Verbose {
		files, err := q.verbose()
		if err != nil {
			return nil, err
		}
		sections = append(sections, section{Kind: "files", Text: files})
	}
	schema, batch := batch(sections)
	return &Answer{query: q, Schema: schema, ready: []arrow.RecordBatch{batch}, Plan: true}, nil
}

// totals are the figures of a run.
type totals struct {
	rows    int64
	seconds float64
}

func (q *query) runForPlan(how *progress) (*totals, error) {
	if how.statement != q.statement { // The totals are then those of DuckDB's run of the whole statement.
		return nil, q.settleSubquery(how)
	}
	began := time.Now()
	a, err := q.runProgressively(how)
	if err != nil {
		return nil, err
	}
	t := &totals{seconds: time.Since(began).Seconds()}
	for _, b := range a.ready {
		t.rows += b.NumRows()
	}
	release(a.ready)
	return t, nil
}

// duckPlans are DuckDB's own: logical, optimised, physical.
func (q *query) duckPlans() ([]section, error) {
	list, err := q.texts("EXPLAIN " + q.statement.Text)
	if err != nil {
		return nil, err
	}
	var logical, optimised, physical string
	for _, s := range list {
		switch s.Kind {
		case "logical_plan":
			logical = s.Text
		case "logical_opt":
			optimised = s.Text
		default:
			physical = s.Text
		}
	}
	out := []section{{Kind: "logical_plan", Text: logical}}
	if q.command.Verbose {
		out = append(out, section{Kind: "optimized_logical_plan", Text: optimised})
	}
	return append(out, section{Kind: "duckdb_physical_plan", Text: physical}), nil
}

// analyze runs the statement under DuckDB's profiler.
func (q *query) analyze(ran *totals) ([]section, error) {
	list, err := q.texts("EXPLAIN (ANALYZE, FORMAT json) " + q.statement.Text)
	if err != nil {
		return nil, err
	}
	var text string
	for _, s := range list {
		text += s.Text
	}
	p, err := parseProfile(text)
	if err != nil {
		return nil, err
	}
	if ran == nil {
		ran = &totals{rows: p.Rows(), seconds: p.Latency}
	}
	var b strings.Builder
	fmt.Fprintf(&b, "rows=%d, time=%s", ran.rows, seconds(ran.seconds))
	var files, bytes, memory int64
	fetched := q.fetched.FetchedBytes()
	for _, r := range q.relations {
		files, bytes, memory = files+r.pruned.opened, bytes+r.pruned.bytes, memory+r.unflushedRows()
		if r.indexed != nil {
			f := r.indexed.trace.Figures()
			files, bytes = files+f.FilesOpened-f.FilesEmpty, bytes+f.BytesRead
			fetched += f.BytesFetched
		}
	}
	fmt.Fprintf(&b, ", files=%d of %d, size=%s, unflushed rows=%d, checksums verified=%s",
		files, filesKnown(q.relations), human.Bytes(bytes), memory, human.Bytes(q.report.hashed))
	if fetched > 0 {
		fmt.Fprintf(&b, ", fetched from the object store=%d bytes", fetched)
	}
	b.WriteByte('\n')
	p.Write(&b, 0)
	return []section{{Kind: "analyzed_plan", Text: q.hide(b.String())}}, nil
}

func filesKnown(relations []*relation) (n int) {
	for _, r := range relations {
		n += r.pruned.Known
	}
	return n
}

// texts runs a statement that answers with two columns of text.
func (q *query) texts(statement string) ([]section, error) {
	rows, err := q.session.Query(q.ctx, statement, q.request.Params, worker.QueryOptions{})
	if err != nil {
		return nil, q.shown(err)
	}
	defer rows.Close()
	var list []section
	for rows.Next() {
		b := rows.Batch()
		for i := range int(b.NumRows()) {
			list = append(list, section{Kind: b.Column(0).ValueStr(i), Text: q.hide(b.Column(1).ValueStr(i))})
		}
	}
	return list, rows.Err()
}

// physical is our plan, from what the statement gets down to the files.
func (q *query) physical() (string, error) {
	var b strings.Builder
	indent := 0
	if p := q.report.progress; p != nil {
		p.write(&b)
		indent = 1
	}
	for _, r := range q.relations {
		if err := q.physicalOf(&b, r, indent); err != nil {
			return "", err
		}
	}
	if q.report.windows > 0 {
		fmt.Fprintf(&b, "ProgressiveEvalExec: streaming, sorts %d time windows one after the other (ANALYZE sorts them together)\n", q.report.windows)
	} else if q.report.progress == nil {
		fmt.Fprintf(&b, "no progressive evaluation: %s\n", q.report.notProgressive)
	}
	return b.String(), nil
}

func (q *query) physicalOf(b *strings.Builder, r *relation, indent int) error {
	line(b, indent, "UnionExec: table %q", r.ref.Name)
	line(b, indent+1, "projection=[%s]", q.projection(r))
	line(b, indent+1, "pruning_predicate=%s", r.predicate())
	line(b, indent+1, "files=%d, pruned: by time %d, by partition labels %d, by metric names %d, by series index %d; opened %d",
		r.pruned.Known, r.pruned.Time, r.pruned.Tags, r.pruned.Names, r.pruned.bySeries, r.pruned.opened)
	if r.table.Resolution > 0 {
		line(b, indent+1, "AggregatesExec: intervals of %v; intervals that span files are merged", time.Duration(r.table.Resolution)*time.Millisecond)
	}
	if r.pruned.masked > 0 {
		line(b, indent+1, "MaskExec: filters deleted or expired rows in %s", human.Count(r.pruned.masked, "file"))
	}
	grouped := map[int]bool{}
	for i, g := range r.groups {
		line(b, indent+1, "DeduplicateExec: group %d, overlap=%s, last write wins, values take precedence over staleness markers", i+1, span(g.MinT, g.MaxT))
		line(b, indent+2, "MergeExec: sources=%d", len(g.Sources))
		for _, k := range g.Sources {
			grouped[k] = true
			if err := q.scan(b, r, []*plan.Source{r.sources[k]}, indent+3); err != nil {
				return err
			}
		}
		line(b, indent+1, "ParquetExec: the same sources outside the overlap, without deduplication")
	}
	var plain []*plan.Source
	for i, s := range r.sources {
		if !grouped[i] {
			plain = append(plain, s)
		}
	}
	return q.scan(b, r, plain, indent+1)
}

// scan describes sources that one scan reads, level by level.
func (q *query) scan(b *strings.Builder, r *relation, sources []*plan.Source, indent int) error {
	byLevel := map[int][]*plan.Source{}
	var levels []int
	var extracts, extractedRows, extractedBytes int64
	for _, s := range sources {
		if s.Memory() && r.indexed != nil {
			f := r.indexed.trace.Figures()
			line(b, indent, "SeriesIndexExec: rows=%d of %d series, files=%d, pages=%d, size=%s, from the page cache=%d, time=%s",
				s.Rows, len(r.indexed.Refs), f.FilesOpened-f.FilesEmpty, f.PagesRead, human.Bytes(f.BytesRead), f.PagesCached, span(s.MinT, s.MaxT))
			continue
		}
		if s.Memory() {
			line(b, indent, "RecordBatchesExec: unflushed rows=%d of %d series, time=%s", s.Rows, len(r.loaded.Refs), span(s.MinT, s.MaxT))
			continue
		}
		if s.Unflushed {
			line(b, indent, "ParquetExec: unflushed rows=%d, time=%s", s.Rows, span(s.MinT, s.MaxT))
			continue
		}
		if s.Extract != nil {
			extracts, extractedRows, extractedBytes = extracts+1, extractedRows+s.Extract.Rows, extractedBytes+s.Extract.Bytes
			continue
		}
		if byLevel[s.File.Level] == nil {
			levels = append(levels, s.File.Level)
		}
		byLevel[s.File.Level] = append(byLevel[s.File.Level], s)
	}
	if extracts > 0 {
		line(b, indent, "ExtractExec: files=%d, rows copied by series index=%d, size=%s", extracts, extractedRows, human.Bytes(extractedBytes))
	}
	slices.Sort(levels)
	for _, level := range levels {
		g, err := q.rowGroups(r, byLevel[level])
		if err != nil {
			return err
		}
		line(b, indent, "ParquetExec: level=%d, files=%d, time=%s, rows=%d, row groups with matching series=%d of %d (%s of %s)",
			level, len(byLevel[level]), span(g.minT, g.maxT), g.rows, g.used, g.all, human.Bytes(g.usedBytes), human.Bytes(g.bytes))
	}
	return nil
}

// groupCount sums up the row groups of files.
type groupCount struct {
	minT, maxT       int64
	rows, used, all  int64
	usedBytes, bytes int64
}

func (q *query) rowGroups(r *relation, files []*plan.Source) (groupCount, error) {
	c := groupCount{minT: plan.MaxTime, maxT: plan.MinTime}
	for _, s := range files {
		c.minT, c.maxT, c.rows = min(c.minT, s.MinT), max(c.maxT, s.MaxT), c.rows+s.Rows
		index, release, err := q.index(q.ctx, r, s.File)
		if err != nil {
			return c, err
		}
		layout, err := index.Layout(q.ctx)
		release()
		if err != nil {
			return c, err
		}
		used, first := make([]bool, len(layout.RowGroups)), 0
		err = s.Each(r.minT(), r.maxT(), func(ref block.Ref) bool {
			for i := first; i < len(used) && layout.RowGroups[i].FirstRow < ref.FirstRow+ref.Rows; i++ {
				g := &layout.RowGroups[i]
				used[i], first = used[i] || g.FirstRow+g.Rows > ref.FirstRow, i
			}
			return true
		})
		if err != nil {
			return c, err
		}
		for i, g := range layout.RowGroups {
			c.all, c.bytes = c.all+1, c.bytes+g.Bytes
			if used[i] {
				c.used, c.usedBytes = c.used+1, c.usedBytes+g.Bytes
			}
		}
	}
	return c, nil
}

func (p *progress) write(b *strings.Builder) {
	order, by := "time ASC", "time"
	switch {
	case p.unordered:
		order, by = "unsorted", "scan"
	case p.desc:
		order = "time DESC"
	}
	line(b, 0, "ProgressiveEvalExec: %s, %s, sources=%d in %s order, step %d of at most %d", p.kind, order, len(p.ordered), by, p.done, len(p.steps))
	for i, t := range p.tried {
		line(b, 1, "step %d: %s", i+1, t)
	}
}

// verbose lists every file that the statement reads.
func (q *query) verbose() (string, error) {
	var b strings.Builder
	for _, r := range q.relations {
		line(&b, 0, "table %q: view", r.ref.Name)
		for _, s := range r.sources {
			if s.Memory() && r.indexed != nil {
				for _, selection := range r.indexed.trace.Selections() {
					for _, f := range selection.Files() {
						line(&b, 1, "%s: level=%d, rows=%d, series=%d by index", f.Name, f.Level, f.Rows, f.Series)
					}
				}
				continue
			}
			if s.Memory() {
				line(&b, 1, "memory: rows=%d, series=%d, time=%s", s.Rows, len(r.loaded.Refs), span(s.MinT, s.MaxT))
				continue
			}
			f, matching := s.File, 0
			if err := s.Each(r.minT(), r.maxT(), func(block.Ref) bool { matching++; return true }); err != nil {
				return "", err
			}
			line(&b, 1, "%s: level=%d, sequence=%d, size=%s, rows=%d, series=%d of %d, time=%s, label columns=[%s], in map=[%s]",
				f.Name, f.Level, f.Seq, human.Bytes(f.Size), f.Rows, matching, f.Series, span(f.MinT, f.MaxT), strings.Join(s.Columns, ", "), strings.Join(s.Mapped, ", "))
		}
	}
	return b.String(), nil
}

// projection are the columns that the statement uses.
func (q *query) projection(r *relation) string {
	var names []string
	for _, c := range r.table.Columns {
		if r.ref.Columns == nil || slices.Contains(r.ref.Columns, syntax.Fold(c.Name)) {
			names = append(names, c.Name)
		}
	}
	return strings.Join(names, ", ")
}

// predicate is what files and series are pruned by.
func (r *relation) predicate() string {
	matchers := r.matchers
	if r.indexed != nil {
		matchers = r.narrow
	}
	var spans []string
	for _, t := range r.ref.Filter.Ranges {
		spans = append(spans, span(t.MinT, t.MaxT))
	}
	if spans == nil {
		return "no time can match the conditions"
	}
	return "{" + Matchers(matchers) + "} in " + strings.Join(spans, " or ")
}

// section is one part of a plan.
type section struct{ Kind, Text string }

// batch makes a row of each line.
func batch(sections []section) (*arrow.Schema, arrow.RecordBatch) {
	schema := arrow.NewSchema([]arrow.Field{
		{Name: "plan_type", Type: arrow.BinaryTypes.String}, {Name: "plan", Type: arrow.BinaryTypes.String},
	}, nil)
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	defer b.Release()
	for _, s := range sections {
		for text := range strings.SplitSeq(strings.TrimRight(s.Text, "\n"), "\n") {
			b.Field(0).(*array.StringBuilder).Append(s.Kind)
			b.Field(1).(*array.StringBuilder).Append(text)
		}
	}
	return schema, b.NewRecordBatch()
}

// line writes one line of a plan.
func line(b *strings.Builder, indent int, format string, args ...any) {
	b.WriteString(strings.Repeat("  ", indent))
	fmt.Fprintf(b, format, args...)
	b.WriteByte('\n')
}

// seconds is a duration in a plan.
func seconds(s float64) string {
	return time.Duration(s * float64(time.Second)).Round(time.Microsecond).String()
}

// Matchers are the conditions on labels in a plan.
func Matchers(matchers []*labels.Matcher) string {
	list := make([]string, len(matchers))
	for i, m := range matchers {
		list[i] = m.String()
	}
	return strings.Join(list, ", ")
}

// span is a range of times in a plan; milliseconds, both included.
func span(minT, maxT int64) string { return "[" + instant(minT) + ", " + instant(maxT) + "]" }

// instant is a time in a plan, in milliseconds.
func instant(t int64) string {
	switch t {
	case plan.MinTime:
		return "-∞"
	case plan.MaxTime:
		return "∞"
	}
	return time.UnixMilli(t).UTC().Format("2006-01-02T15:04:05.999Z")
}

// profile is DuckDB's account of a run, an operator with those below it.
type profile struct {
	Latency     float64        `json:"latency"` // seconds, of the whole; in the root.
	Name        string         `json:"operator_name"`
	Type        string         `json:"operator_type"`
	Timing      float64        `json:"operator_timing"` // seconds.
	Cardinality int64          `json:"operator_cardinality"`
	Scanned     int64          `json:"operator_rows_scanned"`
	Extra       map[string]any `json:"extra_info"`
	Children    []*profile     `json:"children"`
}

// parseProfile reads what EXPLAIN (ANALYZE, FORMAT json) answers.
func parseProfile(text string) (*profile, error) {
	var p profile
	if err := json.Unmarshal([]byte(text), &p); err != nil {
		return nil, fmt.Errorf("read DuckDB profile: %w", err)
	}
	return &p, nil
}

// Rows is what the statement's topmost operator gave.
func (p *profile) Rows() int64 {
	for p.Type == "" || p.Type == "EXPLAIN_ANALYZE" {
		if len(p.Children) == 0 {
			return 0
		}
		p = p.Children[0]
	}
	return p.Cardinality
}

// Write draws the operators as a tree.
func (p *profile) Write(b *strings.Builder, indent int) {
	if p.Type != "" && p.Type != "EXPLAIN_ANALYZE" {
		scanned := ""
		if p.Scanned > 0 {
			scanned = fmt.Sprintf(", scanned=%d", p.Scanned)
		}
		line(b, indent, "%s: rows=%d%s, time=%s%s", strings.TrimSpace(p.Name), p.Cardinality, scanned, seconds(p.Timing), p.extra())
		indent++
	}
	for _, c := range p.Children {
		c.Write(b, indent)
	}
}

// extra are the notes that a reader of the tree needs.
func (p *profile) extra() string {
	var out strings.Builder
	for _, key := range []string{"Function", "Filters", "Join Type", "Groups", "Aggregates", "Total Files Read", "Top", "Order By"} {
		if v, ok := p.Extra[key]; ok {
			fmt.Fprintf(&out, ", %s=%s", key, flat(v))
		}
	}
	return out.String()
}

func flat(v any) string {
	switch v := v.(type) {
	case []any:
		list := make([]string, len(v))
		for i, e := range v {
			list[i] = flat(e)
		}
		slices.Sort(list)
		return "[" + strings.Join(list, "; ") + "]"
	default:
		return strings.ReplaceAll(fmt.Sprint(v), "\n", "; ")
	}
}
