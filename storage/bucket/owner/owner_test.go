package owner

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"herringbone/internal/fsys"
	"herringbone/storage/bucket"
	"herringbone/storage/series"
)

// notes are a catalog in memory, whose export is their number.
type notes struct {
	mu    sync.Mutex
	noted map[string]string
	files map[string]bool
}

func newNotes(files ...string) *notes {
	n := &notes{noted: map[string]string{}, files: map[string]bool{}}
	for _, f := range files {
		n.files[f] = true
	}
	return n
}

// copied is the same catalog at another place.
func (n *notes) copied() *notes {
	return &notes{noted: maps.Clone(n.noted), files: maps.Clone(n.files)}
}

func (n *notes) BucketProperty(_ context.Context, name string) (string, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.noted[name], nil
}

func (n *notes) UpdateBucketProperty(_ context.Context, name string, change func(string) string) (string, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.noted[name] = change(n.noted[name])
	return n.noted[name], nil
}

func (n *notes) CountObjects(_ context.Context, names []string) (count int, err error) {
	for _, name := range names {
		if n.files[name] {
			count++
		}
	}
	return count, nil
}

func (n *notes) Export(_ context.Context, begin func() (io.Writer, error)) (int64, error) {
	for range 2 { // As after an error of the database.
		w, err := begin()
		if err != nil {
			return 0, err
		}
		if _, err := fmt.Fprint(w, len(n.files)); err != nil {
			return 0, err
		}
	}
	return 1, nil
}

// rig is a bucket and a clock, which the times of objects follow.
type rig struct {
	t      *testing.T
	now    time.Time
	bucket *bucket.Directory
}

func newRig(t *testing.T, objects ...string) *rig {
	b, err := bucket.Dir(fsys.OS, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	r := &rig{t: t, now: time.Now(), bucket: b}
	for _, name := range objects {
		w, err := b.Create(t.Context(), name)
		if err == nil {
			err = w.Commit()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return r
}

// node is one that has just been started.
func (r *rig) node(n *notes, alone bool) *Owner {
	return New(Options{Catalog: n, Bucket: r.bucket, Place: "the bucket", Self: "somebody", Alone: alone,
		Log: slog.New(slog.DiscardHandler), Now: func() time.Time { return r.now }})
}

// pass lets time pass, in which the nodes write copies as they do.
func (r *rig) pass(d time.Duration, running ...*Owner) {
	for ; d > 0; d -= copyInterval {
		r.now = r.now.Add(copyInterval)
		for _, o := range running {
			_ = o.Save(r.t.Context()) // What became of it shows later.
			r.date(o.last)
		}
	}
}

func (r *rig) date(name string) {
	r.t.Helper()
	if name == "" {
		return
	}
	path, err := r.bucket.Path(name)
	if err == nil {
		if err = os.Chtimes(path, r.now, r.now); errors.Is(err, os.ErrNotExist) {
			err = nil
		}
	}
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) may(o *Owner, want bool, wantErr error) {
	r.t.Helper()
	may, err := o.MayDelete(r.t.Context(), r.now)
	if may != want || !errors.Is(err, wantErr) {
		r.t.Fatalf("may delete: %t, %v; want %t, %v", may, err, want, wantErr)
	}
	r.date(o.last)
}

func object(i int) string { return series.ObjectName("t", "samples", 20000, 1, "", 0, fmt.Sprint(i)) }

// TestWhoseBucket: a bucket is the first catalog's, if it is empty or has files of that one.
func TestWhoseBucket(t *testing.T) {
	full := []string{object(1), object(2), "somebody/else.csv"}
	tests := map[string]struct {
		objects []string
		catalog *notes
		want    error
	}{
		"an empty one":                  {nil, newNotes(), nil},
		"one with objects of others":    {[]string{"reports/1.csv"}, newNotes(), nil},
		"a released version's":          {full, newNotes(object(2)), nil},
		"a lost catalog's":              {full, newNotes(), ErrUnknownFiles},
		"another catalog's from before": {full, newNotes(object(3)), ErrUnknownFiles},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, tt.objects...)
			for range 2 { // A second start finds the same.
				if err := r.node(tt.catalog, false).Check(t.Context()); !errors.Is(err, tt.want) || IsOwnershipError(err) != (tt.want != nil) {
					t.Fatal(err)
				}
			}
			if tt.want != nil {
				return
			}
			err := r.node(newNotes(object(1)), false).Check(t.Context())
			if !errors.Is(err, ErrForeign) || !strings.Contains(err.Error(), "claimed by somebody") || !strings.Contains(err.Error(), "herringbone catalog rebuild") {
				t.Errorf("a second catalog: %v", err)
			}
		})
	}
}

// TestDirectoryOfAnother: in a directory of its own, a new catalog is refused if there are files.
func TestDirectoryOfAnother(t *testing.T) {
	for _, tt := range []struct {
		objects []string
		catalog *notes
		want    error
	}{
		{nil, newNotes(), nil},
		{[]string{object(1)}, newNotes(), ErrUnknownFiles},
		{[]string{object(1), object(2)}, newNotes(object(1)), ErrForeign},
	} {
		r := newRig(t, tt.objects...)
		if err := r.node(newNotes(tt.objects...), true).Save(t.Context()); err != nil {
			t.Fatal(err)
		}
		err := r.node(tt.catalog, true).Save(t.Context())
		if !errors.Is(err, tt.want) || err != nil && !strings.Contains(err.Error(), "herringbone catalog rebuild") {
			t.Errorf("%v: %v", tt.objects, err)
		}
	}
}

// TestManyUnknownFiles: what a bucket from before there were marks has of another catalog is
// not deleted until somebody allows it.
func TestManyUnknownFiles(t *testing.T) {
	var objects []string
	for i := range 20 {
		objects = append(objects, object(i))
	}
	for known, want := range map[int]string{5: "1", 15: ""} {
		n := newNotes(objects[:known]...)
		if err := newRig(t, objects...).node(n, false).Check(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := n.noted[BlockedDeletionProperty("orphans")]; got != want {
			t.Errorf("%d of 20 files are known: refused is %q, want %q", known, got, want)
		}
	}
}

// TestAtOnce: of several first starts at once one has the bucket.
func TestAtOnce(t *testing.T) {
	for range 20 {
		r := newRig(t)
		var starts sync.WaitGroup
		results := make(chan error, 4)
		for range cap(results) {
			starts.Go(func() { results <- r.node(newNotes(), false).Check(t.Context()) })
		}
		starts.Wait()
		close(results)
		won := 0
		for err := range results {
			if err == nil {
				won++
			} else if !errors.Is(err, ErrForeign) {
				t.Error(err)
			}
		}
		if won != 1 {
			t.Fatalf("%d have the bucket", won)
		}
	}
}

// TestCopiedCatalog: a copy of a catalog never deletes anything beside the original, whenever
// it was made and started. The original goes on.
func TestCopiedCatalog(t *testing.T) {
	r := newRig(t)
	n := newNotes()
	original := r.node(n, false)
	r.may(original, true, nil) // Nobody can have had the bucket before.
	r.pass(time.Hour, original)

	old := n.copied()
	r.pass(copyInterval, original)
	r.may(r.node(old, false), false, ErrNewerCopy)

	fresh := r.node(n.copied(), false)
	r.may(fresh, false, nil) // It could be the original after a restart.
	r.may(original, true, nil)
	r.may(fresh, false, ErrNewerCopy)
	r.pass(2*time.Hour, fresh, original)
	r.may(fresh, false, ErrNewerCopy)
	r.may(original, true, nil)
}

// TestRestart: a node deletes again half an hour after it was started, where others can use the
// bucket. If another one went on with its catalog meanwhile, it does not.
func TestRestart(t *testing.T) {
	r := newRig(t)
	n := newNotes()
	first := r.node(n, false)
	r.may(first, true, nil)
	r.pass(time.Hour, first)

	second := r.node(n, false)
	r.may(second, false, nil)
	r.pass(ownershipDelay-copyInterval, second)
	r.may(second, false, nil)
	r.pass(copyInterval, second)
	r.may(second, true, nil)

	moved := r.node(n.copied(), false)
	r.pass(2*time.Hour, moved) // While the second stands still.
	r.may(moved, true, nil)
	r.may(second, false, ErrNewerCopy)
	r.may(r.node(n, false), false, ErrNewerCopy)
	if err := r.node(n, false).Adopt(t.Context()); err != nil {
		t.Fatal(err)
	}
	r.may(r.node(n, false), false, nil)
}

// TestOlderCatalog: in a directory nobody else can write, so a restart costs no time; a catalog
// that was restored from a backup is found out all the same.
func TestOlderCatalog(t *testing.T) {
	r := newRig(t)
	n := newNotes()
	r.may(r.node(n, true), true, nil)
	backup := n.copied()
	r.may(r.node(n, true), true, nil)
	r.may(r.node(backup, true), false, ErrNewerCopy)
	r.may(r.node(n, true), true, nil)
}

// TestCopies: the last two copies stay, and can be read.
func TestCopies(t *testing.T) {
	r := newRig(t)
	o := r.node(newNotes(object(1)), true)
	r.pass(5*copyInterval, o)
	list, err := Copies(t.Context(), r.bucket)
	if err != nil || len(list) != 2 || list[1].Name != o.last {
		t.Fatalf("%v, %v", list, err)
	}
	c, err := ReadCopy(t.Context(), r.bucket, list[1].Name)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if text, err := io.ReadAll(c); err != nil || string(text) != "1" {
		t.Errorf("%q, %v", text, err)
	}
	if may, err := o.MayDelete(t.Context(), r.now.Add(-time.Hour)); !may || err != nil {
		t.Errorf("%t, %v", may, err)
	}
	if again, err := Copies(t.Context(), r.bucket); err != nil || again[1].Name != list[1].Name {
		t.Errorf("a copy that knew all removals was followed by %v, %v", again, err)
	}
}

func (*notes) Logged() bool                             { return false }
func (*notes) ConfirmLog(context.Context) (bool, error) { return false, nil }
