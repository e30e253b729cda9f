package sqlrows

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/sql"
	"herringbone/sql/worker"
	"herringbone/storage/aggregate"
	"herringbone/storage/manifest"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

const minute = int64(60_000)

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// downsample flushes, and commits the aggregates of the matching raw series of a day, which counts from start.
func (r *rig) downsample(d, resolution int64, dropped bool, matchers ...*labels.Matcher) {
	r.t.Helper()
	r.flush()
	set, err := r.store.Select(r.t.Context(), tenant, series.Query{Matchers: matchers, MinT: start + d*day, MaxT: start + (d+1)*day - 1})
	r.must(err)
	u, byName := unit{start/day + d, 1, map[string]*aggregate.Buckets{}}, map[string]labels.Labels{}
	for set.Next() {
		var samples series.Samples
		r.must(set.At().Read(&samples))
		if ls := set.At().Labels(); samples.Len() > 0 {
			byName[ls.String()], u.series[ls.String()] = ls, &aggregate.Buckets{}
			aggregate.Append(u.series[ls.String()], &samples, resolution)
		}
	}
	r.must(set.Close())
	r.removeFiles(d, manifest.Aggregates(resolution))
	if len(byName) > 0 {
		r.commitUnit(u, byName, resolution, dropped)
	}
	if dropped {
		r.removeFiles(d, manifest.Samples)
	}
}

func (r *rig) removeFiles(d int64, kind manifest.Kind) {
	r.t.Helper()
	r.tokens++
	edit := manifest.Edit{Token: fmt.Sprint("remove-", r.tokens)}
	for _, f := range r.store.Snapshot().Files(tenant, kind, start+d*day, start+(d+1)*day-1) {
		edit.Remove = append(edit.Remove, f.ID)
	}
	if len(edit.Remove) > 0 {
		_, err := r.catalog.Commit(r.t.Context(), edit)
		r.must(err)
	}
}

// writeEvery writes the values 0, 1, 2 and so on, at start + from and then at every step before start + to.
func (r *rig) writeEvery(ls labels.Labels, from, to, step int64) {
	r.t.Helper()
	var points []point
	for at := from; at < to; at += step {
		points = append(points, point{ls, start + at, float64(len(points))})
	}
	r.write(points...)
}

// expect checks the rows of a statement, which are joined by spaces.
func (r *rig) expect(request sql.Request, want string) {
	r.t.Helper()
	if rows, err := r.ask(request); err != nil || strings.Join(rows, " ") != want {
		r.t.Errorf("%s with %s: got %.300q, %v, want %q", request.SQL, request.Filter, rows, err, want)
	}
}

// expectRefusal checks that a statement fails with HTTP 422, and a message that contains some texts.
func (r *rig) expectRefusal(request sql.Request, texts ...string) {
	r.t.Helper()
	rows, err := r.ask(request)
	if err == nil {
		r.t.Errorf("%s with %s: got the rows %.300q, want an error", request.SQL, request.Filter, rows)
		return
	}
	f := sql.Explain(err)
	if f.Status != http.StatusUnprocessableEntity || slices.ContainsFunc(texts, func(s string) bool { return !strings.Contains(f.Message, s) }) {
		r.t.Errorf("%s with %s: got %d %q, want 422 with %q", request.SQL, request.Filter, f.Status, f.Message, texts)
	}
}

// intervalModel is a store whose days are downsampled in various ways, and all samples that it should have.
type intervalModel struct {
	*rig
	rng     *rand.Rand
	all     []labels.Labels
	samples []map[int64]float64 // By position in all.
	dropped map[int64]bool      // By day. Their samples are left in rows of 5 minutes.
}

const modelDays = 4

func TestIntervalsHaveAllSamples(t *testing.T) {
	inBothStores(t, func(t *testing.T, r *rig, emptyCache func()) {
		m := &intervalModel{rig: r, rng: seed.Rand(t), all: stepSeries(), dropped: map[int64]bool{}}
		for i := range m.all {
			m.samples = append(m.samples, map[int64]float64{})
			for d := range int64(modelDays) {
				m.writeSome(i, d)
			}
		}
		for d := range int64(modelDays - 1) {
			m.downsample(d, 5*minute, false)
		}
		for range tier.Size(12, 30, 300) {
			change := m.change()
			emptyCache()
			m.check(change)
		}
	})
}

// writeSome writes samples around both ends of a day. They often overwrite others, or are exactly at the end of an interval.
func (m *intervalModel) writeSome(i int, d int64) {
	var points []point
	for offset := int64(0); offset < 2*hour; offset += (1 + m.rng.Int64N(6)) * minute {
		p := point{m.all[i], start + d*day + offset, float64(m.rng.IntN(100))}
		if offset >= hour {
			p.t += day - 2*hour
		}
		if _, exists := m.samples[i][p.t]; !exists && m.rng.IntN(10) == 0 {
			p.v = math.Float64frombits(value.StaleNaN)
		}
		m.samples[i][p.t], points = p.v, append(points, p)
	}
	m.write(points...)
}

func (m *intervalModel) change() string {
	d, i := m.rng.Int64N(modelDays), m.rng.IntN(len(m.all))
	if m.dropped[d] { // Only noon is certain to be outside every stored row.
		at := start + d*day + 12*hour + m.rng.Int64N(hour)
		m.samples[i][at] = 7
		m.write(point{m.all[i], at, 7})
		return fmt.Sprint("a sample beside the dropped ones of day ", d)
	}
	switch m.rng.IntN(7) {
	case 0:
		m.writeSome(i, d)
		return fmt.Sprint("late samples on day ", d)
	case 1:
		m.writeSome(i, d)
		m.flush()
		return fmt.Sprint("flushed late samples on day ", d)
	case 2:
		from := start + d*day + oneOf(m.rng, 0, 7*minute, day-10*minute)
		t := m.hide(manifest.Tombstone{Matchers: []*labels.Matcher{matcher(labels.MatchEqual, "Zone", m.all[i].Get("Zone"))}, MinT: from, MaxT: from + m.rng.Int64N(10*minute)})
		for k, ls := range m.all {
			maps.DeleteFunc(m.samples[k], func(at int64, _ float64) bool { return t.HidesSeries(ls) && t.MinT <= at && at <= t.MaxT })
		}
		return fmt.Sprint("a delete on day ", d)
	case 3:
		m.downsample(d, oneOf(m.rng, 5*minute, hour), false, matcher(labels.MatchEqual, "job", m.all[i].Get("job")))
		return fmt.Sprint("downsampling one job of day ", d)
	case 4:
		m.dropped[d] = true
		m.downsample(d, 5*minute, true)
		return fmt.Sprint("dropping day ", d)
	}
	m.downsample(d, oneOf(m.rng, 5*minute, hour), false)
	return fmt.Sprint("downsampling day ", d)
}

func (m *intervalModel) check(change string) {
	m.t.Helper()
	for name, resolution := range map[string]int64{"5m": 5 * minute, "1h": hour} {
		m.compare(change, name, resolution, restrict.Filter{}, start-day, start+9*day)
	}
	from := start + m.rng.Int64N(modelDays)*day + (m.rng.Int64N(9)-4)*10*minute
	filter := oneOf(m.rng, m.filter(`{Zone!="b"}`), m.filter(`{job="shop"}`, `{Zone="a"}`))
	m.compare(change, "5m", 5*minute, filter, from, from+oneOf(m.rng, 0, hour, day))
	m.compare(change, "1d", day, filter, from, from+2*day)
	m.sameAsWhole(sql.Request{SQL: timeOrdered(m.rng, `"c@5m"`, "sum", "true"), Filter: filter})
	m.checkFirstRows(sql.Request{SQL: `FROM "c@1h"`}, oneOf(m.rng, 1, 20, 200))
}

func (m *intervalModel) compare(change, name string, resolution int64, filter restrict.Filter, minEnd, maxEnd int64) {
	m.t.Helper()
	var want []string
	for i, ls := range m.all {
		samples := series.Samples{Times: slices.Sorted(maps.Keys(m.samples[i]))}
		for _, at := range samples.Times {
			samples.Values = append(samples.Values, m.samples[i][at])
		}
		var a aggregate.Buckets
		aggregate.Append(&a, &samples, resolution)
		for k, end := range a.Ends {
			if a.Counts[k] > 0 && minEnd <= end && end <= maxEnd && filter.Allows(ls) {
				want = append(want, fmt.Sprintf("%s|%s|%d|%d|%v|%v|%v|%v|%v|%d|%d|%v", ls.Get("job"), ls.Get("Zone"), end,
					a.Counts[k], a.Mins[k], a.Maxs[k], a.Sums[k], a.Firsts[k], a.Lasts[k], a.FirstTimes[k], a.LastTimes[k], a.Increases[k]))
			}
		}
	}
	statement := fmt.Sprintf(`SELECT coalesce(job, ''), coalesce(Zone, ''), epoch_ms(time), count, min, max, sum, first, last,
		epoch_ms(first_time), epoch_ms(last_time), increase_within FROM "c@%s" WHERE time BETWEEN %s AND %s`, name, instant(minEnd), instant(maxEnd))
	got := m.mustAsk(sql.Request{SQL: statement, Filter: filter})
	slices.Sort(got)
	slices.Sort(want)
	if diff := gocmp.Diff(want, got, equateEmpty); diff != "" {
		m.t.Fatalf("after %s: %s with %s (-want +got):\n%.4000s", change, statement, filter, diff)
	}
}

func TestOnlyMissingIntervalsAreComputed(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	shop, web := jobSeries("shop", "a"), jobSeries("web", "a")
	r.writeEvery(shop, 1, 3*day, hour)
	r.writeEvery(web, day+1, 2*day, hour)
	for d := range int64(2) {
		r.downsample(d, hour, false, matcher(labels.MatchEqual, "job", "shop"))
	}
	for statement, want := range map[string]int{
		`SELECT count(*) FROM "c@1h"`:                           2, // The job web, and the last day.
		`SELECT count(*) FROM "c@1h" WHERE job = 'shop'`:        1,
		`SELECT count(*) FROM "c@1h" WHERE time < '2026-01-02'`: 0,
		`FROM "c@1h" LIMIT 5`:                                   0,
		`FROM "c@1h" ORDER BY time LIMIT 5`:                     0,
		`FROM "c@1h" ORDER BY time DESC LIMIT 5`:                1,
		`SELECT max(time) FROM "c@10m"`:                         1,
		`FROM "c@10m" LIMIT 5`:                                  1,
	} {
		if plan := r.plan(statement); strings.Count(plan, "ComputeExec: rows=24 of 1 series") != want || strings.Count(plan, "ComputeExec") != want {
			t.Errorf("%s: want %d computed periods, got:\n%s", statement, want, plan)
		}
	}
}

func TestFinerIntervalsBesideCoarserOnes(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	shop := jobSeries("shop", "a")
	total := func(where string) sql.Request {
		return sql.Request{SQL: `SELECT count(*), sum(count)::BIGINT FROM "c@5m" WHERE ` + where}
	}
	r.writeEvery(shop, 1, 4*day, 10*minute)
	for d := range int64(3) {
		r.downsample(d, 5*minute, false)
	}
	r.write(point{shop, start + 20*minute + 1, 2.5}) // Of the hourly row, this changes only the sum.
	for d := range int64(3) {
		r.downsample(d, hour, true)
	}
	r.removeFiles(1, manifest.Aggregates(5*minute))

	r.expectRefusal(total("time < '2026-01-02'"), `"c@5m"`, "2026-01-01T00:00:00.001Z", `query the table "c@1h"`)
	r.expect(total("time > '2026-01-01 01:00:00' AND time <= '2026-01-02'"), "138|138")
	r.expectRefusal(total("time = '2026-01-02 12:20:00'"), `query the table "c@1h"`)
	r.expectRefusal(sql.Request{SQL: `FROM "c@90m"`}, `query the table "c@3h"`)
	r.expect(sql.Request{SQL: `SELECT sum(count)::BIGINT FROM "c@3h"`}, "576")
	r.expect(sql.Request{SQL: `SELECT count(*) FROM (FROM "c@5m" ORDER BY time DESC LIMIT 100)`}, "100")
	r.expect(sql.Request{SQL: `SELECT count(*) FROM (FROM "c@5m" LIMIT 200)`}, "200")

	const third = "time > '2026-01-03' AND time < '2026-01-04'"
	r.expect(total(third), "144|144")
	if plan := r.plan(total(third).SQL); strings.Contains(plan, "ComputeExec") {
		t.Errorf("rows that add up to the hourly ones are not scanned:\n%s", plan)
	}
	r.write(point{shop, start + 2*day + 58*minute, 1}) // After the last sample of its hour.
	r.expect(total(third), "145|145")
	r.hide(manifest.Tombstone{Matchers: []*labels.Matcher{matcher(labels.MatchEqual, "job", "shop")}, MinT: start + 2*day + hour + 1, MaxT: start + 2*day + 2*hour})
	r.expect(total(third), "139|139")
}

func TestIntervalsOfHiddenSeriesDoNotMatter(t *testing.T) {
	t.Parallel()
	p := &tap{t: t}
	r := rigSetup{workers: func(o *worker.Options) {
		p.install(o)
		o.TempBytes = 1 << 20
	}}.open(t, nil)
	r.writeEvery(jobSeries("billing", mark), 1, day, hour)
	r.downsample(0, day, true)
	for _, ls := range []labels.Labels{jobSeries("billing", mark), jobSeries("shop", "a")} {
		r.writeEvery(ls, day+1, 2*day, hour)
		r.flush()
		r.writeEvery(ls, 2*day+1, 3*day, hour)
	}
	for _, filter := range []restrict.Filter{r.filter(`{job="shop"}`), r.filter(`{job="shop"}`, `{Zone="a"}`)} {
		r.expect(sql.Request{SQL: `SELECT sum(count)::BIGINT FROM "c@1h"`, Filter: filter}, "48")
		if seen, files := p.take(); bytes.Contains(seen, []byte(mark)) || len(files) != 2 {
			t.Errorf("with %s, the worker got a hidden series, or %d files instead of 2", filter, len(files))
		}
	}
	r.expectRefusal(sql.Request{SQL: `SELECT sum(count)::BIGINT FROM "c@1h"`}, `"c@1d"`)
}

func TestComputedIntervalsAreLimited(t *testing.T) {
	t.Parallel()
	r := rigSetup{tempBytes: 20 << 10}.open(t, nil)
	r.writeNoise(seed.Rand(t), start, day, 6000, jobSeries("shop", "a"))
	r.expect(sql.Request{SQL: `SELECT sum(count)::BIGINT FROM "c@1d"`}, "6000")
	r.expectRefusal(sql.Request{SQL: `SELECT sum(count)::BIGINT FROM "c@10s"`}, "sql.max_temp")
}

func TestIntervalsRefuseNativeHistograms(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	r.writeEvery(jobSeries("shop", "a"), 1, hour, minute)
	r.writeHistogram(jobSeries("web", "a"), start+30*minute)
	for range 2 {
		r.expectRefusal(sql.Request{SQL: `FROM "c@5m"`}, "native histograms", `query the table "c"`)
		r.expect(sql.Request{SQL: `SELECT sum(count)::BIGINT FROM "c@5m" WHERE job = 'shop'`}, "60")
		r.expect(sql.Request{SQL: `SELECT sum(count)::BIGINT FROM "c@5m" WHERE time < '2026-01-01 00:30:00' OR time > '2026-01-01 00:31:00'`}, "55")
		r.downsample(0, 5*minute, false, matcher(labels.MatchEqual, "job", "shop"))
	}
}

func (r *rig) writeHistogram(ls labels.Labels, at int64) {
	r.t.Helper()
	w, err := r.store.Append(r.t.Context(), tenant, &series.Batch{
		Entries:    []series.Entry{{Key: series.AppendKey(nil, ls), Histograms: 1}},
		Histograms: []series.Histogram{{T: at, FH: &histogram.FloatHistogram{Count: 1, ZeroCount: 1}}},
	})
	if err != nil || len(w.Rejected) > 0 {
		r.t.Fatal(err, w.Rejected)
	}
}

func TestIncreaseIsNoColumn(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	r.writeEvery(labels.FromStrings("__name__", "c", "increase", "label"), 1, hour, minute)
	for _, statement := range []string{
		`SELECT sum(increase) FROM "c@5m"`, `SELECT sum(t.Increase), min(first), max(last) FROM "c@5m" t`,
		`SELECT sum(increase) AS increase FROM (FROM "c@5m")`, `FROM "c@5m" WHERE increase > 0 LIMIT 1`,
	} {
		_, err := r.ask(sql.Request{SQL: statement})
		if err == nil || !strings.Contains(err.Error(), "FROM promql('increase(c[30d])', now(), now(), '1m')") {
			t.Errorf("%s: got %v", statement, err)
		}
	}
	r.expect(sql.Request{SQL: `SELECT label_increase, sum(increase_within) AS increase FROM "c@5m" GROUP BY 1 ORDER BY increase`}, "label|48")
}
