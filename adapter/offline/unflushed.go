package offline

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"herringbone/internal/fsys"
	"herringbone/storage/catalog"
	"herringbone/storage/wal"
)

// MayHaveUnflushed reports whether the WAL of a stopped node, or any other node of its catalog, may have samples that are not in files.
func MayHaveUnflushed(ctx context.Context, c *catalog.Catalog, dir, ownID string) (bool, error) {
	empty, err := wal.IsEmpty(fsys.OS, filepath.Join(dir, "wal"))
	if errors.Is(err, fs.ErrNotExist) {
		empty, err = true, nil
	}
	if err != nil || !empty {
		return true, err
	}
	if err := c.Current(ctx); err != nil {
		return true, err
	}
	return slices.ContainsFunc(c.Holders(), func(h catalog.Holder) bool { return h.ID != ownID }), nil
}
