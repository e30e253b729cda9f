package catalog

import (
	"context"
	"fmt"
	"slices"
	"time"

	"herringbone/storage/catalog/db"
)

// AdoptIcebergObjects marks the named objects as retired now, unless the catalog already lists them.
func (c *Catalog) AdoptIcebergObjects(ctx context.Context, names []string) error {
	err := c.journal.WriteInOrder(ctx, fenced(ctx, func(t *transaction) error {
		now, err := c.clock(ctx, t)
		if err != nil {
			return err
		}
		return t.Insert(ctx, db.Insertion{
			Into: `iceberg_objects (name, table_id, note, published, retired_at)`, Then: `ON CONFLICT DO NOTHING`, Rows: len(names),
			Row: func(i int) []any { return []any{names[i], "", "", int64(0), now} },
		})
	}))
	if err != nil {
		return fmt.Errorf("record orphaned Iceberg objects: %w", err)
	}
	return nil
}

// RetiredIcebergObjects returns up to limit objects that were retired before a time, by this node's clock. They include
// the store's own data files, which only Collectable can release.
func (c *Catalog) RetiredIcebergObjects(ctx context.Context, before time.Time, limit int) (names []string, err error) {
	err = c.journal.ReadUnchecked(ctx, func(t *transaction) error {
		names = nil
		now, err := c.clock(ctx, t)
		if err != nil {
			return err
		}
		return t.Each(ctx, "retired Iceberg objects", func(row db.Scanner) error {
			names = append(names, "")
			return row.Scan(&names[len(names)-1])
		}, `SELECT name FROM iceberg_objects WHERE retired_at > 0 AND retired_at < ? ORDER BY retired_at LIMIT ?`,
			before.UnixMilli()+now-c.opts.now().UnixMilli(), limit)
	})
	return names, err
}

// ForgetIcebergObjects deletes the rows of the named objects, if they are retired.
func (c *Catalog) ForgetIcebergObjects(ctx context.Context, names []string) error {
	for page := range slices.Chunk(names, db.RowsAtOnce) {
		err := c.changeIceberg(ctx, `DELETE FROM iceberg_objects WHERE retired_at > 0 AND name IN (`+db.Placeholders(len(page))+`)`, db.AnyList(page)...)
		if err != nil {
			return err
		}
	}
	return nil
}
