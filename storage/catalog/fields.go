package catalog

import (
	"context"
	"errors"
	"fmt"

	"herringbone/internal/rowsum"
	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/journal"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// fieldRows are rows of label_fields, by tenant and in the order of their IDs.
type fieldRows map[series.Tenant][]series.Field

// addFields counts rows of label_fields; n is -1 to take them out.
func addFields(s *journal.AccessState, n int64, rows fieldRows) {
	for tenant, list := range rows {
		for _, f := range list {
			sum := rowsum.New()
			sum.Text(string(tenant), f.Label, f.Column)
			sum.Numbers(int64(f.ID))
			s.Rows += n
			s.Digest += uint32(n) * sum.Sum()
		}
	}
}

func selectFields(ctx context.Context, t *transaction, where string, args ...any) (fieldRows, error) {
	rows := fieldRows{}
	err := t.Each(ctx, "label fields", func(row db.Scanner) error {
		var tenant series.Tenant
		var f series.Field
		if err := row.Scan(&tenant, &f.ID, &f.Label, &f.Column); err != nil {
			return fmt.Errorf("read label fields: %w", err)
		}
		f.Label, f.Column = interned(db.DecodeText(f.Label)), interned(f.Column)
		rows[tenant] = append(rows[tenant], f)
		return nil
	}, `SELECT tenant, field_id, label, column_name FROM label_fields `+where+` ORDER BY field_id`, args...)
	return rows, err
}

func readFieldsState(ctx context.Context, t *transaction) (journal.AccessState, error) {
	s, err := journal.ScanAccessState(t.QueryRow(ctx, `SELECT `+journal.AccessColumns+` FROM label_fields_state WHERE id = 1`))
	if err != nil {
		return s, fmt.Errorf("table label_fields_state: %w", err)
	}
	return s, nil
}

// countFields updates the totals after rows were inserted (n is 1) or deleted (n is -1).
func countFields(ctx context.Context, t *transaction, n int64, rows fieldRows) error {
	s, err := readFieldsState(ctx, t)
	if err != nil {
		return err
	}
	addFields(&s, n, rows)
	s.Version++
	_, err = t.Exec(ctx, `UPDATE label_fields_state SET version = ?, row_count = ?, digest = ?, checksum = ? WHERE id = 1`,
		s.Version, s.Rows, int64(s.Digest), int64(s.Checksum()))
	return err
}

// readFields returns s with the fields that were registered after a version.
func readFields(ctx context.Context, t *transaction, s *Snapshot, after int64) (*Snapshot, error) {
	state := journal.AccessState(s.FieldsState())
	want, err := readFieldsState(ctx, t)
	if err != nil || want == state && after > 0 {
		return s, err
	}
	rows, err := selectFields(ctx, t, `WHERE changed > ?`, after)
	if err != nil {
		return nil, err
	}
	state.Version = want.Version
	addFields(&state, 1, rows)
	if state != want {
		return nil, series.Errorf(series.ErrCorrupt, "catalog is corrupt: label field count is %d with digest %08x, expected %d with digest %08x",
			state.Rows, state.Digest, want.Rows, want.Digest)
	}
	return s.WithFields(rows, manifest.FieldsState(state)), nil
}

// register writes the edit's registration. The transaction has locked the catalog state, so it sees all earlier ones.
func (w *edition) register(ctx context.Context, t *transaction) error {
	r := w.edit.Register
	if r == nil {
		return nil
	}
	known, err := selectFields(ctx, t, `WHERE tenant = ?`, string(r.Tenant))
	if err != nil {
		return err
	}
	added := r.Assign(known[r.Tenant])
	err = t.Insert(ctx, db.Insertion{
		Into: `label_fields (tenant, field_id, label, column_name, changed)`, Rows: len(added),
		Row: func(i int) []any {
			return []any{string(r.Tenant), int64(added[i].ID), db.EncodeText(added[i].Label), added[i].Column, w.Change.Version}
		},
	})
	if err != nil {
		return fmt.Errorf("add label fields: %w", err)
	}
	return countFields(ctx, t, 1, fieldRows{r.Tenant: added})
}

func eraseFields(ctx context.Context, t *transaction, tenant series.Tenant) error {
	rows, err := selectFields(ctx, t, `WHERE tenant = ?`, string(tenant))
	if err != nil || len(rows) == 0 {
		return err
	}
	if _, err := t.Exec(ctx, `DELETE FROM label_fields WHERE tenant = ?`, string(tenant)); err != nil {
		return err
	}
	return countFields(ctx, t, -1, rows)
}

func (in *inspection) fields(ctx context.Context, t *transaction) error {
	_, err := readFields(ctx, t, &Snapshot{}, 0)
	if errors.Is(db.ClassifyScan(err), series.ErrCorrupt) {
		in.find("", err.Error())
		return nil
	}
	return err
}
