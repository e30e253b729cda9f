package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
)

// Deduplication fits in the default memory limit with hundreds of label names and overlaps in every partition.
func TestSQLDeduplicatesWideTables(t *testing.T) {
	tier.In(t, tier.Load)
	t.Parallel()
	n := newNode(t, "compaction: {enabled: false}\nself_monitoring: {enabled: false}\n")
	n.startReady()
	d := &sqlData{runningNode: n}
	const count, samples = 400, 60
	start := time.Now().Add(-time.Hour).UnixMilli()
	write := func(every int64, value float64) {
		var batch []sent
		for i := range count {
			s := sent{labels: labels.FromStrings("__name__", fmt.Sprint("m", i/2), fmt.Sprint("label", i), "v")}
			for k := int64(0); k < samples; k += every {
				s.points = append(s.points, floatPoint(start+1000*k, value))
			}
			batch = append(batch, s)
		}
		d.send(batch)
		n.flush()
	}
	write(1, 1)
	write(5, 2)
	got := fmt.Sprint(n.mustSQL("SELECT count(*), sum(value) FROM samples", "indexed", "false").Rows[0])
	if want := fmt.Sprint([]int{count * samples, count * (samples + samples/5)}); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if rows := n.mustSQL("SELECT * FROM samples LIMIT 3", "indexed", "false").Rows; len(rows) != 3 {
		t.Errorf("got %d rows, want 3", len(rows))
	}
}
