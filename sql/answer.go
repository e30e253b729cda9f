package sql

import (
	"io"

	"github.com/apache/arrow-go/v18/arrow"

	"herringbone/sql/duck"
	"herringbone/sql/scan"
	"herringbone/sql/worker"
)

// Answer is the rows of a statement as they come. It is used by one goroutine.
type Answer struct {
	Schema *arrow.Schema
	Plan   bool // The rows are the lines of a plan.

	query   *query
	rows    *worker.Rows        // nil: all rows are in ready.
	ready   []arrow.RecordBatch // Owned.
	windows []scan.Step         // Those that follow rows.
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
	a.dropRows()
	a.query.end(a.err)
	return a.err
}

func (a *Answer) dropRows() {
	if a.rows != nil {
		a.rows.Close()
	}
	for a.rows == nil && a.nextReady() {
	}
}

// batchCopies is how often the node holds a batch of the answer: as it came, as it is encoded, as it is sent.
const batchCopies = 3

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
