package sql

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"herringbone/internal/human"
	"herringbone/sql/duck"
	"herringbone/sql/worker"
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
		stopAtFirstView := func(bool) (enough bool, err error) { return true, nil }
		if err := q.eachStep(how, stopAtFirstView); err != nil {
			return nil, err
		}
	default:
		if _, err := q.windows(); err != nil {
			return nil, err
		}
		if err := q.narrow(); err != nil {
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
	if a == nil { // The same is true of a result that would be streamed.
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
	list, err := q.texts("EXPLAIN ")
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
	list, err := q.texts("EXPLAIN (ANALYZE, FORMAT json) ")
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
	if ran == nil && !p.Missing {
		ran = &totals{rows: p.Rows(), seconds: p.Latency}
	}
	var b strings.Builder
	if ran == nil {
		b.WriteString("DuckDB does not profile this statement")
	} else {
		fmt.Fprintf(&b, "rows=%d, time=%s", ran.rows, seconds(ran.seconds))
	}
	read := q.scan.Report()
	fmt.Fprintf(&b, ", files=%d of %d, size=%s, unflushed rows=%d, checksums verified=%s",
		read.ScannedFiles+read.IndexedFiles, read.KnownFiles, human.Bytes(read.ScannedBytes+read.IndexedBytes), read.UnflushedRows, human.Bytes(read.VerifiedBytes))
	if read.FetchedBytes > 0 {
		fmt.Fprintf(&b, ", fetched from the object store=%d bytes", read.FetchedBytes)
	}
	b.WriteByte('\n')
	p.Write(&b, 0)
	return []section{{Kind: "analyzed_plan", Text: q.scan.Hide(b.String())}}, nil
}

// texts runs the statement behind an EXPLAIN prefix, which returns two columns of text.
func (q *query) texts(prefix string) ([]section, error) {
	rows, err := q.send(prefix+q.statement.Text, worker.QueryOptions{})
	if err != nil {
		if d, ok := errors.AsType[*duck.Error](err); ok && d.Position >= 0 {
			d.Position = max(d.Position-len(prefix), 0) // shown expects a position in the statement.
		}
		return nil, q.shown(err)
	}
	defer rows.Close()
	var list []section
	for rows.Next() {
		b := rows.Batch()
		for i := range int(b.NumRows()) {
			list = append(list, section{Kind: b.Column(0).ValueStr(i), Text: q.scan.Hide(b.Column(1).ValueStr(i))})
		}
	}
	return list, rows.Err()
}

// physical is our plan, from what the statement gets down to the files.
func (q *query) physical() (string, error) {
	var b strings.Builder
	for _, fact := range q.report.narrowedBy {
		line(&b, 0, "NarrowExec: %s", fact)
	}
	for _, view := range q.report.views {
		line(&b, 0, "ViewExec: %s", view)
	}
	indent := 0
	if p := q.report.progress; p != nil {
		p.write(&b)
		indent = 1
	}
	for _, r := range q.relations {
		operators, err := r.Explain()
		if err != nil {
			return "", err
		}
		for _, text := range operators {
			line(&b, indent, "%s", text)
		}
	}
	if q.report.windows > 0 {
		fmt.Fprintf(&b, "ProgressiveEvalExec: streaming, sorts %d time windows one after the other (ANALYZE sorts them together)\n", q.report.windows)
	} else if q.report.progress == nil {
		fmt.Fprintf(&b, "no progressive evaluation: %s\n", q.report.notProgressive)
	}
	return b.String(), nil
}

func (p *progress) write(b *strings.Builder) {
	order, by := "time ASC", "time"
	switch {
	case p.goal.Unsorted:
		order, by = "unsorted", "scan"
	case p.goal.Desc:
		order = "time DESC"
	}
	line(b, 0, "ProgressiveEvalExec: %s, %s, sources=%d in %s order, step %d of at most %d", p.kind, order, p.steps.Sources(), by, p.done, p.steps.Max())
	for i, t := range p.tried {
		line(b, 1, "step %d: %s", i+1, t)
	}
}

// verbose lists every file that the statement reads.
func (q *query) verbose() (string, error) {
	var all []string
	for _, r := range q.relations {
		files, err := r.ExplainFiles()
		if err != nil {
			return "", err
		}
		all = append(all, files...)
	}
	return strings.Join(all, "\n"), nil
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

// profile is DuckDB's account of a run, an operator with those below it.
type profile struct {
	Latency     float64        `json:"-"` // seconds, of the whole; in the root.
	Missing     bool           `json:"-"` // In the root. DuckDB does not profile some statements, such as VALUES and DESCRIBE.
	Name        string         `json:"name"`
	Type        string         `json:"type"`
	Timing      float64        `json:"timing"` // seconds.
	Cardinality int64          `json:"intermediate_rows"`
	Scanned     int64          `json:"rows_scanned"`
	Extra       map[string]any `json:"extra_info"`
	Children    []*profile     `json:"children"`
}

// parseProfile reads what EXPLAIN (ANALYZE, FORMAT json) answers.
func parseProfile(text string) (*profile, error) {
	var report struct {
		Result    string     `json:"result"`
		Operators []*profile `json:"operator"`
		Query     struct {
			Seconds float64 `json:"total_time"`
		} `json:"query"`
	}
	if err := json.Unmarshal([]byte(text), &report); err != nil {
		return nil, fmt.Errorf("read DuckDB profile: %w", err)
	}
	p := &profile{Latency: report.Query.Seconds, Children: report.Operators, Missing: report.Result == "error"}
	if !p.Missing && !p.hasOperators() { // The format has changed.
		return nil, errors.New("read DuckDB profile: it has no operators")
	}
	return p, nil
}

func (p *profile) hasOperators() bool {
	return p.ofStatement() || slices.ContainsFunc(p.Children, (*profile).hasOperators)
}

// ofStatement reports whether p is an operator of the statement, and not one that EXPLAIN ANALYZE puts above those.
func (p *profile) ofStatement() bool {
	return !slices.Contains([]string{"", "RESULT_COLLECTOR", "EXPLAIN_ANALYZE", "EXECUTE"}, p.Type)
}

// Rows is what the statement's topmost operator gave.
func (p *profile) Rows() int64 {
	for !p.ofStatement() {
		if len(p.Children) == 0 {
			return 0
		}
		p = p.Children[0]
	}
	return p.Cardinality
}

// Write draws the operators as a tree.
func (p *profile) Write(b *strings.Builder, indent int) {
	if p.ofStatement() {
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
