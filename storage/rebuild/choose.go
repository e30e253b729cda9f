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

// inFlight is how long a commit may wait for other commits after it has read the database's time.
const inFlight = 5 * time.Second

// candidate describes a catalog snapshot that a rebuild could start from.
type candidate struct {
	name     string
	at       time.Time
	position catalog.Position
	// lacks is the time of the earliest recorded commit that the snapshot does not have, or zero.
	// The snapshot may simply predate that commit.
	lacks time.Time
	// diverged means that the snapshot was taken after the database lost a commit.
	diverged bool
	// lost and complete are as in Report.
	lost, complete time.Time
	live           []string // Object names.
	removed        []*catalog.File
	purged         int64
}

// restore imports the newest readable snapshot that has not lost a known commit. If that snapshot is gone or no longer
// usable, it imports the newest readable one, and the report says from when that one is incomplete.
func (w *rebuilder) restore(ctx context.Context, path string) error {
	list, err := owner.Copies(ctx, w.Owner.Bucket)
	if err != nil {
		return err
	}
	var newest, chosen *candidate
	var loaded string
	for _, object := range slices.Backward(list) {
		c, err := w.load(ctx, object.Name, path)
		loaded = object.Name
		if errors.Is(err, series.ErrCorrupt) {
			if chosen == nil {
				w.Damaged, w.stale = append(w.Damaged, fmt.Sprintf("%s: %v", object.Name, err)), true
			}
			continue
		}
		if err != nil {
			return err
		}
		if newest == nil {
			newest = c
		}
		if chosen != nil {
			if c.position == chosen.position {
				continue
			}
			if !chosen.position.Before(c.position) || chosen.position.Epoch != c.position.Epoch {
				break
			}
			// The database went back to a lower version between the two snapshots.
			chosen.diverged, chosen.lost, chosen = true, chosen.lacks, nil
		}
		if !c.diverged {
			if chosen = c; c.lacks.IsZero() {
				break
			}
		}
	}
	if newest == nil {
		return removeDatabase(path)
	}
	if chosen != nil && chosen != newest {
		if w.Skipped, err = w.canReplace(ctx, chosen, newest); err != nil {
			return err
		}
	}
	if !w.Skipped {
		chosen = newest
	}
	w.Copy, w.Complete, w.Lost = chosen.at, chosen.complete, newest.lost
	w.diverged, w.behind = chosen.diverged, !chosen.lacks.IsZero()
	if loaded != chosen.name {
		_, err = w.load(ctx, chosen.name, path)
	}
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
func (w *rebuilder) load(ctx context.Context, name, path string) (_ *candidate, err error) {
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
	if c.position, err = db.Position(ctx); err != nil {
		return nil, err
	}
	if err := c.compare(ctx, db, record); err != nil {
		return nil, err
	}
	for f := range db.Snapshot().All() {
		c.live = append(c.live, f.Name)
	}
	removed, err := db.Deleted(ctx, endOfTime, math.MaxInt32)
	if err != nil {
		return nil, err
	}
	for i := range removed {
		c.removed = append(c.removed, &removed[i].File)
	}
	c.purged, err = db.PurgedVersion(ctx)
	return c, err
}

// compare looks up the recorded commits in the snapshot db. A snapshot has diverged if it lacks a commit but has a later
// one. Versions and the database's commit times show that. The time of the snapshot does not: it is from a node's clock.
func (c *candidate) compare(ctx context.Context, db *catalog.Catalog, record *Guard) error {
	latest, _, err := db.Gap(ctx, catalog.OwnCommit{At: endOfTime.UnixMilli()}) // The time of the snapshot's last commit.
	if err != nil {
		return err
	}
	// The node recorded its position after its own commits.
	caughtUp := c.position.Store == record.saved.Store && !c.position.Before(record.saved)
	for _, own := range []catalog.OwnCommit{record.lost, record.commits.Flush, record.commits.Delete} {
		since, lacks, err := db.Gap(ctx, own)
		if err != nil {
			return err
		}
		if !lacks {
			continue
		}
		committed, known := time.UnixMilli(own.At), own == record.lost
		diverged := caughtUp || latest.After(committed.Add(inFlight))
		if known {
			diverged = latest.After(committed) || caughtUp && (own == record.commits.Flush || own == record.commits.Delete)
		}
		c.lacks, c.diverged = earliest(c.lacks, committed), c.diverged || diverged
		if known || diverged {
			c.lost = earliest(c.lost, committed)
		}
		if known || diverged || committed.Before(c.at) { // Clock skew can only make the administrator check more.
			c.complete = earliest(c.complete, since)
		}
	}
	return nil
}

// earliest returns b if a is zero or later.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}

// canReplace reports whether the store's contents can still be derived from an older snapshot. They cannot
// if garbage collection has deleted one of its files, or a file that was flushed after it.
func (w *rebuilder) canReplace(ctx context.Context, older, newest *candidate) (bool, error) {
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
