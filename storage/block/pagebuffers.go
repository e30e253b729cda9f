package block

import (
	"math/bits"
	"sync"
)

// This file reuses the buffers of decompressed pages by size. If any buffer could serve any smaller page, all of them would
// end up as large as the largest page, and the cache would hold mostly unused capacity.

const (
	// Buffers have four sizes for each power of two from minBufferBytes to maxBufferBytes. Larger ones are not pooled.
	minBufferBytes = 1 << 8
	maxBufferBytes = 1 << 20
	bufferClasses  = 4*12 + 1
)

var bufferPools [bufferClasses]sync.Pool // Of *[]byte.

// bufferClass returns the smallest class with at least n bytes, and its size.
func bufferClass(n int) (class, size int) {
	const smallestShift = 5
	last := max(n, minBufferBytes) - 1
	shift := bits.Len(uint(last)) - 3
	units := last>>shift + 1 // From 5 to 8.
	return 4*(shift-smallestShift) + units - 8, units << shift
}

// fitBuffer returns a buffer of n bytes with undefined contents. That is b if it has the right class. Otherwise b is released.
func fitBuffer(b []byte, n int) []byte {
	if n > maxBufferBytes {
		return resize(b, n)
	}
	class, size := bufferClass(n)
	if cap(b) == size {
		return b[:n]
	}
	releaseBuffer(b)
	if pooled, ok := bufferPools[class].Get().(*[]byte); ok {
		return (*pooled)[:n]
	}
	return make([]byte, n, size)
}

// releaseBuffer makes b available to fitBuffer. Nothing may refer to it any more.
func releaseBuffer(b []byte) {
	if class, size := bufferClass(cap(b)); size == cap(b) && size <= maxBufferBytes {
		bufferPools[class].Put(new(b))
	}
}
