package sqlrows

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/sql"
	"herringbone/sql/worker"
	"herringbone/storage/block"
	"herringbone/storage/budget"
	"herringbone/storage/limits"
	"herringbone/storage/manifest"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// inBothStores runs a test on a local disk and in a bucket. emptyCache does nothing on a local disk.
func inBothStores(t *testing.T, test func(t *testing.T, r *rig, emptyCache func())) {
	t.Parallel()
	t.Run("local", func(t *testing.T) {
		t.Parallel()
		test(t, newRig(t, nil), func() {})
	})
	t.Run("bucket", func(t *testing.T) {
		t.Parallel()
		r := newRemoteRig(t, 1<<30, 1<<30)
		test(t, r.rig, func() { r.cold(func() {}) })
	})
}

func oneOf[T any](rng *rand.Rand, list ...T) T { return list[rng.IntN(len(list))] }

func instant(ms int64) string { return fmt.Sprintf("make_timestamptz(%d)", ms*1000) }

// sameAsWhole compares a result with that of progressive=false and indexed=false.
func (r *rig) sameAsWhole(request sql.Request) {
	r.t.Helper()
	got := r.mustAsk(request)
	request.Whole, request.Scan = true, true
	if want := r.mustAsk(request); !slices.Equal(got, want) {
		r.t.Errorf("%s with %s:\n got %d rows %.600s\nwant %d rows %.600s", request.SQL, request.Filter, len(got), fmt.Sprint(got), len(want), fmt.Sprint(want))
	}
}

// stepsOf runs a statement, and returns the lines of its plan that describe its steps.
func (r *rig) stepsOf(statement string) []string {
	r.t.Helper()
	plan := r.mustAsk(sql.Request{SQL: "EXPLAIN ANALYZE " + statement})
	return slices.DeleteFunc(plan, func(line string) bool { return !strings.HasPrefix(line, "physical_plan|  step ") })
}

func isProbe(step string) bool { return strings.HasSuffix(step, "by series index") }

// stepSeries have the jobs shop and web. Two of them lack the label Zone.
func stepSeries() (all []labels.Labels) {
	for _, job := range []string{"shop", "web"} {
		all = append(all, labels.FromStrings("__name__", "c", "job", job))
		for _, zone := range []string{"a", "b", "c"} {
			all = append(all, jobSeries(job, zone))
		}
	}
	return all
}

// timeOrdered returns a random statement that needs the newest or oldest rows of a table. Its result has only one valid order.
func timeOrdered(rng *rand.Rand, table, column string, conditions ...string) string {
	where := oneOf(rng, append(conditions, "true", "true", "job = 'web'", "job LIKE 's%'", "Zone IS NULL", "lower(Zone) <> 'a'")...)
	from := fmt.Sprintf("FROM %s WHERE %s", table, where)
	top := fmt.Sprintf("%s ORDER BY time %s, job, Zone LIMIT %d OFFSET %d", from, oneOf(rng, "DESC", "ASC"), oneOf(rng, 1, 3, 10, 200), oneOf(rng, 0, 0, 7))
	function := oneOf(rng, "last", "first")
	return oneOf(rng,
		top, top, top,
		fmt.Sprintf("SELECT count(*), bit_xor(hash(time, %s, job, Zone)) FROM (%s)", column, top),
		fmt.Sprintf("SELECT job, Zone, %s(%s, time) %s GROUP BY job, Zone ORDER BY job, Zone", function, column, from),
		fmt.Sprintf("SELECT __series__, %s(%s, time) %s GROUP BY __series__ ORDER BY 1", function, column, from),
		fmt.Sprintf("SELECT job, %s(time) %s GROUP BY job ORDER BY job", oneOf(rng, "max", "min"), from),
	)
}

func TestProbesReturnTheRowsOfAWholeScan(t *testing.T) {
	inBothStores(t, func(t *testing.T, r *rig, emptyCache func()) {
		const samples, interval = 5400, 16_000 // Per day. Even one job has too many to read by index.
		const end = 2*series.DayMillis - interval
		rng, all := seed.Rand(t), stepSeries()
		r.writeNoise(rng, start, 2*day, 2*samples, all...)
		r.flush()
		for statement, probes := range map[string]int{
			"FROM c ORDER BY time DESC LIMIT 10":                                        1,
			"SELECT job, Zone, first(value, time) FROM c GROUP BY ALL":                  1,
			"FROM c WHERE epoch_ms(time) % 86400000 > 500000 ORDER BY time LIMIT 10":    2,
			"SELECT sum(value) FROM (FROM samples ORDER BY time DESC LIMIT 3 OFFSET 9)": 1,
		} {
			if steps := r.stepsOf(statement); len(steps) != probes || !isProbe(steps[probes-1]) {
				t.Errorf("%s does not end with probe %d: %q", statement, probes, steps)
			}
		}

		// Changes are near the ends of the data and near midnight, where the cuts are.
		nearACut := func() int64 { return start + oneOf[int64](rng, 0, day, end, end) + (rng.Int64N(24)-16)*interval/2 }
		for round := range tier.Size(2, 4, 12) {
			if from := nearACut(); round > 0 {
				job := matcher(labels.MatchRegexp, "job", oneOf(rng, "shop", ".+"))
				r.hide(manifest.Tombstone{Matchers: []*labels.Matcher{job}, MinT: from, MaxT: from + oneOf[int64](rng, 1, 10, 100)*interval})
			}
			for range 40 { // They stay in memory during this round.
				r.write(point{oneOf(rng, all...), nearACut(), oneOf(rng, float64(round), math.Float64frombits(value.StaleNaN))})
			}
			r.write(point{jobSeries("web", fmt.Sprint("brief", round)), nearACut(), -1})
			for range tier.Size(8, 15, 40) {
				statement := timeOrdered(rng, oneOf(rng, "c", "c", "samples"), "value", "value < 0.1", "value < 0.001",
					"time <= "+instant(nearACut()), "time > "+instant(nearACut()),
					fmt.Sprintf("(time < %s OR time >= %s)", instant(start+day), instant(nearACut())))
				emptyCache()
				r.sameAsWhole(sql.Request{SQL: statement, Filter: oneOf(rng, restrict.Filter{}, restrict.Filter{}, r.filter(`{Zone!="b"}`), r.filter(`{job="shop"}`, `{Zone="a"}`))})
			}
		}
	})
}

// A result that is too large to hold is streamed, as with progressive=false.
func TestStepsDoNotExceedTheMemoryLimit(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(_ *rig, o *sql.EngineOptions) {
		o.Gate = limits.New(limits.Options{Of: func(series.Tenant) *limits.Limits { return &limits.Limits{MemoryPerQuery: 18 << 20} }})
		var err error
		if o.Memory, err = budget.NewBudget(budget.BudgetOptions{Size: 64 << 20, Wait: time.Second}); err != nil {
			t.Fatal(err)
		}
	})
	r.fill(seed.Rand(t), 2, 4, 10_000)
	for limit, steps := range map[int]int{30_000: 1, 50_000: 2} {
		statement := fmt.Sprint("SELECT repeat('x', 650) FROM m ORDER BY time DESC LIMIT ", limit)
		for _, whole := range []bool{true, false} {
			if rows, err := r.ask(sql.Request{SQL: statement, Whole: whole}); err != nil || len(rows) != limit {
				t.Errorf("LIMIT %d with progressive=%t: got %d rows, %v", limit, !whole, len(rows), err)
			}
		}
		if got := r.stepsOf(statement); len(got) != steps {
			t.Errorf("LIMIT %d: got %q, want %d steps", limit, got, steps)
		}
	}
	// One batch of these rows fits, but the copies that streaming reserves do not.
	if rows, err := r.ask(sql.Request{SQL: "SELECT repeat('xxxx', 1000) FROM m ORDER BY time DESC LIMIT 2000"}); err != nil || len(rows) != 2000 {
		t.Errorf("wide rows: got %d, %v", len(rows), err)
	}
}

// A large result from one file is streamed, whether it comes from a probe or from the last step, so others can use the memory.
func TestOneSourceIsStreamed(t *testing.T) {
	t.Parallel()
	memory, err := budget.NewBudget(budget.BudgetOptions{Size: 256 << 20, Wait: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	r := newRig(t, func(_ *rig, o *sql.EngineOptions) { o.Memory = memory })
	r.fill(seed.Rand(t), 1, 4, 10_000)
	for limit, width := range map[int]int{4900: 2000, 40_000: 250} {
		statement := fmt.Sprintf("SELECT repeat('xx', %d) FROM m ORDER BY time DESC LIMIT %d", width/2, limit)
		a, err := r.engine.Run(t.Context(), tenant, sql.Request{SQL: statement})
		if err != nil {
			t.Fatal(err)
		}
		if reserved := memory.Reserved(); reserved >= int64(limit*width) {
			t.Errorf("LIMIT %d: %d bytes are reserved before the first row is read", limit, reserved)
		}
		rows := 0
		for a.Next() {
			rows += int(a.Batch().NumRows())
		}
		if err := a.Close(); err != nil || rows != limit {
			t.Errorf("LIMIT %d: got %d rows, %v", limit, rows, err)
		}
	}
}

// A loaded table repeats each label in every row, whereas a scan returns only the rows that pass the condition.
func TestRowsByIndexThatExceedTheWorkerAreScanned(t *testing.T) {
	t.Parallel()
	r := rigSetup{workers: func(o *worker.Options) { o.MemoryBytes, o.TempBytes = 64<<20, 0 }}.open(t, nil)
	b := &series.Batch{}
	for pod := range 4 {
		ls := labels.FromStrings("__name__", "m", "pod", fmt.Sprint(pod), "query", strings.Repeat(fmt.Sprint(pod), 3900), "text", strings.Repeat("x", 3900))
		b.Entries = append(b.Entries, series.Entry{Key: series.AppendKey(nil, ls), Samples: 10_000})
		for i := range int64(10_000) {
			b.Samples = append(b.Samples, series.Sample{T: start + i*1000, V: float64(i)})
		}
	}
	if w, err := r.store.Append(t.Context(), tenant, b); err != nil || len(w.Rejected) > 0 {
		t.Fatal(err, w.Rejected)
	}
	r.flush()
	const newest = "FROM m WHERE value < 1 ORDER BY time DESC, pod LIMIT 300"
	r.sameAsWhole(sql.Request{SQL: newest})
	if steps := r.stepsOf(newest); len(steps) != 3 || !strings.HasSuffix(steps[1], "abandoned as too large") {
		t.Errorf("got the steps %q", steps)
	}
	r.sameAsWhole(sql.Request{SQL: "FROM m WHERE value < 1 AND time < " + instant(start+4_900_000) + " ORDER BY pod"})
}

func TestGroupByAColumnThatIsAlsoAnAlias(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	r.write(point{jobSeries("shop", "a"), start, 1})
	r.flush()
	r.write(point{jobSeries("shop", "b"), start + day, 2})
	if got := r.mustAsk(sql.Request{SQL: "SELECT job AS zone, max(time) FROM c GROUP BY job, zone"}); len(got) != 2 {
		t.Errorf("got %q", got)
	}
	if steps := r.stepsOf("SELECT job AS team, max(time) FROM c GROUP BY team"); len(steps) != 1 {
		t.Errorf("an alias that is no column has the steps %q", steps)
	}
}

// addMonth commits a compacted file with a counter for each pod, scraped every minute for 28 days, and returns its size.
// The pods of each of 20 namespaces are spread evenly over the file.
func (r *rig) addMonth(rng *rand.Rand, pods int) int64 {
	r.t.Helper()
	const days, name = 28, "month.parquet"
	must := func(err error) {
		r.t.Helper()
		if err != nil {
			r.t.Fatal(err)
		}
	}
	object, err := r.objects.Create(r.t.Context(), name)
	must(err)
	o := block.LevelOptions(3)
	o.BlockSeries = block.DefaultBlockSeries
	o.Labels = []string{"instance", "namespace"}
	w, err := block.NewWriter(object, o)
	must(err)
	var s series.Samples
	for pod := range pods {
		s.Reset()
		total := 0.0
		for at := start + rng.Int64N(60_000); at < start+days*day; at += 60_000 {
			total += rng.Float64()
			s.Times, s.Values = append(s.Times, at), append(s.Values, total)
		}
		must(w.Append(labels.FromStrings("__name__", "m", "instance", fmt.Sprintf("%04d", pod), "namespace", fmt.Sprintf("team-%02d", pod%20)), &s))
	}
	meta, err := w.Close()
	must(errors.Join(err, object.Commit()))
	_, err = r.catalog.Commit(r.t.Context(), manifest.Edit{Token: name, Add: []manifest.File{{
		ID: "month", Tenant: tenant, Kind: manifest.Samples, Day: start / day, Days: days, Level: 3, Name: name,
		Size: meta.Size, SHA256: meta.SHA256, Tail: meta.Size - meta.Tail, TailCRC: meta.TailCRC, Rows: meta.Rows, Series: meta.Series,
		MinT: meta.MinT, MaxT: meta.MaxT, MinName: meta.MinName, MaxName: meta.MaxName, Writer: "x", Created: 1,
	}}, Tables: []manifest.Table{{Tenant: tenant, Metric: "m", Labels: o.Labels}}})
	must(err)
	return meta.Size
}

// A series that has no selected neighbour costs at least two bucket.ChunkBytes, for its times and its values. So the share is
// larger for values that compress much better than these.
func TestNewestRowsFetchLittleOfAMonth(t *testing.T) {
	t.Parallel()
	r := newRemoteRig(t, 1<<30, 1<<30)
	size := r.addMonth(seed.Rand(t), tier.Size(40, 120, 400))
	for _, c := range []struct {
		statement string
		filter    restrict.Filter
	}{
		{statement: "FROM m WHERE namespace = 'team-07' ORDER BY time DESC, instance LIMIT 10"},
		{statement: "SELECT instance, last(value, time) FROM m WHERE namespace = 'team-07' GROUP BY instance ORDER BY 1"},
		{statement: "SELECT instance, last(value, time) FROM m WHERE namespace LIKE '%-07' GROUP BY instance ORDER BY 1"},
		{statement: "FROM m ORDER BY time DESC, instance LIMIT 10", filter: r.filter(`{namespace="team-07"}`)},
	} {
		request := sql.Request{SQL: c.statement, Filter: c.filter}
		var got, want []string
		fetched := r.cold(func() { got = r.mustAsk(request) })
		request.Whole = true
		whole := r.cold(func() { want = r.mustAsk(request) })
		t.Logf("%s: fetched %d of %d bytes, and %d with progressive=false", c.statement, fetched, size, whole)
		if len(got) == 0 || !slices.Equal(got, want) {
			t.Errorf("%s:\n got %v\nwant %v", c.statement, got, want)
		}
		if fetched >= size/10 || fetched >= whole {
			t.Errorf("%s fetches too much", c.statement)
		}
	}
}
