package owner

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"herringbone/internal/fsys"
	"herringbone/storage/bucket"
	"herringbone/storage/series"
)

// notes are a catalog in memory.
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

// rig is a bucket.
type rig struct {
	t      *testing.T
	bucket *bucket.Directory
}

func newRig(t *testing.T, objects ...string) *rig {
	b, err := bucket.Dir(fsys.OS, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	r := &rig{t: t, bucket: b}
	for _, name := range objects {
		r.create(name)
	}
	return r
}

func (r *rig) create(name string) {
	r.t.Helper()
	w, err := r.bucket.Create(r.t.Context(), name)
	if err == nil {
		err = w.Commit()
	}
	if err != nil {
		r.t.Fatal(err)
	}
}

// node is one that has just been started.
func (r *rig) node(n *notes, alone bool) *Owner {
	return New(Options{Catalog: n, Bucket: r.bucket, Place: "the bucket", Self: "somebody", Alone: alone,
		Log: slog.New(slog.DiscardHandler)})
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
		if err := r.node(newNotes(tt.objects...), true).Check(t.Context()); err != nil {
			t.Fatal(err)
		}
		err := r.node(tt.catalog, true).Check(t.Context())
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

// A catalog without a log is stale if it does not know the newest copy, until it adopts the bucket.
func TestOlderCatalog(t *testing.T) {
	r, current := newRig(t), newNotes()
	if err := r.node(current, false).Check(t.Context()); err != nil {
		t.Fatal(err)
	}
	want := func(n *notes, want error) {
		t.Helper()
		if err := r.node(n, false).CheckNewest(t.Context()); !errors.Is(err, want) {
			t.Fatalf("got %v, want %v", err, want)
		}
	}
	writeCopy := func(number int) {
		name := fmt.Sprintf("%scopy-%010d-a.jsonl.zst", Directory, number)
		current.noted[CopiesProperty] += " " + name
		r.create(name)
	}
	want(current, nil)
	writeCopy(1)
	restored := current.copied()
	want(restored, nil)
	writeCopy(2)
	want(current, nil)
	want(restored, ErrNewerCopy)
	if err := r.node(restored, false).Adopt(t.Context()); err != nil {
		t.Fatal(err)
	}
	want(restored, nil)
}

// awayOnce is a bucket whose first read fails.
type awayOnce struct {
	bucket.Bucket
	failed bool
}

func (b *awayOnce) Open(ctx context.Context, name string) (bucket.Object, error) {
	if !b.failed {
		b.failed = true
		return nil, series.ErrOverload
	}
	return b.Bucket.Open(ctx, name)
}

func TestForeignBucketIsFoundAfterAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		if err := r.node(newNotes(), false).AwaitCheck(t.Context()); err != nil {
			t.Fatal(err)
		}
		second := r.node(newNotes(), false)
		second.Bucket = &awayOnce{Bucket: r.bucket}
		if err := second.AwaitCheck(t.Context()); !errors.Is(err, ErrForeign) {
			t.Errorf("a second catalog: %v", err)
		}
	})
}
