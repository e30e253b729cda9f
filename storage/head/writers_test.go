package head

import (
	"testing"
	"unsafe"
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
