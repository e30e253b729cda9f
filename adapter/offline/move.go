package offline

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"

	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
	"herringbone/internal/fsys"
	"herringbone/storage"
	"herringbone/storage/backup"
	"herringbone/storage/catalog"
	"herringbone/storage/guard"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

// MoveCatalog copies the catalog of a node that does not run from where one configuration
// has it to where another does. See catalog.Copy.
func MoveCatalog(ctx context.Context, from, to config.Config, dir string, p *catalog.CopyProgress) (rows int64, done bool, err error) {
	if err := datadir.CheckExists(from, dir); err != nil {
		return 0, false, err
	}
	unlock, err := storage.Lock(dir)
	if err != nil {
		return 0, false, err
	}
	defer func() { err = errors.Join(err, unlock()) }()
	// A damaged catalog is not copied: opening it finds out.
	c, err := datadir.OpenCatalog(ctx, from, dir, catalog.DefaultOptions(), nil)
	if err != nil {
		return 0, false, err
	}
	if err := errors.Join(prepareMove(ctx, c, dir), c.Close()); err != nil {
		return 0, false, err
	}
	source, err := openTransfer(ctx, from, dir)
	if err != nil {
		return 0, false, err
	}
	defer func() { err = errors.Join(err, source.Close()) }()
	target, err := openTransfer(ctx, to, dir)
	if err != nil {
		return 0, false, err
	}
	defer func() { err = errors.Join(err, target.Close()) }()
	if from.Catalog.Embedded() {
		target.BeforeFinish = func() error { return datadir.BeginSwitch(dir) }
	}
	if target.UnflushedNode, err = unflushedNode(to, dir); err != nil {
		return 0, false, err
	}
	if rows, done, err = catalog.Copy(ctx, source, target, p); err != nil {
		return rows, done, err
	}
	return rows, done, datadir.ResetModeFile(dir, !to.Catalog.Embedded())
}

// unflushedNode returns the value for catalog.CopyEnd.UnflushedNode.
func unflushedNode(to config.Config, dir string) (string, error) {
	if to.Catalog.Embedded() {
		return "", nil
	}
	empty, err := wal.IsEmpty(fsys.OS, filepath.Join(dir, "wal"))
	if empty || errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return to.Catalog.Name() // An unreadable WAL may have samples too.
}

// FinishSwitch completes a migration that was interrupted after the last transaction of its copy, and reports whether there was one.
// Other nodes may have used the copy since, so it cannot be compared with the source again.
func FinishSwitch(ctx context.Context, to config.Config, dir string) (finished bool, err error) {
	if to.Catalog.Embedded() || !datadir.Switching(dir) {
		return false, nil
	}
	unlock, err := storage.Lock(dir)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, unlock()) }()
	url, err := to.Catalog.Connection()
	if err != nil {
		return false, err
	}
	if found, err := catalog.PostgresHasStore(ctx, url); err != nil || !found {
		return false, err
	}
	source, err := datadir.CatalogPosition(ctx, config.Default(), dir)
	if err != nil {
		return false, err
	}
	copied, err := datadir.CatalogPosition(ctx, to, dir)
	if err != nil || copied.Store != source.Store || copied.Before(source) {
		return false, err
	}
	return true, datadir.ResetModeFile(dir, true)
}

// RenameUnusedCatalog renames the SQLite catalog that a migration to PostgreSQL has left behind, and returns its new name.
// It returns "" if the data directory has been used with SQLite since.
func RenameUnusedCatalog(dir string) (name string, err error) {
	unlock, err := storage.Lock(dir)
	if err != nil {
		return "", err
	}
	if datadir.UsesSharedCatalog(dir) {
		name = replacedCatalog(dir)
		err = catalog.MoveSQLite(filepath.Join(dir, datadir.CatalogName), name)
	}
	return name, errors.Join(err, unlock())
}

// RejectLeftover returns an error for the SQLite catalog of a data directory that has since seen later commits in PostgreSQL.
func RejectLeftover(ctx context.Context, c *catalog.Catalog, dir string) error {
	if c.Shared() || !datadir.UsesSharedCatalog(dir) {
		return nil
	}
	g, err := guard.Open(dir)
	if err != nil {
		return err
	}
	if p, err := c.Position(ctx); err != nil || !p.Before(g.Seen()) {
		return err
	}
	return errors.New("the store was not moved: catalog.db is left over from a migration to PostgreSQL. Pass the node's current configuration with --from")
}

// prepareMove updates a catalog and its data directory for a copy, which renames the node's WAL.
func prepareMove(ctx context.Context, c *catalog.Catalog, dir string) error {
	if err := RejectStale(ctx, c, dir); err != nil {
		return err
	}
	// The backup must not continue to use what it uploaded under the old name.
	if err := backup.EndTimeline(ctx, c); err != nil {
		return err
	}
	if c.Shared() {
		return guard.ForgetCommits(dir)
	}
	return guard.Accept(ctx, c, dir) // The WAL belongs with this catalog, even if that was restored.
}

func openTransfer(ctx context.Context, cfg config.Config, dir string) (*catalog.CopyEnd, error) {
	if cfg.Catalog.Embedded() {
		return catalog.OpenSQLiteCopy(ctx, filepath.Join(dir, datadir.CatalogName), storage.DefaultOptions().Node)
	}
	name, err := datadir.CatalogNode(cfg, dir)
	if err != nil {
		return nil, err
	}
	url, err := cfg.Catalog.Connection()
	if err != nil {
		return nil, err
	}
	return catalog.OpenPostgresCopy(ctx, url, name)
}

var errOccupied = series.Errorf(catalog.ErrOccupied, "the database in catalog.url already contains a catalog, which this command does not overwrite: "+
	"stop all nodes and set catalog.url to an empty database on each of them")

// copyToServer copies a catalog from a file to the configured database, which must be empty, and renames one WAL.
func copyToServer(ctx context.Context, cfg config.Config, path, oldName, name string) (err error) {
	url, err := cfg.Catalog.Connection()
	if err != nil {
		return err
	}
	from, err := catalog.OpenSQLiteCopy(ctx, path, oldName)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, from.Close()) }()
	to, err := catalog.OpenPostgresCopy(ctx, url, name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	_, _, err = catalog.Copy(ctx, from, to, &catalog.CopyProgress{})
	if errors.Is(err, catalog.ErrOccupied) {
		return errOccupied
	}
	return err
}
