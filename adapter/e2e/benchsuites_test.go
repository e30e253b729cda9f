package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// runBenchSuite runs one round of a suite next to Prometheus. Its output must match want, and not unwanted.
func runBenchSuite(t *testing.T, exitCode int, want, unwanted string, args ...string) {
	t.Helper()
	prometheus, err := findPrometheus()
	if err != nil {
		t.Fatal(err)
	}
	cmd := benchCommand(t, append(args, "--rounds=1", "--prometheus="+prometheus)...)
	if args[0] == "kubernetes" {
		cmd.Args = append(cmd.Args, "--victoria-metrics=")
	}
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != exitCode || !regexp.MustCompile("(?s)"+want).Match(out) || regexp.MustCompile(unwanted).Match(out) {
		t.Fatalf("want exit code %d and output with %s but without %s: %v\n%s", exitCode, want, unwanted, err, out)
	}
}

func TestBenchSuites(t *testing.T) {
	tier.In(t, tier.Release)
	t.Parallel()
	const ingestion, loads = `/ingest +CPU s +\d.*/ingest +peak MB +\d.*`, `/first +CPU ms +\d.*/refresh +CPU ms +\d.*`
	const plans = `All plans +herringbone: 0 of \d+ queries fall back, 0 of [1-9].*`
	for name, tt := range map[string]struct {
		args []string
		want string
	}{
		"dashboards": {[]string{"kubernetes", "dashboards", "--pods=20", "--duration=20m"}, loads + plans},
		"month":      {[]string{"kubernetes", "month", "--pods=2", "--duration=72h"}, loads + plans},
		"churn":      {[]string{"kubernetes", "churn", "--pods=100", "--duration=10m", "--range=10m"}, loads + plans},
		"histograms": {[]string{"histograms", "--series=40", "--duration=20m"}, ingestion + `p99-instant/cold +CPU ms +\d.*p99-hour/cold +CPU ms +\d.*` + loads},
		"restarts":   {[]string{"histograms", "--series=40", "--duration=1h", "--restarts"}, ingestion + loads},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runBenchSuite(t, 0, tt.want+`\n[1-9]\d* results were compared`, "empty result", tt.args...)
		})
	}
}

func TestBenchTopologies(t *testing.T) {
	tier.In(t, tier.Release)
	t.Parallel()
	const value, ratio = ` +[\d.]+ \(\S+\)`, ` +[\d.]+`
	const servers, cluster = value + value, value + ratio
	want := `dashboards/ingest +CPU s` + servers + cluster + ` +- +-` + cluster
	for _, row := range []string{"traffic-by-workload/first", "p99-all-services/first", "cluster-resources/refresh", "dashboards/viewers"} {
		want += `.*` + row + ` +CPU ms` + servers + cluster + cluster + cluster + `.*` + row + ` +wall ms`
	}
	runBenchSuite(t, 0, want+`.*\n[1-9]\d* results of clusters were compared`, "empty result", "kubernetes", "dashboards", "--topology=all",
		"--pods=10", "--duration=15m", "--unflushed=5m", "--viewers=3", "--delay=1ms", "--only=first|cluster-resources/refresh|viewers", "--versitygw="+storagetest.Binary(t))
}

func TestBenchContention(t *testing.T) {
	tier.In(t, tier.Release)
	t.Parallel()
	for _, shards := range []string{"--shards=0", "--shards=2"} {
		out, err := benchCommand(t, "kubernetes", "contention", "--pods=20", "--duration=20m", "--viewers=2", "--rounds=1", shards,
			"--versitygw="+storagetest.Binary(t)).CombinedOutput()
		if err != nil || !regexp.MustCompile(`median: \d`).Match(out) {
			t.Errorf("%s: %v\n%s", shards, err, out)
		}
	}
}

func TestBenchSuiteWithFiles(t *testing.T) {
	tier.In(t, tier.Release)
	t.Parallel()
	dir := t.TempDir()
	args := []string{"kubernetes", "dashboards", "--pods=2", "--duration=10m", "--store=" + dir}
	for name, text := range map[string]string{
		"panels.json": `{"panels": [{"targets": [{"expr": "up"}, {"expr": "up @ end()"}, {"expr": "missing"}]}]}`,
		"rules.yml":   `groups: [{name: g, rules: [{record: r, expr: up}]}]`,
	} {
		args = append(args, filepath.Join(dir, name))
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	runBenchSuite(t, 0, `building .*query 3 has an empty result.*panels-refresh.pprof.*1 of 3 range queries are never cached`, `/first`,
		append(args, "--only=panels/(refresh|plan)", "--profile="+dir)...)
	// The stored data is reused, and only the new server is loaded.
	runBenchSuite(t, 1, `building \S+/baseline\n.*rules/first: wrong result from baseline`, `building \S+/(herringbone|prometheus)\n|from herringbone`,
		append(args, "--only=rules/first", "--baseline="+configuredBinary(t, "receive_relabel_configs: [{source_labels: [job], regex: kubelet, action: drop}]"))...)
}
