package remote

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"herringbone/internal/tier"
	"herringbone/remote/pipeline"
	"herringbone/remote/remotetest"
	"herringbone/storage/limits"
	"herringbone/storage/series"
)

// tally is a store that counts. It calls each, if set, for every batch.
type tally struct {
	samples, batches int
	each             func(*series.Batch)
}

func (c *tally) Append(_ context.Context, _ series.Tenant, b *series.Batch) (series.Written, error) {
	if c.samples, c.batches = c.samples+len(b.Samples), c.batches+1; c.each != nil {
		c.each(b)
	}
	return series.Written{Samples: len(b.Samples)}, nil
}

func repeatLines(n int, line func(i int) string) string {
	var b strings.Builder
	for i := range n {
		b.WriteString(line(i))
	}
	return b.String()
}

func wideCSV(labels, values, rows int) string {
	header := "time" + repeatLines(labels, func(i int) string { return fmt.Sprint(",label", i) }) + repeatLines(values, func(i int) string { return fmt.Sprint(",m", i) })
	return header + repeatLines(rows, func(i int) string {
		return "\n1600000000" + strings.Repeat(fmt.Sprint(",v", i), labels) + strings.Repeat(",1", values)
	})
}

// Formats that are denser than remote write are accepted, and stored in batches whose memory is reserved and bounded.
func TestDenseImports(t *testing.T) {
	tier.In(t, tier.Normal)
	tier.WithoutRace(t, "its input is very large")
	for name, tt := range map[string]struct {
		path, body string
		samples    int
	}{
		"short lines":  {"/prometheus", repeatLines(9000, func(i int) string { return fmt.Sprintf("m%d 1\n", i) }), 9000},
		"extra labels": {"/prometheus?extra_label=a=" + strings.Repeat("x", 8000), repeatLines(9000, func(i int) string { return fmt.Sprintf("m%d 1\n", i) }), 9000},
		"wide table":   {"/csv", wideCSV(50, 200, 400), 80_000},
		"long line":    {"", `{"metric":{"__name__":"m"},"values":[1` + strings.Repeat(",1", 999_999) + `],"timestamps":[1` + strings.Repeat(",1", 999_999) + "]}", 1_000_000},
	} {
		store := &tally{}
		h := testHandler(t, testOptions(store))
		store.each = func(b *series.Batch) {
			if size, reserved := b.Bytes(), testutil.ToFloat64(h.metrics.inFlightBytes); size > spillBytes+2<<20 || reserved+pipeline.ArenaBlock < float64(size) {
				t.Errorf("%s: a batch of %d bytes, with %v reserved", name, size, reserved)
			}
		}
		if w := sendTo(h, "/api/v1/import"+tt.path, "", "", []byte(tt.body)); w.Code != 204 || store.samples != tt.samples {
			t.Errorf("%s: status %d, %d of %d samples: %s", name, w.Code, store.samples, tt.samples, w.Body)
		}
		expectIdle(t, h)
	}
}

// A valid request that needs more memory than one of several tenants can reserve is accepted, but only one at a time.
func TestLargeRequestAmongTenants(t *testing.T) {
	o := testOptions(&tally{})
	o.MaxWait = 0
	h := testHandler(t, o)
	small, large, second := &lease{gate: h.gate, tenant: "a"}, &lease{gate: h.gate, tenant: "b"}, &lease{gate: h.gate, tenant: "c"}
	for range 20 {
		if err := errors.Join(small.reserve(t.Context(), 1000), large.reserve(t.Context(), o.MaxInFlightBytes/10)); err != nil {
			t.Fatal(err)
		}
	}
	if err := second.reserve(t.Context(), o.MaxInFlightBytes); !errors.Is(err, series.ErrOverload) {
		t.Errorf("a second large request: %v", err)
	}
}

// A CSV row with too many labels is rejected before a key is built for each of its values.
func TestCSVChecksLabelsFirst(t *testing.T) {
	store := &tally{}
	o := testOptions(store)
	configure(t, o.Pipeline, pipeline.Settings{LabelLimits: series.DefaultLimits()})
	w := sendTo(testHandler(t, o), "/api/v1/import/csv", "", "", []byte(wideCSV(2000, 2000, 1)))
	if w.Code != 400 || store.batches != 0 || !strings.Contains(w.Body.String(), "2000 invalid_labels (for example line 2: 2001 labels") {
		t.Errorf("status %d, %d batches: %s", w.Code, store.batches, w.Body)
	}
}

// Columns and labels are counted before a parser allocates memory for each of them.
func TestImportsCountBeforeParsing(t *testing.T) {
	h := testHandler(t, testOptions(&tally{}))
	for name, tt := range map[string]struct{ path, body string }{
		"columns":              {"/csv", "time" + strings.Repeat(",", 3<<20)},
		"columns across lines": {"/csv", "time" + strings.Repeat(",,,,,,,,,,,\"\n\"", 200_000)},
		"labels":               {"/prometheus", "m{" + strings.Repeat(`a="",`, 1<<20) + "} 1"},
		"label value":          {"/prometheus", `m{a="` + strings.Repeat("x", 17<<20) + `"} 1`},
	} {
		var w *httptest.ResponseRecorder
		body := []byte(tt.body)
		if n := allocated(func() { w = sendTo(h, "/api/v1/import"+tt.path, "", "", body) }); w.Code != 413 || n > 10*uint64(len(body)) {
			t.Errorf("%s: %d bytes allocate %d; status %d: %.200s", name, len(body), n, w.Code, w.Body)
		}
	}
	if got := labelsBound([]byte("m{a=\"1\"} 1\nm{a=\"\n\",b=\"\n\",c=\"\n\"} 1\n")); got < 3 {
		t.Errorf("a series with 3 labels on several lines is bounded by %d", got)
	}
}

// slowConnection is a response writer and a request body with a read deadline.
type slowConnection struct {
	*httptest.ResponseRecorder
	body     io.Reader
	deadline time.Time
}

func (c *slowConnection) SetReadDeadline(t time.Time) error {
	c.deadline = t
	return nil
}

func (c *slowConnection) Read(p []byte) (int, error) {
	if !c.deadline.IsZero() && time.Now().After(c.deadline) {
		return 0, os.ErrDeadlineExceeded
	}
	return c.body.Read(p)
}

// An import that has started waits for a rate limit as long as it takes, and loses nothing to an overload.
func TestImportWaits(t *testing.T) {
	const lines = 400
	body := repeatLines(lines, func(i int) string {
		return fmt.Sprintf(`{"metric":{"__name__":"m%d"},"values":[1%s],"timestamps":[1%s]}`+"\n", i, strings.Repeat(",1", 999), strings.Repeat(",1600000000000", 999))
	})
	synctest.Test(t, func(t *testing.T) {
		store := &tally{}
		o := testOptions(nil)
		o.Pipeline = pipeline.New(pipeline.Options{Store: store, Limits: limits.New(limits.Options{Of: func(series.Tenant) *limits.Limits { return &limits.Limits{SamplesPerSecond: 500} }})})
		h := testHandler(t, o)
		var refusals int
		h.gate.full = func() bool { refusals++; return store.batches == 1 && refusals%2 == 0 }
		began := time.Now()
		w := &slowConnection{ResponseRecorder: httptest.NewRecorder(), body: strings.NewReader(body), deadline: began.Add(time.Minute)}
		if h.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/api/v1/import", w)); w.Code != 204 || store.samples != lines*1000 || time.Since(began) < 5*maxRetryWait {
			t.Errorf("status %d, %d samples after %v of simulated time: %s", w.Code, store.samples, time.Since(began), w.Body)
		}
	})
}

func TestImportStopsWhenTheClientLeaves(t *testing.T) {
	ctx, disconnect := context.WithCancel(t.Context())
	store := &tally{each: func(*series.Batch) { disconnect() }}
	r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/api/v1/import/csv", strings.NewReader(wideCSV(50, 200, 400)))
	w := httptest.NewRecorder()
	if testHandler(t, testOptions(store)).ServeHTTP(w, r); w.Code != 503 || store.batches != 1 {
		t.Errorf("status %d after %d batches: %s", w.Code, store.batches, w.Body)
	}
}

func TestOpenMetricsCreatedLines(t *testing.T) {
	const body = `# TYPE c counter
c_total{i="1"} 1 10
c_total{i="2"} 2 10
c_created{i="2"} 5.5 10
c_total{i="2"} 3 20
c_created{i="2"} 15 20
c_total{i="3"} 4 10
other_created 9 10
# TYPE h histogram
h_bucket{le="+Inf"} 1 10
broken{
h_count 1 10
h_created 7 10
# EOF
`
	h, sink := testProtocols(t)
	w := sendTo(h, "/api/v1/import/prometheus", "", "", []byte(body))
	at := func(t int64, v float64, start int64) string {
		return remotetest.SampleText(series.Sample{T: t, V: v, Start: start})
	}
	want := []string{
		`{__name__="c_total", i="1"}` + at(10_000, 1, 0), `{__name__="c_total", i="2"}` + at(10_000, 2, 5500) + at(20_000, 3, 15_000), `{__name__="c_total", i="3"}` + at(10_000, 4, 0),
		`{__name__="other_created"}` + at(10_000, 9, 0), `{__name__="h_bucket", le="+Inf"}` + at(10_000, 1, 7000), `{__name__="h_count"}` + at(10_000, 1, 7000),
	}
	if got := storedSeries(sink); !slices.Equal(got, want) || !strings.Contains(w.Body.String(), "1 untranslated (for example line 11:") {
		t.Errorf("stored\n%s\nwant\n%s\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"), w.Body)
	}
}

// One large import costs about as much CPU as the same lines in many small ones. With quadratic parsing it costs tens of
// times as much, so the margin is wide enough for any machine and load.
func TestImportsScaleLinearly(t *testing.T) {
	tier.In(t, tier.Normal)
	tier.WithoutRace(t, "its input is very large")
	const parts = 50
	for name, tt := range map[string]struct {
		path string
		size int
		body func(n int) string
	}{
		"counters without _created": {"/prometheus", 100, func(n int) string {
			return "# TYPE c counter\n" + repeatLines(n, func(i int) string { return fmt.Sprintf("c_total{i=\"%d\"} 1\n", i) }) + "# EOF\n"
		}},
		"trailing spaces": {"/prometheus", 400, func(n int) string { return strings.Repeat("a 1 \n", n) + "# EOF\n" }},
		"invalid lines":   {"/prometheus", 1000, func(n int) string { return strings.Repeat("2026-01-31T12:00:00Z,host,20.5,some more text\n", n) }},
		"blank lines":     {"/prometheus", 400, func(n int) string { return strings.Repeat("\n", n) + "!\n" }},
		"open CSV quotes": {"/csv?format=1:metric:m", 400, func(n int) string { return strings.Repeat("\"1\n\"\"1\n", n) }},
		"short CSV rows": {"/csv", 400, func(n int) string {
			return "time" + repeatLines(n, func(i int) string { return fmt.Sprint(",c", i) }) + strings.Repeat("\n1600000000,1", n)
		}},
	} {
		h := testHandler(t, testOptions(&tally{}))
		cost := func(body []byte, times int) time.Duration {
			before := cpuTime()
			for range times {
				h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/api/v1/import"+tt.path, bytes.NewReader(body)))
			}
			return cpuTime() - before
		}
		if small, large := cost([]byte(tt.body(tt.size)), parts), cost([]byte(tt.body(parts*tt.size)), 1); large > 8*small {
			t.Errorf("%s: one request uses %.0f times the CPU of %d small ones", name, float64(large)/float64(small), parts)
		}
	}
}

// After a long line, what is left of the enlarged piece can be longer than a normal piece.
func TestImportOfSeveralLongLines(t *testing.T) {
	line := `{"metric":{"__name__":"m"},` + strings.Repeat(" ", 2*pieceBytes+1000) + `"values":[1],"timestamps":[1]}` + "\n"
	store := &tally{}
	second := `{"metric":{"__name__":"m"},"values":[1` + strings.Repeat(",1.00000000000000", 500_000) + `],"timestamps":[1` + strings.Repeat(",1", 500_000) + "]}\n"
	if w := sendTo(testHandler(t, testOptions(store)), "/api/v1/import", "", "", []byte(line+second)); w.Code != 204 || store.samples != 500_002 {
		t.Errorf("status %d, %d samples: %s", w.Code, store.samples, w.Body)
	}
}

// Only <family>_created is a start timestamp.
func TestImportOfNamesEndingInCreated(t *testing.T) {
	const body = "# TYPE users_created counter\nusers_created 5 100\n# TYPE http counter\nhttp_total 1 100\nhttp_sessions_created 7 100\n# EOF\n"
	store := &tally{each: func(b *series.Batch) {
		if slices.ContainsFunc(b.Samples, func(s series.Sample) bool { return s.Start != 0 }) {
			t.Errorf("start timestamps in %v", b.Samples)
		}
	}}
	if w := sendTo(testHandler(t, testOptions(store)), "/api/v1/import/prometheus", "", "", []byte(body)); w.Code != 204 || store.samples != 3 {
		t.Errorf("status %d, %d samples: %s", w.Code, store.samples, w.Body)
	}
}

// Each line is stored or counted as rejected, and an invalid line does not affect the others.
func TestInvalidLinesCostOnlyThemselves(t *testing.T) {
	const (
		jsonPath = "/api/v1/import"
		text     = jsonPath + "/prometheus"
		table    = jsonPath + "/csv?format=1:time:unix_s,2:metric:a,3:label:l"
		object   = `{"metric":{"__name__":"m"},"timestamps":[1],"values":[123456]}`
	)
	for name, tt := range map[string]struct {
		target, body      string
		samples, rejected int
		example           string
	}{
		"NUL line":            {text, "a 1\n\x00\nb 1\nc 1\n", 3, 1, "line 2: unexpected NUL"},
		"NUL before a sample": {text, "a 1\n\n\x00\x00b 1\nc 1", 2, 1, "line 3: unexpected NUL"},
		"NUL in a comment":    {text, "#a\x00\nb 1\n", 1, 1, "line 1:"},
		"NUL in OpenMetrics":  {text, "a 1\n\x00\nb 1\n# EOF\n", 2, 1, "line 2:"},
		"trailing comments":   {text, "a 1\n#\n# \n\n# b\n# HELP a\tb\n \n#\n", 1, 0, ""},
		"empty last comment":  {text, "a 1\n# \n", 1, 0, ""},
		"sample after # EOF":  {text, "a 1\n# EOFb 1\nc 1\n# EOF\n", 2, 1, "line 2:"},
		"# EOF in a label":    {text, "a{l=\"# EOF\"} 1\n# EOF\n\nb 1\n# EOF", 2, 0, ""},
		"blank lines":         {text, "\n\n\n!\na 1\n", 1, 1, "line 4:"},
		"label like a value":  {text, "a{l=\"G1 Eden\"} 0.25\na{l=\"/{id}\"} 0.25\n# a comment about # EOF\nb{l=\"x\",}   1\n", 3, 0, ""},
		"trailing space":      {text, "a 1 \nb 1\nc 1  \nd 1 \n# EOF\n", 4, 0, ""},
		"NUL after a value":   {text, "a 1\x00\nb 1\n# EOF\n", 2, 0, ""},
		"space, invalid line": {text, "a 1 \nb 1\n!\nc 1 \n\n!\nd 1\n# EOF\n", 4, 2, "line 3:"},
		"text after a value":  {text, "a 1\nb 1  100\nc 1 # {id=\"x\"} 1\nd 1\x002\ne 1\n# EOF\n", 3, 2, "line 2: unexpected text"},
		"JSON without arrays": {jsonPath, `{"metric":{"__name__":"m"},"value":[1,"1"]}` + "\nnull\n" + `{"values":[]}` + "\n" + object, 1, 3, "line 1: the object must have"},
		"JSON empty arrays":   {jsonPath, `{"metric":{"__name__":"m"},"values":[],"timestamps":[]}` + "\n" + object, 1, 0, ""},
		"CSV open quote":      {table, "1,1,x\n2,1,\"y\n3,1,x\n4,1,x\n", 3, 1, "line 2: a quote"},
		"CSV later quotes":    {table, "1,1,x\n2,1,\"y\n3,1,x\n4,1,\"a,b\"\n", 3, 1, "line 2: a quote"},
		"CSV valid quotes":    {table, "1,1,\"a\n\"\"b\"\"\"\r\n2,1,\"a\"b\"", 2, 0, ""},
		"CSV first values":    {table, "when,a\n1,bad\n2,bad\n3,1\n", 1, 2, "line 2: column 2"},
		"CSV first time":      {table, "never,1\n3,1\n", 1, 1, "line 1: column 1"},
		"CSV short rows":      {table, "1\n2,1\n3\n", 1, 2, "line 1: the row ends before column 2"},
		"CSV wrong formats":   {table, "12:00,5%\n12:01,5%\n3,1%\n", 1, 2, "line 1: column 1"},
		"CSV extra cells":     {jsonPath + "/csv?time_format=unix_s", "time,a\n1,1,\n2,1,234\n", 1, 1, "line 3: the row has 3 columns"},
		"CSV zone names":      {jsonPath + "/csv", "time,a\n2020-01-01 12:00:00 UTC,1\n2020-01-01 13:00:00 EST,1\n2020-01-01 14:00:00 -05:00,1\n", 2, 1, `"EST" is ambiguous`},
		"CSV numeric titles":  {jsonPath + "/csv?time_format=unix_s", "Report,2026\ntime,99\n3,1\n", 1, 0, ""},
		"JSON objects joined": {jsonPath, object + object + "\n" + object + " \r\n", 1, 1, "line 1: unexpected data"},
		"JSON cut off":        {jsonPath, object + "\n" + object[:len(object)-5], 1, 1, "line 2:"},
		"influx later string": {"/write", "b s=\"open\nm v=1\nn v=1\ne v=1,s=\" x\"\nf v=1\n", 4, 1, "line 1:"},
		"influx two open":     {"/write", "b s=\"open\nm v=1\ne s=\",t=\"x\nf v=1\n", 2, 2, "line 1:"},
		"influx chained":      {"/write", strings.Repeat("a b=1\" ,s=\"\n", 20_000) + "f v=1\n", 1, 20_000, "line 1:"},
	} {
		store := &tally{}
		w := sendTo(testHandler(t, testOptions(store)), tt.target, "", "", []byte(tt.body))
		status, count := 204, ""
		if tt.rejected > 0 {
			status, count = 400, fmt.Sprintf(" %d untranslated", tt.rejected)
		}
		if got := w.Body.String(); w.Code != status || store.samples != tt.samples || !strings.Contains(got, count) || !strings.Contains(got, tt.example) {
			t.Errorf("%s: status %d, %d samples: %s", name, w.Code, store.samples, got)
		}
	}
}

// A rejected row takes the same memory with any delimiter.
func TestCSVRejectedRowHasNoFields(t *testing.T) {
	for _, delimiter := range []string{",", " ", "\t"} {
		store := &tally{}
		h := testHandler(t, testOptions(store))
		target := fmt.Sprintf("/api/v1/import/csv?format=1:time:unix_s,2:metric:m&delimiter=%%%02X", delimiter)
		body := []byte(strings.ReplaceAll("1,1,\""+strings.Repeat("x", 3<<20)+"\n2,1\n", ",", delimiter))
		var w *httptest.ResponseRecorder
		n := allocated(func() { w = sendTo(h, target, "", "", body) })
		if n > 20*uint64(len(body)) || store.samples != 1 || !strings.Contains(w.Body.String(), "1 untranslated (for example line 1: a quote") {
			t.Errorf("%q: %d bytes allocate %d; %d samples: %s", delimiter, len(body), n, store.samples, w.Body)
		}
	}
}

// A stray quote costs one row, even if more than the line limit follows it. Long fields that are closed stay valid.
func TestCSVQuotesInLargeImports(t *testing.T) {
	row := "1,1," + strings.Repeat("x", 1020) + "\n"
	const rows = 3 * pieceBytes / 1024
	for name, tt := range map[string]struct {
		body    string
		samples int
		message string
	}{
		"stray quote":         {"1,1\n1,1,\"oops\n" + strings.Repeat(row, rows), 1 + rows, "1 untranslated (for example line 2: a quote"},
		"long field":          {"1,1,\"" + strings.Repeat("x", pieceBytes+1000) + "\"\n2,1\n", 2, ""},
		"field across pieces": {strings.Repeat(row, 3000) + "1,1,\"" + strings.Repeat(row, 3000) + "\"\n2,1\n", 3002, ""},
	} {
		store := &tally{}
		o := testOptions(store)
		o.MaxDecodedBytes = 2 * pieceBytes
		w := sendTo(testHandler(t, o), "/api/v1/import/csv?format=1:time:unix_s,2:metric:m", "", "", []byte(tt.body))
		if (w.Code == 204) != (tt.message == "") || store.samples != tt.samples || !strings.Contains(w.Body.String(), tt.message) {
			t.Errorf("%s: status %d, %d of %d samples: %s", name, w.Code, store.samples, tt.samples, w.Body)
		}
	}
}

func TestTextImportStopsBetweenInvalidLines(t *testing.T) {
	checks := 0
	format := &textLines{media: "text/plain", canceled: func() error {
		if checks++; checks == 3 {
			return context.Canceled
		}
		return nil
	}}
	if err := format.parse(&decoder{}, []byte(strings.Repeat("!\n", 10)), 1); !errors.Is(err, context.Canceled) || checks != 3 {
		t.Errorf("error %v after %d checks", err, checks)
	}
}

// A bucket stays one series, whether or not the parser is restarted after the TYPE line.
func TestImportNormalizesBoundsAfterAnInvalidLine(t *testing.T) {
	for kind, metric := range map[string]string{"histogram": `m_bucket{le="1"}`, "summary": `m{quantile="1"}`} {
		body := fmt.Sprintf("# TYPE m %s\n%s 1 100\n!\n%[2]s 2 200\n", kind, metric)
		sink := &recorder{}
		sendTo(testHandler(t, testOptions(sink)), "/api/v1/import/prometheus", "", "", []byte(body))
		got := strings.Join(storedSeries(sink), "\n")
		if strings.Contains(got, `="1"`) || !strings.Contains(got, `="1.0"`) || !strings.Contains(got, remotetest.SampleText(series.Sample{T: 200_000, V: 2})) {
			t.Errorf("%s: stored %s", kind, got)
		}
	}
}

// A file gives the same result whether or not its "# EOF" is in the first piece.
func TestOpenMetricsOfAnySize(t *testing.T) {
	const head = `# TYPE c_seconds counter
# UNIT c_seconds seconds
c_seconds_total 5 100
c_seconds_created 50 100
c_seconds_total 6 110 # {id="x"} 1 109
c_seconds_created 50 110
# TYPE i info
i_info 1 100
`
	var results []string
	for _, lines := range []int{1, 5000} {
		var got string
		store := &tally{each: func(b *series.Batch) {
			if got == "" {
				got = fmt.Sprint(b.Samples[:3], b.Exemplars, b.Metadata[:2])
			}
		}}
		body := head + "# TYPE pad gauge\n" + strings.Repeat(`pad{x="`+strings.Repeat("x", 1000)+"\"} 1 100\n", lines) + "pad 1 100.5\n# EOF\n"
		if w := sendTo(testHandler(t, testOptions(store)), "/api/v1/import/prometheus", "", "", []byte(body)); w.Code != 204 || store.samples != 4+lines {
			t.Errorf("%d lines: status %d, %d samples: %s", lines, w.Code, store.samples, w.Body)
		}
		results = append(results, got)
	}
	if results[0] != results[1] {
		t.Errorf("small file: %s\nlarge file: %s", results[0], results[1])
	}
}

func TestExemplarLabelsAreUnescaped(t *testing.T) {
	var got string
	store := &tally{each: func(b *series.Batch) { got = b.Exemplars[0].Labels.Get("id") }}
	body := `c_total 1 100 # {id="a\"b\\c\nd"} 1` + "\n# EOF\n"
	if w := sendTo(testHandler(t, testOptions(store)), "/api/v1/import/prometheus", "", "", []byte(body)); w.Code != 204 || got != "a\"b\\c\nd" {
		t.Errorf("status %d, label value %q: %s", w.Code, got, w.Body)
	}
}

// Neither the end of a piece nor the end of a batch separates samples from their _created line.
func TestCreatedLinesInLargeFamily(t *testing.T) {
	const points, buckets = 500, 20
	pad, missing := strings.Repeat("x", 500), 0
	body := "# TYPE h histogram\n" + repeatLines(points, func(i int) string {
		return repeatLines(buckets, func(le int) string { return fmt.Sprintf("h_bucket{i=\"%d%s\",le=\"%d\"} 1 100\n", i, pad, le) }) +
			fmt.Sprintf("h_created{i=\"%d%s\"} 50 100\n", i, pad)
	}) + "# EOF\n"
	store := &tally{each: func(b *series.Batch) {
		for _, s := range b.Samples {
			if s.Start != 50_000 {
				missing++
			}
		}
	}}
	w := sendTo(testHandler(t, testOptions(store)), "/api/v1/import/prometheus?extra_label=a="+strings.Repeat("x", 4000), "", "", []byte(body))
	if w.Code != 204 || store.samples != points*buckets || store.batches < 3 || missing > 0 {
		t.Errorf("status %d, %d samples in %d batches, %d without a start timestamp: %s", w.Code, store.samples, store.batches, missing, w.Body)
	}
}

func TestTextTimestampsAndCreatedLines(t *testing.T) {
	at := func(name string, t int64, v float64) string {
		return `{__name__="` + name + `"}` + remotetest.SampleText(series.Sample{T: t, V: v})
	}
	for body, want := range map[string][]string{
		// Only the OpenMetrics parser reads negative timestamps. The file format still determines the unit.
		"a 1 -31536000000\nb 1 3000000000\nc 1 100\n": {at("a", -31536000000, 1), at("b", 3000000000, 1), at("c", 100_000, 1)},
		// Prometheus' format has no start timestamps.
		"# TYPE c counter\nc_total 5 100\nc_created 50 100\n": {at("c_total", 100_000, 5), at("c_created", 100_000, 50)},
		// Invalid start timestamps are ignored.
		"# TYPE c counter\nc_total 5 100\nc_created NaN 100\n# EOF\n":    {at("c_total", 100_000, 5)},
		"# TYPE c counter\nc_total 5 100\nc_created 1.7e18 100\n# EOF\n": {at("c_total", 100_000, 5)},
	} {
		sink := &recorder{}
		w := sendTo(testHandler(t, testOptions(sink)), "/api/v1/import/prometheus", "", "", []byte(body))
		got := storedSeries(sink)
		slices.Sort(got)
		if slices.Sort(want); w.Code != 204 || !slices.Equal(got, want) {
			t.Errorf("%q: status %d, stored %q, want %q: %s", body, w.Code, got, want, w.Body)
		}
	}
}

func TestCreatedIsASeriesInLargePrometheusText(t *testing.T) {
	const pad = 5000
	body := "# TYPE h histogram\nh_count 1 1700000000000\nh_created 50 1700000000000\n" +
		repeatLines(pad, func(i int) string { return fmt.Sprintf("pad{i=\"%01000d\"} 1\n", i) })
	store := &tally{}
	if w := sendTo(testHandler(t, testOptions(store)), "/api/v1/import/prometheus", "", "", []byte(body)); w.Code != 204 || store.samples != pad+2 {
		t.Errorf("status %d, %d samples: %s", w.Code, store.samples, w.Body)
	}
}

// The metadata of the last metric family is stored even if the text ends exactly at the end of a piece.
func TestImportOfExactlyOnePiece(t *testing.T) {
	const family = "# TYPE m gauge\nm 1\n"
	body := strings.Repeat("\n", pieceBytes/4) + family + strings.Repeat("\n", pieceBytes-pieceBytes/4-len(family))
	metadata := 0
	store := &tally{each: func(b *series.Batch) { metadata += len(b.Metadata) }}
	if w := sendTo(testHandler(t, testOptions(store)), "/api/v1/import/prometheus", "", "", []byte(body)); w.Code != 204 || metadata != 1 {
		t.Errorf("status %d, %d metadata entries: %s", w.Code, metadata, w.Body)
	}
}
