package workload

import (
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func writeRecording(t *testing.T, lines ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "recording.jsonl")
	if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func recordedLine(name, job, values string) string {
	return `{"metric":{"__name__":"` + name + `","job":"` + job + `"},"values":[` + values + `],"timestamps":[0,15000,30004,44997,60000]}`
}

// Hosts keep the character of the recorded series without repeating each other.
func TestFleetFromRecording(t *testing.T) {
	r, err := ReadRecording(writeRecording(t,
		recordedLine("node_load1", "host", "1.25,7.5,3.01,2,4.75"),
		recordedLine("bytes_total", "host", "409600,819200,819200,1638400,2052096"),
		recordedLine("flag", "host", "1,1,1,1,1"),
		recordedLine("not_a_number", "host", `"NaN",1,1,1,1`),
		recordedLine("other", "prometheus", "1,2,3,4,5"),
	))
	if err != nil {
		t.Fatal(err)
	}
	if r.Series != 5 || r.Samples != 25 || r.SeriesPerHost() != 3 || r.Interval != 15*time.Second {
		t.Fatalf("%v, %d series per host, interval %v", r, r.SeriesPerHost(), r.Interval)
	}
	l := Load{Series: 6, Duration: time.Hour, Step: r.Interval, Seed: 1, Recording: r}
	var all [][]float64
	for _, m := range fleet(l, 0, 1) {
		var values []float64
		for range l.Steps() {
			values = append(values, m.signal.Next())
		}
		if all = append(all, values); !slices.Contains(m.jitter, 4) {
			t.Errorf("%v has none of the recorded jitter", m.labels)
		}
	}
	for host := range 2 {
		gauge, counter, flag := all[3*host], all[3*host+1], all[3*host+2]
		if slices.ContainsFunc(gauge, func(v float64) bool { return math.Round(v*100)/100 != v }) {
			t.Errorf("host %d: the gauge has more than two decimals: %v", host, gauge)
		}
		if !slices.IsSorted(counter) || slices.ContainsFunc(counter, func(v float64) bool { return math.Mod(v, 4096) != 0 }) {
			t.Errorf("host %d: the counter does not grow in pages: %v", host, counter)
		}
		if slices.Min(flag) != 1 || slices.Max(flag) != 1 {
			t.Errorf("host %d: the flag is not 1: %v", host, flag)
		}
	}
	if slices.Equal(all[0], all[3]) || slices.Equal(all[1], all[4]) {
		t.Error("both hosts have the same values")
	}
}

func TestFailedScrapesAreSkipped(t *testing.T) {
	r, err := ReadRecording(writeRecording(t,
		recordedLine("node_load1", "host", "1,2,null,4,5"), recordedLine("bytes_total", "host", "1,2,null,4,5"), recordedLine("up", "host", "1,1,0,1,1")))
	if err != nil {
		t.Fatal(err)
	}
	if r.SeriesPerHost() != 3 || r.Interval != 15*time.Second || !slices.Equal(r.jitter, []int64{0, 0, -3, 0}) {
		t.Errorf("%d series per host, interval %v, jitter %v", r.SeriesPerHost(), r.Interval, r.jitter)
	}
}

func TestRecordingNeedsNodeExporter(t *testing.T) {
	if _, err := ReadRecording(writeRecording(t, recordedLine("up", "host", "1,1,1,1,1"))); err == nil || !strings.Contains(err.Error(), "node exporter") {
		t.Errorf("error %v", err)
	}
}
