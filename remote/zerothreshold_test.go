package remote

import (
	"math"
	"net/http"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"
	"go.opentelemetry.io/collector/pdata/pmetric"

	"herringbone/storage/series"
)

const nanThresholdMessage = "zero threshold must not be NaN"

func TestRemoteWriteRejectsNaNZeroThreshold(t *testing.T) {
	integer := &histogram.Histogram{ZeroThreshold: math.NaN()}
	float := integer.ToFloat(nil)
	for contentType, request := range map[string]marshaler{
		typeOne: &prompb.WriteRequest{Timeseries: []prompb.TimeSeries{{
			Labels:     labelsOne([]string{"__name__", "h"}),
			Histograms: []prompb.Histogram{prompb.FromIntHistogram(1, integer), prompb.FromFloatHistogram(2, float)},
		}}},
		typeTwo: &writev2.Request{Symbols: []string{"", "__name__", "h"}, Timeseries: []writev2.TimeSeries{{
			LabelsRefs: []uint32{1, 2},
			Histograms: []writev2.Histogram{writev2.FromIntHistogram(0, 1, integer), writev2.FromFloatHistogram(0, 2, float)},
		}}},
	} {
		store := &sampleLog{}
		w := post(testHandler(t, testOptions(store)), contentType, encode(t, request))
		if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), nanThresholdMessage) || len(store.lines) > 0 {
			t.Errorf("%s: status %d, stored %q: %s", contentType, w.Code, store.lines, w.Body)
		}
	}
}

// exponentialRequest has one observation, in the bucket above 2^offset.
func exponentialRequest(temporality pmetric.AggregationTemporality, threshold float64, offset int32) pmetric.Metrics {
	r := newOTLPRequest()
	m := r.metric("e").SetEmptyExponentialHistogram()
	m.SetAggregationTemporality(temporality)
	p := m.DataPoints().AppendEmpty()
	p.SetTimestamp(fromNow(0))
	p.SetZeroThreshold(threshold)
	p.SetCount(1)
	p.Positive().SetOffset(offset)
	p.Positive().BucketCounts().FromRaw([]uint64{1})
	return r.Metrics
}

func TestOTLPRejectsNaNZeroThreshold(t *testing.T) {
	for _, c := range []struct {
		temporality pmetric.AggregationTemporality
		sumsDeltas  bool
	}{
		{pmetric.AggregationTemporalityCumulative, false},
		{pmetric.AggregationTemporalityDelta, false},
		{pmetric.AggregationTemporalityDelta, true},
	} {
		store := &sampleLog{}
		o := testOptions(store)
		o.OTLP.ConvertDelta, o.OTLP.NativeDelta = c.sumsDeltas, !c.sumsDeltas
		export(t, testHandler(t, o), exponentialRequest(c.temporality, math.NaN(), 0), 1, nanThresholdMessage)
		wantLines(t, store.lines)
	}
}

func TestOTLPZeroThreshold(t *testing.T) {
	for name, c := range map[string]struct {
		sent   float64
		offset int32
		want   float64
	}{
		"that of the sender":                    {0.25, 0, 0.25},
		"none, so stored series must continue":  {0, 0, 1e-128},
		"the default of Prometheus' clients":    {0x1p-128, 0, 1e-128},
		"none, with a bucket above the default": {0, -425, 1e-128},
		"none, with a bucket below the default": {0, -426, 0},
	} {
		got := math.NaN()
		store := &tally{each: func(b *series.Batch) { got = b.Histograms[0].H.ZeroThreshold }}
		export(t, testHandler(t, testOptions(store)), exponentialRequest(pmetric.AggregationTemporalityCumulative, c.sent, c.offset), 0, "")
		if got != c.want {
			t.Errorf("%s: stored %v, want %v", name, got, c.want)
		}
	}
}
