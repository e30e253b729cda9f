package transfer

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb"
	"github.com/prometheus/prometheus/tsdb/chunkenc"
	"github.com/prometheus/prometheus/tsdb/chunks"
	"github.com/prometheus/prometheus/tsdb/index"
	"github.com/prometheus/prometheus/tsdb/tombstones"

	"herringbone/internal/fsys"
)

// Export says what is to be read from a node. Times are in milliseconds, both ends included.
type Export struct {
	Node       *Node
	MinT, MaxT int64
	Selectors  [][]*labels.Matcher // Series of any of them.

	StartTimestamps bool // Blocks keeps start timestamps, which need chunk encodings that older readers lack.
	Spreadsheet     bool // CSV writes a byte order mark and escapes formulas.
	SkipHistograms  bool // The text formats leave native histograms out, instead of failing.

	OmittedStarts bool // Set by Blocks, OpenMetrics and CSV if they omitted any start timestamp.
}

// Bounds narrows the range to what there is, in steps of some milliseconds. It reports whether there is
// anything.
func (e *Export) Bounds(ctx context.Context, step int64) (bool, error) {
	if found, err := e.has(ctx, e.MinT, e.MaxT); !found || err != nil {
		return false, err
	}
	first, err := e.firstStep(ctx, e.MinT, step)
	if err != nil {
		return false, err
	}
	e.MinT = max(e.MinT, first*step)
	last, err := search(first, stepOf(e.MaxT, step), func(n int64) (bool, error) {
		more, err := e.has(ctx, (n+1)*step, e.MaxT)
		return !more, err
	})
	e.MaxT = min(e.MaxT, (last+1)*step-1)
	return true, err
}

// has reports whether any selected series has samples in a range.
func (e *Export) has(ctx context.Context, minT, maxT int64) (bool, error) {
	for _, matchers := range e.Selectors {
		if found, err := e.Node.has(ctx, minT, maxT, matchers); found || err != nil {
			return found, err
		}
	}
	return false, nil
}

// firstStep returns the first step with samples at or after minT, or the last step of the export if there is none.
func (e *Export) firstStep(ctx context.Context, minT, step int64) (int64, error) {
	return search(stepOf(minT, step), stepOf(e.MaxT, step), func(n int64) (bool, error) {
		return e.has(ctx, minT, min(e.MaxT, (n+1)*step-1))
	})
}

// search returns the first of low … high for which is is true, as it is for high and stays once it is.
func search(low, high int64, is func(int64) (bool, error)) (int64, error) {
	for low < high {
		middle := low + (high-low)/2
		yes, err := is(middle)
		if err != nil {
			return 0, err
		}
		if yes {
			high = middle
		} else {
			low = middle + 1
		}
	}
	return low, nil
}

// stepOf is the number of the step that a time is in.
func stepOf(t, step int64) int64 {
	n := t / step
	if t%step < 0 {
		n--
	}
	return n
}

// read asks for a part of the range.
func (e *Export) read(ctx context.Context, minT, maxT int64) (set storage.ChunkSeriesSet, closed func() error, err error) {
	var sets []storage.ChunkSeriesSet
	closed = func() error {
		var errs []error
		for _, s := range sets {
			errs = append(errs, s.(*readResponse).Close())
		}
		return errors.Join(errs...)
	}
	read := e.Node.Read
	if len(e.Selectors) > 1 { // The merge leaves one response unread while it goes through the series of another.
		read = e.Node.download
	}
	for _, matchers := range e.Selectors {
		a, err := read(ctx, max(e.MinT, minT), min(e.MaxT, maxT), matchers)
		if err != nil {
			return nil, nil, errors.Join(err, closed())
		}
		sets = append(sets, a)
	}
	if len(sets) == 1 {
		return sets[0], closed, nil
	}
	return storage.NewMergeChunkSeriesSet(sets, 0, storage.NewCompactingChunkSeriesMerger(storage.ChainedSeriesMerge)), closed, nil
}

// Blocks writes the samples as blocks of Prometheus' TSDB into a directory, each of at most size
// milliseconds, and calls made after each.
func (e *Export) Blocks(ctx context.Context, dir string, size int64, made func(tsdb.BlockMeta)) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if found, err := e.Bounds(ctx, size); !found || err != nil {
		return err
	}
	for from := stepOf(e.MinT, size) * size; from <= e.MaxT; {
		m, err := e.block(ctx, dir, from, from+size-1)
		if err != nil {
			return fmt.Errorf("block starting at %s: %w", time.UnixMilli(from).UTC().Format(time.RFC3339), err)
		}
		from += size
		if m.Stats.NumSamples > 0 {
			made(m)
		}
		if m.Stats.NumSamples > 0 || from > e.MaxT {
			continue
		}
		// The node lists an unflushed series even within its gaps, and then a search cannot skip anything.
		if found, err := e.has(ctx, from, min(e.MaxT, from+size-1)); err != nil {
			return err
		} else if found {
			continue
		}
		next, err := e.firstStep(ctx, from, size) // The gap may be decades long.
		if err != nil {
			return err
		}
		from = next * size
	}
	return nil
}

// writtenSeries is a series whose chunks have been written to a chunk file.
type writtenSeries struct {
	labels labels.Labels
	chunks []chunks.Meta // Without their bytes.
}

// block writes one block, which has its name when it is whole. Chunks go to their files as they come. The
// index needs all texts before the first series, so labels stay in memory until then.
func (e *Export) block(ctx context.Context, dir string, minT, maxT int64) (m tsdb.BlockMeta, err error) {
	set, closed, err := e.read(ctx, minT, maxT)
	if err != nil {
		return m, err
	}
	defer func() { err = errors.Join(err, closed()) }()
	m = tsdb.BlockMeta{ULID: ulid.MustNew(ulid.Now(), rand.Reader), Version: 1, MinTime: math.MaxInt64, MaxTime: math.MinInt64}
	m.Compaction = tsdb.BlockMetaCompaction{Level: 1, Sources: []ulid.ULID{m.ULID}}
	// Prometheus discards the part of its head that is older than its newest block, unless that block has one of these
	// hints. More versions know the first. The second also keeps the block from being compacted with the server's own.
	m.Compaction.SetOutOfOrder()
	m.Compaction.SetSelectedSeries()
	name := filepath.Join(dir, m.ULID.String())
	part := name + ".tmp-for-creation" // A Prometheus removes what is left of such.
	defer func() { err = errors.Join(err, os.RemoveAll(part)) }()
	out, err := chunks.NewWriter(filepath.Join(part, "chunks"))
	if err != nil {
		return m, err
	}
	list, err := e.writeChunks(out, set, &m)
	if err := errors.Join(err, out.Close()); err != nil || len(list) == 0 {
		return m, err
	}
	if err := writeIndex(ctx, filepath.Join(part, "index"), list); err != nil {
		return m, err
	}
	if _, err := tombstones.WriteFile(slog.New(slog.DiscardHandler), part, tombstones.NewMemTombstones()); err != nil {
		return m, err
	}
	text, err := json.MarshalIndent(m, "", "\t")
	if err != nil {
		return m, err
	}
	if err := os.WriteFile(filepath.Join(part, metaFile), text, 0o644); err != nil {
		return m, err
	}
	if err := os.Rename(part, name); err != nil {
		return m, err
	}
	return m, fsys.OS.SyncDir(dir)
}

func (e *Export) writeChunks(out *chunks.Writer, set storage.ChunkSeriesSet, m *tsdb.BlockMeta) (all []writtenSeries, err error) {
	var it chunks.Iterator
	for set.Next() {
		s := set.At()
		var list []chunks.Meta
		for it = s.Iterator(it); it.Next(); {
			if list, err = e.appendChunk(list, it.At()); err != nil {
				return nil, err
			}
		}
		if it.Err() != nil {
			return nil, it.Err()
		}
		if len(list) == 0 {
			continue
		}
		if err := out.WriteChunks(list...); err != nil {
			return nil, err
		}
		m.Stats.NumSeries++
		m.Stats.NumChunks += uint64(len(list))
		m.MinTime, m.MaxTime = min(m.MinTime, list[0].MinTime), max(m.MaxTime, list[len(list)-1].MaxTime+1)
		for i := range list {
			n := uint64(list[i].Chunk.NumSamples())
			m.Stats.NumSamples += n
			if enc := list[i].Chunk.Encoding(); enc == chunkenc.EncXOR || enc == chunkenc.EncXOR2 {
				m.Stats.NumFloatSamples += n
			} else {
				m.Stats.NumHistogramSamples += n
			}
			list[i].Chunk = nil
		}
		all = append(all, writtenSeries{s.Labels(), list})
	}
	return all, set.Err()
}

// appendChunk appends c to list. Unless start timestamps are wanted, it uses an encoding that Prometheus 2.x reads.
func (e *Export) appendChunk(list []chunks.Meta, c chunks.Meta) ([]chunks.Meta, error) {
	enc := c.Chunk.Encoding()
	if e.StartTimestamps || enc == chunkenc.EncXOR || enc == chunkenc.EncHistogram || enc == chunkenc.EncFloatHistogram {
		return append(list, c), nil
	}
	e.OmittedStarts = true
	samples := &storage.SeriesEntry{SampleIteratorFn: func(chunkenc.Iterator) chunkenc.Iterator {
		return withoutStarts{c.Chunk.Iterator(nil)}
	}}
	encoded, err := storage.ExpandChunks(storage.NewSeriesToChunkEncoder(samples).Iterator(nil))
	return append(list, encoded...), err
}

type withoutStarts struct{ chunkenc.Iterator }

func (withoutStarts) AtST() int64 { return 0 }

func writeIndex(ctx context.Context, file string, list []writtenSeries) (err error) {
	w, err := index.NewWriter(ctx, file)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, w.Close()) }()
	texts := map[string]struct{}{}
	for _, s := range list {
		s.labels.Range(func(l labels.Label) { texts[l.Name], texts[l.Value] = struct{}{}, struct{}{} })
	}
	sorted := make([]string, 0, len(texts))
	for text := range texts {
		sorted = append(sorted, text)
	}
	slices.Sort(sorted)
	for _, text := range sorted {
		if err := w.AddSymbol(text); err != nil {
			return err
		}
	}
	for i, s := range list {
		if err := w.AddSeries(storage.SeriesRef(i), s.labels, s.chunks...); err != nil {
			return err
		}
	}
	return nil
}
