package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
)

const dropAtOnce = "compaction: {settle: 0s, late_age: 0s, interval: 24h}\nretention: {delay: 0s}\ndownsampling: [{resolution: 1h, after: 30d, keep_samples: false}]\n"

// everyMinute returns a series with samples on the minute, and so at every midnight.
func everyMinute(name string, from time.Time, length time.Duration) sent {
	s := sent{labels: labels.FromStrings("__name__", name)}
	for at := from; at.Before(from.Add(length)); at = at.Add(time.Minute) {
		s.points = append(s.points, floatPoint(at.UnixMilli(), 0.1*float64(len(s.points)%7)))
	}
	return s
}

// instantText returns the response to an instant query.
func (n *runningNode) instantText(expr string, at time.Time) string {
	n.t.Helper()
	return n.mustDo(http.MethodGet, "/api/v1/query?"+url.Values{"query": {expr}, "time": {seconds(at)}}.Encode(), "", "")
}

func (n *runningNode) flushAndDrop() {
	n.t.Helper()
	n.flush()
	n.mustDo(http.MethodPost, "/-/compact", "", "")
	n.mustDo(http.MethodPost, "/-/compact", "", "")
	if a := n.mustSQL("SELECT kind FROM system.files WHERE kind = 'samples'"); len(a.Rows) > 0 {
		n.t.Fatalf("%d raw files are left", len(a.Rows))
	}
}

func TestImportAndDeleteAfterADrop(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	source, n := newNode(t, "sql: {enabled: false}\n"), newNode(t, dropAtOnce)
	source.startReady()
	n.startReady()
	start, blocks := time.Date(2024, 3, 4, 0, 0, 0, 0, time.UTC), t.TempDir()
	source.mustSend(protocolOne, []sent{everyMinute("a", start, 48*time.Hour), everyMinute("b", start, 48*time.Hour)})
	runCommand(t, true, "export", "tsdb", blocks, "--block=2h", `--match={__name__=~"a|b"}`, "--url="+source.url(""))
	importAndDrop := func() {
		runCommand(t, true, "import", "tsdb", blocks, "--yes", "--url="+n.url(""))
		n.flushAndDrop()
	}
	totals := func() string {
		end := start.Add(48 * time.Hour)
		return n.instantText(`count_over_time(a[3d])`, end) + n.instantText(`sum_over_time(a[3d])`, end) + n.instantText(`count_over_time(b[3d])`, end)
	}
	importAndDrop()
	want := totals()
	if strings.Count(want, `"2880"`) != 2 {
		t.Fatalf("after the import: %s", want)
	}
	importAndDrop()
	if got := totals(); got != want {
		t.Errorf("a repeated import changed the results from %s to %s", want, got)
	}

	// The first selector alone could be deleted.
	n.mustSend(protocolOne, []sent{everyMinute("raw", start.Add(time.Hour), time.Minute)})
	const advice = "from 2024-03-04T00:01:00Z to 2024-03-04T02:00:00Z"
	const statement = "DELETE FROM a WHERE time BETWEEN TIMESTAMPTZ '2024-03-04 00:59:00Z' AND TIMESTAMPTZ '2024-03-04 01:01:00Z'"
	_, httpErr := n.do(http.MethodPost, "/api/v1/admin/tsdb/delete_series?match[]=raw&match[]=a&start=2024-03-04T00:59:00Z&end=2024-03-04T01:01:00Z", "", nil)
	_, sqlErr := n.sql(statement)
	for _, err := range []error{httpErr, sqlErr} {
		if response, ok := errors.AsType[*answerError](err); !ok || response.status != http.StatusBadRequest || !strings.Contains(string(response.body), advice) {
			t.Errorf("got %v, want 400 with the range %s", err, advice)
		}
	}
	if out := runCommand(t, false, "sql", statement, "--url="+n.url("")); !strings.Contains(out, advice) {
		t.Errorf("herringbone sql does not name the range %s: %s", advice, out)
	}
	if got := totals(); got != want || !strings.Contains(n.instantText("raw", start.Add(time.Hour)), `"raw"`) {
		t.Errorf("a rejected delete removed samples: %s", got)
	}
	n.mustDo(http.MethodPost, "/api/v1/admin/tsdb/delete_series?match[]=a&start=2024-03-04T00:01:00Z&end=2024-03-04T02:00:00Z", "", "")
	if got := totals(); !strings.Contains(got, fmt.Sprintf(`"%d"`, 2880-120)) {
		t.Errorf("after deleting the range that the error names: %s", got)
	}
}

func TestOldWALWithSamplesInsideAggregatesIsKept(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	failed, n := newNode(t, "sql: {enabled: false}\n"), newNode(t, dropAtOnce)
	failed.startReady()
	n.startReady()
	start := time.Date(2024, 3, 4, 0, 0, 1, 0, time.UTC)
	n.mustSend(protocolOne, []sent{everyMinute("a", start, time.Hour)})
	n.flushAndDrop()
	failed.mustSend(protocolOne, []sent{everyMinute("a", start.Add(49*time.Minute+30*time.Second), 15*time.Minute)})
	failed.process.kill()
	if err := os.Rename(filepath.Join(failed.dir, "wal"), filepath.Join(n.dir, "restored-earlier-1")); err != nil {
		t.Fatal(err)
	}
	n.awaitLogged("samples_in_downsampled_intervals=10 ")
	if kept, err := filepath.Glob(filepath.Join(n.dir, "restored-earlier-1", "*.kept")); err != nil || len(kept) != 1 {
		t.Errorf("kept segments: %v, %v", kept, err)
	}
	if got := n.instantText(`count_over_time(a[1d])`, start.Add(3*time.Hour-time.Second)); !strings.Contains(got, `"65"`) {
		t.Errorf("want the 60 downsampled samples and the 5 after them: %s", got)
	}
}

func TestOfflineCompactDropsNothingBesideAWAL(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newNode(t, strings.Replace(dropAtOnce, "compaction: {", "compaction: {enabled: false, ", 1)+"sql: {enabled: false}\n")
	n.startReady()
	start := time.Date(2024, 3, 4, 0, 0, 1, 0, time.UTC)
	n.mustSend(protocolOne, []sent{everyMinute("a", start, time.Hour)})
	n.flush()
	n.mustSend(protocolOne, []sent{everyMinute("a", start.Add(30*time.Second), time.Hour)})
	n.process.kill()
	compact := []string{"compact", "--config.file=" + n.config, "--data.dir=" + n.dir, "--override-retention"}
	if out := runCommand(t, true, compact...); !strings.Contains(out, "Raw samples were not dropped") {
		t.Errorf("with samples in the WAL: %s", out)
	}
	n.startReady()
	n.flush()
	n.process.stop()
	if out := runCommand(t, true, compact...); !strings.Contains(out, "120 downsampled") {
		t.Errorf("with an empty WAL: %s", out)
	}
}
