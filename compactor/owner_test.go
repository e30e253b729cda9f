package compactor

import (
	"bytes"
	"errors"
	"io"
	"path/filepath"
	"testing"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// TestOneBucketTwoCatalogs: what another catalog needs is never deleted. A catalog without a log deletes nothing, and neither
// does a copy of the catalog, whatever it has replaced or does not know.
func TestOneBucketTwoCatalogs(t *testing.T) {
	y := newTestNode(t, nil)
	open := func(path string) *testNode {
		t.Helper()
		o := catalog.DefaultOptions()
		o.Now, o.Log = func() time.Time { return y.now }, &catalog.LogOptions{Bucket: y.bucket, Self: path, Alone: true}
		c, err := catalog.OpenSQLite(t.Context(), path, o, nil)
		y.must(err)
		t.Cleanup(func() { c.Close() })
		n := *y
		n.catalog = c
		n.rebuild(func(options *Options) { options.MayDelete = c.ConfirmLog })
		return &n
	}
	var files []manifest.File
	for range 4 {
		files = append(files, y.add(nil)...)
	}
	y.remove(files[0])
	var text bytes.Buffer
	_, err := y.catalog.Export(t.Context(), func() (io.Writer, error) { text.Reset(); return &text, nil })
	y.must(err)
	files = append(files, y.add(nil)...) // The copy does not know it.
	path := filepath.Join(t.TempDir(), "copy.db")
	_, err = catalog.Import(t.Context(), &text, path)
	y.must(err)
	original, other := open(y.rig.Path), open(path)
	_, err = other.catalog.Commit(t.Context(), manifest.Edit{Token: "merged", Remove: []string{files[1].ID}})
	y.must(err)
	collect := func(n *testNode) (err error) {
		for range 5 {
			y.now = y.now.Add(24 * time.Hour)
			err = errors.Join(err, n.Collect(t.Context(), y.now), n.CollectOrphans(t.Context(), y.now))
		}
		return err
	}
	wantKept := func(when string) {
		t.Helper()
		for _, f := range files {
			if !y.has(f.Name) {
				t.Fatalf("%s: %s was deleted", when, f.Name)
			}
		}
	}
	y.must(errors.Join(collect(original), collect(other)))
	wantKept("without a log")
	y.must(original.catalog.RaiseFormat(t.Context(), series.LatestFormat))
	if err := collect(other); !errors.Is(err, catalog.ErrWrongHistory) {
		t.Errorf("the copy: %v", err)
	}
	wantKept("by the copy")
	if y.must(collect(original)); y.has(files[0].Name) {
		t.Error("the original does not delete")
	}
}
