package catalog

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/journal"
	"herringbone/storage/series"
)

// Access holds the tenant and token records, by key. The catalog does not interpret them.
type Access struct {
	Version int64 // Grows with each change.
	Notes   map[string]string
}

func readAccess(ctx context.Context, t *transaction, known int64) (a Access, err error) {
	want, err := journal.ScanAccessState(t.QueryRow(ctx, `SELECT `+journal.AccessColumns+` FROM access_state WHERE id = 1`))
	if err != nil || want.Version == known {
		return Access{Version: want.Version}, err
	}
	a = Access{Version: want.Version, Notes: map[string]string{}}
	got := journal.AccessState{Version: want.Version}
	err = t.Each(ctx, "access", func(row db.Scanner) error {
		var name, value string
		if err := row.Scan(&name, &value); err != nil {
			return fmt.Errorf("read access table: %w", err)
		}
		a.Notes[name] = value
		got.Add(1, name, value)
		return nil
	}, `SELECT name, value FROM access`)
	if err == nil && got != want {
		err = series.Errorf(series.ErrCorrupt, "access table is corrupt: row count %d and digest %08x, expected %d and %08x", got.Rows, got.Digest, want.Rows, want.Digest)
	}
	return a, err
}

// Access returns the tenant and token records. Notes is nil if the version is still known; pass -1 to always
// read them.
func (c *Catalog) Access(ctx context.Context, known int64) (a Access, err error) {
	err = c.journal.Read(ctx, func(t *transaction) error {
		a, err = readAccess(ctx, t, known)
		return err
	})
	if err != nil {
		return Access{}, fmt.Errorf("read tenants and tokens: %w", err)
	}
	return a, nil
}

// UpdateAccess atomically replaces the record with the given name. change receives the current value and returns
// the new one; "" means no record. change may be called several times, even after it has succeeded. If it fails,
// its error is returned and nothing changes.
func (c *Catalog) UpdateAccess(ctx context.Context, name string, change func(old string) (string, error)) error {
	var refused error
	err := c.journal.Write(ctx, db.DatabaseFirst, func(t *transaction) error {
		s, err := journal.ScanAccessState(t.LockState("access_state", journal.AccessColumns))
		if err != nil {
			return err
		}
		var old string
		err = t.QueryRow(ctx, `SELECT value FROM access WHERE name = ?`, name).Scan(&old)
		if err != nil && !errors.Is(err, sql.ErrNoRows) {
			return err
		}
		value, err := change(old)
		if refused = err; err != nil || value == old {
			return err
		}
		if old != "" {
			s.Add(-1, name, old)
		}
		if value == "" {
			_, err = t.Exec(ctx, `DELETE FROM access WHERE name = ?`, name)
		} else {
			s.Add(1, name, value)
			_, err = t.Exec(ctx, `INSERT INTO access (name, value) VALUES (?, ?) ON CONFLICT (name) DO UPDATE SET value = excluded.value`, name, value)
		}
		if err != nil {
			return err
		}
		s.Version++
		_, err = t.Exec(ctx, `UPDATE access_state SET version = ?, row_count = ?, digest = ?, checksum = ? WHERE id = 1`,
			s.Version, s.Rows, int64(s.Digest), int64(s.Checksum()))
		return err
	})
	switch {
	case refused != nil:
		return refused
	case err != nil:
		return fmt.Errorf("save %s: %w", name, err)
	}
	return nil
}
