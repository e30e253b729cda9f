package backup_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"herringbone/internal/integrationtest"
	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/backup"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/storagetest"
)

func (n *node) randomStep(rnd *rand.Rand) {
	n.t.Helper()
	name := func() string { return string(rune('a' + rnd.IntN(5))) }
	for range rnd.IntN(10) {
		n.write(name(), rnd.Int64N(30)*1000, float64(rnd.IntN(1000)))
	}
	switch rnd.IntN(5) {
	case 0:
		n.flush()
	case 1:
		from := rnd.Int64N(30) * 1000
		n.remove(name(), from, from+5000)
	}
}

// TestRandomHistory writes, deletes, kills the backup, expires restore points, and continues from earlier
// ones with the same location. Every restore point must equal the store at its time.
func TestRandomHistory(t *testing.T) {
	rnd := seed.Rand(t)
	n, l := open(t, t.TempDir()), newLocation(t)
	to := &fragile{Bucket: l.Bucket}
	l.Bucket = to
	c, was := l.continuous(n), map[time.Time]string{}
	for step := range tier.Size(24, 40, 40) {
		n.randomStep(rnd)
		l.now = l.now.Add(time.Duration(rnd.IntN(8)) * time.Hour)
		if to.left.Store(math.MaxInt64); step%3 == 1 {
			to.left.Store(rnd.Int64N(6))
		}
		p, err := c.Step(t.Context())
		if err == nil {
			was[p.Time] = n.everything()
			err = l.onDemand(n).Expire(t.Context(), 72*time.Hour)
		}
		if errors.Is(err, errKilled) {
			c = l.continuous(n)
		} else {
			must(t, err)
		}
		if step%8 == 7 {
			all, err := backup.Points(t.Context(), l)
			must(t, err)
			n = l.restore(backup.Selection{At: all[rnd.IntN(len(all))].Time})
			c = l.continuous(n)
		}
	}
	all, err := backup.Points(t.Context(), l)
	must(t, err)
	if len(all) < 3 || len(all) >= len(was) {
		t.Fatalf("%d of %d restore points are left", len(all), len(was))
	}
	for _, p := range all {
		l.wantRestored(backup.Selection{At: p.Time}, was[p.Time])
	}
}

func TestRestorePointHasCurrentAccess(t *testing.T) {
	n, l := open(t, t.TempDir()), newLocation(t)
	c := l.continuous(n)
	c.step()
	must(t, n.catalog.UpdateAccess(t.Context(), "tenant/a", func(string) (string, error) { return "5y", nil }))
	c.step()
	access, err := l.restore(newest).catalog.Access(t.Context(), -1)
	if err != nil || access.Notes["tenant/a"] != "5y" {
		t.Errorf("restored access: %v, %v", access, err)
	}
}

// TestFollower: the leader's restore points include the WAL of other nodes, and their lag only falls when
// such a restore point exists. The WAL of a node that is gone is eventually dropped.
func TestFollower(t *testing.T) {
	a, l := open(t, t.TempDir()), newLocation(t)
	b := a.neighbour(t.TempDir(), "b")
	leader, follower := l.continuous(a), l.continuous(b)
	follower.follows = true
	b.write("b", 1, 1)
	l.now = l.now.Add(24 * time.Hour)
	written := l.now.Add(-time.Minute)
	follower.step()
	if follower.covered().After(written) {
		t.Error("the lag fell although there is no restore point")
	}
	leader.step()
	follower.step()
	if !follower.covered().After(written) || !leader.covered().After(written) {
		t.Error("the lag did not fall after a restore point")
	}
	restarted := l.continuous(b)
	restarted.follows = true
	l.now = l.now.Add(10 * time.Minute)
	restarted.step()
	if restarted.covered().After(written.Add(5 * time.Minute)) {
		t.Error("a restart reset the lag")
	}
	l.wantRestored(newest, "b [1] [1]\n")
	l.now = l.now.Add(2 * time.Hour)
	a.write("b", 1, 2)
	a.flush()
	leader.step()
	l.wantRestored(newest, "b [1] [2]\n")
}

func TestLocationIsRefused(t *testing.T) {
	n, other := open(t, t.TempDir()), open(t, t.TempDir())
	other.write("a", 1, 1)
	for name, fill := range map[string]func(*location){
		"another store's backup": func(l *location) { l.backUp(other) },
		"the same without its mark": func(l *location) {
			l.backUp(other)
			must(t, os.Remove(filepath.Join(l.dir, "_backup/owner.json")))
		},
		"a live bucket":   func(l *location) { must(t, os.CopyFS(l.dir, os.DirFS(filepath.Join(other.dir, "objects")))) },
		"unrelated files": func(l *location) { put(t, l.dir, "notes.txt", "x") },
		"a later format": func(l *location) {
			put(t, l.dir, "_backup/owner.json", fmt.Sprintf(`{"format":3,"checksum":"%x"}`+"\n", sha256.Sum256([]byte(`{"format":3`))))
		},
	} {
		l := newLocation(t)
		fill(l)
		before := contents(t, l.dir)
		_, continuous := l.continuous(n).Step(t.Context())
		_, onDemand := l.onDemand(n).Run(t.Context())
		for _, err := range []error{continuous, onDemand} {
			if !errors.Is(err, backup.ErrForeign) && !errors.Is(err, backup.ErrFormat) {
				t.Errorf("%s: %v", name, err)
			}
		}
		if !maps.Equal(before, contents(t, l.dir)) {
			t.Errorf("%s: the location was changed", name)
		}
	}
}

// TestTwoCopiesOfAStore: a restore drill does not take the location from production, and a store that
// was replaced long ago does not take it back.
func TestTwoCopiesOfAStore(t *testing.T) {
	l := newLocation(t)
	production := l.continuous(open(t, t.TempDir()))
	production.step()
	drill := l.continuous(l.restore(newest))
	drill.step()
	production.step()
	if _, err := drill.Step(t.Context()); !errors.Is(err, backup.ErrSuperseded) {
		t.Errorf("the drill: %v", err)
	}
	production.step()
	replacement := l.continuous(l.restore(newest))
	l.now = l.now.Add(time.Hour)
	replacement.step()
	if _, err := production.Step(t.Context()); !errors.Is(err, backup.ErrSuperseded) {
		t.Errorf("the replaced store: %v", err)
	}
	replacement.step()
}

// TestNextBackupRepairs damages each object in turn.
func TestNextBackupRepairs(t *testing.T) {
	for how, harm := range harms {
		n, l := open(t, t.TempDir()), newLocation(t)
		n.write("a", 1, 1)
		n.flush()
		n.write("a", 2, 2)
		c := l.continuous(n)
		first := c.step()
		for name, content := range contents(t, l.dir) {
			harm(t, l.dir, name, content)
			c.step()
			if err := l.verify(newest); err != nil {
				t.Errorf("%s was %s: %v", name, how, err)
			}
			if strings.Contains(name, "/points/") || name == first.Catalog.Name { // These are replaced, not repaired.
				put(t, l.dir, name, content)
			}
		}
		must(t, l.verify(backup.Selection{At: first.Time}))
	}
}

func onlyFile(n *node) *manifest.File {
	for f := range n.catalog.Snapshot().All() {
		return f
	}
	return nil
}

func TestChecksumRepairsBitRot(t *testing.T) {
	n, l := open(t, t.TempDir()), newLocation(t)
	n.write("a", 1, 1)
	l.backUp(n)
	name := onlyFile(n).Name
	harms["flipped"](t, l.dir, name, contents(t, l.dir)[name])
	must(t, os.Chtimes(filepath.Join(l.dir, name), time.Unix(1, 0), time.Unix(1, 0)))
	b := l.onDemand(n)
	b.Checksum = true
	_, err := b.Run(t.Context())
	must(t, err)
	l.wantRestored(newest, n.everything())
}

// TestFileDamagedInTheStore: the restore point says what it lacks, and does not count for the lag.
func TestFileDamagedInTheStore(t *testing.T) {
	n, l := open(t, t.TempDir()), newLocation(t)
	c := l.continuous(n)
	complete := c.step()
	n.write("a", 1, 1)
	n.flush()
	name, objects := onlyFile(n).Name, filepath.Join(n.dir, "objects")
	harms["flipped"](t, objects, name, contents(t, objects)[name])
	l.now = l.now.Add(time.Hour)
	if p, err := c.Step(t.Context()); err == nil || p.Skipped[name] == "" || c.covered().After(complete.Time.Add(time.Minute)) {
		t.Errorf("restore point %+v, error %v, covered until %v", p, err, c.covered())
	}
	r, err := restoreInto(t.Context(), l, newest, target(t.TempDir()))
	if verified := l.verify(newest); err != nil || len(r.Findings) != 1 || verified == nil || verified.Error() != r.Findings[0] {
		t.Errorf("restore: %q, %v; verify: %v", r.Findings, err, verified)
	}
}

// copying is a bucket whose object store copies files itself. An asynchronous copy that failed leaves an empty object.
type copying struct {
	bucket.Bucket
	t     *testing.T
	from  bucket.Bucket
	fails bool
}

func (c copying) Remote() bucket.Remote { return copyingStore{copying: c} }

type copyingStore struct {
	bucket.Remote
	copying copying
}

func (s copyingStore) CopyFrom(ctx context.Context, _ any, name string, size int64, sum [32]byte) (bool, error) {
	c := s.copying
	if c.fails {
		storagetest.Put(c.t, c.Bucket, name, "")
		return true, nil
	}
	return true, backup.CopyFile(ctx, c.from, c.Bucket, catalog.ExportedFile{Name: name, Size: size, SHA256: sum}, nil)
}

type unreadable struct{}

func (unreadable) Open(context.Context, string) (bucket.Object, error) {
	return nil, errors.New("the file was downloaded")
}

func TestServerSideCopy(t *testing.T) {
	n := open(t, t.TempDir())
	n.write("a", 1, 1)
	n.flush()
	for _, fails := range []bool{false, true} {
		l := newLocation(t)
		b := l.onDemand(n)
		if b.To = (copying{l.Bucket, t, n.bucket, fails}); !fails {
			b.From.Files = unreadable{}
		}
		_, err := b.Run(t.Context())
		must(t, err)
		l.wantRestored(newest, n.everything())
	}
}

// halfWriter drops the second half of a response body.
type halfWriter struct{ http.ResponseWriter }

func (w halfWriter) Write(p []byte) (int, error) {
	_, err := w.ResponseWriter.Write(p[:len(p)/2])
	return len(p), err
}

// TestRemote covers tenant names that need escaping or look like a lock file, and a broken connection.
func TestRemote(t *testing.T) {
	n, l := open(t, t.TempDir()), newLocation(t)
	for _, tenant := range []series.Tenant{"example.com", "LOCK"} {
		b := &series.Batch{Entries: []series.Entry{{Key: series.AppendKeyLabel(nil, "__name__", "m"), Samples: 1}}, Samples: []series.Sample{{T: 1}}}
		_, err := n.Append(t.Context(), tenant, b)
		must(t, err)
	}
	put(t, l.dir, "LOCK", "") // Left by version 0.3.0.
	h := &backup.Handler{Catalog: n.catalog, Files: n.bucket, Flush: n.FlushAll}
	for _, broken := range []bool{true, false} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if broken && strings.Contains(r.URL.Path, "/files/") {
				w = halfWriter{w}
			}
			h.ServeHTTP(w, r)
		}))
		defer server.Close()
		base, err := url.Parse(server.URL)
		must(t, err)
		p, err := (&backup.Backup{From: backup.Remote(base, http.DefaultClient), To: l.Bucket}).Run(t.Context())
		all, _ := backup.Points(t.Context(), l)
		if broken && (err == nil || errors.Is(err, backup.ErrDamaged) || len(all) > 0) || !broken && (err != nil || p.Files != 2 || len(p.Skipped) > 0) {
			t.Errorf("broken connection %v: restore points %+v, error %v", broken, all, err)
		}
	}
	must(t, l.verify(newest))
}

// TestReplacedCopyWithoutRestorePoints: the restore points of a replaced store have expired when it starts again.
func TestReplacedCopyWithoutRestorePoints(t *testing.T) {
	l := newLocation(t)
	replaced := l.continuous(open(t, t.TempDir()))
	replaced.step()
	n := l.restore(newest)
	production := l.continuous(n)
	for range 3 {
		l.now = l.now.Add(2 * day)
		production.step()
	}
	if all := l.expire(n, 3*day); all[0].Timeline != all[len(all)-1].Timeline {
		t.Fatalf("the first timeline has not expired: %+v", all)
	}
	if _, err := replaced.Step(t.Context()); !errors.Is(err, backup.ErrSuperseded) {
		t.Errorf("the replaced store: %v", err)
	}
	production.step()
}

func TestWarningAboutDrill(t *testing.T) {
	l := newLocation(t)
	production := l.continuous(open(t, t.TempDir()))
	last := production.step()
	l.continuous(l.restore(newest)).step()
	s, err := backup.Load(t.Context(), l, newest)
	must(t, err)
	if len(s.Warnings) != 1 || !strings.Contains(s.Warnings[0], "--at="+last.Time.Format(backup.TimeLayout)) {
		t.Errorf("after the drill's restore point: %q", s.Warnings)
	}
	production.step()
	s, err = backup.Load(t.Context(), l, newest)
	if must(t, err); len(s.Warnings) > 0 {
		t.Errorf("after the next restore point of production: %q", s.Warnings)
	}
}

// TestForgottenNode: its WAL does not undo later writes.
func TestForgottenNode(t *testing.T) {
	a, l := open(t, t.TempDir()), newLocation(t)
	b := a.neighbour(t.TempDir(), "b")
	b.write("x", 1, 1)
	before := l.continuous(b).step()
	for _, name := range []string{"b", "a node without a backup"} {
		must(t, backup.Forget(t.Context(), a.catalog, name))
	}
	a.write("x", 1, 2)
	a.flush()
	l.continuous(a).step()
	l.wantRestored(newest, "x [1] [2]\n")
	l.wantRestored(backup.Selection{At: before.Time}, "x [1] [1]\n")
}

func TestDirectoryOfAnotherUser(t *testing.T) {
	integrationtest.NeedsRoot(t, "change the owner of a directory")
	l := newLocation(t)
	must(t, backup.CheckUser(l.dir))
	l.backUp(open(t, t.TempDir()))
	must(t, backup.CheckUser(l.dir))
	must(t, os.Chown(filepath.Join(l.dir, "_backup"), os.Geteuid()+1, -1))
	before := contents(t, l.dir)
	if err := backup.CheckUser(l.dir); !errors.Is(err, series.ErrInvalid) || !maps.Equal(before, contents(t, l.dir)) {
		t.Errorf("the backup of another user: %v", err)
	}
}
