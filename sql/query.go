package sql

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"herringbone/internal/instrument"
	"herringbone/sql/disk"
	"herringbone/sql/duck"
	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/sql/tables"
	"herringbone/sql/worker"
	"herringbone/storage/budget"
	"herringbone/storage/limits"
	"herringbone/storage/manifest"
	"herringbone/storage/queries"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// query is one statement on its way. It is used by one goroutine at a time.
type query struct {
	engine  *Engine
	limits  *Limits
	tenant  series.Tenant
	filter  restrict.Filter
	request Request
	ctx     context.Context
	cancel  context.CancelFunc
	memory  *budget.Reservation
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
	snapshot  *manifest.Snapshot
	relations []*relation
	schema    *tables.Schema
	made      []string // Names of the tables that are not read from sample files.
	report    report
	fetched   series.Reads // Counts the reads from an object store for whole files and extracts.
	disk      *disk.Account
}

// end releases everything. err is the error that the query ended with.
func (q *query) end(err error) {
	q.closeSets()
	if q.session != nil {
		q.admitted.AddCPU(q.session.CPU())
		q.session.Close() // Which removes the links.
	}
	for _, release := range q.releases {
		release()
	}
	q.disk.Close()
	q.cancel()
	q.engine.metrics.ended(q, err)
	q.engine.tables.Ended(q.running, result(err), err)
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
	err = q.filter.Redact(err)
	if ended := q.cancelled(err); errors.Is(ended, queries.ErrCancelled) || errors.As(ended, new(*budget.TooLargeError)) {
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
	err = limits.WrapTimeout(q.ctx, err)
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
	filter, err := e.filterOf(ctx, &r)
	if err != nil {
		return nil, err
	}
	ctx, span := instrument.Trace(ctx, "SQL statement")
	ctx, cancel := context.WithTimeout(ctx, timeout)
	admitter := limits.Admitter{Limits: e.opts.Gate, Memory: e.opts.Memory, Tracker: e.opts.Tracker}
	ctx, admitted, err := admitter.Admit(ctx, limits.Request{Tenants: series.NewTenantSet(tenant), Filter: filter, Kind: queries.SQL, Text: r.SQL})
	if err != nil {
		cancel()
		span.End(err)
		return nil, err
	}
	most.MaxRows, most.rowsBy = admitted.RowLimit(most.MaxRows, "sql.max_rows")
	q := &query{
		engine: e, limits: &most, tenant: tenant, filter: filter, request: r, ctx: ctx, cancel: cancel, span: span,
		admitted: admitted, memory: admitted.Memory(), running: admitted.Running(), disk: e.disk.Open(),
	}
	q.schema = e.tables.Schema(ctx, tenant)
	defer func() {
		if err != nil {
			err = q.cancelled(filter.Redact(err))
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
	if q.command.Explain && !q.command.Delete && q.filter.Restricts() {
		return nil, errTenantWide("EXPLAIN") // It counts the files and rows of all series.
	}
	if q.session, err = q.engine.opts.Pool.Take(q.ctx, q.tenant); err != nil {
		return nil, fmt.Errorf("wait for an SQL process: %w", err)
	}
	spillBytes, err := q.disk.ClaimSpill(q.engine.opts.Pool.TempBytes())
	if err != nil {
		return nil, err
	}
	if err := q.session.Bound(q.admitted.SQLMemory(), spillBytes); err != nil {
		return nil, err
	}
	if err := q.session.Configure(q.ctx, q.request.Settings); err != nil {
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
	a, err := q.answer()
	if err == nil {
		q.warnAboutDownsampling()
	}
	return a, err
}

// parseSelect checks the parse tree of the statement or of one of its subqueries.
func (q *query) parseSelect(ast []byte, text string, params syntax.Params) (*syntax.Statement, error) {
	deadline, _ := q.ctx.Deadline() // Run always sets one.
	return syntax.ParseIn(syntax.Clock{Zone: q.request.Settings.Zone, Start: time.Now(), Deadline: deadline}, ast, text, params)
}

// answer runs the statement, progressively if that is right and wanted.
func (q *query) answer() (*Answer, error) {
	how, err := q.progressive()
	if err != nil {
		return nil, err
	}
	if how != nil {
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
	o := worker.QueryOptions{MaxRows: q.limits.MaxRows, RowsBy: q.limits.rowsBy, MaxBytes: q.limits.MaxBytes, Relay: q.request.Relay, Rename: q.columnName}
	rows, err := q.session.Query(q.ctx, text, q.request.Params, o)
	if err != nil {
		return nil, q.shown(err)
	}
	return &Answer{query: q, rows: rows, Schema: rows.Schema()}, nil
}

// columnName returns the name that clients see for a column of the statement's result.
func (q *query) columnName(name string) string {
	restored := q.statement.ColumnName(name)
	if restored == name {
		return name
	}
	for _, r := range q.relations { // A label can look like an expression.
		if slices.ContainsFunc(r.table.Columns, func(c plan.Column) bool { return c.Name == name }) {
			return name
		}
	}
	return restored
}
