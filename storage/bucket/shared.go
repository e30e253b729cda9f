package bucket

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"herringbone/internal/fsys"
)

// abandonedAfter is how long a temporary file must be unmodified before its writer counts as dead.
const abandonedAfter = 24 * time.Hour

// SharedDir is Dir for a directory that several processes write to concurrently, without a lock.
func SharedDir(files fsys.FS, root string) (*Directory, error) {
	d := ReadDir(files, root)
	d.temps.Store(rand.Uint64() >> 1) // Each process numbers its temporary files from its own start.
	if err := fsys.MkdirAll(files, d.path(tempDir)); err != nil {
		return nil, fmt.Errorf("open bucket: %w", err)
	}
	entries, err := files.ReadDir(d.path(tempDir))
	if err != nil {
		return nil, fmt.Errorf("open bucket: %w", err)
	}
	for _, e := range entries {
		if _, err := strconv.ParseUint(e.Name, 10, 64); err != nil {
			continue // Not ours: nobody has checked yet whose directory this is.
		}
		path := d.path(tempDir + "/" + e.Name)
		if st, err := files.Stat(path); err == nil && time.Since(st.Modified) > abandonedAfter {
			_ = files.Remove(path) // Another process may be removing it too.
		}
	}
	return d, nil
}
