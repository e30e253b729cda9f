package oldwal

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"herringbone/internal/fsys"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
)

// A checkpoint orders deletes relative to a replica's WAL, for the case that the WAL is set aside and
// recovered later (earlier.go). A delete flushes the samples that it covers before it commits. So no delete
// up to CatalogVersion applies to a segment after FlushedSegment, and the segments up to there are in
// files. Later deletes cannot be ordered and apply to every segment, as do all deletes if there is no
// checkpoint. A catalog that is restored or rebuilt uses version numbers again, so a delete counts as
// earlier only if it was also created no later than LastDelete.
//
// It is stored as JSON in the WAL directory, and replaced whenever the node learns of a delete.
type checkpoint struct {
	Format         int    `json:"format"`
	CatalogVersion int64  `json:"catalog_version"`
	FlushedSegment uint64 `json:"flushed_segment"`
	LastDelete     int64  `json:"last_delete"`     // When the newest known delete was created, in milliseconds.
	Store          string `json:"store,omitempty"` // The ID of the store, if the WAL comes from a backup.
}

// covers reports whether a delete precedes the segments after FlushedSegment.
func (c checkpoint) covers(t manifest.Tombstone) bool {
	return t.Seq <= c.CatalogVersion && t.Created <= c.LastDelete
}

const (
	checkpointName   = "checkpoint.json"
	checkpointFormat = 1
	// recentDeletes is how many deletes are searched for the newest: they can commit out of order.
	recentDeletes = 100
)

// WriteCheckpoint replaces the checkpoint of a shard's WAL in a data directory.
func WriteCheckpoint(ctx context.Context, from *catalog.Catalog, s *manifest.Snapshot, dataDir string, shard int) error {
	deletes, err := from.Receipts(ctx, "", recentDeletes)
	if err != nil {
		return err
	}
	c := checkpoint{Format: checkpointFormat, CatalogVersion: s.Version(), FlushedSegment: s.ShardFlushed(shard)}
	for _, t := range deletes {
		c.LastDelete = max(c.LastDelete, t.Created)
	}
	text, err := json.Marshal(c)
	if err != nil {
		return err
	}
	return fsys.Replace(filepath.Join(dataDir, manifest.ShardDir(shard), checkpointName), text)
}

// readCheckpoint returns the checkpoint of a WAL directory, or the zero value if it has none.
func readCheckpoint(dir string) (c checkpoint, err error) {
	name := filepath.Join(dir, checkpointName)
	text, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &c)
	}
	if err == nil && c.Format != checkpointFormat {
		err = fmt.Errorf("unsupported format %d", c.Format)
	}
	if err != nil {
		return checkpoint{}, fmt.Errorf("read %s (remove the file to recover without it): %w", name, err)
	}
	return c, nil
}
