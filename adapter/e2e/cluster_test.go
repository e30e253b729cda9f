package e2e

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// TestNodesShareCatalogAndBucket: writes and deletes are spread over three nodes, and any of them is
// killed. Together they answer with what was written and not deleted, each of them with all of it unless
// it fails, also when compactors on all three have merged the files.
func TestNodesShareCatalogAndBucket(t *testing.T) {
	tier.In(t, tier.Normal, tier.Model)
	t.Parallel()
	rng := seed.Rand(t)
	url, objects := storagetest.Database(t), storagetest.StartS3(t).URL
	var nodes []*runningNode
	for _, name := range []string{"a", "b", "c"} {
		n := newNode(t, "compaction: {level0_files: 2, level0_age: 0s, settle: 0s, lateness: 0s, interval: 1s}\n"+onPostgres(url, name)+overS3(objects, "shared"))
		n.startReady()
		nodes = append(nodes, n)
	}
	written := newModel()
	from := daysAgo(t, 2).UnixMilli()
	for i := range tier.Size[uint64](10, 10, 100) {
		n := nodes[rng.IntN(len(nodes))]
		list := []sent{{
			labels: labels.FromStrings("__name__", "shared", "host", fmt.Sprint(rng.IntN(5))),
			points: []point{floatPoint(from+int64(i)*60_000, rng.Float64())},
		}}
		n.mustSend(protocolTwo, list)
		written.write(list)
		switch rng.IntN(6) {
		case 0:
			n.process.kill()
			n.startReady()
		case 1:
			host := fmt.Sprint(rng.IntN(5))
			if err := nodes[rng.IntN(len(nodes))].deleteHost(host); err != nil {
				t.Fatal(err)
			}
			written.remove(from, time.Now().UnixMilli(), labels.MustNewMatcher(labels.MatchEqual, "host", host))
		}
	}
	want := written.answer(from, time.Now().UnixMilli())
	for round := range 2 {
		all := answer{} // Of the nodes together.
		for i, n := range nodes {
			got, err := n.readSamples(from, time.Now().UnixMilli(), everything)
			if failsBecauseOf(err, "node ") {
				got, err = n.acceptingPartial().readSamples(from, time.Now().UnixMilli(), everything)
			} else if err == nil {
				err = compare(got, want)
			}
			if err != nil {
				t.Fatalf("round %d, node %d: %v", round, i, err)
			}
			for key, points := range got {
				all[key] = append(all[key], points...)
			}
		}
		for key, points := range all {
			slices.SortFunc(points, func(a, b point) int { return cmp.Compare(a.t, b.t) })
			all[key] = slices.CompactFunc(points, point.equal)
		}
		if err := compare(all, want); err != nil {
			t.Errorf("round %d, all nodes: %v", round, err)
		}
		if err := nodes[rng.IntN(len(nodes))].compactAll(); err != nil {
			t.Fatal(err)
		}
	}
}
