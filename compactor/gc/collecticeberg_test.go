package gc

import (
	"context"
	"testing"
	"time"

	"github.com/oklog/ulid/v2"

	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

func TestCollectHoldsIcebergSnapshots(t *testing.T) {
	y := newTestNode(t, nil)
	compatible := func(f *manifest.File) { f.FieldSet = manifest.UnknownFieldSet }
	files := y.add(nil, compatible, compatible)
	plain, held, live := files[0].Name, files[1].Name, files[2].Name
	object := func() string {
		name := series.IcebergName("default", ulid.Make().String(), "metadata.json")
		y.stray(name, 2*y.opts.Orphans.Age)
		return name
	}
	publish := func(names ...string) {
		notes := map[string]string{}
		for _, name := range names {
			notes[name] = ""
		}
		y.must(y.catalog.StageIcebergObjects(t.Context(), "t", notes))
		y.must(y.catalog.PublishIcebergSnapshot(t.Context(), catalog.IcebergTable{ID: "t"}, names))
	}
	old, current, orphaned, foreign := object(), object(), object(), "default/iceberg/notes.txt"
	y.stray(foreign, 2*y.opts.Orphans.Age)
	publish(old, held, live)
	y.remove(files[0], files[1])
	publish(current)
	y.must(y.CollectOrphans(t.Context(), y.now))
	expect := func(age time.Duration, want map[string]bool) {
		t.Helper()
		y.must(y.Collect(t.Context(), y.now.Add(age)))
		for name, exists := range want {
			if y.has(name) != exists {
				t.Errorf("after %v, %s exists: %v", age, name, !exists)
			}
		}
	}
	hold := y.opts.Collect.IcebergHold
	expect(hold, map[string]bool{plain: false, held: true, old: true, orphaned: true})
	owns := y.MayDelete
	y.MayDelete = func(context.Context) (bool, error) { return false, nil }
	expect(hold+time.Second, map[string]bool{held: true, old: true, orphaned: true})
	y.MayDelete = owns
	expect(hold+time.Second, map[string]bool{held: false, old: false, orphaned: false, live: true, current: true, foreign: true})
	if left, err := y.catalog.RetiredIcebergObjects(t.Context(), y.now.Add(1000*hours), 10); err != nil || len(left) > 0 {
		t.Errorf("rows left: %v, %v", left, err)
	}
}
