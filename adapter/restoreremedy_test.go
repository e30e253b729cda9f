package main

import (
	"io/fs"
	"strings"
	"testing"
)

func TestRemedyForAnUnwritableBackup(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for location, want := range map[string]string{dir: "chown -R", dir + "/missing": "install -d"} {
		if got := unwritableBackupRemedy(location, "node", fs.ErrPermission); !strings.Contains(got, want) || !strings.Contains(got, "node "+location) {
			t.Errorf("%s: %s", location, got)
		}
	}
}
