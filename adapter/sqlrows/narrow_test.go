package sqlrows

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/internal/seed"
	"herringbone/sql"
	"herringbone/sql/duck"
	"herringbone/storage/aggregate"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

func podOf(metric, pod string, more ...string) labels.Labels {
	return labels.NewBuilder(labels.FromStrings(more...)).Set("__name__", metric).Set("pod", pod).Labels()
}

// hoursOf is the expression for a time in hours since the start.
func hoursOf(time string) string { return fmt.Sprintf("(epoch_ms(%s) - %d) // %d", time, start, hour) }

// expectNarrowed checks the rows of a statement, however they are delivered, and whether its tables are narrowed.
func (r *rig) expectNarrowed(request sql.Request, narrowed bool, want string) {
	r.t.Helper()
	for _, request.Scan = range []bool{false, true} {
		r.expect(request, want)
	}
	if request.Filter.Restricts() { // It cannot use EXPLAIN.
		return
	}
	request.SQL = "EXPLAIN " + request.SQL
	if plan := strings.Join(r.mustAsk(request), "\n"); strings.Contains(plan, "NarrowExec") != narrowed {
		r.t.Errorf("%s is narrowed: got %t, want %t", request.SQL, !narrowed, narrowed)
	}
}

func TestSubqueriesFetchLittle(t *testing.T) {
	t.Parallel()
	rng, r := seed.Rand(t), newRemoteRig(t, 1<<30, 1<<30)
	for d := range int64(9) {
		pod := fmt.Sprint("batch-", d)
		r.writeNoise(rng, start+d*day, day, 960, podOf("m", "web"), podOf("m", pod))
		r.writeNoise(rng, start+d*day, day, 4, podOf("info", "web", "team", "web"), podOf("info", pod, "team", pod))
	}
	r.flush()
	r.mustAsk(sql.Request{SQL: "SELECT count(*) FROM samples"}) // The indexes stay in memory from now on.
	const lastDay, firstDay = "FROM m WHERE time >= '2026-01-09'", "FROM m WHERE time < '2026-01-02'"
	const onePod, oneTeam = "FROM m WHERE pod = 'batch-3'", "FROM info WHERE team = 'batch-3'"
	for _, c := range [][]string{
		{"FROM m WHERE time = (SELECT max(time) FROM m)", lastDay},
		{"FROM m WHERE time IN (SELECT max(time) FROM m)", lastDay},
		{"FROM m WHERE time > (SELECT max(time) FROM m) - INTERVAL 1 HOUR", lastDay},
		{"FROM m WHERE time < (SELECT min(time) + INTERVAL 1 HOUR FROM info)", firstDay},
		{"FROM (WITH newest AS (SELECT max(time) AS t FROM m) FROM m JOIN newest ON time = t)", lastDay},
		{"FROM (SELECT min(time), max(time) FROM m)", firstDay, lastDay},
		{"FROM m WHERE pod IN (SELECT pod " + oneTeam + ")", onePod, oneTeam},
		{"FROM m JOIN info USING (pod) WHERE team = 'batch-3'", onePod, oneTeam},
		{"FROM (SELECT DISTINCT pod " + oneTeam + ") LEFT JOIN (SELECT pod, max(value) FROM m GROUP BY 1) USING (pod)", onePod, oneTeam},
	} {
		r.checkFetches(c[0], c[1:]...)
	}
}

// Each series is selected for at most one of the two times, so their number is no reason to scan the file.
func TestEndsOfShortSeriesAreReadByIndex(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	var points []point
	for i := range int64(600) {
		points = append(points, point{podOf("m", fmt.Sprint("pod-", i)), start + i*minute, 1})
	}
	r.write(points...)
	r.flush()
	if plan := r.plan("SELECT min(time), max(time) FROM m"); !strings.Contains(plan, "SeriesIndexExec: rows=2 of 2 series") {
		t.Errorf("got the plan:\n%s", plan)
	}
}

// The index has the hours 0 to 95. The first day is deleted, as is the end of pod b, and pod a ends with a staleness marker.
func TestExtentsComeFromRows(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	r.writeEvery(podOf("m", "a"), 0, 80*hour, hour)
	r.write(point{podOf("m", "a"), start + 90*hour, math.Float64frombits(value.StaleNaN)})
	r.writeEvery(podOf("m", "b"), 0, 96*hour, hour)
	r.writeEvery(podOf("other", "a", "team", "x"), 0, 96*hour, hour)
	r.hide(manifest.Tombstone{Matchers: []*labels.Matcher{matcher(labels.MatchEqual, "pod", "b")}, MinT: start + 41*hour, MaxT: start + 96*hour})
	r.hide(manifest.Tombstone{Matchers: []*labels.Matcher{matcher(labels.MatchEqual, "__name__", "m")}, MinT: start, MaxT: start + day - 1})
	span := "SELECT " + hoursOf("min(time)") + ", " + hoursOf("max(time)") + " FROM "
	const newest = "SELECT pod, value FROM m WHERE time = (SELECT max(time) FROM m) ORDER BY 1"
	for _, c := range []struct {
		statement string
		narrowed  bool
		want      string
	}{
		{span + "m", true, "24|79"},
		{span + "m x WHERE x.pod NOT LIKE 'a%' AND time > '2026-01-02 05:00:00'", true, "30|40"},
		{span + `"m@2h"`, true, "24|80"},
		{span + "samples WHERE pod = 'b'", true, "24|40"},
		{newest, true, "a|79"},
		{"SELECT value FROM other WHERE time = (SELECT max(time) FROM m WHERE pod = 'b')", true, "40"},
		{"SELECT count(*) FROM m WHERE value < 30 OR time = (SELECT max(time) FROM m)", true, "13"},
		{"SELECT count(*) FROM other WHERE time > coalesce((SELECT max(time) FROM m WHERE pod = 'none'), '2026-01-04')", false, "23"},
		{span + "m WHERE value < 50", false, "24|49"},
		{span + "m WHERE pod = 'B' COLLATE NOCASE", false, "24|40"},
		{"SELECT count(*), max(time) > min(time) FROM m", false, "73|true"},
		{"SELECT value FROM other WHERE time = (SELECT max(time) FROM m WHERE team = 'x' AND pod = 'b')", false, "40"},
		{"SELECT value FROM m x WHERE time = (SELECT max(time) FROM m WHERE pod = x.pod) ORDER BY 1", false, "40 79"},
	} {
		r.expectNarrowed(sql.Request{SQL: c.statement}, c.narrowed, c.want)
	}
	r.expectNarrowed(sql.Request{SQL: newest, Filter: r.filter(`{pod="b"}`)}, true, "b|40")
	r.expectNarrowed(sql.Request{SQL: newest, Filter: r.filter(`{pod="b"}`, `{team="x"}`)}, true, "b|40")
	r.expectNarrowed(sql.Request{
		SQL: "SELECT value + ? FROM m WHERE pod = ? AND time = (SELECT max(time) FROM m WHERE pod = ?)", Params: duck.Params{Positional: []any{1.0, "a", "b"}},
		Settings: duck.Settings{Zone: "Asia/Kolkata"},
	}, true, "41")

	r.write(point{podOf("m", "a"), start + 79*hour, -1}, point{podOf("m", "c"), start + 79*hour, -2}, point{podOf("m", "c"), start + 3*hour, -3})
	r.expectNarrowed(sql.Request{SQL: newest}, true, "a|-1 c|-2")
	r.expectNarrowed(sql.Request{SQL: span + "m"}, true, "3|79")
	r.writeEvery(podOf("m", "many"), 100*hour, 101*hour, 100) // These unflushed rows go to a file.
	r.expectNarrowed(sql.Request{SQL: newest}, true, "many|35999")
	r.expectNarrowed(sql.Request{SQL: span + "m"}, true, "3|100")
}

// Every pod has two samples. Team x has the pods a and new, and a series without a pod.
func TestLabelValuesNarrowOnlyWhatMustMatch(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	for i, pod := range []string{"a", "b", "deleted", "new", ""} { // Each has its own file.
		r.writeEvery(podOf("m", pod), int64(i)*day, int64(i)*day+2*hour, hour)
	}
	for pod, team := range map[string]string{"a": "x", "b": "y", "deleted": "x", "": "x"} {
		r.write(point{podOf("info", pod, "team", team), start, 1})
	}
	r.hide(manifest.Tombstone{Matchers: []*labels.Matcher{matcher(labels.MatchEqual, "pod", "deleted"), matcher(labels.MatchEqual, "team", "x")}, MinT: start, MaxT: start})
	r.write(point{podOf("info", "new", "team", "x"), start, 1})
	const team = "(SELECT pod FROM info WHERE team = 'x')"
	for _, c := range []struct {
		from     string
		narrowed bool
		want     string
	}{
		{"m WHERE pod IN " + team, true, "4"},
		{`"m@1h" WHERE pod IN ` + team, true, "4"},
		{"m WHERE pod IN (SELECT pod FROM info WHERE team = 'none')", true, "0"},
		{"m WHERE pod IN (SELECT pod FROM info WHERE team <> 'none' ORDER BY pod LIMIT 1)", true, "2"},
		{"m JOIN " + team + " USING (pod)", true, "4"},
		{"m, info WHERE m.pod = info.pod AND team = 'x'", true, "4"},
		{team + " LEFT JOIN m USING (pod)", true, "5"},
		{"m WHERE pod IN " + team + " UNION ALL SELECT count(*) FROM m ORDER BY 1", true, "4 10"},
		{"m LEFT JOIN " + team + " USING (pod)", false, "10"},
		{"m FULL JOIN " + team + " USING (pod)", false, "11"},
		{"m ANTI JOIN " + team + " USING (pod)", false, "6"},
		{"m JOIN " + team + " i ON m.pod IS NOT DISTINCT FROM i.pod", false, "6"},
		{"m WHERE pod NOT IN (SELECT pod FROM info WHERE team = 'y')", false, "6"},
		{"m WHERE pod IN " + team + " OR value = 0", false, "7"},
		{"m WHERE pod IN (SELECT pod COLLATE NOCASE FROM info WHERE team = 'x')", false, "4"},
		{"m WHERE pod IN (SELECT 'b' AS pod FROM info WHERE team = 'x')", false, "2"},
		{"m WHERE pod IN (SELECT pod FROM info WHERE team = 'x' UNION ALL SELECT 'b')", false, "6"},
		{"m WHERE pod IN (SELECT pod FROM info)", false, "6"},
	} {
		r.expectNarrowed(sql.Request{SQL: "SELECT count(*) FROM " + c.from}, c.narrowed, c.want)
	}
	r.expectNarrowed(sql.Request{SQL: "SELECT count(*) FROM m WHERE pod IN " + team, Filter: r.filter(`{pod="a"}`, `{__name__="m"}`)}, true, "2")

	var many []point
	for i := range 1000 {
		many = append(many, point{podOf("info", fmt.Sprint("pod-", i), "team", "x"), start, 1})
	}
	r.write(many...)
	r.expectNarrowed(sql.Request{SQL: "SELECT count(*) FROM m WHERE pod IN " + team}, false, "4")
}

// The raw samples of the first day are dropped, which were all that the job old had.
func TestNarrowingAndDroppedSamples(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	for _, metric := range []string{"c", "d"} {
		r.writeEvery(labels.FromStrings("__name__", metric, "job", "old", "Zone", "a"), 0, day, hour)
	}
	r.downsample(0, hour, true)
	for _, metric := range []string{"c", "d"} {
		r.writeEvery(labels.FromStrings("__name__", metric, "job", "new", "Zone", "a"), day, 3*day, hour)
	}
	r.flush()
	for _, statement := range []string{
		"SELECT min(time), max(time) FROM c",
		"SELECT count(*) FROM c WHERE time = (SELECT min(time) FROM c)",
		"SELECT count(*) FROM c WHERE time = (SELECT max(time) FROM c WHERE job = 'old')",
		"SELECT count(*) FROM c WHERE time > (SELECT max(time) FROM c) - INTERVAL 60 HOUR",
		"SELECT count(*) FROM c JOIN d USING (job) WHERE c.Zone = 'a' AND d.Zone = 'a'",
		"SELECT count(*) FROM c WHERE Zone IN (SELECT Zone FROM d WHERE job = 'new')",
	} {
		r.expectRefusal(sql.Request{SQL: statement}, "dropped raw samples")
	}
	for statement, want := range map[string]string{
		"SELECT value FROM c WHERE time = (SELECT max(time) FROM c)":                                                   "47",
		"SELECT count(*) FROM c WHERE job IN (SELECT job FROM d WHERE job LIKE 'n%')":                                  "48",
		`SELECT job, count FROM "c@1h" WHERE time = (SELECT min(time) FROM "c@1h")`:                                    "old|1",
		`SELECT job, count, last FROM "c@2h" WHERE time = (SELECT min(time) FROM "c@1h" WHERE job = 'new') ORDER BY 1`: "new|1|0 old|1|23",
	} {
		r.expectNarrowed(sql.Request{SQL: statement}, true, want)
	}
}

// interruptedStore calls a function before each view is made, which starts with a check for dropped samples.
type interruptedStore struct {
	sql.Store
	interrupt *func()
}

func (s interruptedStore) Resolutions(ctx context.Context, t series.Tenant, q series.Query) ([]aggregate.Resolution, error) {
	(*s.interrupt)()
	return s.Store.Resolutions(ctx, t, q)
}

// A first look and the statement see the same rows, whenever a change comes between their reads.
func TestNarrowedTablesKeepTheirSnapshot(t *testing.T) {
	t.Parallel()
	var interrupt func()
	r := newRig(t, func(_ *rig, o *sql.EngineOptions) { o.Store = interruptedStore{o.Store, &interrupt} })
	r.writeEvery(podOf("m", "a"), 0, 3*day, hour)
	r.writeEvery(podOf("info", "a", "team", "x"), 0, 2*day, hour)
	newest, pods := start+2*day, 0
	changes := map[string]func(){
		"a flush": r.flush,
		"a newer sample": func() {
			newest += hour
			r.write(point{podOf("info", "a", "team", "x"), newest, 1})
		},
		"a new series, flushed": func() {
			r.write(point{podOf("info", fmt.Sprint("pod-", pods), "team", "x"), start, 1})
			r.flush()
		},
		"a delete of the newest sample": func() {
			r.hide(manifest.Tombstone{Matchers: []*labels.Matcher{matcher(labels.MatchEqual, "team", "x")}, MinT: newest, MaxT: newest})
		},
	}
	r.flush()
	for _, name := range slices.Sorted(maps.Keys(changes)) {
		for _, statement := range []string{
			"SELECT count(*), max(time) FROM info WHERE time >= (SELECT max(time) FROM info)",
			"SELECT count(m.value), count(*) FROM (SELECT DISTINCT pod FROM info WHERE team = 'x') LEFT JOIN m USING (pod)",
		} {
			for when := range 2 {
				pods++
				r.write(point{podOf("m", fmt.Sprint("pod-", pods)), start, 1})
				changes["a newer sample"]()
				interrupt = func() {}
				want := r.mustAsk(sql.Request{SQL: statement, Whole: true})
				views := 0
				interrupt = func() {
					if views++; views == when+1 {
						changes[name]()
					}
				}
				if got := r.mustAsk(sql.Request{SQL: statement}); !slices.Equal(got, want) || views <= when {
					t.Errorf("%s after %s before view %d of %d: got %v, want %v", statement, name, when+1, views, got, want)
				}
			}
		}
	}
}

// The files of a first look do not count twice.
func TestNarrowingKeepsWithinMaxFiles(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(_ *rig, o *sql.EngineOptions) { o.MaxFiles = 3 })
	r.writeEvery(podOf("m", "a"), 0, 3*day, hour)
	r.flush()
	r.expectNarrowed(sql.Request{SQL: "SELECT count(*) FROM m WHERE time < (SELECT max(time) FROM m)"}, true, "71")
}
