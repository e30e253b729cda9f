package e2e

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"herringbone/internal/integrationtest"
	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/sql/duck"
)

// This file tests what the manual says about reading native histograms with other engines, and about keeping them for years.

const (
	histogramMacro      = "docs/querying/histogram-buckets.sql"
	histogramDescriptor = "docs/querying/histogram.desc"
)

// The shipped descriptor has the two messages of remote write 2.0 that __histogram__ needs, without the options of the Go generator.
func TestHistogramDescriptorReference(t *testing.T) {
	tier.In(t, tier.Short)
	t.Parallel()
	compressed, _ := (&writev2.Histogram{}).Descriptor()
	r, err := gzip.NewReader(bytes.NewReader(compressed))
	if err != nil {
		t.Fatal(err)
	}
	encoded, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	var all descriptorpb.FileDescriptorProto
	if err := proto.Unmarshal(encoded, &all); err != nil {
		t.Fatal(err)
	}
	file := &descriptorpb.FileDescriptorProto{Name: proto.String("histogram.proto"), Package: all.Package, Syntax: all.Syntax}
	for _, message := range all.MessageType {
		if name := message.GetName(); name == "Histogram" || name == "BucketSpan" {
			for _, field := range message.Field {
				field.Options = nil
			}
			file.MessageType = append(file.MessageType, message)
		}
	}
	want, err := proto.MarshalOptions{Deterministic: true}.Marshal(&descriptorpb.FileDescriptorSet{File: []*descriptorpb.FileDescriptorProto{file}})
	if err == nil && os.Getenv("UPDATE_DOCS") != "" {
		err = os.WriteFile("../../"+histogramDescriptor, want, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	if repositoryFile(t, histogramDescriptor) != string(want) {
		t.Errorf("%s is out of date: run make docs", histogramDescriptor)
	}
}

// randomBuckets returns spans, some of them empty, and the differences between their counts. It adds the counts to total.
func randomBuckets(rnd *rand.Rand, first int32, total *uint64) (spans []histogram.Span, deltas []int64) {
	var previous int64
	for i := range rnd.IntN(4) {
		span := histogram.Span{Offset: rnd.Int32N(3), Length: rnd.Uint32N(1 << rnd.IntN(6))}
		if i == 0 {
			span.Offset = first
		}
		for range span.Length {
			count := rnd.Int64N(1 << rnd.IntN(41))
			deltas, previous = append(deltas, count-previous), count
			*total += uint64(count)
		}
		spans = append(spans, span)
	}
	return spans, deltas
}

// randomHistogram returns an integer histogram with exponential or custom buckets.
func randomHistogram(rnd *rand.Rand) *histogram.Histogram {
	negativeZero := math.Copysign(0, -1)
	h := &histogram.Histogram{Sum: []float64{0, negativeZero, math.NaN(), rnd.NormFloat64()}[rnd.IntN(4)], CounterResetHint: histogram.CounterResetHint(rnd.IntN(4))}
	if rnd.IntN(3) == 0 {
		h.Schema = histogram.CustomBucketsSchema
		h.PositiveSpans, h.PositiveBuckets = randomBuckets(rnd, rnd.Int32N(2), &h.Count)
		buckets := 0
		for _, s := range h.PositiveSpans {
			buckets += int(s.Offset) + int(s.Length)
		}
		for i := range buckets - rnd.IntN(2) { // With one bound fewer, the last bucket is open-ended.
			h.CustomValues = append(h.CustomValues, float64(i-2)/4)
		}
		return h
	}
	h.Schema, h.ZeroCount = rnd.Int32N(10)-1, rnd.Uint64N(1<<rnd.IntN(20))
	h.ZeroThreshold, h.Count = []float64{0, negativeZero, 1e-128}[rnd.IntN(3)], h.ZeroCount
	h.NegativeSpans, h.NegativeBuckets = randomBuckets(rnd, rnd.Int32N(200)-100, &h.Count)
	h.PositiveSpans, h.PositiveBuckets = randomBuckets(rnd, rnd.Int32N(200)-100, &h.Count)
	return h
}

// histogramFiles is a node whose files have every kind of native histogram.
type histogramFiles struct {
	*handbook
	samples int // Histograms, without staleness markers.
}

// newHistogramFiles also writes these files to the handbook's directory: files.jsonl and buckets.parquet, with the manual's
// commands, and want.parquet, with what promql_buckets() returns for each stored histogram.
func newHistogramFiles(t *testing.T) histogramFiles {
	t.Helper()
	integrationtest.Needs(t, "curl")
	n := newNode(t, "{}")
	f := histogramFiles{handbook: &handbook{runningNode: n, cwd: filepath.Dir(n.dir)}}
	f.prepareDirectory(t)
	n.startReady()
	histograms := []*histogram.Histogram{
		{}, // Empty.
		{Schema: -4, Count: 3, PositiveSpans: []histogram.Span{{Offset: 64, Length: 2}}, PositiveBuckets: []int64{1, 1}},             // Infinite observations.
		{ZeroThreshold: 0.75, ZeroCount: 1, Count: 3, NegativeSpans: []histogram.Span{{Length: 1}}, NegativeBuckets: []int64{2}},     // The zero bucket overlaps another.
		{Schema: histogram.CustomBucketsSchema, Count: 1, PositiveSpans: []histogram.Span{{Length: 1}}, PositiveBuckets: []int64{1}}, // No bounds.
	}
	rnd := seed.Rand(t)
	for range tier.Size(60, 60, 400) {
		histograms = append(histograms, randomHistogram(rnd))
	}
	// Each job has a single histogram, so that a query at any later time returns it. The label "count" must not be confused with the macro's column.
	at := time.Now().Add(-2 * time.Minute).Truncate(time.Second)
	var list []sent
	add := func(job string, points ...point) {
		list = append(list, sent{labels: labels.FromStrings("__name__", "rpc_duration_seconds", "job", job, "count", "7"), points: points})
	}
	for i, h := range histograms {
		add(fmt.Sprint("integer", i), point{t: at.UnixMilli(), h: h})
		add(fmt.Sprint("float", i), point{t: at.UnixMilli(), fh: h.ToFloat(nil).Mul(0.25)})
	}
	f.samples = len(list)
	add("stale", point{t: at.UnixMilli(), h: &histogram.Histogram{Sum: math.Float64frombits(value.StaleNaN)}})
	add("number", floatPoint(at.UnixMilli(), 1))
	n.mustSend(protocolTwo, list)
	n.flush()
	f.runShell(t, codeBlock{text: documentedBlock(t, "parquet-files.md", "> files.jsonl")})
	want, err := n.sql(fmt.Sprintf("SELECT labels['job'] AS job, lower, upper, count FROM promql_buckets('rpc_duration_seconds', '%[1]s', '%[1]s', '1m')",
		at.UTC().Format(time.DateTime)), "format", "parquet")
	if err == nil {
		err = os.WriteFile(filepath.Join(f.cwd, "want.parquet"), want, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}

	// For increase(), a counter that grows by 60 observations in each of two buckets per hour. It is not in files.jsonl.
	counter := sent{labels: labels.FromStrings("__name__", "rpc_duration_seconds", "job", "counter")}
	for i := range int64(180) {
		h := &histogram.Histogram{Count: uint64(2 * (i + 10)), PositiveSpans: []histogram.Span{{Length: 2}}, PositiveBuckets: []int64{i + 10, 0}}
		counter.points = append(counter.points, point{t: at.Add(time.Duration(i-175) * time.Minute).UnixMilli(), h: h})
	}
	n.mustSend(protocolTwo, []sent{counter})
	f.runShell(t, codeBlock{text: documentedBlock(t, "parquet-files.md", "buckets.parquet")})
	return f
}

// duckDBCheck returns statements that run the manual's example, and then list the differences from the node's buckets.
// The last statement returns one row with the number of differences, the number of buckets, and the last hour's increase.
func (f histogramFiles) duckDBCheck(t *testing.T) string {
	t.Helper()
	example := strings.NewReplacer(
		".read histogram-buckets.sql\n", repositoryFile(t, histogramMacro), "'data/", "'"+f.dir+"/", "'files.jsonl'", "'"+f.cwd+"/files.jsonl'",
		"SELECT time, job", "CREATE TEMP TABLE got AS SELECT time, job",
	).Replace(documentedBlock(t, "parquet-files.md", "histogram_buckets("))
	// DuckDB computes the bounds with pow, and Prometheus has a table, so their last digits can differ.
	return example + fmt.Sprintf(`CREATE TEMP MACRO same(a, b) AS a = b OR abs(a / b - 1) < 1e-14;
WITH numbered_got AS (SELECT *, row_number() OVER (PARTITION BY job ORDER BY lower, upper) AS n FROM got),
  numbered_want AS (SELECT *, row_number() OVER (PARTITION BY job ORDER BY lower, upper) AS n FROM '%[1]s/want.parquet')
SELECT count(*) FILTER ((same(g.lower, w.lower) AND same(g.upper, w.upper) AND g.count = w.count) IS NOT TRUE) || ' differences, '
  || if(count(*) > 500, 'many', 'few') || ' buckets, '
  || (SELECT string_agg(lower || '..' || upper || ': ' || round(count), ', ' ORDER BY lower) FROM '%[1]s/buckets.parquet'
      WHERE labels['job'] = 'counter' AND time = (SELECT max(time) FROM '%[1]s/buckets.parquet'))
FROM numbered_got g FULL JOIN numbered_want w USING (job, n);
`, f.cwd)
}

const duckDBCheckResult = "0 differences, many buckets, 0.5..1.0: 60.0, 1.0..2.0: 60.0"

func TestHistogramBucketsInDuckDB(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	f := newHistogramFiles(t)
	db, err := duck.Open(duck.Options{Threads: 2, Unlocked: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	statements := strings.Split(strings.TrimSuffix(f.duckDBCheck(t), ";\n"), ";\n")
	for _, statement := range statements[:len(statements)-1] {
		if err := db.Exec(t.Context(), statement); err != nil {
			t.Fatalf("%v\n%s", err, statement)
		}
	}
	r, err := db.Query(t.Context(), statements[len(statements)-1], duck.Params{})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if !r.Next() {
		t.Fatalf("no result: %v", r.Err())
	}
	if got := r.Batch().Column(0).ValueStr(0); got != duckDBCheckResult {
		t.Errorf("got %q, want %q", got, duckDBCheckResult)
	}
}

// TestInteropHistograms runs the manual's examples with Spark, and with a DuckDB that has its default settings.
func TestInteropHistograms(t *testing.T) {
	tier.In(t, tier.Interop)
	python, f := interopPython(t), newHistogramFiles(t)
	for name, text := range map[string]string{
		"histogram.desc": repositoryFile(t, histogramDescriptor),
		"example.py":     documentedBlock(t, "parquet-files.md", "from_protobuf"),
		"check.sql":      f.duckDBCheck(t),
	} {
		if err := os.WriteFile(filepath.Join(f.cwd, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	arguments := strings.Fields(documentedBlock(t, "parquet-files.md", "pyspark --packages"))[1:]
	cmd := exec.CommandContext(t.Context(), python, "testdata/interop/histograms.py", f.cwd)
	cmd.Env = append(os.Environ(), "TZ=UTC", "SPARK_LOCAL_IP=127.0.0.1", "AWS_EC2_METADATA_DISABLED=true", "PYSPARK_PYTHON="+python,
		"PYSPARK_SUBMIT_ARGS="+strings.Join(arguments, " ")+" pyspark-shell")
	out, err := cmd.CombinedOutput()
	for _, want := range []string{
		"DuckDB: " + duckDBCheckResult,
		fmt.Sprintf("Spark: %d histograms, 0 differ", f.samples),
		"Spark: the last hour is [(0.5, 1.0, 60), (1.0, 2.0, 60)]",
	} {
		if err != nil || !slices.Contains(strings.Split(string(out), "\n"), want) {
			t.Fatalf("the output lacks %q: %v\n%s", want, err, out)
		}
	}
}

// podLatencies returns a pod's histogram at intervals of 15 seconds. The pod restarts once, and then has a lower resolution.
func podLatencies(rnd *rand.Rand, pod string, end time.Time, scrapes int) sent {
	s := sent{labels: labels.FromStrings("__name__", "rpc_duration_seconds", "job", "shop", "pod", pod)}
	counts, restart := make([]int64, 16), scrapes/4+rnd.IntN(scrapes/2)
	for i := range scrapes {
		if i == restart {
			clear(counts)
		}
		for b := range counts {
			counts[b] += 20 + rnd.Int64N(10)
		}
		h := histogramOf(counts, float64(counts[0]))
		if i >= restart {
			h = h.Copy()
			if err := h.ReduceResolution(1); err != nil {
				panic(err)
			}
		}
		s.points = append(s.points, point{t: end.Add(time.Duration(i+1-scrapes) * 15 * time.Second).UnixMilli(), h: h})
	}
	return s
}

// TestHistogramRecipe backfills the rule of cardinality.md, and compares its panels with queries of the original.
func TestHistogramRecipe(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newNode(t, "{}")
	h := &handbook{runningNode: n, cwd: filepath.Dir(n.dir)}
	h.prepareDirectory(t)
	n.startReady()
	const span = 12 * time.Hour
	rnd, end := seed.Rand(t), daysAgo(t, 2).Add(span)
	scrapes := int(span / (15 * time.Second))
	n.mustSend(protocolTwo, []sent{podLatencies(rnd, "a", end, scrapes), podLatencies(rnd, "b", end.Add(-7*time.Second), scrapes)})
	h.runShell(t, codeBlock{text: documentedBlock(t, "cardinality.md", "latency.rules.yml")})
	h.runShell(t, codeBlock{text: fmt.Sprintf("herringbone rules backfill latency.rules.yml --start=%s --end=%s",
		end.Add(-span).UTC().Format(time.RFC3339), end.UTC().Format(time.RFC3339))})

	page := repositoryFile(t, "docs/operating/cardinality.md")
	for panel, original := range map[string]string{
		"Percentile":          "histogram_quantile(0.99, sum by (job) (rate(rpc_duration_seconds[11h])))",
		"Requests in 30 days": "histogram_count(sum by (job) (increase(rpc_duration_seconds[11h])))",
	} {
		row := regexp.MustCompile(`\| ` + panel + "[^|]*\\| `(.*)` \\|").FindStringSubmatch(page)
		if row == nil {
			t.Fatalf("the page has no panel %q", panel)
		}
		recorded := strings.NewReplacer("$__interval", "11h", "30d", "11h").Replace(row[1])
		data, err := n.call("query", url.Values{"query": {"scalar((" + recorded + ") / " + original + ")"}, "time": {seconds(end.Add(-10 * time.Minute))}})
		if err != nil {
			t.Fatal(err)
		}
		text := regexp.MustCompile(`"([^"]*)"\]`).FindSubmatch(data)
		if text == nil {
			t.Fatalf("%s: no scalar in %s", panel, data)
		}
		ratio, err := strconv.ParseFloat(string(text[1]), 64)
		t.Logf("%s: the ratio to the original is %v", panel, ratio)
		if isClose := math.Abs(ratio-1) < 0.001; err != nil || !isClose {
			t.Errorf("%s: want a ratio within 0.1%% of 1: %v", panel, err)
		}
	}
}
