package sql

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"herringbone/sql/duck"
	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/sql/worker"
	"herringbone/storage/catalog"
	"herringbone/storage/human"
	"herringbone/storage/instrument"
	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/series"
)

// query is one statement on its way. It is used by one goroutine at a time.
type query struct {
	engine  *Engine
	limits  *Limits
	tenant  series.Tenant
	request Request
	ctx     context.Context
	cancel  context.CancelFunc
	memory  *queries.Reservation
	passing int64 // Bytes reserved for the current batch.
	span    instrument.Span
	running *queries.Running

	admitted *limits.Query

	session   *worker.Session
	links     *links
	releases  []func() // Of files that were opened.
	command   syntax.Command
	tree      []byte // Of Select, as DuckDB parsed it.
	statement *syntax.Statement
	snapshot  *catalog.Snapshot
	relations []*relation
	tables    systemSchema
	made      []string // Names of the tables that are not read from sample files.
	report    report
	fetched   series.Reads // Counts whole files that came from an object store.
}

// end releases everything. err is the error that the query ended with.
func (q *query) end(err error) {
	q.closeSets()
	if q.session != nil {
		q.admitted.Took(q.session.CPU())
		q.session.Close() // Which removes the links.
	}
	for _, release := range q.releases {
		release()
	}
	q.cancel()
	q.engine.metrics.ended(q, err)
	q.engine.history.Add(q.running, result(err), err)
	q.admitted.End(err)
	q.span.Number("files", int64(q.report.files))
	q.span.Number("rows", q.running.Rows())
	q.span.End(err)
}

// report is what a query did, for its plan and the metrics.
type report struct {
	loaded         []string // Tables that were handed to the child.
	files          int      // Whose index was asked.
	hashed         int64    // Bytes.
	progress       *progress
	notProgressive string
	windows        int // Of a result that is streamed; see query.windows.
}

// progress is how a statement is evaluated progressively: over the rows with time
// from a cut on, then over more, until it has enough rows and older rows (newer ones,
// ascending) cannot change the answer. The statement itself is never changed, so
// whatever it computes of its rows is right when it is done.
type progress struct {
	statement *syntax.Statement // The query's, or its subquery.
	kind      string
	desc      bool
	rows      int64          // A step is enough if it returns so many rows,
	notNull   []int          // and no NULL in these columns.
	ordered   []*plan.Source // Files are not open yet; memory is loaded.
	steps     []plan.Step

	done  int // Steps that ran.
	tried []string
}

func (q *query) closeSets() {
	for _, r := range q.relations {
		if r.set != nil {
			_ = r.set.Close() // Of memory: there is nothing that could fail to close.
			r.set = nil
		}
	}
}

func (m *metrics) ended(q *query, err error) {
	m.queries.WithLabelValues(result(err)).Inc()
	m.seconds.Observe(time.Since(q.running.Began).Seconds())
	m.rows.Add(float64(q.running.Rows()))
	m.bytes.Add(float64(q.running.Bytes()))
	m.hashed.Add(float64(q.report.hashed))
	if q.report.progress != nil || q.report.windows > 0 {
		m.progressive.Inc()
	}
	for _, r := range q.relations {
		m.memoryRows.Add(float64(r.unflushedRows()))
		m.files.WithLabelValues("scanned").Add(float64(r.pruned.opened))
		m.files.WithLabelValues("pruned").Add(float64(r.pruned.bySeries))
	}
}

// shown rewrites an error of the child for the client: positions are those in the text
// that was sent, and our directories are not named.
func (q *query) shown(err error) error {
	if err == nil {
		return nil
	}
	if ended := q.cancelled(err); errors.Is(ended, queries.ErrCancelled) || errors.As(ended, new(*queries.TooLargeError)) {
		return ended
	}
	var d *duck.Error
	if !errors.As(err, &d) {
		return err
	}
	d.Message = q.hide(d.Message)
	if q.statement != nil && d.Position >= 0 {
		d.Position = q.statement.Origin(d.Position) + q.command.Offset
	}
	if d.Class == duck.OutOfMemory {
		q.engine.metrics.limit("memory")
	}
	return err
}

// cancelled makes err a queries.ErrCancelled if an administrator ended the query, and names the limit of the tenant
// that did.
func (q *query) cancelled(err error) error {
	err = limits.Ended(q.ctx, err)
	if errors.Is(err, queries.ErrCancelled) || !errors.Is(context.Cause(q.ctx), queries.ErrCancelled) {
		return err
	}
	return fmt.Errorf("%w: %w", queries.ErrCancelled, err)
}

// hide takes our directories and the names of loaded tables out of DuckDB's text.
func (q *query) hide(text string) string {
	text = strings.ReplaceAll(text, q.session.Dir()+"/", "")
	for _, r := range q.relations {
		for _, s := range append([]*plan.Source{r.memory}, r.sources...) {
			if s != nil && s.Memory() && !r.direct {
				text = strings.ReplaceAll(text, s.Path, "handed_over")
			}
		}
	}
	return text
}

// What the node itself needs for a query, in bytes: estimates.
const (
	loadedSeries = 300 // A series of rows that are handed over.
	// Rows of a batch of these, and how many a series may have of one.
	loadedRows      = 16 << 10
	loadedRowsEach  = 512
	loadedRowBytes  = 24
	loadedCellBytes = 8

	batchCopies = 3 // A batch as it came, as it is encoded, as it is sent.
)

// loadedBytes is what handing list over as rows of t needs.
func loadedBytes(t *plan.Table, list []series.Series) int64 {
	n := int64(len(list))
	rows := min(loadedRows, n*loadedRowsEach)
	return n*loadedSeries + rows*(loadedRowBytes+loadedCellBytes*int64(len(t.Columns)))
}

// passes reserves memory for a batch of the answer, which the next one takes over.
func (q *query) passes(bytes int64) error {
	more := bytes*batchCopies - q.passing
	if more <= 0 {
		return nil
	}
	if err := q.memory.Grow(q.ctx, more); err != nil {
		return err
	}
	q.passing += more
	return nil
}

// Run starts a statement. The caller closes the Answer, with which the query ends;
// cancelling ctx ends it too.
//
// Errors: of the statement's, a *syntax.Error or a *duck.Error; else the classes of
// package series, context.DeadlineExceeded, context.Canceled, worker.ErrDied.
func (e *Engine) Run(ctx context.Context, tenant series.Tenant, r Request) (_ *Answer, err error) {
	most, timeout := *e.limits.Load(), r.Timeout
	if timeout == 0 {
		timeout = most.Timeout
	}
	if timeout < 0 || timeout > most.Longest {
		return nil, series.Errorf(series.ErrInvalid, "timeout %v exceeds the maximum of %v (sql.max_timeout)", timeout, most.Longest)
	}
	ctx, span := instrument.Trace(ctx, "SQL statement")
	ctx, cancel := context.WithTimeout(ctx, timeout)
	admitter := limits.Admitter{Limits: e.opts.Gate, Memory: e.opts.Memory, Tracker: e.opts.Tracker}
	ctx, admitted, err := admitter.Admit(ctx, limits.Request{Tenants: series.NewTenantSet(tenant), Kind: queries.SQL, Text: r.SQL})
	if err != nil {
		cancel()
		span.End(err)
		return nil, err
	}
	most.MaxRows, most.rowsBy = admitted.Rows(most.MaxRows, "sql.max_rows")
	q := &query{
		engine: e, limits: &most, tenant: tenant, request: r, ctx: ctx, cancel: cancel, span: span,
		admitted: admitted, memory: admitted.Memory(), running: admitted.Running(),
	}
	q.tables = systemSchema{Store: e.opts.Store, Tenant: tenant, Running: e.opts.Tracker, Ended: &e.history, Usage: e.opts.Usage}
	defer func() {
		if err != nil {
			err = q.cancelled(err)
			q.end(err)
		}
	}()
	return q.run()
}

// run takes a child and brings the statement to its first rows.
func (q *query) run() (*Answer, error) {
	err := syntax.CheckSize(q.request.SQL)
	if err != nil {
		return nil, err
	}
	q.request.closeGaps()
	if q.command, err = syntax.Split(q.request.SQL); err != nil {
		return nil, err
	}
	if q.command.Delete && q.request.ReadOnly {
		return nil, series.Errorf(errReadOnly, "this connection is read-only: use the HTTP API for DELETE")
	}
	if q.command.Delete {
		if err := q.mayDelete(); err != nil {
			return nil, err
		}
	}
	if q.session, err = q.engine.opts.Pool.Take(q.ctx, q.tenant); err != nil {
		return nil, fmt.Errorf("wait for an SQL process: %w", err)
	}
	if err := q.session.Bound(q.admitted.SQLMemory()); err != nil {
		return nil, err
	}
	q.links = newLinks(q.session.Dir())
	if err := q.parse(); err != nil {
		return nil, err
	}
	if q.command.Delete {
		return q.delete()
	}
	if err := q.loadPromQL(); err != nil {
		return nil, err
	}
	if err := q.relate(); err != nil {
		return nil, err
	}
	if q.request.description != nil {
		return q.describeOnly()
	}
	if q.command.Explain {
		return q.explain()
	}
	return q.answer()
}

// answer runs the statement, progressively if that is right and wanted.
func (q *query) answer() (*Answer, error) {
	if how := q.progressive(); how != nil {
		return q.answerProgressively(how)
	}
	windows, err := q.windows()
	if err != nil {
		return nil, err
	}
	if windows != nil {
		return q.stream(windows)
	}
	if err := q.prepare(); err != nil {
		return nil, err
	}
	return q.start(q.statement.Text)
}

// Answer is the rows of a statement as they come. It is used by one goroutine.
type Answer struct {
	Schema *arrow.Schema
	Plan   bool // The rows are the lines of a plan.

	query   *query
	rows    *worker.Rows        // nil: all rows are in ready.
	ready   []arrow.RecordBatch // Owned.
	windows []window            // Those that follow rows.
	batch   arrow.RecordBatch
	err     error
	done    bool
}

// Next moves to the next batch.
func (a *Answer) Next() bool {
	if a.err != nil || a.done {
		return false
	}
	if a.rows == nil {
		return a.nextReady()
	}
	if !a.nextRows() {
		return false
	}
	a.batch = a.rows.Batch()
	a.query.running.Returned(a.batch.NumRows(), duck.BatchBytes(a.batch))
	if a.err = a.query.checkWindowed(); a.err == nil {
		a.err = a.query.passes(duck.BatchBytes(a.batch))
	}
	return a.err == nil
}

func (a *Answer) nextReady() bool {
	if a.batch != nil {
		a.batch.Release()
		a.batch = nil
	}
	if len(a.ready) == 0 {
		return false
	}
	a.batch, a.ready = a.ready[0], a.ready[1:]
	a.query.running.Returned(a.batch.NumRows(), duck.BatchBytes(a.batch))
	return true
}

// CanRelay reports whether Relay may be called: the rows come from the child as
// they are read.
func (a *Answer) CanRelay() bool { return a.rows != nil && a.batch == nil && len(a.windows) == 0 }

// Relay writes the rows as an Arrow IPC stream; see worker.Rows.Relay.
func (a *Answer) Relay(w io.Writer) error {
	a.err = a.query.shown(a.rows.Relay(w, func(rows, bytes int64) error {
		a.query.running.Returned(rows, bytes)
		return a.query.passes(bytes)
	}))
	return a.err
}

// Batch is the current batch, valid until the next call of Next or Close.
func (a *Answer) Batch() arrow.RecordBatch { return a.batch }

// Err is the error that ended the rows, if one did.
func (a *Answer) Err() error { return a.err }

// Close ends the query.
func (a *Answer) Close() error {
	if a.done {
		return nil
	}
	a.done = true
	if a.rows != nil {
		a.rows.Close()
	}
	for a.rows == nil && a.nextReady() {
	}
	a.query.end(a.err)
	return a.err
}

// timestampAt reads a timestamp in microseconds.
func timestampAt(column arrow.Array, row int) (int64, bool) {
	t, ok := column.(*array.Timestamp)
	if !ok || row >= t.Len() || t.IsNull(row) {
		return 0, false
	}
	v := int64(t.Value(row))
	switch t.DataType().(*arrow.TimestampType).Unit {
	case arrow.Second:
		return v * 1_000_000, true
	case arrow.Millisecond:
		return v * 1_000, true
	case arrow.Nanosecond:
		return v / 1_000, true
	}
	return v, true
}

// start runs text in the child and returns its answer. The answer owns the query
// from then on.
func (q *query) start(text string) (*Answer, error) {
	rows, err := q.session.Query(q.ctx, text, q.request.Params, worker.QueryOptions{MaxRows: q.limits.MaxRows, RowsBy: q.limits.rowsBy, MaxBytes: q.limits.MaxBytes, Relay: q.request.Relay})
	if err != nil {
		return nil, q.shown(err)
	}
	return &Answer{query: q, rows: rows, Schema: rows.Schema()}, nil
}

// maxBuffered is the greatest LIMIT that is answered progressively: the rows of a
// step are held until it is known whether they are enough.
const maxBuffered = 100_000

// progressive decides whether the statement is evaluated progressively, and
// leaves the reason if not.
func (q *query) progressive() *progress {
	st := q.statement
	if !q.request.Whole {
		st = cmp.Or(q.subquery(), st)
	}
	p, why := q.whetherProgressive(st)
	if p == nil {
		q.report.notProgressive = why
		return nil
	}
	r := q.relations[0]
	var sources []*plan.Source
	for _, f := range r.files {
		sources = append(sources, &plan.Source{File: f, MinT: max(f.MinT, r.minT()), MaxT: min(f.MaxT, r.maxT())})
	}
	if r.memory != nil {
		sources = append(sources, r.memory)
	}
	if len(sources) < 2 {
		q.report.notProgressive = fmt.Sprintf("the query reads only %s", human.Count(len(sources), "source"))
		return nil
	}
	p.statement = st
	p.ordered = plan.Order(sources, p.desc)
	p.steps = plan.Steps(p.ordered, p.desc)
	q.report.progress = p
	return p
}

func (q *query) whetherProgressive(st *syntax.Statement) (p *progress, why string) {
	switch {
	case q.request.Whole:
		return nil, "disabled by the request"
	case len(q.relations) != 1 || len(st.Tables) != 1:
		return nil, st.WhyNotTop
	case aggregated(q.relations):
		return nil, "it reads downsampled data"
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
	groups, ok := q.countGroups(r, last.Group)
	if !ok {
		return nil, "it groups by a column that is not a label"
	}
	return &progress{kind: "last value per series", desc: last.Desc, rows: int64(groups), notNull: last.Aggregates}, ""
}

// countGroups counts the different values of the columns over all series that
// the statement may see.
func (q *query) countGroups(r *relation, columns []string) (int, bool) {
	names := make([]string, len(columns))
	for i, name := range columns {
		c, ok := r.table.Find(name)
		if !ok || c.Kind != plan.Label && c.Kind != plan.Name {
			return 0, false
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
		for _, ref := range s.Refs(r.minT(), r.maxT()) {
			key.Reset()
			for _, n := range names {
				key.WriteString(ref.Labels().Get(n))
				key.WriteByte(0)
			}
			seen[key.String()] = struct{}{}
		}
	}
	return len(seen), true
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
	var added []*catalog.File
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
	if p.desc {
		minT = max(minT, step.Cut)
	} else {
		maxT = min(maxT, step.Cut)
	}
	return true, q.makeView(r, sources, minT, maxT)
}

// collect runs the statement and holds its rows.
func (q *query) collect() (*arrow.Schema, []arrow.RecordBatch, int64, error) {
	o := worker.QueryOptions{MaxRows: q.limits.MaxRows, RowsBy: q.limits.rowsBy, MaxBytes: q.limits.MaxBytes}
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

// prefetch makes the kernel read the files of the next step while this one runs.
func (q *query) prefetch(sources []*plan.Source) {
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
	sign := ">="
	if !p.desc {
		sign = "<="
	}
	return fmt.Sprintf("time %s %s, sources=%d, with matching series=%d", sign, instant(s.Cut), s.Count, live)
}
