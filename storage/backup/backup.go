package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"herringbone/internal/work"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
)

// Source is the store that is backed up.
type Source struct {
	Files Opener
	// Export writes the whole catalog; see catalog.Catalog.Export.
	Export func(ctx context.Context, begin func() (io.Writer, error)) (version int64, err error)
}

// Progress reports how far a copy has come. It is safe for concurrent use.
type Progress struct{ done, total, copied atomic.Int64 }

// Of returns the number of bytes that are done, and the total.
func (p *Progress) Of() (done, total int64) { return p.done.Load(), p.total.Load() }

// Copied returns the number of bytes that had to be copied.
func (p *Progress) Copied() int64 { return p.copied.Load() }

const (
	// copiers is the number of files that a backup copies to an object store concurrently.
	copiers = 4
	// dutyUnderLoad is the fraction of time that a node spends copying while requests wait for a CPU.
	dutyUnderLoad = 0.25
	// attempts is how often a backup starts over because compaction deleted files before they were copied.
	attempts = 3
)

// Backup creates restore points. Several processes may write to one location concurrently.
type Backup struct {
	From Source
	To   bucket.Bucket
	// Checksum reads back every file that is already in the location. Otherwise only files that were
	// written since the previous backup began are read; the rest are checked for presence and size.
	Checksum bool
	Now      func() time.Time // Defaults to time.Now.

	Progress

	// interval is the interval of a continuous backup. It is 0 for an on-demand backup, whose source has
	// flushed everything, so that no WAL is needed.
	interval time.Duration
	// The remaining fields are set only for a continuous backup.
	catalog      ExportCatalog
	started      time.Time             // See Point.Started.
	replicated   bool                  // See Options.Replicated.
	whileCopying func(context.Context) // See keepingUp.
	interimEvery time.Duration         // If not 0, it replaces interval in keepingUp.
}

func (b *Backup) now() time.Time {
	if b.Now != nil {
		return b.Now().UTC()
	}
	return time.Now().UTC()
}

// Run copies what is missing or corrupt in the location, and adds a restore point. A file that is
// missing or corrupt in the store is recorded in Point.Skipped. After an error there is no new restore
// point, and the next run reuses the files that were copied.
func (b *Backup) Run(ctx context.Context) (Point, error) {
	names, err := pointNames(ctx, b.To)
	if err != nil {
		return Point{}, err
	}
	var previous Point
	if len(names) > 0 {
		if previous, err = readPoint(ctx, b.To, names[len(names)-1]); ignoreDamage(err) != nil {
			return Point{}, err
		}
	}
	for attempt := 1; ; attempt++ {
		p, e, err := b.describe(ctx, names)
		if err != nil {
			return Point{}, err
		}
		suffix := exportSuffix
		if b.interval == 0 || !e.wrote(previous.name) {
			suffix = branchSuffix
		}
		// From now on, expiry does not delete the files that the export lists.
		if p.Catalog, err = writeObject(ctx, b.To, catalogs+stamp(p.Time)+suffix, e.compressed); err != nil {
			return Point{}, err
		}
		existing, err := list(ctx, b.To, "")
		if err != nil {
			return Point{}, fmt.Errorf("list the backup location: %w", err)
		}
		p.dropMissingRanges(existing)
		// The previous run uploaded its catalog before it listed the location, so it saw every earlier change.
		checked := existing[previous.Catalog.Name].Modified
		suspect := func(i bucket.Info) bool {
			return b.Checksum || previous.Skipped[i.Name] != "" || !i.Modified.Before(checked)
		}
		var gone []string
		b.keepingUp(ctx, func() { gone, err = b.copyFiles(ctx, e.Files, existing, suspect, &p) })
		if err != nil {
			return Point{}, err
		}
		if attempt == attempts || !slices.ContainsFunc(gone, func(name string) bool { return previous.Skipped[name] == "" }) {
			return b.writePoint(ctx, p, names)
		}
		if names, err = pointNames(ctx, b.To); err != nil {
			return Point{}, err
		}
	}
}

// writePoint names and uploads a manifest. earlier are the manifests that existed before the catalog was exported.
func (b *Backup) writePoint(ctx context.Context, p Point, earlier []pointName) (Point, error) {
	var sequence int64
	for _, n := range earlier {
		sequence = max(sequence, n.sequence)
	}
	p.setName(sequence + 1)
	if b.interval > 0 {
		if err := recordPoint(ctx, b.catalog, p.name); err != nil {
			return Point{}, err
		}
	}
	return p, writeSealed(ctx, b.To, p.name, p)
}

// takeoverPause is how long a timeline must have been silent to lose its location to a newer one.
const takeoverPause = 30 * time.Minute

// describe exports the catalog, checks that the store may use the location, and returns a manifest without Catalog.
func (b *Backup) describe(ctx context.Context, names []pointName) (p Point, e *export, err error) {
	if e, err = takeExport(ctx, b.From); err != nil {
		return p, nil, fmt.Errorf("export the catalog: %w", err)
	}
	p = Point{
		Format: format, Store: e.store(), Timeline: cmp.Or(e.Notes[timelineProperty], noTimeline), Time: b.now().Truncate(time.Millisecond),
		Files: len(e.Files), Skipped: map[string]string{}, positions: e.Logs,
	}
	for _, f := range e.Files {
		p.Bytes += f.Size
		p.Rows += f.Rows
	}
	if err := claim(ctx, b.To, p.Store, p.Time); err != nil {
		return p, nil, err
	}
	if b.interval > 0 {
		if p.Timeline == noTimeline {
			return p, nil, errors.New("the timeline ended while the backup was running")
		}
		if b.started.IsZero() {
			b.started = p.Time
		}
		p.Started, names = b.started, continuousOnly(names)
		if err := checkTimeline(names, p.Timeline, p.Time, takeoverPause+2*b.interval); err != nil {
			return p, nil, err
		}
		if err := errors.Join(checkFork(ctx, b.To, names, &p, e), p.addReports(e, b.catalog.Snapshot().Layout().InUse(), b.replicated)); err != nil {
			return p, nil, err
		}
	} else {
		p.Missed = missedPoint(names, p.Timeline, e)
	}
	return p, e, nil
}

// dropMissingRanges cuts each segment at the first range that is not in the location. Only the node
// that owns the segment can upload that range again.
func (p *Point) dropMissingRanges(existing inventory) {
	for i := range p.WAL {
		s := &p.WAL[i]
		for n, r := range s.Ranges {
			if err := existing.check(r.Name, r.Size); err != nil {
				p.Skipped[r.Name] = fmt.Sprintf("%v, so %s ends at offset %d instead of %d", err, s.name(), r.From, s.size())
				s.Ranges = s.Ranges[:n]
				break
			}
		}
	}
}

// copyFiles makes sure that the location has an intact copy of each file. It returns the names of
// files that were missing in the store.
func (b *Backup) copyFiles(ctx context.Context, files []catalog.ExportedFile, existing inventory, suspect func(bucket.Info) bool, p *Point) (gone []string, err error) {
	files = slices.DeleteFunc(slices.Clone(files), func(f catalog.ExportedFile) bool {
		return existing.check(f.Name, f.Size) == nil && !suspect(existing[f.Name])
	})
	b.done.Store(0)
	b.total.Store(0)
	for _, f := range files {
		b.total.Add(f.Size)
	}
	var mu sync.Mutex // Guards p.Skipped and gone.
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(copiers)
	if _, disk := b.To.(*bucket.Directory); disk {
		g.SetLimit(1) // More is not faster, and would delay WAL syncs on the same disk.
	}
	for _, f := range files {
		g.Go(func() error {
			defer b.done.Add(f.Size)
			var pace *work.Pace
			if b.interval > 0 { // This process also serves requests.
				pace = work.NewPace(ctx, nil, nil, 1, dutyUnderLoad)
			}
			err := b.ensure(ctx, b.From.Files, b.To, f, existing, pace)
			if !errors.Is(err, ErrDamaged) {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			p.Skipped[f.Name] = "in the store, " + err.Error()
			if errors.Is(err, bucket.ErrNotFound) {
				gone = append(gone, f.Name)
			}
			return nil
		})
	}
	err = g.Wait()
	return gone, err
}

// ensure copies a file unless the destination has an intact copy. existing is the listing of the destination.
func (p *Progress) ensure(ctx context.Context, from Opener, to bucket.Bucket, f catalog.ExportedFile, existing inventory, pace *work.Pace) error {
	transfer := CopyFile
	if _, exists := existing[f.Name]; exists {
		if err := CheckFile(ctx, to, f); !errors.Is(err, ErrDamaged) {
			return err
		}
		transfer = ReplaceFile
	}
	if err := transfer(ctx, from, to, f, pace); err != nil {
		return err
	}
	p.copied.Add(f.Size)
	return nil
}
