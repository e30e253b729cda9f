package compactor

import (
	"bytes"
	"errors"
	"io"
	"path/filepath"
	"testing"
	"time"

	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
)

// owned makes the compactor ask whether the bucket is its catalog's, as a node does that was just
// started beside others.
func (y *testNode) owned() *owner.Owner {
	y.t.Helper()
	o := owner.New(owner.Options{Catalog: y.catalog, Bucket: y.bucket, Place: "the bucket", Self: "node"})
	y.rebuild(func(options *Options) { options.MayDelete = o.MayDelete })
	return o
}

// TestOneBucketTwoCatalogs: what another catalog needs is never deleted. Neither an empty one nor
// one of other files may use the bucket, and a copy of the catalog deletes nothing, whatever it has
// replaced or does not know.
func TestOneBucketTwoCatalogs(t *testing.T) {
	y := newTestNode(t, nil)
	original := y.owned()
	var files []manifest.File
	for range 4 {
		files = append(files, y.add(nil)...)
	}
	if err := original.Save(t.Context()); err != nil {
		t.Fatal(err)
	}
	var text bytes.Buffer
	if _, err := y.catalog.Export(t.Context(), func() (io.Writer, error) { text.Reset(); return &text, nil }); err != nil {
		t.Fatal(err)
	}
	late := y.add(nil)[0] // The copy does not know it.
	open := func(path string) *testNode {
		t.Helper()
		o := catalog.DefaultOptions()
		o.Now = func() time.Time { return y.now }
		c, err := catalog.OpenSQLite(t.Context(), path, o, nil)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		other := *y
		other.catalog = c
		return &other
	}
	if err := open(filepath.Join(t.TempDir(), "new.db")).owned().Check(t.Context()); !errors.Is(err, owner.ErrForeign) {
		t.Errorf("a new catalog: %v", err)
	}
	path := filepath.Join(t.TempDir(), "copy.db")
	if _, err := catalog.Import(t.Context(), &text, path); err != nil {
		t.Fatal(err)
	}
	other := open(path)
	other.owned()
	if _, err := other.catalog.Commit(t.Context(), manifest.Edit{Token: "merged", Remove: []string{files[0].ID}}); err != nil {
		t.Fatal(err)
	}
	for range 10 {
		for _, n := range []*testNode{other, y} {
			n.now = n.now.Add(24 * time.Hour)
			if err := errors.Join(n.Collect(t.Context(), n.now), n.CollectOrphans(t.Context(), n.now)); err != nil && !errors.Is(err, owner.ErrNewerCopy) {
				t.Fatal(err)
			}
		}
	}
	for _, f := range append(files, late) {
		if !y.has(f.Name) {
			t.Errorf("%s was deleted", f.Name)
		}
	}
	y.remove(files[1])
	y.must(y.Collect(t.Context(), y.now.Add(24*time.Hour)))
	if y.has(files[1].Name) {
		t.Error("the original does not delete any more")
	}
}
