package main

import (
	"strings"
	"testing"
	"time"

	"herringbone/storage/backup"
)

// TestBackupListColumns: scripts rely on the first five columns, which version 0.3.0 printed too.
func TestBackupListColumns(t *testing.T) {
	var out strings.Builder
	p := backup.Point{Format: 2, Timeline: "t", Time: time.Unix(0, 0).UTC(), Files: 2, Bytes: 4300, Rows: 7}
	if err := printPoints(&out, []backup.Point{p}); err != nil {
		t.Fatal(err)
	}
	const want = "TIME FILES BYTES ROWS LEFT OUT WAL TIMELINE 1970-01-01T00:00:00.000Z 2 4300 7 0 0 t"
	if got := strings.Join(strings.Fields(out.String()), " "); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
