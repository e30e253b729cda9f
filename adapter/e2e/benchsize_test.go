package e2e

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

func TestBenchSize(t *testing.T) {
	tier.In(t, tier.Release)
	t.Parallel()
	blocks := t.TempDir()
	if out, err := benchCommand(t, "size", blocks).CombinedOutput(); err == nil || !strings.Contains(string(out), "no TSDB blocks found") {
		t.Errorf("an empty directory: %v: %s", err, out)
	}
	source := newNode(t, "")
	source.startReady()
	s, from := sent{labels: labels.FromStrings("__name__", "m", "instance", "a")}, hoursAgo(t, 1)
	for i := range 3000 {
		s.points = append(s.points, floatPoint(from.Add(time.Duration(i+1)*time.Second).UnixMilli(), float64(i)))
	}
	source.mustSend(protocolOne, []sent{s})
	blocks = filepath.Join(blocks, "exported")
	runCommand(t, true, "export", "tsdb", blocks, "--url="+source.url(""))

	out, err := benchCommand(t, "size", blocks, "--victoria-metrics=", "--rounds=1", "--versitygw="+storagetest.Binary(t)).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	const positive = ` +[0.]*[1-9]`
	for _, row := range []string{`Samples stored +3000 `, `in day files` + positive, `aggregates` + positive, `compatible` + positive, `\(kB\)` + positive, `1-query dashboard`} {
		if !regexp.MustCompile(row).Match(out) {
			t.Errorf("no row matches %q:\n%s", row, out)
		}
	}
}
