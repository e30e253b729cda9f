package scan

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sync/singleflight"
	"golang.org/x/sys/unix"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file verifies the checksums of whole files before a worker gets them.

// checkedFiles checks the bytes of files before their first use: DuckDB checks no
// checksums, and a flipped bit would become a wrong number. Its methods may be
// called from any goroutine.
type checkedFiles struct {
	path func(ctx context.Context, f *manifest.File) (string, error)
	drop func(f *manifest.File) bool // If it is nil, no file is dropped.

	flight singleflight.Group
	mu     sync.Mutex
	known  map[string]identity // By file ID.
}

// identity tells when a file was replaced or touched since it was checked.
type identity struct {
	device, inode  uint64
	size, modified int64
}

// newCheckedFiles makes Files. path and drop are those of Options.
func newCheckedFiles(path func(ctx context.Context, f *manifest.File) (string, error), drop func(f *manifest.File) bool) *checkedFiles {
	return &checkedFiles{path: path, drop: drop, known: map[string]identity{}}
}

// Link verifies a file and gives it a name with add. It tries that several times: the
// file may be a copy that is removed meanwhile, or damaged while the original is sound.
func (v *checkedFiles) Link(ctx context.Context, f *manifest.File, add func(path string) error) (hashed int64, err error) {
	for range 3 {
		path, n, err := v.verify(ctx, f)
		hashed += n
		if err == nil {
			err = add(path)
		}
		lost := errors.Is(err, fs.ErrNotExist)
		if err == nil || !lost && !(errors.Is(err, series.ErrCorrupt) && v.drop != nil && v.drop(f)) {
			return hashed, err
		}
	}
	return hashed, series.Errorf(series.ErrCorrupt, "file %s keeps disappearing from the cache, or every copy of it is corrupt", f.Name)
}

// verify returns the path of a file whose bytes are those the catalog recorded.
// hashed is their number if they had to be read.
func (v *checkedFiles) verify(ctx context.Context, f *manifest.File) (path string, hashed int64, err error) {
	path, err = v.path(ctx, f)
	if err != nil {
		return "", 0, fmt.Errorf("locate file %s: %w", f.Name, err)
	}
	id, err := identify(path, f)
	if err != nil {
		return "", 0, err
	}
	v.mu.Lock()
	known := v.known[f.ID] == id
	v.mu.Unlock()
	if known {
		return path, 0, nil
	}
	_, err, _ = v.flight.Do(f.ID, func() (any, error) { return nil, hash(path, f) })
	if err != nil {
		return "", f.Size, err
	}
	v.mu.Lock()
	v.known[f.ID] = id
	v.mu.Unlock()
	return path, f.Size, nil
}

func identify(path string, f *manifest.File) (identity, error) {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return identity{}, series.Errorf(series.ErrCorrupt, "file %s is listed in the catalog but missing from the bucket", f.Name)
	case err != nil:
		return identity{}, fmt.Errorf("stat file %s: %w", f.Name, series.Classify(err))
	case info.Size() != f.Size:
		return identity{}, series.Errorf(series.ErrCorrupt, "file %s is corrupt: size is %d bytes, but the catalog records %d", f.Name, info.Size(), f.Size)
	}
	return identityOf(info), nil
}

func identityOf(info fs.FileInfo) identity {
	id := identity{size: info.Size(), modified: info.ModTime().UnixNano()}
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		id.device, id.inode = uint64(st.Dev), st.Ino
	}
	return id
}

func hash(path string, f *manifest.File) error {
	file, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("open file %s: %w", f.Name, series.Classify(err))
	}
	defer file.Close() // Only read.
	h := sha256.New()
	if _, err := io.Copy(h, file); err != nil {
		return fmt.Errorf("read file %s: %w", f.Name, series.Classify(err))
	}
	if sum := [32]byte(h.Sum(nil)); sum != f.SHA256 {
		return series.Errorf(series.ErrCorrupt, "file %s is corrupt: SHA-256 is %x, but the catalog records %x", f.Name, sum[:8], f.SHA256[:8])
	}
	return nil
}

// Prefetch asks the kernel for a file that may be needed next. An error comes
// again when the file is used.
func (v *checkedFiles) Prefetch(ctx context.Context, f *manifest.File) {
	path, err := v.path(ctx, f)
	if err != nil {
		return
	}
	file, err := os.Open(path)
	if err != nil {
		return
	}
	defer file.Close() // Only read.
	_ = unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_WILLNEED)
}

// Forget drops what is known of files that are no longer live, so that the map does not
// grow for ever.
func (v *checkedFiles) Forget(live *manifest.Snapshot) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if len(v.known) < 2*live.Len()+1000 {
		return
	}
	keep := make(map[string]identity, live.Len())
	for f := range live.All() {
		if id, ok := v.known[f.ID]; ok {
			keep[f.ID] = id
		}
	}
	v.known = keep
}
