package node

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sys/unix"

	"herringbone/adapter/config"
	"herringbone/internal/fsys"
	"herringbone/storage"
	"herringbone/storage/backup"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/cache"
	"herringbone/storage/bucket/objectstore"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/guard"
	"herringbone/storage/manifest"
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
	guard   *guard.Guard // nil for commands.
}

// Access says how a data directory is opened.
type Access int

const (
	// Inspect does not connect the catalog to its log, so the catalog may be behind, and accepts no commits if it has a log.
	Inspect Access = iota
	// Change first catches up with the log.
	Change
	// Recover is Change even if the data directory does not belong to the store yet.
	Recover
	// serve is Change for a running node, which can start during an outage: see catalog.Options.Later.
	serve
)

// Open opens bucket and catalog under dir, whose lock the caller holds. What
// reads through the bucket beside the store's queries shares d.Background.
func Open(ctx context.Context, cfg config.Config, dir string, how Access, d Descriptors, reg prometheus.Registerer, log *slog.Logger) (*Dir, error) {
	if err := backup.CheckFinished(dir); err != nil {
		return nil, err
	}
	if err := checkMigrationState(ctx, cfg, dir, how); err != nil {
		return nil, err
	}
	g, err := guard.Open(dir)
	if err != nil && how == serve && !cfg.Catalog.Embedded() {
		return nil, err
	} else if err != nil { // Only a shared catalog depends on the record, and commands must be able to replace it.
		g = guard.New(dir)
	}
	b, err := OpenObjects(cfg, dir, d, reg)
	if err != nil {
		return nil, err
	}
	opened, own, o := &Dir{FS: fsys.OS, Objects: b}, OwnerOptions(cfg, dir, b), catalog.DefaultOptions()
	if how != Inspect {
		l := LogOptions(cfg, dir, b)
		l.Seen, l.Confirmed, l.MayMove, l.Logger = g.Seen(), how == Recover, how == serve, log
		if how != Recover && hasRemoteHistory(cfg, dir) {
			l.MayCreate = func(ctx context.Context) error { return rejectSecondStore(ctx, l.Bucket, dir) }
		}
		o.Log = &l
	}
	if how == serve {
		opened.guard, o.Verify, o.Commits = g, g.Verify, g.Commits()
		o.Later, o.NeedsDatabase = true, CheckExists(cfg, dir) != nil // A first start with a wrong address must fail.
		o.Log.ReadOnly = !cfg.Catalog.Embedded() && !cfg.Roles.Has(config.Ingest) && !compacts(&cfg)
		// After a start or a database failover, even queries from memory wait for these requests, which the node repeats anyway.
		o.Log.Bucket, own.Bucket = bucket.FailFast(o.Log.Bucket), bucket.FailFast(own.Bucket)
	}
	if opened.Node, err = CatalogNode(cfg, dir); err == nil {
		opened.Catalog, err = OpenCatalog(ctx, cfg, dir, o, reg)
	}
	if errors.Is(err, series.ErrCorrupt) {
		err = fmt.Errorf("%w. To recover the catalog from the bucket, run \"herringbone catalog rebuild\" (with PostgreSQL, first replace the database with an empty one)", err)
	}
	if err != nil {
		return nil, errors.Join(err, b.Close())
	}
	own.Catalog, own.Log = opened.Catalog, log
	opened.Owner = owner.New(own)
	return opened, nil
}

// OwnerOptions are all but the catalog.
func OwnerOptions(cfg config.Config, dir string, b *Objects) owner.Options {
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

// LogOptions describe the configured bucket to the catalog log.
func LogOptions(cfg config.Config, dir string, b *Objects) catalog.LogOptions {
	own := OwnerOptions(cfg, dir, b)
	name, _ := cfg.Catalog.Name() // Without a name, this node's own lease counts as another node's.
	return catalog.LogOptions{Bucket: own.Bucket, Place: own.Place, Self: own.Self, Node: name, Alone: own.Alone, Address: bucketAddress(cfg)}
}

// bucketAddress returns the value for catalog.LogOptions.Address.
func bucketAddress(cfg config.Config) string {
	if cfg.Bucket.Directory() {
		return localAddress
	}
	address := strings.TrimRight(cfg.Bucket.URL, "/")
	if endpoint, err := url.Parse(cfg.Bucket.Endpoint); err == nil && endpoint.Host != "" {
		return address + " at " + endpoint.Host
	}
	if location, err := cfg.Bucket.Location(); err == nil { // It includes the Azure storage account.
		return location
	}
	return address
}

// absolute is the whole path of dir for people, or dir if the working directory is gone.
func absolute(dir string) string {
	if abs, err := filepath.Abs(dir); err == nil {
		return abs
	}
	return dir
}

// guardCatalog records the position of the catalog in the data directory until ctx ends.
func (n *node) guardCatalog(ctx context.Context) error {
	return n.dir.guard.Run(ctx, n.dir.Catalog, n.dir.Owner, n.log)
}

// Close closes catalog and bucket.
func (d *Dir) Close() error {
	if d.guard != nil {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = d.guard.Record(ctx, d.Catalog, d.Owner) // For the flush at shutdown. An earlier position only detects less.
	}
	return errors.Join(d.Catalog.Close(), d.Objects.Close())
}

// OpenCatalog opens the configured catalog.
func OpenCatalog(ctx context.Context, cfg config.Config, dir string, o catalog.Options, reg prometheus.Registerer) (*catalog.Catalog, error) {
	if cfg.Catalog.Embedded() {
		return catalog.OpenSQLite(ctx, filepath.Join(dir, CatalogName), o, reg)
	}
	url, err := cfg.Catalog.Connection()
	if err != nil {
		return nil, err
	}
	return catalog.OpenPostgres(ctx, url, o, reg)
}

// CatalogNode returns the name that the catalog uses for the node of a data directory.
func CatalogNode(cfg config.Config, dir string) (string, error) {
	if cfg.Catalog.Embedded() {
		return storage.DefaultOptions().Node, nil
	}
	return nodeIdentity(cfg, dir)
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

// CatalogName is the file of an embedded catalog.
const CatalogName = "catalog.db"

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

// CheckExists returns an error unless a node has run on the data directory with the
// configured catalog. A wrong path must not create a directory, nor an empty catalog in one.
func CheckExists(cfg config.Config, dir string) error {
	if err := backup.CheckFinished(dir); err != nil {
		return err
	}
	if !cfg.Catalog.Embedded() {
		if _, err := os.Stat(filepath.Join(dir, identityName)); err != nil {
			return fmt.Errorf("the data directory has never been used with the configured catalog: %w", err)
		}
	} else if _, err := os.Stat(filepath.Join(dir, CatalogName)); err != nil {
		return fmt.Errorf("no catalog in the data directory: %w", err)
	}
	return nil
}

// IsDataDir reports whether dir is the data directory of a node.
func IsDataDir(dir string) bool {
	return hasFile(dir, "LOCK") && (hasFile(dir, CatalogName) || hasFile(dir, identityName))
}

// Objects is where the files of a node are: in its data directory, or in an object
// store with copies on the disk.
type Objects struct {
	Bucket     bucket.Bucket // For the store: it bounds its descriptors itself.
	Background bucket.Bucket // For compaction and checks.
	Stored     bucket.Bucket // As Background, without copies: what is really there.
	// Remote says that opening an object takes no descriptor.
	Remote bool
	// SQLDir is a directory on the same file system as the files of Path.
	SQLDir string
	// Path returns a local file with the file's bytes. It may soon be renamed or removed.
	Path func(context.Context, *manifest.File) (string, error)
	// Drop removes the local copy, so that the next Path fetches the file again. It returns
	// false if there are no copies.
	Drop  func(*manifest.File) bool
	Close func() error
	// Cache holds the copies. It is nil if there are none.
	Cache *cache.Bucket
	// store is nil for local files.
	store *objectstore.Store
}

// OpenObjects opens the configured bucket. The caller holds the lock
// of the data directory dir.
func OpenObjects(cfg config.Config, dir string, d Descriptors, reg prometheus.Registerer) (*Objects, error) {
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
		Path:  func(_ context.Context, f *manifest.File) (string, error) { return b.Path(f.Name) },
		Drop:  func(*manifest.File) bool { return false },
		Close: func() error { return nil },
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
		Bucket: b, Background: b, Stored: b.Direct(), Remote: true, SQLDir: sqlDir, Cache: b, store: store,
		Path:  func(ctx context.Context, f *manifest.File) (string, error) { return b.File(ctx, f.Name, f.Size) },
		Drop:  func(f *manifest.File) bool { b.Drop(f.Name); return true },
		Close: func() error { return errors.Join(b.Close(), unlock()) },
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

// openClient is a variable so that a test can run a node on an object store in memory.
var openClient = func(o config.StoreOptions, requests int) (objectstore.Client, error) {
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
