package ring

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"herringbone/internal/fsys"
	"herringbone/storage/backup"
	"herringbone/storage/catalog"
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

// takeOver acquires a lease of this node. If that is its name, and another data directory had it, the unflushed samples of that
// directory are recorded as lost first: afterwards the catalog no longer knows of them.
func (m *Member) takeOver(ctx context.Context, lease string) (catalog.Lease, error) {
	if err := m.catalog.Current(ctx); err != nil {
		return catalog.Lease{}, err
	}
	for _, h := range m.catalog.Holders() {
		if h.Lease != lease || h.ID == m.id {
			continue
		}
		if h.Up {
			return catalog.Lease{}, fmt.Errorf("acquire lease %s: %w", lease, catalog.ErrHeld)
		}
		if err := m.recordNodeLoss(ctx, h, "started with a new data directory"); err != nil {
			return catalog.Lease{}, err
		}
	}
	return m.catalog.Acquire(ctx, lease, m.id, nameTerm)
}

// recordNodeLoss records a loss if the holder of a name may have had unflushed samples in a private WAL. Unflushed alone
// does not say so: the node may have been unable to set it, and the catalog log omits it while Writable is set.
func (m *Member) recordNodeLoss(ctx context.Context, h catalog.Holder, event string) error {
	var told About
	if _ = json.Unmarshal([]byte(h.About), &told); !told.Unflushed && !told.Writable { // Another version may have other fields.
		return nil
	}
	err := backup.RecordLoss(ctx, m.catalog, backup.Loss{WAL: h.ID, Cause: "node " + strings.TrimPrefix(h.Lease, namePrefix) + " " + event})
	if err != nil {
		return err
	}
	return backup.SetWALInUse(ctx, m.catalog, h.ID, "") // The loss has been recorded.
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
