package journal

import (
	"context"
	"errors"
	"io"

	"herringbone/storage/bucket"
	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/logstore"
	"herringbone/storage/series"
)

// This file loads a snapshot and the log after it into a separate database, from which a salvage starts.

// Imported describes the state that ImportWithLog has reached. Times are in milliseconds.
type Imported struct {
	SnapshotAt int64
	// Until is SnapshotAt, or the time of the last commit in the applied entries. The state has all earlier changes.
	Until   int64
	Applied int64 // Log entries.
	// Skipped counts the entries from the first one that is missing, corrupt or of another history to the end of the log.
	Skipped int64
}

// ImportWithLog is Import for a snapshot from the bucket b. If the snapshot is a checkpoint, it also applies the entries
// that continue it. The result is what a checkpoint at the last of those entries would have given, apart from rows that
// are not logged. It does not check that the files exist, and does not write to the bucket.
func ImportWithLog(ctx context.Context, r io.Reader, path string, b bucket.Bucket) (Imported, error) {
	var result Imported
	_, err := ReadDump(ctx, r, path, func(d *Database, h DumpHeader) error {
		result.SnapshotAt, result.Until = h.At, h.At
		if h.Log.Seq == 0 {
			return nil
		}
		return result.replay(ctx, d, logstore.New(b), h)
	})
	return result, err
}

func (i *Imported) replay(ctx context.Context, d *Database, log logstore.Store, checkpoint DumpHeader) error {
	v, err := log.View(ctx)
	if err != nil {
		return err
	}
	at, schema := checkpoint.Log, checkpoint.Schema
	for at.Seq < v.Last {
		entries, err := log.Download(ctx, at, v.Last)
		if err != nil && !errors.Is(err, series.ErrCorrupt) {
			return err // The bucket failed, which must not be taken for the end of the log.
		}
		if len(entries) == 0 {
			break
		}
		last := entries[len(entries)-1]
		if last.Schema > schema {
			schema = last.Schema
			if err := d.MigrateTo(ctx, schema); err != nil {
				return err
			}
		}
		if err := d.Write(ctx, db.Direct, func(t *Tx) error { return applyEntries(ctx, t, entries) }); err != nil {
			return err
		}
		at = last.LogPosition
	}
	i.Applied, i.Skipped = at.Seq-checkpoint.Log.Seq, max(0, v.Last-at.Seq)
	return d.Read(ctx, func(t *Tx) error {
		var lastCommit int64
		err := t.QueryRow(ctx, `SELECT coalesce(max(committed_at), 0) FROM commits WHERE version > ?`, checkpoint.Version).Scan(&lastCommit)
		i.Until = max(i.Until, lastCommit)
		return err
	})
}
