package pgwire

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"herringbone/sql"
	"herringbone/storage/series"
)

const (
	// readAheadAfter is how long a client can pause before the rest of its result is spooled.
	readAheadAfter = 100 * time.Millisecond
	// yieldEvery is how often a paused result that does not fit into the spool checks whether its worker is needed.
	yieldEvery = time.Second
)

// result is the rows of a portal as DataRow messages. They come from the spool first, and then from the worker.
// Between park and resume, it belongs to the goroutine that reads ahead, and others can use only working and cancel.
type result struct {
	grant   *sql.Grant
	cancel  context.CancelCauseFunc
	answer  *sql.Answer
	working atomic.Bool // It holds a worker.

	columns []column
	formats []int16
	zone    *time.Location
	types   *pgtype.Map

	batch  *batch
	spool  spool
	err    error
	warned []string // The warnings that were sent.
	unpark func()
}

// more reports whether appendRow can be called. If not, r.err says whether the result is complete.
func (r *result) more() bool { return r.err == nil && (!r.spool.empty() || r.advance()) }

// advance reports whether the worker has another row, and releases the worker if not.
func (r *result) advance() bool {
	for r.working.Load() && (r.batch == nil || r.batch.next == r.batch.rows) {
		var err error
		if !r.answer.Next() {
			r.finish(r.answer.Err())
		} else if r.batch, err = r.newBatch(); err != nil {
			r.finish(err)
		}
	}
	return r.working.Load()
}

// appendRow appends the next row, which is valid unless r.err is set.
func (r *result) appendRow(dst []byte) []byte {
	if r.spool.empty() {
		return r.encodeRow(dst)
	}
	row, err := r.spool.pop()
	if err != nil {
		r.finish(err)
	}
	return append(dst, row...)
}

func (r *result) encodeRow(dst []byte) []byte {
	if dst = r.batch.appendRow(dst); r.batch.err != nil {
		r.finish(r.batch.err)
	}
	return dst
}

// checkInterrupt ends a result that has timed out or was cancelled. The worker notices that only between batches.
func (r *result) checkInterrupt() {
	if r.working.Load() && r.answer.Interrupted() != nil {
		r.finish(r.answer.Err())
	}
}

// guard must be deferred by code that reads rows: the worker is not trusted to send valid arrays.
func (r *result) guard() {
	if p := recover(); p != nil {
		r.finish(series.Errorf(series.ErrCorrupt, "corrupt result batch: %v", p))
	}
}

// finish releases the worker. err is nil at the end of the rows.
func (r *result) finish(err error) {
	if r.working.Swap(false) {
		if err != nil && r.grant.Context.Err() != nil {
			err = context.Cause(r.grant.Context)
		}
		_ = r.answer.Close() // The error was already returned by Err.
		r.grant.End()
		r.cancel(nil)
		r.answer, r.batch = nil, nil
	}
	if err != nil {
		r.err = err
		r.spool.close()
	}
}

// park frees the worker in the background unless the client fetches again soon. The connection's goroutine cannot do
// that, because it may be blocked in a write or in another statement.
func (r *result) park() {
	if !r.working.Load() {
		return
	}
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan struct{})
	timer := time.AfterFunc(readAheadAfter, func() {
		defer close(done)
		defer r.guard()
		r.readAhead(ctx)
	})
	r.unpark = func() {
		if stop(); !timer.Stop() {
			<-done
		}
	}
}

func (r *result) resume() {
	if r.unpark != nil {
		r.unpark()
		r.unpark = nil
	}
}

func (r *result) readAhead(ctx context.Context) {
	stalled := time.Now().Add(stallTimeout)
	for ctx.Err() == nil && r.spool.makeRoom() && r.advance() {
		r.spool.tail = r.encodeRow(r.spool.tail)
	}
	for r.working.Load() {
		select {
		case <-ctx.Done():
			return
		case now := <-time.After(yieldEvery):
			if r.checkInterrupt(); r.err == nil && (r.grant.Engine.Busy() || now.After(stalled)) {
				r.finish(errorf(queryCancelled, "the result was closed to free its SQL worker: the client stopped fetching, and the remaining rows could not be buffered"))
			}
		}
	}
}

func (r *result) close() {
	if r.unpark != nil {
		r.cancel(nil) // Reading ahead may be waiting for the worker.
	}
	r.resume()
	r.finish(nil)
	r.spool.close()
}

// rowFormat appends what the client gets for a DataRow message.
type rowFormat func(dst, row []byte) ([]byte, error)

// sendRows sends at most limit rows, or all if limit is 0, and reports whether there are more. format can be nil.
func (c *conn) sendRows(r *result, limit int64, format rowFormat) (sent int64, more bool, err error) {
	c.interrupt.Store(&r.cancel)
	r.resume()
	if r.working.Load() {
		c.sendBy = r.answer.Deadline().Add(time.Second) // A client that still reads gets the timeout as an error.
	}
	sent, more = c.writeRows(r, limit, format)
	c.sendBy = time.Time{}
	c.interrupt.Store(nil)
	if r.err != nil {
		return sent, false, r.err
	}
	// A client with a row limit never fetches the last row, so warnings cannot wait for it.
	for _, text := range series.PartialOf(r.grant.Context).Warnings() {
		if !slices.Contains(r.warned, text) {
			if err := c.warnIncomplete(text); err != nil {
				r.finish(err)
				return sent, false, err
			}
			r.warned = append(r.warned, text)
		}
	}
	if more {
		r.park()
	}
	return sent, more, nil
}

func (c *conn) writeRows(r *result, limit int64, format rowFormat) (sent int64, more bool) {
	defer r.guard()
	var row []byte
	for r.checkInterrupt(); r.more(); sent++ {
		if sent == limit && limit > 0 {
			return sent, true
		}
		if row = r.appendRow(row[:0]); r.err != nil {
			break
		}
		if format == nil {
			c.out = append(c.out, row...)
		} else if out, err := format(c.out, row); err == nil {
			c.out = out
		} else {
			r.finish(err)
		}
		if len(c.out) >= flushBytes {
			if err := c.flush(); err != nil {
				r.finish(err)
			}
			r.checkInterrupt()
		}
	}
	return sent, false
}
