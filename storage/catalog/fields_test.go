package catalog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

func register(t *testing.T, c *Catalog, names ...string) manifest.Fields {
	t.Helper()
	f, err := c.Snapshot().Fields(series.DefaultTenant).Register(t.Context(), c, series.DefaultTenant, names)
	if err != nil {
		t.Error(err)
	}
	return f
}

func suiteFields(t *testing.T, open Open) {
	c, other := open(t, DefaultOptions()), open(t, DefaultOptions())
	standard, early, late, lost := file("standard", 1), file("early", 2), file("late", 3), file("lost", 4)
	early.FieldSet = register(t, c, "job", "a\x00b").Set()
	fields := register(t, other, "Job", "job") // Its snapshot is outdated.
	same(t, "fields", []series.Field{
		{ID: 101, Label: "job", Column: "job"}, {ID: 102, Label: "a\x00b", Column: "a_b"}, {ID: 103, Label: "Job", Column: "label_job"},
	}, fields.List())
	late.FieldSet = fields.Set()
	lost.FieldSet = new(Snapshot).WithFields(fieldRows{"t": {{ID: 101, Label: "pod", Column: "pod"}}}, manifest.FieldsState{}).Fields("t").Set()
	s := commit(t, c, add("files", standard, early, late, lost))
	same(t, "conversion", manifest.Conversion{Files: 4, PendingFiles: 2, Bytes: 4000, PendingBytes: 2000}, s.Conversion(series.DefaultTenant))
	if register(t, c, "job", "Job"); c.Snapshot().Version() != s.Version() {
		t.Error("known labels caused a commit")
	}

	var dump bytes.Buffer
	path := filepath.Join(t.TempDir(), "imported.db")
	_, err := c.Export(t.Context(), func() (io.Writer, error) { dump.Reset(); return &dump, nil })
	if err == nil {
		_, err = Import(t.Context(), &dump, path)
	}
	if err != nil {
		t.Fatal(err)
	}
	imported := openSQLite(t, path).Snapshot()
	same(t, "imported fields", fields.List(), imported.Fields(series.DefaultTenant).List())
	same(t, "imported conversion", s.Conversion(series.DefaultTenant), imported.Conversion(series.DefaultTenant))
	wantSound(t, c)

	commit(t, c, Edit{Token: "erase", Erase: &Erasure{Tenant: series.DefaultTenant}})
	if _, err := fields.Register(t.Context(), other, series.DefaultTenant, []string{"secret"}, "late"); !errors.Is(err, manifest.ErrConflict) {
		t.Errorf("a job of the erased tenant registered a label: %v", err)
	}
	same(t, "the next owner's fields", []series.Field{{ID: 101, Label: "new", Column: "new"}}, register(t, other, "new").List())
	wantSound(t, c)
}

// suiteConcurrentFields registers more labels than there is room for. All writers must agree on every label.
func suiteConcurrentFields(t *testing.T, open Open) {
	results, names := make([]manifest.Fields, 3), make([][]string, 3)
	var writers sync.WaitGroup
	for i := range results {
		for k := range 500 {
			names[i] = append(names[i], fmt.Sprint("l", 400*i+k))
		}
		c := open(t, DefaultOptions())
		writers.Go(func() { results[i] = register(t, c, names[i]...) })
	}
	writers.Wait()
	s := open(t, DefaultOptions()).Snapshot()
	final := s.Fields(series.DefaultTenant)
	same(t, "number of fields", manifest.MaxFields, len(final.List()))
	for i, f := range results {
		mapped := slices.DeleteFunc(names[i], func(label string) bool {
			return slices.ContainsFunc(f.List(), func(field series.Field) bool { return field.Label == label })
		})
		if !s.IcebergReady(&File{Tenant: series.DefaultTenant, FieldSet: f.Set()}) || !final.Match(f.List(), mapped) {
			t.Errorf("writer %d disagrees with the final fields", i)
		}
	}
}

func TestDamagedFields(t *testing.T) {
	for _, damage := range []string{`DELETE FROM label_fields WHERE label = 'job'`, `UPDATE label_fields SET column_name = 'x'`} {
		path := filepath.Join(t.TempDir(), "catalog.db")
		c := openSQLite(t, path)
		register(t, c, "job", "pod")
		if _, err := writePool(c).Exec(damage); err != nil {
			t.Fatal(err)
		}
		if found, err := c.Check(t.Context()); err != nil || len(found) != 1 {
			t.Errorf("%s: check found %v, %v", damage, found, err)
		}
		if _, err := OpenSQLite(t.Context(), path, DefaultOptions(), nil); !errors.Is(err, series.ErrCorrupt) {
			t.Errorf("%s: got %v", damage, err)
		}
	}
}
