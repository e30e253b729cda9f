package offline

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
	"herringbone/storage"
	"herringbone/storage/backup"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/guard"
	"herringbone/storage/rebuild"
	"herringbone/storage/series"
)

// Rebuilt is what Rebuild did.
type Rebuilt struct {
	rebuild.Report
	// Sound says that the catalog is there, and the last one of its bucket: it was not rebuilt.
	Sound bool
	// Advanced says that the catalog was sound, but the position of this node's WAL had to be updated.
	Advanced bool
	// Replayed says that the catalog was recovered from the log. Report.Copied is then the number of files.
	Replayed bool
	// WentBack says that the log had lost commits, and that the store now continues without them.
	WentBack bool
	// Unknown are the files in the bucket that a sound or replayed catalog has no record of. See rebuild.Differences.
	Unknown []string
	// Before is the file that an earlier catalog is in now, "" if there was none.
	Before string
	// Mode is the tenant mode that was chosen because the rebuilt catalog had none. It is Off if none was chosen.
	Mode access.Mode
}

// RebuildOptions are the flags of "catalog rebuild".
type RebuildOptions struct {
	Salvage      bool // Infer from the data files what the log lacks.
	AllowMissing bool // See rebuild.Options.
	Progress     *rebuild.Progress
}

// Rebuild recovers the catalog of a stopped node from the log in its bucket. Without a log, or if o.Salvage is set, it salvages
// the catalog with package rebuild. An intact catalog keeps its files, unless it differs from the bucket and o.AllowMissing is set.
func Rebuild(ctx context.Context, cfg config.Config, dir string, o RebuildOptions) (r Rebuilt, err error) {
	if _, err := os.Stat(dir); err != nil && cfg.Bucket.Directory() { // A wrong path makes no directory.
		return r, fmt.Errorf("open the data directory: %w", err)
	}
	if err := backup.CheckFinished(dir); err != nil {
		return r, err
	}
	unlock, err := storage.Lock(dir)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, unlock()) }()
	if err := datadir.RejectUnmigrated(ctx, cfg, dir); err != nil {
		return r, err
	}
	if !o.Salvage {
		if err := datadir.RejectEmptyStorage(ctx, cfg, dir); err != nil {
			return r, err
		}
	}
	logged, err := hasLog(ctx, cfg, dir)
	if err != nil {
		return r, err
	}
	old, err := inspect(ctx, cfg, dir, logged)
	if err == nil {
		err = rejectLeftoverRebuild(ctx, cfg, dir, old, logged || o.Salvage)
	}
	var found rebuild.Differences
	if old == catalogIntact && err == nil {
		found, err = compareWithBucket(ctx, cfg, dir)
		r.Missing = found.Missing
	}
	differs := len(found.Missing) > 0 || len(found.Unknown) > 0
	replacesIntact := differs && o.AllowMissing
	if replacesIntact && logged && cfg.Catalog.Embedded() {
		if err := checkpointBeforeSalvage(ctx, cfg, dir); err != nil {
			return r, err
		}
	}
	if old == catalogBehind && o.Salvage || replacesIntact {
		old = catalogUnusable
	}
	if old == catalogUnusable && cfg.Catalog.Embedded() {
		r.Before = replacedCatalog(dir)
	}
	switch {
	case err != nil:
	case old == catalogUnusable && !cfg.Catalog.Embedded():
		err = fmt.Errorf("%w. If another node has just rebuilt that catalog, run \"herringbone catalog rebuild\" without flags instead", errOccupied)
	case old == catalogIntact || logged && !o.Salvage:
		r.Sound, r.Unknown = old == catalogIntact, found.Unknown
		err = r.catchUp(ctx, cfg, dir)
	default:
		err = r.salvage(ctx, cfg, dir, o)
	}
	if !errors.Is(err, catalog.ErrLogBehind) {
		return r, err
	}
	// The bucket was restored to an earlier state, and the administrator has chosen it.
	replaced := old == catalogMissing || old == catalogUnusable
	switch {
	case replaced:
		err = r.continueFromLog(ctx, cfg, dir)
	case !cfg.Catalog.Embedded(): // The error asks for an empty database.
	case o.Salvage:
		r = Rebuilt{Before: replacedCatalog(dir)}
		err = r.salvage(ctx, cfg, dir, o)
	case logged:
		r = Rebuilt{Before: replacedCatalog(dir)}
		err = r.replaceFromLog(ctx, cfg, dir)
	}
	return r, err
}

// rejectLeftoverRebuild lets a directory leave PostgreSQL only for a catalog that is recovered from the store's files. What a
// migration has left in the directory looks intact, or like an empty store once it has been deleted.
func rejectLeftoverRebuild(ctx context.Context, cfg config.Config, dir string, old catalogCondition, hasSource bool) error {
	mayBeEmpty := cfg.Bucket.Directory() && !hasSource
	if old == catalogIntact || mayBeEmpty {
		return datadir.RejectMigrated(ctx, cfg, dir)
	}
	return nil
}

func hasLog(ctx context.Context, cfg config.Config, dir string) (bool, error) {
	b, err := openBucket(cfg, dir)
	if err != nil {
		return false, err
	}
	logged, err := catalog.HasLog(ctx, b.Stored)
	return logged, errors.Join(err, b.Close())
}

// checkpointBeforeSalvage saves what only the database has, such as metric metadata, because salvage starts from the bucket.
// A catalog that is ahead of a restored bucket, and lacks files there, may not write to its log.
func checkpointBeforeSalvage(ctx context.Context, cfg config.Config, dir string) error {
	err := withDir(ctx, cfg, dir, datadir.Recover, func(d *datadir.Dir) error { return d.Catalog.Checkpoint(ctx) })
	if errors.Is(err, catalog.ErrLogBehind) {
		return nil
	}
	return err
}

func compareWithBucket(ctx context.Context, cfg config.Config, dir string) (found rebuild.Differences, err error) {
	err = withDir(ctx, cfg, dir, datadir.Inspect, func(d *datadir.Dir) (err error) {
		found, err = rebuild.Compare(ctx, d.Catalog, d.Objects.Stored)
		return err
	})
	return found, err
}

// findUnknownFiles sets r.Unknown for a catalog that was just recovered from the log, and protects those files.
func (r *Rebuilt) findUnknownFiles(ctx context.Context, d *datadir.Dir) error {
	found, err := rebuild.Compare(ctx, d.Catalog, d.Objects.Stored)
	if err != nil {
		return err
	}
	r.Unknown = found.Unknown
	return r.keepUnknownFiles(ctx, d)
}

// keepUnknownFiles protects r.Unknown from garbage collection. Only the administrator knows whether the bucket is from a mirror,
// in which case they can be the only copy of their samples.
func (r *Rebuilt) keepUnknownFiles(ctx context.Context, d *datadir.Dir) error {
	if len(r.Unknown) == 0 {
		return nil
	}
	r.Kept = true
	return rebuild.KeepOrphans(ctx, d.Catalog)
}

// replaceFromLog replaces a SQLite catalog that is ahead of its bucket. If the bucket's state cannot be used either, it puts
// the catalog back.
func (r *Rebuilt) replaceFromLog(ctx context.Context, cfg config.Config, dir string) error {
	err := r.catchUp(ctx, cfg, dir)
	if errors.Is(err, catalog.ErrLogBehind) {
		err = r.continueFromLog(ctx, cfg, dir)
	}
	if _, statErr := os.Stat(r.Before); err == nil || statErr != nil {
		return err
	}
	path := filepath.Join(dir, datadir.CatalogName)
	return errors.Join(err, catalog.MoveSQLite(path, ""), catalog.MoveSQLite(r.Before, path))
}

// continueFromLog claims the bucket for a database that has just been recovered from the log, but lacks commits that the
// data directory has seen. The claim starts an epoch, which makes the other nodes accept that too.
func (r *Rebuilt) continueFromLog(ctx context.Context, cfg config.Config, dir string) error {
	return withDir(ctx, cfg, dir, datadir.Inspect, func(d *datadir.Dir) error {
		r.Replayed, r.WentBack, r.Copied = true, true, d.Catalog.Snapshot().Len()
		o := datadir.LogOptions(cfg, dir, d.Objects)
		o.Confirmed = true
		if err := claim(ctx, dir, d, o); err != nil {
			return err
		}
		if err := accept(ctx, cfg, dir, d.Catalog); err != nil {
			return err
		}
		return r.findUnknownFiles(ctx, d)
	})
}

// replacedCatalog returns a new name for a SQLite catalog that a command replaces.
func replacedCatalog(dir string) string {
	return filepath.Join(dir, datadir.CatalogName) + ".before-" + time.Now().UTC().Format("20060102T150405")
}

// catalogCondition describes the existing catalog before a rebuild.
type catalogCondition int

const (
	catalogMissing  catalogCondition = iota // There is none, or it is empty.
	catalogIntact                           // It owns the bucket and is up to date.
	catalogBehind                           // It can catch up with the log.
	catalogUnusable                         // It belongs to another bucket, is corrupt, or is stale and has no log.
)

func inspect(ctx context.Context, cfg config.Config, dir string, logged bool) (is catalogCondition, err error) {
	if cfg.Catalog.Embedded() && datadir.CheckExists(cfg, dir) != nil {
		return catalogMissing, nil
	}
	opened := false
	err = withDir(ctx, cfg, dir, datadir.Inspect, func(d *datadir.Dir) error {
		opened = true
		p, err := d.Catalog.Position(ctx)
		if err != nil || logged && p.Store == "" && p.Version == 0 {
			return err
		}
		if err = d.Owner.Check(ctx); err == nil && logged {
			if err = d.Catalog.CheckLog(ctx, d.Objects.Stored); errors.Is(err, catalog.ErrWrongHistory) {
				is = catalogBehind
				return nil
			}
		} else if err == nil {
			err = d.Owner.CheckNewest(ctx)
		}
		if err == nil {
			err = RejectStale(ctx, d.Catalog, dir)
		}
		switch {
		case err == nil:
			is = catalogIntact
		case !owner.IsOwnershipError(err) && !errors.Is(err, owner.ErrNewerCopy) && !errors.Is(err, catalog.ErrWrongHistory):
			return err
		case p.Version > 0 || p.Store != "":
			is = catalogUnusable
		}
		return nil
	})
	if !opened && cfg.Catalog.Embedded() && errors.Is(err, series.ErrCorrupt) {
		return catalogUnusable, nil
	}
	return is, err
}

// catchUp does what a starting node does. It also records how much of the node's WAL was flushed, which the catalog does
// not know if it was salvaged on another node, or if the WAL had another name.
func (r *Rebuilt) catchUp(ctx context.Context, cfg config.Config, dir string) error {
	if r.Before != "" {
		if err := catalog.MoveSQLite(filepath.Join(dir, datadir.CatalogName), r.Before); err != nil {
			return err
		}
	}
	return withDir(ctx, cfg, dir, datadir.Recover, func(d *datadir.Dir) (err error) {
		r.Replayed, r.Copied = !r.Sound, d.Catalog.Snapshot().Len()
		if r.Advanced, err = rebuild.RecordPrivateWALPosition(ctx, d.Catalog, d.FS, dir, d.Node); err != nil {
			return err
		}
		if r.Sound {
			return errors.Join(r.keepUnknownFiles(ctx, d), recordCatalogKind(cfg, dir))
		}
		if err = accept(ctx, cfg, dir, d.Catalog); err == nil {
			err = RejectStale(ctx, d.Catalog, dir)
		}
		if errors.Is(err, catalog.ErrWrongHistory) {
			return series.Errorf(catalog.ErrWrongHistory, "the catalog was recovered from the log, but this node has made later commits that the log lacks. "+
				"Use the database that has them. To discard them and their samples, run \"herringbone catalog claim --abandon-commits\"")
		}
		if err != nil {
			return err
		}
		return r.findUnknownFiles(ctx, d)
	})
}

// accept records that the WAL in dir belongs with a recovered catalog. A directory that keeps using a shared catalog
// keeps its record, because its WAL may predate a restore.
func accept(ctx context.Context, cfg config.Config, dir string, c *catalog.Catalog) error {
	if cfg.Catalog.Embedded() {
		return errors.Join(guard.Accept(ctx, c, dir), datadir.ResetModeFile(dir, false))
	}
	if _, err := os.Stat(filepath.Join(dir, datadir.ModeFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return errors.Join(guard.Accept(ctx, c, dir), recordCatalogKind(cfg, dir))
}

// recordCatalogKind lets the node start with the catalog that an administrator has chosen, and with no other kind.
func recordCatalogKind(cfg config.Config, dir string) error {
	if cfg.Catalog.Embedded() || !datadir.UsesSharedCatalog(dir) {
		return datadir.ResetModeFile(dir, !cfg.Catalog.Embedded())
	}
	return nil
}

// ClaimOptions are the flags of "catalog claim".
type ClaimOptions struct {
	Abandon      bool // Do not catch up with the log.
	AllowMissing bool // Abandon commits even if files of the catalog are missing.
}

// Claim makes the store continue from the catalog of a stopped node. A catalog that is behind the log first catches up, unless
// o.Abandon is set. It returns the number of files, and whether the catalog was behind.
func Claim(ctx context.Context, cfg config.Config, dir string, o ClaimOptions) (files int, behind bool, err error) {
	if err := datadir.RejectUnmigrated(ctx, cfg, dir); err != nil {
		return 0, false, err
	}
	if err := datadir.RejectMigrated(ctx, cfg, dir); err != nil && !o.Abandon {
		return 0, false, err
	}
	var p catalog.Position
	err = Run(ctx, cfg, dir, datadir.Inspect, func(d *datadir.Dir) (err error) {
		if p, err = d.Catalog.Position(ctx); err != nil {
			return err
		}
		return d.Catalog.CheckLog(ctx, d.Objects.Stored)
	})
	if behind = errors.Is(err, catalog.ErrWrongHistory); err != nil && !behind {
		return 0, false, err
	}
	if (behind || p.Log.Seq > 0) && !o.Abandon { // This also fails for a wrong bucket.
		if err := Run(ctx, cfg, dir, datadir.Recover, func(*datadir.Dir) error { return nil }); err != nil {
			if errors.Is(err, catalog.ErrWrongBucket) || !behind && !errors.Is(err, catalog.ErrWrongHistory) { // There is nothing to abandon.
				return 0, false, err
			}
			return 0, true, fmt.Errorf("%w\nTo keep this catalog without any later commits, add --abandon-commits", err)
		}
	}
	err = Run(ctx, cfg, dir, datadir.Inspect, func(d *datadir.Dir) error {
		files = d.Catalog.Snapshot().Len()
		log := datadir.LogOptions(cfg, dir, d.Objects)
		log.AllowMissing = o.AllowMissing || !o.Abandon // A catalog that has caught up replaces no other state.
		if err := claim(ctx, dir, d, log); err != nil {
			return err
		}
		return recordCatalogKind(cfg, dir)
	})
	return files, behind, err
}

func claim(ctx context.Context, dir string, d *datadir.Dir, o catalog.LogOptions) error {
	return d.Catalog.ClaimLog(ctx, o, func() error { return rebuild.Claim(ctx, d.Catalog, d.FS, dir, d.Node) })
}
