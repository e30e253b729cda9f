package catalog

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"

	"herringbone/storage/catalog/db"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// The rows of Iceberg tables are derived from the files and tombstones. They are neither exported nor copied, so a
// restored, rebuilt or migrated catalog publishes its tables from scratch.

// IcebergTable is the current snapshot of an Iceberg table.
type IcebergTable struct {
	ID          string
	Metadata    string // The name of the metadata object, or "" before the first snapshot.
	Fingerprint string // Identifies the files, tombstones and columns of the snapshot.
	Version     int64  // The catalog version from which it was built.

	Requested bool   // A client is waiting for a newer snapshot.
	Status    string // Why the last attempt did not publish a snapshot, or "".
}

// IcebergTables returns all Iceberg tables by ID.
func (c *Catalog) IcebergTables(ctx context.Context) (map[string]IcebergTable, error) {
	return c.icebergTables(ctx, ``)
}

// IcebergTable returns one table. An unknown table has no snapshot.
func (c *Catalog) IcebergTable(ctx context.Context, id string) (IcebergTable, error) {
	found, err := c.icebergTables(ctx, `WHERE id = ?`, id)
	return found[id], err
}

func (c *Catalog) icebergTables(ctx context.Context, where string, args ...any) (found map[string]IcebergTable, err error) {
	err = c.journal.ReadUnchecked(ctx, func(t *transaction) error {
		found = map[string]IcebergTable{}
		return t.Each(ctx, "Iceberg tables", func(row db.Scanner) error {
			var r IcebergTable
			var requested int64
			err := row.Scan(&r.ID, &r.Metadata, &r.Fingerprint, &r.Version, &requested, &r.Status)
			r.Requested = requested != 0
			found[r.ID] = r
			return err
		}, `SELECT id, metadata, fingerprint, version, requested, status FROM iceberg_tables `+where, args...)
	})
	return found, err
}

// RequestIcebergSnapshot asks the publisher, which may be another node, to bring a table up to date.
func (c *Catalog) RequestIcebergSnapshot(ctx context.Context, id string) error {
	return c.changeIceberg(ctx, `INSERT INTO iceberg_tables (id, requested) VALUES (?, 1) ON CONFLICT (id) DO UPDATE SET requested = 1`, id)
}

// SetIcebergStatus sets a table's status and clears its request.
func (c *Catalog) SetIcebergStatus(ctx context.Context, id, status string) error {
	return c.changeIceberg(ctx, `UPDATE iceberg_tables SET requested = 0, status = ? WHERE id = ?`, status, id)
}

func (c *Catalog) changeIceberg(ctx context.Context, statement string, args ...any) error {
	err := c.journal.WriteQueued(ctx, func(t *transaction) error {
		_, err := t.Exec(ctx, statement, args...)
		return err
	})
	if err != nil {
		return fmt.Errorf("update Iceberg tables: %w", err)
	}
	return nil
}

// IcebergObjects returns the notes, by name, of a table's staged objects and of the objects of its current snapshot.
func (c *Catalog) IcebergObjects(ctx context.Context, id string) (notes map[string]string, err error) {
	err = c.journal.ReadUnchecked(ctx, func(t *transaction) error {
		notes, err = icebergObjects(ctx, t, id)
		return err
	})
	return notes, err
}

func icebergObjects(ctx context.Context, t *transaction, id string) (map[string]string, error) {
	notes := map[string]string{}
	return notes, t.Each(ctx, "Iceberg objects", func(row db.Scanner) error {
		var name, note string
		err := row.Scan(&name, &note)
		notes[name] = note
		return err
	}, `SELECT name, note FROM iceberg_objects WHERE retired_at = 0 AND table_id = ?`, id)
}

// StageIcebergObjects records objects for a table's next snapshot, or replaces their notes.
func (c *Catalog) StageIcebergObjects(ctx context.Context, id string, notes map[string]string) error {
	names := slices.Sorted(maps.Keys(notes))
	err := c.journal.WriteInOrder(ctx, fenced(ctx, func(t *transaction) error {
		if _, err := t.Exec(ctx, `INSERT INTO iceberg_tables (id) VALUES (?) ON CONFLICT DO NOTHING`, id); err != nil {
			return err
		}
		return t.Insert(ctx, db.Insertion{
			Into: `iceberg_objects (name, table_id, note, published, retired_at)`, Rows: len(names),
			Then: `ON CONFLICT (name) DO UPDATE SET table_id = excluded.table_id, note = excluded.note, retired_at = 0`,
			Row:  func(i int) []any { return []any{names[i], id, notes[names[i]], int64(0), int64(0)} },
		})
	}))
	if err != nil {
		return fmt.Errorf("record Iceberg objects: %w", err)
	}
	return nil
}

// PublishIcebergSnapshot replaces a table's snapshot with one that consists of the named objects, and retires the
// table's other objects. It is an ErrConflict if one of the named objects is not staged or has been retired.
func (c *Catalog) PublishIcebergSnapshot(ctx context.Context, table IcebergTable, names []string) error {
	err := c.journal.WriteInOrder(ctx, fenced(ctx, func(t *transaction) error {
		unused, err := icebergObjects(ctx, t, table.ID)
		if err != nil {
			return err
		}
		for _, name := range names {
			if _, staged := unused[name]; !staged {
				return series.Errorf(manifest.ErrConflict, "another node has retired %s", name)
			}
			delete(unused, name)
		}
		now, err := c.clock(ctx, t)
		if err != nil {
			return err
		}
		for page := range slices.Chunk(slices.Collect(maps.Keys(unused)), db.RowsAtOnce) {
			retire := `UPDATE iceberg_objects SET retired_at = ? WHERE name IN (` + db.Placeholders(len(page)) + `)`
			if _, err := t.Exec(ctx, retire, append([]any{now}, db.AnyList(page)...)...); err != nil {
				return err
			}
		}
		if _, err := t.Exec(ctx, `UPDATE iceberg_objects SET published = 1 WHERE retired_at = 0 AND table_id = ? AND published = 0`, table.ID); err != nil {
			return err
		}
		_, err = t.Exec(ctx, `UPDATE iceberg_tables SET metadata = ?, fingerprint = ?, version = ?, requested = 0, status = '' WHERE id = ?`,
			table.Metadata, table.Fingerprint, table.Version, table.ID)
		return err
	}))
	if err != nil {
		return fmt.Errorf("commit Iceberg snapshot: %w", err)
	}
	return nil
}

// DropIcebergTable removes a table and retires its objects.
func (c *Catalog) DropIcebergTable(ctx context.Context, id string) error {
	err := c.journal.WriteInOrder(ctx, fenced(ctx, func(t *transaction) error {
		now, err := c.clock(ctx, t)
		if err != nil {
			return err
		}
		if _, err := t.Exec(ctx, `UPDATE iceberg_objects SET retired_at = ? WHERE retired_at = 0 AND table_id = ?`, now, id); err != nil {
			return err
		}
		_, err = t.Exec(ctx, `DELETE FROM iceberg_tables WHERE id = ?`, id)
		return err
	}))
	if err != nil {
		return fmt.Errorf("drop Iceberg table: %w", err)
	}
	return nil
}

// IcebergTableOf returns the ID of the table whose current or held snapshots include an object, or "".
func (c *Catalog) IcebergTableOf(ctx context.Context, name string) (id string, err error) {
	err = c.journal.ReadUnchecked(ctx, func(t *transaction) error {
		err := t.QueryRow(ctx, `SELECT table_id FROM iceberg_objects WHERE name = ? AND published = 1`, name).Scan(&id)
		if errors.Is(err, sql.ErrNoRows) {
			return nil
		}
		return err
	})
	if err != nil {
		return "", fmt.Errorf("look up Iceberg object: %w", err)
	}
	return id, nil
}
