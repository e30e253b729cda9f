package datadir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/adapter/config"
	"herringbone/internal/fsys"
	"herringbone/storage"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/cache"
	"herringbone/storage/bucket/objectstore"
	"herringbone/storage/manifest"
)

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
	// Store is nil for local files.
	Store *objectstore.Store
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
		Bucket: b, Background: b, Stored: b.Direct(), Remote: true, SQLDir: sqlDir, Cache: b, Store: store,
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
	client, err := OpenClient(with, b.MaxConcurrency)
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
		return OpenClient(now, b.MaxConcurrency)
	}
	store, err := objectstore.New(client, o, reg)
	if err != nil {
		return nil, fmt.Errorf("open bucket: %w", err)
	}
	return store, nil
}

// OpenExternalBucket opens an object store other than the node's bucket. Uploads are buffered in a new directory
// under scratch, or under the system's temporary directory if scratch is "". Reading needs no directory.
func OpenExternalBucket(with config.BucketConfig, scratch string) (bucket.Bucket, func() error, error) {
	store, err := OpenObjectStore(config.Config{Bucket: with}, prometheus.NewRegistry()) // The node's metrics are about its own bucket.
	if err != nil {
		return nil, nil, err
	}
	b, closeBucket := cache.Uncached(store, cmp.Or(scratch, os.TempDir()))
	return b, closeBucket, nil
}

// OpenClient is a variable so that a test can run a node on an object store in memory.
var OpenClient = func(o config.StoreOptions, requests int) (objectstore.Client, error) {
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
	return TenthOfDisk(dir)
}

// TenthOfDisk returns a tenth of the size of the file system that holds dir.
func TenthOfDisk(dir string) (int64, error) {
	_, size, err := fsys.Space(dir)
	if err != nil {
		return 0, fmt.Errorf("read the disk size of %s: %w", dir, err)
	}
	return size / 10, nil
}
