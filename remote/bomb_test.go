package remote

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/client_golang/prometheus/testutil"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"herringbone/internal/tier"
	"herringbone/storage/series"
)

// declare is a snappy block of size bytes that says it decodes to n.
func declare(n uint64, size int) []byte {
	b := binary.AppendUvarint(nil, n)
	return append(b, bytes.Repeat([]byte{0xfe, 0x01, 0x00}, size)...)[:size]
}

// allocated returns the bytes that f allocates.
func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestDeclaredSizes(t *testing.T) {
	h := testHandler(t, testOptions(&recorder{}))
	for _, tt := range []struct {
		body   []byte
		status int
		want   string
	}{
		{declare(2_500_000_000, 48), 413, "the limit is"},
		{declare(32<<20+1, 48), 413, "the limit is"},
		{declare(32<<20, 48), 400, "cannot decompress"},
		{declare(48*22+1, 48), 400, "cannot decompress"},
		{declare(1<<63, 48), 400, "not valid snappy"},
	} {
		for _, contentType := range []string{typeOne, typeTwo} {
			w := httptest.NewRecorder()
			r := httptest.NewRequest(http.MethodPost, "/", bytes.NewReader(tt.body))
			r.Header.Set("Content-Type", contentType)
			n := allocated(func() { h.ServeHTTP(w, r) })
			if w.Code != tt.status || !strings.Contains(w.Body.String(), tt.want) {
				t.Errorf("body %x…: status %d: %s", tt.body[:8], w.Code, w.Body)
			}
			if n > 1<<20 {
				t.Errorf("body %x… of %d bytes allocated %d", tt.body[:8], len(tt.body), n)
			}
		}
	}
}

// The guard on declared lengths must not refuse what snappy can do at best.
func TestBestCompressionIsAccepted(t *testing.T) {
	for _, n := range []int{1, 64, 1 << 10, 1 << 16, 32 << 20} {
		body := snappy.Encode(nil, make([]byte, n))
		if got, err := decodedLen(body, 32<<20); err != nil || got != int64(n) {
			t.Errorf("%d zeros in %d bytes: %d, %v", n, len(body), got, err)
		}
	}
}

// Small messages that stand for large structs, and references that repeat large
// symbols, are refused before they take memory out of proportion.
func TestProtobufBombs(t *testing.T) {
	tier.In(t, tier.Normal)
	tier.WithoutRace(t, "its input is very large")
	const size = 4 << 20
	fill := func(unit []byte) []byte { return bytes.Repeat(unit, size/len(unit)) }
	refs := func(n int) []byte { return bytes.Repeat([]byte{1, 1}, n) }
	big := encode(t, &writev2.Request{Symbols: []string{"", strings.Repeat("x", 1<<20)}})
	spans := bytesField(11, nil)
	buckets := append(varintField(4, 8), bytesField(12, make([]byte, 200<<10))...) // Of a schema, with deltas of a byte each.
	for name, tt := range map[string]struct {
		version version
		body    []byte
	}{
		"samples in one series":          {versionOne, bytesField(1, fill(bytesField(2, nil)))},
		"exemplars in one series":        {versionOne, bytesField(1, fill(bytesField(3, nil)))},
		"histograms in one series":       {versionOne, bytesField(1, fill(bytesField(4, nil)))},
		"series of one sample":           {versionOne, fill(bytesField(1, bytesField(2, nil)))},
		"empty series":                   {versionOne, fill(bytesField(1, nil))},
		"metadata":                       {versionOne, fill(bytesField(3, bytesField(2, []byte("m"))))},
		"spans in one histogram":         {versionOne, bytesField(1, bytesField(4, fill(spans)))},
		"buckets in histograms":          {versionOne, bytesField(1, fill(bytesField(4, buckets)))},
		"labels in one exemplar":         {versionOne, bytesField(1, bytesField(3, fill(bytesField(1, nil))))},
		"labels in exemplars":            {versionOne, bytesField(1, fill(bytesField(3, bytes.Repeat(bytesField(1, nil), 2000))))},
		"2.0 samples":                    {versionTwo, bytesField(5, fill(bytesField(2, nil)))},
		"2.0 histograms":                 {versionTwo, bytesField(5, fill(bytesField(3, nil)))},
		"2.0 symbols":                    {versionTwo, fill(bytesField(4, nil))},
		"2.0 references in one exemplar": {versionTwo, append(bytesField(4, nil), bytesField(5, bytesField(4, bytesField(1, make([]byte, size))))...)},
		"2.0 references in exemplars":    {versionTwo, append(bytesField(4, nil), bytesField(5, fill(bytesField(4, bytesField(1, make([]byte, 4000)))))...)},
		"2.0 references one by one":      {versionTwo, append(bytesField(4, nil), bytesField(5, fill(varintField(1, 0)))...)},
		"2.0 big label repeated":         {versionTwo, append(big, bytesField(5, append(bytesField(1, refs(1000)), bytesField(2, nil)...))...)},
		"2.0 big label in series":        {versionTwo, append(big, bytes.Repeat(bytesField(5, append(bytesField(1, refs(1)), bytesField(2, nil)...)), 1000)...)},
		"2.0 exemplar labels": {versionTwo, append(encode(t, &writev2.Request{Symbols: []string{"", strings.Repeat("x", 2000)}}),
			fill(bytesField(5, bytesField(4, bytesField(1, refs(1)))))...)},
	} {
		t.Run(name, func(t *testing.T) {
			d := new(decoder)
			var err error
			n := allocated(func() {
				d.reset(remoteWriteBounds(len(tt.body)), now.UnixMilli(), 0, 32<<20, func(int64) error { return nil })
				if tt.version == versionOne {
					err = d.decodeOne(tt.body)
				} else {
					err = d.decodeTwo(tt.body)
				}
			})
			// Growing arrays are copied a few times; what is left of them is a part of it.
			limit := uint64(30*len(tt.body)) + 64<<20*uint64(tt.version-versionOne)
			t.Logf("%d bytes allocate %d: %v", len(tt.body), n, err)
			if n > limit {
				t.Errorf("%d bytes allocate %d (%s), error %v", len(tt.body), n, fmt.Sprintf("%.1f each", float64(n)/float64(len(tt.body))), err)
			}
		})
	}
}

// The buckets of a histogram take up to eight times the memory that they have in a request.
// Requests at the same time share what there is; one that needs all of it gets it alone.
func TestBucketsAreReserved(t *testing.T) {
	buckets := append(varintField(4, 0), bytesField(11, append(varintField(1, 0), varintField(2, 100_000)...))...)
	buckets = append(buckets, bytesField(12, make([]byte, 100_000))...)
	const histograms = 40
	body := bytesField(1, bytes.Repeat(bytesField(4, buckets), histograms))
	var reserved float64
	o := testOptions(nil)
	o.MaxBodyBytes, o.MaxDecodedBytes = 8<<20, 8<<20
	for inFlight, want := range map[int64]float64{64 << 20: 8 * 100_000 * histograms, 0: 24 << 20} {
		o.MaxInFlightBytes = max(inFlight, o.LargestRequest())
		var h *handler
		o.Pipeline = testPipeline(&recorder{before: func(b *series.Batch) (*series.Written, error) {
			reserved = testutil.ToFloat64(h.metrics.inFlightBytes)
			return &series.Written{Histograms: len(b.Histograms)}, nil
		}})
		h = testHandler(t, o)
		if w := post(h, typeOne, body); w.Code != 204 {
			t.Fatalf("status %d: %s", w.Code, w.Body)
		}
		if reserved < want {
			t.Errorf("%.0f bytes are reserved, want at least %.0f", reserved, want)
		}
	}
}

// To name a series of a million labels in an answer costs no memory.
func TestNameOfRefusedSeries(t *testing.T) {
	label := bytesField(1, append(bytesField(1, []byte("a")), bytesField(2, []byte("b"))...))
	tomorrow := bytesField(2, varintField(2, uint64(now.Add(24*time.Hour).UnixMilli())))
	body := bytesField(1, append(bytes.Repeat(label, 1<<20), tomorrow...))
	d := newDecoder(len(body))
	var err error
	if n := allocated(func() { err = d.decodeOne(body) }); err != nil || n > 1<<20 {
		t.Errorf("%d bytes allocate %d, %v", len(body), n, err)
	}
	if got := decodedContent(d).Rejected[series.ReasonFuture]; got != 1 {
		t.Errorf("%d samples are refused for their time", got)
	}
}

// Metadata is stored with its texts, so a text that many metrics refer to counts each time.
func TestHelpOfManyMetrics(t *testing.T) {
	help := strings.Repeat("x", 1<<20)
	req, table := &writev2.Request{}, writev2.NewSymbolTable()
	for i := range 40 {
		req.Timeseries = append(req.Timeseries, writev2.TimeSeries{
			LabelsRefs: refsTwo(&table, []string{metricName, fmt.Sprint("m", i)}),
			Metadata:   writev2.Metadata{Type: 1, HelpRef: table.Symbolize(help)},
		})
	}
	req.Symbols = table.Symbols()
	d := newDecoder(2 << 20)
	if err := d.decodeTwo(encode(t, req)); !errors.Is(err, series.ErrInvalid) {
		t.Errorf("%d texts of 1 MiB of a request of little more: %v", len(d.batch.Metadata), err)
	}
}

// However much of a series is bad, one example of each reason is kept.
func TestBadThingsAreCountedNotKept(t *testing.T) {
	const n = 1000
	bad := append(bytesField(3, bytesField(1, nil)), bytesField(4, varintField(4, 200))...)
	body := bytesField(1, bytes.Repeat(bad, n))
	d := newDecoder(1 << 20)
	if err := d.decodeOne(body); err != nil {
		t.Fatal(err)
	}
	got := decodedContent(d).Rejected
	if got[series.ReasonExemplar] != n || got[series.ReasonHistogram] != n || cap(d.problems) > 4 {
		t.Errorf("set aside %v, kept %d problems", got, cap(d.problems))
	}
}

// The bounds do not reject valid 2.0 requests whose series are as small as they can be.
func TestDenseRequestsAreAccepted(t *testing.T) {
	const n = 50_000
	for name, ts := range map[string]writev2.TimeSeries{
		"zeros with metadata": {Samples: []writev2.Sample{{Timestamp: now.UnixMilli()}}, Metadata: writev2.Metadata{Type: writev2.Metadata_METRIC_TYPE_COUNTER}},
		"empty histograms":    {Histograms: []writev2.Histogram{{Timestamp: now.UnixMilli(), ZeroThreshold: 1e-128, Count: &writev2.Histogram_CountInt{}}}},
	} {
		request := &writev2.Request{Symbols: []string{"", metricName, "a", "b"}}
		for i := range uint32(n) {
			ts.LabelsRefs = []uint32{1, 2 + i%2}
			request.Timeseries = append(request.Timeseries, ts)
		}
		body, d := encode(t, request), new(decoder)
		d.reset(remoteWriteBounds(len(body)), now.UnixMilli(), 0, 32<<20, func(int64) error { return nil })
		if err := d.decodeTwo(body); err != nil || len(d.batch.Entries) != n {
			t.Errorf("%s: %d of %d series in %d bytes: %v", name, len(d.batch.Entries), n, len(body), err)
		}
	}
}
