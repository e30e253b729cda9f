package promql

import (
	"compress/gzip"
	"crypto/sha512"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/promql/querytest"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

func TestFederation(t *testing.T) {
	now := time.Now().UnixMilli()
	m := &seriestest.Memory{}
	appendOne(t, m, labels.FromStrings("__name__", "up", "job", "a"), now-1000)
	appendOne(t, m, labels.FromStrings("__name__", "up", "instance", "i"), now-2000)
	appendOne(t, m, labels.FromStrings("__name__", "old"), now-10*60_000)
	b := &series.Batch{
		Entries: []series.Entry{
			{Key: series.AppendKeyLabel(nil, "__name__", "ended"), Samples: 2},
			{Key: series.AppendKeyLabel(nil, "__name__", "native"), Histograms: 1},
			{Key: series.AppendKeyLabel(nil, "__name__", "custom"), Histograms: 1},
		},
		Samples: []series.Sample{{T: now - 2000, V: 1}, {T: now - 1000, V: math.Float64frombits(value.StaleNaN)}},
		Histograms: []series.Histogram{
			{T: now - 1000, H: &histogram.Histogram{Count: 2, Sum: 3, PositiveSpans: []histogram.Span{{Length: 1}}, PositiveBuckets: []int64{2}}},
			{T: now - 1000, H: &histogram.Histogram{
				Schema: histogram.CustomBucketsSchema, Count: 3, Sum: 4, CustomValues: []float64{1, 2},
				PositiveSpans: []histogram.Span{{Length: 3}}, PositiveBuckets: []int64{1, 0, 0},
			}},
		},
	}
	if _, err := m.Append(t.Context(), series.DefaultTenant, b); err != nil {
		t.Fatal(err)
	}
	h := testAPI(t, m, nil).Handler()

	const target = "/federate?match[]=%7B__name__!=%22%22%7D&match[]=up"
	want := fmt.Sprintf(`# TYPE custom histogram
custom_bucket{instance="",le="1.0"} 1 %[1]d
custom_bucket{instance="",le="2.0"} 2 %[1]d
custom_bucket{instance="",le="+Inf"} 3 %[1]d
custom_sum{instance=""} 4 %[1]d
custom_count{instance=""} 3 %[1]d
# TYPE up untyped
up{instance="i"} 1 %[2]d
up{job="a",instance=""} 1 %[1]d
`, now-1000, now-2000)
	w := get(h, target)
	if diff := cmp.Diff(want, strings.ReplaceAll(strings.ReplaceAll(w.Body.String(), `le="1"`, `le="1.0"`), `le="2"`, `le="2.0"`)); diff != "" || w.Code != 200 {
		t.Errorf("%d (-want +got):\n%s", w.Code, diff)
	}

	r := httptest.NewRequest(http.MethodGet, target, nil)
	r.Header.Set("Accept", string(expfmt.NewFormat(expfmt.TypeProtoDelim)))
	p := httptest.NewRecorder()
	h.ServeHTTP(p, r)
	var names []string
	for decoder := expfmt.NewDecoder(p.Body, expfmt.NewFormat(expfmt.TypeProtoDelim)); ; {
		var f dto.MetricFamily
		if decoder.Decode(&f) != nil {
			break
		}
		names = append(names, fmt.Sprint(f.GetName(), " ", f.GetType(), " ", len(f.Metric)))
	}
	if diff := cmp.Diff([]string{"custom HISTOGRAM 1", "native HISTOGRAM 1", "up UNTYPED 2"}, names); diff != "" {
		t.Error(diff)
	}

	if w := get(h, "/federate?match[]=%7B"); w.Code != 400 {
		t.Errorf("bad selector: %d", w.Code)
	}
	if w := get(h, "/federate"); w.Code != 200 || w.Body.Len() != 0 {
		t.Errorf("no selector: %d %s", w.Code, w.Body)
	}
}

func TestFederationErrors(t *testing.T) {
	for err, code := range map[error]int{series.ErrNotReady: 503, series.ErrCorrupt: 500, series.ErrLimit: 429, series.ErrInvalid: 422} {
		w := querytest.NewWitness(t)
		appendOne(t, w.Memory, labels.FromStrings("__name__", "up"), time.Now().UnixMilli())
		w.FailRead = fmt.Errorf("file 7: %w", err)
		got := get(testAPI(t, w, nil).Handler(), "/federate?match[]=up")
		if got.Code != code || !strings.Contains(got.Body.String(), "file 7") {
			t.Errorf("%v: %d %s", err, got.Code, got.Body)
		}
	}
}

// largeFederation returns a handler and a request whose response is large, even when it is compressed.
func largeFederation(t *testing.T, encoding string) (http.Handler, *http.Request) {
	m := &seriestest.Memory{}
	b := &series.Batch{}
	for i := range 4000 {
		long := fmt.Sprintf("%x", sha512.Sum512(fmt.Append(nil, i)))
		b.Entries = append(b.Entries, series.Entry{Key: series.AppendKey(nil, labels.FromStrings("__name__", fmt.Sprint("metric_", i), "long", long)), Samples: 1})
		b.Samples = append(b.Samples, series.Sample{T: time.Now().UnixMilli(), V: 1})
	}
	if _, err := m.Append(t.Context(), series.DefaultTenant, b); err != nil {
		t.Fatal(err)
	}
	r := httptest.NewRequest(http.MethodGet, `/federate?match[]={long!=""}`, nil)
	r.Header.Set("Accept-Encoding", encoding)
	return testAPI(t, m, nil).Handler(), r
}

func TestFederationIsCompressed(t *testing.T) {
	h, r := largeFederation(t, "gzip")
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	unzipped, err := gzip.NewReader(w.Body)
	if err != nil || w.Header().Get("Content-Encoding") != "gzip" {
		t.Fatalf("%v: %v", w.Header(), err)
	}
	if got, err := io.ReadAll(unzipped); err != nil || string(got) != get(h, r.URL.String()).Body.String() {
		t.Errorf("%d bytes differ from the uncompressed response: %v", len(got), err)
	}
}

// A federation that breaks off cuts the connection.
func TestFederationBreak(t *testing.T) {
	for _, encoding := range []string{"identity", "gzip"} {
		t.Run(encoding, func(t *testing.T) {
			h, r := largeFederation(t, encoding)
			defer func() {
				if p := recover(); p != http.ErrAbortHandler {
					t.Errorf("recovered %v", p)
				}
			}()
			h.ServeHTTP(&broken{discard{header: http.Header{}}}, r)
			t.Error("it ended as if all was written")
		})
	}
}

func TestFederationKeepsNamesForPrometheus(t *testing.T) {
	m := &seriestest.Memory{}
	for _, name := range []string{"http.requests", "http_requests"} {
		b := &series.Batch{
			Entries: []series.Entry{{Key: series.AppendKey(nil, labels.FromStrings("__name__", name, "k.8s", "a")), Samples: 1}},
			Samples: []series.Sample{{T: time.Now().UnixMilli() - 1000, V: 1}},
		}
		if _, err := m.Append(t.Context(), series.DefaultTenant, b); err != nil {
			t.Fatal(err)
		}
	}
	h := testAPI(t, m, nil).Handler()
	const (
		protobuf    = "application/vnd.google.protobuf;proto=io.prometheus.client.MetricFamily;encoding=delimited;q=0.7,"
		openMetrics = "application/openmetrics-text;version=1.0.0;escaping=allow-utf-8;q=0.6,"
		newText     = "text/plain;version=1.0.0;escaping=allow-utf-8;q=0.4,"
		oldText     = "text/plain;version=0.0.4;q=0.3,*/*;q=0.2"
	)
	for accept, keepsNames := range map[string]bool{
		openMetrics + newText + oldText:            true, // Prometheus' default.
		protobuf + openMetrics + newText + oldText: true, // With native histograms.
		openMetrics + oldText:                      true,
		oldText:                                    false,
		protobuf + strings.Replace(newText, "allow-utf-8", "underscores", 1) + oldText: false,
	} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/federate?match[]="+url.QueryEscape(`{"k.8s"="a"}`), nil)
		r.Header.Set("Accept", accept)
		h.ServeHTTP(w, r)
		has := func(text string) bool { return strings.Contains(w.Body.String(), text) }
		if !has("http_requests") || has("http.requests") != keepsNames || has("k.8s") != keepsNames {
			t.Errorf("%s: got %s\n%q", accept, w.Header().Get("Content-Type"), w.Body)
		}
	}
}

func TestFederatedCountCoversAllBuckets(t *testing.T) {
	h := &histogram.FloatHistogram{
		Schema: histogram.CustomBucketsSchema, Count: 0.3, CustomValues: []float64{1},
		PositiveSpans: []histogram.Span{{Length: 2}}, PositiveBuckets: []float64{0.1, 0.2},
	}
	if got, total := classic(h).GetSampleCountFloat(), h.PositiveBuckets[0]+h.PositiveBuckets[1]; got != total {
		t.Errorf("the count is %v, but the buckets have %v", got, total)
	}
}
