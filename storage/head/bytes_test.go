package head

import (
	"errors"
	"fmt"
	"runtime"
	"testing"

	"herringbone/internal/seed"
	"herringbone/storage/series"
)

// What is accounted for series of some shapes is what they take on the heap, or somewhat more.
func TestBytesAreWhatSeriesTake(t *testing.T) {
	shapes := map[string]func(n int) []byte{
		"few labels": func(n int) []byte { return key("__name__", "m", "n", fmt.Sprint(n)) },
		"own values": func(n int) []byte {
			return key("__name__", "m", "container", fmt.Sprint("container-", n), "id", fmt.Sprint("/kubepods/", n), "pod", fmt.Sprint("pod-", n))
		},
		"many labels": func(n int) []byte {
			k := key("__name__", "m", "instance", fmt.Sprint("host-", n))
			for i := range 21 {
				k = series.AppendKeyLabel(k, fmt.Sprintf("label_%02d", i), fmt.Sprint("value-", n%7))
			}
			return k
		},
	}
	for name, shape := range shapes {
		t.Run(name, func(t *testing.T) {
			const count = 10_000
			before := heap()
			r := NewRegistry(series.DefaultLimits())
			tenant, scratch := r.EnsureTenant("a"), NewScratch()
			for n := range count {
				if _, err := tenant.Resolve(nil, shape(n), scratch, 0); err != nil {
					t.Fatal(err)
				}
			}
			tenant.indexAll()
			tenant.Ordered()
			took := heap() - before
			t.Logf("%d bytes a series, %d accounted", took/count, r.Bytes()/count)
			if r.Bytes() < took*95/100 || r.Bytes() > took*3/2 {
				t.Errorf("%d series take %d bytes, and %d are accounted", count, took, r.Bytes())
			}
			runtime.KeepAlive(tenant)
		})
	}
}

func heap() int64 {
	runtime.GC()
	runtime.GC() // What finalizers and pools held goes with the second.
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// Series that are known are found when there is no memory for more, in any order of their labels.
func TestNoMoreSeries(t *testing.T) {
	r := NewRegistry(series.DefaultLimits())
	tenant := r.EnsureTenant("a")
	first := resolve(t, tenant, key("__name__", "m", "a", "1", "b", "2"), 0, false)
	r.SetMost(r.Bytes())
	for range 2 {
		if _, err := tenant.Resolve(nil, key("__name__", "m", "a", "2"), NewScratch(), 0); !errors.Is(err, ErrFull) || !errors.Is(err, series.ErrOverload) {
			t.Errorf("a new series: %v", err)
		}
		if s := resolve(t, tenant, key("b", "2", "__name__", "m", "a", "1"), 0, false); s != first {
			t.Error("a known series is another one")
		}
	}
	if r.Len() != 1 {
		t.Errorf("%d series", r.Len())
	}
	r.SetMost(r.Bytes() + 1)
	resolve(t, tenant, key("__name__", "m", "a", "2"), 0, false)
}

// A sender that writes labels in another order each time takes no more and more memory, also when
// the series leaves meanwhile, and one that keeps to its order is remembered.
func TestKeysOfOneSeriesAreFew(t *testing.T) {
	rng := seed.Rand(t)
	r := NewRegistry(series.DefaultLimits())
	tenant, scratch := r.EnsureTenant("a"), NewScratch()
	empty := r.Bytes()
	labels := []string{"a", "b", "c", "d", "e", "f", "g", "h"}
	write := func(before *Alias) *Alias {
		k := key("__name__", "m")
		for _, name := range labels {
			k = series.AppendKeyLabel(k, name, "x")
		}
		a, err := tenant.Resolve(before, k, scratch, 0)
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	one := write(nil).Series().own.series
	alone := r.Bytes()
	before := &one.own
	for range 2000 {
		rng.Shuffle(len(labels), func(i, j int) { labels[i], labels[j] = labels[j], labels[i] })
		if before = write(before); before.Series() != one {
			t.Fatal("another series")
		}
	}
	if grown := r.Bytes() - alone; grown > maxOtherKeys*aliasBytes {
		t.Errorf("other orders take %d bytes", grown)
	}
	if first := write(nil); write(nil) != first {
		t.Error("an order that comes again is not remembered")
	}
	chain := 0
	for a := &one.own; a != nil; a = a.follower.Load() {
		if chain++; chain > 2*maxOtherKeys {
			t.Fatal("keys that were forgotten are held on to")
		}
	}
	if !one.leave(0) {
		t.Fatal("held")
	}
	tenant.alias(identity{First: 1}, one)
	tenant.remove(one)
	if used := aliasesOf(tenant); used != 0 || r.Bytes() > empty+int64(len(labels)+1)*valueBytes {
		t.Errorf("%d keys and %d bytes are left of a series", used, r.Bytes())
	}
}

func aliasesOf(t *Index) (n int) {
	for i := range t.shards {
		n += t.shards[i].aliases.used
	}
	return n
}
