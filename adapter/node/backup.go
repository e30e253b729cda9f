package node

import (
	"context"
	"net/http"
	"path/filepath"
	"strings"
	"time"

	"github.com/prometheus/common/model"

	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
	"herringbone/storage/backup"
	"herringbone/storage/bucket"
)

// This file connects package backup to the configuration and to a running node.

// BackupLocation returns the configured backup location.
func BackupLocation(cfg config.Config) *backup.Location {
	l := &backup.Location{To: cfg.Backup.To}
	if !cfg.Backup.Directory() {
		l.OpenURL = func(url, scratch string) (bucket.Bucket, func() error, error) {
			with := cfg.BackupBucket()
			with.URL = url
			return datadir.OpenExternalBucket(with, scratch)
		}
	}
	return l
}

// backUp reports losses and runs continuous backup, if it is configured, until ctx ends.
func (n *node) backUp(ctx context.Context) error {
	metrics, cfg := backup.NewMetrics(n.registry), n.cfg
	losses := backup.LossReporter{Catalog: n.dir.Catalog, Location: BackupLocation(cfg), Metrics: metrics, Log: n.log}
	n.loops.Go(func() { losses.Run(ctx) })
	if cfg.Backup.To == "" {
		return nil
	}
	duty, location := n.ring.Duty("backup"), BackupLocation(cfg)
	location.Scratch = filepath.Join(n.options.DataDir, "backup.tmp")
	location.Memo = filepath.Join(n.options.DataDir, "backup-directory.json")
	o := backup.Options{
		Catalog: n.dir.Catalog, Files: n.dir.Objects.Stored, Node: n.dir.Node, Leads: duty.Held, Resign: duty.Release,
		Open: location.Create, Claim: &n.backupClaim, Replicated: cfg.Cluster.Replicas > 1,
		Every: time.Duration(cfg.Backup.Every), Keep: time.Duration(cfg.Backup.Keep), Metrics: metrics, Log: n.log,
	}
	if cfg.Cluster.QueryPool != "" { // Copying the store's files would compete with the pool's queries.
		o.Leads = func() bool { return false }
	}
	if cfg.Roles.Has(config.Ingest) {
		o.FinalTimeout = n.finalBackupTimeout()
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

// storeInDoubt implements access.Authenticator.StoreInDoubt. Anyone can see its result, so that does not name the location.
func (n *node) storeInDoubt() string {
	switch state := n.backupClaim.State(); {
	case n.backupClaim.Location == "" || state == backup.Claimed:
		return ""
	case state == backup.OtherStore:
		return "it may belong to another store, whose backup is in this node's backup location. " + backup.RestoreAdvice
	default:
		return "it may belong to a lost store, and this node has not claimed its backup location; the server log has the cause"
	}
}

// BackupPath is the route that "herringbone backup" reads from.
const BackupPath = backup.Path

func (n *node) serveBackup(w http.ResponseWriter, r *http.Request) {
	h := backup.Handler{Catalog: n.dir.Catalog, Files: n.dir.Objects.Stored, Flush: n.store.FlushAll, Log: n.log}
	h.ServeHTTP(w, r)
}
