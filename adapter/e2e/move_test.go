package e2e

import (
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"herringbone/internal/tier"
)

// TestMoveInAndOut: what a real Prometheus has is brought to a node, from its directory while it runs; and from
// there to another Prometheus, as blocks. Both answer as the first one does.
func TestMoveInAndOut(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	began := time.Now().Add(-time.Minute).UnixMilli()
	node := newNode(t, "")
	node.startReady()
	sender := newSender(t, node, protocolTwo)
	sender.startReady()
	sender.scrape(3)
	sender.pause()
	// If the last scrape races with its staleness markers, Prometheus' WAL has markers that its memory lacks until it restarts.
	sender.process.stop()
	sender.startReady()
	until := time.Now().Add(time.Second).UnixMilli()
	want, err := sender.readSamples(began, until, everything)
	if err != nil {
		t.Fatal(err)
	}
	want.canonical()

	there := newNode(t, "")
	there.startReady()
	run := func(args ...string) {
		t.Helper()
		out, err := exec.Command(adapterBinary, append(args, "--url="+there.url(""))...).CombinedOutput()
		t.Logf("%s", out)
		if err != nil {
			t.Fatalf("%v: %v", args, err)
		}
	}
	run("import", "tsdb", "--compare", filepath.Join(filepath.Dir(sender.config), "data"))
	same := func(s *server) {
		t.Helper()
		got, err := s.readSamples(began, until, everything)
		if err == nil {
			err = compare(got.canonical(), want)
		}
		if err != nil {
			t.Errorf("%s: %v", s.name, err)
		}
	}
	same(there.server)

	reader, file := newPrometheus(t, "reader", "")
	run("export", "tsdb", "--block=1m", filepath.Join(filepath.Dir(file), "data"))
	reader.startReady()
	same(reader)
}
