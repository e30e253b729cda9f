package catalog

import (
	"context"
	"fmt"

	"herringbone/storage/catalog/db"
)

// Postdated returns up to limit removed files, and as many retired Iceberg objects, whose removal is dated in the future because
// the clock has since been set back.
func (c *Catalog) Postdated(ctx context.Context, limit int) (files []DeletedFile, icebergObjects []string, err error) {
	err = c.journal.Read(ctx, func(t *transaction) error {
		files, icebergObjects = nil, nil
		now, err := c.clock(ctx, t)
		if err != nil {
			return err
		}
		err = eachFile(ctx, t, func(r *fileRow, err error) error {
			files = append(files, DeletedFile{File: r.File, At: r.DeletedAt, Version: r.Changed})
			return err
		}, `WHERE deleted_at > 0 AND deleted_at > ? ORDER BY deleted_at, changed LIMIT ?`, now, limit)
		if err != nil {
			return err
		}
		return t.Each(ctx, "retired Iceberg objects", func(row db.Scanner) error {
			icebergObjects = append(icebergObjects, "")
			return row.Scan(&icebergObjects[len(icebergObjects)-1])
		}, `SELECT name FROM iceberg_objects WHERE retired_at > 0 AND retired_at > ? ORDER BY retired_at LIMIT ?`, now, limit)
	})
	if err != nil {
		return nil, nil, fmt.Errorf("list files whose removal is dated in the future: %w", err)
	}
	return files, icebergObjects, nil
}
