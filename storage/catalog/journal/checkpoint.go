package journal

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/klauspost/compress/zstd"

	"herringbone/storage/bucket"
	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/logstore"
	"herringbone/storage/series"
)

// This file writes and loads checkpoints, and trims the log. See LOG.md.

const (
	CheckpointInterval = 10 * time.Minute
	checkpointEntries  = 1000
)

// writeCheckpoint uploads the state of the database. epoch, if not nil, is the staged entry that starts an epoch with that state.
func (l *bucketLog) writeCheckpoint(ctx context.Context, epoch *logstore.Entry) (err error) {
	if epoch != nil {
		x, err := l.objects.Index(ctx)
		if err != nil || slices.ContainsFunc(x.Checkpoints, func(c logstore.Checkpoint) bool { return c.ID == epoch.ID }) {
			return err
		}
	}
	var w bucket.Writer
	abort := func() {
		if w != nil {
			_ = w.Abort() // It only removes a temporary file.
		}
	}
	defer abort()
	err = l.j.db.Read(ctx, func(t *Tx) error {
		abort()
		s, err := readLogState(ctx, t, readHistoryPosition)
		switch {
		case err != nil:
			return err
		case epoch != nil && s.hasStaged(epoch.ID):
			s.Log = epoch.LogPosition
		case epoch != nil || !s.owned() || s.lacks(t.floor):
			return ErrSuperseded
		}
		if err := l.j.host.CheckTotals(ctx, t); errors.Is(err, series.ErrCorrupt) {
			return fmt.Errorf("%w. To recover from the log, replace the database with an empty one", err)
		} else if err != nil {
			return err
		}
		at := l.j.opts.Now().UnixMilli()
		w, err = l.Bucket.Create(ctx, logstore.CheckpointName(s.Log, at))
		if err != nil {
			return err
		}
		z, err := zstd.NewWriter(w, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(1<<18))
		if err == nil {
			_, err = WriteDump(ctx, t, DumpHeader{At: at, Log: s.Log}, func() (io.Writer, error) { return z, nil })
		}
		if err != nil {
			return err
		}
		return z.Close()
	})
	if err == nil {
		err = w.Commit()
	}
	if err != nil && !errors.Is(err, bucket.ErrExists) {
		return fmt.Errorf("write a catalog checkpoint: %w", err)
	}
	return nil
}

// loadCheckpoint replaces the contents of the database with the newest usable checkpoint after a position. why says what it is needed for.
func (r *reconciler) loadCheckpoint(ctx context.Context, after LogPosition, why error) error {
	reasons := why.Error()
	for _, c := range slices.Backward(r.view.Checkpoints) {
		// The checkpoint of another epoch is obsolete, or its first entry was never committed.
		otherEpoch := r.view.Intact() && c.Epoch != r.view.Head.Epoch
		if otherEpoch || !after.Before(LogPosition{Epoch: c.Epoch, Seq: c.Seq}) {
			continue
		}
		err := r.load(ctx, c)
		if !errors.Is(err, series.ErrCorrupt) {
			return err
		}
		if err := r.unchanged(ctx); err != nil { // Another node's recovery removes the rows that this one was waiting for.
			return err
		}
		r.Logger.Warn("skipping a corrupt catalog checkpoint", "name", c.Name, "err", err)
		reasons += fmt.Sprintf("; %s: %v", c.Name, err)
	}
	return series.Errorf(series.ErrCorrupt, "%s, and no later checkpoint is usable. %s", reasons, salvageAdvice)
}

// load downloads and checks a checkpoint first, so that the transaction does not wait for the bucket.
func (r *reconciler) load(ctx context.Context, c logstore.Checkpoint) error {
	content, err := r.objects.Get(ctx, c.Name)
	if err != nil {
		return err
	}
	z, err := zstd.NewReader(bytes.NewReader(content), zstd.WithDecoderConcurrency(1))
	if err != nil {
		return err
	}
	defer z.Close()
	var h DumpHeader
	err = json.NewDecoder(z).Decode(&h)
	if err == nil {
		_, err = io.Copy(io.Discard, z)
	}
	if err == nil && (h.Log.ID != c.ID || h.Format != dumpFormat) {
		err = errors.New("its header does not match its name")
	}
	if err != nil {
		return series.Errorf(series.ErrCorrupt, "the checkpoint is corrupt: %w", err)
	}
	e, err := r.objects.Entry(ctx, c.Seq)
	if err == nil && e.ID != c.ID {
		return series.Errorf(series.ErrCorrupt, "it does not belong to %s", logstore.EntryName(c.Seq))
	}
	if err != nil && !errors.Is(err, series.ErrCorrupt) {
		return err
	}
	entries, err := r.downloadToOrigin(ctx, h.Log)
	if err != nil {
		return err
	}
	schema, to := h.Schema, h.Log
	if n := len(entries); n > 0 {
		schema, to = entries[n-1].Schema, entries[n-1].LogPosition
	}
	return r.advance(ctx, schema, to, func(t *Tx) error {
		lines := json.NewDecoder(z)
		if err := errors.Join(z.Reset(bytes.NewReader(content)), db.DecodeLine(lines, &DumpHeader{})); err != nil {
			return err
		}
		last, err := r.commitToKeep(ctx, t, h)
		if err != nil {
			return err
		}
		replaceRows := func() error {
			if err := readTables(ctx, t, lines); err != nil {
				return err
			}
			return applyEntries(ctx, t, entries)
		}
		if err := keepMarked(ctx, t, h.At, replaceRows); err != nil {
			return err
		}
		if err := r.checkKept(ctx, t, last, h); err != nil {
			return err
		}
		return DeleteProperties(ctx, t, BackupProperties) // They are outdated, so the backup starts a new timeline.
	})
}

// errLacksCommit rolls back the loading of a checkpoint. See bucketlog.Evidence.CheckpointLacksCommit.
var errLacksCommit = errors.New("the checkpoint lacks the database's last commit")

// commitToKeep returns the database's last commit, unless positions alone show that the checkpoint has it. They do not if
// an earlier release has continued with this database, or if a copy of its data directory, which has the same address, has
// moved the log.
func (r *reconciler) commitToKeep(ctx context.Context, t *Tx, h DumpHeader) (last OwnCommit, err error) {
	at := r.db.Log
	elsewhere := at.Settled().Bucket != h.Log.Bucket && !at.SameBranch(h.Log)
	moved := elsewhere && h.Log.Includes(at)
	if at.Seq > 0 && !moved {
		return last, nil
	}
	err = t.QueryRow(ctx, `SELECT token, committed_at FROM commits ORDER BY committed_at DESC LIMIT 1`).Scan(&last.Token, &last.At)
	if errors.Is(err, sql.ErrNoRows) {
		return last, nil
	}
	return last, err
}

// checkKept returns errLacksCommit if a checkpoint that has been loaded lacks a commit whose token cannot have expired.
func (r *reconciler) checkKept(ctx context.Context, t *Tx, last OwnCommit, h DumpHeader) error {
	var kept bool
	err := t.QueryRow(ctx, `SELECT EXISTS (SELECT 1 FROM commits WHERE token = ? AND committed_at = ?)`, last.Token, last.At).Scan(&kept)
	mayHaveExpired := last.At <= h.At-r.j.opts.TokenAge.Milliseconds()/2
	if err != nil || kept || mayHaveExpired {
		return err
	}
	r.lastCommitAt, r.checkpointAt = last.At, h.At
	return errLacksCommit
}

// MaintainLog writes a checkpoint if one is due, and then trims the log. It does nothing if there is no log.
func (j *Journal) MaintainLog(ctx context.Context) error {
	return j.maintainLog(ctx, CheckpointInterval)
}

// Checkpoint is MaintainLog, but writes a checkpoint even if none is due.
func (j *Journal) Checkpoint(ctx context.Context) error { return j.maintainLog(ctx, 0) }

func (j *Journal) maintainLog(ctx context.Context, maxAge time.Duration) error {
	l := j.log
	if l == nil || l.instance() == "" || l.ReadOnly {
		return nil
	}
	p, err := j.Position(ctx)
	if err != nil {
		return err
	}
	recent := func(k logstore.Checkpoint) bool {
		sameHistory := k.Epoch == p.Log.Epoch && k.Seq > p.Log.Erased
		return sameHistory && p.Log.Seq-k.Seq < checkpointEntries && j.opts.Now().Sub(time.UnixMilli(k.At)).Abs() < maxAge
	}
	if k := l.checkpointed.Load(); k != nil && recent(*k) { // An idle node need not list the bucket every minute.
		return nil
	}
	x, err := l.objects.Index(ctx)
	if err != nil {
		return err
	}
	erase := p.Log.Erased > 0 && x.ReachesBackTo(p.Log.Erased)
	i := slices.IndexFunc(x.Checkpoints, recent)
	if i >= 0 && !erase {
		l.checkpointed.Store(&x.Checkpoints[i])
		return nil
	}
	s, err := l.state(ctx)
	if err != nil {
		return err
	}
	if erase || s.marks || s.staged != nil { // The last entry is never trimmed, so it must not be the erasure.
		if err := l.submit(ctx, &logRequest{force: erase}); err != nil {
			return err
		}
	}
	// This proves that the database is current. A restored bucket may show only as a gap in the log, and nothing looks for
	// gaps below a checkpoint.
	if err := l.reconcile(ctx); err != nil {
		return err
	}
	if err := l.writeCheckpoint(ctx, nil); err != nil {
		return err
	}
	abandoned := func(x logstore.Index) ([]logstore.Checkpoint, error) { return l.abandonedCheckpoints(ctx, x, p.Log) }
	if err := l.objects.Trim(ctx, p.Log, j.opts.Now, abandoned); err != nil {
		return fmt.Errorf("trim the catalog log: %w", err)
	}
	return nil
}

// abandonedCheckpoints returns the last checkpoint of each earlier epoch, for as long as entries continue from it, or it
// lists a file that is in the bucket and is no longer live. After a mistaken claim, nothing else says how those
// files fit together.
func (l *bucketLog) abandonedCheckpoints(ctx context.Context, x logstore.Index, p LogPosition) (abandoned []logstore.Checkpoint, err error) {
	last := map[int64]logstore.Checkpoint{}
	for _, c := range x.Checkpoints {
		if c.Epoch < p.Epoch && c.Seq > p.Erased {
			last[c.Epoch] = c
		}
	}
	if len(last) == 0 {
		return nil, nil
	}
	live := map[string]bool{}
	for f := range l.j.host.Snapshot().All() {
		live[f.Name] = true
	}
	for _, c := range last {
		next, err := l.objects.Entry(ctx, c.Seq+1)
		if err != nil && !errors.Is(err, series.ErrCorrupt) {
			return nil, err
		}
		if err == nil && next.Previous == c.ID {
			abandoned = append(abandoned, c)
			continue
		}
		found, err := l.listsOtherFile(ctx, c, live)
		if err != nil && !errors.Is(err, series.ErrCorrupt) {
			return nil, err
		}
		if found {
			abandoned = append(abandoned, c)
		}
	}
	return abandoned, nil
}

// listsOtherFile reports whether a checkpoint lists a file that exists and is not in live.
func (l *bucketLog) listsOtherFile(ctx context.Context, c logstore.Checkpoint, live map[string]bool) (bool, error) {
	// ReadCopy would report a failed download as corruption, and the checkpoint would be deleted.
	content, err := l.objects.Get(ctx, c.Name)
	if err != nil {
		return false, err
	}
	z, err := zstd.NewReader(bytes.NewReader(content), zstd.WithDecoderConcurrency(1))
	if err != nil {
		return false, err
	}
	defer z.Close()
	listed, err := ReadExported(z)
	if err != nil {
		return false, series.Errorf(series.ErrCorrupt, "%s is corrupt: %w", c.Name, err)
	}
	for _, f := range listed.Files {
		if live[f.Name] {
			continue
		}
		if found, err := l.objects.Exists(ctx, f.Name); found || err != nil {
			return found, err
		}
	}
	return false, nil
}
