package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"herringbone/internal/tier"
)

func TestBenchKubernetes(t *testing.T) {
	tier.In(t, tier.Release)
	t.Parallel()
	// The month has ended, so compaction must merge its days.
	history := []string{"--pods=20", "--duration=48h", "--rounds=1", "--settle=0s", "--end=2025-01-08T12:00:00Z"}
	steady := []string{"steady", "--pods=20", "--duration=5m"}
	for name, tt := range map[string]struct {
		args     []string
		baseline string // If set, a second node runs with this configuration.
		exitCode int
		want     []string // Patterns in the output.
	}{
		"history": {args: history, want: []string{
			`herringbone: stored all 96000 samples`, `wrote each sample +(0\.|[1-9])`, `(?s)(\(CPU ms\) +[\d.]+ .*){9}`,
		}},
		"steady state": {args: steady, want: []string{
			`herringbone: stored all 40000 samples`, `compaction \(s\) +[\d.]+ `, `Flushes, including the final one +1 `, `as flushed +[1-9]`, `crash \(s\) +[\d.]+ `,
		}},
		"real time": {args: []string{"realtime", "--pods=2", "--duration=5s", "--interval=1s"}, want: []string{`Dashboard loads +1 `, `crash \(s\) +[\d.]+ `}},
		"wrong results": {args: history, baseline: "query: {lookback_delta: 1ms}", exitCode: 1, want: []string{
			`wrong result from baseline: container_memory_working_set_bytes.*: empty result`, `baseline: stored all 96000 samples`,
		}},
		"lost samples": {args: steady, baseline: "receive_relabel_configs: [{source_labels: [__name__], regex: up, action: drop}]", exitCode: 1, want: []string{
			`wrong result from baseline: .*1 of 100 series missing`, `baseline: found 39600 samples, expected 40000`,
		}},
		"rejected samples": {args: steady, baseline: "limits: {labels_per_series: 11}", exitCode: 1, want: []string{`write to baseline: 400`}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cmd := benchCommand(t, append([]string{"kubernetes"}, tt.args...)...)
			if tt.args[0] != "realtime" {
				cmd.Args = append(cmd.Args, "--victoria-metrics=")
			}
			if tt.baseline != "" {
				cmd.Args = append(cmd.Args, "--baseline="+configuredBinary(t, tt.baseline))
			}
			out, err := cmd.CombinedOutput()
			if cmd.ProcessState.ExitCode() != tt.exitCode || regexp.MustCompile(`(from|in|to) herringbone:`).Match(out) {
				t.Fatalf("want exit code %d, and errors only from the baseline: %v\n%s", tt.exitCode, err, out)
			}
			for _, pattern := range tt.want {
				if !regexp.MustCompile(pattern).Match(out) {
					t.Errorf("the output does not match %s:\n%s", pattern, out)
				}
			}
		})
	}
}

// configuredBinary returns a script that runs the node with an additional line in its configuration.
func configuredBinary(t *testing.T, line string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "herringbone")
	script := fmt.Sprintf(`#!/bin/sh
case $1 in
--config.file=*) file=${1#*=}; shift ;;
--*) file=$0.yml ;;
*) exec %[1]q "$@" ;;
esac
echo %[2]q >> "$file"
exec %[1]q --config.file="$file" "$@"
`, adapterBinary, line)
	if err := os.WriteFile(path, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	return path
}
