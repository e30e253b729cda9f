package gc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/compactor/merge"
	"herringbone/compactor/plan"
	"herringbone/internal/human"
	"herringbone/internal/instrument"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file deletes objects from the bucket: of files that were removed from
// the catalog longer ago than any query lasts, and, much later, those that the
// catalog never knew.
//
// Nothing is deleted from a listing alone: a listing makes orphan candidates, which
// the catalog records and no commit can add any more. Each step refuses to take away
// too large a share at once.

// CollectorOptions steer how objects of removed files are deleted.
type CollectorOptions struct {
	Interval time.Duration
	Grace    time.Duration // Between a removal and the deletion; longer than any query.
	// IcebergHold is how long an Iceberg snapshot stays readable after the table has changed. If it is longer than
	// Grace, it applies to all Iceberg-compatible files, so that disabling Iceberg does not break running jobs.
	IcebergHold time.Duration
	// MaxShare, 0 … 1: nothing is deleted if it would be more than this share of all
	// bytes and more than MinFiles files, files that others took the place of not
	// counted. That stays so, however much is written since, until MaxShare is at least
	// the share that was refused.
	MaxShare float64
	MinFiles int // Less than a compacted store has: a few files a bucket and month.
}

// OrphanOptions steer the search for objects that the catalog does not know.
type OrphanOptions struct {
	Interval time.Duration // Between listings; 0: none.
	// Age is how old an object must be to be a candidate, and how long it must have
	// been one to be deleted.
	Age time.Duration
}

// Collector deletes objects that nobody needs any more. Its methods may be called
// from any goroutine.
type Collector struct {
	// MayDelete is asked before objects are deleted. It reports whether the catalog is current, and is the only one that
	// uses the bucket. It can be changed before the first use.
	MayDelete func(context.Context) (bool, error)

	catalog Catalog
	bucket  bucket.Bucket
	stored  bucket.Bucket // See Options.Stored.
	objects CollectorOptions
	orphans OrphanOptions
	refused func(step string) // Counts a refusal.
	metrics *collectMetrics

	postdated sightings

	lastErasure func(series.Tenant) string // See Options.LastErasure.
}

// Options configure a Collector.
type Options struct {
	Catalog    Catalog
	Bucket     bucket.Bucket
	Stored     bucket.Bucket         // Bucket without its cache, to check that live files exist.
	Registerer prometheus.Registerer // It may be nil.

	Collect CollectorOptions
	Orphans OrphanOptions

	// Refused is called when a step, "collect" or "orphans", refuses to delete too much at once.
	Refused func(step string)
	// LastErasure returns the ID of the delete request with which a tenant of that name was last erased, or "". It may be nil.
	LastErasure func(series.Tenant) string
	// MayDelete sets Collector.MayDelete, normally to catalog.Catalog.ConfirmLog. nil is for tests and simulations, whose
	// catalog has no log and no copies.
	MayDelete func(context.Context) (bool, error)
}

// DefaultOptions returns the default values of Collect and Orphans.
func DefaultOptions() Options {
	return Options{
		Collect: CollectorOptions{Interval: 10 * time.Minute, Grace: time.Hour, IcebergHold: 6 * time.Hour, MaxShare: 0.5, MinFiles: 10},
		Orphans: OrphanOptions{Interval: 24 * time.Hour, Age: 48 * time.Hour},
	}
}

// New returns a Collector. It starts nothing.
func New(o Options) *Collector {
	if o.MayDelete == nil {
		o.MayDelete = func(context.Context) (bool, error) { return true, nil }
	}
	return &Collector{
		MayDelete: o.MayDelete, catalog: o.Catalog, bucket: o.Bucket, stored: o.Stored, objects: o.Collect, orphans: o.Orphans,
		refused: o.Refused, metrics: newCollectMetrics(o.Registerer), lastErasure: o.LastErasure,
	}
}

type collectMetrics struct {
	collectedFiles, collectedBytes prometheus.Counter
	orphansDeleted                 prometheus.Counter
	orphanCandidates               prometheus.Gauge
}

func newCollectMetrics(reg prometheus.Registerer) *collectMetrics {
	f := instrument.New(reg, "herringbone_compactor_")
	return &collectMetrics{
		collectedFiles:   f.Counter("collected_files_total", "Total number of files deleted from storage by garbage collection."),
		collectedBytes:   f.Counter("collected_bytes_total", "Total bytes deleted from storage by garbage collection."),
		orphansDeleted:   f.Counter("orphans_deleted_total", "Total number of orphaned objects deleted. An orphaned object is one that the catalog does not reference."),
		orphanCandidates: f.Gauge("orphan_suspects", "Number of objects that the catalog did not reference at the last orphan scan."),
	}
}

// collectMost bounds what Collect reads from the catalog at once.
const collectMost = 20000

// collectBatch is how many objects are deleted before their rows go.
const collectBatch = 200

// Collect deletes the objects of files that were removed longer than the grace
// period before now, and forgets the files. It goes by the catalog alone: objects
// first, rows second, so that a crash between them leaves rows by which the next
// run finds that it has nothing left to delete.
//
// If that is suspiciously much at once it deletes only what others took the place of: the
// error wraps plan.ErrRefused and names the setting.
func (c *Collector) Collect(ctx context.Context, now time.Time) error {
	if err := c.catalog.Refresh(ctx); err != nil {
		return fmt.Errorf("garbage collection: %w", err)
	}
	files, objects, err := c.duePostdated(ctx, now)
	if err != nil {
		return fmt.Errorf("garbage collection: %w", err)
	}
	held := now.Add(-c.objects.IcebergHold)
	err = c.collectFiles(ctx, now.Add(-c.objects.Grace), held, files)
	if failed := c.collectIceberg(ctx, held, objects); failed != nil {
		return errors.Join(err, fmt.Errorf("garbage collection of Iceberg snapshots: %w", failed))
	}
	return err
}

// collectFiles deletes the files that catalog.Collectable returns, and some postdated ones.
func (c *Collector) collectFiles(ctx context.Context, before, held time.Time, postdated []catalog.DeletedFile) error {
	due, err := c.catalog.Collectable(ctx, before, held, collectMost)
	if err != nil {
		return fmt.Errorf("garbage collection: %w", err)
	}
	due = append(due, postdated[:min(len(postdated), collectMost-len(due))]...)
	more := len(due) == collectMost
	due, refused := c.check(ctx, due)
	if len(due) == 0 {
		return refused
	}
	if may, err := c.MayDelete(ctx); err != nil || !may {
		return errors.Join(refused, err)
	}
	due, kept := withoutLastCopies(ctx, c, due, func(f catalog.DeletedFile) area { return areaOfFile(&f.File) })
	if kept != nil {
		refused = errors.Join(refused, fmt.Errorf("garbage collection: %w", kept))
	}
	for len(due) > 0 {
		n := min(len(due), collectBatch)
		if err := c.collect(ctx, due[:n]); err != nil {
			return errors.Join(refused, fmt.Errorf("garbage collection: %w", err))
		}
		due = due[n:]
	}
	if more && refused == nil {
		return c.collectFiles(ctx, before, held, nil)
	}
	return refused
}

// collect deletes some objects and forgets the files of those that it could delete.
func (c *Collector) collect(ctx context.Context, due []catalog.DeletedFile) error {
	names := make([]string, len(due))
	for i := range due {
		names[i] = due[i].Name
	}
	deleted, err := bucket.DeleteAll(ctx, c.bucket, names)
	var ids []string
	for i := range due {
		if deleted[i] {
			ids = append(ids, due[i].ID)
			c.metrics.collectedFiles.Inc()
			c.metrics.collectedBytes.Add(float64(due[i].Size))
		}
	}
	if len(ids) == 0 {
		return err
	}
	return errors.Join(err, c.catalog.Purge(ctx, ids))
}

// check returns what of due may be deleted. It is an error if that would be too large a share
// of all bytes. Files that others took the place of do not count, and may be deleted in any
// case: of them, compaction alone makes any share. The same applies to the files of deleted tenants,
// and to those that retention or a job removed, even if the outputs have expired since: that decision has had its own check.
func (c *Collector) check(ctx context.Context, due []catalog.DeletedFile) ([]catalog.DeletedFile, error) {
	if len(due) == 0 {
		return nil, nil
	}
	s := c.catalog.Snapshot()
	erased, err := c.erasures(ctx, due)
	if err != nil {
		return nil, fmt.Errorf("garbage collection: %w", err)
	}
	intended := map[int64]bool{} // By the version of the commit.
	for _, token := range []string{merge.CompactToken, merge.SupersedeToken, plan.ExpireToken} {
		versions, err := c.catalog.RemovedBy(ctx, token, due)
		if err != nil {
			return nil, fmt.Errorf("garbage collection: %w", err)
		}
		maps.Copy(intended, versions)
	}
	var taken []catalog.DeletedFile
	bytes, looked := int64(0), int64(0)
	for i := range due {
		f := &due[i].File
		looked += f.Size
		if f.Seq < erased[f.Tenant] || intended[due[i].Version] || replaced(s, f) {
			taken = append(taken, due[i])
		} else {
			bytes += f.Size
		}
	}
	if len(taken) == len(due) {
		return due, nil
	}
	t, err := c.catalog.Totals(ctx)
	if err != nil {
		return nil, fmt.Errorf("garbage collection: %w", err)
	}
	if len(due) == collectMost { // There are more; take them for like these.
		bytes = int64(float64(bytes) / float64(looked) * float64(t.RemovedBytes))
	}
	if err := c.guard(ctx, "collect", len(due)-len(taken), float64(bytes)/float64(t.LiveBytes+t.RemovedBytes), "removed from the catalog without replacement"); err != nil {
		return taken, fmt.Errorf("garbage collection: %w", err)
	}
	return due, nil
}

// erasures returns, for the tenants of the files, the sequence number below which files belong to a deleted tenant.
func (c *Collector) erasures(ctx context.Context, files []catalog.DeletedFile) (map[series.Tenant]int64, error) {
	below := map[series.Tenant]int64{}
	for i := range files {
		t := files[i].Tenant
		if _, seen := below[t]; seen || c.lastErasure == nil || c.lastErasure(t) == "" {
			continue
		}
		request, err := c.catalog.Receipt(ctx, c.lastErasure(t))
		if err != nil && !errors.Is(err, catalog.ErrUnknown) {
			return nil, err
		}
		below[t] = request.Seq
	}
	return below, nil
}

// replaced reports whether a live file of the same partition, on the same days,
// was written at least as late: what compaction leaves. Downsampling may since have replaced that file.
func replaced(s *manifest.Snapshot, f *manifest.File) bool {
	for _, g := range s.Files(f.Tenant, f.Kind, f.MinT, f.MaxT) {
		if g.Partition == f.Partition && g.Seq >= f.Seq && g.Day <= f.Day && g.Day+int64(g.Days) >= f.Day+int64(f.Days) {
			return true
		}
	}
	return f.Kind == manifest.Samples && slices.ContainsFunc(s.Kinds(f.Tenant), func(kind manifest.Kind) bool {
		return slices.ContainsFunc(s.Files(f.Tenant, kind, f.MinT, f.MaxT), func(g *manifest.File) bool {
			return g.SamplesDropped && g.Partition == f.Partition && g.Seq >= f.Seq
		})
	})
}

// orphanBatch bounds the names that the catalog is asked about at once, and
// orphanMost the objects that one run deletes.
const (
	orphanBatch = 500
	orphanMost  = 10000
)

// CollectOrphans deletes objects that no row of the catalog names: of flushes and
// jobs that died before their commit. A listing makes only candidates, of objects
// that are older than Orphans.Age and have names that ObjectName makes; what is deleted are candidates as old as that
// which the catalog still does not know. A commit that adds a candidate fails, so
// that none is deleted under a file that is about to live.
func (c *Collector) CollectOrphans(ctx context.Context, now time.Time) error {
	before := now.Add(-c.orphans.Age)
	if err := c.deleteOrphans(ctx, before); err != nil {
		return fmt.Errorf("delete orphaned objects: %w", err)
	}
	if err := c.findOrphans(ctx, before); err != nil {
		return fmt.Errorf("scan for orphaned objects: %w", err)
	}
	return nil
}

// findOrphans tells the catalog of old objects that it may not know.
func (c *Collector) findOrphans(ctx context.Context, before time.Time) error {
	live := map[string]struct{}{} // Spares the catalog most of the questions.
	for f := range c.catalog.Snapshot().All() {
		live[f.Name] = struct{}{}
	}
	var names []string
	found := 0
	ask := func() error {
		var files, iceberg []string
		for _, name := range names {
			if series.IsIcebergName(name) {
				iceberg = append(iceberg, name)
			} else {
				files = append(files, name)
			}
		}
		names = names[:0]
		if len(iceberg) > 0 { // Collect deletes those that belong to no snapshot.
			if err := c.catalog.AdoptIcebergObjects(ctx, iceberg); err != nil {
				return err
			}
		}
		n, err := c.catalog.AddOrphanCandidates(ctx, files)
		found += n
		return err
	}
	err := c.bucket.List(ctx, "", func(o bucket.Info) error {
		if _, ok := live[o.Name]; ok || !series.IsObjectName(o.Name) && !series.IsIcebergName(o.Name) || !o.Modified.Before(before) {
			return nil
		}
		if names = append(names, o.Name); len(names) < orphanBatch {
			return nil
		}
		return ask()
	})
	if err == nil && len(names) > 0 {
		err = ask()
	}
	if err == nil {
		c.metrics.orphanCandidates.Set(float64(found))
	}
	return err
}

// deleteOrphans deletes what was a candidate before a time and still is unknown.
func (c *Collector) deleteOrphans(ctx context.Context, before time.Time) error {
	list, err := c.catalog.OrphanCandidates(ctx, before, orphanMost)
	if err != nil {
		return err
	}
	if len(list) == 0 {
		return nil
	}
	if may, err := c.MayDelete(ctx); err != nil || !may {
		return err
	}
	t, err := c.catalog.Totals(ctx)
	if err != nil {
		return err
	}
	// If it does not know many, it is more likely that the catalog is the wrong one.
	share := float64(len(list)) / float64(int64(len(list))+t.LiveFiles+t.RemovedFiles)
	if err := c.guard(ctx, "orphans", len(list), share, "not referenced by the catalog"); err != nil {
		if errors.Is(err, plan.ErrRefused) {
			err = fmt.Errorf(`%w. If "herringbone catalog rebuild" has kept these files and you do not need them, run "herringbone catalog resume-collection" first`, err)
		}
		return err
	}
	list, kept := withoutLastCopies(ctx, c, list, func(o catalog.OrphanCandidate) area { return areaOfObject(o.Name) })
	errs := []error{kept}
	for _, o := range list {
		if err := c.deleteOrphan(ctx, o.Name); err != nil {
			errs = append(errs, err)
		}
		if series.Exhausted(errors.Join(errs...)) || ctx.Err() != nil {
			break // The next would fail alike.
		}
	}
	return errors.Join(errs...)
}

func (c *Collector) deleteOrphan(ctx context.Context, name string) error {
	names := []string{name}
	n, err := c.catalog.AddOrphanCandidates(ctx, names)
	if err != nil {
		return err
	}
	if n > 0 && series.IsObjectName(name) { // Others may be candidates of an earlier version.
		if err := c.bucket.Delete(ctx, name); err != nil {
			return err
		}
		c.metrics.orphansDeleted.Inc()
	}
	return c.catalog.ForgetOrphanCandidates(ctx, names)
}

// guard is an error if a step is about to delete too large a share of all, in count files, or
// if it has refused to before and nobody has allowed it: that other files are written since
// does not make it right.
func (c *Collector) guard(ctx context.Context, step string, count int, share float64, what string) error {
	if count > c.objects.MinFiles && share > c.objects.MaxShare {
		share = math.Ceil(share*100) / 100 // As the error tells it, so that it can be set.
	} else {
		share = 0
	}
	note, err := c.catalog.UpdateBucketProperty(ctx, owner.BlockedDeletionProperty(step), func(old string) string {
		refused, _ := strconv.ParseFloat(old, 64)
		if refused = max(refused, share); refused <= c.objects.MaxShare {
			return ""
		}
		return strconv.FormatFloat(refused, 'f', -1, 64)
	})
	if err != nil || note == "" {
		return err
	}
	c.refused(step)
	return series.Errorf(plan.ErrRefused, "refusing to delete %s %s: this requires collection.max_share to be at least %s, but it is %v. Check that this is the right catalog; if the deletion is intended, raise the setting until it completes",
		human.Count(count, "file"), what, note, c.objects.MaxShare)
}
