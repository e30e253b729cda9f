package ring

import (
	"bytes"
	"encoding/binary"
	"sync"

	"herringbone/storage/head"
	"herringbone/storage/series"
)

// This file has the buffers of writes between shards. A forwarded batch repeats the labels of each series, so allocating it
// would cost more than storing its samples. Reuse is safe because a series.Sink retains nothing of a batch's memory.

// Buffers of larger batches are left to the garbage collector, so that an import does not pin them.
const (
	maxPooledBytes = 4 << 20
	maxPooledItems = 32 << 10
)

var (
	partPool    = sync.Pool{New: func() any { return new(series.Batch) }}
	encoderPool = sync.Pool{New: func() any { return &batchEncoder{records: head.NewRecordWriter()} }}
	bodyPool    = sync.Pool{New: func() any { return new(bytes.Buffer) }}
	readerPool  = sync.Pool{New: func() any { return new(head.BatchReader) }}
)

func isPoolable(b *series.Batch) bool {
	return cap(b.Entries)+cap(b.Samples)+cap(b.Histograms)+cap(b.Exemplars)+cap(b.Metadata) <= maxPooledItems
}

// newPart returns an empty batch for the series of one shard.
func newPart(origin series.Origin) *series.Batch {
	part := partPool.Get().(*series.Batch)
	part.Origin = origin
	return part
}

func releasePart(part *series.Batch) {
	if isPoolable(part) {
		part.Reset()
		partPool.Put(part)
	}
}

// batchEncoder encodes the body of a forward request: the layout's epoch, and the batch with its checksum.
type batchEncoder struct {
	records    *head.RecordWriter
	message    []byte
	compressed bytes.Buffer
}

// encode returns a batch that is valid until release.
func (e *batchEncoder) encode(epoch uint64, t series.Tenant, b *series.Batch) (outgoingBatch, error) {
	e.records.Begin(t)
	e.records.Batch(b)
	e.message = append(binary.BigEndian.AppendUint64(e.message[:0], epoch), head.Sealed(e.records.Payload())...)
	e.compressed.Reset()
	err := compress(&e.compressed, e.message)
	return outgoingBatch{e.message, e.compressed.Bytes(), b.Origin, encodeCheckedPoints(b)}, err
}

func (e *batchEncoder) release() {
	if len(e.message) <= maxPooledBytes {
		encoderPool.Put(e)
	}
}

func releaseBody(body *bytes.Buffer) {
	if body.Len() <= maxPooledBytes {
		body.Reset()
		bodyPool.Put(body)
	}
}

// releaseReader takes a reader and the batch that it has returned.
func releaseReader(r *head.BatchReader, b *series.Batch) {
	if isPoolable(b) {
		b.Reset() // Its keys would keep the request body alive.
		readerPool.Put(r)
	}
}
