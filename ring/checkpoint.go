package ring

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/fsys"
	"herringbone/storage/work"
)

// A checkpoint orders deletes relative to a replica's WAL, for the case that the WAL is set aside and
// recovered later (earlier.go). A delete flushes the samples that it covers before it commits. So no delete
// up to CatalogVersion applies to a segment after FlushedSegment, and the segments up to there are in
// files. Later deletes cannot be ordered and apply to every segment, as do all deletes if there is no
// checkpoint.
//
// It is stored as JSON in the WAL directory, and replaced whenever the node learns of a delete.
type checkpoint struct {
	Format         int    `json:"format"`
	CatalogVersion int64  `json:"catalog_version"`
	FlushedSegment uint64 `json:"flushed_segment"`
}

const (
	checkpointName   = "checkpoint.json"
	checkpointFormat = 1
	// checkpointEvery is how often the catalog's snapshot, which is in memory, is checked for deletes.
	checkpointEvery = 200 * time.Millisecond
)

// keepCheckpoint updates the checkpoint of this node's WAL until ctx ends.
func (r *Ring) keepCheckpoint(ctx context.Context) error {
	tries := work.Retry{What: "writing the WAL checkpoint", First: time.Second, Most: time.Minute, Log: r.log}
	for saved := int64(0); ; {
		pause := checkpointEvery
		if s := r.opts.Catalog.Snapshot(); r.opts.Catalog.Known() && s.TombstonesVersion() != saved && !r.left.Load() {
			if err := r.writeCheckpoint(ctx, s); err == nil {
				saved = s.TombstonesVersion()
				tries.Succeeded()
			} else if ctx.Err() == nil {
				pause = tries.Failed(err)
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(pause):
		}
	}
}

func (r *Ring) writeCheckpoint(ctx context.Context, s *catalog.Snapshot) error {
	if _, err := r.Confirm(ctx); err != nil {
		return err
	}
	text, err := json.Marshal(checkpoint{checkpointFormat, s.Version(), s.ShardFlushed(r.self.Shard)})
	if err != nil {
		return err
	}
	return fsys.Replace(filepath.Join(r.opts.Dir, catalog.ShardDir(r.self.Shard), checkpointName), text)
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
