// Package datadir decides which store a data directory belongs to, and opens its bucket and catalog. Both a running node and
// the commands that work on a stopped one use it.
package datadir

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

	"herringbone/adapter/config"
	"herringbone/internal/fsys"
	"herringbone/storage"
	"herringbone/storage/backup"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/guard"
	"herringbone/storage/reserve"
	"herringbone/storage/series"
)

// Dir is one data directory, opened.
type Dir struct {
	FS      fsys.FS
	Objects *Objects
	Catalog *catalog.Catalog
	Node    string // What the catalog calls this node.
	Owner   *owner.Owner
	Reserve *reserve.File // nil for commands, and with an object store, where expiry frees no local space.
	guard   *guard.Guard  // nil for commands.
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
	// Serve is Change for a running node, which can start during an outage: see catalog.Options.Later.
	Serve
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
	if err != nil && how == Serve && !cfg.Catalog.Embedded() {
		return nil, err
	} else if err != nil { // Only a shared catalog depends on the record, and commands must be able to replace it.
		g = guard.New(dir)
	}
	var reserved *reserve.File
	if how == Serve && cfg.Bucket.Directory() {
		tenth, err := TenthOfDisk(dir)
		if err != nil {
			return nil, err
		}
		reserved = reserve.Open(filepath.Join(dir, ReserveName), reserve.SizeFor(10*tenth), log)
	}
	b, err := OpenObjects(cfg, dir, d, reg)
	if err != nil {
		return nil, err
	}
	opened, own, o := &Dir{FS: fsys.OS, Objects: b, Reserve: reserved}, OwnerOptions(cfg, dir, b), catalog.DefaultOptions()
	o.Reserve = reserved
	if how != Inspect {
		l := LogOptions(cfg, dir, b)
		l.Seen, l.Confirmed, l.MayMove, l.Logger = g.Seen(), how == Recover, how == Serve, log
		if how != Recover && hasRemoteHistory(cfg, dir) {
			l.MayCreate = func(ctx context.Context) error { return rejectSecondStore(ctx, l.Bucket, dir) }
		}
		o.Log = &l
	}
	if how == Serve {
		opened.guard, o.Verify, o.Commits = g, g.Verify, g.Commits()
		o.Later, o.NeedsDatabase = true, CheckExists(cfg, dir) != nil // A first start with a wrong address must fail.
		o.Log.ReadOnly = !cfg.WritesBucket()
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
	o.Self = Absolute(dir)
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

// Absolute is the whole path of dir for people, or dir if the working directory is gone.
func Absolute(dir string) string {
	if abs, err := filepath.Abs(dir); err == nil {
		return abs
	}
	return dir
}

// RecordPosition records the position of the catalog in the data directory. It requires Serve.
func (d *Dir) RecordPosition(ctx context.Context) error {
	return d.guard.Record(ctx, d.Catalog, d.Owner)
}

// GuardCatalog keeps that record up to date until ctx ends. It requires Serve.
func (d *Dir) GuardCatalog(ctx context.Context, log *slog.Logger) error {
	return d.guard.Run(ctx, d.Catalog, d.Owner, log)
}

// Close closes catalog and bucket.
func (d *Dir) Close() error {
	if d.guard != nil {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = d.RecordPosition(ctx) // For the flush at shutdown. An earlier position only detects less.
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

// ReserveName is the file that reserves disk space for the catalog.
const ReserveName = "reserved-space"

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

// ForgetIdentity gives a data directory a new ID at its next use of a shared catalog.
func ForgetIdentity(dir string) error { return removeMarker(dir, identityName) }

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
