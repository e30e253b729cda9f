package promql

import (
	"bytes"
	"encoding/binary"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/prompb"
)

// endless counts what is read of a body that would never end.
type endless struct{ n int64 }

func (c *endless) Read(p []byte) (int, error) {
	c.n += int64(len(p))
	for i := range p {
		p[i] = 'x'
	}
	return len(p), nil
}

func TestBoundBody(t *testing.T) {
	h := testAPI(t, filled(t), nil).Handler()
	for _, path := range []string{"query", "query_range", "query_exemplars", "format_query", "parse_query", "labels", "series", "read"} {
		t.Run(path, func(t *testing.T) {
			body := &endless{}
			r := httptest.NewRequest(http.MethodPost, "/api/v1/"+path, io.MultiReader(strings.NewReader("query="), body))
			r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
			w := httptest.NewRecorder()
			h.ServeHTTP(w, r)
			if w.Code != http.StatusRequestEntityTooLarge || body.n > 4<<20 {
				t.Errorf("status %d after reading %d bytes of an endless body, want 413 before 4 MiB", w.Code, body.n)
			}
		})
	}
}

func TestBoundReadDecoded(t *testing.T) {
	declared := binary.AppendUvarint(nil, maxReadDecoded+1)
	r := httptest.NewRequest(http.MethodPost, "/api/v1/read", strings.NewReader(string(declared)+"\x00x"))
	w := httptest.NewRecorder()
	testAPI(t, filled(t), nil).Handler().ServeHTTP(w, r)
	if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), "exceeds the limit of 1 MiB") {
		t.Errorf("a declared length of %d bytes: status %d, %s", maxReadDecoded+1, w.Code, w.Body)
	}
}

// The parameters of a multipart form are read, and it leaves no files, whatever the method.
func TestMultipartForm(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	h := testAPI(t, filled(t), nil).Handler()
	for path, parameter := range map[string]string{
		"query": "query", "format_query": "query", "labels": "match[]", "series": "match[]", "label/job/values": "match[]", "metadata": "metric", "explain": "query",
	} {
		for _, method := range []string{http.MethodGet, http.MethodPost} {
			if method == http.MethodPost && (path == "metadata" || strings.HasPrefix(path, "label/")) {
				continue
			}
			for size, want := range map[int64]int{10: http.StatusOK, 40 << 20: http.StatusRequestEntityTooLarge} {
				head := "--x\r\nContent-Disposition: form-data; name=\"" + parameter + "\"\r\n\r\nup\r\n" +
					"--x\r\nContent-Disposition: form-data; name=\"f\"; filename=\"f\"\r\n\r\n"
				r := httptest.NewRequest(method, "/api/v1/"+path, io.MultiReader(strings.NewReader(head), io.LimitReader(&endless{}, size), strings.NewReader("\r\n--x--\r\n")))
				r.Header.Set("Content-Type", "multipart/form-data; boundary=x")
				w := httptest.NewRecorder()
				h.ServeHTTP(w, r)
				if w.Code != want {
					t.Errorf("%s %s with a file of %d bytes: status %d, want %d: %.200s", method, path, size, w.Code, want, w.Body)
				}
			}
		}
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("%d files are left: %v", len(left), err)
	}
}

// Programs that name no type for a remote-read request may send that of a form.
func TestReadIsNoForm(t *testing.T) {
	request := &prompb.ReadRequest{Queries: []*prompb.Query{{EndTimestampMs: 60000, Matchers: []*prompb.LabelMatcher{{Name: "job", Value: "a"}}}}}
	body, err := request.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	r := httptest.NewRequest(http.MethodPost, "/api/v1/read", bytes.NewReader(snappy.Encode(nil, body)))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	w := httptest.NewRecorder()
	testAPI(t, filled(t), nil).Handler().ServeHTTP(w, r)
	if w.Code != http.StatusOK || w.Body.Len() < 50 {
		t.Errorf("status %d, %d bytes", w.Code, w.Body.Len())
	}
}

// TestUnreadableForm: a form that cannot be parsed is not an empty one.
func TestUnreadableForm(t *testing.T) {
	r := httptest.NewRequest(http.MethodPost, "/api/v1/labels", strings.NewReader("match[]=%zz"))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	w := httptest.NewRecorder()
	testAPI(t, filled(t), nil).Handler().ServeHTTP(w, r)
	if w.Code != http.StatusBadRequest {
		t.Errorf("status %d, want 400: %s", w.Code, w.Body)
	}
}
