package cache

import "testing"

func TestPinnedObjectsStayAndCountAgainstTheLimit(t *testing.T) {
	const size = 4 * chunkBytes
	m := newMemory(newRand(t), map[string]int{"a": size, "b": size, "c": size})
	b := open(t, m, t.TempDir(), 2*size)
	fetch := func(names ...string) {
		t.Helper()
		for _, name := range names {
			if _, err := b.File(t.Context(), name, size); err != nil {
				t.Fatal(err)
			}
		}
	}
	pin := func(name string) func() {
		t.Helper()
		unpin, ok := b.Pin(name, size)
		if !ok {
			t.Fatalf("could not pin %s", name)
		}
		return unpin
	}
	first, second := pin("a"), pin("a")
	first()
	fetch("a", "b", "c")
	if !b.Has("a") || b.Has("b") || !b.Has("c") {
		t.Errorf("cached: a %t, b %t, c %t; want the pinned and the newest object", b.Has("a"), b.Has("b"), b.Has("c"))
	}
	unpin := pin("b")
	if _, ok := b.Pin("c", size); ok {
		t.Error("pinned more than the limit")
	}
	unpin()
	second()
	pin("c")()
	fetch("b")
	if b.Has("a") {
		t.Error("an object that is no longer pinned was not evicted")
	}
}
