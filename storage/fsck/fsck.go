// Package fsck compares what a stopped node has on disk with its catalog: every
// object with its row, its checksum and its contents, files of a level with each
// other, the WAL with its position, and the bucket's listing with what is named.
//
// It changes nothing, but for recording orphan candidates if it is asked to.
package fsck

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/fsys"
	"herringbone/internal/human"
	"herringbone/storage/aggregate"
	"herringbone/storage/block"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/read"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

// CheckedCatalog is the part of the catalog that a check uses.
type CheckedCatalog interface {
	Check(ctx context.Context) ([]catalog.Finding, error)
	Snapshot() *manifest.Snapshot
	WALPosition(ctx context.Context, node string) (segment uint64, err error)
	Quarantined(ctx context.Context) ([]catalog.Quarantined, error)
	Deleted(ctx context.Context, t time.Time, limit int) ([]catalog.DeletedFile, error)
	OrphanCandidates(ctx context.Context, before time.Time, limit int) ([]catalog.OrphanCandidate, error)
	AddOrphanCandidates(ctx context.Context, names []string) (int, error)
}

// Run compares catalog, objects and WAL of a store that is not running, and
// calls report with each finding. It changes nothing, but for orphan candidates if it is
// asked to record them. The error is for what kept it from looking.
func Run(ctx context.Context, fs fsys.FS, b bucket.Bucket, c CheckedCatalog, dir string, o Options, report func(Finding)) error {
	f := checker{fs: fs, bucket: b, catalog: c, dir: dir, opts: o, report: report, named: map[string]bool{}, damaged: map[string]bool{}}
	for _, step := range []func(context.Context) error{f.checkCatalog, f.checkQuarantine, f.checkFiles, f.checkOverlaps, f.checkWAL, f.checkOrphans} {
		if err := step(ctx); err != nil {
			return fmt.Errorf("fsck: %w", err)
		}
	}
	return nil
}

// checkCatalog includes that files above level 0 of one partition are disjoint.
func (f *checker) checkCatalog(ctx context.Context) error {
	findings, err := f.catalog.Check(ctx)
	for _, c := range findings {
		f.found(Catalog, "%s", c.What)
	}
	return err
}

func (f *checker) checkQuarantine(ctx context.Context) error {
	list, err := f.catalog.Quarantined(ctx)
	if err != nil {
		return err
	}
	for _, q := range list {
		f.found(Quarantine, "file %s was found corrupt at %s: %s", q.Name, when(q.At), q.What)
	}
	return nil
}

// checkWAL reads every segment without changing it, also of the logs that the node has as one
// of a cluster.
func (f *checker) checkWAL(ctx context.Context) error {
	done, err := f.catalog.WALPosition(ctx, f.opts.Node)
	if err != nil {
		return fmt.Errorf("read WAL position: %w", err)
	}
	if err := f.checkLog(ctx, "wal", done); err != nil && !errors.Is(err, os.ErrNotExist) { // Cluster nodes have none.
		return err
	}
	for shard := range manifest.MostShards {
		if err := f.checkLog(ctx, manifest.ShardDir(shard), f.catalog.Snapshot().ShardFlushed(shard)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}

// checkLog reads the segments of a log behind those that files hold. A torn end of the newest
// is what a crash leaves behind and no finding.
func (f *checker) checkLog(ctx context.Context, name string, done uint64) error {
	dir := filepath.Join(f.dir, name)
	segments, err := wal.List(f.fs, dir)
	if err != nil {
		return fmt.Errorf("list WAL segments: %w", err)
	}
	for i, seq := range segments {
		if seq <= done {
			continue // Committed; the next start removes it.
		}
		report, err := wal.Verify(f.fs, dir, seq, i >= len(segments)-2, func([]byte) error { return nil })
		if err != nil {
			if err := f.fault(ctx, WAL, fmt.Errorf("segment %d cannot be read: %w", seq, err)); err != nil {
				return err
			}
		}
		for _, d := range report.Damaged {
			f.found(WAL, "segment %s is corrupt at offset %d (%s): %s", d.Segment, d.Offset, human.Bytes(d.Length), d.Cause)
		}
	}
	return nil
}

// Finding is one thing that Run found wrong.
type Finding struct {
	Kind FindingKind
	What string // Names the file, segment or row and tells what is wrong with it.
}

// FindingKind groups findings.
type FindingKind string

// The kinds of finding.
const (
	Catalog FindingKind = "catalog"
	Missing FindingKind = "missing"
	Damaged FindingKind = "damaged"
	WAL     FindingKind = "wal"
	Orphan  FindingKind = "orphan"
	// Quarantine is a file that was found damaged earlier: compaction leaves it
	// alone until it is acquitted.
	Quarantine FindingKind = "quarantine"
)

// Options choose what is checked.
type Options struct {
	Node string // Whose WAL position holds for the directory.
	// Orphans also lists the bucket and reports objects that no catalog row names,
	// of a live file or of a removed one: harmless garbage of flushes and
	// compactions that were cut off.
	Orphans bool
	// RecordOrphans, with Orphans, records the orphans in the catalog: a node that runs
	// removes them when they have been orphans for long enough.
	RecordOrphans bool
	// Read, if not nil, is called with the number of bytes of each file that was read.
	Read func(bytes int64)
}

type checker struct {
	fs      fsys.FS
	bucket  bucket.Bucket
	catalog CheckedCatalog
	dir     string
	opts    Options
	report  func(Finding)
	named   map[string]bool // Objects of live files.
	damaged map[string]bool // IDs of live files that are missing or damaged.
}

func (f *checker) found(kind FindingKind, format string, args ...any) {
	f.report(Finding{Kind: kind, What: fmt.Sprintf(format, args...)})
}

func when(millis int64) string { return time.UnixMilli(millis).UTC().Format(time.RFC3339) }

func (f *checker) checkFiles(ctx context.Context) error {
	for file := range f.catalog.Snapshot().All() {
		f.named[file.Name] = true
		kind, err := f.checkFile(ctx, file)
		if f.opts.Read != nil {
			f.opts.Read(file.Size)
		}
		if err != nil {
			f.damaged[file.ID] = true
			if err := f.fault(ctx, kind, err); err != nil {
				return err
			}
		}
	}
	return nil
}

// fault reports what is wrong with a file. It returns errors that say nothing of the file: the
// check is to end, or nothing can be read for now.
func (f *checker) fault(ctx context.Context, kind FindingKind, err error) error {
	if ctx.Err() != nil || errors.Is(err, series.ErrOverload) || series.Exhausted(err) {
		return err
	}
	f.found(kind, "%v", err)
	return nil
}

// checkFile returns what is wrong with a file, if something is.
func (f *checker) checkFile(ctx context.Context, file *manifest.File) (FindingKind, error) {
	o, err := f.bucket.Open(ctx, file.Name)
	if errors.Is(err, bucket.ErrNotFound) {
		return Missing, fmt.Errorf("file %s is listed in the catalog but missing from the bucket", file.Name)
	}
	if err != nil {
		return Damaged, fmt.Errorf("file %s cannot be opened: %w", file.Name, err)
	}
	defer o.Close()
	if o.Size() != file.Size {
		return Damaged, fmt.Errorf("file %s is %d bytes, but the catalog records %d", file.Name, o.Size(), file.Size)
	}
	sum := sha256.New()
	if _, err := io.Copy(sum, io.NewSectionReader(o, 0, file.Size)); err != nil {
		return Damaged, fmt.Errorf("file %s cannot be read: %w", file.Name, err)
	}
	if [32]byte(sum.Sum(nil)) != file.SHA256 {
		return Damaged, fmt.Errorf("file %s does not match the checksum in the catalog", file.Name)
	}
	if err := checkContents(ctx, o, file); err != nil {
		return Damaged, fmt.Errorf("file %s: %w", file.Name, err)
	}
	return "", nil
}

func checkExemplars(ctx context.Context, o bucket.Object, file *manifest.File) error {
	x, err := block.OpenExemplars(ctx, o, file.Size, file.Name, file.Size-file.Tail, file.TailCRC, nil)
	if err != nil {
		return err
	}
	has, err := x.Count(ctx)
	if err == nil && has.Rows != file.Rows {
		return fmt.Errorf("file has %d exemplars, but the catalog records %d", has.Rows, file.Rows)
	}
	return err
}

// checkContents reads a file whole and compares it with its catalog row.
func checkContents(ctx context.Context, o bucket.Object, file *manifest.File) error {
	if file.Kind == manifest.Exemplars {
		return checkExemplars(ctx, o, file)
	}
	opened, err := read.OpenObject(o, file)
	if err != nil {
		return err
	}
	if err := opened.Verify(ctx); err != nil {
		return err
	}
	var c contents
	if opened.Aggregates != nil {
		err = opened.Aggregates.Each(ctx, c.addBuckets)
	} else {
		err = opened.Reader.Each(ctx, c.addSamples)
	}
	if err != nil {
		return err
	}
	if c.rows != file.Rows || c.series != file.Series {
		return fmt.Errorf("found %s and %d series, but the catalog records %d and %d", human.Count(c.rows, "row"), c.series, file.Rows, file.Series)
	}
	return nil
}

// contents is what there is in a file.
type contents struct{ rows, series int64 }

func (c *contents) addSamples(ls promlabels.Labels, samples *series.Samples) error {
	return c.add(ls, samples.Times)
}

func (c *contents) addBuckets(ls promlabels.Labels, buckets *aggregate.Buckets) error {
	return c.add(ls, buckets.Ends)
}

func (c *contents) add(ls promlabels.Labels, times []int64) error {
	if !slices.IsSorted(times) {
		return fmt.Errorf("samples of series %s are not in time order", ls)
	}
	c.rows += int64(len(times))
	c.series++
	return nil
}

// candidateBatch bounds the names of one call of Catalog.AddOrphanCandidates.
const candidateBatch = 1000

// checkOrphans lists the bucket. It must come after checkFiles, which knows the
// objects of live files.
func (f *checker) checkOrphans(ctx context.Context) error {
	if !f.opts.Orphans {
		return nil
	}
	since, err := f.candidatesSince(ctx)
	if err != nil {
		return err
	}
	if err := f.nameRemoved(ctx); err != nil {
		return err
	}
	var orphans []string
	err = f.bucket.List(ctx, "", func(o bucket.Info) error {
		if f.named[o.Name] || !series.IsObjectName(o.Name) {
			return nil
		}
		orphans = append(orphans, o.Name)
		if t, known := since[o.Name]; known {
			f.found(Orphan, "object %s is in the bucket but not in the catalog; it has been an orphan candidate since %s", o.Name, when(t))
		} else {
			f.found(Orphan, "object %s is in the bucket but not in the catalog", o.Name)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("list bucket: %w", err)
	}
	return f.recordOrphans(ctx, orphans)
}

// candidatesSince returns when the candidates were recorded, by name.
func (f *checker) candidatesSince(ctx context.Context) (map[string]int64, error) {
	list, err := f.catalog.OrphanCandidates(ctx, time.UnixMilli(math.MaxInt64), math.MaxInt32)
	if err != nil {
		return nil, err
	}
	since := make(map[string]int64, len(list))
	for _, s := range list {
		since[s.Name] = s.At
	}
	return since, nil
}

// nameRemoved adds the objects of files that were removed from the catalog and
// wait for their collection.
func (f *checker) nameRemoved(ctx context.Context) error {
	removed, err := f.catalog.Deleted(ctx, time.UnixMilli(math.MaxInt64), math.MaxInt32)
	if err != nil {
		return err
	}
	for _, r := range removed {
		f.named[r.Name] = true
	}
	return nil
}

func (f *checker) recordOrphans(ctx context.Context, orphans []string) error {
	for len(orphans) > 0 && f.opts.RecordOrphans {
		n := min(candidateBatch, len(orphans))
		if _, err := f.catalog.AddOrphanCandidates(ctx, orphans[:n]); err != nil {
			return err
		}
		orphans = orphans[n:]
	}
	return nil
}

// checkOverlaps looks into files of one level and unit that have a metric in
// common, as files that were cut inside one have: no series may be in two of them
// at the same time. What the catalog alone can tell is told by its own check.
func (f *checker) checkOverlaps(ctx context.Context) error {
	for _, files := range f.cutFiles() {
		slices.SortFunc(files, func(a, b *manifest.File) int { return cmp.Compare(a.MinName, b.MinName) })
		for i, a := range files {
			for _, b := range files[i+1:] {
				if b.MinName > a.MaxName {
					break
				}
				if a.MinT > b.MaxT || b.MinT > a.MaxT {
					continue
				}
				if err := f.checkPair(ctx, a, b); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// cutFiles returns the compacted files, those of one partition, kind and level
// together.
func (f *checker) cutFiles() map[manifest.File][]*manifest.File {
	groups := map[manifest.File][]*manifest.File{}
	for file := range f.catalog.Snapshot().All() {
		if file.Level == 0 || file.Kind == manifest.Exemplars || file.MaxName == "" || f.damaged[file.ID] {
			continue
		}
		key := manifest.File{Tenant: file.Tenant, Kind: file.Kind, Level: file.Level, Day: file.Day, Days: file.Days, Partition: file.Partition}
		groups[key] = append(groups[key], file)
	}
	return groups
}

// checkPair reports how many series are in both files at the same time, and
// names the first.
func (f *checker) checkPair(ctx context.Context, a, b *manifest.File) error {
	var pair [2]*read.OpenFile
	for i, file := range []*manifest.File{a, b} {
		o, err := f.bucket.Open(ctx, file.Name)
		if err != nil {
			return fmt.Errorf("open %s: %w", file.Name, err)
		}
		defer o.Close()
		if pair[i], err = read.OpenObject(o, file); err != nil {
			return err
		}
	}
	left, right, err := seriesOfPair(ctx, pair)
	if err != nil {
		return err
	}
	var first promlabels.Labels
	count := 0
	for len(left) > 0 && len(right) > 0 {
		switch c := series.Compare(left[0].Labels(), right[0].Labels()); {
		case c < 0:
			left = left[1:]
		case c > 0:
			right = right[1:]
		default:
			if overlap, err := partsOverlap(pair, left[0], right[0]); err != nil {
				return err
			} else if overlap {
				if count == 0 {
					first = left[0].Labels()
				}
				count++
			}
			left, right = left[1:], right[1:]
		}
	}
	if count > 0 {
		f.found(Catalog, "files %s and %s are on the same level but overlap in %d series, starting with %s", a.Name, b.Name, count, first)
	}
	return nil
}

// seriesOfPair returns the series of two files in the order of series.Compare, or none if their ranges are disjoint.
func seriesOfPair(ctx context.Context, pair [2]*read.OpenFile) (left, right []block.Ref, err error) {
	if overlap, err := block.SeriesRangesOverlap(ctx, pair[0].File, pair[1].File); err != nil || !overlap {
		return nil, nil, err
	}
	all := &series.Query{MinT: math.MinInt64, MaxT: math.MaxInt64}
	if left, err = pair[0].Select(ctx, all); err == nil {
		right, err = pair[1].Select(ctx, all)
	}
	return left, right, err
}

// partsOverlap reports whether two files have a series at the same time. Aggregates of late samples may lie between older ones.
func partsOverlap(pair [2]*read.OpenFile, left, right block.Ref) (bool, error) {
	if overlap := left.MinT <= right.MaxT && left.MaxT >= right.MinT; !overlap || pair[0].Aggregates == nil {
		return overlap, nil
	}
	var a, b aggregate.Buckets
	err := errors.Join(pair[0].Aggregates.Read(left, math.MinInt64, math.MaxInt64, &a), pair[1].Aggregates.Read(right, math.MinInt64, math.MaxInt64, &b))
	return slices.ContainsFunc(a.Ends, func(end int64) bool { _, found := slices.BinarySearch(b.Ends, end); return found }), err
}
