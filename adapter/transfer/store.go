package transfer

import (
	"context"
	"encoding/binary"
	"math"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb/chunkenc"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/storage/series"
)

// StoreWriter is a Writer for samples and exemplars that are read directly from a store.
type StoreWriter struct {
	Writer
	Exemplars, ExemplarsWritten int64 // Sent, and accepted by the node.
}

// WriteSamples sends the samples of a set.
func (w *StoreWriter) WriteSamples(ctx context.Context, set series.Set) error {
	return w.Write(ctx, storedSet{set}, func(ls labels.Labels) labels.Labels { return ls })
}

// WriteExemplars sends exemplars.
func (w *StoreWriter) WriteExemplars(ctx context.Context, list []series.ExemplarSeries) error {
	m, pending := newMessage(), int64(0)
	flush := func() error {
		if m.end(); pending == 0 {
			return nil
		}
		written, err := w.post(ctx, m, "Exemplars")
		if err != nil {
			return err
		}
		w.Exemplars, w.ExemplarsWritten, pending = w.Exemplars+pending, w.ExemplarsWritten+written, 0
		return nil
	}
	for _, s := range list {
		m.begin(s.Labels)
		for _, e := range s.Exemplars {
			if m.full() {
				if err := flush(); err != nil {
					return err
				}
				m.begin(s.Labels)
			}
			m.addExemplar(e)
			pending++
		}
		m.end()
	}
	return flush()
}

func (m *message) addExemplar(e series.Exemplar) {
	const tagExemplar, tagExemplarValue, tagExemplarTime = 4<<3 | 2, 2<<3 | 1, 3 << 3
	var refs []byte
	m.ref("") // The first symbol must be the empty string.
	e.Labels.Range(func(l labels.Label) {
		refs = binary.AppendUvarint(binary.AppendUvarint(refs, uint64(m.ref(l.Name))), uint64(m.ref(l.Value)))
	})
	b := appendField(m.scratch[:0], tagRefs, refs)
	b = binary.LittleEndian.AppendUint64(append(b, tagExemplarValue), math.Float64bits(e.V))
	b = binary.AppendUvarint(append(b, tagExemplarTime), uint64(e.T))
	m.scratch, m.content = b, appendField(m.content, tagExemplar, b)
}

// storedSet presents a series.Set as Prometheus' storage.SeriesSet. Its series may be read concurrently.
type storedSet struct{ series.Set }

func (storedSet) Warnings() annotations.Annotations { return nil }

// Next leaves out the records of rule evaluations. The node would drop them, and the restore would count as incomplete.
func (s storedSet) Next() bool {
	for s.Set.Next() {
		if s.Set.At().Labels().Get(labels.MetricName) != series.RuleResultMetric {
			return true
		}
	}
	return false
}

func (s storedSet) At() storage.Series {
	at := s.Set.At()
	return &storage.SeriesEntry{Lset: at.Labels(), SampleIteratorFn: func(reuse chunkenc.Iterator) chunkenc.Iterator {
		it, ok := reuse.(*storedIterator)
		if !ok {
			it = &storedIterator{}
		}
		it.i, it.err = -1, at.Read(&it.samples)
		return it
	}}
}

type storedIterator struct {
	samples series.Samples
	i       int
	err     error
}

func (it *storedIterator) kind() chunkenc.ValueType {
	switch {
	case it.err != nil || it.i >= it.samples.Len():
		return chunkenc.ValNone
	case !it.samples.IsHistogram(it.i):
		return chunkenc.ValFloat
	case it.samples.Histograms[it.i].HasFloatCounts():
		return chunkenc.ValFloatHistogram
	}
	return chunkenc.ValHistogram
}

func (it *storedIterator) Next() chunkenc.ValueType {
	it.i++
	return it.kind()
}

// millis keeps go vet from taking Seek for the method of io.Seeker.
type millis = int64

func (it *storedIterator) Seek(t millis) chunkenc.ValueType {
	it.i = max(it.i, 0)
	for it.kind() != chunkenc.ValNone && it.AtT() < t {
		it.i++
	}
	return it.kind()
}

func (it *storedIterator) At() (int64, float64) { return it.AtT(), it.samples.Values[it.i] }

func (it *storedIterator) AtHistogram(into *histogram.Histogram) (int64, *histogram.Histogram) {
	return it.AtT(), it.samples.Histograms[it.i].DecodeInteger(into)
}

func (it *storedIterator) AtFloatHistogram(*histogram.FloatHistogram) (int64, *histogram.FloatHistogram) {
	return it.AtT(), it.samples.Histograms[it.i].DecodeFloat()
}

func (it *storedIterator) AtT() int64 { return it.samples.Times[it.i] }

func (it *storedIterator) AtST() int64 {
	if it.samples.Starts == nil {
		return 0
	}
	return it.samples.Starts[it.i]
}

func (it *storedIterator) Err() error { return it.err }
