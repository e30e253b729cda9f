package transfer

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"math"
	"net/http"
	"strings"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb/chunkenc"
)

// One remote-read request verifies at most this many series and metric names.
const (
	comparedSeries  = 50_000
	comparedMetrics = 200
)

// comparison is the result of looking for the samples of a source in a node.
type comparison struct {
	missing, different int // Series.
	example            string
	samples            uint64 // In the source.

	unverified periods // In which the node rejected a read.
	rejection  string  // Its last reason.
}

// verify checks that the node has every selected sample of a part, if Compare is set.
func (i *Import) verify(ctx context.Context, p part) error {
	if !i.Compare {
		return nil
	}
	var c comparison
	err := i.eachDay(p, func(q storage.Querier, minT, maxT int64) error {
		return c.compare(ctx, i.Writer.Node, i.series(ctx, q, p.external), i.rename(p.external), minT, maxT)
	})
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
	case whole && c.samples < p.samples:
		i.Differences++
		i.Logf("Verification of %s failed: its meta.json lists %d samples, but only %d could be read", p.name, p.samples, c.samples)
	}
	return err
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
			name := ls.String()
			want[name] = append(want[name], s)
			selected.add(ls)
		}
		if len(want) == 0 {
			break
		}
		matchers, err := selected.matchers()
		if err != nil {
			return err
		}
		got, err := n.Read(ctx, minT, maxT, selected.excludeOthers(ctx, n, matchers, minT, maxT))
		if reason, rejected := rejectedRead(err); rejected {
			c.unverified, c.rejection = append(c.unverified, period{minT, maxT}), reason
			continue
		}
		if err != nil {
			return err
		}
		if err := errors.Join(c.batch(want, storage.NewSeriesSetFromChunkSeriesSet(got)), got.Close()); err != nil {
			return err
		}
	}
	return source.Err()
}

// rejectedRead reports whether the node rejected a read because of what it selects, such as downsampled data or more than a
// query limit allows. A retry would fail too, but other reads can succeed.
func rejectedRead(err error) (reason string, rejected bool) {
	var response *responseError
	if !errors.As(err, &response) {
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

func (c *comparison) batch(want map[string][]storage.Series, got storage.SeriesSet) error {
	for got.Next() {
		s := got.At()
		name := s.Labels().String()
		for _, source := range want[name] {
			found, err := c.contains(s.Iterator(nil), source.Iterator(nil))
			if err != nil {
				return err
			}
			if !found {
				c.different, c.example = c.different+1, name
			}
		}
		delete(want, name)
	}
	for name, list := range want {
		for _, source := range list {
			if it := source.Iterator(nil); it.Next() != chunkenc.ValNone {
				c.missing, c.example = c.missing+1, name
			} else if it.Err() != nil {
				return it.Err()
			}
		}
	}
	return got.Err()
}

// contains reports whether got has every sample of want.
func (c *comparison) contains(got, want chunkenc.Iterator) (bool, error) {
	var a, b []byte
	gotKind := got.Next()
	for kind := want.Next(); kind != chunkenc.ValNone; kind = want.Next() {
		c.samples++
		for gotKind != chunkenc.ValNone && got.AtT() < want.AtT() {
			gotKind = got.Next()
		}
		if gotKind == chunkenc.ValNone {
			return false, got.Err()
		}
		a, b = appendSample(a[:0], kind, want), appendSample(b[:0], gotKind, got)
		if !bytes.Equal(a, b) {
			return false, nil
		}
	}
	return true, want.Err()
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
