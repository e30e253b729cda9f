package e2e

import (
	"encoding/json"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"herringbone/internal/tier"
)

// The program's answers are right, and its figures are there.
func TestBenchCardinality(t *testing.T) {
	tier.In(t, tier.Release)
	t.Parallel()
	results := filepath.Join(t.TempDir(), "results.json")
	out, err := benchCommand(t, "cardinality", "--series=5000", "--scrapes=4", "--churn=0.1", "--rounds=1",
		"--prometheus=none-of-that-name", "--victoria-metrics=none-of-that-name", "--json="+results).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	text, err := os.ReadFile(results)
	if err != nil {
		t.Fatal(err)
	}
	var got []struct {
		Peak      float64 `json:"peak_bytes"`
		Ready     float64 `json:"restart_seconds"`
		Questions []struct{ Question, Answer, Error string }
		Scrape    struct{ Samples int64 } `json:"first_scrape"`
		Scrapes   struct{ Samples int64 } `json:"later_scrapes"`
	}
	if err := json.Unmarshal(text, &got); err != nil || len(got) != 1 {
		t.Fatalf("%d results, %v", len(got), err)
	}
	r := got[0]
	if r.Scrape.Samples != 5000 || r.Scrapes.Samples != 15000 || r.Peak < 1<<20 || r.Ready <= 0 || math.IsNaN(r.Ready) {
		t.Errorf("%+v", r)
	}
	// With churn, 5,000 series had a sample in the last scrape, and those that they
	// replaced are still within the look-back.
	want := map[string]string{"count of all": "6500", "count by name": "200 elements, sum 6500", "values of id": "1000 elements", "100,000 series": "6500 elements"}
	for _, q := range r.Questions {
		if q.Error != "" || want[q.Question] != "" && q.Answer != want[q.Question] {
			t.Errorf("%s: %s%s, want %s", q.Question, q.Answer, q.Error, want[q.Question])
		}
	}
	if !strings.Contains(string(out), "prometheus: skipped") || !strings.Contains(string(out), "first scrape/s") {
		t.Errorf("output: %s", out)
	}
	out, err = benchCommand(t, "cardinality", "--series=5000", "--flushed=3", "--rounds=1", "--no-restart",
		"--prometheus=none-of-that-name", "--victoria-metrics=none-of-that-name").CombinedOutput()
	if all := regexp.MustCompile(`count of all +herringbone +\d+ +\d+ +5000\b`); err != nil || !all.Match(out) {
		t.Errorf("half of the series in files: %v: %s", err, out)
	}
	if out, err := benchCommand(t, "cardinality", "--churn=2").CombinedOutput(); err == nil || !strings.Contains(string(out), "--churn is 2") {
		t.Errorf("%v: %s", err, out)
	}
}
