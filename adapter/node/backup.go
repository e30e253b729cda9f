package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/adapter/config"
	"herringbone/storage"
	"herringbone/storage/backup"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/cache"
	"herringbone/storage/fsys"
	"herringbone/storage/instrument"
	"herringbone/storage/series"
	"herringbone/storage/work"
)

// OpenBackup opens the place of the section backup for writing, until closed. A directory is locked. Large
// objects are in the directory scratch for a while; "" is that of the system.
func OpenBackup(cfg config.Config, scratch string) (b bucket.Bucket, closed func() error, err error) {
	if !cfg.Backup.Directory() {
		return openBackupStore(cfg, scratch)
	}
	unlock, err := storage.Lock(cfg.Backup.To)
	if err != nil {
		return nil, nil, fmt.Errorf("open backup: %w", err)
	}
	dir, err := bucket.Dir(fsys.OS, cfg.Backup.To)
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("open backup: %w", err), unlock())
	}
	return dir, unlock, nil
}

// ReadBackup opens the same place for reading. Somebody else may be writing to it.
func ReadBackup(cfg config.Config) (b bucket.Bucket, closed func() error, err error) {
	if !cfg.Backup.Directory() {
		return openBackupStore(cfg, "")
	}
	if _, err := os.Stat(filepath.Join(cfg.Backup.To, "_backup")); err != nil {
		return nil, nil, fmt.Errorf("no backup in %s: %w", cfg.Backup.To, err)
	}
	return bucket.ReadDir(fsys.OS, cfg.Backup.To), func() error { return nil }, nil
}

func openBackupStore(cfg config.Config, scratch string) (bucket.Bucket, func() error, error) {
	b, closed, err := OpenOther(cfg.BackupBucket(), scratch)
	if err != nil {
		return nil, nil, fmt.Errorf("backup: %w", err)
	}
	return b, closed, nil
}

// OpenOther opens an object store that is not the node's own, until closed. Large objects that are written
// are in the directory scratch for a while; "" is that of the system.
func OpenOther(with config.BucketConfig, scratch string) (bucket.Bucket, func() error, error) {
	store, err := OpenObjectStore(config.Config{Bucket: with}, prometheus.NewRegistry()) // Its metrics are those of the node's own bucket.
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

// backUp makes a point every so often, until ctx ends. One node of those that share a catalog does so for
// all; each copies its own log.
func (n *node) backUp(ctx context.Context) error {
	m := newBackupMetrics(n.registry)
	if n.cfg.Backup.To == "" {
		return nil
	}
	every, keep := time.Duration(n.cfg.Backup.Every), time.Duration(n.cfg.Backup.Keep)
	m.copied(time.Now())
	tries := work.Retry{What: "backup", First: min(every, 10*time.Second), Most: max(every, time.Minute), Log: n.log}
	var b *backup.Backup
	closed := func() error { return nil }
	defer func() {
		if err := closed(); err != nil {
			n.log.Warn("could not close the backup", "err", err)
		}
	}()
	for expired := (time.Time{}); ; {
		began := time.Now()
		err := n.dir.Catalog.Await(ctx)
		if err == nil && b == nil {
			var to bucket.Bucket
			if to, closed, err = OpenBackup(n.cfg, n.options.DataDir); err == nil {
				b = backup.New(backup.Source{Files: n.dir.Objects.Stored, Export: n.dir.Catalog.Export, Serves: true}, to, nil)
				n.log.Info("backing up", "to", n.cfg.Backup.To, "every", every, "keep", keep)
			} else {
				closed = func() error { return nil }
			}
		}
		if err == nil {
			err = n.backUpOnce(ctx, b, m)
		}
		if err == nil {
			m.copied(began)
		}
		if err == nil && n.ring.Leads() && began.Sub(expired) > time.Hour {
			expired = began
			if err := b.Expire(ctx, keep); err != nil && ctx.Err() == nil { // Nothing is lost, as where nobody may delete.
				n.log.Warn("old backups could not be removed, will try again in an hour", "err", err)
			}
		}
		pause := every - time.Since(began)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			m.failures.Inc()
			pause = tries.Failed(err)
		} else {
			tries.Succeeded()
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(pause):
		}
	}
}

func (n *node) backUpOnce(ctx context.Context, b *backup.Backup, m *backupMetrics) error {
	defer func(before int64) { m.bytes.Add(float64(b.Copied() - before)) }(b.Copied())
	if n.cfg.Roles.Has(config.Ingest) {
		dir, name := n.store.Log()
		if err := b.CopyLog(ctx, backup.Log{FS: n.dir.FS, Dir: dir, Name: name, Node: n.dir.Node}); err != nil {
			return err
		}
	}
	if !n.ring.Leads() {
		return nil
	}
	p, err := b.Run(ctx, n.dir.Catalog.Snapshot().Version())
	if err != nil {
		return err
	}
	m.last.Set(float64(p.Time.UnixMilli()) / 1000)
	m.left.Set(float64(len(p.Left)))
	return nil
}

type backupMetrics struct {
	begun           atomic.Int64 // When the last copy began that succeeded, in milliseconds; 0: there is no backup.
	last, left      prometheus.Gauge
	failures, bytes prometheus.Counter
}

func newBackupMetrics(reg prometheus.Registerer) *backupMetrics {
	f := instrument.New(reg, "herringbone_backup_")
	m := &backupMetrics{
		last:     f.Gauge("last_point_timestamp_seconds", "Time of the last point to which the store can be restored; 0 on nodes that make none."),
		left:     f.Gauge("files_left_out", "Files that are not in the backup, because they are missing or damaged in the store."),
		failures: f.Counter("failures_total", "Backups that failed and are tried again."),
		bytes:    f.Counter("copied_bytes_total", "Bytes of files and of the write-ahead log that were copied."),
	}
	f.GaugeFunc("lag_seconds", "Age of the newest samples of this node that may not be in the backup; 0 without one.", func() float64 {
		if begun := m.begun.Load(); begun != 0 {
			return time.Since(time.UnixMilli(begun)).Seconds()
		}
		return 0
	})
	return m
}

// copied notes that all is in the backup that was acknowledged before a time.
func (m *backupMetrics) copied(before time.Time) { m.begun.Store(before.UnixMilli()) }

// BackupPath is where a node serves what herringbone backup copies.
const BackupPath = "/api/v1/admin/backup/"

// serveBackup sends the catalog, with everything that was acknowledged in files, or a file.
func (n *node) serveBackup(w http.ResponseWriter, r *http.Request) {
	name, isFile := strings.CutPrefix(r.URL.Path, BackupPath+"files/")
	if isFile {
		n.serveFile(w, r, name)
		return
	}
	if r.URL.Path != BackupPath+"catalog" {
		http.NotFound(w, r)
		return
	}
	if err := errors.Join(n.store.FlushAll(r.Context()), n.dir.Catalog.Current(r.Context())); err != nil {
		http.Error(w, "unavailable: flush before a backup: "+err.Error(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "application/jsonl")
	begun := false
	_, err := n.dir.Catalog.Export(r.Context(), func() (io.Writer, error) {
		if begun {
			return nil, errors.New("the catalog's database did not answer throughout")
		}
		begun = true
		return w, nil
	})
	if err != nil {
		n.log.Warn("could not send the catalog for a backup", "err", err)
		panic(http.ErrAbortHandler) // Else it would look whole.
	}
}

func (n *node) serveFile(w http.ResponseWriter, r *http.Request, name string) {
	if _, file := series.ParseObjectName(name); !file {
		http.Error(w, "not found: this is not the name of a file", http.StatusNotFound)
		return
	}
	o, err := n.dir.Objects.Stored.Open(r.Context(), name)
	if errors.Is(err, bucket.ErrNotFound) {
		http.Error(w, "not found: "+err.Error(), http.StatusNotFound)
		return
	}
	if err != nil {
		http.Error(w, "unavailable: "+err.Error(), http.StatusServiceUnavailable)
		return
	}
	defer o.Close() // Only read.
	w.Header().Set("Content-Type", "application/vnd.apache.parquet")
	w.Header().Set("Content-Length", strconv.FormatInt(o.Size(), 10))
	pace := work.NewPace(r.Context(), nil, nil, 1, backup.DutyUnderLoad)
	if _, err := io.Copy(w, io.NewSectionReader(pace.Reader(o), 0, o.Size())); err != nil {
		panic(http.ErrAbortHandler)
	}
}

// errTaken: there is something where a store is to be restored to.
var errTaken = series.Errorf(series.ErrInvalid, "there is a store already: restore to an empty directory, database and bucket")

// restoring marks a data directory whose restore was not finished.
const restoring = "restoring"

// Restore makes the store of a configuration, in an empty place, from the backup that it names. A run that was
// interrupted is continued by the next one. For only see backup.RestoreOptions.
func Restore(ctx context.Context, cfg config.Config, dir string, at time.Time, only func(string) bool, p *backup.Progress) (r backup.Restored, err error) {
	from, closed, err := ReadBackup(cfg)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, closed()) }()
	if _, err := backup.Find(ctx, from, at); err != nil { // Before anything is made.
		return r, err
	}
	unlock, err := storage.Lock(dir)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, unlock()) }()
	mark, name := filepath.Join(dir, restoring), filepath.Join(dir, catalogName)
	if _, err := os.Stat(mark); errors.Is(err, fs.ErrNotExist) {
		if _, err := os.Stat(name); err == nil {
			return r, fmt.Errorf("%s: %w", dir, errTaken)
		}
		if err := fsys.Replace(mark, []byte(cfg.Backup.To+"\n")); err != nil {
			return r, err
		}
	} else if err != nil {
		return r, err
	}
	d, err := DivideDescriptors(0)
	if err != nil {
		return r, err
	}
	b, err := openObjects(cfg, dir, d, prometheus.NewRegistry())
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, b.close()) }()
	node := storage.DefaultOptions().Node
	if !cfg.Catalog.Embedded() {
		if node, err = nodeIdentity(cfg, dir); err != nil {
			return r, err
		}
	}
	made := name + ".new"
	if err := moveCatalogFile(made, ""); err != nil {
		return r, err
	}
	r, err = backup.Restore(ctx, backup.RestoreOptions{
		From: from, At: at, FS: fsys.OS, Dir: dir, Node: node, Catalog: made, Owner: ownerOptions(cfg, dir, b), Only: only, Progress: p,
	})
	if err != nil {
		return r, errors.Join(err, moveCatalogFile(made, ""))
	}
	if cfg.Catalog.Embedded() {
		err = moveCatalogFile(made, name)
	} else {
		err = errors.Join(copyToServer(ctx, cfg, made, node), moveCatalogFile(made, ""))
	}
	return r, errors.Join(err, os.Remove(mark), fsys.OS.SyncDir(dir))
}
