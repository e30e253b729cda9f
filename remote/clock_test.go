package remote

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/pmetric/pmetricotlp"

	"herringbone/remote/pipeline"
	"herringbone/storage/series"
)

func TestFutureSamplesAreRetriedWhileTheClockIsBehind(t *testing.T) {
	future := now.Add(72 * time.Hour)
	names := []prompb.Label{{Name: metricName, Value: "m"}}
	one := func(s prompb.TimeSeries) []byte {
		return snappy.Encode(nil, encode(t, &prompb.WriteRequest{Timeseries: []prompb.TimeSeries{s}}))
	}
	otlp := pmetricotlp.NewExportRequest()
	metric := otlp.Metrics().ResourceMetrics().AppendEmpty().ScopeMetrics().AppendEmpty().Metrics().AppendEmpty()
	metric.SetName("m")
	point := metric.SetEmptyGauge().DataPoints().AppendEmpty()
	point.SetTimestamp(pcommon.NewTimestampFromTime(future))
	point.SetDoubleValue(1)
	gauge, err := otlp.MarshalProto()
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		path, contentType string
		body              []byte
		otherwise         int // The status if the node's clock is not in doubt.
	}{
		"sample":        {"/api/v1/write", typeOne, one(prompb.TimeSeries{Labels: names, Samples: []prompb.Sample{{Timestamp: future.UnixMilli()}}}), 400},
		"exemplar":      {"/api/v1/write", typeOne, one(prompb.TimeSeries{Labels: names, Exemplars: []prompb.Exemplar{{Timestamp: future.UnixMilli()}}}), 204},
		"OTLP":          {otlpPath, mediaType, gauge, 200},
		"line protocol": {"/write", "", fmt.Appendf(nil, "m v=1 %d\n", future.UnixNano()), 400},
		"import":        {"/api/v1/import/influx", "", fmt.Appendf(nil, "m v=1 %d\n", future.UnixNano()), 400},
	} {
		o, recorded := testOptions(&recorder{}), future
		o.RecordedTime = func() time.Time { return recorded }
		h := testHandler(t, o)
		w := sendTo(h, c.path, c.contentType, "", c.body)
		if w.Code != 503 || w.Header().Get("Retry-After") == "" || !strings.Contains(w.Body.String(), "this node's clock") {
			t.Errorf("%s: status %d, headers %v: %s", name, w.Code, w.Header(), w.Body)
		}
		if w := sendTo(h, "/write", "", "", []byte("m v=1")); w.Code != 204 {
			t.Errorf("%s: a later request that is not in the future returned %d: %s", name, w.Code, w.Body)
		}
		recorded = now.Add(o.FutureLimit)
		if w := sendTo(h, c.path, c.contentType, "", c.body); w.Code != c.otherwise {
			t.Errorf("%s, with a clock that is right: status %d: %s", name, w.Code, w.Body)
		}
	}
}

func TestRejectionsByTheClockAreRetriedUntilItIsChecked(t *testing.T) {
	const day = 24 * time.Hour
	for name, c := range map[string]struct {
		offset             time.Duration
		unchecked, checked int
	}{
		"current":                {0, 204, 204},
		"late":                   {-29 * day, 204, 204},
		"future":                 {3 * day, 503, 400},
		"older than retention":   {-31 * day, 503, 400},
		"outside the size limit": {-61 * day, 400, 400},
	} {
		at := now.Add(c.offset).UnixMilli()
		for kind, s := range map[string]prompb.TimeSeries{
			"sample":    {Samples: []prompb.Sample{{Timestamp: at}}},
			"histogram": {Histograms: []prompb.Histogram{{Timestamp: at, Count: &prompb.Histogram_CountInt{}, ZeroCount: &prompb.Histogram_ZeroCountInt{}}}},
		} {
			s.Labels = []prompb.Label{{Name: metricName, Value: "m"}}
			body := snappy.Encode(nil, encode(t, &prompb.WriteRequest{Timeseries: []prompb.TimeSeries{s}}))
			o, clockErr := testOptions(&recorder{}), series.Errorf(series.ErrNotReady, "the clock is unchecked")
			o.Pipeline = pipeline.New(pipeline.Options{
				Store: &recorder{}, Now: o.Now, CheckClock: func() error { return clockErr },
				AgeBounds: func(series.Tenant, time.Duration) (time.Duration, int64) {
					return 30 * day, now.Add(-60 * day).UnixMilli()
				},
			})
			h := testHandler(t, o)
			for _, want := range []int{c.unchecked, c.checked} {
				w := sendTo(h, "/api/v1/write", typeOne, "", body)
				if w.Code != want || want == 503 && !strings.Contains(w.Body.String(), "the clock is unchecked") {
					t.Errorf("%s, %s, clock error %v: status %d, want %d: %s", name, kind, clockErr, w.Code, want, w.Body)
				}
				clockErr = nil
			}
		}
	}
}
