package transfer

import (
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb"
	"github.com/prometheus/prometheus/tsdb/chunks"

	"herringbone/internal/seed"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// scrapedBlock writes a block in which each series has a sample per minute, and the external labels given as JSON.
func scrapedBlock(t *testing.T, dir, external string, start int64, minutes int, sets ...labels.Labels) {
	t.Helper()
	var all []storage.Series
	for _, ls := range sets {
		all = append(all, scrapedSeries(ls, start, minutes))
	}
	thanosBlock(t, dir, external, all...)
}

func scrapedSeries(ls labels.Labels, start int64, minutes int) storage.Series {
	var samples []chunks.Sample
	for k := range minutes {
		samples = append(samples, sample{t: start + int64(k)*60_000, v: float64(k)})
	}
	return storage.NewListSeries(ls, samples)
}

func thanosBlock(t *testing.T, dir, external string, all ...storage.Series) {
	t.Helper()
	block, err := tsdb.CreateBlock(all, dir, 4*day, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(block, metaFile)
	text, err := os.ReadFile(file)
	if err == nil {
		err = os.WriteFile(file, fmt.Appendf(nil, `{"thanos": {"labels": {%s}}, %s`, external, text[1:]), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestImportBothReplicas(t *testing.T) {
	t.Parallel()
	// They overlap for 20 minutes around midnight. The last sample of b's first day is covered only by one of a's second.
	dir, up := t.TempDir(), labels.FromStrings("__name__", "up")
	scrapedBlock(t, dir, `"replica": "a"`, from-20*60_000, 30, up)
	scrapedBlock(t, dir, `"replica": "b"`, from-10*60_000-70, 30, up)
	for keep, want := range map[bool]Counts{false: {Written: 60, Skipped: 20}, true: {Written: 60}} {
		run := newImport(t, dir, newTestNode(t, &seriestest.Memory{}, nil))
		run.Labels, run.KeepOverlap = map[string]string{"replica": ""}, keep
		if out := runImport(t, run); out != "" || run.Writer.Counts() != want || run.Covered != int(want.Skipped) {
			t.Errorf("keep %v: %v, %d covered: %s", keep, run.Writer.Counts(), run.Covered, out)
		}
	}
}

func TestImportPrefersOneReplicaThroughout(t *testing.T) {
	t.Parallel()
	dir, up := t.TempDir(), labels.FromStrings("__name__", "up")
	for block := range int64(3) { // The blocks of b start first, and its last sample in each is near the next block of a.
		scrapedBlock(t, dir, `"replica": "a"`, from+block*hour, 60, up)
		scrapedBlock(t, dir, `"replica": "b"`, from+block*hour-70, 61, up)
	}
	m, onlyA := &seriestest.Memory{}, &seriestest.Memory{}
	for store, selectors := range map[*seriestest.Memory][][]*labels.Matcher{m: nil, onlyA: {{labels.MustNewMatcher(labels.MatchEqual, "replica", "a")}}} {
		run := newImport(t, dir, newTestNode(t, store, nil))
		run.Labels, run.Selectors = map[string]string{"replica": ""}, selectors
		run.MinT, run.MaxT = from, from+3*hour-60_000
		runImport(t, run)
	}
	if got, want := contents(t, m), contents(t, onlyA); len(want) == 0 || !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestImportReplicasOfOneBlock(t *testing.T) {
	t.Parallel()
	replica := func(name string, start int64) storage.Series {
		return scrapedSeries(labels.FromStrings("__name__", "up", "replica", name), start, 30)
	}
	pair, successive, node := t.TempDir(), t.TempDir(), &seriestest.Memory{}
	thanosBlock(t, pair, "", replica("a", from), replica("b", from+60))
	thanosBlock(t, successive, "", replica("a", from), replica("b", from+30*60_000))
	withoutLabel := func(dir string, m *seriestest.Memory) *Import {
		run := newImport(t, dir, newTestNode(t, m, nil))
		run.Labels = map[string]string{"replica": ""}
		return run
	}
	wantCounts := func(run *Import, want Counts) {
		t.Helper()
		if out := runImport(t, run); out != "" || run.Writer.Counts() != want {
			t.Errorf("%v, want %v: %s", run.Writer.Counts(), want, out)
		}
	}

	run := withoutLabel(pair, node)
	run.Logf = t.Logf
	if err := run.Run(t.Context()); err == nil || !strings.Contains(err.Error(), `--match '{replica!="b"}'`) || len(contents(t, node)) > 0 {
		t.Fatalf("%v: stored %v", err, contents(t, node))
	}
	for i, kind := range []labels.MatchType{labels.MatchNotEqual, labels.MatchEqual} { // As the error advises.
		run = withoutLabel(pair, node)
		run.Selectors = [][]*labels.Matcher{{labels.MustNewMatcher(kind, "replica", "b")}}
		wantCounts(run, Counts{Written: 30, Skipped: 30 * int64(i)})
	}
	run = withoutLabel(pair, &seriestest.Memory{})
	run.KeepOverlap = true
	wantCounts(run, Counts{Written: 60})
	wantCounts(withoutLabel(successive, &seriestest.Memory{}), Counts{Written: 60})
}

func TestImportKeepsOutOfOrderSamplesOfADirectory(t *testing.T) {
	t.Parallel()
	dir, m, r := t.TempDir(), &seriestest.Memory{}, seed.Rand(t)
	db := openPrometheus(t, dir)
	late := func(start int64) {
		for k := range int64(10) {
			at := start + k*hour/6 + 1 + r.Int64N(1000)
			scrape(t, db, "events", at, at+1)
		}
	}
	scrape(t, db, "events", from, from+6*hour)
	late(from)
	if err := db.Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	late(from + 2*hour)
	run := newImport(t, dir, newTestNode(t, m, nil))
	run.Writer.Requests = 1
	if out := runImport(t, run); out != "" || run.Writer.Counts() != (Counts{Written: 6*6 + 20}) || !maps.Equal(contents(t, m), served(t, db)) {
		t.Errorf("%v: %s", run.Writer.Counts(), out)
	}
}

func TestOwnLabelWinsOverExternal(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	scrapedBlock(t, dir, `"cluster": "eu"`, from, 3, labels.FromStrings("__name__", "m"), labels.FromStrings("__name__", "m", "cluster", "logs"))
	for name, c := range map[string]struct {
		matcher *labels.Matcher
		label   string
		want    []string
	}{
		"no selector":        {want: []string{"eu", "logs"}},
		"the external value": {matcher: labels.MustNewMatcher(labels.MatchEqual, "cluster", "eu"), want: []string{"eu"}},
		"the own value":      {matcher: labels.MustNewMatcher(labels.MatchEqual, "cluster", "logs"), want: []string{"logs"}},
		"not the external":   {matcher: labels.MustNewMatcher(labels.MatchNotEqual, "cluster", "eu"), want: []string{"logs"}},
		"--label":            {label: "us", want: []string{"logs", "us"}},
	} {
		m := &seriestest.Memory{}
		run := newImport(t, dir, newTestNode(t, m, nil))
		if c.matcher != nil {
			run.Selectors = [][]*labels.Matcher{{c.matcher}}
		}
		if c.label != "" {
			run.Labels = map[string]string{"cluster": c.label}
		}
		out := runImport(t, run)
		if got, err := m.LabelValues(t.Context(), series.DefaultTenant, "cluster", series.Query{MaxT: 2 * from}); err != nil || out != "" || !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v: %v %s", name, got, c.want, err, out)
		}
	}
}

func TestCompareAcceptsUnorderedInput(t *testing.T) {
	t.Parallel()
	m := &seriestest.Memory{}
	store(t, m, labels.FromStrings("__name__", "m", "job", "a"), series.Sample{T: from, V: 1}, series.Sample{T: from + 1, V: 2})
	var unsorted labels.ScratchBuilder
	unsorted.Add("job", "a")
	unsorted.Add("__name__", "m")
	source := &oneSeries{series: storage.NewListSeries(unsorted.Labels(), []chunks.Sample{sample{t: from + 1, v: 2}, sample{t: from, v: 1}})}
	var c comparison
	err := c.compare(t.Context(), newTestNode(t, m, nil), source, new(Selection).rename(labels.EmptyLabels()), from, from+1)
	if err != nil || c.findings != (findings{samples: 2}) {
		t.Errorf("%+v, %v", c.findings, err)
	}
}

type oneSeries struct {
	storage.SeriesSet
	series storage.Series
	calls  int
}

func (s *oneSeries) At() storage.Series { return s.series }
func (s *oneSeries) Err() error         { return nil }

func (s *oneSeries) Next() bool {
	s.calls++
	return s.calls == 1
}

func TestImportIsNoUseOfAMetric(t *testing.T) {
	t.Parallel()
	dir, paths := t.TempDir(), make(chan string, 16)
	scrapedBlock(t, dir, "", from, 3, labels.FromStrings("__name__", "m"))
	runImport(t, newImport(t, dir, newTestNode(t, &seriestest.Memory{}, func(_ http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path != "/api/v1/write" && r.URL.Path != "/api/v1/read" && strings.Contains(r.FormValue("match[]"), `__ignore_usage__=""`) {
			paths <- r.URL.Path
		}
		return false
	})))
	if len(paths) != 2 { // The check for external labels, and the comparison, whose read has the same matchers.
		t.Errorf("%d lookups ignore usage, want 2", len(paths))
	}
}
