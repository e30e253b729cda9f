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
	tier.In(t, tier.CI)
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

func TestImportAndExportNameTheirTenant(t *testing.T) {
	tier.In(t, tier.CI)
	t.Parallel()
	single, multi := newNode(t, ""), newNode(t, "tenants: {mode: token}\n")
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
	const path = "/api/v1/status/identity"
	if a, b := single.mustDo(http.MethodPost, path, "", ""), other.mustDo(http.MethodPost, path, "", ""); a == b {
		t.Errorf("two stores have the identity %s", a)
	}
}
