package journal

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"herringbone/internal/work"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/logstore"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file commits changes through the log: stage, upload, apply. See LOG.md.

// maxBatch is how many changes share an entry. PostgreSQL slows down beyond 64 savepoints in a transaction.
const maxBatch = 32

var (
	errHasLog = series.Errorf(series.ErrInvalid, "the catalog has a log, and cannot be changed without its bucket")
	// ErrSuperseded means that the log does not continue with an entry, or no longer shows whether it did.
	ErrSuperseded = errors.New("the catalog log has another entry at this position")
)

// logged is Journal.Write for rows that are logged first. The transaction has locked the catalog's state.
func (j *Journal) logged(ctx context.Context, fn func(*Tx) error) error {
	if err := j.Ready(); err != nil {
		return db.Unchanged(err)
	}
	if err := j.rejectUnreadPlan(ctx); err != nil {
		return db.Unchanged(err)
	}
	if j.log == nil || j.log.instance() == "" {
		j.writing.Lock()
		err := j.db.Write(ctx, db.LogFirst, func(t *Tx) error {
			p, err := lockPosition(ctx, t)
			if err != nil {
				return err
			}
			if p.Log.Instance != "" || p.lacks(t.floor) {
				return errHasLog
			}
			return fn(t)
		})
		j.writing.Unlock()
		needsLog := errors.Is(err, errHasLog) || errors.Is(err, ErrBehind)
		if j.log == nil || !needsLog {
			return err
		}
	}
	return j.log.submit(ctx, &logRequest{change: fn})
}

// logRequest is a change that waits for an entry.
type logRequest struct {
	force  bool // It needs an entry even if it changes nothing.
	done   chan error
	result error // Of the last run.

	mu     sync.Mutex
	change func(*Tx) error // nil if there is none, or the caller has stopped waiting.
}

func (r *logRequest) run(t *Tx) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.change == nil {
		return nil
	}
	return r.change(t)
}

// submit waits until a change is committed. A goroutine does the work, so that no caller's deadline affects the others.
func (l *bucketLog) submit(ctx context.Context, r *logRequest) error {
	r.done = make(chan error, 1)
	l.mu.Lock()
	if err := errors.Join(ctx.Err(), l.ctx.Err()); err != nil {
		l.mu.Unlock()
		return db.Unchanged(err)
	}
	l.waiting = append(l.waiting, r)
	if !l.draining {
		l.draining = true
		l.workers.Go(l.drain)
	}
	l.mu.Unlock()
	select {
	case err := <-r.done:
		return err
	case <-ctx.Done():
		r.mu.Lock()
		defer r.mu.Unlock()
		r.change = nil
		return LogUnavailable(fmt.Errorf("wait for the catalog log: %w", ctx.Err()))
	}
}

func (l *bucketLog) drain() {
	for {
		l.mu.Lock()
		batch := slices.Clone(l.waiting[:min(len(l.waiting), maxBatch)])
		l.waiting, l.draining = slices.Delete(l.waiting, 0, len(batch)), len(batch) > 0
		l.mu.Unlock()
		if len(batch) == 0 {
			return
		}
		staged, err := l.commit(l.ctx, batch)
		l.failing.Store(err != nil)
		if err != nil && staged {
			err = LogUnavailable(fmt.Errorf("%w (the change may still take effect)", err))
		} else if err != nil {
			err = db.Unchanged(LogUnavailable(err))
		}
		for _, r := range batch {
			switch {
			case err != nil:
				r.done <- err
			case r.result != nil && !staged:
				r.done <- db.Unchanged(r.result)
			default:
				r.done <- r.result
			}
		}
	}
}

// commit returns nil when the results of a batch are final. staged reports whether an attempt has an unknown outcome.
func (l *bucketLog) commit(ctx context.Context, batch []*logRequest) (staged bool, err error) {
	for reconciled := 0; ; {
		done, unknown, err := l.attempt(ctx, batch)
		staged = staged || unknown
		if done {
			return staged, nil
		}
		if errors.Is(err, ErrBehind) || errors.Is(err, ErrSuperseded) {
			if reconciled > 0 { // Reconciling has not helped.
				if err := l.pause(ctx, reconciled, err); err != nil {
					return staged, err
				}
			}
			reconciled++
			err = l.reconcile(ctx)
		}
		if err != nil {
			return staged, err
		}
	}
}

// attempt tries once to commit a batch. If it is neither done nor has failed, it has dealt with another node's entry
// instead. unknown reports whether it has staged an entry whose outcome it does not know.
func (l *bucketLog) attempt(ctx context.Context, batch []*logRequest) (done, unknown bool, err error) {
	if l.instance() != "" && !l.sightedRecently() {
		if err := l.confirm(ctx, l.j.LogPosition()); err != nil {
			return false, false, err
		}
	}
	var s logState
	var own *logstore.Entry
	err = l.j.db.Write(ctx, db.LogFirst, func(t *Tx) (err error) {
		unknown = unknown || own != nil // The transaction is being retried.
		s, own, err = l.stage(ctx, t, batch)
		return err
	})
	switch {
	case own != nil && !errors.Is(err, manifest.ErrUnchanged):
		l.undecided = own
		if err == nil {
			err = l.finish(ctx, own)
		}
		if err != nil {
			return false, true, err
		}
		l.undecided = nil
		return true, unknown, nil
	case errors.Is(err, errUnsighted):
		return false, unknown, l.confirm(ctx, s.Log)
	case err != nil:
		return false, unknown, err
	case s.staged != nil:
		return false, unknown, l.finish(ctx, s.staged)
	}
	_, err = l.checkEnd(ctx, s.Log)
	return err == nil, unknown, err
}

// A node commits only to a bucket that has its database's last entry. Otherwise, it would continue the log in a bucket
// that was restored to an earlier state, or in a copy that other nodes do not use. The check precedes staging, because any
// node may finish a staged entry, while the entry's files are in this node's bucket.
//
// A request for every commit would add half to its latency, so a successful upload counts as the check for SightingAge.
// No restore takes less than that, and if one did, the next reconcile would find the gap that it leaves. That does not
// extend to an entry which was written to another address: only this bucket can show that it is the same one.

// SightingAge is how long finding an entry in the bucket shows that the bucket has not gone back.
const SightingAge = 2 * time.Second

// sighting records that the bucket had an entry.
type sighting struct {
	id string
	at time.Time
}

// errUnsighted means that confirm must be called before an entry is staged.
var errUnsighted = errors.New("the last log entry was written to another address")

func (l *bucketLog) sight(p LogPosition) { l.sighted.Store(&sighting{p.ID, l.j.opts.Now()}) }

func (l *bucketLog) sightedRecently() bool {
	s := l.sighted.Load()
	return s != nil && l.j.opts.Now().Sub(s.at).Abs() < SightingAge
}

// unsighted reports whether an entry was written to another address, and has not been found at this one.
func (l *bucketLog) unsighted(p LogPosition) bool {
	s := l.sighted.Load()
	return p.Bucket != l.Address && (s == nil || s.id != p.ID)
}

// confirm returns ErrBehind unless the bucket has the entry at p. It compares the ID, because a bucket that was restored to
// an earlier epoch can have another entry with the same number.
func (l *bucketLog) confirm(ctx context.Context, p LogPosition) error {
	found, err := l.objects.Entry(ctx, p.Seq)
	otherEntry := err == nil && found.ID != p.ID
	if otherEntry || errors.Is(err, series.ErrCorrupt) {
		return ErrBehind
	}
	if err != nil {
		return fmt.Errorf("read the catalog log: %w", err)
	}
	l.sight(p)
	return nil
}

// checkEnd returns ErrBehind unless the log ends at p. A conflict or a change without effect is final only then.
func (l *bucketLog) checkEnd(ctx context.Context, p LogPosition) (logstore.Index, error) {
	next, err := l.objects.Exists(ctx, logstore.EntryName(p.Seq+1))
	if err != nil {
		return logstore.Index{}, err
	}
	x, err := l.objects.Index(ctx)
	if err != nil || !next && p.Seq >= x.Trimmed {
		return x, err
	}
	return x, ErrBehind
}

// stage runs a batch and stages its changes. It returns no entry if there are none, or if s.staged must be finished first.
func (l *bucketLog) stage(ctx context.Context, t *Tx, batch []*logRequest) (s logState, _ *logstore.Entry, err error) {
	s, err = readLogState(ctx, t, lockPosition)
	if err != nil {
		return s, nil, err
	}
	if !l.isMember(s, t.floor) || l.j.rejected.Load() != nil {
		if l.ReadOnly && s.Log.Instance == l.instance() {
			return s, nil, errNeedsWriter
		}
		return s, nil, ErrBehind
	}
	if l.unsighted(s.Log) {
		return s, nil, errUnsighted
	}
	if s.staged != nil {
		return s, nil, nil
	}
	if u := l.undecided; u != nil && u.Previous == s.Log.ID { // The database has lost it.
		s.staged = u
		return s, nil, stageEntry(ctx, t, u)
	}
	changes, err := rehearse(ctx, t, batch)
	forced := slices.ContainsFunc(batch, func(r *logRequest) bool { return r.force })
	needsEntry := len(changes) > 0 || s.marks || forced
	if err != nil || !needsEntry {
		return s, nil, err
	}
	e := l.nextEntry(s)
	e.Changes = db.ByTable(changes)
	if t.erases {
		e.Erased = e.Seq
	}
	if s.marks {
		if err := addMarked(ctx, t, e); err != nil {
			return s, nil, err
		}
	}
	for _, c := range slices.Concat(e.Changes, e.Marked) {
		e.Tentative = e.Tentative && db.TableNamed(c.Table).Durability == db.ByRow
	}
	return s, e, stageEntry(ctx, t, e)
}

// rehearse runs a batch, rolls it back, and returns the changes of the requests that succeeded.
func rehearse(ctx context.Context, t *Tx, batch []*logRequest) (all []db.RowChange, err error) {
	for i, r := range batch {
		savepoint := fmt.Sprint("SAVEPOINT request", i)
		if _, err := t.Exec(ctx, savepoint); err != nil {
			return nil, err
		}
		changes, err := t.Record(func() error { return r.run(t) })
		switch r.result = t.Classify(err); {
		case err == nil:
			all = append(all, changes...)
		case errors.Is(r.result, series.ErrOverload):
			return nil, r.result
		default:
			r.result = db.ClassifyWrite(r.result) // The other requests may not need the table that fails.
			if _, undo := t.Exec(ctx, `ROLLBACK TO `+savepoint); undo != nil {
				return nil, errors.Join(err, undo)
			}
		}
	}
	_, err = t.Exec(ctx, `ROLLBACK TO SAVEPOINT request0`)
	return all, err
}

func (l *bucketLog) nextEntry(s logState) *logstore.Entry {
	e := &logstore.Entry{Format: logstore.EntryFormat, LogPosition: s.Log, Previous: s.Log.ID, Store: s.Store, StoreEpoch: s.Epoch, Restored: s.Restored, Schema: s.schema, Shared: l.j.Shared(), Writer: l.Self}
	e.Seq, e.ID = e.Seq+1, newLogID()
	if e.Bucket != l.Address {
		e.Bucket = l.Address
		e.StartBranch(newLogID(), true, s.Log)
	}
	return e
}

func stageEntry(ctx context.Context, t *Tx, e *logstore.Entry) error {
	if e.Encoded() == nil {
		if err := e.Encode(); err != nil {
			return fmt.Errorf("encode a log entry: %w", err)
		}
	}
	return WriteBucketProperty(ctx, t, stagedProperty, base64.StdEncoding.EncodeToString(e.Encoded()))
}

// finish uploads and applies a staged entry. Several nodes may do so at once.
func (l *bucketLog) finish(ctx context.Context, e *logstore.Entry) error {
	if e.StartsEpoch() && !l.ReadOnly {
		// Nothing can be committed or deleted until the epoch has started, so this checkpoint may use the reserved space.
		if err := l.j.opts.Reserve.Lend(func() error { return l.writeCheckpoint(ctx, e) }); err != nil {
			return err
		}
	}
	err := l.upload(ctx, e)
	if errors.Is(err, bucket.ErrExists) {
		var found *logstore.Entry
		found, err = l.objects.Entry(ctx, e.Seq)
		otherEntry := err == nil && found.ID != e.ID
		if otherEntry || errors.Is(err, series.ErrCorrupt) {
			return ErrSuperseded
		}
	}
	if err != nil {
		return fmt.Errorf("write the catalog log: %w", err)
	}
	x, err := l.objects.Index(ctx)
	if err != nil {
		return fmt.Errorf("confirm the catalog log entry: %w", err)
	}
	if !x.Covers(e.LogPosition) {
		return ErrSuperseded
	}
	l.sight(e.LogPosition)
	return l.applyStaged(ctx, e)
}

var errNeedsWriter = errors.New("waiting for a node with the ingest or compact role to update the catalog log")

func (l *bucketLog) upload(ctx context.Context, e *logstore.Entry) error {
	name := logstore.EntryName(e.Seq)
	for waited := 0; l.ReadOnly || !l.conditional.Load(); waited++ {
		if found, err := l.objects.Exists(ctx, name); err != nil {
			return err
		} else if found {
			return bucket.ErrExists
		}
		if !l.ReadOnly {
			break
		}
		if waited == challengePolls || work.Sleep(ctx, l.Interval/pollsPerInterval) != nil {
			return errNeedsWriter
		}
	}
	err := l.j.opts.Reserve.Lend(func() error { return l.objects.Put(ctx, name, e.Encoded()) })
	if err == nil && !l.conditional.Load() && !l.probed.Swap(true) {
		again := l.objects.Put(ctx, name, e.Encoded())
		l.conditional.Store(errors.Is(again, bucket.ErrExists))
		if again == nil || errors.Is(again, bucket.ErrFoundByLookup) {
			l.Logger.Warn("the object store ignores or rejects conditional writes, so it cannot stop two copies of the catalog database from writing at the same moment")
		}
	}
	return err
}

// applyStaged applies an entry that is in the log, unless another node has done so.
func (l *bucketLog) applyStaged(ctx context.Context, e *logstore.Entry) error {
	var p Position
	err := l.j.db.Write(ctx, db.Direct, func(t *Tx) (err error) {
		p, err = lockPosition(ctx, t)
		if err != nil || !p.Log.Before(e.LogPosition) {
			return err
		}
		n, err := db.AffectedRows(t.Exec(ctx, `DELETE FROM bucket WHERE name = ? AND value = ?`, stagedProperty, base64.StdEncoding.EncodeToString(e.Encoded())))
		if err != nil {
			return err
		}
		if n == 0 {
			return ErrBehind
		}
		if err := applyEntry(ctx, t, e); err != nil {
			return err
		}
		if err := writeLogPosition(ctx, t, e.LogPosition); err != nil {
			return err
		}
		return t.Announce(ctx, 0)
	})
	if err == nil {
		p.Log = e.LogPosition
		l.observe(p)
	}
	return err
}

func applyEntry(ctx context.Context, t *Tx, e *logstore.Entry) error {
	if err := applyMarked(ctx, t, e); err != nil {
		return err
	}
	for _, c := range e.Changes {
		if err := WriteRows(ctx, t, c); err != nil {
			return fmt.Errorf("apply %s: %w", logstore.EntryName(e.Seq), err)
		}
	}
	return nil
}
