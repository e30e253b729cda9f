package main

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestErrorsGoToStandardError(t *testing.T) {
	t.Parallel()
	p := startNode(t, t.TempDir(), "--self-monitoring=false")
	defer p.stop(t)
	dir := t.TempDir()
	bad, missing, url := filepath.Join(dir, "bad"), filepath.Join(dir, "missing"), "--url="+p.url
	writeFile(t, bad, `{"metric":1}`+"\n")
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"import", "jsonl", bad, url}, "line 1"},
		{[]string{"import", "jsonl", missing, url}, "no such file"},
		{[]string{"import", "csv", missing, "--dry-run"}, "no such file"},
		{[]string{"import", "parquet", missing, "--dry-run"}, "no such file"},
		{[]string{"check-rules", bad}, "FAILED"},
	} {
		var stdout, stderr strings.Builder
		cmd := adapterCommand(c.args...)
		cmd.Stdout, cmd.Stderr = &stdout, &stderr
		if err := cmd.Run(); err == nil || !strings.Contains(stderr.String(), c.want) || strings.Contains(stdout.String(), c.want) {
			t.Errorf("%v: %v, standard output %q, standard error %q, want %q only there", c.args, err, &stdout, &stderr, c.want)
		}
	}
}
