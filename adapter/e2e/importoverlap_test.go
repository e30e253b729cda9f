package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// replicaSamples returns counters that one replica has scraped every 15 seconds. Scrape 0 is at start.
func replicaSamples(count int, start time.Time, scrapes ...[2]int) []sent {
	var list []sent
	for i := range count {
		s := sent{labels: labels.FromStrings("__name__", "requests_total", "instance", fmt.Sprint("host.", i))}
		for _, r := range scrapes {
			for k := r[0]; k < r[1]; k++ {
				s.points = append(s.points, floatPoint(start.UnixMilli()+int64(k)*15_000, float64(k)))
			}
		}
		list = append(list, s)
	}
	return list
}

// blocksWith returns a directory of TSDB blocks with the given samples.
func blocksWith(t *testing.T, list []sent) string {
	t.Helper()
	source, dir := newNode(t, ""), t.TempDir()
	source.startReady()
	source.mustSend(protocolOne, list)
	runCommand(t, true, "export", "tsdb", dir, "--match=requests_total", "--url="+source.url(""))
	source.process.stop()
	return dir
}

// Imports see the files and the unflushed samples of every shard.
func TestImportOverlapOnTwoShards(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	const count = 20
	start := time.Date(2025, 3, 4, 0, 0, 1, 0, time.UTC)
	standby := blocksWith(t, replicaSamples(count, start.Add(60*time.Millisecond), [2]int{0, 100}))
	c := newShardedCluster(t, storagetest.Database(t), 2, 2)
	c.start(adapterBinary)
	n := c.shards[0][0]
	n.mustSend(protocolOne, replicaSamples(count, start, [2]int{50, 70}))
	for _, replica := range c.replicas() {
		replica.flush()
	}
	n.mustSend(protocolOne, replicaSamples(count, start, [2]int{80, 100}))
	var exact, rounded strings.Builder
	for i := range count {
		fmt.Fprintf(&exact, "idle_seconds_sum{instance=\"%d\"} 477.64140513969295 %d\n", i, start.UnixMilli())
		fmt.Fprintf(&rounded, `{"metric":{"__name__":"idle_seconds_sum","instance":"%d"},"values":[477.64140514],"timestamps":[%d]}`+"\n", i, start.AddDate(0, 0, -9).UnixMilli())
	}
	n.mustDo(http.MethodPost, "/api/v1/import/prometheus", "", exact.String())

	n.mustDo(http.MethodPost, "/api/v1/import", "", rounded.String())
	out := runCommand(t, true, "import", "tsdb", standby, "--compare", "--url="+n.url(""))
	for _, want := range []string{"2000 samples read, 1200 samples stored, 800 skipped", "Verified, except for 800 samples"} {
		if !strings.Contains(out, want) {
			t.Errorf("the output lacks %q:\n%s", want, out)
		}
	}
	end := start.Add(time.Hour)
	for expr, want := range map[string]string{
		"sum(count_over_time(requests_total[2h]))":    "2000",
		"sum(count_over_time(idle_seconds_sum[10d]))": "40",
		"sum(resets(idle_seconds_sum[10d]))":          "0",
	} {
		got, err := c.queryNode.queryRange(expr, end, end)
		if err != nil || len(got) != 1 {
			t.Fatalf("%s: %v, %v", expr, got, err)
		}
		for _, points := range got {
			if points[0][1] != want {
				t.Errorf("%s is %s, want %s", expr, points[0][1], want)
			}
		}
	}
}

// The first and last sample of a downsampled interval cover the standby's samples next to them. The others add up to the
// stored intervals here, so they are acknowledged as a repeated import.
func TestImportStandbyOverDroppedSamples(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	start := time.Date(2024, 3, 4, 0, 0, 1, 0, time.UTC)
	standby := blocksWith(t, replicaSamples(1, start.Add(60*time.Millisecond), [2]int{0, 480}))
	n := newNode(t, "compaction: {settle: 0s, interval: 24h}\ndownsampling: [{resolution: 1h, after: 30d, keep_samples: false}]\n")
	n.startReady()
	n.mustSend(protocolOne, replicaSamples(1, start, [2]int{0, 480}))
	n.flush()
	n.mustDo(http.MethodPost, "/-/compact", "", "")
	n.mustDo(http.MethodPost, "/-/compact", "", "")
	out := runCommand(t, true, "import", "tsdb", standby, "--url="+n.url(""))
	if want := "476 samples stored, 4 skipped in periods that were already covered, 0 rejected"; !strings.Contains(out, want) {
		t.Errorf("the output lacks %q:\n%s", want, out)
	}
}
