package ring

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"herringbone/internal/fsys"
	"herringbone/storage/backup"
	"herringbone/storage/manifest"
)

// recordShardLoss is called before a flush without a quorum, with the other replicas that take part. It records a loss
// if a quorum of the slots may have held writes that the flush cannot reach. A clean shutdown of their nodes does not rule
// that out: they can have started again and accepted writes without the catalog.
func (r *Ring) recordShardLoss(ctx context.Context, generation uint64, present []Node) error {
	all, err := r.read(ctx)
	if err != nil {
		return err
	}
	loss := backup.Loss{WAL: manifest.ShardLog(r.self.Shard), Cause: fmt.Sprintf("shard %d was flushed without a quorum", r.self.Shard), Tenures: map[string]int64{}}
	missing := r.self.Size
	for _, n := range all {
		if n.ID != r.self.ID && !slices.ContainsFunc(present, func(p Node) bool { return p.ID == n.ID }) {
			continue
		}
		if loss.Tenures[n.ID] = n.Tenure; !n.New {
			missing--
		}
	}
	if missing <= r.quorum.need {
		return nil
	}
	r.log.Warn("too many replicas are missing or have lost their disks; flushing without a quorum, acknowledged samples may be lost", "segment", generation)
	return backup.RecordLoss(ctx, r.opts.Catalog, loss)
}

// restoredPrefix begins the names of the old WALs that come from a backup.
const restoredPrefix = "restored"

// RestoreWAL adds an old WAL to the data directory of a node, which may be running and recovers it like its own (earlier.go).
// download is backup.Snapshot.DownloadWAL for the restore point p.
func RestoreWAL(dataDir string, p backup.Point, download func(dir string) (version int64, err error)) (err error) {
	dir, err := os.MkdirTemp(dataDir, restoredPrefix)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	c := checkpoint{Format: checkpointFormat, LastDelete: p.Time.UnixMilli(), Store: p.Store}
	if c.CatalogVersion, err = download(dir); err != nil {
		return err
	}
	text, err := json.Marshal(c)
	if err == nil {
		err = fsys.Replace(filepath.Join(dir, checkpointName), text)
	}
	if err != nil {
		return err
	}
	// Directories are recovered in the order of their names.
	name := fmt.Sprint(restoredPrefix, earlierSuffix, time.Now().UnixNano())
	return errors.Join(os.Rename(dir, filepath.Join(dataDir, name)), fsys.OS.SyncDir(dataDir))
}
