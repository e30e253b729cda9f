package rebuild

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/manifest"
)

// history is a catalog whose commits and snapshots a test dates itself.
type history struct {
	*rig
	catalog *catalog.Catalog
	now     time.Time
}

// newHistory starts with one committed flush, which it returns.
func newHistory(t *testing.T, shared bool) (*history, manifest.File) {
	h := &history{rig: newRig(t), now: start}
	h.shared = shared
	h.samples("k=1", 0, 0, 0, 5, "a")
	_, _, files := h.run()
	o := catalog.DefaultOptions()
	o.Now = func() time.Time { return h.now }
	c, err := catalog.OpenSQLite(t.Context(), catalogtest.Path(t), o, nil)
	h.must(err)
	t.Cleanup(func() { _ = c.Close() })
	h.catalog = c
	h.edit(manifest.Edit{Token: "flush/first", Add: files})
	h.must(owner.New(owner.Options{Catalog: c, Bucket: h.bucket, Alone: true}).Adopt(t.Context()))
	return h, files[0]
}

func (h *history) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *history) edit(e manifest.Edit) {
	h.t.Helper()
	_, err := h.catalog.Commit(h.t.Context(), e)
	h.must(err)
}

// add commits a file with the time range of like.
func (h *history) add(like manifest.File, level, minute int, seq int64, remove ...string) manifest.File {
	like.ID, like.Level, like.Seq, like.Name = id(minute), level, seq, h.samples("k=1", level, minute, seq, 5, "a")
	like.Created = start.Add(time.Duration(minute) * time.Minute).UnixMilli()
	h.edit(manifest.Edit{Token: like.ID, Add: []manifest.File{like}, Remove: remove})
	return like
}

func TestInterruptedFlushAfterPurge(t *testing.T) {
	h, first := newHistory(t, false)
	interrupted := h.samples("k=1", 0, 1, 0, 5, "a")
	overwrite := h.add(first, 0, 2, 0)
	merged := h.add(first, 1, 3, h.catalog.Snapshot().Version(), first.ID, overwrite.ID)
	for _, f := range []manifest.File{first, overwrite} {
		h.must(h.bucket.Delete(t.Context(), f.Name))
	}
	h.must(h.catalog.Purge(t.Context(), []string{first.ID, overwrite.ID}))
	catalogtest.SaveCopy(t, h.catalog, h.bucket)
	report, _, files := h.run()
	if !slices.Equal(names(files), []string{interrupted, merged.Name}) || !slices.Equal(report.Unordered, []string{interrupted}) {
		t.Errorf("files %q, report %+v", names(files), report)
	}
}

func TestUnlistedFlushesKeepTheirOrder(t *testing.T) {
	h, first := newHistory(t, true)
	want := []string{first.Name, h.samples("k=1", 0, 1, 0, 2, "a"), h.samples("k=1", 0, 2, 0, 5, "a")}
	later := first
	later.MinT = later.MaxT // It overlaps only with the second unlisted file.
	h.add(later, 0, 3, 0)
	catalogtest.SaveCopy(t, h.catalog, h.bucket)
	_, c, _ := h.run()
	var order []string
	for _, f := range c.Snapshot().Files("t", manifest.Samples, first.MinT, first.MinT) {
		order = append(order, f.Name)
	}
	if !slices.Equal(order, want) {
		t.Errorf("order of writes: %q, want %q", order, want)
	}
}

func TestErasedTenantKeepsNoNames(t *testing.T) {
	h, first := newHistory(t, false)
	h.samples("k=1", 0, 1, 0, 5, "secret")
	request := manifest.Tombstone{
		ID: id(2), Tenant: "t", Cause: manifest.Deleted, MinT: math.MinInt64, MaxT: math.MaxInt64, Created: start.Add(2 * time.Minute).UnixMilli(),
		Matchers: []*labels.Matcher{labels.MustNewMatcher(labels.MatchNotEqual, "__name__", "")},
	}
	h.edit(manifest.Edit{Token: "delete", Tombstones: []manifest.Tombstone{request}})
	h.edit(manifest.Edit{Token: "erase", Erase: &manifest.Erasure{Tenant: "t", Request: request.ID}})
	h.must(h.bucket.Delete(t.Context(), first.Name))
	h.must(h.catalog.Purge(t.Context(), []string{first.ID}))
	catalogtest.SaveCopy(t, h.catalog, h.bucket)
	if _, _, files := h.run(); len(files) > 0 { // The bucket has only the erased tenant's object.
		t.Errorf("files: %q", names(files))
	}
	recreated := h.samples("k=1", 0, 3, 0, 5, "b")
	_, c, files := h.run()
	if _, ok := c.Snapshot().Table("t", "secret"); ok || !slices.Equal(names(files), []string{recreated}) {
		t.Errorf("files %q, erased table exists: %t", names(files), ok)
	}
}
