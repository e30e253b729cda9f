package encoding

import (
	"bytes"
	"errors"
	"fmt"
	"sync"

	libzstd "github.com/DataDog/zstd"
)

// Inflater decompresses. It is used by one goroutine at a time.
//
// It calls the reference implementation of zstd. A value that repeats is a long match at a distance of 8 bytes, which the Go
// implementation copies byte by byte. Such values are most of the samples of a host.
type Inflater struct {
	zstd libzstd.Ctx
}

// inflaters keeps decompressors, which are expensive to make and hold no state between
// calls.
var inflaters sync.Pool

// TakeInflater returns an Inflater of the pool, or a new one. Release gives it back.
func TakeInflater() *Inflater {
	if z, ok := inflaters.Get().(*Inflater); ok {
		return z
	}
	return &Inflater{libzstd.NewCtx()}
}

// Release gives z back to the pool.
func (z *Inflater) Release() { inflaters.Put(z) }

var (
	errSize  = errors.New("decompressed size does not match the recorded size")
	errMagic = errors.New("decompress: the data is not a zstd frame")
)

// zstdMagic starts every frame that we write. The library would also accept obsolete formats, and crash on empty input.
var zstdMagic = []byte{0x28, 0xb5, 0x2f, 0xfd}

// Slack is how much longer than the result the memory for it has to be for the
// decompressor to take its fast path, which writes up to 32 bytes at a time.
const Slack = 32

// Inflate decompresses src, which must come to exactly size bytes, into the
// memory of dst if it is large enough.
func (z *Inflater) Inflate(dst, src []byte, size int) ([]byte, error) {
	if !bytes.HasPrefix(src, zstdMagic) {
		return nil, errMagic
	}
	if cap(dst) < size+Slack {
		dst = make([]byte, 0, size+Slack)
	}
	n, err := z.zstd.DecompressInto(dst[:size+Slack], src)
	if err != nil {
		return nil, fmt.Errorf("decompress: %w", err)
	}
	if n != size {
		return nil, errSize
	}
	return dst[:n], nil
}
