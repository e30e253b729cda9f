package e2e

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// stepComparison compares statements that are evaluated in steps with whole scans, on a cluster with a bucket. Package sqlrows
// tries more statements on a single store.
type stepComparison struct {
	*shardedCluster
	rng    *rand.Rand
	series []labels.Labels
	ends   []int64 // Of the periods with samples, in order. Steps are cut near them.
}

const stepInterval = 20_000 // Between samples, in milliseconds.

func TestSQLStepsAgreeOnTwoShards(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	c := &stepComparison{shardedCluster: newShardedCluster(t, storagetest.Database(t), 2, 2), rng: seed.Rand(t)}
	for _, n := range c.nodes() {
		n.appendConfig(calmConfig + "downsampling: [{match: 'm', resolution: 1h, after: 1d}]\n")
	}
	c.start(adapterBinary)
	c.fill()
	for round := range tier.Size(2, 2, 8) {
		c.change(float64(round))
		c.checkPlans()
		for _, restriction := range [][]string{nil, {"extra_filters[]", c.pick(`{job!="b"}`, `{host=~"h[0-8]"}`)}} {
			for _, table := range []string{"m", `"m@1h"`} {
				c.compareOrdered(table, restriction)
			}
			c.compareUnsorted(restriction)
		}
	}
}

func (c *stepComparison) pick(of ...string) string { return of[c.rng.IntN(len(of))] }

func (c *stepComparison) flush() {
	for _, n := range c.replicas() {
		n.flush()
	}
}

// fill writes and downsamples three days. They are years apart, so compaction leaves them in separate files, and each has too
// many rows to read by index. A third of the series lack the label job.
func (c *stepComparison) fill() {
	const day, hosts = 86_400_000, 12
	for i := range hosts {
		ls := labels.FromStrings("__name__", "m", "host", fmt.Sprint("h", i), "job", []string{"a", "b", ""}[i%3])
		c.series = append(c.series, ls.WithoutEmpty())
	}
	for _, year := range []int{2020, 2022, 2024} {
		from := time.Date(year, time.March, 10, 0, 0, 0, 0, time.UTC).UnixMilli()
		c.ends = append(c.ends, from, from+day-stepInterval)
		var list []sent
		for _, ls := range c.series {
			s := sent{labels: ls}
			for at := from; at < from+day; at += stepInterval {
				s.points = append(s.points, floatPoint(at, float64(c.rng.IntN(1000))))
			}
			list = append(list, s)
		}
		// This series is never written again. Last values therefore need more than the small files of later flushes.
		ended := sent{labels: labels.FromStrings("__name__", "m", "host", "ended"), points: list[0].points[:len(list[0].points)-100]}
		c.shards[0][0].mustSend(protocolTwo, append(list, ended))
	}
	c.flush()
	await(c.t, "all samples to be downsampled", time.Minute, func() error {
		for _, n := range c.replicas() {
			_, _ = n.do(http.MethodPost, "/-/compact", "", nil) // Only the result matters, not which node compacts.
		}
		a, err := c.queryNode.sqlRows("SELECT count(DISTINCT year(min_time)) = 3 FROM system.files WHERE kind = 'aggregates-1h'")
		if err == nil && fmt.Sprint(a.Rows) != "[[true]]" {
			err = fmt.Errorf("got %v", a.Rows)
		}
		return err
	})
}

// nearAnEnd returns a time near the oldest or newest samples, or near the end of another file. Half of them have a sample.
func (c *stepComparison) nearAnEnd() int64 {
	end := []int64{c.ends[0], c.ends[len(c.ends)-1], c.ends[c.rng.IntN(len(c.ends))]}[c.rng.IntN(3)]
	return end + (c.rng.Int64N(12)-6)*stepInterval/2
}

// change overwrites samples, adds staleness markers and deletes rows. It leaves some of its writes in the memory of each shard.
func (c *stepComparison) change(v float64) {
	write := func() {
		var list []sent
		for _, ls := range c.series {
			p := floatPoint(c.nearAnEnd(), v)
			if c.rng.IntN(3) == 0 {
				p.bits = value.StaleNaN
			}
			list = append(list, sent{labels: ls, points: []point{p}})
		}
		c.shards[c.rng.IntN(len(c.shards))][0].mustSend(protocolTwo, list)
	}
	write()
	write()
	c.flush()
	at := c.nearAnEnd()
	c.shards[0][0].mustSQL(fmt.Sprintf("DELETE FROM m WHERE %s AND time BETWEEN make_timestamptz(%d) AND make_timestamptz(%d)",
		c.pick("job = 'a'", "job IS NULL", "host = 'h1'"), (at-stepInterval)*1000, (at+stepInterval)*1000))
	write()
	for _, shard := range c.shards {
		if shard[0].mustMetric("herringbone_storage_memory_series")+shard[1].mustMetric("herringbone_storage_memory_series") == 0 {
			c.t.Fatalf("the shard of %s has no unflushed series", shard[0].name)
		}
	}
}

// checkPlans checks that the data makes statements use each kind of step.
func (c *stepComparison) checkPlans() {
	c.t.Helper()
	const probe, files = `step \d+: time .*, by series index`, `ProgressiveEvalExec: .* step 1 of at most [2-9]`
	const periods = `ProgressiveEvalExec: .* step [1-3] of at most [3-9]` // The nearest period may have only a few late samples.
	for statement, want := range map[string]string{
		"FROM m ORDER BY time DESC LIMIT 200":                     probe,
		"FROM m ORDER BY time LIMIT 200":                          probe,
		"SELECT host, last(value, time) FROM m GROUP BY host":     probe,
		`FROM "m@1h" ORDER BY time DESC LIMIT 10`:                 periods,
		`FROM "m@1h" LIMIT 10`:                                    periods,
		"SELECT __series__, max(time) FROM m GROUP BY __series__": probe,
		`SELECT host, last(sum, time) FROM "m@1h" GROUP BY host`:  files,
	} {
		plan := c.queryNode.mustSQL("EXPLAIN ANALYZE " + statement).Rows
		if !slices.ContainsFunc(plan, func(row []any) bool { return regexp.MustCompile(want).MatchString(fmt.Sprint(row)) }) {
			c.t.Errorf("the plan of %s has no line like %s:\n%v", statement, want, plan)
		}
	}
}

// inSteps runs a statement on a node that reads from both shards, and checks that it is evaluated progressively.
func (c *stepComparison) inSteps(statement string, params []string) [][]any {
	c.t.Helper()
	const metric = "herringbone_sql_progressive_total" // A restricted caller cannot use EXPLAIN.
	n := []*runningNode{c.queryNode, c.shards[1][0]}[c.rng.IntN(2)]
	before := n.mustMetric(metric)
	rows := n.mustSQL(statement, params...).Rows
	if n.mustMetric(metric) == before {
		c.t.Errorf("%s %v was not evaluated in steps", statement, params)
	}
	return rows
}

func (c *stepComparison) whole(statement string, params []string) [][]any {
	c.t.Helper()
	return c.queryNode.mustSQL(statement, append([]string{"progressive", "false", "indexed", "false"}, params...)...).Rows
}

// compareOrdered compares the newest rows, the oldest rows and the last values. Each result has only one valid order.
func (c *stepComparison) compareOrdered(table string, params []string) {
	column := "value"
	if strings.Contains(table, "@") {
		column = "sum"
	}
	for _, format := range []string{
		"%[1]s ORDER BY time DESC, host LIMIT %[3]s",
		"%[1]s ORDER BY time, host LIMIT %[3]s",
		"SELECT job, host, last(%[2]s, time) %[1]s GROUP BY job, host ORDER BY host",
		"SELECT __series__, first(%[2]s, time) %[1]s GROUP BY __series__ ORDER BY 1",
	} {
		from := fmt.Sprintf("FROM %s WHERE %s", table, c.pick("true", "true", "job IS NULL", "host <> 'h2'"))
		statement := fmt.Sprintf(format, from, column, c.pick("5", "30 OFFSET 7", "200", "400"))
		if got, want := c.inSteps(statement, params), c.whole(statement, params); len(want) == 0 || fmt.Sprint(got) != fmt.Sprint(want) {
			c.t.Errorf("%s %v:\n got %d rows, %.2000s\nwant %d rows, %.2000s", statement, params, len(got), fmt.Sprint(got), len(want), fmt.Sprint(want))
		}
	}
}

// compareUnsorted checks that an unsorted LIMIT returns that many different rows of the downsampled table.
func (c *stepComparison) compareUnsorted(params []string) {
	const table = `FROM "m@1h"`
	all := sortedRows(c.whole(table, params))
	for _, limit := range []int{10, len(all) / 2, len(all) - 1} {
		got := sortedRows(c.inSteps(fmt.Sprint(table, " LIMIT ", limit), params))
		unknown := func(row string) bool { return !slices.Contains(all, row) }
		if len(got) != limit || slices.ContainsFunc(got, unknown) || len(slices.Compact(slices.Clone(got))) != limit {
			c.t.Errorf("LIMIT %d %v: got %d rows, want different rows of the table: %.2000s", limit, params, len(got), fmt.Sprint(got))
		}
	}
}
