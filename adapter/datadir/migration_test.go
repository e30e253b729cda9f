package datadir

import (
	"os"
	"path/filepath"
	"testing"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/wal"
)

func TestMigrationStates(t *testing.T) {
	const position, own, other = "catalog-position.json", `{"format": 1, "store": "own"}`, `{"format": 1, "store": "other"}`
	type files = map[string]string
	for name, c := range map[string]struct {
		unused           bool
		files            files
		sqlite, postgres bool // Whether a node may start with that catalog.
	}{
		"unmigrated":                   {files: files{position: own}, sqlite: true},
		"unmigrated, of 0.3.0":         {sqlite: true},
		"only started":                 {unused: true, files: files{position: own}, sqlite: true, postgres: true},
		"only a WAL":                   {unused: true, files: files{"wal/" + wal.Name(1): string(make([]byte, 100))}, sqlite: true},
		"copy interrupted":             {files: files{position: own, identityName: "x"}, sqlite: true},
		"last step interrupted":        {files: files{position: own, identityName: "x", switchMarker: ""}},
		"migrated":                     {files: files{position: own, identityName: "x", ModeFile: ""}, postgres: true},
		"migrated, with both markers":  {files: files{position: own, identityName: "x", ModeFile: "", switchMarker: ""}, postgres: true},
		"migrated by 0.3.0":            {files: files{identityName: "x"}, sqlite: true, postgres: true},
		"stray empty catalog":          {unused: true, files: files{position: other, identityName: "x", ModeFile: "off"}, postgres: true},
		"joined another store earlier": {files: files{position: other, identityName: "x", ModeFile: "off"}, sqlite: true, postgres: true},
	} {
		t.Run(name, func(t *testing.T) {
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			dir, cfg := t.TempDir(), config.Default()
			local, err := OpenCatalog(t.Context(), cfg, dir, catalog.DefaultOptions(), nil)
			check(err)
			_, err = local.UpdateBucketProperty(t.Context(), owner.IdentityProperty, func(string) string { return "own" })
			check(err)
			if !c.unused {
				check(access.SetMode(t.Context(), local, access.ByToken))
				_, err = access.IssueOperatorToken(t.Context(), local, "first")
				check(err)
				_, err = local.Commit(t.Context(), manifest.Edit{Token: "flush", WAL: &manifest.WALPosition{Node: "local", Segment: 1}})
				check(err)
			}
			check(local.Close())
			check(os.Mkdir(filepath.Join(dir, "wal"), 0o700))
			for file, text := range c.files {
				check(os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600))
			}
			if err := checkMigrationState(t.Context(), cfg, dir, Serve); (err == nil) != c.sqlite {
				t.Errorf("with SQLite: %v", err)
			}
			cfg.Catalog.URL = "postgres://localhost/unused"
			if err := checkMigrationState(t.Context(), cfg, dir, Serve); (err == nil) != c.postgres {
				t.Errorf("with PostgreSQL: %v", err)
			}
		})
	}
}
