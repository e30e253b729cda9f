package remote

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"herringbone/remote/pipeline"
	"herringbone/storage/series/seriestest"
)

func TestImportsReportReplacedValues(t *testing.T) {
	t.Parallel()
	m, o := &seriestest.Memory{}, DefaultOptions()
	o.Pipeline = pipeline.New(pipeline.Options{Store: m, Stored: pipeline.Stored{Samples: m}})
	h, err := NewWriteHandler(o)
	if err != nil {
		t.Fatal(err)
	}
	const line = `{"metric":{"__name__":"m_total"},"timestamps":[1700000000000],"values":`
	const scrapes = `{"metric":{"__name__":"up"},"values":[1,1,1],"timestamps":[170000000`
	for _, c := range []struct {
		name, path, header, body string
		status                   int
		replaced                 string
	}{
		{"a new value", "/api/v1/import/prometheus", "", "m_total 1 1700000000000\n", http.StatusNoContent, "0"},
		{"a correction", "/api/v1/import/prometheus", "", "m_total 477.64140513969295 1700000000000\n", http.StatusNoContent, "1"},
		{"a rounded copy", "/api/v1/import", "", line + "[477.64140514]}", http.StatusNoContent, "0"},
		{"another value", "/api/v1/import", "", line + "[0]}", http.StatusNoContent, "1"},
		{"a series", "/api/v1/import", "", scrapes + "0000,1700000015000,1700000030000]}", http.StatusNoContent, "0"},
		{"its other replica", "/api/v1/import", "", scrapes + "7000,1700000022000,1700000037000]}", http.StatusBadRequest, "0"},
		{"both are wanted", "/api/v1/import", "keep", scrapes + "7000,1700000022000,1700000037000]}", http.StatusNoContent, "0"},
		{"CSV is not compared", "/api/v1/import/csv", "", "time,m_total\n2023-11-14T22:13:20Z,5\n", http.StatusNoContent, ""},
		{"only blocks may skip samples", "/api/v1/import", "skip", line + "[0]}", http.StatusBadRequest, ""},
	} {
		r, w := httptest.NewRequest(http.MethodPost, c.path, strings.NewReader(c.body)), httptest.NewRecorder()
		r.Header.Set(OverlapHeader, c.header)
		h.ServeHTTP(w, r)
		if got := w.Header().Get("X-Herringbone-Samples-Replaced"); w.Code != c.status || got != c.replaced {
			t.Errorf("%s: status %d, replaced %q: %s", c.name, w.Code, got, w.Body)
		}
	}
}
