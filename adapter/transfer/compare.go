package transfer

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"math"
	"net/http"
	"slices"
	"strings"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb/chunkenc"

	"herringbone/remote/pipeline"
	"herringbone/storage/series"
)

// One remote-read request verifies at most this many series and metric names.
const (
	comparedSeries  = 50_000
	comparedMetrics = 200
)

// findings are the result of looking for the samples of a source in a node.
type findings struct {
	missing, different int // Series.
	example            string
	samples            uint64 // In the source.
	covered            int    // Samples that the node lacks, in periods that it covers with others.
}

// comparison is the verification of one part.
type comparison struct {
	findings
	allowsCovered bool // The import skipped the samples in covered periods.

	unverified periods // In which the node rejected a read.
	rejection  string  // Its last reason.
}

// verify checks that the node has every selected sample of a part, if Compare is set.
func (i *Import) verify(ctx context.Context, p part) error {
	if !i.Compare {
		return nil
	}
	c := comparison{allowsCovered: !i.KeepOverlap}
	err := i.eachDay(p, func(q storage.Querier, minT, maxT int64) error {
		return c.compare(ctx, i.Writer.Node, i.series(ctx, q, p.external), i.rename(p.external), minT, maxT)
	})
	i.Covered += c.covered
	whole := i.Selectors == nil && i.MinT <= p.minT && i.MaxT >= p.maxT
	if len(c.unverified) > 0 {
		whole = false
		i.unverified = append(i.unverified, c.unverified...)
		i.Logf("Could not verify all of %s %v: %s", p.name, c.unverified, c.rejection)
	}
	switch {
	case err != nil:
	case c.missing+c.different > 0:
		i.Differences += c.missing + c.different
		i.Logf("Verification of %s failed: %d series missing, %d with missing or different samples, for example %s", p.name, c.missing, c.different, c.example)
	case whole:
		i.checkSampleCount(p, c.samples)
		for _, b := range p.blocks { // They can have the same samples, so the group's total says nothing.
			n, err := i.countSamples(ctx, b)
			if err != nil {
				return err
			}
			i.checkSampleCount(b, n)
		}
	}
	return err
}

func (i *Import) checkSampleCount(p part, read uint64) {
	if read < p.samples {
		i.Differences++
		i.Logf("Verification of %s failed: its meta.json lists %d samples, but only %d could be read", p.name, p.samples, read)
	}
}

func (s *Selection) countSamples(ctx context.Context, p part) (n uint64, err error) {
	err = s.eachDay(p, func(q storage.Querier, _, _ int64) error {
		var it chunkenc.Iterator
		set := s.series(ctx, q, p.external)
		for set.Next() {
			it = set.At().Iterator(it)
			samples, err := countSeries(it)
			if n += samples; err != nil {
				return err
			}
		}
		return set.Err()
	})
	return n, err
}

func countSeries(it chunkenc.Iterator) (samples uint64, err error) {
	for it.Next() != chunkenc.ValNone {
		samples++
	}
	return samples, it.Err()
}

// Unverified lists the periods that Compare could not read back. It returns "" if there are none.
func (i *Import) Unverified() string { return i.unverified.String() }

// compare looks for the samples of source in the node. The node may have more, from other blocks or from live writes.
func (c *comparison) compare(ctx context.Context, n *Node, source storage.SeriesSet, rename func(labels.Labels) labels.Labels, minT, maxT int64) error {
	for more := true; more; {
		want, selected := map[string][]storage.Series{}, newBatchSelector()
		for !selected.full() {
			if more = source.Next(); !more {
				break
			}
			s := source.At()
			ls := rename(s.Labels())
			if ls.Get(labels.MetricName) == series.RuleResultMetric { // The node drops these, but meta.json counts them.
				n, err := countSeries(s.Iterator(nil))
				if err != nil {
					return err
				}
				c.samples += n
				continue
			}
			name := ls.String()
			want[name] = append(want[name], s)
			selected.add(ls)
		}
		if len(want) == 0 {
			break
		}
		matchers := selected.excludeOthers(ctx, n, selected.matchers(), minT, maxT)
		f, err := lookUp(ctx, n, want, matchers, minT, maxT, false)
		if err == nil && f.missing+f.different > 0 && c.allowsCovered {
			// The wider range is not read at once, because the node rejects it if the next day has been downsampled.
			f, err = lookUp(ctx, n, want, matchers, minT-pipeline.OverlapMargin, maxT+pipeline.OverlapMargin, true)
		}
		if reason, rejected := rejectedRead(err); rejected {
			c.unverified, c.rejection = append(c.unverified, period{minT, maxT}), reason
			continue
		}
		if err != nil {
			return err
		}
		c.missing, c.different, c.example = c.missing+f.missing, c.different+f.different, cmp.Or(f.example, c.example)
		c.samples, c.covered = c.samples+f.samples, c.covered+f.covered
	}
	return source.Err()
}

// rejectedRead reports whether the node rejected a read because of what it selects, such as downsampled data or more than a
// query limit allows. A retry would fail too, but other reads can succeed.
func rejectedRead(err error) (reason string, rejected bool) {
	response, ok := errors.AsType[*responseError](err)
	if !ok {
		return "", false
	}
	if response.status != http.StatusUnprocessableEntity && response.status != http.StatusBadRequest {
		return "", false
	}
	reason = response.text
	if strings.HasPrefix(reason, "{") { // Leave out our own selector, which can be very long.
		if i := strings.LastIndex(reason, "}: "); i >= 0 {
			reason = reason[i+len("}: "):]
		}
	}
	return reason, true
}

// lookUp reads a range from the node, and looks for the wanted series in it. They are listed by the labels that they have there.
func lookUp(ctx context.Context, n *Node, want map[string][]storage.Series, matchers []*labels.Matcher, minT, maxT int64, allowsCovered bool) (f findings, err error) {
	response, err := n.Read(ctx, minT, maxT, matchers)
	if err != nil {
		return f, err
	}
	defer func() { err = errors.Join(err, response.Close()) }()
	want = maps.Clone(want)
	var stored encodedSeries
	got := storage.NewSeriesSetFromChunkSeriesSet(response)
	for got.Next() {
		s := got.At()
		name := s.Labels().String()
		if len(want[name]) == 0 {
			continue
		}
		if err := stored.read(s.Iterator(nil)); err != nil {
			return f, err
		}
		for _, source := range want[name] {
			found, err := f.contains(&stored, source.Iterator(nil), allowsCovered)
			if err != nil {
				return f, err
			}
			if !found {
				f.different, f.example = f.different+1, name
			}
		}
		delete(want, name)
	}
	for name, list := range want {
		for _, source := range list {
			if it := source.Iterator(nil); it.Next() != chunkenc.ValNone {
				f.missing, f.example = f.missing+1, name
			} else if it.Err() != nil {
				return f, it.Err()
			}
		}
	}
	return f, got.Err()
}

// encodedSeries has the samples of a series of the node, in time order.
type encodedSeries struct {
	times      []int64
	valueTimes []int64 // Without those of staleness markers.
	encoded    []byte  // By appendSample.
	offsets    []int   // Sample i is encoded[offsets[i]:offsets[i+1]].
}

func (s *encodedSeries) read(it chunkenc.Iterator) error {
	s.times, s.valueTimes, s.encoded, s.offsets = s.times[:0], s.valueTimes[:0], s.encoded[:0], append(s.offsets[:0], 0)
	for kind := it.Next(); kind != chunkenc.ValNone; kind = it.Next() {
		s.times, s.encoded = append(s.times, it.AtT()), appendSample(s.encoded, kind, it)
		s.offsets = append(s.offsets, len(s.encoded))
		if !isStale(kind, it) {
			s.valueTimes = append(s.valueTimes, it.AtT())
		}
	}
	return it.Err()
}

func isStale(kind chunkenc.ValueType, it chunkenc.Iterator) bool {
	if kind == chunkenc.ValFloat {
		_, v := it.At()
		return value.IsStaleNaN(v)
	}
	_, h := it.AtFloatHistogram(nil)
	return value.IsStaleNaN(h.Sum)
}

// contains reports whether stored has every sample of want, or covers its time. The samples of want can be in any order, because
// defects in Mimir have produced blocks with unordered chunks.
func (f *findings) contains(stored *encodedSeries, want chunkenc.Iterator, allowsCovered bool) (bool, error) {
	var sample []byte
	var times, absent []int64
	for kind := want.Next(); kind != chunkenc.ValNone; kind = want.Next() {
		f.samples++
		times, sample = append(times, want.AtT()), appendSample(sample[:0], kind, want)
		i, found := slices.BinarySearch(stored.times, want.AtT())
		if !found || !bytes.Equal(sample, stored.encoded[stored.offsets[i]:stored.offsets[i+1]]) {
			absent = append(absent, want.AtT())
		}
	}
	if want.Err() != nil || len(absent) == 0 || !allowsCovered {
		return len(absent) == 0, want.Err()
	}
	slices.Sort(times)
	times = slices.Compact(times)
	covered := pipeline.Covered(stored.valueTimes, times)
	for _, t := range absent {
		if i, _ := slices.BinarySearch(times, t); covered == nil || !covered[i] {
			return false, nil
		}
	}
	f.covered += len(absent)
	return true, nil
}

// appendSample encodes the current sample in a form that does not depend on its chunk.
func appendSample(b []byte, kind chunkenc.ValueType, it chunkenc.Iterator) []byte {
	b = binary.LittleEndian.AppendUint64(b, uint64(it.AtT()))
	b = binary.LittleEndian.AppendUint64(b, uint64(it.AtST()))
	if kind != chunkenc.ValFloat {
		return appendHistogram(b, kind, plainHistograms{it})
	}
	_, v := it.At()
	return binary.LittleEndian.AppendUint64(b, math.Float64bits(v))
}

// plainHistograms takes away what depends on the chunk that a histogram is in: empty buckets, which others there
// have not empty, and the hint whether there was a reset before it. It changes copies, because an iterator shares
// the spans and buckets of its histograms.
type plainHistograms struct{ chunkenc.Iterator }

func (p plainHistograms) AtHistogram(*histogram.Histogram) (int64, *histogram.Histogram) {
	t, h := p.Iterator.AtHistogram(nil)
	if h = h.Copy().Compact(0); h.CounterResetHint != histogram.GaugeType {
		h.CounterResetHint = histogram.UnknownCounterReset
	}
	return t, h
}

func (p plainHistograms) AtFloatHistogram(*histogram.FloatHistogram) (int64, *histogram.FloatHistogram) {
	t, h := p.Iterator.AtFloatHistogram(nil)
	if h = h.Copy().Compact(0); h.CounterResetHint != histogram.GaugeType {
		h.CounterResetHint = histogram.UnknownCounterReset
	}
	return t, h
}
