package head

import (
	"encoding/binary"
	"errors"
	"math"
	"sync/atomic"

	"github.com/prometheus/prometheus/tsdb/chunks"
	"github.com/prometheus/prometheus/tsdb/record"

	"herringbone/internal/work"
	"herringbone/storage/series"
)

// Replay applies a WAL segment to a RecordReader on several cores. The caller runs Definitions and then Samples, and nothing
// else adds frames to the reader meanwhile.
//
// Frames are collected into batches, and all workers finish one batch before the next begins. Definitions are divided by frame:
// their order does not matter, as it does not between concurrent writes. Samples are divided by series. Every worker decodes every
// frame, which is cheap, and stores only the samples of its own series, so each series receives its writes in the order of the WAL.
type Replay struct {
	reader  *RecordReader
	workers []map[uint64]*Origin // Each worker's copies of the origins. They share the reference tables.
	frames  [][]byte             // The current batch.
	buffer  []byte               // Holds the frames.
}

// Scan calls its argument with each frame of a segment, in order. A frame is valid only during that call.
type Scan func(func(frame []byte) error) error

const (
	// maxReplayWorkers bounds the decoding that is repeated.
	maxReplayWorkers = 8
	replayBatchBytes = 4 << 20
	// seriesPerRun consecutive series belong to the same worker, because they are neighbours in memory.
	seriesPerRun = 256
)

// NewReplay returns a Replay that uses up to the given number of cores.
func NewReplay(r *RecordReader, cores int) *Replay {
	p := &Replay{reader: r}
	for range min(cores, maxReplayWorkers) {
		p.workers = append(p.workers, map[uint64]*Origin{})
	}
	return p
}

// Definitions creates the series. See RecordReader.Definitions.
func (p *Replay) Definitions(scan Scan) error {
	apply := func() error {
		var next atomic.Int64
		return p.applyBatch(func(origins map[uint64]*Origin) error {
			for i := next.Add(1) - 1; i < int64(len(p.frames)); i = next.Add(1) - 1 {
				h, payload := ParseFrame(p.frames[i])
				if err := origins[h.Origin].definitions(payload); err != nil {
					return err
				}
			}
			return nil
		})
	}
	err := scan(func(frame []byte) error {
		defines, err := p.register(frame)
		if err != nil || !defines {
			return err
		}
		return p.collect(frame, apply)
	})
	if err != nil {
		return err
	}
	return apply()
}

// register counts a frame, and reports whether it defines series. It creates the frame's origin and reference table, so that
// workers only read the maps that they share.
func (p *Replay) register(frame []byte) (defines bool, err error) {
	h, payload := ParseFrame(frame)
	o := p.origin(h.Origin)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.count(h.Number)
	err = splitPayload(payload, func(t series.Tenant, rec []byte) error {
		defines = defines || isDefinition(&o.dec, rec)
		if defines && o.refs[t] == nil {
			o.refs[t] = new(refTable)
		}
		return nil
	})
	return defines, err
}

// origin returns an origin of the reader, and makes sure that each worker has a copy.
func (p *Replay) origin(id uint64) *Origin {
	o := p.reader.Origin(id)
	for worker, origins := range p.workers {
		if origins[id] == nil {
			own := newOrigin(o.target, id)
			own.refs, own.share.worker = o.refs, uint8(worker)
			origins[id] = own
		}
	}
	return o
}

// Samples applies everything but the definitions.
func (p *Replay) Samples(scan Scan) error {
	if len(p.workers) == 1 || p.reader.Deletes != nil { // Deletes is not safe for concurrent use.
		return scan(p.reader.Samples)
	}
	p.divideSeries()
	defer p.addCounts()
	apply := func() error {
		return p.applyBatch(func(origins map[uint64]*Origin) error {
			for _, frame := range p.frames {
				h, payload := ParseFrame(frame)
				if err := origins[h.Origin].samples(payload, h.Layer); err != nil {
					return err
				}
			}
			return nil
		})
	}
	err := scan(func(frame []byte) error {
		h, _ := ParseFrame(frame)
		p.origin(h.Origin) // The first pass may have misread this frame as corrupt.
		return p.collect(frame, apply)
	})
	if err != nil {
		return err
	}
	return apply()
}

// collect adds a frame to the batch, and calls apply if that is full.
func (p *Replay) collect(frame []byte, apply func() error) error {
	start := len(p.buffer)
	p.buffer = append(p.buffer, frame...)
	p.frames = append(p.frames, p.buffer[start:])
	if len(p.buffer) < replayBatchBytes {
		return nil
	}
	return apply()
}

// applyBatch runs all workers, and empties the batch.
func (p *Replay) applyBatch(run func(origins map[uint64]*Origin) error) error {
	err := work.EachWith(len(p.workers), len(p.workers), func(i int) error { return run(p.workers[i]) })
	p.frames, p.buffer = p.frames[:0], p.buffer[:0]
	return err
}

// share selects the series of one worker. The zero value has all series. Worker 0 also applies metadata, and counts the samples
// of unknown series.
type share struct {
	worker  uint8
	owners  map[*refTable][]uint8 // The worker of each reference.
	current []uint8               // The owners for the record that is being read.
}

func (s *share) owns(ref chunks.HeadSeriesRef) bool {
	if uint64(ref) >= uint64(len(s.current)) {
		return s.worker == 0
	}
	return s.current[ref] == s.worker
}

// decodeFloats appends the samples of a record to dst. All workers and replicas repeat this, so for the common record type it
// uses a faster loop than Prometheus' decoder, which also skips the samples of other workers.
//
// After its type, that record has a base reference and a base timestamp. Each sample then has its differences from the two as
// varints, and its value.
func decodeFloats(dec *record.Decoder, rec []byte, dst []record.RefSample, share *share) ([]record.RefSample, error) {
	const headerSize, valueSize = 1 + 8 + 8, 8
	if dec.Type(rec) != record.Samples || len(rec) < headerSize {
		return dec.Samples(rec, dst)
	}
	baseRef, baseTime := int64(binary.BigEndian.Uint64(rec[1:])), int64(binary.BigEndian.Uint64(rec[9:]))
	for rest := rec[headerSize:]; len(rest) > 0; rest = rest[valueSize:] {
		refDelta, refSize := binary.Varint(rest)
		timeDelta, timeSize := binary.Varint(rest[max(refSize, 0):])
		if refSize <= 0 || timeSize <= 0 || len(rest) < refSize+timeSize+valueSize {
			return nil, errors.New("the record has a malformed sample")
		}
		rest = rest[refSize+timeSize:]
		if ref := chunks.HeadSeriesRef(baseRef + refDelta); share.owns(ref) {
			dst = append(dst, record.RefSample{Ref: ref, T: baseTime + timeDelta, V: math.Float64frombits(binary.BigEndian.Uint64(rest))})
		}
	}
	return dst, nil
}

// divideSeries assigns series by their position in the generation, because origins have different references for the same series.
// The table saves a worker from loading the series of the others, which would be a cache miss for each sample.
func (p *Replay) divideSeries() {
	owners := map[*refTable][]uint8{}
	for _, o := range p.workers[0] {
		for _, refs := range o.refs {
			var table []uint8
			for ref, s := range refs.All {
				table = append(table, make([]uint8, int(ref)+1-len(table))...)
				table[ref] = uint8(int(s.Ref) / seriesPerRun % len(p.workers))
			}
			owners[refs] = table
		}
	}
	for _, origins := range p.workers {
		for _, o := range origins {
			o.share.owners = owners
		}
	}
}

// addCounts passes the workers' counts to RecordReader.Counts.
func (p *Replay) addCounts() {
	for _, origins := range p.workers {
		for id, own := range origins {
			o := p.reader.Origin(id)
			o.mu.Lock()
			o.read += own.read
			o.orphans += own.orphans
			o.mu.Unlock()
		}
	}
}
