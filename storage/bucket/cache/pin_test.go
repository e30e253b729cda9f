package cache

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
)

func TestPinnedObjectsMayExceedTheLimit(t *testing.T) {
	const unit = chunkBytes
	sizes := map[string]int{"a": 4 * unit, "b": 4 * unit, "c": 4 * unit, "large": 9 * unit, "x": unit, "y": unit}
	b := open(t, newMemory(newRand(t), sizes), t.TempDir(), 8*unit)
	pin := func(name string) func() { return b.Pin(name, int64(sizes[name])) }
	fetch := func(names ...string) {
		t.Helper()
		for _, name := range names {
			if _, err := b.File(t.Context(), name, int64(sizes[name])); err != nil {
				t.Fatal(err)
			}
		}
	}
	want := func(when string, usage Usage, cached ...string) {
		t.Helper()
		if got := b.Usage(); got != usage {
			t.Errorf("%s: got %+v, want %+v", when, got, usage)
		}
		for _, name := range cached {
			if !b.Has(name) {
				t.Errorf("%s: %s is not cached", when, name)
			}
		}
	}
	first, second := pin("a"), pin("a")
	want("pinned twice", Usage{Pinned: 4 * unit, Pending: 4 * unit})
	first()
	fetch("a", "b", "c")
	want("within the limit", Usage{Pinned: 4 * unit, Evictable: 4 * unit}, "a", "c")
	b.Evict(1)
	unpin := pin("large")
	want("beyond the limit", Usage{Pinned: 13 * unit, Overflows: true, Pending: 11 * unit}, "a")
	fetch("b", "x", "y", "large")
	want("with other readers", Usage{Pinned: 13 * unit, Overflows: true}, "a", "large", "x", "y")
	b.Drop("a")
	want("after a drop", Usage{Pinned: 13 * unit, Overflows: true, Pending: 4 * unit})
	second()
	unpin()
	want("released", Usage{})
}

func TestDerivedFilesAreRemoved(t *testing.T) {
	m, source := newMemory(newRand(t), nil), filepath.Join(t.TempDir(), "derived")
	if err := os.WriteFile(source, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, remove := range map[string]func(*Bucket){
		"with their object": func(b *Bucket) { b.Drop("a") },
		"by their size":     func(b *Bucket) { b.PutDerived("b", "", source, 100, 2) },
		"by their number": func(b *Bucket) {
			b.disk.maxDerived = 1
			b.PutDerived("b", "", source, 1, 2)
		},
		"at the next start": func(b *Bucket) { open(t, m, b.disk.dir, 100) },
	} {
		b := open(t, m, t.TempDir(), 100)
		b.PutDerived("a", "key", source, 1, 1)
		path, description := b.Derived("a", "key")
		if description != 1 || !exists(path) {
			t.Fatalf("got %q, %v", path, description)
		}
		remove(b)
		if exists(path) {
			t.Errorf("not removed %s", name)
		}
	}
}

func TestCancelledDownloadDoesNotFailOthers(t *testing.T) {
	m := newMemory(newRand(t), map[string]int{"a": 10})
	synctest.Test(t, func(t *testing.T) {
		m.wait = make(chan struct{})
		b, results := open(t, m, t.TempDir(), 100), make(chan error)
		first, cancel := context.WithCancel(t.Context())
		for _, ctx := range []context.Context{first, t.Context()} {
			go func() {
				_, err := b.File(ctx, "a", 10)
				results <- err
			}()
			synctest.Wait()
		}
		cancel()
		if err := <-results; !errors.Is(err, context.Canceled) {
			t.Errorf("the cancelled reader got %v", err)
		}
		close(m.wait)
		if err := <-results; err != nil || m.gets.Load() != 1 {
			t.Errorf("%d requests: %v", m.gets.Load(), err)
		}
	})
}
