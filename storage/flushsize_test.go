package storage

import (
	"runtime"
	"runtime/debug"
	"strconv"
	"testing"
	"weak"

	"herringbone/storage/series"
)

// With many series, the fixed part of the limits is negligible. The part per series must hold 15 minutes of
// counters, and the WAL must still end a generation whose samples need almost no memory.
func TestScrapesPerFlush(t *testing.T) {
	for _, increase := range []int{0, 200} {
		s, _ := open(t, func(o *Options) { o.GenerationBytes = 1 << 16 })
		b, scrapes := samples(2000), 0
		for ; !s.waits() && scrapes < 200; scrapes++ {
			for i := range b.Samples {
				b.Samples[i].T += int64(15_000 + (i+scrapes)%7)
				b.Samples[i].V += float64(increase * (i * scrapes % 11) / 10)
			}
			if _, err := s.Append(t.Context(), series.DefaultTenant, b); err != nil {
				t.Fatal(err)
			}
		}
		if scrapes < 60 || scrapes > 120 {
			t.Errorf("with increases of up to %d, a flush is due after %d scrapes, want 60 to 120", increase, scrapes)
		}
	}
}

func TestOneCollectionFreesAFlushedGeneration(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // More collections would empty the pool of appenders.
	s, _ := open(t, func(*Options) {})
	write(t, s, 10)
	write(t, s, 10)
	flushed := weak.Make(s.active.Generation)
	if err := s.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	if runtime.GC(); flushed.Value() != nil {
		t.Error("the generation is still in memory")
	}
}

// A flush needs this memory while two generations are live. It is not parallel, because it measures allocations.
func TestPlanningAFlushAllocatesLittlePerSeries(t *testing.T) {
	const count, maxBytesPerSeries = 20_000, 80
	s, _ := open(t, func(*Options) {})
	b := samples(count)
	for i := range b.Entries {
		b.Entries[i].Key = series.AppendKeyLabel(series.AppendKeyLabel([]byte(nil), "__name__", "m"), "id", strconv.Itoa(i))
	}
	if _, err := s.Append(t.Context(), series.DefaultTenant, b); err != nil {
		t.Fatal(err)
	}
	m := s.active.Tenant(series.DefaultTenant)
	m.Ordered() // Only the first flush sorts all series.
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	partitions := s.partitions(m)
	exemplars, err := s.writeExemplars(t.Context(), newUploads(func(error) {}), m)
	runtime.ReadMemStats(&after)
	if err != nil || len(exemplars) != 0 || len(partitions) != 1 || len(partitions[0].series) != count {
		t.Fatalf("got %d partitions, %d files of exemplars and the error %v, want one partition with all series", len(partitions), len(exemplars), err)
	}
	if got := (after.TotalAlloc - before.TotalAlloc) / count; got > maxBytesPerSeries {
		t.Errorf("allocated %d bytes per series, want at most %d", got, maxBytesPerSeries)
	}
}
