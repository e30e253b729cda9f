package node

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/storage"
	"herringbone/storage/backup"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/cache"
	"herringbone/storage/bucket/objectstore"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/fsys"
	"herringbone/storage/rebuild"
	"herringbone/storage/series"
)

// This file opens the data directory of a node: its objects and its catalog, where
// the configuration says that they are. A running node does so, and the commands that
// work on the data of a stopped one.

// Dir is one data directory, opened.
type Dir struct {
	FS      fsys.FS
	Objects *Objects
	Catalog *catalog.Catalog
	Node    string // What the catalog calls this node.
	Owner   *owner.Owner
	guard   *rebuild.Guard // nil unless a running node uses a shared catalog.
}

// Open opens bucket and catalog under dir, whose lock the caller holds. What
// reads through the bucket beside the store's queries shares d.Background. If the catalog
// is on a server that does not answer, a node that has run here before can go on: see
// catalog.Options.Later.
func Open(ctx context.Context, cfg config.Config, dir string, d Descriptors, reg prometheus.Registerer) (*Dir, error) {
	if cfg.Catalog.Embedded() {
		return open(ctx, cfg, dir, nil, d, reg)
	}
	guard, err := rebuild.OpenGuard(dir)
	if err != nil {
		return nil, err
	}
	return open(ctx, cfg, dir, guard, d, reg)
}

func open(ctx context.Context, cfg config.Config, dir string, guard *rebuild.Guard, d Descriptors, reg prometheus.Registerer) (*Dir, error) {
	if err := backup.CheckFinished(dir); err != nil {
		return nil, err
	}
	b, err := openObjects(cfg, dir, d, reg)
	if err != nil {
		return nil, err
	}
	c, node, err := openCatalog(ctx, cfg, dir, guard, reg)
	if err != nil {
		return nil, errors.Join(err, b.close())
	}
	own := ownerOptions(cfg, dir, b)
	own.Catalog = c
	return &Dir{FS: fsys.OS, Objects: b, Catalog: c, Node: node, Owner: owner.New(own), guard: guard}, nil
}

// ownerOptions are all but the catalog.
func ownerOptions(cfg config.Config, dir string, b *Objects) owner.Options {
	o := owner.Options{Bucket: b.Stored, Place: cfg.Bucket.URL, Alone: cfg.Bucket.Directory()}
	if o.Alone {
		o.Place = filepath.Join(dir, "objects")
	}
	o.Self = absolute(dir)
	if host, err := os.Hostname(); err == nil {
		o.Self = host + ":" + o.Self
	}
	return o
}

// absolute is the whole path of dir for people, or dir if the working directory is gone.
func absolute(dir string) string {
	if abs, err := filepath.Abs(dir); err == nil {
		return abs
	}
	return dir
}

// guardCatalog records the position of a shared catalog in the data directory until ctx ends.
func (n *node) guardCatalog(ctx context.Context) error {
	if n.dir.guard == nil {
		return nil
	}
	return n.dir.guard.Run(ctx, n.dir.Catalog, n.dir.Owner, n.log)
}

// Close closes catalog and bucket.
func (d *Dir) Close() error {
	if d.guard != nil {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = d.guard.Record(ctx, d.Catalog, d.Owner) // For the flush at shutdown. An earlier position only detects less.
	}
	return errors.Join(d.Catalog.Close(), d.Objects.close())
}

// openCatalog opens the configured catalog and returns the node's name in it. The caller
// holds the lock of the data directory dir. guard is nil for commands. With a guard, the database
// may be unavailable if the directory was used with one before: a first start with a wrong address must fail.
func openCatalog(ctx context.Context, cfg config.Config, dir string, guard *rebuild.Guard, reg prometheus.Registerer) (c *catalog.Catalog, node string, err error) {
	o := catalog.DefaultOptions()
	if guard != nil {
		o.Later, o.Verify, o.Commits = checkExists(cfg, dir) == nil, guard.Verify, guard.Commits()
		o.Lost = guard.RecordLoss
	}
	if cfg.Catalog.Embedded() {
		c, err := catalog.OpenSQLite(ctx, filepath.Join(dir, catalogName), o, reg)
		return c, storage.DefaultOptions().Node, err
	}
	if node, err = nodeIdentity(cfg, dir); err != nil {
		return nil, "", err
	}
	url, err := cfg.Catalog.Connection()
	if err != nil {
		return nil, "", err
	}
	c, err = catalog.OpenPostgres(ctx, url, o, reg)
	return c, node, err
}

// CheckCatalog is an error if the URL of the catalog or the file of its password cannot be used.
// It does not connect.
func CheckCatalog(c config.CatalogConfig) error {
	if c.Embedded() {
		return nil
	}
	url, err := c.Connection()
	if err != nil {
		return err
	}
	ended, end := context.WithCancel(context.Background())
	end()
	if _, err := catalog.OpenPostgres(ended, url, catalog.DefaultOptions(), prometheus.NewRegistry()); errors.Is(err, series.ErrInvalid) {
		return fmt.Errorf("catalog.url: %w", err)
	}
	return nil
}

// catalogName is the file of an embedded catalog.
const catalogName = "catalog.db"

// identityName is the file with the random ID of this data directory.
const identityName = "node-id"

// nodeIdentity returns the node's name with the ID of its data directory. The catalog
// records how much of a node's log it holds, and a node of the same name in another
// directory has another log.
func nodeIdentity(cfg config.Config, dir string) (string, error) {
	name, err := cfg.Catalog.Name()
	if err != nil {
		return "", err
	}
	text, err := os.ReadFile(filepath.Join(dir, identityName))
	if err == nil {
		if id := strings.TrimSpace(string(text)); id != "" {
			return name + "-" + id, nil
		}
		return "", fmt.Errorf("the file %s in the data directory is empty", identityName)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("read the node ID: %w", err)
	}
	id := strings.ToLower(rand.Text()[:12])
	if err := fsys.Replace(filepath.Join(dir, identityName), []byte(id+"\n")); err != nil {
		return "", fmt.Errorf("write the node ID: %w", err)
	}
	return name + "-" + id, nil
}

// checkUsed is checkExists for commands that change the catalog of a running node. It also rejects the SQLite catalog
// that a migration to PostgreSQL has left behind.
func checkUsed(cfg config.Config, dir string) error {
	if _, err := os.Stat(filepath.Join(dir, modeFile)); err == nil && cfg.Catalog.Embedded() {
		return errors.New("the data directory was last used with a PostgreSQL catalog: pass the node's configuration with --config.file")
	}
	return checkExists(cfg, dir)
}

// checkExists returns an error unless a node has run on the data directory with the
// configured catalog. A wrong path must not create a directory, nor an empty catalog in one.
func checkExists(cfg config.Config, dir string) error {
	if err := backup.CheckFinished(dir); err != nil {
		return err
	}
	if !cfg.Catalog.Embedded() {
		if _, err := os.Stat(filepath.Join(dir, identityName)); err != nil {
			return fmt.Errorf("the data directory has never been used with the configured catalog: %w", err)
		}
	} else if _, err := os.Stat(filepath.Join(dir, catalogName)); err != nil {
		return fmt.Errorf("no catalog in the data directory: %w", err)
	}
	return nil
}

// IsDataDir reports whether dir is the data directory of a node.
func IsDataDir(dir string) bool {
	exists := func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, name))
		return err == nil
	}
	return exists("LOCK") && (exists(catalogName) || exists(identityName))
}

// unrecoverableChanges returns a function for owner.Owner.Run. Its value grows with each change to the
// catalog that a rebuild cannot infer from the files: deletes, tenants, tokens, rules, the shard layout and shard WAL positions.
func unrecoverableChanges(c *catalog.Catalog) func() int64 {
	access, rules := int64(0), catalog.RuleGroupsVersion{}
	return func() int64 {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second) // Also called during shutdown.
		defer cancel()
		if a, err := c.Access(ctx, access); err == nil {
			access = a.Version
		}
		if _, version, err := c.RuleGroups(ctx, rules); err == nil {
			rules = version
		}
		s := c.Snapshot()
		sum := access + rules.Number + s.TombstonesVersion() + int64(s.Layout().Summary().Segment())
		for shard := range catalog.MostShards {
			sum += int64(s.ShardFlushed(shard))
		}
		return sum
	}
}

// ResumeRetention ends the pause of retention after a rebuild, and reports whether there was one. The
// node may be running.
func ResumeRetention(ctx context.Context, cfg config.Config, dir string) (paused bool, err error) {
	if err := checkUsed(cfg, dir); err != nil {
		return false, err
	}
	c, _, err := openCatalog(ctx, cfg, dir, nil, prometheus.NewRegistry())
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	return rebuild.ResumeRetention(ctx, c)
}

// MoveCatalog copies the catalog of a node that does not run from where one configuration
// has it to where another does. See catalog.Copy.
func MoveCatalog(ctx context.Context, from, to config.Config, dir string, p *catalog.CopyProgress) (rows int64, done bool, err error) {
	if err := checkExists(from, dir); err != nil {
		return 0, false, err
	}
	unlock, err := storage.Lock(dir)
	if err != nil {
		return 0, false, err
	}
	defer func() { err = errors.Join(err, unlock()) }()
	// A damaged catalog is not copied: opening it finds out.
	c, _, err := openCatalog(ctx, from, dir, nil, prometheus.NewRegistry())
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
	if rows, done, err = catalog.Copy(ctx, source, target, p); err != nil {
		return rows, done, err
	}
	return rows, done, resetModeFile(dir, !to.Catalog.Embedded())
}

// RejectStale returns an error if a catalog is marked as stale or has lost commits that the data directory records.
func RejectStale(ctx context.Context, c *catalog.Catalog, dir string) error {
	if stale, err := isStale(ctx, c, dir); !stale || err != nil {
		return err
	}
	return series.Errorf(catalog.ErrWrongHistory, "the catalog is stale: its database has lost commits. %s", owner.Remedies)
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
		return rebuild.ForgetCommits(dir)
	}
	return rebuild.Accept(ctx, c, dir) // The WAL belongs with this catalog, even if that was restored.
}

func openTransfer(ctx context.Context, cfg config.Config, dir string) (*catalog.CopyEnd, error) {
	if cfg.Catalog.Embedded() {
		return catalog.OpenSQLiteCopy(ctx, filepath.Join(dir, catalogName), storage.DefaultOptions().Node)
	}
	node, err := nodeIdentity(cfg, dir)
	if err != nil {
		return nil, err
	}
	url, err := cfg.Catalog.Connection()
	if err != nil {
		return nil, err
	}
	return catalog.OpenPostgresCopy(ctx, url, node)
}

// Objects is where the files of a node are: in its data directory, or in an object
// store with copies on the disk.
type Objects struct {
	bucket.Bucket // For the store: it bounds its descriptors itself.

	Background bucket.Bucket // For compaction and checks.
	Stored     bucket.Bucket // As Background, without copies: what is really there.
	// Remote says that opening an object takes no descriptor.
	Remote bool
	// SQLDir is a directory on the same file system as the files of Path.
	SQLDir string
	// Path returns a local file with the file's bytes. It may soon be renamed or removed.
	Path func(context.Context, *catalog.File) (string, error)
	// Drop removes the local copy, so that the next Path fetches the file again. It returns
	// false if there are no copies.
	Drop  func(*catalog.File) bool
	close func() error
}

// openObjects opens the configured bucket. The caller holds the lock
// of the data directory dir.
func openObjects(cfg config.Config, dir string, d Descriptors, reg prometheus.Registerer) (*Objects, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, fmt.Errorf("open bucket: %w", err)
	}
	if cfg.Bucket.Directory() {
		return openDirectory(dir, d, reg)
	}
	return openRemote(cfg, dir, reg)
}

func openDirectory(dir string, d Descriptors, reg prometheus.Registerer) (*Objects, error) {
	b, err := bucket.Dir(fsys.OS, filepath.Join(dir, "objects"))
	if err != nil {
		return nil, fmt.Errorf("open bucket: %w", err)
	}
	background := bucket.NewLimited(b, d.Background)
	background.Register(reg, "background")
	return &Objects{
		Bucket: b, Background: background, Stored: background, SQLDir: dir,
		Path:  func(_ context.Context, f *catalog.File) (string, error) { return b.Path(f.Name) },
		Drop:  func(*catalog.File) bool { return false },
		close: func() error { return nil },
	}, nil
}

func openRemote(cfg config.Config, dir string, reg prometheus.Registerer) (_ *Objects, err error) {
	store, err := OpenObjectStore(cfg, reg)
	if err != nil {
		return nil, err
	}
	copies, sqlDir := filepath.Join(dir, "cache"), dir
	if cfg.Cache.Dir != "" {
		if copies, err = filepath.Abs(cfg.Cache.Dir); err != nil {
			return nil, fmt.Errorf("open object cache: %w", err)
		}
		sqlDir = copies
	}
	unlock, err := storage.Lock(copies)
	if err != nil {
		return nil, fmt.Errorf("open object cache: %w", err)
	}
	size, err := cacheSize(cfg.Cache, copies)
	if err != nil {
		return nil, errors.Join(err, unlock())
	}
	b, err := cache.Open(store, filepath.Join(copies, "objects"), size, reg)
	if err != nil {
		return nil, errors.Join(err, unlock())
	}
	return &Objects{
		Bucket: b, Background: b, Stored: b.Direct(), Remote: true, SQLDir: sqlDir,
		Path:  func(ctx context.Context, f *catalog.File) (string, error) { return b.File(ctx, f.Name, f.Size) },
		Drop:  func(f *catalog.File) bool { b.Drop(f.Name); return true },
		close: func() error { return errors.Join(b.Close(), unlock()) },
	}, nil
}

// OpenObjectStore opens the configured object store, without local copies.
func OpenObjectStore(cfg config.Config, reg prometheus.Registerer) (*objectstore.Store, error) {
	b := cfg.Bucket
	with, err := b.Store()
	if err != nil {
		return nil, fmt.Errorf("open bucket: %w", err)
	}
	client, err := openClient(with, b.MaxConcurrency)
	if err != nil {
		return nil, fmt.Errorf("open bucket: %w", err)
	}
	o := b.Options()
	o.Renew = func() (objectstore.Client, error) { // The secret may be in a file that changes.
		now, err := b.Store()
		if err != nil || now == with {
			return nil, err
		}
		with = now
		return openClient(now, b.MaxConcurrency)
	}
	store, err := objectstore.New(client, o, reg)
	if err != nil {
		return nil, fmt.Errorf("open bucket: %w", err)
	}
	return store, nil
}

func openClient(o config.StoreOptions, requests int) (objectstore.Client, error) {
	switch o := o.(type) {
	case objectstore.S3Options:
		return objectstore.NewS3(o, requests)
	case objectstore.AzureOptions:
		return objectstore.NewAzure(o, requests)
	case objectstore.GCSOptions:
		return objectstore.NewGCS(o, requests)
	}
	panic(fmt.Sprintf("BUG: no client for %T", o))
}

// cacheSize is the most that copies may take, by default a tenth of the disk.
func cacheSize(c config.CacheConfig, dir string) (int64, error) {
	if c.Size > 0 {
		return int64(c.Size), nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return 0, fmt.Errorf("open object cache: %w", err)
	}
	return tenthOfDisk(dir)
}

func tenthOfDisk(dir string) (int64, error) {
	var disk unix.Statfs_t
	if err := unix.Statfs(dir, &disk); err != nil {
		return 0, fmt.Errorf("read the disk size of %s: %w", dir, err)
	}
	return int64(disk.Blocks) * disk.Bsize / 10, nil
}

// leastLog is the least that the log may take by default.
const leastLog = 1 << 30

// defaultWALLimit returns the default size limit of the WAL in the data directory dir.
func defaultWALLimit(dir string) (int64, error) {
	size, err := tenthOfDisk(dir)
	return max(size, leastLog), err
}

// Offline opens the data directory of a node that does not run, for do.
func Offline(ctx context.Context, cfg config.Config, dir string, do func(*Dir) error) (err error) {
	d, err := DivideDescriptors(0)
	if err != nil {
		return err
	}
	if err := checkExists(cfg, dir); err != nil {
		return err
	}
	unlock, err := storage.Lock(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, unlock()) }()
	c, err := open(ctx, cfg, dir, nil, d, prometheus.NewRegistry())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	return do(c)
}

// Rebuilt is what Rebuild did.
type Rebuilt struct {
	rebuild.Report
	// Sound says that the catalog is there, and the last one of its bucket: it was not rebuilt.
	Sound bool
	// Advanced says that the catalog was sound, but the position of this node's WAL had to be updated.
	Advanced bool
	// Before is the file that an earlier catalog is in now, "" if there was none.
	Before string
	// Mode is the tenant mode that was chosen because the rebuilt catalog had none. It is Off if none was chosen.
	Mode access.Mode
}

// Rebuild makes the catalog of a node that does not run again, from the bucket. A catalog that is
// sound is left alone. See package rebuild.
func Rebuild(ctx context.Context, cfg config.Config, dir string, p *rebuild.Progress) (r Rebuilt, err error) {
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
	d, err := DivideDescriptors(0)
	if err != nil {
		return r, err
	}
	b, err := openObjects(cfg, dir, d, prometheus.NewRegistry())
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, b.close()) }()
	old, err := inspectCatalog(ctx, cfg, dir, b)
	if err != nil || old == catalogIntact || old == catalogAdvanced {
		return Rebuilt{Sound: old == catalogIntact || old == catalogAdvanced, Advanced: old == catalogAdvanced}, err
	}
	if old == catalogUnusable && !cfg.Catalog.Embedded() {
		return r, errOccupied
	}
	node, err := catalogNode(cfg, dir)
	if err != nil {
		return r, err
	}
	made := filepath.Join(dir, catalogName+".new")
	if err := moveCatalogFile(made, ""); err != nil {
		return r, err
	}
	r.Report, err = rebuild.Run(ctx, made, rebuild.Options{
		FS: fsys.OS, Owner: ownerOptions(cfg, dir, b), Dir: dir, Node: node, Templates: cfg.StorageOptions(dir, 0).Templates, Progress: p,
		Shared: !cfg.Catalog.Embedded(),
	})
	if err == nil {
		r.Mode, err = recoverMode(ctx, cfg, dir, made)
	}
	if err == nil {
		err = recoverIceberg(ctx, made, r.Iceberg)
	}
	if err == nil && !cfg.Catalog.Embedded() {
		err = acceptIfEmbedded(ctx, dir, made)
	}
	if err != nil {
		return r, errors.Join(err, moveCatalogFile(made, ""))
	}
	if !cfg.Catalog.Embedded() {
		return r, errors.Join(copyToServer(ctx, cfg, made, node), moveCatalogFile(made, ""))
	}
	name := filepath.Join(dir, catalogName)
	if old == catalogUnusable {
		r.Before = name + ".before-" + time.Now().UTC().Format("20060102T150405")
	}
	return r, errors.Join(moveCatalogFile(name, r.Before), moveCatalogFile(made, name), resetModeFile(dir, false), fsys.OS.SyncDir(dir))
}

// acceptIfEmbedded records that the WAL in dir belongs with the rebuilt catalog at path, if the directory last used SQLite
// and so has no position. A directory that used a shared catalog keeps its position: its WAL may predate a restore.
func acceptIfEmbedded(ctx context.Context, dir, path string) error {
	if _, err := os.Stat(filepath.Join(dir, modeFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	c, err := catalog.OpenSQLite(ctx, path, catalog.DefaultOptions(), nil)
	if err != nil {
		return err
	}
	return errors.Join(rebuild.Accept(ctx, c, dir), c.Close())
}

// catalogCondition describes the existing catalog before a rebuild.
type catalogCondition int

const (
	// catalogMissing means that there is no catalog, or that it is empty.
	catalogMissing catalogCondition = iota
	// catalogIntact means that the catalog owns the bucket and is up to date.
	catalogIntact
	// catalogAdvanced means that the catalog is intact, and has just been updated with this node's WAL position.
	catalogAdvanced
	// catalogUnusable means that the catalog belongs to another bucket, is outdated or is corrupt.
	catalogUnusable
)

// inspectCatalog opens the existing catalog and returns its condition. An intact catalog may have been rebuilt
// on another node, which could not know how much of this node's WAL was flushed; inspectCatalog records that
// position.
func inspectCatalog(ctx context.Context, cfg config.Config, dir string, b *Objects) (is catalogCondition, err error) {
	if cfg.Catalog.Embedded() && checkExists(cfg, dir) != nil {
		return catalogMissing, nil
	}
	c, node, err := openCatalog(ctx, cfg, dir, nil, prometheus.NewRegistry())
	if cfg.Catalog.Embedded() && errors.Is(err, series.ErrCorrupt) {
		return catalogUnusable, nil
	}
	if err != nil {
		return catalogMissing, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if stale, err := isStale(ctx, c, dir); stale || err != nil {
		return catalogUnusable, err
	}
	o := ownerOptions(cfg, dir, b)
	o.Catalog = c
	switch err := owner.New(o).Save(ctx); {
	case err == nil:
		if changed, err := rebuild.RecordPrivateWALPosition(ctx, c, fsys.OS, dir, node); changed || err != nil {
			return catalogAdvanced, err
		}
		return catalogIntact, nil
	case !owner.IsOwnershipError(err) && !errors.Is(err, owner.ErrNewerCopy):
		return catalogMissing, err
	case c.Snapshot().Version() > 0:
		return catalogUnusable, nil
	}
	return catalogMissing, nil
}

// isStale reports whether the node of a data directory has seen a later state of a shared catalog.
func isStale(ctx context.Context, c *catalog.Catalog, dir string) (bool, error) {
	if !c.Shared() {
		return false, nil
	}
	guard, unreadable := rebuild.OpenGuard(dir)
	if unreadable != nil { // The node reports an unreadable record. It must not prevent a rebuild.
		return c.Lacks(ctx, catalog.OwnCommits{})
	}
	return guard.Stale(ctx, c)
}

// moveCatalogFile gives the file of a SQLite database, if there is one, another name, with those
// that SQLite has beside it; or removes it if to is "".
func moveCatalogFile(from, to string) error {
	for _, end := range []string{"-wal", "-shm", ""} {
		var err error
		if to == "" {
			err = os.Remove(from + end)
		} else {
			err = os.Rename(from+end, to+end)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

var errOccupied = series.Errorf(catalog.ErrOccupied, "the database in catalog.url already contains a catalog, which this command does not overwrite: "+
	"stop all nodes and set catalog.url to an empty database on each of them")

// copyToServer copies a catalog from a file to the configured database, which must be empty.
func copyToServer(ctx context.Context, cfg config.Config, path, node string) (err error) {
	url, err := cfg.Catalog.Connection()
	if err != nil {
		return err
	}
	from, err := catalog.OpenSQLiteCopy(ctx, path, node)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, from.Close()) }()
	to, err := catalog.OpenPostgresCopy(ctx, url, node)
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
