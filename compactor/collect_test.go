package compactor

import (
	"io"
	"strings"
	"testing"
	"time"

	"herringbone/compactor/compacttest"
	"herringbone/internal/fsys"
	"herringbone/storage/manifest"
)

func TestCollectLeavesQueriesTheirFiles(t *testing.T) {
	y := newTestNode(t, nil)
	f := y.add(nil)[0]
	snapshot := y.catalog.Snapshot() // What a query holds.
	y.remove(f)
	read := func() error {
		for f := range snapshot.All() {
			o, err := y.bucket.Open(t.Context(), f.Name)
			if err != nil {
				return err
			}
			defer o.Close()
			if _, err := io.Copy(io.Discard, io.NewSectionReader(o, 0, f.Size)); err != nil {
				return err
			}
		}
		return nil
	}
	for _, age := range []time.Duration{0, y.opts.LongestQuery, y.opts.Collect.Grace} {
		y.must(y.Collect(t.Context(), y.now.Add(age)))
		if err := read(); err != nil {
			t.Fatalf("%v after the removal: %v", age, err)
		}
	}
	y.must(y.Collect(t.Context(), y.now.Add(y.opts.Collect.Grace+time.Millisecond)))
	if y.has(f.Name) {
		t.Error("the object is still there")
	}
	if left, err := y.catalog.Deleted(t.Context(), y.now.Add(1000*hours), 10); err != nil || len(left) > 0 {
		t.Errorf("rows left: %v, %v", left, err)
	}
}

func TestCollectDeletesWhatCompactionReplacedWhateverItsShare(t *testing.T) {
	y := newTestNode(t, func(o *Options) { o.Collect.MinFiles = 3 })
	y.add(nil, nil, nil, nil, nil, nil, nil, nil)
	y.must(y.Settle(t.Context()))
	for f := range y.catalog.Snapshot().All() { // The fake job writes no output.
		y.rig.Put(f.Name, []byte("x"))
	}
	y.must(y.Collect(t.Context(), y.now.Add(2*hours)))
	if got := y.metric("herringbone_compactor_collected_files_total"); got != 8 {
		t.Errorf("%v files collected", got)
	}
}

// A cache can have a copy of a file that the bucket has lost. The input of that file then holds the only durable copy of its samples.
func TestCollectionLooksForLiveFilesBehindTheCache(t *testing.T) {
	y := newTestNode(t, func(o *Options) { o.Stored = compacttest.New(t, fsys.OS, t.TempDir()).Bucket })
	input := y.add(nil)[0]
	output := y.file(func(f *manifest.File) { f.Level = 1 })
	y.rig.Edit(manifest.Edit{Add: []manifest.File{output}, Remove: []string{input.ID}})

	err := y.Collect(t.Context(), y.now.Add(1000*hours))
	if err == nil || !strings.Contains(err.Error(), output.Name) {
		t.Errorf("got %v, want an error about %s", err, output.Name)
	}
	if !y.has(input.Name) {
		t.Error("the input was deleted")
	}
}
