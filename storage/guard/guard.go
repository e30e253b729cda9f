package guard

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"time"

	"herringbone/internal/fsys"
	background "herringbone/internal/work"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

const (
	// positionName is the file in a data directory that holds the latest catalog position that its node has seen.
	positionName   = "catalog-position.json"
	positionFormat = 1
	// recordEvery is how often the catalog's snapshot, which is in memory, is checked for a new version.
	recordEvery = time.Second
)

type positionFile struct {
	Format int `json:"format"`
	catalog.Position
	Commits catalog.OwnCommits `json:"commits,omitzero"`
}

// Guard records which store a data directory belongs to, and how far its node has seen the catalog. It keeps a node
// from using a shared catalog that does not belong with its data directory: one that
// was reverted to an earlier state, or one that was restored from a backup after the WAL was written.
// It is safe for concurrent use.
type Guard struct {
	dir string
	// floor is the position at startup. While the node runs, its catalog notices a database that goes back.
	floor catalog.Position

	mu      sync.Mutex
	saved   catalog.Position   // The content of the file. Zero if there is none, as in directories of earlier releases.
	commits catalog.OwnCommits // Also in the file.
}

// New returns a guard that ignores, and replaces, what the data directory has recorded.
func New(dir string) *Guard { return &Guard{dir: dir} }

// Open reads the position that a data directory has recorded. The caller holds the directory's lock.
func Open(dir string) (*Guard, error) {
	name := filepath.Join(dir, positionName)
	var f positionFile
	text, err := os.ReadFile(name)
	if err == nil {
		if err = json.Unmarshal(text, &f); err == nil && f.Format != positionFormat {
			err = fmt.Errorf("unsupported format %d", f.Format)
		}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read %s: %w. If the catalog is up to date, run \"herringbone catalog claim\" to replace the file", name, err)
	}
	return &Guard{dir: dir, saved: f.Position, commits: f.Commits, floor: f.Position}, nil
}

// HasRecord reports whether a data directory has recorded a position.
func HasRecord(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, positionName))
	return err == nil
}

// Commits returns the value for catalog.Options.Commits.
func (g *Guard) Commits() catalog.OwnCommits {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.commits
}

// Seen returns the value for catalog.LogOptions.Seen.
func (g *Guard) Seen() catalog.Position { return g.floor }

// ForgetCommits removes the node's commits from the record in a data directory. A migration that renames
// the node's WAL drops their tokens.
func ForgetCommits(dir string) error {
	g, err := Open(dir)
	if err != nil || g.commits == (catalog.OwnCommits{}) {
		return err
	}
	return writePosition(dir, positionFile{Position: g.saved})
}

// Accept records in a data directory that it belongs with the catalog as it is now.
func Accept(ctx context.Context, c *catalog.Catalog, dir string) error {
	p, err := c.Position(ctx)
	if err != nil {
		return err
	}
	return writePosition(dir, positionFile{Position: p})
}

func writePosition(dir string, f positionFile) error {
	f.Format = positionFormat
	text, err := json.Marshal(f)
	if err == nil {
		err = fsys.Replace(filepath.Join(dir, positionName), append(text, '\n'))
	}
	if err != nil {
		return fmt.Errorf("record the catalog's position in the data directory: %w", err)
	}
	return nil
}

// Stale reports whether a catalog has lost commits.
func (g *Guard) Stale(ctx context.Context, c *catalog.Catalog) (bool, error) {
	if lacks, err := c.Lacks(ctx, g.Commits()); lacks || err != nil {
		return lacks, err
	}
	p, err := c.Position(ctx)
	return err == nil && p.Before(g.floor), err
}

// Verify implements catalog.Options.Verify.
func (g *Guard) Verify(p catalog.Position) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if p.Restored != 0 && p.Restored != g.saved.Restored {
		return g.enterRestoredLocked(p)
	}
	if p.Before(g.floor) {
		return series.Errorf(catalog.ErrWrongHistory, "the catalog is stale: it has version %d (epoch %d), but this node has seen version %d (epoch %d). "+
			"The database was probably restored from a dump, so samples would be missing and deleted samples would reappear. %s",
			p.Version, p.Epoch, g.floor.Version, g.floor.Epoch, owner.Remedies)
	}
	return nil
}

// enterRestoredLocked accepts a restored catalog unless the directory has a WAL. It records that before the node creates one.
func (g *Guard) enterRestoredLocked(p catalog.Position) error {
	entries, err := os.ReadDir(g.dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.Name() != "wal" && !strings.HasPrefix(e.Name(), manifest.ShardDir(0)) {
			continue
		}
		segments, err := wal.List(fsys.OS, filepath.Join(g.dir, e.Name()))
		if err != nil {
			return err
		}
		if len(segments) > 0 {
			return series.Errorf(catalog.ErrWrongHistory, "the catalog was restored from a backup at %s, but the WAL in %s does not belong to the restored store. "+
				"Replaying it would bring back writes made after the restore point: start this node with an empty data directory",
				time.UnixMilli(p.Restored).UTC().Format(time.RFC3339), g.dir)
		}
	}
	if err := writePosition(g.dir, positionFile{Position: p, Commits: g.commits}); err != nil {
		return err
	}
	g.saved = p
	return nil
}

// Run records the catalog's position whenever its version changes, until ctx ends. It returns an error that
// wraps catalog.ErrWrongHistory if the node must stop.
func (g *Guard) Run(ctx context.Context, c *catalog.Catalog, own *owner.Owner, log *slog.Logger) error {
	retry := background.Retry{What: "recording the catalog's position", First: time.Second, Most: time.Minute, Log: log}
	for {
		pause := recordEvery
		switch err := g.Record(ctx, c, own); {
		case errors.Is(err, catalog.ErrWrongHistory):
			return err
		case err == nil:
			retry.Succeeded()
		case errors.Is(err, catalog.ErrUnavailable) && c.Unavailable(): // The catalog reports its own outages.
		case ctx.Err() == nil:
			pause = retry.Failed(err)
		}
		if background.Sleep(ctx, pause) != nil {
			return nil
		}
	}
}

// Record verifies and records the catalog's position and the node's latest commits, unless they have been recorded already.
func (g *Guard) Record(ctx context.Context, c *catalog.Catalog, own *owner.Owner) error {
	g.mu.Lock()
	saved, savedCommits := g.saved, g.commits
	g.mu.Unlock()
	commits := c.OwnCommits()
	if !c.Known() || saved.Store != "" && saved.Version == c.Snapshot().Version() && reflect.DeepEqual(saved.Log, c.LogPosition()) && commits == savedCommits {
		return nil
	}
	p, err := c.Position(ctx)
	if err == nil && c.Shared() {
		err = g.Verify(p)
	}
	if err != nil {
		return err
	}
	// A start on an empty or foreign database must not erase the record. The owner reports its own errors.
	if p.Store != saved.Store && (p.Store == "" || own.Check(ctx) != nil) { // Check remembers an earlier success.
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if p.Before(g.saved) {
		p = g.saved
	}
	if reflect.DeepEqual(p, g.saved) && commits == g.commits {
		return nil
	}
	if err := writePosition(g.dir, positionFile{Position: p, Commits: commits}); err != nil {
		return err
	}
	g.saved, g.commits = p, commits
	return nil
}
