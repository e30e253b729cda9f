package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"herringbone/internal/fsys"
	"herringbone/storage"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Selection selects a restore point and says how to treat its defects.
type Selection struct {
	At time.Time // The newest restore point that is not later. The zero time selects the newest of all.
	// AmbiguousWAL is SkipAmbiguous, ReplayAmbiguous, or "" to reject an ambiguous restore point.
	AmbiguousWAL string
	// SkipDamaged restores what is intact instead of failing.
	SkipDamaged bool
}

// Snapshot is a restore point whose manifest and catalog have been read. It can be used for one
// verification or restore.
type Snapshot struct {
	Point
	Progress
	Warnings []string
	// RuleGroups is set by ReadPart: the rule groups of the tenant, which a partial restore leaves out.
	RuleGroups []string

	from        bucket.Bucket
	export      *export
	skipDamaged bool
	damage      damage
}

// Load reads a restore point.
func Load(ctx context.Context, from bucket.Bucket, sel Selection) (s *Snapshot, err error) {
	s = &Snapshot{from: from, skipDamaged: sel.SkipDamaged}
	if _, err := readMark(ctx, from); ignoreDamage(err) != nil { // Only its format matters to readers.
		return nil, err
	}
	names, err := pointNames(ctx, from)
	if err != nil {
		return nil, err
	}
	if s.Point, err = find(ctx, from, names, sel.At); err != nil {
		return nil, err
	}
	if previous, ok := justForked(names); ok && sel.At.IsZero() {
		s.Warnings = append(s.Warnings, "this is the only restore point of a new timeline. If a restore drill wrote it, "+
			"select the last restore point of the previous timeline with --at="+previous.time.Format(TimeLayout))
	}
	if current, ok := outdatedCopy(names); ok && sel.At.IsZero() {
		s.Warnings = append(s.Warnings, "this is an on-demand backup of an earlier timeline, so it may come from a store that has been replaced. "+
			"Select the last restore point of the later timeline with --at="+current.time.Format(TimeLayout))
	}
	if !s.Missed.IsZero() {
		s.Warnings = append(s.Warnings, "this is an on-demand backup of an outdated copy of the store, such as a disk snapshot. "+
			"Select the last restore point of continuous backup with --at="+s.Missed.Format(TimeLayout))
	}
	if len(s.Unreported) > 0 {
		s.Warnings = append(s.Warnings, s.unreportedWarning())
	}
	if s.export, err = readExport(ctx, from, s.Catalog); err != nil {
		return nil, err
	}
	s.Warnings = append(s.Warnings, lossWarnings(s.export.Notes[lossesProperty], s.Time)...)
	if s.Legacy() {
		err = s.resolveLegacy(ctx, sel)
	}
	return s, err
}

// Findings lists what the restore point lacks: objects that were left out when it was created, and
// damaged objects that have been found since.
func (s *Snapshot) Findings() []string {
	found := s.damage.list()
	for _, name := range slices.Sorted(maps.Keys(s.Skipped)) {
		found = append(found, "left out of the backup: "+s.Skipped[name])
	}
	return found
}

// checkDamage returns an error if damage has been found and is not to be skipped.
func (s *Snapshot) checkDamage() error {
	if s.skipDamaged {
		return nil
	}
	return s.damage.err()
}

// Verify does everything that a restore does, in a temporary directory, except that it discards files
// after checking them. The restore point is intact if there is no error and Findings is empty.
func (s *Snapshot) Verify(ctx context.Context) error {
	s.skipDamaged = true
	return s.inTemporaryStore("", func(st *stage) error {
		return st.run(ctx, nil, func(ctx context.Context, f catalog.ExportedFile) error { return CheckFile(ctx, s.from, f) }, nil)
	})
}

// inTemporaryStore calls do with a stage in a new directory under parent, and removes that directory.
func (s *Snapshot) inTemporaryStore(parent string, do func(*stage) error) (err error) {
	dir, err := os.MkdirTemp(parent, "herringbone-restore")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	objects, err := bucket.Dir(fsys.OS, filepath.Join(dir, "objects"))
	if err != nil {
		return err
	}
	return do(&stage{Snapshot: s, dir: dir, objects: objects})
}

// Templates returns the partition labels of each tenant, given the catalog that is being restored.
type Templates = func(context.Context, *catalog.Catalog) (map[series.Tenant]series.Template, error)

// stage turns a restore point into files and a SQLite catalog. It flushes the WAL into files, so the
// result does not depend on the names or the number of the nodes that wrote it.
type stage struct {
	*Snapshot
	dir       string // An existing, empty directory for the catalog and the WAL.
	objects   bucket.Bucket
	templates Templates

	shards int // The number of shards of the source; set by run.
}

const (
	stagedCatalog = "catalog.db"
	// restorers is the number of files that are read concurrently. Small files cost one request each.
	restorers = 16
)

// run calls transfer for each file that pick selects, and then use with the resulting store. Without
// pick, all files are selected. use may be nil.
func (st *stage) run(ctx context.Context, pick func(*manifest.Snapshot) map[string]bool, transfer func(context.Context, catalog.ExportedFile) error,
	use func(*storage.Store, *catalog.Catalog) error,
) (err error) {
	path := filepath.Join(st.dir, stagedCatalog)
	if err := st.export.importTo(ctx, path); err != nil {
		return fmt.Errorf("import %s: %w", st.Catalog.Name, err)
	}
	c, err := catalog.OpenSQLite(ctx, path, catalog.DefaultOptions(), nil)
	if err != nil {
		return fmt.Errorf("open %s: %w", st.Catalog.Name, err)
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	st.shards = len(c.Snapshot().Layout().Shards)
	if err := detach(ctx, c); err != nil {
		return err
	}
	if c.Snapshot().RetentionState() != "" { // A change that was waiting must neither hide restored samples nor be overdue.
		if _, err := c.Commit(ctx, manifest.Edit{Token: "retention/" + rand.Text(), RetentionState: new(string)}); err != nil {
			return err
		}
	}
	files := st.export.Files
	if pick != nil {
		picked := pick(c.Snapshot())
		files = slices.DeleteFunc(slices.Clone(files), func(f catalog.ExportedFile) bool { return !picked[f.Name] })
		maps.DeleteFunc(st.Skipped, func(name, _ string) bool { return series.IsObjectName(name) && !picked[name] })
	}
	if err := errors.Join(st.assembleWAL(ctx), st.transferFiles(ctx, files, transfer)); err != nil {
		return err
	}
	if err := st.checkDamage(); err != nil {
		return err
	}
	if err := c.RaiseFormat(ctx, series.SplitIndexFormat); err != nil { // The flush can write split indexes.
		return err
	}
	o := storage.DefaultOptions()
	o.Dir, o.Node = st.dir, "restore-"+rand.Text()
	o.FromBackup = true
	if st.templates != nil {
		if o.Templates, err = st.templates(ctx, c); err != nil {
			return fmt.Errorf("read the tenant settings: %w", err)
		}
	}
	store, err := storage.Open(ctx, fsys.OS, st.objects, c, o, nil, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	if err := store.Replay(ctx); err != nil {
		return fmt.Errorf("replay the WAL: %w", err)
	}
	if err := store.Flush(ctx); err != nil {
		return fmt.Errorf("flush the WAL: %w", err)
	}
	if use == nil {
		return nil
	}
	return use(store, c)
}

func (st *stage) assembleWAL(ctx context.Context) error {
	a := assembler{from: st.from, dir: filepath.Join(st.dir, "wal"), scratch: filepath.Join(st.dir, "download"), damage: &st.damage}
	if err := errors.Join(os.Mkdir(a.dir, 0o700), os.Mkdir(a.scratch, 0o700)); err != nil {
		return err
	}
	return a.assemble(ctx, st.WAL)
}

func (st *stage) transferFiles(ctx context.Context, files []catalog.ExportedFile, transfer func(context.Context, catalog.ExportedFile) error) error {
	for _, f := range files {
		st.total.Add(f.Size)
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(restorers)
	for _, f := range files {
		g.Go(func() error {
			defer st.done.Add(f.Size)
			if st.Skipped[f.Name] != "" { // Queries that need it fail, as they did in the source.
				return nil
			}
			return st.damage.collect(transfer(ctx, f))
		})
	}
	return g.Wait()
}

// detach removes everything from a catalog that describes the old deployment rather than the data:
// objects awaiting deletion, nodes, the shard layout, the backup timeline and recorded losses.
func detach(ctx context.Context, c *catalog.Catalog) error {
	end := time.UnixMilli(math.MaxInt64)
	removed, err := c.Deleted(ctx, end, math.MaxInt32)
	if err != nil {
		return err
	}
	ids := make([]string, len(removed))
	for i := range removed {
		ids[i] = removed[i].ID
	}
	orphans, err := c.OrphanCandidates(ctx, end, math.MaxInt32)
	if err != nil {
		return err
	}
	names := make([]string, len(orphans))
	for i := range orphans {
		names[i] = orphans[i].Name
	}
	if epoch := c.Snapshot().Layout().Epoch; epoch > 0 {
		if err := c.SetLayout(ctx, manifest.Shards{Epoch: epoch + 1, Count: 1}.Layout()); err != nil {
			return err
		}
	}
	return errors.Join(c.Purge(ctx, ids), c.ForgetOrphanCandidates(ctx, names), c.Vacate(ctx), c.MarkRestored(ctx), EndTimeline(ctx, c),
		c.DeleteBucketProperties(ctx, lossesProperty))
}
