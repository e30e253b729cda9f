package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/model"

	"herringbone/adapter/config"
	"herringbone/storage"
	"herringbone/storage/backup"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/cache"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/fsys"
)

// This file connects package backup to the configuration and to a running node.

func closeNothing() error { return nil }

// OpenBackup opens the configured backup location for writing. Uploads are buffered in the directory
// scratch, or in the system's temporary directory if scratch is "".
func OpenBackup(cfg config.Config, scratch string) (b bucket.Bucket, closeBucket func() error, err error) {
	if !cfg.Backup.Directory() {
		b, closeBucket, err = OpenOther(cfg.BackupBucket(), scratch)
	} else if err = os.MkdirAll(cfg.Backup.To, 0o700); err == nil {
		b, err = bucket.SharedDir(fsys.OS, cfg.Backup.To)
		closeBucket = closeNothing
	}
	if err != nil {
		return nil, nil, fmt.Errorf("open the backup location %s: %w", cfg.Backup.To, err)
	}
	return b, closeBucket, nil
}

// CheckBackupOutsideBucket returns an error if a backup location in object storage is below the bucket URL of a store.
// It ignores parents that cannot be listed, because credentials may be limited to the location. For scratch, see OpenBackup.
func CheckBackupOutsideBucket(ctx context.Context, cfg config.Config, scratch string) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	parent := cfg.BackupBucket()
	for parent.URL = strings.TrimRight(parent.URL, "/"); strings.Count(parent.URL, "/") > 2; {
		parent.URL = parent.URL[:strings.LastIndex(parent.URL, "/")]
		b, closeBucket, err := OpenOther(parent, scratch)
		if err != nil {
			continue
		}
		live := false
		_ = b.List(ctx, owner.Directory, func(bucket.Info) error { live = true; return nil })
		if err := closeBucket(); err != nil {
			return err
		}
		if live {
			return fmt.Errorf("the backup location %s is inside %s, which is the bucket of a store: use a separate bucket or prefix", cfg.Backup.To, parent.URL)
		}
	}
	return nil
}

// ReadBackup opens the configured backup location for reading.
func ReadBackup(cfg config.Config) (b bucket.Bucket, closeBucket func() error, err error) {
	if !cfg.Backup.Directory() {
		return OpenBackup(cfg, "")
	}
	if _, err := os.Stat(cfg.Backup.To); err != nil {
		return nil, nil, fmt.Errorf("open the backup location: %w", err)
	}
	return bucket.ReadDir(fsys.OS, cfg.Backup.To), closeNothing, nil
}

// OpenOther opens an object store other than the node's bucket. For scratch, see OpenBackup.
func OpenOther(with config.BucketConfig, scratch string) (bucket.Bucket, func() error, error) {
	store, err := OpenObjectStore(config.Config{Bucket: with}, prometheus.NewRegistry()) // The node's metrics are about its own bucket.
	if err != nil {
		return nil, nil, err
	}
	dir, err := os.MkdirTemp(scratch, "backup")
	if err != nil {
		return nil, nil, err
	}
	b, err := cache.Open(store, dir, 1, prometheus.NewRegistry())
	if err != nil {
		return nil, nil, errors.Join(err, os.RemoveAll(dir))
	}
	return b.Direct(), func() error { return errors.Join(b.Close(), os.RemoveAll(dir)) }, nil
}

// backupOpener returns backup.Options.Open. Only its first successful call creates a backup directory: one that
// disappears later is probably on an unmounted disk, and a new backup below the mount point would hide that.
// The directory scratch is emptied, so it must not be used for anything else.
func backupOpener(ctx context.Context, cfg config.Config, scratch string) func() (bucket.Bucket, func() error, error) {
	opened := false
	return func() (bucket.Bucket, func() error, error) {
		if !cfg.Backup.Directory() {
			if err := errors.Join(os.RemoveAll(scratch), os.Mkdir(scratch, 0o700)); err != nil { // A crash leaves files there.
				return nil, nil, err
			}
			if err := CheckBackupOutsideBucket(ctx, cfg, scratch); err != nil {
				return nil, nil, err
			}
		} else if _, err := os.Stat(cfg.Backup.To); err != nil && opened {
			return nil, nil, fmt.Errorf("the backup directory is no longer available: %w. Mount its disk again, or create the directory to start a new backup", err)
		}
		b, closeBucket, err := OpenBackup(cfg, scratch)
		opened = opened || err == nil
		return b, closeBucket, err
	}
}

// backUp runs continuous backup, if it is configured, until ctx ends.
func (n *node) backUp(ctx context.Context) error {
	metrics, cfg := backup.NewMetrics(n.registry), n.cfg
	if cfg.Backup.To == "" {
		return nil
	}
	duty, scratch := n.ring.Duty("backup"), filepath.Join(n.options.DataDir, "backup.tmp")
	defer func() { _ = os.RemoveAll(scratch) }() // The next start tries again.
	o := backup.Options{
		Catalog: n.dir.Catalog, Files: n.dir.Objects.Stored, Node: n.dir.Node, Leads: duty.Held, Resign: duty.Release,
		Open: backupOpener(ctx, cfg, scratch), Replicated: cfg.Cluster.Replicas > 1,
		Every: time.Duration(cfg.Backup.Every), Keep: time.Duration(cfg.Backup.Keep), Metrics: metrics, Log: n.log,
	}
	o.WALDir, o.WALName = n.store.Log()
	if !cfg.Catalog.Embedded() {
		var err error
		if o.Node, err = cfg.Catalog.Name(); err != nil {
			return err
		}
		o.Directory = strings.TrimPrefix(n.dir.Node, o.Node+"-")
	}
	n.log.Info("backing up continuously", "to", cfg.Backup.To, "every", model.Duration(o.Every), "keep", model.Duration(o.Keep))
	backup.NewContinuous(o).Run(ctx)
	return nil
}

// BackupPath is the route that "herringbone backup" reads from.
const BackupPath = backup.Path

func (n *node) serveBackup(w http.ResponseWriter, r *http.Request) {
	h := backup.Handler{Catalog: n.dir.Catalog, Files: n.dir.Objects.Stored, Flush: n.store.FlushAll, Log: n.log}
	h.ServeHTTP(w, r)
}

// Restore restores a restore point into the data directory dir and the configured catalog and bucket.
func Restore(ctx context.Context, cfg config.Config, dir string, s *backup.Snapshot) (r backup.Restored, err error) {
	t := backup.Target{Dir: dir, Place: cfg.Bucket.URL, Templates: cfg.StorageOptions(dir, 0).Templates}
	if cfg.Bucket.Directory() {
		t.Place = filepath.Join(absolute(dir), "objects")
		t.Inspect = bucket.ReadDir(fsys.OS, t.Place)
	} else {
		var closeBucket func() error
		if t.Inspect, closeBucket, err = OpenOther(cfg.Bucket, ""); err != nil {
			return r, err
		}
		defer func() { err = errors.Join(err, closeBucket()) }()
	}
	t.Open = func() (bucket.Bucket, func() error, error) {
		d, err := DivideDescriptors(0)
		if err != nil {
			return nil, nil, err
		}
		b, err := openObjects(cfg, dir, d, prometheus.NewRegistry())
		if err != nil {
			return nil, nil, err
		}
		return b.Stored, b.close, nil
	}
	t.CheckCatalog = func(ctx context.Context) error {
		if cfg.Catalog.Embedded() {
			return nil
		}
		url, err := cfg.Catalog.Connection()
		if err != nil {
			return err
		}
		return catalog.CheckEmptyPostgres(ctx, url)
	}
	t.Install = func(ctx context.Context, path string) error { return installCatalog(ctx, cfg, dir, path) }
	return s.Restore(ctx, t)
}

// installCatalog makes the SQLite database at path the configured catalog, and removes the file.
func installCatalog(ctx context.Context, cfg config.Config, dir, path string) error {
	if cfg.Catalog.Embedded() {
		return errors.Join(moveCatalogFile(path, filepath.Join(dir, catalogName)), fsys.OS.SyncDir(dir))
	}
	node, err := nodeIdentity(cfg, dir)
	if err != nil {
		return err
	}
	if err := copyToServer(ctx, cfg, path, node); err != nil {
		return err
	}
	return moveCatalogFile(path, "")
}

// catalogNode returns the name that the catalog uses for the node of a data directory.
func catalogNode(cfg config.Config, dir string) (string, error) {
	if cfg.Catalog.Embedded() {
		return storage.DefaultOptions().Node, nil
	}
	return nodeIdentity(cfg, dir)
}
