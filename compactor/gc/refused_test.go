package gc

import (
	"errors"
	"strings"
	"testing"
	"time"

	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
)

// TestRefusalStays: what was too much at once does not become little by what is written later,
// nor by a restart. It is deleted when the setting allows the share that was refused; until
// then what others took the place of is deleted all the same.
func TestRefusalStays(t *testing.T) {
	few := func(o *Options) { o.Collect.MinFiles = 3 }
	y := newTestNode(t, few)
	var removed, late []manifest.File
	for i := range 4 {
		removed = append(removed, y.add(func(f *manifest.File) { f.Partition = name(i) })...)
	}
	for i := range 6 {
		y.stray(orphan(name(i)), 9*y.opts.Orphans.Age)
	}
	y.remove(removed...)
	y.must(y.CollectOrphans(t.Context(), y.now))
	y.now = y.now.Add(y.opts.Orphans.Age + time.Millisecond)
	refused := func(when string) {
		t.Helper()
		for step, err := range map[string]error{"collect": y.Collect(t.Context(), y.now), "orphans": y.CollectOrphans(t.Context(), y.now)} {
			if !errors.Is(err, plan.ErrRefused) || !strings.Contains(err.Error(), "requires collection.max_share to be at least ") {
				t.Fatalf("%s, %s: %v", step, when, err)
			}
		}
		if !y.has(removed[0].Name) || !y.has(orphan(name(0))) {
			t.Fatalf("deleted %s", when)
		}
	}
	refused("at first")
	for range 20 {
		late = append(late, y.add(func(f *manifest.File) { f.Partition = "later" })...)
	}
	refused("beside many new files")
	y.rebuild(few)
	refused("after a restart")

	replacement := y.add(func(f *manifest.File) { f.Partition = "later" })
	y.remove(late...)
	y.now = y.now.Add(2 * y.opts.Collect.Grace)
	refused("beside files that were replaced")
	if y.has(late[0].Name) || !y.has(replacement[0].Name) {
		t.Error("files that were replaced are there, or their replacement is not")
	}

	y.rebuild(func(o *Options) { few(o); o.Collect.MaxShare = 1 })
	y.must(errors.Join(y.Collect(t.Context(), y.now), y.CollectOrphans(t.Context(), y.now)))
	if y.has(removed[0].Name) || y.has(orphan(name(0))) {
		t.Error("not deleted when it is allowed")
	}
	y.rebuild(few)
	y.must(errors.Join(y.Collect(t.Context(), y.now), y.CollectOrphans(t.Context(), y.now)))
}
