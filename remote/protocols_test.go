package remote

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/prometheus/prometheus/model/value"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/pmetric"
	"go.opentelemetry.io/collector/pdata/pmetric/pmetricotlp"

	"herringbone/internal/tier"
	"herringbone/remote/remotetest"
	"herringbone/storage/series"
)

// sendTo posts a body to a handler.
func sendTo(h http.Handler, target, contentType, coding string, body []byte) *httptest.ResponseRecorder {
	r := httptest.NewRequest(http.MethodPost, target, bytes.NewReader(body))
	r.Header.Set("Content-Type", contentType)
	r.Header.Set("Content-Encoding", coding)
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

func testProtocols(t *testing.T) (*handler, *recorder) {
	t.Helper()
	sink := &recorder{}
	return testHandler(t, testOptions(sink)), sink
}

func compressed(t *testing.T, coding string, body []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	switch coding {
	case "gzip":
		z := gzip.NewWriter(&out)
		writeAll(t, z, body)
	case "zstd":
		z, err := zstd.NewWriter(&out)
		if err != nil {
			t.Fatal(err)
		}
		writeAll(t, z, body)
	default:
		return body
	}
	return out.Bytes()
}

func writeAll(t *testing.T, z io.WriteCloser, body []byte) {
	t.Helper()
	_, err := z.Write(body)
	if err := errors.Join(err, z.Close()); err != nil {
		t.Fatal(err)
	}
}

// TestInfluxLines: what agents send, what is stored of it, and what they are told.
func TestInfluxLines(t *testing.T) {
	at := now.UnixNano()
	for _, c := range []struct {
		query, lines string
		want         []string // Series, as name{labels} value, all at the time of the test.
		status       int
		says         string
	}{
		{lines: fmt.Sprintf("cpu,host=a,cpu=0 usage_idle=99.5,usage_user=0.5 %d\n", at), want: []string{`cpu_usage_idle{cpu="0", host="a"} 99.5`, `cpu_usage_user{cpu="0", host="a"} 0.5`}, status: 204},
		{lines: fmt.Sprintf("disk\\ io,path=/a\\ b\\,c reads=12i,ok=true,big=18446744073709551615u %d", at), want: []string{
			`disk io_big{path="/a b,c"} 1.8446744073709552e+19`, `disk io_ok{path="/a b,c"} 1`, `disk io_reads{path="/a b,c"} 12`}, status: 204},
		{lines: "a v=1\n\t\n \t# a comment\n\t\r\n\t b v=2\n\t", want: []string{"a_v 1", "b_v 2"}, status: 204},
		{lines: "a v=1\n\n# a comment\r\nb v=2\r\n", want: []string{"a_v 1", "b_v 2"}, status: 204},
		{query: "?db=telegraf&precision=s", lines: fmt.Sprintf("m v=1 %d", now.Unix()), want: []string{`m_v{db="telegraf"} 1`}, status: 204},
		{query: "?bucket=b&org=o&precision=ms", lines: fmt.Sprintf("m,db=own v=1 %d", now.UnixMilli()), want: []string{`m_v{db="own", influx_db="b"} 1`}, status: 204},
		{query: "?precision=auto", lines: fmt.Sprintf("m v=1 %d\nn v=1 %d", now.Unix(), now.UnixMicro()), want: []string{"m_v 1", "n_v 1"}, status: 204},
		{lines: "m text=\"hello\",v=1", want: []string{"m_v 1"}, status: 204}, // Texts are counted.
		{lines: "good v=1\nm v=\nbad line\nalso v=2", want: []string{"also_v 2", "good_v 1"}, status: 400, says: "2 untranslated (for example at line 2"},
		{lines: fmt.Sprintf("m v=1 %d", now.Unix()), status: 400, says: "check the precision parameter"},
		{query: "?precision=s", lines: fmt.Sprintf("m v=1 %d", now.UnixMilli()), status: 400, says: "in the future"},
		{query: "?precision=weeks", lines: "m v=1", status: 400, says: "unknown precision"},
		{lines: "", status: 204},
	} {
		for _, coding := range []string{"", "gzip", "zstd"} {
			h, sink := testProtocols(t)
			w := sendTo(h, "/write"+c.query, "text/plain", coding, compressed(t, coding, []byte(c.lines)))
			if w.Code != c.status || !strings.Contains(w.Body.String(), c.says) {
				t.Errorf("%q: status %d, %s, want %d and %q", c.lines, w.Code, w.Body, c.status, c.says)
			}
			if w.Code != 204 {
				var answer influxError
				if err := json.Unmarshal(w.Body.Bytes(), &answer); err != nil || answer.Error == "" || answer.Message == "" {
					t.Errorf("%q: answer %s, %v", c.lines, w.Body, err)
				}
			}
			var is []string
			for _, b := range sink.batches {
				is = append(is, b.Series...)
			}
			slices.Sort(is)
			var want []string
			for _, s := range c.want {
				cut := strings.LastIndex(s, " ")
				name, labels, _ := strings.Cut(s[:cut], "{")
				var v float64
				if _, err := fmt.Sscan(s[cut+1:], &v); err != nil {
					t.Fatal(err)
				}
				all := append(strings.Split(strings.TrimSuffix(labels, "}"), ", "), fmt.Sprintf("__name__=%q", name))
				all = slices.DeleteFunc(all, func(l string) bool { return l == "" })
				slices.Sort(all)
				want = append(want, "{"+strings.Join(all, ", ")+"}"+remotetest.SampleText(series.Sample{T: now.UnixMilli(), V: v}))
			}
			slices.Sort(want)
			if !slices.Equal(is, want) {
				t.Errorf("%q (%s): stored\n%s\nwant\n%s", c.lines, coding, strings.Join(is, "\n"), strings.Join(want, "\n"))
			}
		}
	}
}

// points are metrics of all types.
func points() pmetric.Metrics {
	md := pmetric.NewMetrics()
	rm := md.ResourceMetrics().AppendEmpty()
	rm.Resource().Attributes().PutStr("service.name", "shop")
	rm.Resource().Attributes().PutStr("service.instance.id", "1")
	metrics := rm.ScopeMetrics().AppendEmpty().Metrics()
	at := pcommon.NewTimestampFromTime(now)
	start := pcommon.NewTimestampFromTime(now.Add(-time.Minute))
	gauge := metrics.AppendEmpty()
	gauge.SetName("queue.length")
	p := gauge.SetEmptyGauge().DataPoints().AppendEmpty()
	p.SetTimestamp(at)
	p.SetDoubleValue(7)
	sum := metrics.AppendEmpty()
	sum.SetName("requests")
	sum.SetUnit("1")
	sum.SetEmptySum().SetIsMonotonic(true)
	sum.Sum().SetAggregationTemporality(pmetric.AggregationTemporalityCumulative)
	p = sum.Sum().DataPoints().AppendEmpty()
	p.SetTimestamp(at)
	p.SetStartTimestamp(start)
	p.SetIntValue(3)
	p.Attributes().PutStr("http.method", "GET")
	h := metrics.AppendEmpty()
	h.SetName("latency")
	h.SetUnit("s")
	h.SetEmptyExponentialHistogram().SetAggregationTemporality(pmetric.AggregationTemporalityCumulative)
	e := h.ExponentialHistogram().DataPoints().AppendEmpty()
	e.SetTimestamp(at)
	e.SetCount(2)
	e.SetSum(3)
	e.SetScale(1)
	e.Positive().BucketCounts().FromRaw([]uint64{1, 1})
	return md
}

// TestOTLP: protobuf and JSON, whole and in part.
func TestOTLP(t *testing.T) {
	for _, delta := range []bool{false, true} {
		md := points()
		if delta { // It has no form as a series.
			m := md.ResourceMetrics().At(0).ScopeMetrics().At(0).Metrics().AppendEmpty()
			m.SetName("d")
			m.SetEmptySum().SetAggregationTemporality(pmetric.AggregationTemporalityDelta)
			m.Sum().DataPoints().AppendEmpty().SetTimestamp(pcommon.NewTimestampFromTime(now))
		}
		request := pmetricotlp.NewExportRequestFromMetrics(md)
		for _, media := range []string{mediaType, jsonType, "application/json; charset=utf-8"} {
			body, err := request.MarshalProto()
			if media != mediaType {
				body, err = request.MarshalJSON()
			}
			if err != nil {
				t.Fatal(err)
			}
			h, sink := testProtocols(t)
			w := sendTo(h, "/v1/metrics", media, "gzip", compressed(t, "gzip", body))
			answer := pmetricotlp.NewExportResponse()
			if media == mediaType {
				err = answer.UnmarshalProto(w.Body.Bytes())
			} else {
				err = answer.UnmarshalJSON(w.Body.Bytes())
			}
			if w.Code != 200 || err != nil {
				t.Fatalf("%s: status %d, %v: %s", media, w.Code, err, w.Body)
			}
			if left := answer.PartialSuccess().RejectedDataPoints(); (left == 1) != delta {
				t.Errorf("%s: %d points were refused: %s", media, left, answer.PartialSuccess().ErrorMessage())
			}
			if len(sink.batches) != 1 {
				t.Fatalf("%d batches", len(sink.batches))
			}
			text := strings.Join(sink.batches[0].Series, "\n")
			for _, part := range []string{
				`{__name__="queue_length", instance="1", job="shop"} sample(t=1700000000000 v=401c000000000000 start=0)`,
				`{__name__="requests_total", http_method="GET", instance="1", job="shop"} sample(t=1700000000000 v=4008000000000000 start=1699999940000)`,
				`{__name__="latency_seconds", instance="1", job="shop"} histogram(`,
			} {
				if !strings.Contains(text, part) {
					t.Errorf("%s: %s is missing in\n%s", media, part, text)
				}
			}
		}
	}
}

// TestSumsOutliveReload: a handler with another configuration goes on with the sums of deltas of the one before.
func TestSumsOutliveReload(t *testing.T) {
	sink := &recorder{}
	o := testOptions(sink)
	o.OTLP.ConvertDelta = true
	h := testHandler(t, o)
	for i, want := range []string{`sample(t=1700000000000 v=4008000000000000`, `{__name__="d_total", job="shop"} sample(t=1700000001000 v=4018000000000000`} {
		h = reconfigured(t, h, o.Settings)
		md := pmetric.NewMetrics()
		rm := md.ResourceMetrics().AppendEmpty()
		rm.Resource().Attributes().PutStr("service.name", "shop")
		m := rm.ScopeMetrics().AppendEmpty().Metrics().AppendEmpty()
		m.SetName("d")
		m.SetEmptySum().SetIsMonotonic(true)
		m.Sum().SetAggregationTemporality(pmetric.AggregationTemporalityDelta)
		p := m.Sum().DataPoints().AppendEmpty()
		p.SetStartTimestamp(pcommon.NewTimestampFromTime(now.Add(time.Duration(i-1) * time.Second)))
		p.SetTimestamp(pcommon.NewTimestampFromTime(now.Add(time.Duration(i) * time.Second)))
		p.SetIntValue(3)
		body, err := pmetricotlp.NewExportRequestFromMetrics(md).MarshalProto()
		if err != nil {
			t.Fatal(err)
		}
		if w := sendTo(h, "/v1/metrics", mediaType, "", body); w.Code != 200 || !strings.Contains(strings.Join(sink.batches[i].Series, "\n"), want) {
			t.Errorf("status %d, stored %v, want %s", w.Code, sink.batches, want)
		}
		o.OTLP.Config.PromoteResourceAttributes = []string{"host.name"}
	}
}

// TestBadOTLP: the right status, and a message in the type of the request.
func TestBadOTLP(t *testing.T) {
	for _, c := range []struct {
		media, coding, body string
		status              int
		says                string
	}{
		{"text/plain", "", "x", 415, "unsupported content type"},
		{jsonType, "", "{", 400, "not a valid OTLP"},
		{mediaType, "", "\xff\xff", 400, "not a valid OTLP"},
		{jsonType, "br", "{}", 415, "unsupported content encoding"},
		{jsonType, "gzip", "{}", 400, "not valid gzip"},
	} {
		h, _ := testProtocols(t)
		w := sendTo(h, "/v1/metrics", c.media, c.coding, []byte(c.body))
		if w.Code != c.status || !strings.Contains(w.Body.String(), c.says) {
			t.Errorf("%+v: status %d: %s", c, w.Code, w.Body)
		}
	}
}

// TestBombsOfOtherProtocols: a small body that decodes to a large one, or whose tags would be written out again
// and again, is refused.
func TestBombsOfOtherProtocols(t *testing.T) {
	tier.In(t, tier.Normal)
	tier.WithoutRace(t, "its input is very large")
	h, sink := testProtocols(t)
	zeros := bytes.Repeat([]byte{0}, 200<<20)
	tags := "m,a=" + strings.Repeat("x", 1<<20) + " " + strings.Repeat("f=1,", 1000) + "f=1"
	for name, body := range map[string][]byte{"zeros": zeros, "tags": []byte(tags)} {
		for _, coding := range []string{"gzip", "zstd"} {
			w := sendTo(h, "/write", "", coding, compressed(t, coding, body))
			if w.Code != 413 || len(sink.batches) > 0 {
				t.Errorf("%s by %s: status %d: %.200s", name, coding, w.Code, w.Body)
			}
		}
	}
}

// FuzzCSV: whatever comes, it is answered, and without a 5xx.
func FuzzCSV(f *testing.F) {
	f.Add("time,host,v\n2026-01-31T12:00:00Z,a,20.5\n", "")
	f.Add("a;1767225600;1,5\n", "1:label:host,2:time:unix_s,3:metric:m")
	f.Fuzz(func(t *testing.T, body, format string) {
		h, _ := testProtocols(t)
		r := httptest.NewRequest(http.MethodPost, "/api/v1/import/csv", strings.NewReader(body))
		r.URL.RawQuery = url.Values{"format": {format}}.Encode()
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code >= 500 {
			t.Errorf("status %d: %s", w.Code, w.Body)
		}
	})
}

// FuzzInflux: whatever comes, it is answered, and without a 5xx.
func FuzzInflux(f *testing.F) {
	f.Add("cpu,host=a v=1,w=2i,x=\"t\" 1700000000000000000\n", "ns")
	f.Add("m v=1 1700000000", "auto")
	f.Fuzz(func(t *testing.T, body, precision string) {
		h, _ := testProtocols(t)
		r := httptest.NewRequest(http.MethodPost, "/write", strings.NewReader(body))
		r.URL.RawQuery = "precision=" + precision
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code >= 500 {
			t.Errorf("status %d: %s", w.Code, w.Body)
		}
	})
}

// TestImport: history of other stores, as it was exported.
func TestImport(t *testing.T) {
	want := func(name string, samples ...series.Sample) string {
		line := "{__name__=\"" + name + "\", job=\"a\"}"
		for _, s := range samples {
			line += remotetest.SampleText(s)
		}
		return line
	}
	stale, nan := math.Float64frombits(value.StaleNaN), math.NaN()
	for _, c := range []struct {
		path, media, body string
		want              []string
		status            int
		says              string
	}{
		{path: "/api/v1/import", body: `{"metric":{"__name__":"m","job":"a"},"values":[1,null,"NaN","Infinity",2.5e3],"timestamps":[1,2,3,4,5]}`, status: 204,
			want: []string{want("m", series.Sample{T: 1, V: 1}, series.Sample{T: 2, V: stale}, series.Sample{T: 3, V: nan}, series.Sample{T: 4, V: math.Inf(1)}, series.Sample{T: 5, V: 2500})}},
		{path: "/api/v1/import", body: "\xef\xbb\xbf{\"timestamps\":[1],\"values\":[1],\"metric\":{\"__name__\":\"m\",\"job\":\"a\"}}\r\n\r\n", status: 204,
			want: []string{want("m", series.Sample{T: 1, V: 1})}},
		{path: "/api/v1/import", body: "{\"metric\":{\"__name__\":\"m\",\"job\":\"a\"},\"values\":[1],\"timestamps\":[1]}\n{\"metric\"\n{\"metric\":{\"__name__\":\"m\"},\"values\":[1],\"timestamps\":[]}", status: 400, says: "2 untranslated (for example line 2",
			want: []string{want("m", series.Sample{T: 1, V: 1})}},
		{path: "/api/v1/import/prometheus", body: "# HELP m What it is.\n# TYPE m gauge\nm{job=\"a\"} 1 7\r\nm{job=\"a\"} 2", status: 204,
			want: []string{want("m", series.Sample{T: 7000, V: 1}, series.Sample{T: now.UnixMilli(), V: 2})}},
		{path: "/api/v1/import/prometheus?timestamp=9", body: "m{job=\"a\"} 1\n", status: 204, want: []string{want("m", series.Sample{T: 9, V: 1})}},
		{path: "/api/v1/import/prometheus", media: "application/openmetrics-text", body: "m{job=\"a\"} 1 1.5\n# EOF\n", status: 204, want: []string{want("m", series.Sample{T: 1500, V: 1})}},
		{path: "/api/v1/import/prometheus", body: "m{job=\"a\"} 1 7\nm{job=\"a\" 2\n", status: 400, says: "line 2: ", want: []string{want("m", series.Sample{T: 7000, V: 1})}},
	} {
		h, sink := testProtocols(t)
		w := sendTo(h, c.path, c.media, "gzip", compressed(t, "gzip", []byte(c.body)))
		if w.Code != c.status || !strings.Contains(w.Body.String(), c.says) {
			t.Errorf("%q: status %d, %s, want %d and %q", c.body, w.Code, w.Body, c.status, c.says)
		}
		var is []string
		for _, b := range sink.batches {
			is = append(is, b.Series...)
		}
		if !slices.Equal(is, c.want) {
			t.Errorf("%q: stored\n%s\nwant\n%s", c.body, strings.Join(is, "\n"), strings.Join(c.want, "\n"))
		}
	}
}
