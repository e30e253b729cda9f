package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"herringbone/internal/tier"
	"herringbone/storage/backup"
	"herringbone/storage/catalog"
)

func TestMissingWALIsRecordedOnce(t *testing.T) {
	tier.In(t, tier.Normal)
	for name, tt := range map[string]struct {
		clean           bool
		remove, command string // The bucket is never removed.
		want            int
	}{
		"WAL":                     {false, "wal", "", 1},
		"WAL after a clean stop":  {true, "wal", "", 0},
		"disk":                    {false, "*", "catalog rebuild", 1},
		"disk after a clean stop": {true, "*", "catalog rebuild", 0},
		"disk, salvaged":          {false, "*", "catalog rebuild --salvage", 1},
		"catalog, salvaged":       {false, "catalog.db*", "catalog rebuild --salvage", 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			p := startNode(t, dir, "--self-monitoring=false")
			if push(t, p.url, 1, time.Now()); tt.clean {
				p.stop(t)
			} else {
				p.kill(t)
			}
			paths, _ := filepath.Glob(filepath.Join(dir, tt.remove)) // The pattern is valid.
			for _, path := range paths {
				if filepath.Base(path) == "objects" {
					continue
				}
				if err := os.RemoveAll(path); err != nil {
					t.Fatal(err)
				}
			}
			if tt.command != "" {
				wantOutput(t, 0, "Unflushed samples", append(strings.Fields(tt.command), "--data.dir="+dir)...)
			}
			for range 2 {
				startNode(t, dir, "--self-monitoring=false").kill(t)
			}
			c, err := catalog.OpenSQLite(t.Context(), filepath.Join(dir, "catalog.db"), catalog.DefaultOptions(), nil)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = c.Close() })
			if all, err := backup.Losses(t.Context(), c); err != nil || len(all) != tt.want {
				t.Errorf("recorded losses: %+v, %v; want %d", all, err, tt.want)
			}
		})
	}
}
