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
	"herringbone/storage/manifest"
)

// A watermark orders deletes relative to a replica's WAL, in case that WAL is set aside later. It is a JSON file in the WAL
// directory, which the replica replaces whenever it learns of a delete.
//
// A delete flushes the samples that it covers before it commits. So no delete up to CatalogVersion applies to a segment
// after FlushedSegment, and the segments up to there are in files. Later deletes cannot be ordered relative to the
// samples, so they apply to all of them. Without a watermark, every delete does.
type watermark struct {
	Format         int    `json:"format"`
	CatalogVersion int64  `json:"catalog_version"`
	FlushedSegment uint64 `json:"flushed_segment"`
	LastDelete     int64  `json:"last_delete"`     // When the newest known delete was created, in Unix milliseconds.
	Store          string `json:"store,omitempty"` // The ID of the store, if the WAL comes from a backup.
}

const (
	watermarkFile   = "checkpoint.json" // A released name, which is unrelated to the catalog log.
	watermarkFormat = 1
	// recentDeletes is how many deletes are searched for the newest, because they can commit out of order.
	recentDeletes = 100
)

func (w watermark) position() manifest.DeletePosition {
	return manifest.DeletePosition{Version: w.CatalogVersion, Time: w.LastDelete}
}

// WriteWatermark records that the WAL of a shard needs none of the deletes in a snapshot. The node must still hold its
// replica slot: otherwise those deletes may not have flushed this WAL.
func WriteWatermark(ctx context.Context, c Catalog, s *manifest.Snapshot, dataDir string, shard int) error {
	deletes, err := c.Receipts(ctx, "", recentDeletes)
	if err != nil {
		return err
	}
	w := watermark{Format: watermarkFormat, CatalogVersion: s.Version(), FlushedSegment: s.ShardFlushed(shard)}
	for _, t := range deletes {
		w.LastDelete = max(w.LastDelete, t.Created)
	}
	return w.write(filepath.Join(dataDir, manifest.ShardDir(shard)))
}

func (w watermark) write(dir string) error {
	text, err := json.Marshal(w)
	if err != nil {
		return err
	}
	return fsys.Replace(filepath.Join(dir, watermarkFile), text)
}

// readWatermark returns the watermark of a WAL directory, or the zero value if it has none.
func readWatermark(dir string) (w watermark, err error) {
	name := filepath.Join(dir, watermarkFile)
	text, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return watermark{}, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &w)
	}
	if err == nil && w.Format != watermarkFormat {
		err = fmt.Errorf("unsupported format %d", w.Format)
	}
	if err != nil {
		return watermark{}, fmt.Errorf("read %s (remove the file to recover without it): %w", name, err)
	}
	return w, nil
}
