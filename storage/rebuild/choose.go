package rebuild

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"time"

	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// inFlight is how long after its timestamp a commit may become visible to a snapshot, including clock skew.
const inFlight = 5 * time.Second

// candidate describes a catalog snapshot that a rebuild could start from.
type candidate struct {
	name     string
	at       time.Time
	position catalog.Position
	// lost and complete are as in Report.
	lost, complete time.Time
	live           []string // Object names.
	removed        []*catalog.File
	purged         int64
}

// restore imports the newest readable snapshot that has not lost a known commit. If that snapshot is gone or no longer
// usable, it imports the newest readable one, and the report says from when that one is incomplete.
func (w *work) restore(ctx context.Context, path string) error {
	list, err := owner.Copies(ctx, w.Owner.Bucket)
	if err != nil {
		return err
	}
	var newest *candidate
	for _, object := range slices.Backward(list) {
		c, err := w.load(ctx, object.Name, path)
		if errors.Is(err, series.ErrCorrupt) {
			w.Damaged, w.stale = append(w.Damaged, fmt.Sprintf("%s: %v", object.Name, err)), true
			continue
		}
		if err != nil {
			return err
		}
		if newest == nil {
			newest, w.Lost = c, c.lost
		}
		if !c.lost.IsZero() {
			continue
		}
		if c != newest {
			usable, err := w.canReplace(ctx, c, newest)
			if err != nil {
				return err
			}
			if !usable {
				break
			}
			w.stale = true
		}
		w.Copy, w.Complete = c.at, c.complete
		return nil
	}
	if newest == nil {
		return removeDatabase(path)
	}
	w.Copy, w.Complete = newest.at, newest.complete
	_, err = w.load(ctx, newest.name, path)
	return err
}

func removeDatabase(path string) error {
	for _, suffix := range []string{"-wal", "-shm", ""} {
		if err := os.Remove(path + suffix); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}

// load replaces the database at path with a snapshot, and compares it with the commits that the data directory records.
func (w *work) load(ctx context.Context, name, path string) (_ *candidate, err error) {
	if err := removeDatabase(path); err != nil {
		return nil, err
	}
	at, err := w.read(ctx, name, path)
	if err != nil {
		return nil, err
	}
	c := &candidate{name: name, at: time.UnixMilli(at), complete: time.UnixMilli(at)}
	record, unreadable := OpenGuard(w.Dir)
	if !w.Shared || unreadable != nil { // An unreadable record must not prevent a rebuild.
		return c, nil
	}
	db, err := catalog.OpenSQLite(ctx, path, catalog.DefaultOptions(), nil)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	for _, own := range []catalog.OwnCommit{record.lost, record.commits.Flush, record.commits.Delete} {
		committed, margin := time.UnixMilli(own.At), inFlight
		if own == record.lost {
			margin = 0
		}
		if own.Token == "" || !c.at.After(committed.Add(margin)) || !c.lost.IsZero() && c.lost.Before(committed) {
			continue
		}
		since, lacks, err := db.Gap(ctx, own)
		if err != nil {
			return nil, err
		}
		if lacks {
			c.lost, c.complete = committed, since
		}
	}
	for f := range db.Snapshot().All() {
		c.live = append(c.live, f.Name)
	}
	removed, err := db.Deleted(ctx, everything, math.MaxInt32)
	if err != nil {
		return nil, err
	}
	for i := range removed {
		c.removed = append(c.removed, &removed[i].File)
	}
	if c.position, err = db.Position(ctx); err != nil {
		return nil, err
	}
	c.purged, err = db.PurgedVersion(ctx)
	return c, err
}

// canReplace reports whether the store's contents can still be derived from an older snapshot. They cannot
// if garbage collection has deleted one of its files, or a file that was flushed after it.
func (w *work) canReplace(ctx context.Context, older, newest *candidate) (bool, error) {
	if older.position.Store != newest.position.Store || older.position.Epoch != newest.position.Epoch || newest.purged > older.position.Version {
		return false, nil
	}
	needed := map[string]bool{}
	for _, f := range newest.removed {
		if f.Level == 0 {
			needed[f.Name] = true
		}
	}
	for _, f := range older.removed {
		delete(needed, f.Name)
	}
	for _, name := range older.live {
		needed[name] = true
	}
	err := w.Owner.Bucket.List(ctx, "", func(i bucket.Info) error {
		delete(needed, i.Name)
		return nil
	})
	return len(needed) == 0, err
}
