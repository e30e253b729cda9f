package sqlrows

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/sql"
	"herringbone/sql/duck"
	"herringbone/storage/budget"
	"herringbone/storage/manifest"
	"herringbone/storage/read"
	"herringbone/storage/series"
)

// labelsOnly are statements that need only distinct labels. In these and in nearMisses, WHEN stands for a condition on time.
var labelsOnly = []string{
	"SELECT DISTINCT pod FROM m WHERE WHEN",
	"SELECT DISTINCT team FROM m WHERE WHEN",
	"SELECT DISTINCT pod, team, zone FROM m WHERE WHEN ORDER BY ALL LIMIT 7 OFFSET 1",
	"SELECT DISTINCT 1 FROM m WHERE WHEN",
	"SELECT DISTINCT __name__, team FROM samples WHERE WHEN",
	"SELECT DISTINCT pod FROM samples WHERE WHEN AND __name__ <> 'm'",
	"SELECT DISTINCT pod FROM metric.m x WHERE WHEN AND (x.team = 'a' OR zone IS NULL)",
	"SELECT DISTINCT upper(team) || coalesce(zone, '-') AS name FROM m WHERE pod LIKE '%1%' AND WHEN ORDER BY name",
	`SELECT "main"."m"."pod" AS "pod" FROM "main"."m" WHERE WHEN GROUP BY "main"."m"."pod" ORDER BY 1 LIMIT 1000`,
	"SELECT pod, zone FROM m WHERE WHEN AND team IN ('a', 'b') GROUP BY ALL",
	"SELECT team AS t, count(DISTINCT pod) AS pods FROM m WHERE WHEN GROUP BY t HAVING pods > 1",
	"SELECT team, zone, min(pod), max(pod) FROM m WHERE WHEN GROUP BY ROLLUP (team, zone)",
	"SELECT count(DISTINCT pod), count(DISTINCT (team, zone)) FILTER (pod <> 'p1') FROM m WHERE WHEN",
	"SELECT count(*) FROM (SELECT DISTINCT pod, zone FROM m WHERE WHEN) WHERE zone = 'x'",
	"WITH pods AS (SELECT DISTINCT pod FROM m WHERE WHEN AND team = 'a') SELECT count(*) FROM info JOIN pods USING (pod) WHERE time > '2026-01-02'",
	"SELECT pod FROM (SELECT DISTINCT pod, zone FROM m WHERE WHEN) WHERE pod IN (SELECT pod FROM info WHERE team = 'b' AND time > '2026-01-02')",
}

// nearMisses need more than that.
var nearMisses = []string{
	"SELECT pod FROM m WHERE WHEN AND pod = 'p1'",
	"SELECT 1 FROM m WHERE WHEN AND pod = 'p1' GROUP BY ALL",
	"SELECT pod, count(*) FROM m WHERE WHEN GROUP BY pod",
	"SELECT count(pod), count(DISTINCT pod) FROM m WHERE WHEN",
	"SELECT pod FROM m WHERE WHEN GROUP BY pod HAVING count(*) > 3",
	"SELECT pod FROM m WHERE WHEN GROUP BY pod ORDER BY count(*), pod LIMIT 2",
	"SELECT max(pod, 3) FROM m WHERE WHEN",
	"SELECT team, sum(length(pod))::BIGINT FROM m WHERE WHEN GROUP BY team",
	"SELECT DISTINCT pod FROM m WHERE WHEN AND value > 1",
	"SELECT DISTINCT pod FROM m WHERE WHEN AND count IS NULL",
	"SELECT DISTINCT pod AS value FROM m WHERE WHEN AND value = 2",
	"SELECT count(DISTINCT pod) FILTER (value = 2) FROM m WHERE WHEN",
	"SELECT count(DISTINCT time) FROM m WHERE WHEN",
	"SELECT count(DISTINCT m) FROM m WHERE WHEN",
	"SELECT count(DISTINCT __series__) FROM m WHERE WHEN",
	"SELECT count(DISTINCT COLUMNS('time|pod')) FROM m WHERE WHEN",
	"SELECT DISTINCT #2 FROM m WHERE WHEN",
	"SELECT DISTINCT pod, time::date FROM m WHERE WHEN",
	"SELECT pod FROM m WHERE WHEN GROUP BY pod, hour(time)",
	"SELECT pod FROM m WHERE WHEN GROUP BY pod ORDER BY max(time), pod LIMIT 2",
	"SELECT DISTINCT pod FROM m WHERE WHEN AND hour(time) = 3",
	"SELECT DISTINCT pod FROM m WHERE WHEN AND time::date > '2026-01-02'",
	"SELECT DISTINCT pod FROM m WHERE WHEN AND time <> '2026-01-02'",
	"SELECT DISTINCT pod FROM m WHERE WHEN AND time NOT BETWEEN '2026-01-01 06:00:00' AND '2026-01-03'",
	"SELECT DISTINCT pod FROM m WHERE WHEN AND (time < '2026-01-02' OR team = 'a')",
	"SELECT DISTINCT pod FROM m WHERE WHEN AND time > TIMESTAMPTZ '2026-01-02' + to_hours(length(zone))",
	"SELECT DISTINCT pod FROM m WHERE WHEN AND time >= (SELECT max(time) FROM info WHERE time > '2026-01-02')",
	"SELECT DISTINCT pod FROM m WHERE WHEN AND random() < 2",
	"SELECT DISTINCT pod, count(*) OVER (PARTITION BY pod) FROM m WHERE WHEN",
	"SELECT DISTINCT pod FROM m WHERE WHEN QUALIFY row_number() OVER (PARTITION BY pod) = 4",
	"SELECT DISTINCT ON (team) team FROM m WHERE WHEN",
	"SELECT DISTINCT pod FROM m WHERE WHEN USING SAMPLE 100 PERCENT (bernoulli)",
	"SELECT DISTINCT pod FROM m TABLESAMPLE 100 PERCENT (bernoulli) WHERE WHEN",
	"SELECT DISTINCT pod FROM m x(time, pod) WHERE WHEN",
	"SELECT DISTINCT pod FROM (FROM m WHERE WHEN AND time > '2026-01-02' ORDER BY time, pod LIMIT 5)",
	"SELECT DISTINCT pod FROM m WHERE WHEN UNION ALL SELECT count(*)::VARCHAR FROM m",
	"SELECT DISTINCT pod FROM m SEMI JOIN info USING (pod, time) WHERE WHEN",
	"SELECT (SELECT count(DISTINCT pod) FROM m WHERE WHEN AND m.time > i.time) FROM (SELECT TIMESTAMPTZ '2026-01-02' + to_hours(range) AS time FROM range(3)) i",
	`SELECT DISTINCT pod FROM "m@1h" WHERE WHEN AND pod = 'p1'`,
}

const labelDays = 3

// labelModel is a store with series that start, pause and end in all the ways that an index cannot show.
type labelModel struct {
	*rig
	rng   *rand.Rand
	times []int64 // Where something begins or ends.
}

func (m *labelModel) anySeries() labels.Labels {
	pod := m.rng.IntN(24)
	return podOf(oneOf(m.rng, "m", "m", "m", "info"), fmt.Sprint("p", pod), "team", string(rune('a'+pod%3)), "zone", oneOf(m.rng, "x", "y", ""))
}

// anyTime is often at or next to an earlier one.
func (m *labelModel) anyTime() int64 {
	if len(m.times) > 0 && m.rng.IntN(3) > 0 {
		return max(start, oneOf(m.rng, m.times...)+oneOf[int64](m.rng, -minute, -1, 0, 0, 1, minute))
	}
	return start + m.rng.Int64N(labelDays*day/minute)*minute
}

// writeRun writes consecutive floats or histograms, of which any may be a staleness marker.
func (m *labelModel) writeRun(ls labels.Labels, histograms bool) {
	from, step, count := m.anyTime(), oneOf[int64](m.rng, 1000, minute, hour, 7*hour), oneOf(m.rng, 1, 1, 2, 5, 9)
	if step == 1000 {
		count = oneOf(m.rng, count, count, count, 20_000) // Several pages.
	}
	markerAt, onlyMarkers := oneOf(m.rng, -1, count-1, count-1, m.rng.IntN(count)), m.rng.IntN(8) == 0
	b := &series.Batch{}
	for i := range count {
		t, v := from+int64(i)*step, float64(m.rng.IntN(3))
		if i == markerAt || onlyMarkers {
			v = math.Float64frombits(value.StaleNaN)
		}
		if histograms {
			b.Histograms = append(b.Histograms, series.Histogram{T: t, FH: &histogram.FloatHistogram{Sum: v}})
		} else {
			b.Samples = append(b.Samples, series.Sample{T: t, V: v})
		}
		if i < 2 || i >= count-2 {
			m.times = append(m.times, t)
		}
	}
	m.writeOneSeries(ls, b)
}

func (r *rig) writeOneSeries(ls labels.Labels, b *series.Batch) {
	r.t.Helper()
	b.Entries = []series.Entry{{Key: series.AppendKey(nil, ls), Samples: int32(len(b.Samples)), Histograms: int32(len(b.Histograms))}}
	if w, err := r.store.Append(r.t.Context(), tenant, b); err != nil || len(w.Rejected) > 0 {
		r.t.Fatal(err, w.Rejected)
	}
}

// writeAllColumns gives both tables a histogram that every restriction allows, and that is later than any delete.
func (r *rig) writeAllColumns() {
	for _, metric := range []string{"m", "info"} {
		late := series.Histogram{T: start + 200*day, FH: &histogram.FloatHistogram{}}
		r.writeOneSeries(podOf(metric, "p1-late", "team", "a", "zone", "x"), &series.Batch{Histograms: []series.Histogram{late}})
	}
}

func (m *labelModel) anyRange() (from, to int64) {
	from, to = m.anyTime(), m.anyTime()
	if m.rng.IntN(2) == 0 {
		to = from + oneOf[int64](m.rng, 0, 1, 999, minute, hour, 5*hour)
	}
	return min(from, to), max(from, to)
}

func (m *labelModel) writeSome() {
	for range 6 {
		ls := m.anySeries()
		for range 1 + m.rng.IntN(2) {
			m.writeRun(ls, m.rng.IntN(5) == 0)
		}
	}
}

// change adds files and deletes some of their rows. It then writes more, which may stay in memory.
func (m *labelModel) change() {
	m.writeSome()
	m.flush()
	for range 3 {
		from, to := m.anyRange()
		m.times = append(m.times, from, to)
		name := oneOf(m.rng, "pod", "team", "zone")
		matchers := []*labels.Matcher{matcher(labels.MatchEqual, name, m.anySeries().Get(name)), matcher(labels.MatchEqual, "__name__", "m")}
		m.hide(manifest.Tombstone{Matchers: matchers, MinT: from, MaxT: to})
	}
	m.writeSome()
	switch m.rng.IntN(4) {
	case 0:
		m.flush()
	case 1:
		from, to := m.anyRange()
		_, err := m.store.Delete(m.t.Context(), tenant, from, to, []*labels.Matcher{matcher(labels.MatchEqual, "team", "b")})
		m.must(err)
	}
}

// anyCondition returns a condition that selects one time range. Some of its bounds follow the clock, but change only at midnight.
func (m *labelModel) anyCondition(today int64) string {
	bound := func(t int64) string {
		literal := time.UnixMilli(t).UTC().Format("'2006-01-02 15:04:05.000Z'")
		moving := fmt.Sprintf("(date_trunc('day', now()) - to_milliseconds(%d))", today-t)
		return oneOf(m.rng, literal, literal, instant(t), fmt.Sprintf("make_timestamptz(%d)", t*1000+oneOf[int64](m.rng, -1, 1)), moving)
	}
	from, to := m.anyRange()
	lower := oneOf(m.rng, "time >= "+bound(from), "time > "+bound(from-1), bound(from-1)+" < time")
	upper := oneOf(m.rng, "time <= "+bound(to), "time < "+bound(to+1), "NOT time > "+bound(to))
	return oneOf(m.rng, "true", lower, upper, lower+" AND "+upper, lower+" AND "+upper, "time BETWEEN "+bound(from)+" AND "+bound(to))
}

// outcome returns the sorted rows of a statement, or its error.
func (r *rig) outcome(request sql.Request) string {
	rows, err := r.ask(request)
	if err != nil {
		return "error: " + err.Error()
	}
	slices.Sort(rows)
	return strings.Join(rows, " ")
}

func (r *rig) usesWitnesses(request sql.Request) bool {
	r.t.Helper()
	request.SQL = "EXPLAIN " + request.SQL
	return strings.Contains(strings.Join(r.mustAsk(request), "\n"), "DistinctLabelsExec")
}

// compare checks that a statement with any time range and restriction has the result of a scan.
func (m *labelModel) compare(statement string) {
	m.t.Helper()
	today := func() int64 { return time.Now().UnixMilli() / day * day }
	before := today()
	// A long timeout leaves a day or two in which a moving bound may be.
	request := sql.Request{SQL: strings.Replace(statement, "WHEN", m.anyCondition(before), 1), Timeout: 25 * time.Hour}
	if m.rng.IntN(3) == 0 {
		request.Filter = m.filter(oneOf(m.rng, []string{`{zone="x"}`}, []string{`{team="a",zone!="y"}`, `{pod=~"p1.*"}`})...)
	}
	got := m.outcome(request)
	request.Whole, request.Scan = true, true
	want := m.outcome(request)
	if strings.Contains(want, "dropped raw samples") { // A subquery can narrow the table to later times, unless Whole is set.
		request.Whole = false
		want = m.outcome(request)
	}
	lacksSamples := strings.Contains(want, "dropped raw samples") || strings.Contains(want, "cannot show native histograms")
	isUnexpectedError := strings.HasPrefix(want, "error") && !lacksSamples
	if (got != want || isUnexpectedError) && today() == before {
		m.t.Errorf("%s with %s:\n got %.600s\nwant %.600s", request.SQL, request.Filter, got, want)
	}
}

// checkWitnesses checks them for ranges between the certain and the selected one. A statement's clock cannot be set to those.
func (m *labelModel) checkWitnesses() {
	m.t.Helper()
	ctx, snapshot := m.t.Context(), m.store.Snapshot()
	q := series.Query{MinT: start, MaxT: math.MaxInt64, Matchers: []*labels.Matcher{matcher(labels.MatchEqual, "__name__", "m")}}
	w := &read.Witnesses{Labels: []string{"pod"}, MaxBytes: math.MaxInt64}
	w.Certain.MinT, w.Certain.MaxT = m.anyRange()
	m.must(m.store.AddWitnesses(ctx, w, snapshot, snapshot.Files(tenant, manifest.Samples, q.MinT, q.MaxT), q))
	set, err := m.store.SelectStored(ctx, snapshot, tenant, q)
	m.must(err)
	var stored []series.Series
	for set.Next() {
		stored = append(stored, set.At())
	}
	pods := func(list []series.Series, minT, maxT int64) (found []string) {
		for _, s := range list {
			var samples series.Samples
			m.must(s.Read(&samples))
			for i, end := samples.Range(minT, maxT); i < end; i++ {
				if !samples.IsStale(i) {
					found = append(found, s.Labels().Get("pod"))
					break
				}
			}
		}
		return slices.Compact(slices.Sorted(slices.Values(found)))
	}
	for range 4 {
		minT, maxT := min(m.anyTime(), w.Certain.MinT), max(m.anyTime(), w.Certain.MaxT)
		if got, want := pods(w.List(), minT, maxT), pods(stored, minT, maxT); !slices.Equal(got, want) {
			m.t.Errorf("witnesses for %v in %d … %d: got %v, want %v", w.Certain, minT, maxT, got, want)
		}
	}
	m.must(set.Close())
}

func TestDistinctLabelsEqualTheScan(t *testing.T) {
	inBothStores(t, func(t *testing.T, r *rig, emptyCache func()) {
		r.must(r.engine.Tune(sql.Limits{Timeout: 10 * time.Minute, Longest: 25 * time.Hour}))
		m := &labelModel{rig: r, rng: seed.Rand(t)}
		r.writeAllColumns()
		rounds := tier.Size(4, 7, 15)
		for round := range rounds {
			m.change()
			switch rounds - round {
			case 2:
				m.downsample(1, hour, false)
			case 1:
				m.downsample(0, hour, true)
			}
			emptyCache()
			for range tier.Size(4, 10, 30) {
				m.compare(oneOf(m.rng, labelsOnly...))
			}
			for range 30 {
				m.checkWitnesses()
			}
			for range tier.Size(1, 3, 8) {
				m.compare(oneOf(m.rng, nearMisses...))
			}
		}
	})
}

func TestOnlyDistinctLabelsUseWitnesses(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	r := newRig(t, nil)
	r.writeEvery(podOf("m", "p1", "team", "a", "zone", "x"), 0, 2*day, hour)
	r.writeEvery(podOf("info", "p1", "team", "a"), 0, 2*day, hour)
	r.writeAllColumns()
	r.flush()
	for _, statement := range slices.Concat(labelsOnly, nearMisses) {
		request := sql.Request{SQL: strings.Replace(statement, "WHEN", "time >= '2026-01-01'", 1)}
		if got, want := r.usesWitnesses(request), slices.Contains(labelsOnly, statement); got != want {
			t.Errorf("%s uses witnesses: got %t, want %t", statement, got, want)
		}
	}
	const pods = "SELECT DISTINCT pod FROM m"
	for name, c := range map[string]struct {
		request sql.Request
		want    bool
	}{
		"no filter":         {sql.Request{SQL: pods}, true},
		"the clock":         {sql.Request{SQL: pods + " WHERE time BETWEEN now() - INTERVAL 7 DAY AND now()"}, true},
		"midnight":          {sql.Request{SQL: pods + " WHERE time < date_trunc('day', now()) - to_milliseconds(32289600001)"}, true},
		"a time zone":       {sql.Request{SQL: pods + " WHERE time BETWEEN '2026-01-01' AND current_date", Settings: duck.Settings{Zone: "Asia/Kolkata"}}, true},
		"a parameter":       {sql.Request{SQL: pods + " WHERE time > ?", Params: duck.Params{Positional: []any{"2026-01-02"}}}, true},
		"no certain time":   {sql.Request{SQL: pods + " WHERE time BETWEEN now() - INTERVAL 1 SECOND AND now()"}, false},
		"a NULL bound":      {sql.Request{SQL: pods + " WHERE time > NULL"}, false},
		"nanoseconds":       {sql.Request{SQL: pods + " WHERE time > TIMESTAMP_NS '2026-01-02' AT TIME ZONE 'UTC'"}, false},
		"indexed=false":     {sql.Request{SQL: pods, Scan: true}, false},
		"progressive=false": {sql.Request{SQL: pods, Whole: true}, false},
	} {
		if got := r.usesWitnesses(c.request); got != c.want {
			t.Errorf("with %s: got %t, want %t", name, got, c.want)
		}
	}
}

// The statement may run until its timeout, so the clock could reach the samples that are an hour ahead of each bound.
func TestDistinctLabelsNearMovingBounds(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(_ *rig, o *sql.EngineOptions) { o.Timeout, o.Longest = 2*time.Hour, 2*time.Hour })
	now := time.Now().UnixMilli()
	for pod, at := range map[string]int64{"old": now - 25*hour, "oldest inside": now - 23*hour, "inside": now - hour, "future": now + hour} {
		r.write(point{podOf("m", pod), at, 1})
	}
	r.flush()
	r.write(point{podOf("m", "inside"), now + hour, 1}, point{podOf("m", "oldest inside"), now + hour, 1})
	for _, zone := range []string{"", "Asia/Kolkata"} {
		request := sql.Request{
			SQL: "SELECT DISTINCT pod FROM m WHERE time BETWEEN now() - INTERVAL 24 HOUR AND now() ORDER BY 1", Settings: duck.Settings{Zone: zone},
		}
		r.expect(request, "inside oldest inside")
		if !r.usesWitnesses(request) {
			t.Errorf("no witnesses are used in the zone %q", zone)
		}
	}
}

// The pods end with a staleness marker, and the last range is within one page.
func TestDistinctLabelsReadNoPages(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	for _, pod := range []string{"a", "b"} {
		r.writeEvery(podOf("m", pod), 0, day+hour, minute)
		r.write(point{podOf("m", pod), start + day + hour, math.Float64frombits(value.StaleNaN)})
	}
	r.flush()
	for _, when := range []string{"true", "time > '2026-01-02 00:30:00'", "time BETWEEN '2026-01-01 03:00:00' AND '2026-01-01 03:05:00'"} {
		plan := r.plan("SELECT DISTINCT pod FROM m WHERE " + when)
		if !strings.Contains(plan, "SeriesIndexExec: rows=2 of 2 series") || !strings.Contains(plan, "pages=0, size=0 B, from the page cache=0") {
			t.Errorf("%s: got the plan:\n%s", when, plan)
		}
	}
}

func TestTooManyDistinctLabelsAreScanned(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	memory, err := budget.NewBudget(budget.BudgetOptions{Size: 40_000_000})
	if err != nil {
		t.Fatal(err)
	}
	r := newRig(t, func(_ *rig, o *sql.EngineOptions) { o.Memory, o.MaxFiles = memory, 1 })
	var points []point
	for i := range 15_000 {
		points = append(points, point{podOf("m", fmt.Sprintf("%0500d", i), "team", "a"), start, 1})
	}
	r.write(points...)
	for _, change := range []func(){func() {}, r.flush} {
		change()
		many, few := sql.Request{SQL: "SELECT count(DISTINCT pod) FROM m"}, sql.Request{SQL: "SELECT DISTINCT team FROM m"}
		r.expect(many, "15000")
		r.expect(few, "a")
		if r.usesWitnesses(many) || !r.usesWitnesses(few) {
			t.Error("only the teams should fit in memory")
		}
	}
}

// BenchmarkDistinctLabels shows how the cost grows with the samples of a series, if they are denser and if they are in more files.
func BenchmarkDistinctLabels(b *testing.B) {
	for _, size := range []struct{ files, samples int }{{2, 500}, {2, 5000}, {20, 500}} {
		r := newRig(b, nil)
		for d := range int64(size.files) {
			r.writeHosts("m", 2000, size.samples, start+d*day)
			r.flush()
		}
		for _, whole := range []bool{true, false} {
			b.Run(fmt.Sprintf("files=%d,samples=%d,whole=%t", size.files, size.samples, whole), func(b *testing.B) {
				request := sql.Request{SQL: "SELECT DISTINCT rack FROM m", Whole: whole}
				r.mustAsk(request)
				cpu := cpuMillis(b)
				for b.Loop() {
					r.mustAsk(request)
				}
				b.ReportMetric((cpuMillis(b)-cpu)/float64(b.N), "cpu-ms/op")
			})
		}
	}
}
