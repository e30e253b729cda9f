package promql

import (
	"math"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/promql/querytest"
	"herringbone/storage/aggregate"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// TestExport: each series is a line, once, with every value as it is.
func TestExport(t *testing.T) {
	m := &seriestest.Memory{}
	b := &series.Batch{
		Entries: []series.Entry{
			{Key: series.AppendKeyLabel(series.AppendKeyLabel(nil, "__name__", "m"), "text", "a\"b\n"), Samples: 5},
			{Key: series.AppendKeyLabel(nil, "__name__", "native"), Histograms: 1},
			{Key: series.AppendKeyLabel(nil, "__name__", "other"), Samples: 1},
		},
		Samples: []series.Sample{
			{T: 1000, V: 0.1}, {T: 2000, V: math.Float64frombits(value.StaleNaN)}, {T: 3000, V: math.NaN()}, {T: 4000, V: math.Inf(-1)}, {T: 5000, V: 1e300}, {T: 2000, V: 7},
		},
		Histograms: []series.Histogram{{T: 1000, H: &histogram.Histogram{Count: 2, Sum: 3, PositiveSpans: []histogram.Span{{Length: 1}}, PositiveBuckets: []int64{2}}}},
	}
	if _, err := m.Append(t.Context(), series.DefaultTenant, b); err != nil {
		t.Fatal(err)
	}
	h := testAPI(t, m, nil).Handler()
	ask := func(query string) (int, string, http.Header) {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/api/v1/export?"+query, nil))
		return w.Code, w.Body.String(), w.Result().Trailer
	}
	whole := `{"metric":{"__name__":"m","text":"a\"b\n"},"values":[0.1,null,"NaN","-Infinity",1e+300],"timestamps":[1000,2000,3000,4000,5000]}` + "\n"
	for query, want := range map[string]string{
		"match[]=m":                                  whole,
		"match[]=m&match[]=%7Btext!=%22%22%7D":       whole,
		"match[]=m&start=4&end=1970-01-01T00:00:04Z": `{"metric":{"__name__":"m","text":"a\"b\n"},"values":["-Infinity"],"timestamps":[4000]}` + "\n",
		"match[]=native&skip_histograms=true":        "",
		"match[]=nothing":                            "",
	} {
		status, text, trailer := ask(query)
		if status != 200 || text != want {
			t.Errorf("%s: status %d:\n%s\nwant\n%s", query, status, text, want)
		}
		if left := trailer.Get("X-Histograms-Left-Out"); (left == "1") != strings.Contains(query, "native") {
			t.Errorf("%s: %q histograms were left out", query, left)
		}
	}
	if status, text, _ := ask("match[]=m&match[]=native"); status != 422 || !strings.Contains(text, `histograms of {__name__="native"}`) {
		t.Errorf("a histogram: status %d: %s", status, text)
	}
	for query, says := range map[string]string{"": "match[]", "match[]=%7B": "parse", "match[]=m&start=soon": "start: ", "match[]=m&skip_histograms=maybe": "skip_histograms"} {
		if status, text, _ := ask(query); status != 400 || !strings.Contains(text, says) {
			t.Errorf("%q: status %d: %s", query, status, text)
		}
	}
}

func TestExportFailsWithoutRawSamples(t *testing.T) {
	d := &querytest.Downsampled{Memory: steady(t), Share: 10, Known: []aggregate.Resolution{{Millis: querytest.Hour, SamplesDropped: true}}}
	w := httptest.NewRecorder()
	aggregatedAPI(t, d).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/api/v1/export?match[]=g", nil))
	if w.Code != http.StatusUnprocessableEntity || !strings.Contains(w.Body.String(), "downsampled to 1h") {
		t.Errorf("status %d: %.200s", w.Code, w.Body)
	}
}
