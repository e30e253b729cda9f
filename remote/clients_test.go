package remote

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.opentelemetry.io/collector/pdata/pmetric"

	"herringbone/storage/series"
)

func TestIndentedText(t *testing.T) {
	for _, text := range []string{
		"# HELP a Text.\n# TYPE a gauge\na{x=\" y\"} 1\n\n{\"b.c\"} 2 1700000000000\n",
		"# TYPE a counter\r\na_total 1 1700000000\r\na_created 1600000000 1700000000\r\n# EOF\r\n",
	} {
		store := &recorder{}
		h := testHandler(t, testOptions(store))
		for i, indent := range []string{"", "  ", "\t"} {
			w := sendTo(h, "/api/v1/import/prometheus", "", "", []byte(indent+strings.ReplaceAll(text, "\n", "\n"+indent)))
			if w.Code != 204 {
				t.Fatalf("indented by %q: %s", indent, w.Body)
			}
			if d := cmp.Diff(store.batches[0], store.batches[i]); d != "" {
				t.Errorf("indented by %q: %s", indent, d)
			}
		}
	}
}

func TestOTLPNullIsUnset(t *testing.T) {
	store := &sampleLog{}
	body := strings.ReplaceAll(`{"resourceMetrics":[{"resource":null,"scopeMetrics":[{"metrics":[
		{"name":"a","unit":null,"sum":null,"gauge":{"dataPoints":[{TIME,"asDouble" : null},
			{TIME,"flags":null,"asDouble":3,"asInt":null,"attributes":[{"key":"k","value":{"stringValue":"\"x\":null\\"}}],"exemplars":null}]}},
		{"name":"h","histogram":{"aggregationTemporality":2,"dataPoints":[{TIME,"count":1,"sum":null,"max":null}]}}]}]}]}`,
		"TIME", fmt.Sprintf(`"timeUnixNano":"%d"`, now.UnixNano()))
	w := sendTo(testHandler(t, testOptions(store)), otlpPath, jsonType, "", []byte(body))
	if w.Code != 200 || !strings.Contains(w.Body.String(), `"rejectedDataPoints":"1"`) {
		t.Errorf("status %d: %s", w.Code, w.Body)
	}
	wantLines(t, store.lines, `{__name__="a", k="\"x\":null\\"} 0 3`, `{__name__="h_count"} 0 1`, `{__name__="h_bucket", le="+Inf"} 0 1`)
}

// Every sum of deltas starts with a zero, which does not overwrite the end of the previous sum.
func TestSparseDeltas(t *testing.T) {
	store, elapsed := &sampleLog{}, time.Duration(0)
	o := testOptions(store)
	o.OTLP.ConvertDelta, o.Now = true, func() time.Time { return now.Add(elapsed) }
	h := testHandler(t, o)
	for _, seconds := range [][2]time.Duration{{0, 10}, {390, 400}, {400, 800}, {800, 810}} {
		elapsed = seconds[1] * time.Second
		r := newOTLPRequest()
		sum := r.metric("a").SetEmptySum()
		sum.SetIsMonotonic(true)
		sum.SetAggregationTemporality(pmetric.AggregationTemporalityDelta)
		addPoint(sum.DataPoints(), elapsed, 1).SetStartTimestamp(fromNow(seconds[0] * time.Second))
		export(t, h, r.Metrics, 0, "")
	}
	const a = `{__name__="a_total"} `
	wantLines(t, store.lines, a+"1 0", a+"10000 1", a+"390001 0", a+"400000 1", a+"799999 0", a+"800000 1", a+"810000 2")
}

func TestConfigure(t *testing.T) {
	o := testOptions(&recorder{})
	h, err := NewWriteHandler(o)
	if err != nil {
		t.Fatal(err)
	}
	if err := h.Configure(Settings{}); !errors.Is(err, series.ErrInvalid) {
		t.Errorf("invalid settings: %v", err)
	}
	wantStatus(t, "after invalid settings", post(h, typeOne, goodOne(t)).Code, 204)
	o.MaxBodyBytes = 1
	if err := h.Configure(o.Settings); err != nil {
		t.Fatal(err)
	}
	wantStatus(t, "with a lower limit", post(h, typeOne, goodOne(t)).Code, 413)
	if n := registered(t, h.current.Load(), "requests_total", "204"); n != 1 {
		t.Errorf("%v successful requests are counted", n)
	}
}
