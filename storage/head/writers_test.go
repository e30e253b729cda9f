package head

import (
	"testing"
	"unsafe"

	"herringbone/internal/seed"
)

// Detecting second writers must not cost every series memory, nor every sample an allocation.
func TestWriterTimesAreShared(t *testing.T) {
	if size := unsafe.Sizeof(Series{}); size > 80 {
		t.Errorf("a Series has %d bytes, which is in a larger size class", size)
	}
	var r WriterRecorder
	var a, b, withoutStart Series
	r.Record(&a, 1000, 5000)
	r.Record(&withoutStart, 0, 5000)
	r.Record(&b, 1000, 5000)
	if a.writer.Load() == nil || a.writer.Load() != b.writer.Load() || withoutStart.writer.Load() != nil {
		t.Errorf("recorded %p and %p, and %p without a start", a.writer.Load(), b.writer.Load(), withoutStart.writer.Load())
	}
}

// Replicas see the samples of a series in different orders, and must divert the same points.
func TestStretchDoesNotDependOnOrder(t *testing.T) {
	rng := seed.Rand(t)
	for range 1000 {
		samples := make([][2]int64, 1+rng.IntN(6))
		for i := range samples {
			start := 10_000 * (1 + rng.Int64N(4))
			samples[i] = [2]int64{start, start + 5000*rng.Int64N(10)}
		}
		var replicas [2]Series
		for i := range replicas {
			rng.Shuffle(len(samples), func(i, j int) { samples[i], samples[j] = samples[j], samples[i] })
			for _, s := range samples {
				new(WriterRecorder).Record(&replicas[i], s[0], s[1])
			}
		}
		if a, b := replicas[0].lastStretch(), replicas[1].lastStretch(); a != b {
			t.Fatalf("%v: %+v and %+v", samples, a, b)
		}
	}
}
