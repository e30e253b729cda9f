package sql

import (
	"errors"
	"fmt"
	"slices"

	"herringbone/sql/duck"
	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/sql/worker"
	"herringbone/storage/human"
	"herringbone/storage/series"
)

// This file extends the progressive evaluation in query.go to subqueries and to sorted results without a limit.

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
	st, err := syntax.Parse(ast, text, q.subqueryParams())
	if err != nil || st.Top == nil && st.Last == nil || !st.Repeatable() || !q.statement.SameClauses(st) {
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
	if err := q.open(r, r.files); err != nil {
		return nil, err
	}
	sources := r.live(r.files)
	if r.memory != nil {
		sources = append(sources, r.memory)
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
		for _, ref := range s.Refs(r.minT(), r.maxT()) {
			rows += share(ref, r.minT(), r.maxT())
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
	if err := q.makeView(q.relations[0], w.sources, w.minT, w.maxT); err != nil {
		return nil, q.shown(err)
	}
	rows, err := q.session.Query(q.ctx, q.statement.Text, q.request.Params, worker.QueryOptions{})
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
