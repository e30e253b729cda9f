package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
)

func (s *server) setIceberg(tenant string, on bool) error {
	_, err := s.do(http.MethodPatch, "/api/v1/admin/tenants/"+tenant, "application/json", fmt.Appendf(nil, `{"settings": {"iceberg": %v}}`, on))
	return err
}

// conversion is an entry of the compactor's status.
type conversion struct {
	Tenant  string
	Files   int
	Pending int `json:"pending_files"`
}

func (n *runningNode) conversions() []conversion {
	n.t.Helper()
	var status struct {
		Data struct{ Iceberg []conversion }
	}
	text, err := n.get("/api/v1/status/compactor")
	if err == nil {
		err = json.Unmarshal(text, &status)
	}
	if err != nil {
		n.t.Fatal(err)
	}
	return status.Data.Iceberg
}

// toggleIceberg changes the format of new files, so that a history has both formats.
func (h *history) toggleIceberg() {
	on := h.rng.IntN(3) > 0
	h.note("iceberg=%v", on)
	if err := h.setIceberg("default", on); err != nil {
		h.t.Fatal(err)
	}
}

// checkConverted is called after a complete compaction.
func (h *history) checkConverted() {
	h.t.Helper()
	for _, c := range h.conversions() {
		if c.Pending > 0 {
			h.t.Fatalf("compaction has left files to convert: %+v", c)
		}
	}
}

// TestIcebergFormat queries files of both formats, in which the same column name stands for different labels, and
// follows them through conversion and a rebuild without a snapshot.
func TestIcebergFormat(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	const noCompaction = "compaction: {enabled: false}\n"
	n := newNode(t, noCompaction)
	n.startReady()
	now := time.Now()
	write := func(v float64, names ...string) {
		var list []sent
		for _, name := range names {
			list = append(list, sent{labels: labels.FromStrings("__name__", "m", name, name), points: []point{floatPoint(now.UnixMilli()-int64(v), v)}})
		}
		n.mustSend(protocolTwo, list)
		n.flush()
	}
	check := func() {
		t.Helper()
		rows := n.mustSQL(fmt.Sprintf(`SELECT "service.name", service_name, pod, "label_Pod", label_time, value, %d - epoch_ms(time) FROM m ORDER BY ALL`, now.UnixMilli()), "indexed", "false").Rows
		const want = "[[service.name - - - - 2 2] [- service_name - - - 1 1] [- - pod - - 1 1] [- - - Pod - 2 2] [- - - - time 1 1] [- - - - time 2 2]]"
		if got := strings.ReplaceAll(fmt.Sprint(rows), "<nil>", "-"); got != want {
			t.Errorf("SQL returns %s, want %s", got, want)
		}
		data, err := n.get("/api/v1/query?query=sum(sum_over_time(m[1h]))")
		if err != nil || !strings.Contains(string(data), `"9"]`) {
			t.Errorf("PromQL returns %s, %v", data, err)
		}
	}
	write(1, "service_name", "pod", "time")
	runCommand(t, true, "tenant", "set", "default", "iceberg=true", "--url="+n.url(""))
	write(2, "service.name", "Pod", "time")
	check()

	n.process.stop()
	n.configure(func(text string) string { return strings.Replace(text, noCompaction, "", 1) })
	if out := runCommand(t, true, "compact", "--plan", "--config.file="+n.config, "--data.dir="+n.dir); !strings.Contains(out, "convert default") {
		t.Errorf("the plan has no conversion:\n%s", out)
	}
	converted := func() {
		t.Helper()
		n.startReady()
		if _, err := n.do(http.MethodPost, "/-/compact", "", nil); err != nil {
			t.Fatal(err)
		}
		if c := n.conversions(); len(c) != 1 || c[0].Files == 0 || c[0].Pending > 0 {
			t.Errorf("conversion: %+v", c)
		}
		check()
		n.process.stop()
		n.fsck()
	}
	converted()

	lost, _ := filepath.Glob(filepath.Join(n.dir, "catalog.db*")) // The pattern is valid.
	for _, name := range append(lost, filepath.Join(n.dir, "objects", "_catalog")) {
		if err := os.RemoveAll(name); err != nil {
			t.Fatal(err)
		}
	}
	runCommand(t, true, "catalog", "rebuild", "--config.file="+n.config, "--data.dir="+n.dir)
	converted()
}
