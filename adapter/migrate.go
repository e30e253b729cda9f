package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
	"herringbone/adapter/offline"
	"herringbone/adapter/terminal"
	"herringbone/internal/fsys"
	"herringbone/internal/human"
	"herringbone/storage/backup"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/cache"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// migrators is how many files are copied at once.
const migrators = 4

// occupiedAdvice is for a node whose destination already has a store, usually that of the cluster which it is meant to join.
const occupiedAdvice = datadir.JoinAdvice + ", to an empty database and an empty bucket or prefix, which the other nodes then join. " +
	"If both stores have data that you need, combine them with \"herringbone export\" and \"herringbone import\""

func joinsSharedCatalog(from, to config.Config) bool {
	return from.Catalog.Embedded() && !to.Catalog.Embedded()
}

// migrateIfNeeded migrates what the data directory holds, and the configuration has elsewhere. If there is nothing, it reads only
// the directory, so that it does not keep a node from starting during an outage.
func migrateIfNeeded(ctx context.Context, f flags, to config.Config, stdout io.Writer) error {
	if f.migrateFrom != "" {
		return errors.New("--if-needed migrates from the data directory, so it cannot be combined with --from")
	}
	localFiles, err := datadir.HasLocalFiles(f.DataDir)
	if err != nil {
		return err
	}
	movesCatalog := !to.Catalog.Embedded() && datadir.HasLocalCatalog(f.DataDir)
	movesFiles := !to.Bucket.Directory() && localFiles
	if !movesCatalog && (!movesFiles || datadir.FilesCopied(to, f.DataDir)) {
		fmt.Fprintln(stdout, "The data directory has nothing to migrate.")
		return nil
	}
	from := to
	if movesCatalog {
		from.Catalog = config.Default().Catalog
	}
	if movesFiles {
		from.Bucket = config.Default().Bucket
	}
	return migrateStorage(ctx, f, from, to, stdout)
}

// migrateStorage copies the files and the catalog of a node that does not run from where
// one configuration has them to where another does. What is there already is left alone,
// so a run that was cut off goes on where it stopped. The catalog comes last: a node does
// not start on a part of one.
func migrateStorage(ctx context.Context, f flags, from, to config.Config, stdout io.Writer) error {
	if finished, err := offline.FinishSwitch(ctx, to, f.DataDir); err != nil {
		return resumable("finish the interrupted migration", err)
	} else if finished {
		fmt.Fprintln(stdout, "The catalog has already been copied. The interrupted migration is now complete.")
		return nil
	}
	others, err := checkNodesLeftBehind(ctx, f, from, to)
	if err != nil {
		return err
	}
	m := &migration{stdout: stdout, seen: map[string]bool{}}
	if !from.Bucket.Equal(to.Bucket) || from.Catalog.URL != to.Catalog.URL {
		if err := m.checkSource(ctx, f, from); err != nil {
			return err
		}
	}
	if f.ifNeeded && from.Bucket.Equal(to.Bucket) && m.elsewhere != "" {
		return m.errOtherSource(from, f.DataDir)
	}
	var old []string // Places that nothing is needed of any more.
	if !from.Bucket.Equal(to.Bucket) {
		switch err := m.copyFiles(ctx, f, from, to); {
		case err == nil:
			old = append(old, "the files in "+bucketPlace(from, f.DataDir))
		case !errors.Is(err, errSameBucket):
			return err
		}
	}
	if f.ifNeeded && len(m.failed) > 0 { // Its next run would find nothing to migrate, and let the node start.
		return fmt.Errorf("the store was not moved:\n%s\nRestore these files. To migrate without them, run the command once without --if-needed", strings.Join(m.failed, "\n"))
	}
	files := len(old) > 0
	if files && from.Bucket.Directory() {
		if err := datadir.RecordFilesCopied(to, f.DataDir); err != nil {
			return err
		}
	}
	if from.Catalog.URL != to.Catalog.URL {
		if others, err = checkNodesLeftBehind(ctx, f, from, to); err != nil { // They may have run while the files were copied.
			return err
		}
		switch err := migrateCatalog(ctx, f, from, to, stdout); {
		case err == nil:
			old = append(old, "the catalog in "+catalogPlace(from, f.DataDir))
		case !errors.Is(err, catalog.ErrSame):
			return err
		}
		if files { // A node may have run between the two.
			if err := m.copyFiles(ctx, f, from, to); err != nil {
				return err
			}
		}
	}
	reportNodesLeftBehind(stdout, others)
	switch {
	case len(old) == 0:
		return errors.New("both configurations specify the same bucket and catalog: pass the old configuration with --from and the new one with --config.file")
	case len(m.failed) > 0:
		return fmt.Errorf("these files were not copied:\n%s", strings.Join(m.failed, "\n"))
	case len(others) == 0:
		fmt.Fprintf(stdout, "After a node has started with the new configuration, you can delete %s.\n", strings.Join(old, " and "))
	}
	return nil
}

// checkSource returns an error unless the source has the current state of the store.
func (m *migration) checkSource(ctx context.Context, f flags, from config.Config) error {
	err := offline.Run(ctx, from, f.DataDir, datadir.Inspect, func(d *datadir.Dir) (err error) {
		if err := offline.RejectLeftover(ctx, d.Catalog, f.DataDir); err != nil {
			return err
		}
		m.elsewhere, err = d.Catalog.OtherBucket(ctx, datadir.LogOptions(from, f.DataDir, d.Objects))
		return errors.Join(err, d.Catalog.CheckLog(ctx, d.Objects.Stored))
	})
	if errors.Is(err, catalog.ErrWrongHistory) || errors.Is(err, series.ErrCorrupt) {
		return fmt.Errorf("%w. Repair the store with its previous configuration, and then migrate", err)
	}
	return err
}

func bucketPlace(c config.Config, dir string) string {
	switch {
	case c.Bucket.Directory():
		return filepath.Join(dir, "objects")
	case c.Bucket.Endpoint != "":
		return c.Bucket.URL + " at " + c.Bucket.Endpoint
	}
	return c.Bucket.URL
}

func catalogPlace(c config.Config, dir string) string {
	if c.Catalog.Embedded() {
		return filepath.Join(dir, "catalog.db")
	}
	return c.Catalog.URL.String()
}

func migrateCatalog(ctx context.Context, f flags, from, to config.Config, stdout io.Writer) error {
	var p catalog.CopyProgress
	shown := terminal.Show(os.Stderr, "migrate-storage, catalog", p.Of)
	rows, done, err := offline.MoveCatalog(ctx, from, to, f.DataDir, &p)
	shown()
	if errors.Is(err, catalog.ErrOccupied) && to.Catalog.Embedded() {
		if name, err := offline.RenameUnusedCatalog(f.DataDir); err != nil {
			return err
		} else if name != "" {
			fmt.Fprintf(stdout, "The previous SQLite catalog is now in %s.\n", name)
			return migrateCatalog(ctx, f, from, to, stdout)
		}
	}
	switch {
	case errors.Is(err, catalog.ErrSame):
		return err
	case errors.Is(err, catalog.ErrOccupied) && joinsSharedCatalog(from, to):
		return fmt.Errorf("%s already contains a different catalog. %s", catalogPlace(to, f.DataDir), occupiedAdvice)
	case errors.Is(err, catalog.ErrOccupied):
		return fmt.Errorf("%s already contains a different catalog: use an empty database, or move the old catalog.db file away", catalogPlace(to, f.DataDir))
	case err != nil:
		return resumable("copy the catalog", err)
	case done:
		fmt.Fprintf(stdout, "The catalog has already been copied: %s.\n", human.Count(rows, "row"))
	default:
		fmt.Fprintf(stdout, "Copied and verified the catalog: %s.\n", human.Count(rows, "row"))
	}
	return nil
}

// resumable adds advice to run the command again, unless that cannot help.
func resumable(step string, err error) error {
	if errors.Is(err, catalog.ErrRunning) {
		return fmt.Errorf("%s: %w: stop it, or wait 30 seconds if it has just crashed", step, err)
	}
	if errors.Is(err, series.ErrInvalid) || errors.Is(err, series.ErrCorrupt) || errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%s: %w", step, err)
	}
	return fmt.Errorf("%s: %w (run the command again to resume)", step, err)
}

// errSameBucket: there is nothing to copy, whatever the two configurations call the place.
var errSameBucket = errors.New("both configurations specify the same bucket")

// copyFiles copies the files that were not looked at yet, until there are no others: a node
// that shares the catalog may have run meanwhile.
func (m *migration) copyFiles(ctx context.Context, f flags, from, to config.Config) error {
	advice := "Migrate to an empty bucket or prefix, and an empty database"
	if joinsSharedCatalog(from, to) {
		advice = occupiedAdvice
	}
	to.Catalog = from.Catalog
	return offline.Run(ctx, to, f.DataDir, datadir.Inspect, func(d *datadir.Dir) error {
		if err := offline.RejectStale(ctx, d.Catalog, f.DataDir); err != nil {
			return err
		}
		if err := d.Owner.Check(ctx); owner.IsOwnershipError(err) && !to.Bucket.Directory() { // Its advice is for a lost catalog.
			return fmt.Errorf("the store was not moved: %s belongs to another catalog or a backup. %s", bucketPlace(to, f.DataDir), advice)
		} else if err != nil {
			return err
		}
		source, err := openSource(from, f.DataDir)
		if err != nil {
			return err
		}
		m.from, m.to, m.there = source, d.Objects.Bucket, d.Objects.Stored
		if len(m.seen) == 0 {
			if err := m.differ(ctx); err != nil {
				return err
			}
			if err := d.Catalog.CheckDestination(ctx, datadir.LogOptions(to, f.DataDir, d.Objects)); err != nil {
				return err
			}
		}
		for first := len(m.seen) == 0; ; first = false {
			nodes, err := d.Catalog.Leases(ctx, "")
			if err != nil {
				return err
			}
			if len(nodes) > 0 {
				return resumable(nodes[0].Name, catalog.ErrRunning)
			}
			if err := d.Catalog.Refresh(ctx); err != nil {
				return err
			}
			m.add(d.Catalog.Snapshot())
			if len(m.files) == 0 && !first {
				return errors.Join(d.Catalog.InviteLog(ctx, datadir.LogOptions(to, f.DataDir, d.Objects)), backup.EndTimeline(ctx, d.Catalog))
			}
			if err := m.run(ctx); err != nil {
				return err
			}
			if len(m.failed) > 0 && m.elsewhere != "" {
				return m.errOtherSource(from, f.DataDir)
			}
		}
	})
}

func (m *migration) errOtherSource(from config.Config, dir string) error {
	return fmt.Errorf("the store was not moved: its files are in %s, not in %s. Pass the old configuration with --from", m.elsewhere, bucketPlace(from, dir))
}

// add notes the files of a snapshot that were not looked at.
func (m *migration) add(s *manifest.Snapshot) {
	m.files, m.bytes = nil, 0
	m.done.Store(0)
	for f := range s.All() {
		if !m.seen[f.ID] {
			m.seen[f.ID] = true
			m.files = append(m.files, f)
			m.bytes += f.Size
		}
	}
}

// differ returns errSameBucket if what is written to the new place is in the old one.
func (m *migration) differ(ctx context.Context) error {
	name := "migrate-storage/" + rand.Text()
	w, err := m.to.Create(ctx, name)
	if err != nil {
		return err
	}
	if _, err := w.Write([]byte("Written by migrate-storage to check whether two configurations refer to the same bucket. It is safe to delete.\n")); err != nil {
		return errors.Join(err, w.Abort())
	}
	if err := w.Commit(); err != nil {
		return err
	}
	o, err := m.from.Open(ctx, name)
	if err == nil {
		err = errors.Join(errSameBucket, o.Close())
	} else if errors.Is(err, bucket.ErrNotFound) {
		err = nil
	}
	return errors.Join(err, m.to.Delete(ctx, name))
}

func openSource(cfg config.Config, dir string) (backup.Opener, error) {
	if cfg.Bucket.Directory() {
		return bucket.Dir(fsys.OS, filepath.Join(dir, "objects"))
	}
	s, err := datadir.OpenObjectStore(cfg, prometheus.NewRegistry())
	return cache.Reader{Store: s}, err
}

type migration struct {
	from   backup.Opener
	to     bucket.Bucket
	there  backup.Opener // The same objects, as they are stored.
	stdout io.Writer
	// elsewhere is the bucket that the catalog has recorded, unless that is the source.
	elsewhere string

	seen  map[string]bool // IDs of files that were looked at, or are in files.
	files []*manifest.File
	bytes int64 // Of files.

	done, kept, copied atomic.Int64 // Bytes; files; files.
	mu                 sync.Mutex   // Guards failed.
	failed             []string
}

func (m *migration) run(ctx context.Context) error {
	// In order of name, a second run meets what is there first.
	slices.SortFunc(m.files, func(a, b *manifest.File) int {
		return slices.Compare([]byte(a.Name), []byte(b.Name))
	})
	shown := terminal.Show(os.Stderr, "migrate-storage", func() (int64, int64) { return m.done.Load(), m.bytes })
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(migrators)
	for _, f := range m.files {
		g.Go(func() error { return m.move(ctx, f) })
	}
	err := g.Wait()
	shown()
	fmt.Fprintf(m.stdout, "%s: %d copied, %d already present, %d missing or corrupt.\n", human.Count(len(m.seen), "file"), m.copied.Load(), m.kept.Load(), len(m.failed))
	if err != nil {
		return resumable("copy files", err)
	}
	return nil
}

// move copies one file, unless a good copy is there. A file that is damaged where it comes
// from is noted and does not keep the others from being copied.
func (m *migration) move(ctx context.Context, f *manifest.File) error {
	defer m.done.Add(f.Size)
	err := backup.CheckFile(ctx, m.there, exported(f))
	switch {
	case err == nil:
		m.kept.Add(1)
		return nil
	case errors.Is(err, bucket.ErrNotFound):
		err = backup.CopyFile(ctx, m.from, m.to, exported(f), nil)
	case errors.Is(err, backup.ErrDamaged):
		if err = m.to.Delete(ctx, f.Name); err == nil { // That also drops the cached copy.
			err = backup.CopyFile(ctx, m.from, m.to, exported(f), nil)
		}
	}
	if errors.Is(err, backup.ErrDamaged) {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.failed = append(m.failed, err.Error())
		return nil
	}
	if err == nil {
		m.copied.Add(1)
	}
	return err
}

func exported(f *manifest.File) catalog.ExportedFile {
	return catalog.ExportedFile{Name: f.Name, Size: f.Size, SHA256: f.SHA256}
}
