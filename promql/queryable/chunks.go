package queryable

import (
	"context"
	"slices"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb/chunkenc"
	"github.com/prometheus/prometheus/tsdb/chunks"
	"github.com/prometheus/prometheus/util/annotations"
)

// This file encodes series as chunks, for streamed remote read.

// ChunkQuerier answers as Querier does, in chunks of at most 120 samples.
func (q *Queryable) ChunkQuerier(minT, maxT int64) (storage.ChunkQuerier, error) {
	return &chunkQuerier{q.querier(minT, maxT)}, nil
}

// chunkQuerier encodes what a querier reads.
type chunkQuerier struct{ *querier }

func (q *chunkQuerier) Select(ctx context.Context, sorted bool, hints *storage.SelectHints, matchers ...*labels.Matcher) storage.ChunkSeriesSet {
	q.use = Use{Kind: streamed}
	isOwnCommand := hints != nil && hints.Func == StartTimes
	if isOwnCommand { // A person has written its selector, so a matcher on the replica label means what it says.
		ctx = context.WithValue(ctx, replicaLabelKey{}, nil)
	}
	set := &chunkSet{set: q.querier.Select(ctx, sorted, hints, matchers...), plain: !isOwnCommand}
	if query := q.query(hints, matchers); query.NoSamples {
		return lookupSet{set, chunks.Meta{MinTime: query.MinT, MaxTime: query.MaxT, Chunk: chunkenc.NewXORChunk()}}
	}
	return set
}

// StartTimes stands where a remote-read names a function, and says that the client is one of our commands,
// which know chunks with start timestamps.
const StartTimes = "start_timestamps"

// chunkSet encodes series one at a time, in the same memory. So the chunks of a series are valid only until those of the next
// are requested. The remote-read handler has sent them by then.
type chunkSet struct {
	set      storage.SeriesSet
	plain    bool // See iterator.
	iterator chunkenc.Iterator

	bytes []byte
	xor   []chunkenc.XORChunk
	metas []chunks.Meta
}

func (s *chunkSet) Next() bool                        { return s.set.Next() }
func (s *chunkSet) Err() error                        { return s.set.Err() }
func (s *chunkSet) Warnings() annotations.Annotations { return s.set.Warnings() }

func (s *chunkSet) At() storage.ChunkSeries {
	one := s.set.At()
	return &storage.ChunkSeriesEntry{Lset: one.Labels(), ChunkIteratorFn: func(reuse chunks.Iterator) chunks.Iterator {
		s.iterator = one.Iterator(s.iterator)
		if it, ok := s.iterator.(*iterator); ok {
			it.plain = s.plain
			if it.err == nil && it.fitsXORChunks() {
				return s.encodeFloats(it.samples.Times[it.first:], it.samples.Values[it.first:])
			}
		}
		return encodeAnyKind(s.iterator, reuse)
	}}
}

// fitsXORChunks reports whether the iterator returns neither a histogram nor a start timestamp.
func (it *iterator) fitsXORChunks() bool {
	return it.samples.Histograms == nil && (it.plain || it.samples.Starts == nil)
}

const (
	chunkSamples   = 120               // As in Prometheus' encoder.
	maxChunkBytes  = 20 * chunkSamples // A sample has at most 145 bits.
	maxBufferBytes = 256 << 10
)

// encodeFloats returns what encodeAnyKind does, several times as fast.
func (s *chunkSet) encodeFloats(times []int64, values []float64) chunks.Iterator {
	count := (len(times) + chunkSamples - 1) / chunkSamples
	s.bytes, s.xor, s.metas = s.bytes[:0], slices.Grow(s.xor[:0], count)[:count], s.metas[:0]
	for i := range s.xor {
		if cap(s.bytes)-len(s.bytes) < maxChunkBytes { // Growing it would copy chunks that refer to the old array.
			s.bytes = make([]byte, 0, min(2*cap(s.bytes)+2*maxChunkBytes, maxBufferBytes))
		}
		from, to, start := i*chunkSamples, min((i+1)*chunkSamples, len(times)), len(s.bytes)
		s.bytes = appendXORChunk(s.bytes, times[from:to], values[from:to])
		s.xor[i].Reset(slices.Clip(s.bytes[start:]))
		s.metas = append(s.metas, chunks.Meta{MinTime: times[from], MaxTime: times[to-1], Chunk: &s.xor[i]})
	}
	return storage.NewListChunkSeriesIterator(s.metas...)
}

// encodeAnyKind uses Prometheus' encoder. It also reports the iterator's error.
func encodeAnyKind(it chunkenc.Iterator, reuse chunks.Iterator) chunks.Iterator {
	samples := &storage.SeriesEntry{SampleIteratorFn: func(chunkenc.Iterator) chunkenc.Iterator { return it }}
	return storage.NewSeriesToChunkEncoder(samples).Iterator(reuse)
}

// lookupSet is the result of a series lookup, which reads no samples. A streamed response omits series without chunks,
// so each gets an empty one, as in Prometheus.
type lookupSet struct {
	*chunkSet
	empty chunks.Meta
}

func (s lookupSet) At() storage.ChunkSeries {
	return &storage.ChunkSeriesEntry{
		Lset:            s.set.At().Labels(),
		ChunkIteratorFn: func(chunks.Iterator) chunks.Iterator { return storage.NewListChunkSeriesIterator(s.empty) },
	}
}
