package sql

import (
	"herringbone/internal/human"
	"herringbone/sql/scan"
	"herringbone/sql/worker"
	"herringbone/storage/series"
)

// This file streams a result that is sorted by time and has no limit, one time window after the other.

// windows returns the time windows of the statement, or nil if it runs in one piece.
func (q *query) windows() ([]scan.Step, error) {
	if q.statement.Stream == nil || q.request.Whole || len(q.relations) != 1 || aggregated(q.relations) {
		return nil, nil
	}
	list, err := q.relations[0].Windows(q.statement.Stream.Desc)
	q.report.windows = len(list)
	return list, err
}

// stream returns an answer that runs the statement for one window after the other.
func (q *query) stream(windows []scan.Step) (*Answer, error) {
	rows, err := q.startWindow(windows[0])
	if err != nil {
		return nil, err
	}
	return &Answer{query: q, rows: rows, Schema: rows.Schema(), windows: windows[1:]}, nil
}

func (q *query) startWindow(w scan.Step) (*worker.Rows, error) {
	if err := q.relations[0].Show(w); err != nil {
		return nil, q.shown(err)
	}
	rows, err := q.send(q.statement.Text, worker.QueryOptions{Rename: q.columnName})
	return rows, q.shown(err)
}

// nextRows moves to the next batch from the worker, which may be in a later window.
func (a *Answer) nextRows() bool {
	for !a.rows.NextInPlace() {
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
