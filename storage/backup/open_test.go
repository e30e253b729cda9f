package backup_test

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"herringbone/storage/backup"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/objectstore"
)

func TestVanishedDirectoryIsNotCreatedAgain(t *testing.T) {
	l := &backup.Location{To: filepath.Join(t.TempDir(), "backup")}
	_, _, err := l.Create(t.Context())
	must(t, err)
	must(t, os.RemoveAll(l.To))
	if _, _, err := l.Create(t.Context()); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("without the directory: %v", err)
	}
	must(t, os.Mkdir(l.To, 0o700))
	_, _, err = l.Create(t.Context())
	must(t, err)
}

type unlistable struct {
	bucket.Bucket
	err error
}

func (u unlistable) List(context.Context, string, func(bucket.Info) error) error { return u.err }

func TestParentsOfRemoteLocation(t *testing.T) {
	for name, tt := range map[string]struct {
		parent bucket.Bucket
		want   error
	}{
		"empty":       {newLocation(t), nil},
		"a store":     {open(t, t.TempDir()).bucket, backup.ErrForeign},
		"denied":      {unlistable{err: objectstore.ErrDenied}, nil},
		"unavailable": {unlistable{err: objectstore.ErrUnavailable}, objectstore.ErrUnavailable},
	} {
		l := &backup.Location{To: "s3://bucket/a/b/", Scratch: t.TempDir()}
		leftover := filepath.Join(l.Scratch, "from a crash")
		must(t, os.Mkdir(leftover, 0o700))
		l.OpenURL = func(url, _ string) (bucket.Bucket, func() error, error) {
			if _, err := os.Stat(leftover); err == nil {
				t.Errorf("%s: the scratch directory was not emptied", name)
			}
			if url == "s3://bucket" {
				return tt.parent, func() error { return nil }, nil
			}
			return newLocation(t), func() error { return nil }, nil
		}
		_, closeBucket, err := l.Create(t.Context())
		if !errors.Is(err, tt.want) {
			t.Errorf("%s: got %v, want %v", name, err, tt.want)
		}
		if err == nil {
			must(t, closeBucket())
		}
		if _, err := os.Stat(l.Scratch); err == nil {
			t.Errorf("%s: the scratch directory was not removed", name)
		}
	}
}

func TestMissingDiskIsNoticedAfterRestart(t *testing.T) {
	data, dir := t.TempDir(), filepath.Join(t.TempDir(), "backup")
	start := func(to string) error {
		_, _, err := (&backup.Location{To: to, Memo: filepath.Join(data, "memo")}).Create(t.Context())
		return err
	}
	must(t, start(dir))
	must(t, os.RemoveAll(dir))
	if err := start(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("without the directory: %v", err)
	}
	must(t, os.Mkdir(dir, 0o700))
	must(t, start(dir))
	put(t, data, "memo", `{"path":"`+dir+`","mount_point":true}`)
	if start(dir) == nil {
		t.Error("started a new backup on an empty mount point")
	}
	must(t, start(dir+"-elsewhere"))
}
