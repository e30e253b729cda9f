package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"herringbone/bench/workload"
	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// bucketBenchResult is what herringbone bench kubernetes bucket writes with --json.
type bucketBenchResult struct {
	Files          int
	FilesWithPod   int `json:"files_with_deleted_pod"`
	FilesRewritten int `json:"files_rewritten"`
	Loads          map[string]struct {
		workload.Traffic
		TimedOut bool `json:"timed_out"`
	}
}

// runBucketBench returns the result and the output of the benchmark. Its high latency keeps requests that are sent together
// overlapping, even on a busy machine.
func runBucketBench(t *testing.T, versitygw string, args ...string) (result bucketBenchResult, out []byte) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "result.json")
	args = append([]string{"kubernetes", "bucket", "--latency=250ms", "--versitygw=" + versitygw, "--json=" + file}, args...)
	out, err := benchCommand(t, args...).CombinedOutput()
	t.Logf("%v:\n%s", args, out)
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(text, &[]*bucketBenchResult{&result})
	}
	if err != nil {
		t.Fatal(err)
	}
	return result, out
}

// TestBenchBucket counts the object store requests of the real binary at two lengths of history. The benchmark itself
// checks the results of all queries.
func TestBenchBucket(t *testing.T) {
	tier.In(t, tier.Release)
	t.Parallel()
	const partitions, lastDay = 6, "One pod's dashboard, last day, cold"
	versitygw, files := storagetest.Binary(t), fmt.Sprint("--partitions=", partitions)
	// Each measurement restarts the node, so the short history takes only those that are checked below.
	short, _ := runBucketBench(t, versitygw, files, "--days=4", "--only=last day", "--only=60 days", "--only=warm", "--only=Compaction")
	long, out := runBucketBench(t, versitygw, files, "--days=8")
	if !regexp.MustCompile(`(?s)\nMeasurement +herringbone +target(\n[^\n]+ [\d.]+ +[\d.]+( \(missed\))?){9}\n$`).Match(out) {
		t.Error("the table of targets is incomplete")
	}

	traffic := func(r bucketBenchResult, name string) workload.Traffic {
		load, measured := r.Loads[name]
		if !measured || load.TimedOut {
			t.Fatalf("%s: not measured, or timed out", name)
		}
		return load.Traffic
	}
	atMost := func(what string, got, limit int) {
		t.Helper()
		if got <= 0 || got > limit {
			t.Errorf("%s: got %d, want 1 to %d", what, got, limit)
		}
	}
	// Concurrent panels share requests, so their number depends on scheduling. The files and bytes that they read do not.
	atMost("files for the last day", traffic(long, lastDay).Files, traffic(short, lastDay).Files)
	atMost("bytes for the last day", int(traffic(long, lastDay).Bytes), int(traffic(short, lastDay).Bytes)*5/4)
	// So does the number of round trips. TestReadingALongHistory in package storage checks with a barrier that all files are
	// requested at once. This only shows that the binary is wired to do so.
	for _, name := range []string{"One pod's histogram, 60 days, cold", "Metric names, 60 days, cold"} {
		if load := traffic(long, name); load.RoundTrips >= load.Requests {
			t.Errorf("%s: none of %d requests overlapped", name, load.Requests)
		}
	}
	for _, r := range []bucketBenchResult{short, long} {
		atMost("requests for metric names", traffic(r, "Metric names, 60 days, cold").Requests, 3*r.Files)
		atMost("bytes for one series in SQL", int(traffic(r, "One series in SQL, 60 days, cold").Bytes), 2*int(traffic(r, "One series in PromQL, 60 days, cold").Bytes))
		atMost("files rewritten to delete a pod", r.FilesRewritten, r.FilesWithPod)
		// Whichever file of a partition is searched first supplies its names, so a second lookup may need another file's postings.
		warm := traffic(r, "Metric and label names, all days, warm")
		if warm.Repeated != 0 || warm.Requests > partitions {
			t.Errorf("a second lookup made %d requests, of which the first lookup had made %d", warm.Requests, warm.Repeated)
		}
	}
}
