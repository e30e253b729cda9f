package page

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
)

func ask(t *testing.T, path string, header ...string) *httptest.ResponseRecorder {
	t.Helper()
	mux := http.NewServeMux()
	Register(func() []string { return nil }, mux.Handle)
	r := httptest.NewRequest(http.MethodGet, path, nil)
	for i := 0; i+1 < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	mux.ServeHTTP(w, r)
	return w
}

func TestViews(t *testing.T) {
	for _, path := range []string{"/", "/explore", "/query?g0.expr=up", "/sql", "/alerts", "/status"} {
		w := ask(t, path)
		if w.Code != http.StatusOK || !strings.Contains(w.Body.String(), `<div id="page">`) {
			t.Errorf("%s: %d %.200s", path, w.Code, w.Body)
		}
		if p := w.Header().Get("Content-Security-Policy"); !strings.HasPrefix(p, "default-src 'none'") || strings.Contains(p, "unsafe") {
			t.Errorf("%s: policy %q", path, p)
		}
	}
	for _, path := range []string{"/nowhere", "/assets/", "/assets/none.js", "/assets/..%2findex.html"} {
		if w := ask(t, path); w.Code != http.StatusNotFound {
			t.Errorf("%s: %d", path, w.Code)
		}
	}
}

// Behind a proxy that takes a prefix off, absolute addresses would lead out of it.
func TestAddressesAreRelative(t *testing.T) {
	if body := ask(t, "/").Body.String(); strings.Contains(body, `="/`) || strings.Contains(body, "://") {
		t.Errorf("absolute addresses in\n%s", body)
	}
	for from, want := range map[string]string{
		"/graph?g0.expr=up%7Ba%3D%22b%22%7D": "query?g0.expr=up%7Ba%3D%22b%22%7D",
		"/graph":                             "query",
		"/compactor":                         "status?show=compaction",
		"/tsdb-status?x=y":                   "status?show=cardinality",
	} {
		w := ask(t, from)
		if to := w.Header().Get("Location"); w.Code != http.StatusFound || to != want {
			t.Errorf("%s: %d, to %q, want %q", from, w.Code, to, want)
		}
	}
}

func TestCompressedWithTags(t *testing.T) {
	const path = "/assets/page.js"
	plain, packed := ask(t, path), ask(t, path, "Accept-Encoding", "gzip, br")
	z, err := gzip.NewReader(packed.Body)
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(z)
	if err != nil || !bytes.Equal(text, plain.Body.Bytes()) || len(text) == 0 {
		t.Errorf("gzip has %d bytes, plain %d, %v", len(text), plain.Body.Len(), err)
	}
	tag := packed.Header().Get("ETag")
	if tag == "" || tag == plain.Header().Get("ETag") {
		t.Errorf("tags %q and %q must differ", tag, plain.Header().Get("ETag"))
	}
	if w := ask(t, path, "Accept-Encoding", "gzip", "If-None-Match", tag); w.Code != http.StatusNotModified || w.Body.Len() > 0 {
		t.Errorf("asked again: %d with %d bytes", w.Code, w.Body.Len())
	}
}

// An older grammar marks valid queries as syntax errors, and a newer one completes what the engine rejects.
func TestEditorFollowsPrometheusVersion(t *testing.T) {
	goMod, err := os.ReadFile("../../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	engine := regexp.MustCompile(`github.com/prometheus/prometheus v(\d+\.\d+\.)`).FindSubmatch(goMod)
	if engine == nil {
		t.Fatal("go.mod does not require Prometheus")
	}
	text, err := os.ReadFile("package-lock.json")
	if err != nil {
		t.Fatal(err)
	}
	var lock struct {
		Packages map[string]struct{ Version string }
	}
	if err := json.Unmarshal(text, &lock); err != nil {
		t.Fatal(err)
	}
	const editor = "@prometheus-io/codemirror-promql"
	if got := lock.Packages["node_modules/"+editor].Version; !strings.HasPrefix(got, string(engine[1])) {
		t.Errorf("%s has version %q; upgrade it to %sx and run make page", editor, got, engine[1])
	}
}
