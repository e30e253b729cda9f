package gc

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"herringbone/compactor/plan"
	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
)

// emptyListings lists nothing, like a bucket whose listings lag behind.
type emptyListings struct{ bucket.Bucket }

func (emptyListings) List(context.Context, string, func(bucket.Info) error) error { return nil }

func TestCollectConfirmsThatAFileIsMissing(t *testing.T) {
	y := newTestNode(t, func(o *Options) { o.Stored = emptyListings{o.Bucket} })
	removed := y.add(nil, nil)[0]
	y.remove(removed)
	y.must(y.Collect(t.Context(), y.now.Add(1000*hours)))
	if y.has(removed.Name) {
		t.Error("the removed file is still there")
	}
}

func TestCollectKeepsTheInputsOfAMissingFile(t *testing.T) {
	for job, change := range map[string]func(*manifest.File){
		"merge":                 func(f *manifest.File) { f.Level = 1 },
		"conversion of a flush": func(*manifest.File) {},
		"drop of raw samples": func(f *manifest.File) { // An interval has another timestamp than its samples.
			f.Kind, f.SamplesDropped, f.Level, f.MinT, f.MaxT = manifest.Aggregates(300_000), true, 2, f.MinT+299_999, f.MinT+299_999
		},
	} {
		t.Run(job, func(t *testing.T) {
			y := newTestNode(t, nil)
			inputs := y.add(nil, func(f *manifest.File) { f.Partition = "k=1" }, y.on(3, 3))
			input := inputs[0]
			output := input
			output.ID, output.Name = input.ID+"0", input.Name+"0"
			change(&output)
			y.rig.Edit(manifest.Edit{Add: []manifest.File{output}, Remove: []string{input.ID, inputs[1].ID, inputs[2].ID}})
			later := y.now.Add(1000 * hours)
			if err := y.Collect(t.Context(), later); err == nil || !strings.Contains(err.Error(), output.Name) || !y.has(input.Name) {
				t.Fatalf("without the output: %v; the input exists: %v", err, y.has(input.Name))
			}
			if y.has(inputs[1].Name) || y.has(inputs[2].Name) {
				t.Error("a file of another partition or day was kept")
			}
			y.rig.Put(output.Name, []byte("x"))
			y.must(y.Collect(t.Context(), later))
			if y.has(input.Name) {
				t.Error("the input is still there")
			}
		})
	}
}

func TestCollectGoesByTheCatalogAlone(t *testing.T) {
	y := newTestNode(t, nil)
	live := y.add(nil)[0]
	y.rig.Put("default/stray.parquet", []byte("x"))
	y.must(y.Collect(t.Context(), y.now.Add(1000*hours)))
	if !y.has("default/stray.parquet") || !y.has(live.Name) {
		t.Error("an object was deleted that no removed file names")
	}
}

// cutBucket fails to delete one object, and with it dies: from then on nothing
// works.
type cutBucket struct {
	bucket.Bucket
	after int // Deletes that work.
	err   error
	calls atomic.Int64
}

func (b *cutBucket) Delete(ctx context.Context, name string) error {
	if int(b.calls.Add(1)) > b.after {
		return b.err
	}
	return b.Bucket.Delete(ctx, name)
}

func TestCollectMayBeCutOffAnywhere(t *testing.T) {
	t.Run("before some objects are deleted", func(t *testing.T) {
		y := newTestNode(t, nil)
		files := y.add(nil, nil, nil)
		y.remove(files...)
		y.rebuild(func(o *Options) { o.Bucket = &cutBucket{Bucket: y.bucket, after: 1, err: errTest} })
		late := y.now.Add(2 * hours)
		if err := y.Collect(t.Context(), late); !errors.Is(err, errTest) {
			t.Fatalf("collected: %v", err)
		}
		if left, _ := y.catalog.Deleted(t.Context(), late, 10); len(left) != 2 {
			t.Errorf("%d rows are left of 2 objects", len(left))
		}
		y.rebuild(nil)
		y.must(y.Collect(t.Context(), late))
		for _, f := range files {
			if y.has(f.Name) {
				t.Errorf("object %s is still there", f.Name)
			}
		}
	})
	t.Run("between objects and rows", func(t *testing.T) {
		y := newTestNode(t, nil)
		f := y.add(nil)[0]
		y.remove(f)
		y.must(y.bucket.Delete(t.Context(), f.Name))
		late := y.now.Add(2 * hours)
		y.must(y.Collect(t.Context(), late))
		if left, _ := y.catalog.Deleted(t.Context(), late, 10); len(left) != 0 {
			t.Errorf("%d rows are left of no object", len(left))
		}
	})
}

func TestCollectRefusesToDeleteTooMuch(t *testing.T) {
	few := func(o *Options) { o.Collect.MinFiles = 3 }
	fill := func(y *testNode) []manifest.File {
		var files []manifest.File
		for i := range 6 {
			files = append(files, y.add(func(f *manifest.File) { f.Partition = name(i) })...)
		}
		return files
	}
	t.Run("what nothing took the place of", func(t *testing.T) {
		y := newTestNode(t, few)
		files := fill(y)
		y.remove(files[:4]...)
		err := y.Collect(t.Context(), y.now.Add(2*hours))
		if !errors.Is(err, plan.ErrRefused) || !strings.Contains(err.Error(), "collection.max_share") {
			t.Fatalf("collected: %v", err)
		}
		for _, f := range files {
			if !y.has(f.Name) {
				t.Errorf("object %s was deleted all the same", f.Name)
			}
		}
		y.rebuild(func(o *Options) { few(o); o.Collect.MaxShare = 0.9 })
		y.must(y.Collect(t.Context(), y.now.Add(2*hours)))
		if y.has(files[0].Name) || !y.has(files[5].Name) {
			t.Error("with a larger share the wrong objects are there")
		}
	})
	t.Run("but not a few files", func(t *testing.T) {
		y := newTestNode(t, few)
		files := fill(y)
		y.remove(files[3:]...)
		y.must(y.Collect(t.Context(), y.now.Add(2*hours)))
	})
}

// pairedBucket completes a delete only when another one is in flight.
type pairedBucket struct {
	bucket.Bucket
	partner chan struct{}
}

func (b pairedBucket) Delete(ctx context.Context, name string) error {
	select {
	case b.partner <- struct{}{}:
	case <-b.partner:
	case <-ctx.Done():
	}
	return b.Bucket.Delete(ctx, name)
}

func TestCollectDeletesConcurrently(t *testing.T) {
	y := newTestNode(t, nil)
	files := y.add(nil, nil)
	y.remove(files...)
	y.rebuild(func(o *Options) { o.Bucket = pairedBucket{y.bucket, make(chan struct{})} })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	y.must(y.Collect(ctx, y.now.Add(2*hours)))
	if y.has(files[0].Name) || y.has(files[1].Name) {
		t.Error("an object is still there")
	}
}

// The guard would otherwise not count lost files beside any that is live.
func TestCollectKnowsWhatTookAFilesPlace(t *testing.T) {
	six := func(y *testNode) []manifest.File {
		return y.add(slices.Repeat([]func(*manifest.File){y.on(2, 0)}, 6)...)
	}
	tests := map[string]func(y *testNode) (removed []manifest.File){
		"what is live was written before": func(y *testNode) []manifest.File {
			y.add(y.on(2, 0))
			return six(y)
		},
		"what is live has fewer days": func(y *testNode) []manifest.File {
			removed := six(y)
			y.add(y.on(2, 1))
			return removed
		},
	}
	for name, fill := range tests {
		t.Run(name, func(t *testing.T) {
			y := newTestNode(t, func(o *Options) { o.Collect.MinFiles = 3 })
			removed := fill(y)
			y.remove(removed...)
			if err := y.Collect(t.Context(), y.now.Add(2*hours)); !errors.Is(err, plan.ErrRefused) || !y.has(removed[0].Name) {
				t.Errorf("collected: %v", err)
			}
		})
	}
}
