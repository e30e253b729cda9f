package remote

import (
	"bytes"
	"net/http"
	"strings"
	"testing"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"
)

func TestRemoteWriteNegotiation(t *testing.T) {
	one := encode(t, &prompb.WriteRequest{Timeseries: []prompb.TimeSeries{{
		Labels: []prompb.Label{{Name: "__name__", Value: "m"}}, Samples: []prompb.Sample{{Timestamp: now.UnixMilli()}},
	}}})
	two := encode(t, &writev2.Request{Symbols: []string{"", "__name__", "m"}, Timeseries: []writev2.TimeSeries{{
		LabelsRefs: []uint32{1, 2}, Samples: []writev2.Sample{{Timestamp: now.UnixMilli()}},
	}}})
	blockOne, blockTwo := snappy.Encode(nil, one), snappy.Encode(nil, two)
	framed := func(message []byte) []byte {
		var b bytes.Buffer
		writeAll(t, snappy.NewBufferedWriter(&b), message)
		return b.Bytes()
	}
	for name, tt := range map[string]struct {
		contentType, coding string
		body                []byte
		status              int
		accept              bool
		acceptEncoding      string
	}{
		"2.0 with gzip":                  {typeTwo, "GZIP", compressed(t, "gzip", two), 204, false, ""},
		"2.0 with zstd":                  {typeTwo, "zstd", compressed(t, "zstd", two), 204, false, ""},
		"2.0 with corrupt gzip":          {typeTwo, "gzip", blockTwo, 400, false, ""},
		"2.0 with framed Snappy":         {typeTwo, "snappy", framed(two), 400, false, ""},
		"2.0 with an unknown encoding":   {typeTwo, "br", two, 415, false, "snappy, zstd, gzip"},
		"mode none":                      {typeTwo + ";mode=none", "snappy", blockTwo, 204, false, ""},
		"stateless, but without a type":  {typeTwo + ";mode=stateless", "snappy", blockTwo, 204, false, ""},
		"stateless-st, but no start":     {typeTwo + `; Mode="stateless-st"`, "snappy", blockTwo, 204, false, ""},
		"an unknown mode":                {typeTwo + ";mode=later", "snappy", blockTwo, 415, true, ""},
		"an empty mode":                  {typeTwo + `;mode=""`, "snappy", blockTwo, 415, true, ""},
		"2.0 with another parameter":     {typeTwo + ";charset=utf-8", "snappy", blockTwo, 415, true, ""},
		"2.0 with a mode, but no proto":  {mediaType + ";mode=stateless", "snappy", blockTwo, 415, true, ""},
		"an unknown type":                {"text/plain", "snappy", blockTwo, 415, true, ""},
		"an unknown type and encoding":   {"text/plain", "br", two, 415, true, "snappy, zstd, gzip"},
		"1.0 with other parameters":      {typeOne + ";charset=utf-8;mode=later", "snappy", blockOne, 204, false, ""},
		"1.0 with framed Snappy":         {typeOne, "snappy", framed(one), 204, false, ""},
		"1.0 with zstd, as from vmagent": {mediaType, "zstd", compressed(t, "zstd", one), 204, false, ""},
		"1.0 with gzip":                  {mediaType, "gzip", compressed(t, "gzip", one), 415, false, "snappy, zstd"},
	} {
		t.Run(name, func(t *testing.T) {
			store := &sampleLog{}
			w := sendTo(testHandler(t, testOptions(store)), "/api/v1/write", tt.contentType, tt.coding, tt.body)
			if w.Code != tt.status || (len(store.lines) == 1) != (tt.status == http.StatusNoContent) {
				t.Errorf("status %d, want %d; stored %v: %s", w.Code, tt.status, store.lines, w.Body)
			}
			if got := w.Header().Get("Accept"); (got != "") != tt.accept || tt.accept && !strings.Contains(got, typeTwo+";mode=stateless-st") {
				t.Errorf("Accept is %q", got)
			}
			if got := w.Header().Get("Accept-Encoding"); got != tt.acceptEncoding {
				t.Errorf("Accept-Encoding is %q, want %q", got, tt.acceptEncoding)
			}
		})
	}
}

func TestRemoteWriteGzipIsBounded(t *testing.T) {
	o := testOptions(&recorder{})
	o.MaxDecodedBytes = 1 << 20
	h := testHandler(t, o)
	gibibyte := bytes.Repeat(compressed(t, "gzip", make([]byte, 1<<20)), 1<<10) // A gzip file can have many members.
	n := allocated(func() {
		if w := sendTo(h, "/api/v1/write", typeTwo, "gzip", gibibyte); w.Code != http.StatusRequestEntityTooLarge || !strings.Contains(w.Body.String(), "max_decoded_body") {
			t.Errorf("status %d: %s", w.Code, w.Body)
		}
	})
	if n > 32<<20 {
		t.Errorf("a body of %d bytes allocated %d", len(gibibyte), n)
	}
}
