package rebuild

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/oklog/ulid/v2"

	"herringbone/storage/manifest"
	"herringbone/storage/read"
	"herringbone/storage/series"
)

// recoverFields registers the label columns of the chosen Iceberg-compatible files, and finds the tenants that have the
// iceberg setting. Files that disagree with the result, for example because they predate a restore, are converted again later.
func (w *rebuilder) recoverFields(ctx context.Context) error {
	byTenant := map[series.Tenant][]*foundFile{}
	for _, f := range slices.Backward(w.found) {
		if f.Kind != manifest.Exemplars {
			byTenant[f.Tenant] = append(byTenant[f.Tenant], f)
		}
	}
	for _, t := range slices.Sorted(maps.Keys(byTenant)) {
		files := byTenant[t]
		if newest := files[0]; newest.iceberg && time.UnixMilli(newest.Created).After(w.Copy) {
			w.Iceberg = append(w.Iceberg, t)
		}
		if err := w.recoverTenantFields(ctx, t, slices.DeleteFunc(files, func(f *foundFile) bool { return !f.iceberg })); err != nil {
			return fmt.Errorf("recover the Iceberg columns of tenant %s: %w", t, err)
		}
	}
	return nil
}

// recoverTenantFields takes the files newest first, so that newer files win a conflict over a field ID.
func (w *rebuilder) recoverTenantFields(ctx context.Context, t series.Tenant, files []*foundFile) error {
	if len(files) == 0 {
		return nil
	}
	r, seen := &manifest.Registration{Tenant: t}, map[series.Field]bool{}
	err := w.eachLayout(ctx, files, func(_ *foundFile, columns []series.Field, _ []string) {
		for _, c := range columns {
			if !seen[c] {
				seen[c], r.Fields = true, append(r.Fields, c)
			}
		}
	})
	if err != nil {
		return err
	}
	slices.SortStableFunc(r.Fields, func(a, b series.Field) int { return cmp.Compare(a.ID, b.ID) })
	s, err := w.catalog.Commit(ctx, manifest.Edit{Token: "rebuild/fields/" + ulid.Make().String(), Register: r})
	if err != nil {
		return err
	}
	fields := s.Fields(t)
	return w.eachLayout(ctx, files, func(f *foundFile, columns []series.Field, mapped []string) {
		if f.FieldSet = manifest.UnknownFieldSet; fields.Match(columns, mapped) {
			f.FieldSet = fields.Set()
		}
	})
}

// eachLayout calls visit with the label columns of each Iceberg-compatible file, and the labels in its __labels__ map.
func (w *rebuilder) eachLayout(ctx context.Context, files []*foundFile, visit func(f *foundFile, columns []series.Field, mapped []string)) error {
	for _, f := range files {
		err := w.withFile(ctx, f, func(opened *read.OpenFile) error {
			l, err := opened.Layout(ctx)
			if err != nil {
				return err
			}
			columns := make([]series.Field, len(l.IDs))
			for i, id := range l.IDs {
				columns[i] = series.Field{ID: id, Label: l.Labels[i], Column: l.Columns[i]}
			}
			visit(f, columns, l.MapLabels)
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
