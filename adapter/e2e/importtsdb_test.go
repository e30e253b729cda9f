package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/tsdb/tsdbutil"

	"herringbone/internal/tier"
)

// Everything that a running Prometheus server with out-of-order ingestion returns is there after an import.
func TestImportOutOfOrderPrometheus(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	const start, minute, hour = int64(1_700_006_400_000), int64(60_000), int64(3_600_000) // start is a block boundary.
	source, config := newPrometheus(t, "source", "storage: {tsdb: {out_of_order_time_window: 2d}}\n",
		"--web.enable-remote-write-receiver", "--storage.tsdb.block-reload-interval=1s", "--storage.tsdb.retention.time=100y")
	dir := filepath.Join(filepath.Dir(config), "data")
	source.startReady()
	write := func(name string, from, to int64) {
		t.Helper()
		floats, histograms := sent{labels: labels.FromStrings("__name__", name)}, sent{labels: labels.FromStrings("__name__", name+"_seconds")}
		for at := from; at < to; at += minute {
			floats.points = append(floats.points, floatPoint(at, float64(at-start)))
			histograms.points = append(histograms.points, point{t: at, h: tsdbutil.GenerateTestHistogram(at / minute % 10_000)})
		}
		source.mustSend(protocolOne, []sent{floats, histograms})
	}
	write("steady", start, start+5*hour/2)
	write("steady", start+2*hour+1, start+2*hour+2) // Its out-of-order block will end after the head does.
	write("steady", start+5*hour/2, start+3*hour+2*minute)
	await(t, "an in-order and an out-of-order block", time.Minute, func() error {
		if n, err := source.metricValue("prometheus_tsdb_blocks_loaded"); err != nil || n < 2 {
			return fmt.Errorf("%v blocks: %w", n, err)
		}
		return nil
	})
	write("steady", start+3*hour+2*minute, start+3*hour+20*minute)
	write("late", start-hour, start+hour) // Only in the out-of-order head.
	want, err := source.readSamples(0, start+24*hour, everything)
	if err != nil || len(want) != 4 {
		t.Fatalf("%d series: %v", len(want), err)
	}
	// A node drops the records of another's rule evaluations, which an export contains.
	source.mustSend(protocolOne, []sent{{labels: labels.FromStrings("__name__", "RULE_RESULT"), points: []point{floatPoint(start+3*hour+19*minute, 1)}}})

	n := newNode(t, "")
	n.startReady()
	runCommand(t, true, "import", "tsdb", dir, "--compare", "--url="+n.url(""))
	got, err := n.readSamples(0, start+24*hour, everything)
	if err == nil {
		err = compare(got.canonical(), want.canonical())
	}
	if err != nil {
		t.Error(err)
	}
}

// --compare is not affected by another source that has been downsampled, and lists its own downsampled periods.
func TestCompareNextToDownsampledData(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	source := newNode(t, "")
	n := newNode(t, "compaction: {settle: 0s, interval: 24h}\ndownsampling: [{resolution: 1h, after: 30d, keep_samples: false}]\n")
	source.startReady()
	n.startReady()
	start := time.Date(2024, 3, 4, 0, 0, 1, 0, time.UTC)
	blocksOf := func(instance string) string {
		var list []sent
		for i := range 100 { // The selector in the node's error is then longer than most error messages.
			s := sent{labels: labels.FromStrings("__name__", fmt.Sprintf("m%060d", i), "instance", instance)}
			for at := start; at.Before(start.Add(48 * time.Hour)); at = at.Add(10 * time.Minute) {
				s.points = append(s.points, floatPoint(at.UnixMilli(), 1))
			}
			list = append(list, s)
		}
		source.mustSend(protocolOne, list)
		dir := t.TempDir()
		runCommand(t, true, "export", "tsdb", dir, "--block=24h", fmt.Sprintf("--match={instance=%q}", instance), "--url="+source.url(""))
		return dir
	}
	compare := func(verified bool, args ...string) string {
		t.Helper()
		return runCommand(t, verified, append([]string{"import", "tsdb", "--compare", "--yes", "--url=" + n.url("")}, args...)...)
	}
	first, second := blocksOf("a-1"), blocksOf("a.1")
	compare(true, first, "--label=cluster=eu")
	n.flush()
	n.mustDo(http.MethodPost, "/-/compact", "", "")
	n.mustDo(http.MethodPost, "/-/compact", "", "")

	compare(true, first, "--label=cluster=us")
	compare(true, first)
	compare(true, second, "--label=cluster=eu")
	out := compare(false, first, "--label=cluster=eu")
	for _, want := range []string{"2 blocks", "downsampled to 1h", "Not verified: some samples could not be read back from 2024-03-04T00:00:01Z"} {
		if !strings.Contains(out, want) {
			t.Errorf("the output lacks %q:\n%s", want, out)
		}
	}
}

func TestImportAndExportNameTheirTenant(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	single, multi := newNode(t, "tenants: {mode: off}\n"), newNode(t, "tenants: {mode: token}\n")
	single.startReady()
	multi.startReady()
	token, err := exec.CommandContext(t.Context(), adapterBinary, "token", "first", "--data.dir="+multi.dir).Output()
	tokenFile, blocks := filepath.Join(t.TempDir(), "token"), t.TempDir()
	if err := errors.Join(err, os.WriteFile(tokenFile, token, 0o600)); err != nil {
		t.Fatal(err)
	}
	single.importText("m 1 1700000000000\n")
	toSingle, toMulti := []string{"--url=" + single.url("")}, []string{"--url=" + multi.url(""), "--bearer-token-file=" + tokenFile}
	runCommand(t, true, append([]string{"tenant", "create", "a"}, toMulti...)...)
	for _, c := range []struct {
		to, args []string
		want     string // "": the output does not mention a tenant.
	}{
		{toSingle, []string{"export", "tsdb", blocks}, ""},
		{toSingle, []string{"import", "tsdb", blocks, "-HX-Scope-OrgID: a"}, `go to tenant "default", not "a"`},
		{toMulti, []string{"import", "tsdb", blocks, "-HX-Scope-OrgID: a"}, ""},
		{toMulti, []string{"export", "csv"}, `Exporting tenant "default" only`},
		{toMulti, []string{"export", "csv", "-HX-Scope-OrgID: a"}, ""},
	} {
		out := runCommand(t, true, append(c.args, c.to...)...)
		if !strings.Contains(out, c.want) || c.want == "" && strings.Contains(out, "tenant ") {
			t.Errorf("%v: want %q, got: %s", c.args, c.want, out)
		}
	}

	// The store ID keeps an import from resuming against a different store at the same URL.
	other := newNode(t, "")
	other.startReady()
	for _, args := range [][]string{{"import", "tsdb", blocks}, {"import", "openmetrics", tokenFile}, {"export", "csv"}} {
		// Without tenants.mode, they fail at once.
		out := runCommand(t, false, append(args, "-HX-Scope-OrgID: a", "--url="+other.url(""))...)
		if !strings.Contains(out, "set tenants.mode to header") || strings.Contains(strings.ToLower(out), "retrying") {
			t.Errorf("%v: %s", args, out)
		}
	}
	const path = "/api/v1/status/identity"
	if a, b := single.mustDo(http.MethodPost, path, "", ""), other.mustDo(http.MethodPost, path, "", ""); a == b {
		t.Errorf("two stores have the identity %s", a)
	}
}
