package sql

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"herringbone/internal/human"
	"herringbone/sql/duck"
	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/sql/worker"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file evaluates statements progressively: those with a limit, their subqueries, and sorted results without a limit.

// progress is how a statement is evaluated progressively: over the rows with time
// from a cut on, then over more, until it has enough rows and older rows (newer ones,
// ascending) cannot change the answer. The statement itself is never changed, so
// whatever it computes of its rows is right when it is done.
type progress struct {
	statement *syntax.Statement // The query's, or its subquery.
	kind      string
	desc      bool
	unordered bool           // The steps follow the order of the scan instead of time. See planScanSteps.
	rows      int64          // A step is enough if it returns so many rows,
	notNull   []int          // and no NULL in these columns.
	ordered   []*plan.Source // Files are not open yet; memory is loaded.
	steps     []plan.Step

	done  int // Steps that ran.
	tried []string
}

// maxBuffered is the greatest LIMIT that is answered progressively: the rows of a
// step are held until it is known whether they are enough.
const maxBuffered = 100_000

// progressive decides whether the statement is evaluated progressively, and
// leaves the reason if not.
func (q *query) progressive() (*progress, error) {
	st := q.statement
	if !q.request.Whole && !st.Describe {
		st = cmp.Or(q.subquery(), st)
	}
	p, why := q.whetherProgressive(st)
	var err error
	switch {
	case p == nil:
	case p.unordered:
		why, err = q.planScanSteps(p)
	default:
		why = q.planTimeSteps(p)
	}
	if p == nil || why != "" || err != nil {
		q.report.notProgressive = why
		return nil, err
	}
	p.statement = st
	q.report.progress = p
	return p, nil
}

// planTimeSteps gives p steps over ever longer time ranges, or returns why that would not help.
func (q *query) planTimeSteps(p *progress) (whyNot string) {
	r := q.relations[0]
	var sources []*plan.Source
	for _, f := range r.files {
		sources = append(sources, &plan.Source{File: f, MinT: max(f.MinT, r.minT()), MaxT: min(f.MaxT, r.maxT())})
	}
	if r.memory != nil {
		sources = append(sources, r.memory)
	}
	if len(sources) < 2 {
		return fmt.Sprintf("the query reads only %s", human.Count(len(sources), "source"))
	}
	p.ordered = plan.Order(sources, p.desc)
	p.steps = plan.Steps(p.ordered, p.desc)
	return ""
}

func (q *query) whetherProgressive(st *syntax.Statement) (p *progress, why string) {
	switch {
	case q.request.Whole:
		return nil, "disabled by the request"
	case q.statement.Describe:
		return nil, "it needs only the columns of its tables"
	case len(q.relations) != 1 || len(st.Tables) != 1:
		return nil, st.WhyNotTop
	case aggregated(q.relations):
		return nil, "it reads downsampled data"
	case st.FirstRows != nil && st.FirstRows.Limit > maxFirstRows:
		return nil, fmt.Sprintf("its unsorted LIMIT exceeds %d", maxFirstRows)
	case st.FirstRows != nil:
		return &progress{kind: "first rows", unordered: true, rows: st.FirstRows.Limit}, ""
	case st.Top != nil && st.Top.Rows > maxBuffered:
		return nil, fmt.Sprintf("LIMIT plus OFFSET exceeds %d", maxBuffered)
	case st.Top != nil:
		return &progress{kind: "top", desc: st.Top.Desc, rows: st.Top.Limit}, ""
	case st.Last != nil:
		return q.lastOfEach(st.Last)
	}
	why = st.WhyNotTop
	if st.WhyNotLast != "" && st.WhyNotLast != why {
		why += "; as a last-value query: " + st.WhyNotLast
	}
	return nil, why
}

// lastOfEach: the last value by label is found when every group that exists has
// its row and no aggregate is null: see syntax.Last. Which groups exist is known
// from the series indexes.
func (q *query) lastOfEach(last *syntax.Last) (*progress, string) {
	r := q.relations[0]
	if err := q.open(r, r.files); err != nil {
		return nil, err.Error()
	}
	groups, err := q.countGroups(r, last.Group)
	if err != nil {
		return nil, err.Error()
	}
	return &progress{kind: "last value per series", desc: last.Desc, rows: int64(groups), notNull: last.Aggregates}, ""
}

// countGroups counts the different values of the columns over all series that
// the statement may see.
func (q *query) countGroups(r *relation, columns []string) (int, error) {
	names := make([]string, len(columns))
	for i, name := range columns {
		c, ok := r.table.Find(name)
		if !ok || c.Kind != plan.Label && c.Kind != plan.Name {
			return 0, errors.New("it groups by a column that is not a label")
		}
		names[i] = c.Label
		if c.Kind == plan.Name {
			names[i] = plan.NameColumn
		}
	}
	seen := map[string]struct{}{}
	sources := r.live(r.files)
	if r.memory != nil {
		sources = append(sources, r.memory)
	}
	var key strings.Builder
	for _, s := range sources {
		err := s.Each(r.minT(), r.maxT(), func(ref block.Ref) bool {
			key.Reset()
			ls := ref.Labels()
			for _, n := range names {
				key.WriteString(ls.Get(n))
				key.WriteByte(0)
			}
			seen[key.String()] = struct{}{}
			return true
		})
		if err != nil {
			return 0, err
		}
	}
	return len(seen), nil
}

func anyNull(batches []arrow.RecordBatch, columns []int) bool {
	for _, b := range batches {
		for _, c := range columns {
			if c < int(b.NumCols()) && b.Column(c).NullN() > 0 {
				return true
			}
		}
	}
	return false
}

// runProgressively runs step after step and returns the rows of the one that was
// enough.
func (q *query) runProgressively(p *progress) (a *Answer, err error) {
	err = q.eachStep(p, func(last bool) (bool, error) {
		schema, batches, rows, err := q.collect()
		if err != nil {
			return false, err
		}
		if last || rows >= p.rows && !anyNull(batches, p.notNull) {
			a = &Answer{query: q, Schema: schema, ready: batches}
			return true, nil
		}
		for _, b := range batches {
			q.memory.Shrink(duck.BatchBytes(b))
		}
		release(batches)
		return false, nil
	})
	return a, err
}

// eachStep makes the view of one step after the other, until try reports that the step is enough.
func (q *query) eachStep(p *progress, try func(last bool) (enough bool, err error)) error {
	for i := range p.steps {
		ready, err := q.prepareStep(p, i)
		if err != nil {
			return err
		}
		last := i == len(p.steps)-1
		if !last {
			q.prefetch(p.adds(i + 1))
		}
		if !ready && !last {
			continue
		}
		if enough, err := try(last); enough || err != nil {
			return err
		}
	}
	return errors.New("BUG: a progressive evaluation without a last step")
}

// adds are the sources that step i has and the step before does not have.
func (p *progress) adds(i int) []*plan.Source {
	from := 0
	if i > 0 {
		from = p.steps[i-1].Count
	}
	return p.ordered[from:p.steps[i].Count]
}

// prepareStep makes the view of step i. ready is false if the step has no rows to
// offer: no file of it has a matching series.
func (q *query) prepareStep(p *progress, i int) (ready bool, err error) {
	r, step := q.relations[0], p.steps[i]
	var added []*manifest.File
	for _, s := range p.adds(i) {
		if !s.Memory() {
			added = append(added, s.File)
		}
	}
	if err := q.open(r, added); err != nil {
		return false, err
	}
	in := map[string]bool{}
	memory := false
	for _, s := range p.ordered[:step.Count] {
		if s.Memory() {
			memory = true
		} else {
			in[s.File.ID] = true
		}
	}
	var sources []*plan.Source
	for _, f := range r.files { // In the order of writing.
		if s := r.opened[f.ID]; s != nil && in[f.ID] {
			sources = append(sources, s)
		}
	}
	if memory {
		sources = append(sources, r.memory)
	}
	p.done = i + 1
	p.tried = append(p.tried, p.describe(step, len(sources)))
	if len(sources) == 0 && i < len(p.steps)-1 {
		return false, nil
	}
	minT, maxT := r.minT(), r.maxT()
	if step.Head {
		if sources[0], err = q.extractHead(r, sources[0], headRows); err != nil {
			return false, err
		}
	}
	if p.unordered { // Reading by index would return the rows in another order.
		return true, q.makeScan(r, sources, minT, maxT)
	}
	if p.desc {
		minT = max(minT, step.Cut)
	} else {
		maxT = min(maxT, step.Cut)
	}
	return true, q.makeView(r, sources, minT, maxT)
}

// collect runs the statement and holds its rows.
func (q *query) collect() (*arrow.Schema, []arrow.RecordBatch, int64, error) {
	o := worker.QueryOptions{MaxRows: q.limits.MaxRows, RowsBy: q.limits.rowsBy, MaxBytes: q.limits.MaxBytes, Rename: q.columnName}
	rows, err := q.session.Query(q.ctx, q.statement.Text, q.request.Params, o)
	if err != nil {
		return nil, nil, 0, q.shown(err)
	}
	defer rows.Close()
	var batches []arrow.RecordBatch
	var n int64
	for rows.Next() {
		b := rows.Batch()
		if err := q.memory.Grow(q.ctx, duck.BatchBytes(b)); err != nil {
			release(batches)
			return nil, nil, 0, err
		}
		b.Retain()
		batches = append(batches, b)
		n += b.NumRows()
	}
	if err := rows.Err(); err != nil {
		release(batches)
		return nil, nil, 0, q.shown(err)
	}
	return rows.Schema(), batches, n, nil
}

func release(batches []arrow.RecordBatch) {
	for _, b := range batches {
		b.Release()
	}
}

// prefetchFiles bounds what is read ahead of a step.
const prefetchFiles = 4

// prefetch makes the kernel read the files of the next step while this one runs. It never downloads a file, and does nothing
// for a statement that needs only some series.
func (q *query) prefetch(sources []*plan.Source) {
	if q.engine.opts.Cache != nil || q.relations[0].selectsSeries() {
		return
	}
	n := 0
	for _, s := range sources {
		if s.Memory() || n == prefetchFiles || q.relations[0].linked(s.File) != nil {
			continue
		}
		n++
		q.engine.verified.Prefetch(q.ctx, s.File)
	}
}

func (p *progress) describe(s plan.Step, live int) string {
	if p.unordered {
		return fmt.Sprintf("sources=%d", s.Count)
	}
	sign := ">="
	if !p.desc {
		sign = "<="
	}
	return fmt.Sprintf("time %s %s, sources=%d, with matching series=%d", sign, instant(s.Cut), s.Count, live)
}

// subquery returns the subquery or CTE that contains the statement's only use of a table, if it can be evaluated
// progressively. Once it has enough rows on its own, the whole statement gets the same rows from it.
func (q *query) subquery() *syntax.Statement {
	text := q.statement.Subquery
	if text == "" {
		return nil
	}
	ast, err := q.ast(text)
	if err != nil {
		return nil // If the worker has failed, the statement will report that.
	}
	st, err := q.parseSelect(ast, text, q.subqueryParams())
	if err != nil {
		return nil // The whole statement was accepted, so it can still run without stopping early.
	}
	sameRowsInStatement := st.Repeatable() && q.statement.SameClauses(st)
	if !st.CanStopEarly() || !sameRowsInStatement {
		return nil
	}
	return st
}

// subqueryParams returns the parameters by the names that they have in syntax.Statement.Subquery.
func (q *query) subqueryParams() syntax.Params {
	params := syntaxParams(q.request.Params)
	for _, p := range syntax.Placeholders(q.command.Select) {
		params[syntax.NamePrefix+p.Name()] = params[p.Name()]
	}
	return params
}

// answerProgressively runs the statement over as few sources as it needs.
func (q *query) answerProgressively(p *progress) (*Answer, error) {
	if p.statement == q.statement {
		return q.runProgressively(p)
	}
	if err := q.settleSubquery(p); err != nil {
		return nil, err
	}
	return q.start(q.statement.Text)
}

// settleSubquery leaves the view of the first step in which the subquery has enough rows.
func (q *query) settleSubquery(p *progress) error {
	err := q.eachStep(p, func(last bool) (bool, error) {
		if last {
			return true, nil
		}
		return q.probe(p)
	})
	if d := new(duck.Error); errors.As(err, &d) && d.User() { // For example, a correlated subquery cannot run on its own.
		err = q.prepareWhole(q.relations[0])
		p.tried = append(p.tried, "all sources, because the subquery cannot run on its own")
	}
	return err
}

// probe reports whether the subquery has enough rows. It only counts them, so DuckDB skips the columns that do not matter.
func (q *query) probe(p *progress) (enough bool, err error) {
	text := fmt.Sprintf("SELECT count(*) FROM (%s\n) HAVING count(*) >= %d", p.statement.Text, p.rows)
	for _, column := range p.notNull {
		text += fmt.Sprintf(" AND count(#%d) = count(*)", column+1)
	}
	all, used := q.subqueryParams(), duck.Params{Named: map[string]any{}}
	for _, name := range p.statement.Params {
		used.Named[name], _ = all.Value(name)
	}
	rows, err := q.session.Query(q.ctx, text, used, worker.QueryOptions{})
	if err != nil {
		return false, q.shown(err)
	}
	defer rows.Close()
	for rows.Next() {
		enough = enough || rows.Batch().NumRows() > 0
	}
	return enough, q.shown(rows.Err())
}

// The rows of the first time window, and of the largest. Each is twice the previous one.
const (
	firstWindowRows = 100_000
	maxWindowRows   = 4_000_000
)

// window is a time range and the sources that have rows in it.
type window struct {
	minT, maxT int64
	sources    []*plan.Source
}

// windows divides a sorted result into time ranges that are sorted one after the other. Windows end only where a source
// begins, because DuckDB scans a file for every window that overlaps it. It returns nil unless there are at least two.
func (q *query) windows() ([]window, error) {
	if q.statement.Stream == nil || q.request.Whole || len(q.relations) != 1 || aggregated(q.relations) {
		return nil, nil
	}
	r, desc := q.relations[0], q.statement.Stream.Desc
	sources, err := q.openAll(r)
	if err != nil {
		return nil, err
	}
	var list []window
	rest := window{minT: r.minT(), maxT: r.maxT()}
	rows, wanted := int64(0), int64(firstWindowRows)
	ordered := plan.Order(slices.Clone(sources), desc)
	for i, s := range ordered {
		if rows >= wanted && (desc && s.MaxT < ordered[i-1].MaxT || !desc && s.MinT > ordered[i-1].MinT) {
			w := rest
			if desc {
				w.minT, rest.maxT = s.MaxT+1, s.MaxT
			} else {
				w.maxT, rest.minT = s.MinT-1, s.MinT
			}
			list, rows, wanted = append(list, w), 0, min(2*wanted, maxWindowRows)
		}
		err := s.Each(r.minT(), r.maxT(), func(ref block.Ref) bool {
			rows += rowsIn(ref, r.ranges)
			return true
		})
		if err != nil {
			return nil, err
		}
	}
	if list == nil {
		return nil, nil
	}
	list = append(list, rest)
	for i, w := range list {
		list[i].sources = slices.DeleteFunc(slices.Clone(sources), func(s *plan.Source) bool { return s.MaxT < w.minT || s.MinT > w.maxT })
	}
	q.report.windows = len(list)
	return list, nil
}

// stream returns an answer that runs the statement for one window after the other.
func (q *query) stream(windows []window) (*Answer, error) {
	rows, err := q.startWindow(windows[0])
	if err != nil {
		return nil, err
	}
	return &Answer{query: q, rows: rows, Schema: rows.Schema(), windows: windows[1:]}, nil
}

func (q *query) startWindow(w window) (*worker.Rows, error) {
	if err := q.discardExcept(q.relations[0], w.sources); err != nil { // Windows move in one direction.
		return nil, err
	}
	if err := q.makeView(q.relations[0], w.sources, w.minT, w.maxT); err != nil {
		return nil, q.shown(err)
	}
	rows, err := q.session.Query(q.ctx, q.statement.Text, q.request.Params, worker.QueryOptions{Rename: q.columnName})
	return rows, q.shown(err)
}

// nextRows moves to the next batch from the worker, which may be in a later window.
func (a *Answer) nextRows() bool {
	for !a.rows.Next() {
		if a.err = a.query.shown(a.rows.Err()); a.err != nil || len(a.windows) == 0 {
			return false
		}
		a.rows.Close()
		rows, err := a.query.startWindow(a.windows[0])
		if a.err = err; err != nil {
			return false
		}
		a.rows, a.windows = rows, a.windows[1:]
	}
	return true
}

// checkWindowed applies the limits on a result to all of its windows together.
func (q *query) checkWindowed() error {
	switch l := q.limits; {
	case q.report.windows == 0:
	case l.MaxRows > 0 && q.running.Rows() > l.MaxRows:
		return series.Errorf(series.ErrLimit, "the result exceeds the limit of %s (%s)", human.Count(l.MaxRows, "row"), l.rowsBy)
	case l.MaxBytes > 0 && q.running.Bytes() > l.MaxBytes:
		return series.Errorf(series.ErrLimit, "the result exceeds the limit of %s (sql.max_bytes)", human.Bytes(l.MaxBytes))
	}
	return nil
}
