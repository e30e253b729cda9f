package backup_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage"
	"herringbone/storage/backup"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/fsys"
	"herringbone/storage/seed"
	"herringbone/storage/series"
)

// node is a store as a node has it.
type node struct {
	*storage.Store
	t       *testing.T
	dir     string
	bucket  bucket.Bucket
	catalog *catalog.Catalog
}

func open(t *testing.T, dir string) *node {
	t.Helper()
	b, err := bucket.Dir(fsys.OS, filepath.Join(dir, "objects"))
	if err != nil {
		t.Fatal(err)
	}
	c, err := catalog.OpenSQLite(t.Context(), filepath.Join(dir, "catalog.db"), catalog.DefaultOptions(), nil)
	if err != nil {
		t.Fatal(err)
	}
	o := storage.DefaultOptions()
	o.Dir, o.Retention = dir, 0
	s, err := storage.Open(t.Context(), fsys.OS, b, c, o, nil, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Replay(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = s.Close(), c.Close() })
	return &node{Store: s, t: t, dir: dir, bucket: b, catalog: c}
}

func (n *node) source() backup.Source {
	return backup.Source{Files: n.bucket, Export: n.catalog.Export}
}

func (n *node) log() backup.Log {
	return backup.Log{FS: fsys.OS, Dir: filepath.Join(n.dir, "wal"), Name: storage.DefaultOptions().Node, Node: "a"}
}

func (n *node) write(name string, t int64, v float64) {
	n.t.Helper()
	key := series.AppendKeyLabel(series.AppendKeyLabel(nil, "__name__", "m"), "series", name)
	b := &series.Batch{Entries: []series.Entry{{Key: key, Samples: 1}}, Samples: []series.Sample{{T: t, V: v}}}
	if _, err := n.Append(n.t.Context(), series.DefaultTenant, b); err != nil {
		n.t.Fatal(err)
	}
}

// everything is all that queries see.
func (n *node) everything() string {
	n.t.Helper()
	all, err := n.Select(n.t.Context(), series.DefaultTenant, series.Query{MinT: math.MinInt64, MaxT: math.MaxInt64})
	if err != nil {
		n.t.Fatal(err)
	}
	defer all.Close()
	var text strings.Builder
	for all.Next() {
		var samples series.Samples
		if err := all.At().Read(&samples); err != nil {
			n.t.Fatal(err)
		}
		fmt.Fprintln(&text, all.At().Labels(), samples)
	}
	if err := all.Err(); err != nil {
		n.t.Fatal(err)
	}
	return text.String()
}

// fragile is a bucket that fails from some operation on, as if the process had been killed there.
type fragile struct {
	bucket.Bucket
	left atomic.Int64
}

var errKilled = errors.New("killed")

func (f *fragile) Create(ctx context.Context, name string) (bucket.Writer, error) {
	if f.left.Add(-1) < 0 {
		return nil, errKilled
	}
	w, err := f.Bucket.Create(ctx, name)
	return &fragileWriter{w, f}, err
}

func (f *fragile) Delete(ctx context.Context, name string) error {
	if f.left.Add(-1) < 0 {
		return errKilled
	}
	return f.Bucket.Delete(ctx, name)
}

type fragileWriter struct {
	bucket.Writer
	of *fragile
}

func (w *fragileWriter) Commit() error {
	if w.of.left.Add(-1) < 0 {
		return errors.Join(errKilled, w.Abort())
	}
	return w.Writer.Commit()
}

func directory(t *testing.T) bucket.Bucket {
	t.Helper()
	b, err := bucket.Dir(fsys.OS, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func restore(t *testing.T, from bucket.Bucket, at time.Time) (*node, backup.Restored, error) {
	t.Helper()
	dir := t.TempDir()
	to, err := bucket.Dir(fsys.OS, filepath.Join(dir, "objects"))
	if err != nil {
		t.Fatal(err)
	}
	r, err := backup.Restore(t.Context(), backup.RestoreOptions{
		From: from, At: at, FS: fsys.OS, Dir: dir, Node: storage.DefaultOptions().Node, Catalog: filepath.Join(dir, "catalog.db"),
		Owner: owner.Options{Bucket: to, Place: dir, Alone: true},
	})
	if err != nil {
		return nil, r, err
	}
	return open(t, dir), r, nil
}

// TestRestoreIsWhatWasBackedUp: in a random history of writes, deletes and flushes, during which the backup is
// killed again and again, each point that was made is restored as the store was at that time.
func TestRestoreIsWhatWasBackedUp(t *testing.T) {
	rnd := seed.Rand(t)
	n := open(t, t.TempDir())
	to := &fragile{Bucket: directory(t)}
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	clock := func() time.Time { return now }
	b, killed := backup.New(n.source(), to, clock), 0
	was := map[time.Time]string{}
	for range 40 {
		n.step(rnd)
		now = now.Add(time.Minute)
		to.left.Store(math.MaxInt64)
		if rnd.IntN(2) == 0 {
			to.left.Store(rnd.Int64N(10))
		}
		err := b.CopyLog(t.Context(), n.log())
		if err == nil {
			_, err = b.Run(t.Context(), []int64{0, n.catalog.Snapshot().Version()}[rnd.IntN(2)])
		}
		if err == nil {
			was[now] = n.everything()
		} else if errors.Is(err, errKilled) {
			b = backup.New(n.source(), to, clock)
			killed++
		} else {
			t.Fatal(err)
		}
	}
	if killed < 3 || len(was) < 3 {
		t.Fatalf("killed %d times, %d points", killed, len(was))
	}
	list, err := backup.Points(t.Context(), to)
	if err != nil || len(list) != len(was) {
		t.Fatalf("%d points of %d are listed, %v", len(list), len(was), err)
	}
	for i, p := range list {
		if i%4 > 0 && i < len(list)-1 {
			continue
		}
		r, _, err := restore(t, to, p.Time.Add(time.Second))
		if err != nil {
			t.Fatal(err)
		}
		if is := r.everything(); is != was[p.Time] {
			t.Errorf("restored to %v:\n%s\nit was:\n%s", p.Time, is, was[p.Time])
		}
		r.write("new", 1, 1) // It goes on as any store.
		if err := r.Flush(t.Context()); err != nil {
			t.Error(err)
		}
	}
	t.Logf("killed %d times, %d points", killed, len(was))
}

// step does something at random.
func (n *node) step(rnd *rand.Rand) {
	n.t.Helper()
	for range rnd.IntN(20) {
		n.write(string(rune('a'+rnd.IntN(5))), rnd.Int64N(30)*1000, float64(rnd.IntN(1000)))
	}
	switch rnd.IntN(5) {
	case 0:
		if err := n.Flush(n.t.Context()); err != nil {
			n.t.Fatal(err)
		}
	case 1:
		from := rnd.Int64N(30) * 1000
		_, err := n.Delete(n.t.Context(), series.DefaultTenant, from, from+5000, []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "series", string(rune('a'+rnd.IntN(5))))})
		if err != nil {
			n.t.Fatal(err)
		}
	}
}

// flip damages a byte of the first object whose name begins so.
func flip(t *testing.T, b bucket.Bucket, prefix string) string {
	t.Helper()
	var name string
	if err := b.List(t.Context(), prefix, func(i bucket.Info) error { name = i.Name; return nil }); err != nil || name == "" {
		t.Fatalf("no object %s, %v", prefix, err)
	}
	o, err := b.Open(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	defer o.Close()
	text := make([]byte, o.Size())
	if _, err := o.ReadAt(text, 0); err != nil && !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	text[len(text)/2] ^= 1
	if err := b.Delete(t.Context(), name); err != nil {
		t.Fatal(err)
	}
	w, err := b.Create(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(text); err != nil {
		t.Fatal(err)
	}
	if err := w.Commit(); err != nil {
		t.Fatal(err)
	}
	return name
}

// TestDamagedBackupIsFound: a flipped byte is named, by verify and by restore.
func TestDamagedBackupIsFound(t *testing.T) {
	n, to := open(t, t.TempDir()), directory(t)
	n.write("a", 1, 1)
	if err := n.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	n.write("a", 2, 2)
	b := backup.New(n.source(), to, nil)
	if err := b.CopyLog(t.Context(), n.log()); err != nil {
		t.Fatal(err)
	}
	p, err := b.Run(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	verify := func() []string {
		t.Helper()
		found, err := backup.Verify(t.Context(), to, p, t.TempDir(), &backup.Progress{})
		if err != nil {
			t.Fatal(err)
		}
		return found
	}
	if found := verify(); len(found) > 0 {
		t.Fatalf("a sound backup has findings: %q", found)
	}
	name := flip(t, to, string(series.DefaultTenant)+"/")
	if found := verify(); len(found) != 1 || !strings.Contains(found[0], name) {
		t.Errorf("findings %q, want one of %s", found, name)
	}
	if _, _, err := restore(t, to, time.Time{}); err == nil || !strings.Contains(err.Error(), name) {
		t.Errorf("restore says %v, which does not name %s", err, name)
	}
	name = flip(t, to, "_backup/logs/")
	if found := verify(); len(found) != 2 || !strings.Contains(found[1], name) {
		t.Errorf("findings %q, want one of %s", found, name)
	}
}

// TestExpire: old points go with what only they need, and what is left can be restored.
func TestExpire(t *testing.T) {
	n, to := open(t, t.TempDir()), directory(t)
	now := time.Now().Add(-12 * 24 * time.Hour)
	b := backup.New(n.source(), to, func() time.Time { return now })
	var was string
	for day := range 12 {
		for range 3 {
			n.write("a", int64(day), float64(day))
			if err := errors.Join(n.Flush(t.Context()), b.CopyLog(t.Context(), n.log())); err != nil {
				t.Fatal(err)
			}
			if _, err := b.Run(t.Context(), 0); err != nil {
				t.Fatal(err)
			}
			now = now.Add(8 * time.Hour)
		}
		was = n.everything()
	}
	now = now.Add(48 * time.Hour) // Objects are as old as they are.
	if err := b.Expire(t.Context(), 6*24*time.Hour); err != nil {
		t.Fatal(err)
	}
	list, err := backup.Points(t.Context(), to)
	if err != nil {
		t.Fatal(err)
	}
	if len(list) < 3 || len(list) > 5 { // One a day; the last two days have none.
		t.Errorf("%d points are kept", len(list))
	}
	catalogs := 0
	// Those of the last day may belong to another process.
	if err := to.List(t.Context(), "_backup/catalogs/", func(bucket.Info) error { catalogs++; return nil }); err != nil || catalogs > len(list)+3 {
		t.Errorf("%d catalogs are kept for %d points, %v", catalogs, len(list), err)
	}
	r, _, err := restore(t, to, time.Time{})
	if err != nil {
		t.Fatal(err)
	}
	if is := r.everything(); is != was {
		t.Errorf("restored:\n%s\nit was:\n%s", is, was)
	}
	if _, _, err := restore(t, to, list[0].Time.Add(-time.Hour)); !errors.Is(err, backup.ErrNoPoint) {
		t.Errorf("a time before all points: %v", err)
	}
}

// copying is a bucket whose store makes copies of what is in another one, if it wants to.
type copying struct {
	bucket.Bucket
	wants bool
}

func (c copying) CopyFrom(ctx context.Context, from any, name string, size int64, sha256 [32]byte) (bool, error) {
	if !c.wants {
		return false, nil
	}
	o, err := from.(unreadable).Bucket.Open(ctx, name)
	if err != nil {
		return false, err
	}
	defer o.Close()
	w, err := c.Create(ctx, name)
	if err != nil {
		return false, err
	}
	same, err := backup.Compare(w, o, catalog.ExportedFile{Name: name, Size: size, SHA256: sha256})
	return same, errors.Join(err, w.Commit())
}

// unreadable is a bucket from which this process gets no byte.
type unreadable struct{ bucket.Bucket }

var errRead = errors.New("read by this process")

func (unreadable) Open(context.Context, string) (bucket.Object, error) { return nil, errRead }

// TestStoreMakesTheCopies: where the store can copy files itself, this process does not read them.
func TestStoreMakesTheCopies(t *testing.T) {
	n := open(t, t.TempDir())
	n.write("a", 1, 1)
	if err := n.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	from, to := n.source(), directory(t)
	from.Files = unreadable{n.bucket}
	if _, err := backup.New(from, copying{to, false}, nil).Run(t.Context(), 0); !errors.Is(err, errRead) {
		t.Errorf("the store makes no copies, and the bytes are not asked for: %v", err)
	}
	if _, err := backup.New(from, copying{to, true}, nil).Run(t.Context(), 0); err != nil {
		t.Fatal(err)
	}
	r, _, err := restore(t, to, time.Time{})
	if err != nil {
		t.Fatal(err)
	}
	if is, was := r.everything(), n.everything(); is != was {
		t.Errorf("restored:\n%s\nit was:\n%s", is, was)
	}
}
