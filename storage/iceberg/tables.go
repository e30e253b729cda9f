package iceberg

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash"
	"log/slog"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/model"

	"herringbone/internal/human"
	"herringbone/storage/block"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Store is the part of storage.Store that tables need.
type Store interface {
	Iceberg(series.Tenant) bool
	IcebergTenants() []series.Tenant
	OpenFile(context.Context, *manifest.File) (_ *block.Reader, release func(), err error)
	OpenAggregates(context.Context, *manifest.File) (_ *block.AggregateReader, release func(), err error)
}

// Catalog is the part of the catalog that Iceberg tables use. It cannot change files.
type Catalog interface {
	Current(ctx context.Context) error
	Unavailable() bool
	Snapshot() *manifest.Snapshot
	Position(ctx context.Context) (p catalog.Position, err error)
	Quarantined(ctx context.Context) ([]catalog.Quarantined, error)

	IcebergTables(ctx context.Context) (map[string]catalog.IcebergTable, error)
	IcebergTable(ctx context.Context, id string) (catalog.IcebergTable, error)
	IcebergTableOf(ctx context.Context, name string) (id string, err error)
	IcebergObjects(ctx context.Context, id string) (notes map[string]string, err error)
	RequestIcebergSnapshot(ctx context.Context, id string) error
	SetIcebergStatus(ctx context.Context, id, status string) error
	StageIcebergObjects(ctx context.Context, id string, notes map[string]string) error
	PublishIcebergSnapshot(ctx context.Context, table catalog.IcebergTable, names []string) error
	DropIcebergTable(ctx context.Context, id string) error
}

// Options configure a Service.
type Options struct {
	Catalog Catalog
	Bucket  bucket.Bucket
	Store   Store
	// Location is the URL of the bucket as engines know it, without a trailing slash.
	Location string
	// SharedLocation says that other stores have the same Location. Paths then start with a directory that identifies the
	// store, which Open removes.
	SharedLocation bool
	// FlushedBefore returns a time before which a tenant has no unflushed samples. It may be nil.
	FlushedBefore func(context.Context, series.Tenant) (time.Time, error)
	// Incarnation distinguishes the tenants that have had the same name.
	Incarnation func(series.Tenant) string
	// Publishes reports whether this node publishes snapshots now. Two nodes may do so for a short time.
	Publishes func(context.Context) bool

	Registerer prometheus.Registerer // May be nil.
	Log        *slog.Logger
}

// Service publishes and loads the tables of all tenants. It is safe for concurrent use.
type Service struct {
	opts    Options
	metrics *metrics
	wake    chan struct{}
	// turn is how long the publisher works on one table before it attends to the others.
	turn time.Duration
}

// New returns a Service. Tables can be loaded only while Run is running on a node that publishes.
func New(o Options) *Service {
	return &Service{opts: o, metrics: newMetrics(o.Registerer), wake: make(chan struct{}, 1), turn: 3 * time.Second}
}

// Namespace is a tenant that has Iceberg enabled.
type Namespace struct {
	Tenant series.Tenant
	ID     string // Differs from the ID of an earlier tenant of the same name.
}

// Tenants returns the tenants that have Iceberg enabled, sorted.
func (s *Service) Tenants() []series.Tenant { return s.opts.Store.IcebergTenants() }

// Namespace returns a tenant's namespace, and whether the tenant has Iceberg enabled.
func (s *Service) Namespace(t series.Tenant) (Namespace, bool) {
	return Namespace{t, string(t) + "/" + s.opts.Incarnation(t)}, s.opts.Store.Iceberg(t)
}

// Table is a tenant's samples, or its downsampled data of one resolution.
type Table struct {
	Namespace
	Name string
	kind manifest.Kind
}

func (t Table) id() string { return t.ID + "/" + t.Name }

// Tables returns the tables of a namespace.
func (s *Service) Tables(ctx context.Context, n Namespace) ([]Table, error) {
	if err := s.opts.Catalog.Current(ctx); err != nil {
		return nil, err
	}
	list := []Table{{n, "samples", manifest.Samples}}
	for _, kind := range s.opts.Catalog.Snapshot().Kinds(n.Tenant) {
		if r := kind.Resolution(); r > 0 {
			list = append(list, Table{n, "samples_" + model.Duration(time.Duration(r)*time.Millisecond).String(), kind})
		}
	}
	slices.SortFunc(list, func(a, b Table) int { return cmp.Compare(a.Name, b.Name) })
	return list, nil
}

// Open opens an object of a namespace's current or held snapshots. For any other name it returns bucket.ErrNotFound.
func (s *Service) Open(ctx context.Context, n Namespace, name string) (bucket.Object, error) {
	if strings.HasPrefix(name, storeMark) {
		_, name, _ = strings.Cut(name, "/")
	}
	if bucket.CheckName(name) != nil {
		return nil, bucket.ErrNotFound
	}
	id, err := s.opts.Catalog.IcebergTableOf(ctx, name)
	if err != nil {
		return nil, err
	}
	if !strings.HasPrefix(id, n.ID+"/") {
		return nil, bucket.ErrNotFound
	}
	return s.opts.Bucket.Open(ctx, name)
}

// contents is what a table consists of at one catalog version.
type contents struct {
	Table
	catalog  *manifest.Snapshot
	files    []*manifest.File
	location string
	// salt is part of every digest. It changes when earlier objects may be missing or contain wrong paths.
	salt        string
	fingerprint string
}

// storeMark starts the directory that Options.SharedLocation adds, and ends the fingerprints of the tables in it. No
// tenant's folder starts with an underscore.
const storeMark = "_store-"

// newContents returns what a table consists of now. row is its current snapshot.
func (s *Service) newContents(t Table, p catalog.Position, row catalog.IcebergTable) *contents {
	at := s.opts.Catalog.Snapshot()
	c := &contents{Table: t, catalog: at, files: at.Files(t.Tenant, t.kind, math.MinInt64, math.MaxInt64), location: s.locationOf(p, row)}
	// A catalog that was claimed may be an old copy, whose objects have been deleted since.
	c.salt = fmt.Sprint(formatVersion, " ", p.Epoch, " ", c.location)
	if c.fingerprint = c.digest(c.files) + fmt.Sprint("-", at.Fields(t.Tenant).Set()); c.location != s.opts.Location {
		c.fingerprint += storeMark
	}
	return c
}

// locationOf returns the URL that a table's paths start with. A table that was published without the store's directory stays
// there, because its UUID follows from the location, and engines reject a table whose UUID has changed.
func (s *Service) locationOf(p catalog.Position, row catalog.IcebergTable) string {
	own := row.Metadata == "" || strings.HasSuffix(row.Fingerprint, storeMark)
	if !s.opts.SharedLocation || !own {
		return s.opts.Location
	}
	return fmt.Sprintf("%s/%s%.8x", s.opts.Location, storeMark, sha256.Sum256(fmt.Append(nil, p.Store, " ", p.Restored)))
}

func (c *contents) url(name string) string { return c.location + "/" + name }

// digest identifies a list of files together with their tombstones. Nodes of all versions must compute the same value.
func (c *contents) digest(files []*manifest.File) string {
	h := c.newHash()
	for _, f := range files {
		fmt.Fprintln(h, "file", f.ID)
		for _, t := range c.catalog.Mask(f) {
			fmt.Fprintln(h, "tombstone", t.ID, t.MinT, t.MaxT)
		}
	}
	return sum(h)
}

func (c *contents) newHash() hash.Hash {
	h := sha256.New()
	fmt.Fprintln(h, c.salt)
	return h
}

func sum(h hash.Hash) string { return hex.EncodeToString(h.Sum(nil)[:16]) }

// checkConverted returns an error that wraps series.ErrNotReady if engines cannot read all files yet.
func (c *contents) checkConverted() error {
	var pending int
	var total, done int64
	for _, f := range c.files {
		total += f.Size
		if c.catalog.IcebergReady(f) {
			done += f.Size
		} else {
			pending++
		}
	}
	if pending == 0 {
		return nil
	}
	return series.Errorf(series.ErrNotReady, "table %s is unavailable until the compactor has converted its files for Iceberg: %d%% done, %s left; try again later",
		c.Name, 100*done/total, human.Count(pending, "file"))
}
