package backup

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/series"
)

// Names in a backup location. No tenant directory starts with an underscore.
const (
	directory = "_backup/"
	markName  = directory + "owner.json"
	points    = directory + "points/"
	catalogs  = directory + "catalogs/"
	logs      = directory + "logs/"

	// legacyLock is the lock file that version 0.3.0 kept in a backup directory.
	legacyLock = "LOCK"
)

// format is the version of the layout and of manifests. Version 0.3.0 recorded none, and counts as 1.
const format = 2

var (
	// ErrForeign means that a backup location holds something other than this store's backup.
	ErrForeign = series.Errorf(series.ErrInvalid, "the backup location belongs to another store")
	// errOtherStore is the ErrForeign for a location that holds the backup of another store.
	errOtherStore = series.Errorf(ErrForeign, "the backup location contains a backup of another store")
	// ErrFormat means that a backup was written by a later version.
	ErrFormat = series.Errorf(series.ErrInvalid, "unsupported backup format")
)

func formatError(name string, found int) error {
	return series.Errorf(ErrFormat, "%s has backup format %d, but this version of Herringbone supports only formats up to %d: upgrade Herringbone", name, found, format)
}

// mark records which store owns a backup location.
type mark struct {
	Format int       `json:"format"`
	Store  string    `json:"store"`
	Since  time.Time `json:"since"`
}

func readMark(ctx context.Context, b bucket.Bucket) (m mark, err error) {
	err = readSealed(ctx, b, markName, &m)
	return m, err
}

// claim returns an error unless the location belongs to the store. A location without a mark becomes
// the store's if it is empty or holds one of the store's catalogs.
func claim(ctx context.Context, b bucket.Bucket, store string, now time.Time) error {
	if store == "" {
		return errNoIdentity
	}
	live, err := first(ctx, b, owner.Directory, anyName)
	if err != nil {
		return err
	}
	if live != "" {
		return series.Errorf(ErrForeign, "the backup location is the bucket of a store (it contains %s): use a separate bucket, prefix or directory", live)
	}
	m, err := readMark(ctx, b)
	if errors.Is(err, ErrDamaged) {
		refusal := adopt(ctx, b, mark{Format: format, Store: store, Since: now.UTC()}, !errors.Is(err, bucket.ErrNotFound))
		// Another node may have written the mark in the meantime.
		if m, err = readMark(ctx, b); err != nil && refusal != nil {
			return refusal
		}
	}
	if err == nil && m.Store != store {
		return foreignError("a backup of another store, since " + m.Since.Format(time.RFC3339))
	}
	return err
}

// RestoreAdvice says what to do if the backup location holds the backup of another store.
const RestoreAdvice = `If this node replaces a store that was lost, stop it, move its new data directory aside, and run "herringbone restore" with an empty one. ` +
	`Then add any samples that it has accepted with "herringbone import parquet", and fill the gap from Prometheus with "herringbone import tsdb" ` +
	`(see "If the node has started empty" in the backup guide). Otherwise, back up to an empty bucket, prefix or directory`

func foreignError(content string) error {
	return series.Errorf(errOtherStore, "the backup location contains %s. %s", content, RestoreAdvice)
}

// adopt writes the mark if the content of the location permits it.
func adopt(ctx context.Context, b bucket.Bucket, m mark, replace bool) error {
	if err := checkAdoption(ctx, b, m.Store); err != nil {
		return err
	}
	// The old lock file would collide with the directory of a tenant named LOCK. Deleting only what exists
	// keeps locations usable that grant no permission to delete.
	lock, err := first(ctx, b, legacyLock, func(name string) bool { return name == legacyLock })
	if err == nil && lock != "" {
		err = b.Delete(ctx, lock)
	}
	if err == nil && replace {
		err = b.Delete(ctx, markName)
	}
	if err != nil {
		return err
	}
	return writeSealed(ctx, b, markName, m)
}

func checkAdoption(ctx context.Context, b bucket.Bucket, store string) error {
	exports, err := list(ctx, b, catalogs)
	if err != nil {
		return err
	}
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(exports))) {
		e, err := readExport(ctx, b, unchecked(name))
		if ignoreDamage(err) != nil || err == nil && e.store() == store {
			return err
		}
	}
	if len(exports) > 0 {
		return foreignError("a backup of another store")
	}
	// The WAL is uploaded before the first catalog, so it can be there without one.
	other, err := first(ctx, b, "", func(name string) bool {
		return name != legacyLock && name != markName && !strings.HasPrefix(name, logs)
	})
	if err == nil && other != "" {
		return series.Errorf(ErrForeign, "the backup location is not empty (it contains %s): use an empty bucket, prefix or directory", other)
	}
	return err
}
