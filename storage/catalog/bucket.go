package catalog

import (
	"context"
	"fmt"
	"io"

	"herringbone/internal/human"
	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/journal"
)

// BucketProperty returns the value of a bucket property, or "" if it is not set.
func (c *Catalog) BucketProperty(ctx context.Context, name string) (value string, err error) {
	err = c.journal.Read(ctx, func(t *transaction) error {
		value, err = journal.ReadBucketProperty(ctx, t, name)
		return err
	})
	if err != nil {
		return "", fmt.Errorf("read bucket property %s: %w", name, err)
	}
	return value, nil
}

func (w *edition) retentionState(ctx context.Context, t *transaction) error {
	if w.edit.RetentionState == nil {
		return nil
	}
	w.Change.RetentionState = w.edit.RetentionState
	return journal.WriteBucketProperty(ctx, t, retentionStateProperty, *w.edit.RetentionState)
}

// changeProperty runs a transaction that changes the bucket properties with a name or prefix. It cannot change those that are
// logged first, which belong to commits.
func (c *Catalog) changeProperty(ctx context.Context, name string, fn func(*transaction) error) error {
	if rowDurability("bucket", name, false) == db.NotLogged {
		return c.journal.WriteInOrder(ctx, fn)
	}
	return c.journal.Write(ctx, db.DatabaseFirst, fn)
}

// UpdateBucketProperty atomically replaces a bucket property and returns its new value. change receives the
// current value and returns the new one. It may be called several times. The name must be declared in kinds.go.
func (c *Catalog) UpdateBucketProperty(ctx context.Context, name string, change func(old string) string) (value string, err error) {
	err = c.changeProperty(ctx, name, func(t *transaction) error {
		old, err := journal.ReadBucketProperty(ctx, t, name)
		if err != nil {
			return err
		}
		if value = change(old); value == old {
			return nil
		}
		return journal.WriteBucketProperty(ctx, t, name, value)
	})
	if err != nil {
		return "", fmt.Errorf("save bucket property %s: %w", name, err)
	}
	return value, nil
}

// DeleteBucketProperties deletes the bucket properties whose names start with prefix.
func (c *Catalog) DeleteBucketProperties(ctx context.Context, prefix string) error {
	err := c.changeProperty(ctx, prefix, func(t *transaction) error { return journal.DeleteProperties(ctx, t, prefix) })
	if err != nil {
		return fmt.Errorf("delete the catalog notes %s*: %w", prefix, err)
	}
	return nil
}

// CountObjects returns how many of the names, which differ from each other, are objects of
// files, live or removed. There should be some hundreds at most.
func (c *Catalog) CountObjects(ctx context.Context, names []string) (n int, err error) {
	if len(names) == 0 {
		return 0, nil
	}
	args := make([]any, len(names))
	for i, name := range names {
		args[i] = name
	}
	err = c.journal.Read(ctx, func(t *transaction) error {
		return t.QueryRow(ctx, `SELECT count(*) FROM files WHERE name IN (`+db.Placeholders(len(args))+`)`, args...).Scan(&n)
	})
	if err != nil {
		return 0, fmt.Errorf("look up %s in the catalog: %w", human.Count(len(names), "object"), err)
	}
	return n, nil
}

// Export writes the whole catalog, as it is at one time, for Import. It returns the version of
// that. begin is called for something to write to, and again if the database has to be asked
// anew: what was written before is then worth nothing. A stale catalog is not exported.
func (c *Catalog) Export(ctx context.Context, begin func() (io.Writer, error)) (version int64, err error) {
	at := c.opts.now().UnixMilli()
	err = c.journal.Verified(ctx, func(t *transaction, p Position) (err error) {
		if err := p.CheckNotStale(); err != nil { // Commands may open a stale catalog, but must not back it up.
			return err
		}
		version, err = journal.WriteDump(ctx, t, journal.DumpHeader{At: at}, begin)
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("write catalog dump: %w", err)
	}
	return version, nil
}

// Import makes a catalog in a new SQLite database, whose file is not there yet, of what Export
// wrote. It returns the time of the export in milliseconds. Damage wraps series.ErrCorrupt.
func Import(ctx context.Context, r io.Reader, path string) (at int64, err error) {
	h, err := journal.ReadDump(ctx, r, path, nil)
	return h.At, err
}
