package series

import (
	"context"
	"errors"
	"iter"
	"math"
	"slices"
	"syscall"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
)

// Sample is one float value of a series.
type Sample struct {
	T     int64   // Milliseconds.
	V     float64 // Every NaN bit pattern is kept; the staleness marker is one.
	Start int64   // Start (created) timestamp in milliseconds; 0 is unknown.
}

// MaxStoredTime bounds the timestamps and start timestamps that can be stored, in milliseconds on either side of 1970.
// SQL has microseconds, and could not read a table with a time outside this range. It is also far enough from the limits
// of an int64 that the compaction period around a timestamp does not overflow.
const MaxStoredTime = math.MaxInt64 / 1000

// Storable reports whether a timestamp is within MaxStoredTime.
func Storable(t int64) bool { return t >= -MaxStoredTime && t <= MaxStoredTime }

// Histogram is one native-histogram sample. Exactly one of H and FH is set.
type Histogram struct {
	T     int64
	Start int64
	H     *histogram.Histogram
	FH    *histogram.FloatHistogram
}

// Exemplar links a value of a series to, say, a trace.
type Exemplar struct {
	T      int64
	V      float64
	Labels labels.Labels
}

// Metadata describes a metric (not a series).
type Metadata struct {
	Metric string
	Type   string // counter, gauge, histogram, gaugehistogram, summary, info, stateset, unknown
	Help   string
	Unit   string
}

// Entry is one series of a batch and how many of the batch's samples,
// histograms and exemplars belong to it: the first entry owns the first
// Samples of Batch.Samples, and so on.
//
// Key is the label set as it came in: the encoded label fields of a
// remote-write 1.0 TimeSeries (see ParseKey). It has not been checked. Whoever
// first needs the labels parses it, once a series and not once a sample.
type Entry struct {
	Key        []byte
	Samples    int32
	Histograms int32
	Exemplars  int32
	// CheckedPoint, unless it is 0, makes the store set the entry aside if it would interleave two processes in its series (see
	// head/writers.go). Such an entry has at most one sample or histogram. Consecutive entries with the same number come
	// from one data point, and are set aside together. The number can have the bit ExactStart.
	CheckedPoint uint32
}

// Len is the number of the entry's samples, histograms and exemplars.
func (e *Entry) Len() int { return int(e.Samples + e.Histograms + e.Exemplars) }

// Batch is one write request, decoded. The same series may occur in several
// entries, and samples need no order.
//
// Ownership: the caller of Append keeps the batch and everything that Keys
// point into, and may reuse it when Append has returned. Histograms and
// exemplar labels are handed over: they are not modified by either side after.
type Batch struct {
	Entries    []Entry
	Samples    []Sample
	Histograms []Histogram
	Exemplars  []Exemplar
	Metadata   []Metadata
	Origin     Origin
}

// Reset empties b and keeps its memory, without holding on to what histograms
// and exemplars pointed to.
func (b *Batch) Reset() {
	clear(b.Entries)
	clear(b.Histograms)
	clear(b.Exemplars)
	clear(b.Metadata)
	b.Entries, b.Samples = b.Entries[:0], b.Samples[:0]
	b.Histograms, b.Exemplars, b.Metadata = b.Histograms[:0], b.Exemplars[:0], b.Metadata[:0]
}

// Bytes is the size of labels, samples, exemplars and metadata without compression: 16 bytes a sample, 8 a bucket.
func (b *Batch) Bytes() int {
	n := 16 * (len(b.Samples) + len(b.Histograms) + len(b.Exemplars))
	for i := range b.Entries {
		n += len(b.Entries[i].Key)
	}
	for i := range b.Histograms {
		if h := &b.Histograms[i]; h.H != nil {
			n += 8 * (len(h.H.PositiveBuckets) + len(h.H.NegativeBuckets) + len(h.H.CustomValues))
		} else {
			n += 8 * (len(h.FH.PositiveBuckets) + len(h.FH.NegativeBuckets) + len(h.FH.CustomValues))
		}
	}
	for i := range b.Exemplars {
		n += int(b.Exemplars[i].Labels.ByteSize())
	}
	for i := range b.Metadata {
		m := &b.Metadata[i]
		n += len(m.Metric) + len(m.Type) + len(m.Help) + len(m.Unit)
	}
	return n
}

// Parts calls yield with the batch in parts of about so many samples, none of a series of more
// is cut. A part also ends when its keys reach partKeyBytes per sample of that size. Metadata is in none of them.
func (b *Batch) Parts(size int) iter.Seq[*Batch] {
	return func(yield func(*Batch) bool) {
		left := *b
		for len(left.Entries) > 0 {
			var entries, samples, histograms, exemplars, keyBytes int
			for entries < len(left.Entries) && entries+samples+histograms < size && keyBytes/partKeyBytes < size {
				e := &left.Entries[entries]
				keyBytes += len(e.Key)
				entries, samples, histograms, exemplars = entries+1, samples+int(e.Samples), histograms+int(e.Histograms), exemplars+int(e.Exemplars)
			}
			part := &Batch{Entries: left.Entries[:entries], Samples: left.Samples[:samples], Histograms: left.Histograms[:histograms], Exemplars: left.Exemplars[:exemplars], Origin: b.Origin}
			if !yield(part) {
				return
			}
			left.Entries, left.Samples = left.Entries[entries:], left.Samples[samples:]
			left.Histograms, left.Exemplars = left.Histograms[histograms:], left.Exemplars[exemplars:]
		}
	}
}

// partKeyBytes bounds the copies of labels that a part of a batch causes on its way to the WAL.
const partKeyBytes = 64

// Sink takes writes.
type Sink interface {
	// Append stores batch. A nil error means that everything counted in Written
	// is durable and visible to every query that starts later, and that what is
	// listed as Rejected was wrong in itself and would be again. On an error the
	// outcome is unknown; repeating the call is harmless, because the same sample
	// written twice is one sample. If Written.StoredAny is true despite an error,
	// only the outcome of Written.FailedKeys is unknown, and the result describes
	// the other entries.
	//
	// Errors wrap ErrOverload, ErrNotReady or ErrLimit, or else are faults of the
	// store. Append may be called from any goroutine.
	Append(ctx context.Context, tenant Tenant, batch *Batch) (Written, error)
}

// The classes of error. Every specific error wraps one of them, and whoever
// speaks to a client asks only for the class: whose fault is it, does a retry
// help?
var (
	// ErrInvalid: the caller's data or question is wrong; a retry fails alike.
	ErrInvalid = errors.New("invalid")
	// ErrLimit: a limit set for the tenant was reached.
	ErrLimit = errors.New("limit reached")
	// ErrOverload: too much at once; the same call may succeed later.
	ErrOverload = errors.New("overloaded")
	// ErrNotReady: starting, replaying or stopping; try again later.
	ErrNotReady = errors.New("not ready")
	// ErrBackfillPaused is an ErrNotReady that lasts until there is disk space, so imports wait for it without a time limit.
	ErrBackfillPaused = Errorf(ErrNotReady, "imports and backfills are paused")
	// ErrCorrupt: stored bytes are damaged or missing.
	ErrCorrupt = errors.New("corrupt")
)

// Exhausted reports whether an error says that the process or the machine has no
// descriptor, memory, process or disk space left for one more thing. It tells nothing
// about the bytes that were to be read, and the same call may succeed later.
func Exhausted(err error) bool {
	return isAny(err, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.EAGAIN, syscall.ENOBUFS) || DiskFull(err)
}

// DiskFull reports whether an error says that the disk, or a quota of it, has no
// space left.
func DiskFull(err error) bool { return isAny(err, syscall.ENOSPC, syscall.EDQUOT) }

func isAny(err error, kinds ...error) bool {
	return slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(err, kind) })
}

// Classify gives such an error the class ErrOverload; others it returns as they
// are.
func Classify(err error) error {
	if !Exhausted(err) || errors.Is(err, ErrOverload) {
		return err
	}
	return Errorf(ErrOverload, "%w", err)
}
