package catalog

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"herringbone/storage/catalog/db"
	"herringbone/storage/series"
)

// Quarantine records that a live file is damaged. It may be repeated: the first
// finding and its time stay. For a file that was removed it does nothing; the
// error wraps ErrUnknown if there never was one.
func (c *Catalog) Quarantine(ctx context.Context, fileID, what string) error {
	what = strings.ToValidUTF8(strings.ReplaceAll(what, "\x00", "\uFFFD"), "\uFFFD") // It may quote damaged bytes.
	q := Quarantined{ID: fileID, What: what, At: c.opts.now().UnixMilli()}
	err := c.changeWatched(ctx, func(t *transaction) error { return quarantine(ctx, t, &q) })
	if err != nil {
		return fmt.Errorf("quarantine file %.40q: %w", fileID, err)
	}
	return nil
}

func quarantine(ctx context.Context, t *transaction, q *Quarantined) error {
	var deletedAt int64
	err := t.QueryRow(ctx, `SELECT deleted_at FROM files WHERE id = ?`, q.ID).Scan(&deletedAt)
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return ErrUnknown
	case err != nil:
		return fmt.Errorf("look up file: %w", err)
	case deletedAt != 0:
		return nil
	}
	_, err = t.Exec(ctx, `INSERT INTO quarantine (file_id, what, found_at, checksum) VALUES (?, ?, ?, ?) ON CONFLICT DO NOTHING`,
		q.ID, q.What, q.At, int64(q.Checksum()))
	if err != nil {
		return fmt.Errorf("write: %w", err)
	}
	return nil
}

// Acquit takes a file out of quarantine; it is no error if it is not there.
func (c *Catalog) Acquit(ctx context.Context, fileID string) error {
	err := c.changeWatched(ctx, func(t *transaction) error {
		_, err := unquarantine(ctx, t, fileID)
		return err
	})
	if err != nil {
		return fmt.Errorf("release file %.40q from quarantine: %w", fileID, err)
	}
	return nil
}

// Quarantined returns the live files that are in quarantine, the longest there
// first.
func (c *Catalog) Quarantined(ctx context.Context) ([]Quarantined, error) {
	var list []Quarantined
	err := c.journal.ReadUnchecked(ctx, func(t *transaction) error {
		list = nil
		return eachQuarantined(ctx, t, func(q Quarantined, live bool, err error) error {
			if live {
				list = append(list, q)
			}
			return err
		})
	})
	if err != nil {
		return nil, fmt.Errorf("list quarantined files: %w", err)
	}
	return list, nil
}

// changeWatched changes the orphan candidates or the quarantine, and updates their metrics.
func (c *Catalog) changeWatched(ctx context.Context, fn func(*transaction) error) error {
	var left watched
	err := c.journal.Write(ctx, db.LogFirst, func(t *transaction) error {
		if err := holds(ctx, t); err != nil {
			return err
		}
		if err := fn(t); err != nil {
			return err
		}
		var err error
		left, err = countWatched(ctx, t)
		return err
	})
	if err == nil {
		c.metrics.watch(left)
	}
	return err
}

// eachQuarantined visits all rows. Damage of a single one is given to the
// visitor, who decides.
func eachQuarantined(ctx context.Context, t *transaction, visit func(q Quarantined, live bool, err error) error) error {
	return t.Each(ctx, "quarantine", func(row db.Scanner) error {
		var q Quarantined
		var sum, deletedAt int64
		if err := row.Scan(&q.ID, &q.What, &q.At, &sum, &q.Name, &deletedAt); err != nil {
			return fmt.Errorf("read quarantine: %w", err)
		}
		var damage error
		if int64(q.Checksum()) != sum {
			damage = series.Errorf(series.ErrCorrupt, "catalog row for quarantined file %.40q is corrupt: checksum mismatch", q.ID)
		}
		return visit(q, deletedAt == 0, damage)
	}, `SELECT q.file_id, q.what, q.found_at, q.checksum, coalesce(f.name, ''), coalesce(f.deleted_at, 1)
		FROM quarantine q LEFT JOIN files f ON f.id = q.file_id ORDER BY q.found_at, q.file_id`)
}

// unquarantine takes files out of quarantine and returns how many it took out.
func unquarantine(ctx context.Context, t *transaction, ids ...any) (int64, error) {
	n, err := db.AffectedRows(t.Exec(ctx, `DELETE FROM quarantine WHERE file_id IN (`+db.Placeholders(len(ids))+`)`, ids...))
	if err != nil {
		return 0, fmt.Errorf("release files from quarantine: %w", err)
	}
	return n, nil
}
