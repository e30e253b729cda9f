package transfer

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb/chunks"

	"herringbone/internal/seed"
	"herringbone/storage/series/seriestest"
)

func seriesAt(ls labels.Labels, times ...int64) storage.Series {
	var samples []chunks.Sample
	for _, t := range times {
		samples = append(samples, sample{t: t, v: 1})
	}
	return storage.NewListSeries(ls, samples)
}

// editMeta replaces a text in the meta.json of every block in dir.
func editMeta(t *testing.T, dir, old, replacement string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*", metaFile))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err == nil {
			err = os.WriteFile(file, []byte(strings.Replace(string(text), old, replacement, 1)), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func addEmptyHead(t *testing.T, dir string) {
	t.Helper()
	if err := os.Mkdir(filepath.Join(dir, walDir), 0o700); err != nil {
		t.Fatal(err)
	}
}

func TestOverlappingBlocksLoseNothing(t *testing.T) {
	t.Parallel()
	r, whole, dir := seed.Rand(t), t.TempDir(), t.TempDir()
	var all []storage.Series
	blocks := make([][]storage.Series, 4)
	for n := range 10 { // Irregular series around midnight, whose samples are scattered over the blocks.
		ls, times, scattered := labels.FromStrings("__name__", "orders", "n", fmt.Sprint(n)), []int64{}, make([][]int64, len(blocks))
		for at := from - hour/2; at < from+hour/2; at += 1 + r.Int64N(60_000) {
			k := max(0, r.IntN(20)-16)
			times, scattered[k] = append(times, at), append(scattered[k], at)
		}
		all = append(all, seriesAt(ls, times...))
		for k := range blocks {
			blocks[k] = append(blocks[k], seriesAt(ls, scattered[k]...))
		}
	}
	thanosBlock(t, whole, `"cluster": "eu"`, all...)
	for k, list := range blocks {
		thanosBlock(t, dir, fmt.Sprintf(`"cluster": "eu", "__ingester_id__": "%d"`, k), list...)
	}
	want := &seriestest.Memory{}
	runImport(t, newImport(t, whole, newTestNode(t, want, nil)))
	for _, kind := range []string{"directory", "bucket", "data directory"} {
		m := &seriestest.Memory{}
		run := newImport(t, dir, newTestNode(t, m, nil))
		switch kind {
		case "bucket":
			run.Source.Dir = ""
		case "data directory":
			addEmptyHead(t, dir)
		}
		if out := runImport(t, run); out != "" || run.Blocks != len(blocks) || !maps.Equal(contents(t, m), contents(t, want)) {
			t.Errorf("%s: %d blocks, %+v: %s", kind, run.Blocks, run.Writer.Counts(), out)
		}
	}
}

func TestLateBlockAppearsDuringImport(t *testing.T) {
	t.Parallel()
	dir, later, up := t.TempDir(), t.TempDir(), labels.FromStrings("__name__", "up")
	scrapedBlock(t, dir, "", from, 30, up)
	scrapedBlock(t, later, "", from+10*60_000+5000, 1, up)
	editMeta(t, later, `"level": 1`, `"hints": ["from-out-of-order"], "level": 1`)
	var once sync.Once
	run := newImport(t, dir, newTestNode(t, &seriestest.Memory{}, func(http.ResponseWriter, *http.Request) bool {
		once.Do(func() {
			if err := os.CopyFS(dir, os.DirFS(later)); err != nil {
				t.Error(err)
			}
		})
		return false
	}))
	if out := runImport(t, run); out != "" || run.Blocks != 2 || run.Writer.Counts() != (Counts{Written: 30 + 31}) {
		t.Errorf("%d blocks, %+v: %s", run.Blocks, run.Writer.Counts(), out)
	}
}

func TestCompareCountsEachBlockOfAGroup(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	scrapedBlock(t, dir, "", from, 30, labels.FromStrings("__name__", "a"))
	scrapedBlock(t, dir, "", from, 7, labels.FromStrings("__name__", "b"))
	editMeta(t, dir, `"numSamples": 7`, `"numSamples": 8`)
	if out := runImport(t, newImport(t, dir, newTestNode(t, &seriestest.Memory{}, nil))); !strings.Contains(out, "lists 8 samples, but only 7") {
		t.Errorf("got %q", out)
	}
}

func TestImportRefusesBlocksOfAnUnknownServer(t *testing.T) {
	t.Parallel()
	late, mixed, up := t.TempDir(), t.TempDir(), labels.FromStrings("__name__", "up")
	scrapedBlock(t, late, "", from, 31, up)
	editMeta(t, late, `"level": 1`, `"hints": ["from-out-of-order"], "level": 1`)
	scrapedBlock(t, mixed, `"cluster": "eu"`, from, 30, up)
	scrapedBlock(t, mixed, "", from+65_000, 1, up)
	addEmptyHead(t, mixed)
	pair, pairWithWAL, stray := t.TempDir(), t.TempDir(), t.TempDir()
	for _, dir := range []string{pair, pairWithWAL} {
		scrapedBlock(t, dir, "", from, 16, up)
		scrapedBlock(t, dir, "", from+70, 15, up)
	}
	addEmptyHead(t, pairWithWAL)
	scrapedBlock(t, stray, `"cluster": "x"`, from+65_000, 1, up)
	editMeta(t, stray, `"level": 1`, `"hints": ["from-out-of-order"], "level": 1`)
	scrapedBlock(t, stray, `"cluster": "y"`, from, 30, up)
	exports := t.TempDir()
	if err := os.CopyFS(exports, os.DirFS(pair)); err != nil {
		t.Fatal(err)
	}
	editMeta(t, exports, `"level": 1`, `"hints": ["from-out-of-order", "from-selected-series"], "level": 1`)
	for dir, reason := range map[string]string{
		late: "only blocks of out-of-order samples", mixed: "which has none", pair: "from its own directory", stray: "until your compactor",
		pairWithWAL: "from its own directory",
		exports:     "from its own directory",
	} {
		m := &seriestest.Memory{}
		run := newImport(t, dir, newTestNode(t, m, nil))
		run.Labels = map[string]string{"cluster": "eu"}
		if err := run.Run(t.Context()); err == nil || !strings.Contains(err.Error(), reason) || len(contents(t, m)) > 0 {
			t.Errorf("got %v, want %q", err, reason)
			continue
		}
		run.KeepOverlap = true
		if out := runImport(t, run); out != "" || run.Writer.Counts() != (Counts{Written: 31}) {
			t.Errorf("%s: %+v: %s", reason, run.Writer.Counts(), out)
		}
	}
}

func TestImportMergesSeriesThatDoNotInterleave(t *testing.T) {
	t.Parallel()
	minutes := func(first, end int64) (times []int64) {
		for k := first; k < end; k++ {
			times = append(times, from+k*60_000)
		}
		return times
	}
	withGap := seriesAt(labels.FromStrings("__name__", "up"), slices.Concat(minutes(0, 10), minutes(20, 30))...)
	otherPhase := []int64{from + 9*60_000 + 70, from + 10*60_000 + 70, from + 11*60_000 + 70}
	for name, times := range map[string][]int64{"in the gap": minutes(10, 20), "another phase": otherPhase, "equal timestamps": minutes(0, 30)} {
		dir := t.TempDir()
		thanosBlock(t, dir, `"cluster": "x"`, withGap, seriesAt(labels.FromStrings("__name__", "up", "cluster", "x"), times...))
		run := newImport(t, dir, newTestNode(t, &seriestest.Memory{}, nil))
		if out := runImport(t, run); out != "" || run.Writer.Counts().Skipped != 0 {
			t.Errorf("%s: %+v: %s", name, run.Writer.Counts(), out)
		}
	}
}
