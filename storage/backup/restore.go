package backup

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"

	"herringbone/internal/fsys"
	"herringbone/storage"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Target is where a store is restored to.
type Target struct {
	Dir   string // The data directory.
	Place string // The bucket, for messages. It must not change between the runs of one restore.
	// Inspect gives access to the bucket without creating anything.
	Inspect bucket.Bucket
	// Open opens the bucket for writing. Dir exists and is locked.
	Open func() (b bucket.Bucket, closeBucket func() error, err error)
	// CheckCatalog returns an error if a catalog outside Dir is not empty. It changes nothing.
	CheckCatalog func(context.Context) error
	// Install makes the SQLite database at path the store's catalog and removes the file. It must be
	// safe to repeat after an interruption.
	Install   func(ctx context.Context, path string) error
	Templates Templates // For samples from the WAL. It may be nil.
}

// Restored describes a restored store.
type Restored struct {
	Files int
	Bytes int64
	// Days counts raw samples by the first day of their file, as numbered by series.Day.
	Days     map[int64]int64
	Shards   int      // The number of shards of the source.
	Findings []string // See Snapshot.Findings.
}

const (
	// markerName is the file that exists in a data directory while its restore is unfinished.
	markerName = "restoring"
	// stageName is the working directory of a restore, in the data directory.
	stageName = "restoring.tmp"
)

// marker is the state of an unfinished restore. The bucket has a marker with the same ID, which proves
// that its content comes from this restore.
type marker struct {
	Format int    `json:"format"`
	ID     string `json:"id"`
	Bucket string `json:"bucket,omitempty"`
	Point  string `json:"point,omitempty"`
	// Staged is set once all files are in the bucket, and only the catalog remains to be installed.
	Staged *Restored `json:"staged,omitempty"`
	// Objects is the number of data files that the bucket had when Staged was set.
	Objects int `json:"objects,omitempty"`
	// Installed is set once the catalog is in place, and only the markers remain to be removed.
	Installed bool `json:"installed,omitempty"`
}

var (
	// ErrUnfinished means that a restore was started and has not completed.
	ErrUnfinished = series.Errorf(series.ErrInvalid, "unfinished restore")
	// ErrNotEmpty means that the target of a restore is in use.
	ErrNotEmpty = series.Errorf(series.ErrInvalid, "the restore target is not empty")
)

// CheckFinished returns an error if the data directory holds an unfinished restore.
func CheckFinished(dir string) error {
	m, err := readMarker(dir)
	if err == nil && m != nil {
		return series.Errorf(ErrUnfinished, "the restore into %s has not finished: run \"herringbone restore\" again", dir)
	}
	return err
}

// readMarker returns nil if the data directory has no marker.
func readMarker(dir string) (*marker, error) {
	path := filepath.Join(dir, markerName)
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var m marker
	if json.Unmarshal(content, &m) != nil || m.Format != format {
		return nil, series.Errorf(ErrUnfinished, "another version of Herringbone started a restore into %s and did not finish it: run \"herringbone restore\" "+
			"with an empty target. If the directory has been in use since then and you want to keep its data, delete the file %s", dir, path)
	}
	return &m, nil
}

func (m *marker) write(dir string) error {
	content, err := json.Marshal(m)
	if err != nil {
		return err
	}
	return fsys.Replace(filepath.Join(dir, markerName), append(content, '\n'))
}

// Restore creates a store from the restore point. It changes nothing unless the data directory, the
// catalog and the bucket are all empty, or hold an unfinished restore, which it then continues. No node
// starts on the target until Restore has succeeded.
func (s *Snapshot) Restore(ctx context.Context, t Target) (r Restored, err error) {
	if _, err := s.checkTarget(ctx, t); err != nil {
		return r, err
	}
	unlock, err := storage.Lock(t.Dir)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, unlock()) }()
	m, err := s.checkTarget(ctx, t) // A node may have run before the lock was taken.
	if err != nil {
		return r, err
	}
	if err := m.write(t.Dir); err != nil {
		return r, err
	}
	objects, closeBucket, err := t.Open()
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, closeBucket()) }()
	dir := filepath.Join(t.Dir, stageName)
	if m.Staged == nil {
		if m.Staged, err = s.fill(ctx, m.ID, &stage{Snapshot: s, dir: dir, objects: objects, templates: t.Templates}); err != nil {
			return r, err
		}
		if m.Objects, err = countFiles(ctx, objects); err != nil {
			return r, err
		}
		if err := m.write(t.Dir); err != nil {
			return r, err
		}
	}
	if !m.Installed {
		if err := t.Install(ctx, filepath.Join(dir, stagedCatalog)); err != nil {
			return r, fmt.Errorf("install the catalog: %w", err)
		}
		m.Installed = true
		if err := m.write(t.Dir); err != nil {
			return r, err
		}
	}
	if err := errors.Join(os.RemoveAll(dir), fsys.OS.SyncDir(t.Dir)); err != nil {
		return r, err
	}
	if err := objects.Delete(ctx, owner.RestoreMarker); err != nil {
		return r, err
	}
	return *m.Staged, errors.Join(os.Remove(filepath.Join(t.Dir, markerName)), fsys.OS.SyncDir(t.Dir))
}

// checkTarget returns the marker for this run if the target may be used. It changes nothing.
func (s *Snapshot) checkTarget(ctx context.Context, t Target) (*marker, error) {
	m, err := readMarker(t.Dir)
	if err == nil && m != nil && m.Staged != nil && m.Bucket == t.Place {
		var intact bool
		if intact, err = m.intact(ctx, t); !intact {
			m = &marker{Format: format, ID: m.ID} // Start over.
		}
	}
	switch {
	case err != nil:
		return nil, err
	case m == nil:
		if err := checkEmpty(t.Dir); err != nil {
			return nil, err
		}
		m = &marker{Format: format, ID: rand.Text()}
	case m.Staged != nil && (m.Point != s.name || m.Bucket != t.Place):
		at, _ := parsePointName(m.Point)
		return nil, series.Errorf(ErrNotEmpty, "%s holds an almost complete restore into %s: finish it with the same configuration and --at=%s, or use an empty target",
			t.Dir, m.Bucket, at.time.Format(TimeLayout))
	case m.Staged != nil:
		return m, nil
	}
	m.Bucket, m.Point = t.Place, s.name
	if err := t.CheckCatalog(ctx); err != nil {
		return nil, err
	}
	return m, checkBucket(ctx, t.Inspect, t.Place, m.ID)
}

// intact reports whether the target still has the files and the catalog that a staged restore put there.
func (m *marker) intact(ctx context.Context, t Target) (bool, error) {
	if n, err := countFiles(ctx, t.Inspect); err != nil || n < m.Objects {
		return false, err
	}
	if !m.Installed {
		if staged, err := exists(filepath.Join(t.Dir, stageName, stagedCatalog)); !staged {
			return false, err
		}
		return isMarked(ctx, t.Inspect, m.ID)
	}
	if err := t.CheckCatalog(ctx); errors.Is(err, catalog.ErrOccupied) {
		return true, nil
	} else if err != nil {
		return false, err
	}
	return exists(filepath.Join(t.Dir, stagedCatalog)) // An embedded catalog keeps its name.
}

func exists(path string) (bool, error) {
	_, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// countFiles returns the number of data files in a bucket.
func countFiles(ctx context.Context, b bucket.Bucket) (n int, err error) {
	err = b.List(ctx, "", func(i bucket.Info) error {
		if series.IsObjectName(i.Name) {
			n++
		}
		return nil
	})
	return n, err
}

// storeData matches the paths in a data directory that hold data of a store.
var storeData = regexp.MustCompile(`^(wal|wal-replicas[^/]*|catalog\.db[^/]*|objects|forward|cluster(-nodes)?\.json|restoring\.tmp)(/|$)`)

func checkEmpty(dir string) error {
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, e fs.DirEntry, err error) error {
		switch {
		case path != "." && !storeData.MatchString(path):
			if e.IsDir() {
				return fs.SkipDir
			}
		case err != nil:
			return fmt.Errorf("read the data directory %s: %w", dir, err)
		case !e.IsDir():
			return series.Errorf(ErrNotEmpty, "the data directory %s is not empty (it contains %s): restore into an empty directory", dir, path)
		}
		return nil
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// isMarked reports whether the bucket has the marker of the restore with that ID.
func isMarked(ctx context.Context, b bucket.Bucket, id string) (bool, error) {
	content, err := readObject(ctx, b, unchecked(owner.RestoreMarker))
	var m marker
	return err == nil && json.Unmarshal(content, &m) == nil && m.ID == id, ignoreDamage(err)
}

// checkBucket returns an error unless the bucket is empty or belongs to the restore with that ID.
func checkBucket(ctx context.Context, b bucket.Bucket, place, id string) error {
	marked, err := isMarked(ctx, b, id)
	if err != nil {
		return fmt.Errorf("check the bucket %s: %w", place, err)
	}
	if marked {
		return nil
	}
	name, err := first(ctx, b, "", anyName)
	if err != nil {
		return fmt.Errorf("check the bucket %s: %w", place, err)
	}
	if name != "" {
		return series.Errorf(ErrNotEmpty, "the bucket %s is not empty (it contains %s): restore into an empty bucket or prefix", place, name)
	}
	return nil
}

// checkRanges finds missing and truncated WAL ranges without reading them.
func (s *Snapshot) checkRanges(ctx context.Context) error {
	existing, err := list(ctx, s.from, logs)
	if err != nil {
		return fmt.Errorf("list WAL ranges: %w", err)
	}
	for _, segment := range s.WAL {
		for _, r := range segment.Ranges {
			_ = s.damage.collect(existing.check(r.Name, r.Size))
		}
	}
	return s.checkDamage()
}

// checkFiles finds missing and truncated files before a long copy starts.
func (s *Snapshot) checkFiles(ctx context.Context) error {
	existing, err := list(ctx, s.from, "")
	if err != nil {
		return fmt.Errorf("list the backup location: %w", err)
	}
	for _, f := range s.export.Files {
		if s.Skipped[f.Name] == "" {
			_ = s.damage.collect(existing.check(f.Name, f.Size))
		}
	}
	return s.checkDamage()
}

// fill marks the bucket, copies the files into it, and leaves the catalog in the stage's directory.
func (s *Snapshot) fill(ctx context.Context, id string, st *stage) (*Restored, error) {
	content, err := json.Marshal(marker{Format: format, ID: id})
	if err != nil {
		return nil, err
	}
	if _, err := writeObject(ctx, st.objects, owner.RestoreMarker, content); err != nil && !errors.Is(err, bucket.ErrExists) {
		return nil, err
	}
	if err := checkBucket(ctx, st.objects, "to restore into", id); err != nil { // Another restore may have been faster.
		return nil, err
	}
	if err := s.checkRanges(ctx); err != nil {
		return nil, err
	}
	if err := s.checkFiles(ctx); err != nil {
		return nil, err
	}
	existing, err := s.removeLeftovers(ctx, st.objects)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(os.RemoveAll(st.dir), fsys.MkdirAll(fsys.OS, st.dir)); err != nil {
		return nil, err
	}
	r := &Restored{Days: map[int64]int64{}}
	err = st.run(ctx, nil, func(ctx context.Context, f catalog.ExportedFile) error {
		return s.ensure(ctx, s.from, st.objects, f, existing, nil)
	}, func(_ *storage.Store, c *catalog.Catalog) error {
		for f := range c.Snapshot().All() {
			r.Files++
			r.Bytes += f.Size
			if f.Kind == manifest.Samples {
				r.Days[f.Day] += f.Rows
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	r.Shards, r.Findings = st.shards, s.Findings()
	return r, fsys.OS.SyncDir(st.dir)
}

// removeLeftovers deletes files of an earlier attempt that this restore point does not have, and
// returns the listing of the bucket.
func (s *Snapshot) removeLeftovers(ctx context.Context, objects bucket.Bucket) (inventory, error) {
	existing, err := list(ctx, objects, "")
	if err != nil {
		return nil, err
	}
	wanted := map[string]bool{}
	for _, f := range s.export.Files {
		wanted[f.Name] = true
	}
	for name := range existing {
		if series.IsObjectName(name) && !wanted[name] {
			if err := objects.Delete(ctx, name); err != nil {
				return nil, err
			}
		}
	}
	return existing, nil
}
