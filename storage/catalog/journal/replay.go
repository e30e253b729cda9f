package journal

import (
	"context"
	"errors"
	"time"

	"herringbone/internal/work"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog/logstore"
	"herringbone/storage/series"
)

// This file applies the entries that a database lacks.

// replay brings the database closer to the end of the log.
func (r *reconciler) replay(ctx context.Context) error {
	if r.db.Log.Seq == 0 || r.db.Log.Fingerprint != "" {
		r.Logger.Warn("the catalog database is empty or has lost commits; recovering from the log in the bucket", "database_entry", r.db.Log.Seq, "last_entry", r.view.Last,
			"last_writer", r.view.Writer())
		r.j.opts.Metrics.WentBack.Inc()
	}
	if r.db.Log.Seq == 0 || r.db.Log.Seq >= r.view.Last {
		return r.loadCheckpoint(ctx, r.db.Log, errors.New("the database cannot continue from a log entry"))
	}
	farBehind := r.view.Last-r.db.Log.Seq > 2*checkpointEntries
	if farBehind && !r.db.marks && r.view.CheckpointAfter(r.db.Log) {
		if err := r.loadCheckpoint(ctx, r.db.Log, ErrBehind); !errors.Is(err, series.ErrCorrupt) {
			return err
		}
	}
	for r.db.Log.Seq < r.view.Last {
		entries, err := r.objects.Download(ctx, r.db.Log, r.view.Last)
		if len(entries) == 0 && errors.Is(err, series.ErrCorrupt) {
			return r.loadCheckpoint(ctx, r.db.Log, err)
		} else if len(entries) == 0 {
			return err
		}
		last := entries[len(entries)-1]
		err = r.advance(ctx, last.Schema, last.LogPosition, func(t *Tx) error { return applyEntries(ctx, t, entries) })
		if err != nil {
			return err
		}
		r.j.opts.Metrics.Restored.Add(float64(len(entries)))
	}
	return nil
}

func applyEntries(ctx context.Context, t *Tx, entries []*logstore.Entry) error {
	for _, e := range entries {
		if err := applyEntry(ctx, t, e); err != nil {
			return err
		}
	}
	return nil
}

// downloadToOrigin returns the entries after a checkpoint that a tentative database has already applied. They are older than
// its marks, so they must be applied before the marked rows are put back. In a replay, they would overwrite those rows.
func (r *reconciler) downloadToOrigin(ctx context.Context, at LogPosition) (all []*logstore.Entry, err error) {
	origin := r.db.Log.Origin
	if !r.db.Log.Tentative || origin.Epoch != at.Epoch {
		return nil, nil
	}
	last := min(origin.Seq, r.view.Last)
	for at.Seq < last {
		entries, err := r.objects.Download(ctx, at, last)
		if err != nil {
			return nil, err
		}
		all = append(all, entries...)
		at = all[len(all)-1].LogPosition
	}
	return all, nil
}

// advance runs a transaction that moves the database to a position that it did not stage.
func (r *reconciler) advance(ctx context.Context, schema int64, to LogPosition, fn func(*Tx) error) error {
	if schema > r.db.schema {
		if err := r.j.db.MigrateTo(ctx, schema); err != nil {
			return err
		}
	}
	to.Fingerprint = ""
	err := r.change(ctx, func(t *Tx, _ logState) error {
		if err := fn(t); err != nil {
			return err
		}
		if _, err := t.Exec(ctx, `DELETE FROM bucket WHERE name = ?`, stagedProperty); err != nil {
			return err
		}
		return writeLogPosition(ctx, t, to)
	})
	if err == nil {
		r.db.Log, r.db.staged = to, nil
		r.outdated.Add(1)
	}
	return err
}

// CheckLog returns an error if the log in a bucket has entries that the database lacks. It changes nothing.
func (j *Journal) CheckLog(ctx context.Context, b bucket.Bucket) error {
	p, err := j.Position(ctx)
	if err != nil {
		return err
	}
	v, err := viewFor(ctx, logstore.New(b), j.db, p)
	otherStore := v.Head != nil && p.Store != "" && p.Store != v.Head.Store
	if err != nil || v.Last == 0 || otherStore {
		return err
	}
	end := p.Log
	if v.Head != nil {
		end = v.Head.LogPosition
	}
	end.Seq = v.Last
	for try := 0; err == nil && p.Log.Behind(end) && try < 10; try++ { // A running node may be about to apply the entry.
		err = work.Sleep(ctx, 100*time.Millisecond)
		if err == nil {
			p, err = j.Position(ctx)
		}
	}
	if err == nil && p.Log.Behind(end) {
		return series.Errorf(ErrWrongHistory, "the catalog is stale: its database is behind the log in the bucket. Start a node, or run \"herringbone catalog rebuild\", to catch up")
	}
	return err
}
