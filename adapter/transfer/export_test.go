package transfer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/tsdb"
	"github.com/prometheus/prometheus/tsdb/chunkenc"
	"github.com/prometheus/prometheus/tsdb/tsdbutil"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/remote"
	"herringbone/remote/pipeline"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

const hour = day / 24

func exportAll(n *Node) *Export {
	return &Export{Node: n, MaxT: 2 * from, Selectors: [][]*labels.Matcher{{labels.MustNewMatcher(labels.MatchNotEqual, "__name__", "")}}}
}

func store(t *testing.T, m *seriestest.Memory, ls labels.Labels, samples ...series.Sample) {
	t.Helper()
	b := &series.Batch{Entries: []series.Entry{{Key: series.AppendKey(nil, ls), Samples: int32(len(samples))}}, Samples: samples}
	if _, err := m.Append(t.Context(), series.DefaultTenant, b); err != nil {
		t.Error(err)
	}
}

// contents returns the float samples of each series in m.
func contents(t *testing.T, m *seriestest.Memory) map[string]string {
	t.Helper()
	set, err := m.Select(t.Context(), series.DefaultTenant, series.Query{MinT: math.MinInt64, MaxT: math.MaxInt64, Matchers: exportAll(nil).Selectors[0]})
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]string{}
	for set.Next() {
		var s series.Samples
		if err := set.At().Read(&s); err != nil {
			t.Fatal(err)
		}
		all[set.At().Labels().String()] = fmt.Sprint(s.Times, s.Values)
	}
	if err := errors.Join(set.Err(), set.Close()); err != nil {
		t.Fatal(err)
	}
	return all
}

var fileFormats = map[string]struct {
	export func(*Export, context.Context, io.Writer) (Count, error)
	path   string
}{
	"openmetrics": {(*Export).OpenMetrics, "/api/v1/import/prometheus"},
	"jsonl":       {(*Export).JSONLines, "/api/v1/import"},
	"csv":         {(*Export).CSV, "/api/v1/import/csv"},
	"parquet":     {(*Export).Parquet, ""},
}

// importFile imports an exported file into a new store, and returns the contents of that store.
func importFile(t *testing.T, format string, file []byte) map[string]string {
	t.Helper()
	m := &seriestest.Memory{}
	if path := fileFormats[format].path; path != "" {
		o := remote.DefaultOptions()
		o.Pipeline = pipeline.New(pipeline.Options{Store: m})
		h, err := remote.NewWriteHandler(o)
		if err != nil {
			t.Fatal(err)
		}
		w := httptest.NewRecorder()
		if h.ServeHTTP(w, httptest.NewRequest(http.MethodPost, path, bytes.NewReader(file))); w.Code != http.StatusNoContent {
			t.Fatalf("status %d: %s", w.Code, w.Body)
		}
		return contents(t, m)
	}
	name := filepath.Join(t.TempDir(), "export.parquet")
	if err := os.WriteFile(name, file, 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := OpenParquet(t.Context(), name, tableOptions(t, ""))
	if err != nil {
		t.Fatal(err)
	}
	w := &Writer{Node: newTestNode(t, m, nil), Requests: 2}
	if err := errors.Join(w.WriteParquet(t.Context(), f), f.Close()); err != nil {
		t.Fatal(err)
	}
	return contents(t, m)
}

func TestExportedFilesRoundTrip(t *testing.T) {
	random := seed.Rand(t)
	awkward := []string{
		"time", "value", "Value", "Time", "_value", "label_time", "label_value", "label_label_value", "date", "Metric", "metric", "le", "quantile",
		"entity_id", "state", "_time", "_measurement", "_field", "table", "__index_level_0__", "unknown", "12%",
		"__replica__", "__unit__", "__type__", "__labels__", "__stale__", "a^b", "a.b", "a,b", "a;b;c;d", "a|b", " a", "a ", "a\tb", "a\nb", "a\rb", `"`, `a"b`, `\`, `\n`,
		"null", `\N`, "NaN", "007", "1,5", "=1+1", "# EOF", "x_created", "{}", "größe", "\x1b", "\u2028", "\ufeff",
	}
	floats := []float64{0, math.Copysign(0, -1), math.Inf(1), math.Inf(-1), math.NaN(), 1e-320, math.MaxFloat64, 0.1}
	m := &seriestest.Memory{}
	// This series comes first and takes more than 4 MiB in the text formats, so all other labels appear late.
	long := make([]series.Sample, 5000)
	for i := range long {
		long[i] = series.Sample{T: from + int64(i)*1000, V: float64(i)}
	}
	store(t, m, labels.FromStrings("__name__", "\x01first", "\x01", strings.Repeat("x", 1000)), long...)
	for i := range 300 {
		pick := func() string { return awkward[random.IntN(len(awkward))] }
		ls := labels.FromMap(map[string]string{"__name__": pick(), awkward[i%len(awkward)]: pick(), pick(): pick(), "n": fmt.Sprint(i)})
		const march2004 = 1_079_000_000_000 // Seconds as a float64 can round down here.
		store(t, m, ls, series.Sample{T: march2004 + random.Int64N(day), V: random.NormFloat64()}, series.Sample{T: from, V: floats[random.IntN(len(floats))]})
	}
	want, n := contents(t, m), newTestNode(t, m, nil)
	for name, format := range fileFormats {
		t.Run(name, func(t *testing.T) {
			var file bytes.Buffer
			if c, err := format.export(exportAll(n), t.Context(), &file); err != nil || c != (Count{Series: 301, Samples: 5600}) {
				t.Fatalf("%+v, %v", c, err)
			}
			if diff := cmp.Diff(want, importFile(t, name, file.Bytes())); diff != "" {
				t.Errorf("%.3000s", diff)
			}
		})
	}
	t.Run("tsdb", func(t *testing.T) {
		dir, to := t.TempDir(), &seriestest.Memory{}
		if err := exportAll(n).Blocks(t.Context(), dir, 4000*day, func(tsdb.BlockMeta) {}); err != nil {
			t.Fatal(err)
		}
		if err := newImport(t, dir, newTestNode(t, to, nil)).Run(t.Context()); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(want, contents(t, to)); diff != "" {
			t.Errorf("%.3000s", diff)
		}
	})
}

func TestTextExportOfAHistogram(t *testing.T) {
	// With many floats, the histogram comes after the response has begun.
	for _, floats := range []int{1, 20_000} {
		m, samples := &seriestest.Memory{}, make([]series.Sample, floats)
		for i := range samples {
			samples[i] = series.Sample{T: from + int64(i), V: float64(i)}
		}
		store(t, m, labels.FromStrings("__name__", "a"), samples...)
		b := &series.Batch{
			Entries: []series.Entry{
				{Key: series.AppendKeyLabel(nil, "__name__", "ended"), Histograms: 1},
				{Key: series.AppendKeyLabel(nil, "__name__", "native"), Histograms: 1},
			},
			Histograms: []series.Histogram{
				{T: from, H: &histogram.Histogram{Sum: math.Float64frombits(value.StaleNaN)}}, {T: from, H: tsdbutil.GenerateTestHistogram(1)},
			},
		}
		if _, err := m.Append(t.Context(), series.DefaultTenant, b); err != nil {
			t.Fatal(err)
		}
		n := newTestNode(t, m, nil)
		for name, skipped := range map[string]Count{
			"openmetrics": {Series: 3, Samples: int64(floats), Histograms: 1, StalenessMarkers: 1},
			"csv":         {Series: 3, Samples: int64(floats), Histograms: 1, StalenessMarkers: 1},
			"jsonl":       {Series: 2, Samples: int64(floats) + 1, Histograms: 1},
		} {
			e, export := exportAll(n), fileFormats[name].export
			_, err := export(e, t.Context(), io.Discard)
			for _, want := range []string{`{__name__="native"}`, "export parquet", "--skip-histograms"} {
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("%s after %d floats: no %s in the error %v", name, floats, want, err)
				}
			}
			e.SkipHistograms = true
			if c, err := export(e, t.Context(), io.Discard); err != nil || c != skipped {
				t.Errorf("%s after %d floats, with SkipHistograms: %+v, %v", name, floats, c, err)
			}
		}
	}
}

func TestExportRoundTripsOrFails(t *testing.T) {
	for _, text := range tier.First(1, []string{"a\r\nb", "a\x00b", "\r", "late"}) {
		for name, format := range fileFormats {
			m := &seriestest.Memory{}
			store(t, m, labels.FromStrings("__name__", "m"), series.Sample{T: from, V: 1})
			add := func() { store(t, m, labels.FromStrings("__name__", "m", text, text), series.Sample{T: from, V: 2}) }
			if text != "late" {
				add()
			}
			n := newTestNode(t, m, func(_ http.ResponseWriter, r *http.Request) bool {
				if r.URL.Path != "/api/v1/labels" {
					add()
				}
				return false
			})
			var file bytes.Buffer
			if _, err := format.export(exportAll(n), t.Context(), &file); err != nil {
				if name == "jsonl" || name == "parquet" || !strings.Contains(err.Error(), "label") {
					t.Errorf("%s with %q: %v", name, text, err)
				}
			} else if diff := cmp.Diff(contents(t, m), importFile(t, name, file.Bytes())); diff != "" {
				t.Errorf("%s with %q: %s", name, text, diff)
			}
		}
	}
}

func TestSpreadsheetCSV(t *testing.T) {
	m := &seriestest.Memory{}
	store(t, m, labels.FromStrings("__name__", "m", "@a", "=1+1"), series.Sample{T: from, V: -1}, series.Sample{T: from + 1000, V: math.Inf(1)})
	e := exportAll(newTestNode(t, m, nil))
	e.Spreadsheet = true
	var got strings.Builder
	const want = "\ufefftime,'@a,__name__,value\n2025-12-31T00:00:00Z,'=1+1,m,-1\n2025-12-31T00:00:01Z,'=1+1,m,'+Inf\n"
	if _, err := e.CSV(t.Context(), &got); err != nil || got.String() != want {
		t.Errorf("got %q, %v", got.String(), err)
	}
}

func TestBlocksUseClassicEncodings(t *testing.T) {
	m := &seriestest.Memory{}
	if _, err := m.Append(t.Context(), series.DefaultTenant, &series.Batch{
		Entries: []series.Entry{
			{Key: series.AppendKeyLabel(nil, "__name__", "c"), Samples: 2},
			{Key: series.AppendKeyLabel(nil, "__name__", "h"), Histograms: 1}, {Key: series.AppendKeyLabel(nil, "__name__", "fh"), Histograms: 1},
		},
		Samples: []series.Sample{{T: from, V: 1, Start: from - 5}, {T: from + 1, V: 2, Start: from - 5}},
		Histograms: []series.Histogram{
			{T: from, Start: from - 7, H: tsdbutil.GenerateTestHistogram(1)}, {T: from, Start: from - 7, FH: tsdbutil.GenerateTestFloatHistogram(1)},
		},
	}); err != nil {
		t.Fatal(err)
	}
	dir, e := t.TempDir(), exportAll(newTestNode(t, m, nil))
	if err := e.Blocks(t.Context(), dir, day, func(tsdb.BlockMeta) {}); err != nil || !e.OmittedStarts {
		t.Fatalf("OmittedStarts is %v: %v", e.OmittedStarts, err)
	}
	q, err := openPrometheus(t, dir).ChunkQuerier(0, 2*from)
	if err != nil {
		t.Fatal(err)
	}
	got := map[chunkenc.Encoding]int{}
	for set := q.Select(t.Context(), true, nil, e.Selectors[0]...); set.Next(); {
		for it := set.At().Iterator(nil); it.Next(); {
			got[it.At().Chunk.Encoding()] += it.At().Chunk.NumSamples()
		}
	}
	if err := q.Close(); err != nil || !maps.Equal(got, map[chunkenc.Encoding]int{chunkenc.EncXOR: 2, chunkenc.EncHistogram: 1, chunkenc.EncFloatHistogram: 1}) {
		t.Errorf("samples by encoding: %v, %v", got, err)
	}
}

// openPrometheus opens a TSDB with out-of-order ingestion, as a Prometheus server does. It only compacts on request.
func openPrometheus(t *testing.T, dir string) *tsdb.DB {
	t.Helper()
	o := tsdb.DefaultOptions()
	o.OutOfOrderTimeWindow, o.MaxBlockDuration, o.NoLockfile = day, day, true
	db, err := tsdb.Open(dir, slog.New(slog.DiscardHandler), nil, o, nil)
	if err != nil {
		t.Fatal(err)
	}
	db.DisableCompactions()
	t.Cleanup(func() { _ = db.Close() }) // A test may have closed it.
	return db
}

// scrape appends one sample every ten minutes in [start, end).
func scrape(t *testing.T, db *tsdb.DB, name string, start, end int64) {
	t.Helper()
	for at := start; at < end; at += hour / 6 {
		a := db.Appender(t.Context())
		if _, err := a.Append(0, labels.FromStrings("__name__", name, "job", "node"), at, float64(at%1e9)); err != nil {
			t.Fatal(err)
		}
		if err := a.Commit(); err != nil {
			t.Fatal(err)
		}
	}
}

// served returns the float samples that db returns for each series, in the form of contents.
func served(t *testing.T, db *tsdb.DB) map[string]string {
	t.Helper()
	q, err := db.Querier(math.MinInt64, math.MaxInt64)
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]string{}
	set := q.Select(t.Context(), true, nil, exportAll(nil).Selectors[0]...)
	for set.Next() {
		var s series.Samples
		for it := set.At().Iterator(nil); it.Next() == chunkenc.ValFloat; {
			at, v := it.At()
			s.Times, s.Values = append(s.Times, at), append(s.Values, v)
		}
		if s.Len() > 0 {
			all[set.At().Labels().String()] = fmt.Sprint(s.Times, s.Values)
		}
	}
	if err := errors.Join(set.Err(), q.Close()); err != nil {
		t.Fatal(err)
	}
	return all
}

func TestBlocksKeepPrometheusHead(t *testing.T) {
	for _, size := range []int64{2 * hour, day} {
		dir, m := t.TempDir(), &seriestest.Memory{}
		db := openPrometheus(t, dir)
		scrape(t, db, "own", from, from+13*hour/2)
		if err := db.Compact(t.Context()); err != nil {
			t.Fatal(err)
		}
		for at := int64(from); at < from+13*hour/2; at += hour / 6 {
			store(t, m, labels.FromStrings("__name__", "exported"), series.Sample{T: at, V: 1})
		}
		want := served(t, db)
		maps.Copy(want, contents(t, m))
		if err := errors.Join(db.Close(), exportAll(newTestNode(t, m, nil)).Blocks(t.Context(), dir, size, func(tsdb.BlockMeta) {})); err != nil {
			t.Fatal(err)
		}
		for range 2 { // After a restart, and after a restart that follows compaction.
			db = openPrometheus(t, dir)
			if diff := cmp.Diff(want, served(t, db)); diff != "" {
				t.Errorf("blocks of %d ms: %s", size, diff)
			}
			if err := errors.Join(db.Compact(t.Context()), db.Close()); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestBlocksSkipGaps(t *testing.T) {
	m := &seriestest.Memory{}
	store(t, m, labels.FromStrings("__name__", "m"), series.Sample{T: 1000, V: 1}, series.Sample{T: from / 2, V: 2}, series.Sample{T: from, V: 3})
	var requests atomic.Int64
	n := newTestNode(t, m, func(w http.ResponseWriter, _ *http.Request) bool {
		if requests.Add(1) <= 200 {
			return false
		}
		http.Error(w, "too many requests for three samples", http.StatusBadRequest)
		return true
	})
	blocks := 0
	if err := exportAll(n).Blocks(t.Context(), t.TempDir(), 2*hour, func(tsdb.BlockMeta) { blocks++ }); err != nil || blocks != 3 {
		t.Errorf("%d blocks: %v", blocks, err)
	}
}

// oneAtATime fails a request while the response to another is open.
type oneAtATime struct {
	http.RoundTripper
	open *atomic.Bool
}

type openBody struct {
	io.ReadCloser
	open *atomic.Bool
}

func (o oneAtATime) RoundTrip(r *http.Request) (*http.Response, error) {
	if o.open.Swap(true) {
		return &http.Response{StatusCode: http.StatusConflict, Body: http.NoBody}, nil
	}
	response, err := o.RoundTripper.RoundTrip(r)
	if err == nil {
		response.Body = openBody{response.Body, o.open}
	}
	return response, err
}

func (b openBody) Close() error {
	b.open.Store(false)
	return b.ReadCloser.Close()
}

// The node ends a response that is not read for a while.
func TestExportLeavesNoResponseWaiting(t *testing.T) {
	m := &seriestest.Memory{}
	e := exportAll(newTestNode(t, m, nil))
	e.Node.client.Transport = oneAtATime{e.Node.client.Transport, new(atomic.Bool)}
	e.Selectors = nil
	for _, name := range []string{"b", "a", "b"} {
		store(t, m, labels.FromStrings("__name__", name), series.Sample{T: from, V: 1})
		e.Selectors = append(e.Selectors, []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "__name__", name)})
	}
	if count, err := e.OpenMetrics(t.Context(), io.Discard); err != nil || count.Series != 2 || count.Samples != 2 {
		t.Errorf("got %+v, %v", count, err)
	}
}
