package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// TestSeparateCompactors: one node gets writes and deletes, and two more only compact. Any of them is killed. The node returns
// what was written and not deleted, also when the compactors have merged the files.
func TestSeparateCompactors(t *testing.T) {
	tier.In(t, tier.Normal, tier.Model)
	t.Parallel()
	rng := seed.Rand(t)
	url, objects := storagetest.Database(t), storagetest.StartS3(t).URL
	var nodes []*runningNode
	for _, name := range []string{"a", "b", "c"} {
		n := newNode(t, "compaction: {level0_files: 2, level0_age: 0s, settle: 0s, lateness: 0s, interval: 1s}\n"+onPostgres(url, name)+overS3(objects, "shared"))
		if name != "a" {
			n.args = append(n.args, "--roles=compact")
		}
		n.startReady()
		nodes = append(nodes, n)
	}
	serving, written := nodes[0], newModel()
	from := daysAgo(t, 2).UnixMilli()
	for i := range tier.Size[uint64](10, 10, 100) {
		list := []sent{{
			labels: labels.FromStrings("__name__", "shared", "host", fmt.Sprint(rng.IntN(5))),
			points: []point{floatPoint(from+int64(i)*60_000, rng.Float64())},
		}}
		serving.mustSend(protocolTwo, list)
		written.write(list)
		switch rng.IntN(6) {
		case 0:
			n := nodes[rng.IntN(len(nodes))]
			n.process.kill()
			n.startReady()
		case 1:
			host := fmt.Sprint(rng.IntN(5))
			if err := serving.deleteHost(host); err != nil {
				t.Fatal(err)
			}
			written.remove(from, time.Now().UnixMilli(), labels.MustNewMatcher(labels.MatchEqual, "host", host))
		}
	}
	want := written.answer(from, time.Now().UnixMilli())
	for round := range 2 {
		got, err := serving.readSamples(from, time.Now().UnixMilli(), everything)
		if err == nil {
			err = compare(got, want)
		}
		if err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		if err := nodes[rng.IntN(len(nodes))].compactAll(); err != nil {
			t.Fatal(err)
		}
	}
}
