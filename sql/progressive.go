package sql

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"herringbone/sql/duck"
	"herringbone/sql/scan"
	"herringbone/sql/syntax"
	"herringbone/sql/worker"
)

// This file evaluates statements progressively: those with a limit, and their subqueries. Package scan plans the steps.

// progress is how a statement is evaluated progressively: over the rows with time
// from a cut on, then over more, until it has enough rows and older rows (newer ones,
// ascending) cannot change the answer. The statement itself is never changed, so
// whatever it computes of its rows is right when it is done.
type progress struct {
	statement *syntax.Statement // The query's, or its subquery.
	table     *scan.Table
	kind      string
	goal      scan.Goal
	rows      int64 // A step is enough if it returns so many rows,
	notNull   []int // and no NULL in these columns.
	steps     *scan.Steps

	done  int // Steps that ran.
	tried []string
}

// maxBuffered is the greatest LIMIT that is answered progressively: the rows of a
// step are held until it is known whether they are enough.
const maxBuffered = 100_000

// maxFirstRows is the greatest such LIMIT without ORDER BY. It covers the previews of SQL clients. An export with a larger limit
// is streamed from a whole scan instead.
const maxFirstRows = 10_000

// progressive decides whether the statement is evaluated progressively, and
// leaves the reason if not.
func (q *query) progressive() (*progress, error) {
	st := q.statement
	if !q.request.Whole && !st.Describe {
		st = cmp.Or(q.subquery(), st)
	}
	p, why := q.whetherProgressive(st)
	var err error
	if p != nil {
		p.steps, why, err = q.relations[0].Steps(p.goal)
	}
	if p == nil || why != "" || err != nil {
		q.report.notProgressive = why
		return nil, err
	}
	p.statement, p.table = st, q.relations[0]
	q.report.progress = p
	return p, nil
}

func (q *query) whetherProgressive(st *syntax.Statement) (p *progress, why string) {
	switch {
	case q.request.Whole:
		return nil, "disabled by the request"
	case q.statement.Describe:
		return nil, "it needs only the columns of its tables"
	case len(q.relations) != 1 || len(st.Tables) != 1:
		return nil, st.WhyNotTop
	case st.FirstRows != nil && st.FirstRows.Limit > maxFirstRows:
		return nil, fmt.Sprintf("its unsorted LIMIT exceeds %d", maxFirstRows)
	case st.FirstRows != nil:
		return &progress{kind: "first rows", goal: scan.Goal{Unsorted: true}, rows: st.FirstRows.Limit}, ""
	case st.Top != nil && st.Top.Rows > maxBuffered:
		return nil, fmt.Sprintf("LIMIT plus OFFSET exceeds %d", maxBuffered)
	case st.Top != nil:
		return &progress{kind: "top", goal: scan.Goal{Desc: st.Top.Desc, Rows: st.Top.Rows}, rows: st.Top.Limit}, ""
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
	for _, column := range q.relations[0].Columns() {
		if slices.ContainsFunc(last.Aliases, func(alias string) bool { return syntax.Fold(alias) == syntax.Fold(column.Name) }) {
			return nil, fmt.Sprintf("%q in its GROUP BY is both a column and an alias", column.Name)
		}
	}
	groups, err := q.relations[0].FindGroups(last.Group, last.Desc)
	if err != nil {
		return nil, err.Error()
	}
	goal := scan.Goal{Desc: last.Desc, Groups: groups}
	return &progress{kind: "last value per series", goal: goal, rows: int64(groups.Count), notNull: last.Aggregates}, ""
}

// runProgressively runs step after step and returns the rows of the one that was enough.
//
// It returns nil if the caller has to stream the result from the current view instead.
func (q *query) runProgressively(p *progress) (a *Answer, err error) {
	streams, maxHeld := q.streamsLargeResults(p), int64(math.MaxInt64)
	if streams {
		maxHeld = smallResult
	}
	err = q.eachStep(p, func(last bool) (bool, error) {
		if last && streams {
			return true, nil
		}
		t, err := q.tryStep(p, maxHeld)
		enough := last || t.rows >= p.rows && !t.hasNull
		if err != nil || !enough {
			q.discard(t.batches)
			return false, err
		}
		if t.tooLarge {
			return last || p.statement.Repeatable(), nil
		}
		a = &Answer{query: q, Schema: t.schema, ready: t.batches}
		return true, nil
	})
	return a, err
}

// smallResult is the size up to which holding a result needs about as much memory as streaming it.
const smallResult = 1 << 20

// streamsLargeResults reports whether a result above smallResult is streamed. Otherwise it is held whenever it fits.
//
// Neither way needs less memory for every result: many rows need more when they are held, and a few wide ones when they are streamed,
// which reserves several copies of a batch. Changing the way for a kind of statement would therefore make some of them fail.
func (q *query) streamsLargeResults(p *progress) bool {
	oneSortedSource := !p.goal.Unsorted && p.steps.Sources() < 2
	return oneSortedSource || q.relations[0].Resolution() > 0
}

// eachStep makes the view of one step after the other, until try reports that the step is enough.
func (q *query) eachStep(p *progress, try func(last bool) (enough bool, err error)) error {
	for step, err := range p.steps.All() {
		if err != nil {
			return err
		}
		p.reached(step)
		if step.Empty && !step.Last {
			continue
		}
		enough := false
		err = p.table.Show(step)
		if remaining, ok := p.steps.Remaining(step, err); ok {
			return q.tryRemaining(p, remaining, try, err)
		}
		if err == nil {
			enough, err = try(step.Last)
		}
		if p.steps.Abandon(step, err) {
			p.tried[len(p.tried)-1] += ", abandoned as too large"
		} else if enough || err != nil {
			return err
		}
	}
	return errors.New("BUG: a progressive evaluation without a last step")
}

// tryRemaining tries the raw samples that are left of a step, and returns incomplete unless they are enough.
func (q *query) tryRemaining(p *progress, remaining scan.Step, try func(last bool) (bool, error), incomplete error) error {
	p.tried[len(p.tried)-1] = remaining.String()
	if err := p.table.Show(remaining); err != nil {
		return err
	}
	if enough, err := try(false); enough || err != nil {
		return err
	}
	return incomplete
}

// reached records a step for EXPLAIN.
func (p *progress) reached(step scan.Step) {
	p.done++
	p.tried = append(p.tried, step.String())
}

// trial is the result of a step.
type trial struct {
	schema   *arrow.Schema
	rows     int64
	hasNull  bool // In one of progress.notNull.
	tooLarge bool // It is not held, so batches is empty.
	batches  []arrow.RecordBatch
}

// tryStep runs the statement over the current view, and holds its result if that fits in maxHeld bytes and the statement's memory.
// The caller releases the batches, also after an error.
func (q *query) tryStep(p *progress, maxHeld int64) (t trial, err error) {
	o := worker.QueryOptions{MaxRows: q.limits.MaxRows, RowsBy: q.limits.rowsBy, MaxBytes: q.limits.MaxBytes, Rename: q.columnName}
	rows, err := q.send(q.statement.Text, o)
	if err != nil {
		return t, q.shown(err)
	}
	defer rows.Close()
	t.schema = rows.Schema()
	for rows.Next() {
		b := rows.Batch()
		t.rows += b.NumRows()
		for _, c := range p.notNull {
			t.hasNull = t.hasNull || c < int(b.NumCols()) && b.Column(c).NullN() > 0
		}
		bytes := duck.BatchBytes(b)
		maxHeld -= bytes
		exceedsMemory := q.memory != nil && bytes > q.memory.Left()
		if t.tooLarge || maxHeld < 0 || exceedsMemory {
			q.discard(t.batches)
			t.tooLarge, t.batches = true, nil
			continue
		}
		if err := q.memory.Grow(q.ctx, bytes); err != nil {
			return t, err
		}
		b.Retain()
		t.batches = append(t.batches, b)
	}
	return t, q.shown(rows.Err())
}

// discard releases the batches that tryStep holds, and their memory.
func (q *query) discard(batches []arrow.RecordBatch) {
	for _, b := range batches {
		q.memory.Shrink(duck.BatchBytes(b))
	}
	release(batches)
}

func release(batches []arrow.RecordBatch) {
	for _, b := range batches {
		b.Release()
	}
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
		if a, err := q.runProgressively(p); a != nil || err != nil {
			return a, err
		}
	} else if err := q.settleSubquery(p); err != nil {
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
		return q.subqueryHasEnough(p)
	})
	if d, ok := errors.AsType[*duck.Error](err); ok && d.User() { // For example, a correlated subquery cannot run on its own.
		err = p.table.Show(scan.Step{})
		p.tried = append(p.tried, "all sources, because the subquery cannot run on its own")
	}
	return err
}

// subqueryHasEnough only counts the subquery's rows, so DuckDB skips the columns that do not matter.
func (q *query) subqueryHasEnough(p *progress) (enough bool, err error) {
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
