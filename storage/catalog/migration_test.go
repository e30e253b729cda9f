package catalog

import (
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"

	"herringbone/storage/series"
)

// withoutCompactor takes the schema back to before there was a compactor.
var withoutCompactor = []string{
	`DROP TABLE tombstones`, `DROP TABLE tombstones_state`, `DROP TABLE suspects`, `DROP TABLE quarantine`,
	`ALTER TABLE files DROP COLUMN clean`, `ALTER TABLE files DROP COLUMN sole`,
	`DROP TABLE leases`, `DROP TABLE bucket`, `DROP TABLE access`, `DROP TABLE access_state`, `DROP TABLE usage`,
	`DROP TABLE rule_groups`, `DROP TABLE rule_groups_state`, `DROP TABLE rule_checkpoints`,
	`DROP TABLE label_fields`, `DROP TABLE label_fields_state`, `ALTER TABLE files DROP COLUMN field_set`,
	`DROP TABLE iceberg_tables`, `DROP TABLE iceberg_objects`,
	`ALTER TABLE tables DROP COLUMN long_metric`, `ALTER TABLE metadata DROP COLUMN long_metric`,
	`DELETE FROM goose_db_version WHERE version_id > 2`,
}

// TestBeforeCompactor: a database from before there was a compactor is brought up
// to date, its rows are as right as they were, and it takes tombstones.
func TestBeforeCompactor(t *testing.T) {
	path, want := sample(t)
	c := openSQLite(t, path)
	if _, err := c.Commit(t.Context(), Edit{Token: "bare", Lift: []string{liveTombstone}}); err != nil {
		t.Fatal(err)
	}
	for _, statement := range withoutCompactor {
		if _, err := writePool(c).Exec(statement); err != nil {
			t.Fatal(err)
		}
	}
	c.Close()
	c = openSQLite(t, path)
	var got []File
	for f := range c.Snapshot().All() {
		got = append(got, *f)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("files (-want +got):\n%s", diff)
	}
	if s := c.Snapshot(); len(s.Tombstones("t")) != 0 || s.TombstonesVersion() != 0 {
		t.Errorf("tombstones %v of version %d", s.Tombstones("t"), s.TombstonesVersion())
	}
	if _, err := c.Commit(t.Context(), Edit{Token: "new", Tombstones: []Tombstone{sampleTombstone("n")}}); err != nil {
		t.Error(err)
	}
	if found, err := c.Check(t.Context()); err != nil || len(found) > 0 {
		t.Errorf("check: %v, %v", found, err)
	}
}

// TestOldChecksums: the checksums of files that compaction said nothing of are
// those that were written before it could.
func TestOldChecksums(t *testing.T) {
	r := fileRow{File: sampleFile("a", 1), Changed: 7, DeletedAt: 9}
	if f, row := r.File.Checksum(), r.Sum(); f != 3648874478 || row != 3461820737 {
		t.Errorf("got %d of the file, %d of the row", f, row)
	}
	for _, change := range []func(*File){func(f *File) { f.Clean = 1 }, func(f *File) { f.SamplesDropped = true }} {
		changed := sampleFile("a", 1)
		change(&changed)
		if changed.Checksum() == r.File.Checksum() {
			t.Errorf("the checksum does not tell %+v", changed)
		}
	}
}

// Migrations are applied in their order: a gap among those that are noted is damage, and so
// is one whose time is none.
func TestDamagedMigrations(t *testing.T) {
	for _, damage := range []string{
		`DELETE FROM goose_db_version WHERE version_id = 2`,
		`UPDATE goose_db_version SET tstamp = 'x' WHERE version_id = 1`,
	} {
		path, _ := sample(t)
		c := openSQLite(t, path)
		if _, err := writePool(c).Exec(damage); err != nil {
			t.Fatal(err)
		}
		c.Close()
		if _, err := OpenSQLite(t.Context(), path, DefaultOptions(), nil); !errors.Is(err, series.ErrCorrupt) {
			t.Errorf("%s: got %v", damage, err)
		}
	}
}

// TestOlderProgram: a program that is too old for a catalog says which one it takes, if that was noted.
func TestOlderProgram(t *testing.T) {
	for want, note := range map[string]string{
		"requires Herringbone 9.8.7 or later":     `INSERT INTO goose_db_version (version_id, is_applied, program) VALUES (99, 1, '9.8.7')`,
		"requires a newer version of Herringbone": `INSERT INTO goose_db_version (version_id, is_applied) VALUES (99, 1)`,
	} {
		path, _ := sample(t)
		c := openSQLite(t, path)
		if _, err := writePool(c).Exec(note); err != nil {
			t.Fatal(err)
		}
		if err := c.journal.ForTests().Database().Reach(t.Context()); !errors.Is(err, series.ErrInvalid) {
			t.Errorf("check without a change: %v", err)
		}
		c.Close()
		if _, err := OpenSQLite(t.Context(), path, DefaultOptions(), prometheus.NewRegistry()); !errors.Is(err, series.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}
