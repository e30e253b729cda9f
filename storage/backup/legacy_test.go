package backup_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"herringbone/internal/fsys"
	"herringbone/storage/backup"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

// backUpLegacy writes a restore point in the layout of version 0.3.0. A real one is tested in adapter/e2e.
func (l *location) backUpLegacy(n *node) time.Time {
	l.t.Helper()
	l.now = l.now.Add(time.Minute).Truncate(time.Second)
	stamp := l.now.UTC().Format("20060102T150405.000Z")
	dir, log := n.Log()
	z, err := zstd.NewWriter(nil)
	must(l.t, err)
	segments, err := wal.List(fsys.OS, dir)
	must(l.t, err)
	for _, number := range segments {
		content, err := os.ReadFile(filepath.Join(dir, wal.Name(number)))
		must(l.t, err)
		put(l.t, l.dir, fmt.Sprintf("_backup/logs/%s/%[1]s/%020d/%020d-%020d-%s.zst", log, number, 0, len(content), stamp), string(z.EncodeAll(content, nil)))
	}
	for name, content := range contents(l.t, filepath.Join(n.dir, "objects")) {
		if series.IsObjectName(name) {
			put(l.t, l.dir, name, content)
		}
	}
	name := "_backup/catalogs/" + stamp + "-abcdefgh.jsonl.zst"
	catalogtest.WriteCopy(l.t, n.catalog, l, name)
	put(l.t, l.dir, "_backup/points/"+stamp+"-abcdefgh.json", fmt.Sprintf(`{"catalog":%q,"version":%d}`, name, n.catalog.Snapshot().Version()))
	return l.now
}

// TestLegacyAdoption: the store continues in its old location, and expires only its own restore points.
func TestLegacyAdoption(t *testing.T) {
	n, other, l := open(t, t.TempDir()), open(t, t.TempDir()), newLocation(t)
	other.write("other", 1, 1)
	other.flush()
	foreign := l.backUpLegacy(other)
	for i := range int64(2) {
		n.write("a", i, 1)
		n.flush()
	}
	n.write("b", 1, 1)
	own := l.backUpLegacy(n)
	if _, err := l.continuous(open(t, t.TempDir())).Step(t.Context()); !errors.Is(err, backup.ErrForeign) {
		t.Errorf("a third store: %v", err)
	}
	l.wantRestored(newest, n.everything())
	was, c := n.everything(), l.continuous(n)
	for i := range int64(4) {
		n.write("c", i, 1)
		l.now = l.now.Add(2 * day)
		c.step()
		if l.expire(n, 3*day); i == 0 {
			l.wantRestored(backup.Selection{At: own}, was)
		}
	}
	l.now = l.now.Add(25 * time.Hour) // Each step has looked like a jump of the clock.
	if all := l.expire(n, 4*day); len(all) != 3 || !all[0].Time.Equal(foreign) || all[1].Legacy() {
		t.Errorf("left: %+v", all)
	}
	l.wantRestored(backup.Selection{At: foreign}, other.everything())
	l.wantRestored(newest, n.everything())
}

func TestLegacyEmptyReplacement(t *testing.T) {
	n, l := open(t, t.TempDir()), newLocation(t)
	n.write("a", 1, 1)
	n.flush()
	at := l.backUpLegacy(n)
	l.backUpLegacy(open(t, t.TempDir()))
	if err := l.verify(newest); !errors.Is(err, backup.ErrAmbiguous) || !strings.Contains(err.Error(), at.UTC().Format(backup.TimeLayout)) {
		t.Errorf("the newest restore point is of an empty store: %v", err)
	}
	l.wantRestored(backup.Selection{At: at}, n.everything())
}

// TestLegacyAmbiguousWAL: the location has WAL from before a restore to an earlier point, or from
// before the WAL was renamed.
func TestLegacyAmbiguousWAL(t *testing.T) {
	for _, renamed := range []bool{false, true} {
		n, l := open(t, t.TempDir()), newLocation(t)
		n.write("a", 1, 1)
		n.flush()
		at := l.backUpLegacy(n)
		for range 3 {
			n.write("a", 1, 1)
			n.flush()
		}
		n.write("abandoned", 1, 1)
		l.backUpLegacy(n)
		if renamed {
			dir := n.dir
			n = n.neighbour(t.TempDir(), "renamed")
			n.dir = dir
		} else {
			n = l.restore(backup.Selection{At: at})
		}
		l.backUpLegacy(n)
		if err := l.verify(newest); !errors.Is(err, backup.ErrAmbiguous) {
			t.Errorf("renamed %v: %v", renamed, err)
		}
		l.wantRestored(backup.Selection{AmbiguousWAL: backup.SkipAmbiguous}, "a [1] [1]\n")
		l.wantRestored(backup.Selection{AmbiguousWAL: backup.ReplayAmbiguous}, "a [1] [1]\nabandoned [1] [1]\n")
	}
}

// TestLegacyAfterCurrent: version 0.3.0 goes on writing after a later version, as it does after a rollback.
func TestLegacyAfterCurrent(t *testing.T) {
	n, l := open(t, t.TempDir()), newLocation(t)
	n.write("a", 1, 1)
	l.backUp(n)
	n.write("b", 1, 1)
	at, was := l.backUpLegacy(n), n.everything()
	l.wantRestored(newest, was)
	l.wantRestored(backup.Selection{At: at.Add(time.Hour)}, was)
	n.write("c", 1, 1)
	l.backUp(n)
	l.wantRestored(newest, n.everything())
	l.wantRestored(backup.Selection{At: at}, was)
}
