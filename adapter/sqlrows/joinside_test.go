package sqlrows

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/sql"
)

var scannedRows = regexp.MustCompile(`READ_PARQUET: rows=.*'(large|small)'`)

// All metrics share a file, so its size says nothing about either side. DuckDB builds the hash table from a join's second child.
func TestJoinHoldsTheSmallSideInMemory(t *testing.T) {
	t.Parallel()
	rng, r := seed.Rand(t), newRig(t, nil)
	for i := range 10 {
		pod := fmt.Sprint("pod-", i)
		r.writeNoise(rng, start, day, 3000, labels.FromStrings("__name__", "large", "pod", pod))
		r.writeNoise(rng, start, day, 10, labels.FromStrings("__name__", "small", "pod", pod, "team", "a"))
	}
	r.flush()
	for _, from := range []string{
		"large JOIN small USING (pod)",
		"small JOIN large USING (pod)",
		"(FROM small WHERE team LIKE 'a%') JOIN large USING (pod)",
		"large JOIN (SELECT DISTINCT pod, team FROM small) USING (pod)",
		"(SELECT DISTINCT pod, team FROM small) JOIN large USING (pod)",
		"large WHERE pod IN (SELECT pod FROM small)",
		"small WHERE pod IN (SELECT pod FROM large)",
		"large WHERE EXISTS (FROM small WHERE small.pod = large.pod)",
	} {
		plan := strings.Join(r.mustAsk(sql.Request{SQL: "EXPLAIN ANALYZE SELECT count(*) FROM " + from, Scan: true}), "\n")
		scans := scannedRows.FindAllStringSubmatch(plan, -1)
		if len(scans) != 2 || scans[1][1] != "small" {
			t.Errorf("%s does not build its hash table from the small side:\n%s", from, plan[strings.Index(plan, "analyzed_plan"):])
		}
	}
}
