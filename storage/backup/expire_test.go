package backup_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"herringbone/storage/backup"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

const day = 24 * time.Hour

func (l *location) expire(n *node, keep time.Duration) []backup.Point {
	l.t.Helper()
	must(l.t, l.onDemand(n).Expire(l.t.Context(), keep))
	all, err := backup.Points(l.t.Context(), l)
	must(l.t, err)
	return all
}

func (l *location) count(part string) (n int) {
	for name := range contents(l.t, l.dir) {
		if strings.Contains(name, part) {
			n++
		}
	}
	return n
}

// TestExpire: old restore points go, with what only they need, and nothing else does.
func TestExpire(t *testing.T) {
	n, l := open(t, t.TempDir()), newLocation(t)
	l.now = time.Date(2026, 1, 1, 1, 0, 0, 0, time.UTC)
	c := l.continuous(n)
	for i := range int64(30) { // Each restore point has one file and one WAL segment of its own.
		if f := onlyFile(n); f != nil {
			_, err := n.catalog.Commit(t.Context(), manifest.Edit{Token: f.ID, Remove: []string{f.ID}})
			must(t, err)
		}
		n.write("a", i, 1)
		n.flush()
		n.write("b", i, 1)
		c.step()
		l.now = l.now.Add(8 * time.Hour)
	}
	stranger := series.ObjectName("other", manifest.Samples, 1, 1, "", 0, onlyFile(n).ID)
	put(t, l.dir, stranger, "x")
	l.now = l.now.Add(day)
	all := l.expire(n, 5*day)
	if len(all) != 4 || l.count("/catalogs/") != 4 || l.count("/logs/") != 4 || l.count("default/") != 4 || l.count(stranger) != 1 {
		t.Errorf("left: %d restore points, %d catalogs, %d ranges, %d files, %d unrelated files",
			len(all), l.count("/catalogs/"), l.count("/logs/"), l.count("default/"), l.count(stranger))
	}
	for _, p := range all {
		must(t, l.verify(backup.Selection{At: p.Time}))
	}
	if _, err := backup.Load(t.Context(), l, backup.Selection{At: all[0].Time.Add(-time.Millisecond)}); !errors.Is(err, backup.ErrNoPoint) {
		t.Errorf("a time before all restore points: %v", err)
	}
}

func TestClockJump(t *testing.T) {
	n, l := open(t, t.TempDir()), newLocation(t)
	for range 3 {
		l.backUp(n)
		l.now = l.now.Add(day)
	}
	l.now = l.now.Add(1000 * day)
	l.backUp(n)
	if all := l.expire(n, 30*day); len(all) != 4 {
		t.Errorf("%d of 4 restore points survived a clock jump", len(all))
	}
	l.now = l.now.Add(-1000 * day)
	n.write("a", 1, 1)
	l.backUp(n)
	l.wantRestored(newest, n.everything())
}

// A jump that is shorter than the retention period neither expires nor thins out anything for a day, and nor does its correction.
func TestExpiryWaitsAfterAJump(t *testing.T) {
	const keep = 5 * day
	for _, jump := range []time.Duration{3 * day, -3 * day} {
		for _, corrected := range []bool{false, true} {
			n, l := open(t, t.TempDir()), newLocation(t)
			l.now = time.Date(2026, 1, 1, 1, 0, 0, 0, time.UTC)
			backUpAfter := func(d time.Duration) []backup.Point {
				l.now = l.now.Add(d)
				l.backUp(n)
				return l.expire(n, keep)
			}
			var before []backup.Point
			for _, hours := range []time.Duration{0, 23, 23, 23, 2, 2, 2} {
				before = backUpAfter(hours * time.Hour)
			}
			steps := []time.Duration{jump, 20 * time.Minute}
			if corrected {
				steps = append(steps, -jump)
			}
			for i, step := range steps {
				if all := backUpAfter(step); len(all) != len(before)+i+1 {
					t.Fatalf("jump of %v, step %d: %d of %d restore points are left", jump, i, len(all), len(before)+i+1)
				}
			}
			backUpAfter(13 * time.Hour)
			if all := backUpAfter(13 * time.Hour); len(all) >= len(before)+len(steps)+2 {
				t.Errorf("jump of %v: nothing has expired after the wait", jump)
			}
		}
	}
}

// TestCorruptManifest: it hinders neither listing nor expiry, and does not displace an intact restore point.
func TestCorruptManifest(t *testing.T) {
	n, l := open(t, t.TempDir()), newLocation(t)
	l.now = time.Date(2026, 1, 1, 1, 0, 0, 0, time.UTC)
	l.backUp(n)
	intact, corrupt := l.backUp(n), l.backUp(n)
	for name, content := range contents(t, l.dir) {
		if strings.Contains(content, corrupt.Catalog.Name) {
			harms["flipped"](t, l.dir, name, content)
		}
	}
	l.now = l.now.Add(12 * time.Hour)
	l.backUp(n)
	if all := l.expire(n, 30*day); len(all) != 3 || !all[0].Time.Equal(intact.Time) || all[1].Damage == nil {
		t.Errorf("left: %+v", all)
	}
}

func TestExactTimeAfterClockWasSetBack(t *testing.T) {
	n, l := open(t, t.TempDir()), newLocation(t)
	n.write("a", 1, 1)
	first, was := l.backUp(n), n.everything()
	l.now = l.now.Add(-time.Hour)
	n.write("b", 1, 1)
	l.backUp(n)
	l.wantRestored(backup.Selection{At: first.Time}, was)
}

// TestExpiryDuringRestore: the files of a recent restore point outlive its manifest.
func TestExpiryDuringRestore(t *testing.T) {
	n, l := open(t, t.TempDir()), newLocation(t)
	l.now = time.Date(2026, 1, 1, 1, 0, 0, 0, time.UTC)
	n.write("a", 1, 1)
	l.backUp(n)
	s, err := backup.Load(t.Context(), l, newest)
	must(t, err)
	f := onlyFile(n)
	_, err = n.catalog.Commit(t.Context(), manifest.Edit{Token: f.ID, Remove: []string{f.ID}})
	must(t, err)
	l.backUp(n)
	l.now = l.now.Add(2 * time.Hour)
	if all := l.expire(n, 30*day); len(all) != 1 {
		t.Fatalf("left: %+v", all)
	}
	_, err = s.Restore(t.Context(), target(t.TempDir()))
	must(t, err)
	l.now = l.now.Add(day)
	if l.expire(n, 30*day); l.count(f.Name) != 0 || l.count("/catalogs/") != 1 {
		t.Errorf("left after a day: %d files, %d catalogs", l.count(f.Name), l.count("/catalogs/"))
	}
}
