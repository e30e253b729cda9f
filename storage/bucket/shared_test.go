package bucket_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"herringbone/internal/fsys"
	"herringbone/storage/bucket"
)

// TestSharedDir: opening the directory disturbs neither a running writer nor unrelated files, and removes
// what a dead writer left behind.
func TestSharedDir(t *testing.T) {
	root := t.TempDir()
	dead, unrelated := filepath.Join(root, ".tmp", "7"), filepath.Join(root, ".tmp", "notes")
	err := os.Mkdir(filepath.Dir(dead), 0o700)
	for _, path := range []string{dead, unrelated} {
		err = errors.Join(err, os.WriteFile(path, nil, 0o600), os.Chtimes(path, time.Unix(1, 0), time.Unix(1, 0)))
	}
	if err != nil {
		t.Fatal(err)
	}
	var writers []bucket.Writer
	for _, name := range []string{"a", "b"} {
		b, err := bucket.SharedDir(fsys.OS, root)
		if err != nil {
			t.Fatal(err)
		}
		w, err := b.Create(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		writers = append(writers, w)
	}
	if err := errors.Join(writers[0].Commit(), writers[1].Commit()); err != nil {
		t.Error(err)
	}
	if left, err := os.ReadDir(filepath.Dir(dead)); err != nil || len(left) != 1 || left[0].Name() != "notes" {
		t.Errorf("temporary files: %v, %v", left, err)
	}
}
