package pipeline

import (
	"slices"
	"unsafe"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// pendingWrite is the state of one Write while it passes through the pipeline. Its memory is reused.
//
// Stages remove what they drop or reject with filter. The first call copies the batch, so a write that is stored
// unchanged copies nothing.
type pendingWrite struct {
	Write
	settings *pipelineSettings
	batch    *series.Batch // What is left: Write.Batch, or filtered.
	result   series.Written
	bytes    int   // Size of the batch that was passed to the store.
	failed   int   // Samples and histograms that the store failed to write.
	deferred error // Returned after the rest of the batch is stored: a standby replica has to retry.

	filtered                    series.Batch
	sampleIndex, histogramIndex []int32 // For each sample and histogram of filtered, its index in Write.Batch.
	keys                        Arena   // Keys that stages have rewritten.
	builder                     labels.ScratchBuilder

	haSeries           []haSeries // One for each entry of Write.Batch.
	haSources, elected []*haSource
	// The indexes in Write.Batch of what was rejected, if it takes part in an election.
	rejectedSamples, rejectedHistograms []int32

	rejectedKey  []byte // The key of the last rejection.
	rejectedName string // Its metric name.

	uncached []uncachedEdit // Relabelling results that are cached if the write succeeds.
}

// Memory that one element of a batch uses.
const (
	EntryBytes     = int64(unsafe.Sizeof(series.Entry{}))
	SampleBytes    = int64(unsafe.Sizeof(series.Sample{}))
	HistogramBytes = int64(unsafe.Sizeof(series.Histogram{}))
	ExemplarBytes  = int64(unsafe.Sizeof(series.Exemplar{}))
	MetadataBytes  = int64(unsafe.Sizeof(series.Metadata{}))
)

func reserveNothing(int64) error { return nil }

func (w *pendingWrite) start(write Write, s *pipelineSettings) {
	if write.Reserve == nil {
		write.Reserve = reserveNothing
	}
	w.Write, w.settings, w.batch = write, s, write.Batch
	w.result.Add(&series.Written{Rejected: write.Rejected})
	w.keys.Reset(write.Reserve)
}

// reset drops all references to the caller's memory.
func (w *pendingWrite) reset() {
	w.filtered.Metadata = nil // It belongs to the caller.
	w.filtered.Reset()
	w.keys.Reset(nil)
	clear(w.haSeries)
	clear(w.uncached)
	w.haSources, w.elected, w.haSeries, w.uncached = nil, nil, w.haSeries[:0], w.uncached[:0]
	w.Write, w.settings, w.batch, w.result, w.deferred = Write{}, nil, nil, series.Written{}, nil
	w.bytes, w.failed = 0, 0
	w.rejectedSamples, w.rejectedHistograms, w.rejectedKey, w.rejectedName = nil, nil, nil, ""
}

func (w *pendingWrite) size() int {
	return w.keys.Size() + cap(w.haSeries)*int(unsafe.Sizeof(haSeries{})) + BatchCapacity(&w.filtered) + cap(w.uncached)*int(unsafe.Sizeof(uncachedEdit{}))
}

// BatchCapacity is the memory of a batch's slices, in bytes.
func BatchCapacity(b *series.Batch) int {
	return int(EntryBytes)*cap(b.Entries) + int(SampleBytes)*cap(b.Samples) + int(HistogramBytes)*cap(b.Histograms) +
		int(ExemplarBytes)*cap(b.Exemplars) + int(MetadataBytes)*cap(b.Metadata)
}

func (w *pendingWrite) empty() bool { return len(w.batch.Entries)+len(w.batch.Metadata) == 0 }

// fate is a stage's decision about a series or a sample. The stage does the counting.
type fate uint8

const (
	kept fate = iota
	dropped
	rejected
)

// maxRejectedName is longer than any name that series.Written.RejectOf records.
const maxRejectedName = 1025

// reject counts n samples of a series as rejected.
func (w *pendingWrite) reject(e *series.Entry, why series.Reason, n int, example func() string) fate {
	w.result.RejectSeries(why, e.Key, n, example)
	// The samples of one series can be rejected one by one, and its labels can be long.
	if len(e.Key) != len(w.rejectedKey) || len(e.Key) > 0 && &e.Key[0] != &w.rejectedKey[0] {
		name, _, _ := series.FindLabel(e.Key, metricName)
		w.rejectedKey, w.rejectedName = e.Key, string(name[:min(len(name), maxRejectedName)])
	}
	w.result.RejectOf(w.rejectedName, n)
	return rejected
}

type itemKind uint8

const (
	kindSample itemKind = iota
	kindHistogram
	kindExemplar
)

// item is a sample, histogram or exemplar of the batch being filtered.
type item struct {
	kind     itemKind
	index    int // In the batch's slice of that kind.
	t, start int64
}

// filter removes series and samples from the batch. ofEntry decides about whole series and may replace their keys; ofItem
// decides about the contents of those that are kept. Either may be nil. Series that end up empty are removed.
func (w *pendingWrite) filter(ofEntry func(*series.Entry) fate, ofItem func(*series.Entry, item) fate) error {
	from := *w.batch
	if err := w.prepareCopy(); err != nil {
		return err
	}
	// From the second call on, both batches share their memory. Writing never overtakes reading.
	to := &w.filtered
	to.Entries, to.Samples, to.Histograms, to.Exemplars = to.Entries[:0], to.Samples[:0], to.Histograms[:0], to.Exemplars[:0]
	var s, h, x int
	e := new(series.Entry)
	for _, *e = range from.Entries {
		whole := kept
		if ofEntry != nil {
			whole = ofEntry(e)
		}
		out, ask := series.Entry{Key: e.Key, CheckedPoint: e.CheckedPoint}, whole == kept && ofItem != nil
		for end := s + int(e.Samples); s < end; s++ {
			f := whole
			if ask {
				f = ofItem(e, item{kindSample, s, from.Samples[s].T, from.Samples[s].Start})
			}
			if f == kept {
				w.sampleIndex[len(to.Samples)] = w.sampleIndex[s]
				to.Samples = append(to.Samples, from.Samples[s])
				out.Samples++
			} else if f == rejected {
				w.recordRejected(false, w.sampleIndex[s])
			}
		}
		for end := h + int(e.Histograms); h < end; h++ {
			f := whole
			if ask {
				f = ofItem(e, item{kindHistogram, h, from.Histograms[h].T, from.Histograms[h].Start})
			}
			if f == kept {
				w.histogramIndex[len(to.Histograms)] = w.histogramIndex[h]
				to.Histograms = append(to.Histograms, from.Histograms[h])
				out.Histograms++
			} else if f == rejected {
				w.recordRejected(true, w.histogramIndex[h])
			}
		}
		for end := x + int(e.Exemplars); x < end; x++ {
			if whole == kept && (!ask || ofItem(e, item{kind: kindExemplar, index: x, t: from.Exemplars[x].T}) == kept) {
				to.Exemplars = append(to.Exemplars, from.Exemplars[x])
				out.Exemplars++
			}
		}
		if out.Len() > 0 {
			to.Entries = append(to.Entries, out)
		}
	}
	return nil
}

func (w *pendingWrite) recordRejected(histogram bool, index int32) {
	if w.OnReject != nil {
		w.OnReject(histogram, int(index))
	}
	switch {
	case len(w.elected) == 0:
	case histogram:
		w.rejectedHistograms = append(w.rejectedHistograms, index)
	default:
		w.rejectedSamples = append(w.rejectedSamples, index)
	}
}

// prepareCopy makes room for a filtered copy of the caller's batch, unless there already is one.
func (w *pendingWrite) prepareCopy() error {
	b, to := w.batch, &w.filtered
	if b == to {
		return nil
	}
	const indexBytes = 4
	err := w.Reserve(EntryBytes*int64(len(b.Entries)) + (SampleBytes+indexBytes)*int64(len(b.Samples)) +
		(HistogramBytes+indexBytes)*int64(len(b.Histograms)) + ExemplarBytes*int64(len(b.Exemplars)))
	if err != nil {
		return err
	}
	to.Entries, to.Samples = slices.Grow(to.Entries, len(b.Entries)), slices.Grow(to.Samples, len(b.Samples))
	to.Histograms, to.Exemplars = slices.Grow(to.Histograms, len(b.Histograms)), slices.Grow(to.Exemplars, len(b.Exemplars))
	to.Metadata, to.Origin = b.Metadata, b.Origin
	w.sampleIndex, w.histogramIndex = sequence(w.sampleIndex, len(b.Samples)), sequence(w.histogramIndex, len(b.Histograms))
	w.batch = to
	return nil
}

// sequence fills buf with 0 … n-1.
func sequence(buf []int32, n int) []int32 {
	buf = slices.Grow(buf[:0], n)[:n]
	for i := range buf {
		buf[i] = int32(i)
	}
	return buf
}

const metricName = "__name__"

// maxPooled bounds the buffers of one write that the pool may keep, in bytes.
const maxPooled = 16 << 20
