package e2e

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"herringbone/internal/tier"
)

func (s *server) mustDo(method, path, contentType, body string) string {
	s.t.Helper()
	text, err := s.do(method, path, contentType, []byte(body))
	if err != nil {
		s.t.Fatalf("%s %s: %v", method, path, err)
	}
	return string(text)
}

func (s *server) importText(text string) {
	s.t.Helper()
	s.mustDo(http.MethodPost, "/api/v1/import/prometheus", "", text)
}

func (s *server) exportedLines() []string {
	s.t.Helper()
	text := s.mustDo(http.MethodGet, "/api/v1/export?"+url.Values{"match[]": {`{__name__!=""}`}}.Encode(), "", "")
	return slices.Sorted(strings.Lines(text))
}

// TestRestoreOfAPart: series that were deleted by mistake come back into the running node, whatever query
// limits the backup has, and nothing else changes.
func TestRestoreOfAPart(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n, location := newNode(t, ""), t.TempDir()
	n.startReady()
	n.importText("lost{i=\"1\"} 1 1700000000000\nlost{i=\"2\"} 2 1700000000000\nlost{i=\"1\"} 3 1700100000000\nkept 4 1700000000000\n")
	want := n.exportedLines()
	runCommand(t, true, "tenant", "set", "default", "limits.series_per_query=1", "--url="+n.url(""))
	runCommand(t, true, "backup", "--url="+n.url(""), "--to="+location)
	runCommand(t, true, "tenant", "set", "default", "limits=null", "--url="+n.url(""))
	n.mustDo(http.MethodPost, "/api/v1/admin/tsdb/delete_series?match[]=lost", "", "")
	n.importText("kept 5 1700000000000\n")
	want[0] = strings.Replace(want[0], "[4]", "[5]", 1)
	if left := n.exportedLines(); !slices.Equal(left, want[:1]) {
		t.Fatalf("after the delete there are %q", left)
	}
	for _, typo := range []string{"--match=lots", "--tenant=other"} {
		if out := runCommand(t, false, "restore", "--from="+location, "--url="+n.url(""), typo); !strings.Contains(out, "no matching samples") {
			t.Errorf("%s: %s", typo, out)
		}
	}
	runCommand(t, true, "restore", "--from="+location, "--url="+n.url(""), "--match=lost")
	await(t, "the restored samples", time.Minute, func() error { // The limit is lifted asynchronously.
		text, err := n.get("/api/v1/export?" + url.Values{"match[]": {`{__name__!=""}`}}.Encode())
		if got := slices.Sorted(strings.Lines(string(text))); err == nil && !slices.Equal(got, want) {
			t.Fatalf("got %q\nwant %q", got, want)
		}
		return err
	})
}

// TestPartialRestoreKeepsEveryKindOfSample uses a fixture with histograms and exemplars.
func TestPartialRestoreKeepsEveryKindOfSample(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	from, to, location := newNode(t, ""), newNode(t, ""), t.TempDir()
	unpack(t, "06c4f5f.tar.gz", from.dir)
	from.startReady()
	to.startReady()
	runCommand(t, true, "backup", "--url="+from.url(""), "--to="+location)
	if out := runCommand(t, true, "restore", "--from="+location, "--url="+to.url(""), "--tenant=default"); strings.Contains(out, " 0 exemplars") {
		t.Errorf("no exemplars were restored: %s", out)
	}
	want, got := sortedJSON(t, from.released()), sortedJSON(t, to.released())
	for _, kind := range []string{"samples", "exemplars"} {
		if fmt.Sprint(got[kind]) != fmt.Sprint(want[kind]) {
			t.Errorf("the %s differ:\n%.2000v\nwant:\n%.2000v", kind, fmt.Sprint(got[kind]), fmt.Sprint(want[kind]))
		}
	}
}

func TestPartialRestoreOfDownsampledSeries(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n, location := newNode(t, "downsampling: [{resolution: 1h, after: 10d, keep_samples: false}]\nretention: {delay: 0s}\ncompaction: {settle: 0s, level0_age: 0s, late_age: 0s}\n"), t.TempDir()
	n.startReady()
	now := time.Now()
	n.importText(fmt.Sprintf("m 1 %d\nm 2 %d\n", now.Add(-100*24*time.Hour).UnixMilli(), now.UnixMilli()))
	n.flush()
	n.mustDo(http.MethodPost, "/-/compact", "", "")
	runCommand(t, true, "backup", "--url="+n.url(""), "--to="+location)
	n.mustDo(http.MethodPost, "/api/v1/admin/tsdb/delete_series?match[]=m", "", "")
	out := standardErrorOf(t, "restore", "--from="+location, "--url="+n.url(""), "--match=m")
	if lines := n.exportedLines(); len(lines) != 1 || !strings.Contains(lines[0], "[2]") || !strings.Contains(out, "only downsampled data") {
		t.Errorf("restored %q, output: %s", lines, out)
	}
}

// standardErrorOf runs a command that must fail.
func standardErrorOf(t *testing.T, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), adapterBinary, args...)
	cmd.Stderr = &stderr
	if out, err := cmd.Output(); err == nil {
		t.Fatalf("%v succeeded: %s", args, out)
	}
	return stderr.String()
}

// A partial restore copies samples from one tenant to another only if both are specified.
func TestPartialRestoreStaysInItsTenant(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n, location := newNode(t, "tenants: {mode: token}\n"), t.TempDir()
	n.startReady()
	save := func(text string) string {
		file := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	token := func(args ...string) string {
		out, err := exec.CommandContext(t.Context(), adapterBinary, append([]string{"token"}, args...)...).Output()
		if err != nil {
			t.Fatalf("token %v: %v", args, err)
		}
		return "--bearer-token-file=" + save(string(out))
	}
	address, operator := "--url="+n.url(""), token("first", "--data.dir="+n.dir)
	await(t, "the operator token", time.Minute, func() error {
		return exec.CommandContext(t.Context(), adapterBinary, "tenant", "list", address, operator).Run()
	})
	for _, tenant := range []string{"a", "b"} {
		runCommand(t, true, "tenant", "create", tenant, address, operator)
	}
	for _, tenant := range []string{"default", "a"} {
		runCommand(t, true, "import", "openmetrics", save("of_"+tenant+" 1 1700000000000\n"), address, operator, "-HX-Scope-OrgID: "+tenant)
	}
	runCommand(t, true, "backup", "--to="+location, address, operator)
	ofB := token("create", "writer", "--tenant=b", "--right=write", address, operator)
	restore := []string{"restore", "--from=" + location, `--match={__name__=~"of_.*"}`, address}

	runCommand(t, true, append(restore, operator)...)
	runCommand(t, true, append(restore, operator, "--tenant=a")...)
	if out := runCommand(t, true, append(restore, ofB, "--tenant=a")...); !strings.Contains(out, "written to another tenant") {
		t.Errorf("the change of tenant is not reported: %s", out)
	}
	for _, toB := range [][]string{{ofB}, {operator, "-HX-Scope-OrgID: b"}} {
		if out := runCommand(t, false, append(restore, toB...)...); !strings.Contains(out, "Set --tenant") {
			t.Errorf("%v: %s", toB, out)
		}
	}
	for tenant, want := range map[string]string{"default": "of_default", "a": "of_a", "b": "of_a"} {
		out := runCommand(t, true, "export", "jsonl", address, operator, "-HX-Scope-OrgID: "+tenant)
		if !strings.Contains(out, want) || strings.Count(out, "of_") != 1 {
			t.Errorf("tenant %s should have only %s: %s", tenant, want, out)
		}
	}
}

func TestPartialRestoreIsNotRelabelledAgain(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n, location := newNode(t, "receive_relabel_configs: [{source_labels: [i], target_label: i, replacement: eu-$1}]\n"), t.TempDir()
	n.startReady()
	n.importText("m{i=\"a\"} 1 1700000000000\n")
	want := n.exportedLines()
	runCommand(t, true, "backup", "--url="+n.url(""), "--to="+location)
	n.mustDo(http.MethodPost, "/api/v1/admin/tsdb/delete_series?match[]=m", "", "")
	restore := []string{"restore", "--from=" + location, "--url=" + n.url(""), "--to=" + t.TempDir()}
	if out := runCommand(t, false, restore...); !strings.Contains(out, "--url requires --match") {
		t.Errorf("without a selection: %s", out)
	}
	runCommand(t, true, append(restore, "--match=m")...)
	if got := n.exportedLines(); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
