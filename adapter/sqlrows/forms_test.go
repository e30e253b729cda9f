package sqlrows

import (
	"math"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/sql"
	"herringbone/sql/duck"
	"herringbone/sql/pgcatalog"
	"herringbone/storage/manifest"
	"herringbone/storage/restrict"
)

// forms are the kinds of statement whose reads can be limited, with variants that look alike but need all rows.
//
// <name> stands for one of fragments[name], and <name x.> also qualifies the columns in it, which are written ~time. @a and @b
// are different tables, which have the columns time, pod and zone. # is a day of the history.
var forms = []struct {
	name       string
	statements []string
}{
	{"constant subqueries", []string{
		"SELECT time, pod FROM @a WHERE <operand> <op> (SELECT <at>)",
		"<period> SELECT time, pod FROM @a WHERE <operand> <op> <since>",
		"<period> SELECT time, pod FROM @a, period WHERE time >= since AND <operand> < period.since + <width>",
		"<period> SELECT time, pod FROM period <join> @a ON <operand> <op> since",
		"<period> SELECT time, pod FROM @a <join> period ON pod = <pod> WHERE time <op> coalesce(since, <at>)",
		"<period> SELECT time, pod FROM @a WHERE time >= coalesce((SELECT since FROM period <empty>), '2020-01-01')",
		"WITH other AS (SELECT <at> AS time) SELECT time, pod FROM @m WHERE time <op> (SELECT time FROM other)",
	}},
	{"buckets", []string{
		"SELECT time, pod FROM @a WHERE <bucket> <op> <at>",
		"SELECT time, pod FROM @a WHERE time_bucket('1 month', time) = '2025-10-01 00:00:00+00'",
		"SELECT time, pod FROM @a WHERE <bucket> BETWEEN <at> AND <at> + <width>",
		"SELECT time, pod FROM @a WHERE <bucket> <op> time_bucket(<width>, <at>) AND <label>",
	}},
	{"ON", []string{
		"SELECT <pair> FROM @a x <join> @b y ON <key> AND <filter x.> AND <filter y.>",
		"SELECT <pair> FROM @a x <join> @b y ON <key> AND <filter y.> WHERE <filter x.>",
		"SELECT <pair> FROM @a x LEFT JOIN @b y ON <key> AND <filter y.> WHERE y.pod IS NULL",
		"SELECT <pair>, z.pod FROM @m x <join> @info y ON <key> AND <filter y.> <join> @other z ON z.time = y.time AND <filter z.>",
		"SELECT <pair> FROM @a x ASOF JOIN @b y ON x.pod = y.pod AND x.zone = y.zone AND x.time >= y.time WHERE <filter x.> AND <filter y.>",
	}},
	{"equalities in WHERE", []string{
		"SELECT <pair> FROM @a x, @b y WHERE <key> AND <filter x.>",
		"SELECT <pair> FROM @a x <join> @b y ON x.zone = y.zone WHERE <key> AND <filter y.>",
		"SELECT <pair> FROM @a x, @b y WHERE x.pod = y.pod AND x.time <op> y.time AND x.time::date = '#'",
		"SELECT <pair> FROM @a x, @b y WHERE x.time = y.time AND x.pod IS NOT DISTINCT FROM y.pod AND <filter x.>",
	}},
	{"GROUP BY", []string{
		"SELECT * FROM (SELECT time, zone, count(*) FROM @a GROUP BY time, zone) g WHERE <bound>",
		"SELECT * FROM (SELECT time, pod, zone, count(*) FROM @a GROUP BY <groups>) g WHERE <filter>",
		"SELECT * FROM (SELECT <operand> AS t, zone, count(*), max(time) FROM @a GROUP BY 1, <zones>) g WHERE t <op> <at>",
		"SELECT * FROM (SELECT y.pod, y.zone, count(*) FROM @a x <join> @b y ON <key> GROUP BY 1, 2 HAVING count(*) > 1) g WHERE <label>",
		"SELECT * FROM (SELECT pod, zone, count(*) FROM @a GROUP BY <rollup>) g WHERE zone IS DISTINCT FROM 'a'",
		"SELECT * FROM (SELECT pod, max(time) FROM @a GROUP BY pod) g WHERE pod LIKE <pod>",
		"SELECT * FROM (SELECT pod, zone, max(time) AS time FROM @a GROUP BY pod, zone) g WHERE <filter>",
		"SELECT * FROM (SELECT time, row_number() OVER (ORDER BY time) FROM @a GROUP BY time) g WHERE time >= <at>",
	}},
	{"aliases and VALUES", []string{
		"SELECT <operand> AS t, pod FROM @a WHERE t <op> <at>",
		"SELECT <operand> AS time, pod FROM @a WHERE time <op> <at>",
		"SELECT time AS t, pod FROM @a WHERE t <op> <at> AND <label> ORDER BY time DESC, pod LIMIT 3",
		"SELECT time AS zone, pod FROM @a WHERE zone = 'a'",
		"SELECT <operand y.> AS t, x.pod FROM @a x <join> @b y ON <key> WHERE t <op> <at>",
		"WITH p AS (SELECT <at> AS b, b - <width> AS a) SELECT time, pod FROM @a, p WHERE time BETWEEN a AND b",
		"WITH p AS (SELECT <at> AS b, b - <width> AS a FROM (SELECT <at> AS b) q) SELECT time, pod FROM @a, p WHERE time <op> a",
		"WITH p(s) AS (VALUES (<at>)<row>) SELECT time, pod FROM @a <join> p ON pod = <pod> WHERE time <op> coalesce(s, <at>)",
	}},
	{"HAVING", []string{
		"SELECT <operand> AS t, zone, count(*) FROM @a GROUP BY 1, <zones> HAVING t <op> <at>",
		"SELECT <operand> AS t, count(*), max(count(*)) OVER () FROM @a GROUP BY 1 HAVING t <op> <at> <or> count(*) > 3",
		"SELECT time, pod, zone, count(*) FROM @a GROUP BY <groups> HAVING <filter>",
		"SELECT pod, max(time) AS time, count(*) FROM @a GROUP BY pod HAVING time <op> <at>",
		"SELECT y.pod, y.zone, count(*) FROM @a x <join> @b y ON <key> GROUP BY 1, 2 HAVING <label y.>",
	}},
	{"UNION ALL", []string{
		"SELECT * FROM (SELECT time, pod, zone FROM @a <union> <branch>) u WHERE <filter>",
		"WITH u AS (SELECT time, pod, zone FROM @a UNION ALL <branch>) SELECT * FROM u WHERE <filter> UNION ALL SELECT * FROM u WHERE <filter>",
		"SELECT * FROM (SELECT pod, zone FROM @a UNION ALL BY NAME SELECT zone, pod FROM @b) u WHERE pod = 'web-0'",
		"SELECT time, pod FROM (SELECT * FROM @m UNION ALL SELECT * FROM @other) u WHERE <bound>",
	}},
	{"table functions", []string{
		"SELECT time, pod, n FROM generate_series(1, 2) g(n), @a WHERE <filter>",
		"SELECT t, time, pod FROM generate_series(<at>, <at> + <width>, INTERVAL '3 hours') g(t) <join> @a ON t = time WHERE <bound>",
		"SELECT time, pod FROM generate_series(<at>, <at> + <width>, INTERVAL '3 hours') g(time) <join> @a USING (time) WHERE <bound>",
	}},
	{"extents", []string{
		"SELECT time, pod FROM @a WHERE time = (SELECT <extent> FROM @a)",
		"SELECT time, pod FROM @a WHERE <label> AND time <op> (SELECT <extent> FROM @a WHERE <filter>) - <width>",
		"SELECT time, pod FROM @a WHERE <operand> <op> (SELECT <extent> - <width> FROM @b WHERE <filter>)",
		"SELECT time, pod FROM @a WHERE time <in> (SELECT <extent> FROM @a WHERE <filter>)",
		"SELECT time, pod FROM @a WHERE time IN (SELECT <extent> FROM @b GROUP BY pod)",
		"SELECT min(time), max(time) FROM @a WHERE <filter>",
		"SELECT min(time), max(time)<aggregate> FROM @a",
		"WITH e AS (SELECT min(time) AS lo, max(time) AS hi FROM @b WHERE <label>) SELECT time, pod FROM @a, e WHERE time = lo OR time >= hi",
		"SELECT time, pod FROM @a WHERE time >= coalesce((SELECT <extent> FROM @b WHERE <filter><having>), <at>)",
	}},
	{"labels from subqueries", []string{
		"SELECT time, pod FROM @a WHERE pod <in> (SELECT pod FROM @info WHERE <team>)",
		"SELECT time, pod FROM @a WHERE pod <in> (SELECT pod FROM @b WHERE <filter> ORDER BY time, pod LIMIT 3) <or> <filter>",
		"SELECT time, pod FROM @a WHERE zone <in> (SELECT zone FROM @b WHERE <label> <union> SELECT zone FROM @info WHERE <team>)",
		"SELECT <pair> FROM @a x <join> @info y ON <key> WHERE <team y.>",
		"SELECT <pair> FROM @a x <join> (SELECT * FROM @info WHERE <team>) y ON <key>",
		"SELECT <pair> FROM @info y <join> @a x ON x.time = y.time AND x.pod <same> y.pod AND <team y.>",
		"SELECT x.time, x.pod FROM @a x <semi> (SELECT * FROM @info WHERE <team>) y ON x.pod <same> y.pod",
	}},
	{"correlated subqueries", []string{
		"SELECT time, pod FROM @a x WHERE <exists> (SELECT 1 FROM @info y WHERE y.pod <same> x.pod AND <team y.>)",
		"SELECT time, pod FROM @a x WHERE <exists> (SELECT 1 FROM @b y WHERE <key> AND <filter x.> AND <filter y.>)",
		"SELECT time, pod FROM @a x WHERE time = (SELECT <extent> FROM @a y WHERE y.pod = x.pod)",
		"SELECT time, pod FROM @a x WHERE <bound> AND pod <in> (SELECT pod FROM @info y WHERE y.time = x.time AND <team y.>)",
		"SELECT time, pod, (SELECT count(*) FROM @b y WHERE <key> AND <filter y.>) FROM @a x WHERE <filter x.>",
		"SELECT time, pod FROM @a x WHERE <bound> AND time >= (SELECT <extent> FROM @b WHERE x.zone = 'a')",
	}},
}

var fragments = map[string][]string{
	"at": {
		"TIMESTAMPTZ '# 00:00:00+00'", "TIMESTAMPTZ '# 09:00:00+00'", "TIMESTAMPTZ '# 22:30:00'", "TIMESTAMP '# 03:00:00'",
		"(current_date - (current_date - DATE '#')::INT)::TIMESTAMPTZ", // It does not change between the two runs.
	},
	"width": {"INTERVAL '3 hours'", "INTERVAL '7 hours'", "INTERVAL '1 day'", "INTERVAL '2 days'"},
	"bucket": {
		"time_bucket(<width>, ~time)", "time_bucket(<width>, ~time)", "date_bin(<width>, ~time)", "date_bin(<width>, ~time, <at>)",
		"time_bucket(<width>, ~time, <at>::TIMESTAMPTZ)", "time_bucket('1 week', ~time)::date", "time_bucket(INTERVAL '1 month', ~time)",
		"time_bucket(<width>, ~time, 'Pacific/Auckland')", "time_bucket(<width>, ~time::date)",
	},
	"operand": {"~time", "~time", "~time", "~time::date", "date_trunc('day', ~time)", "<bucket>"},
	"op":      {"<", "<=", "=", ">", ">="},
	"bound":   {"<operand> <op> <at>", "~time >= <at> AND ~time < <at> + <width>"},
	"pod":     {"'web-0'", "'web-1'", "'early'", "'late'", "'gone'"},
	"label": {
		"~pod = <pod>", "~pod = <pod>", "~pod IN (<pod>, <pod>)", "~pod LIKE 'web%'", "~pod != <pod>", "~pod IS NULL", "~zone = 'a'",
		"~zone IS DISTINCT FROM 'a'",
	},
	"filter": {"<bound>", "<bound>", "<label>", "<bound> AND <label>", "(<bound> OR <label>)"},
	"team":   {"~team = 'batch'", "~team = 'batch'", "~team = 'web'", "~team = 'none'", "~team IS NULL", "~team = 'batch' AND <bound>", "~team = 'web' AND ~value > 2"},
	"period": {
		"WITH period AS (SELECT <at> AS since)", "WITH period(since) AS (SELECT <at>)", "WITH period AS (SELECT <at> AS since WHERE false)",
		"WITH p AS (SELECT <at> AS t), period AS (SELECT t - <width> AS since FROM p)",
		"WITH period AS (SELECT <at> AS t, t - <width> AS since)", "WITH period(since) AS (VALUES (<at>))",
	},
	"row":    {"", "", ", (<at>)"},
	"since":  {"(SELECT since FROM period)", "(SELECT since + <width> FROM period)", "coalesce((SELECT since FROM period), <at>)"},
	"join":   {"JOIN", "JOIN", "LEFT JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"},
	"semi":   {"SEMI JOIN", "ANTI JOIN"},
	"key":    {"x.time = y.time", "x.pod = y.pod", "x.time = y.time AND y.pod = x.pod"},
	"pair":   {"x.time AS xt, x.pod AS xp, y.time AS yt, y.pod AS yp"},
	"groups": {"time, pod, zone", "1, 2, 3", "ROLLUP (time, pod, zone)", "GROUPING SETS ((time, pod), (zone))"},
	"rollup": {"ROLLUP (pod, zone)", "pod, CUBE (zone)", "GROUPING SETS ((pod, zone), ())"},
	"empty":  {"WHERE false", "LIMIT 0", "OFFSET 1"},
	"zones":  {"zone", "zone", "CUBE (zone)"},
	"union":  {"UNION ALL", "UNION ALL", "UNION ALL", "UNION ALL BY NAME", "EXCEPT ALL"},
	"branch": {
		"SELECT time, pod, zone FROM @b", "SELECT time, zone, pod FROM @b", "SELECT time::date AS time, pod, zone FROM @b",
		"(SELECT time, pod, zone FROM @b ORDER BY 1, 2, 3 LIMIT 40)", "SELECT time, pod, zone FROM @b GROUP BY 1, 2, 3",
	},
	"extent":    {"max(time)", "max(time)", "min(time)", "max(time) FILTER (WHERE zone = 'a')"},
	"aggregate": {"", "", ", count(*)"},
	"having":    {"", "", " HAVING count(*) > 20"},
	"in":        {"IN", "IN", "NOT IN"},
	"exists":    {"EXISTS", "EXISTS", "NOT EXISTS"},
	"same":      {"=", "=", "IS NOT DISTINCT FROM"},
	"or":        {"AND", "OR"},
}

var (
	fragmentName = regexp.MustCompile(`<[a-z]+( [xyz]\.)?>`)
	tableName    = regexp.MustCompile(`@[a-z]+`)
)

// The history of the forms has 8 days. Daylight saving time in Europe ends on the fourth.
var formsStart = time.Date(2025, 10, 23, 0, 0, 0, 0, time.UTC)

const formsDays = 8

func pickFrom(rng *rand.Rand, of ...string) string { return of[rng.IntN(len(of))] }

// expand replaces the fragments, qualifiers and days in a text.
func expand(rng *rand.Rand, text, qualifier string) string {
	text = fragmentName.ReplaceAllStringFunc(text, func(match string) string {
		name, own, qualifies := strings.Cut(strings.Trim(match, "<>"), " ")
		if !qualifies {
			own = qualifier
		}
		return expand(rng, pickFrom(rng, fragments[name]...), own)
	})
	date := formsStart.AddDate(0, 0, rng.IntN(formsDays)).Format(time.DateOnly)
	return strings.NewReplacer("~", qualifier, "#", date).Replace(text)
}

// writeForms writes the metrics m, other and info, with one file per day.
func (r *rig) writeForms(rng *rand.Rand) {
	first, end := formsStart.UnixMilli(), formsStart.UnixMilli()+formsDays*day
	pods := []struct {
		pod, zone, team string
		from, to        int64
	}{
		{"web-0", "a", "web", first, end}, {"web-1", "b", "web", first, end - day}, {"", "a", "batch", first + day, first + 5*day},
		{"early", "", "batch", first, first + 2*day}, {"late", "b", "batch", end - 2*day, end}, {"gone", "c", "", first + 3*day, end},
	}
	write := func(from, to int64, share float64) {
		var points []point
		for _, p := range pods {
			for _, metric := range []string{"m", "other", "info"} {
				ls := labels.NewBuilder(labels.FromStrings("__name__", metric)).Set("pod", p.pod).Set("zone", p.zone)
				if metric == "info" {
					ls.Set("team", p.team)
				}
				for at := max(from, p.from); at < min(to, p.to); at += 3 * hour {
					v := float64(rng.IntN(5))
					if isNewest := at+3*hour >= p.to; rng.IntN(10) == 0 || isNewest && rng.IntN(3) > 0 {
						v = math.Float64frombits(value.StaleNaN)
					}
					if rng.Float64() < share {
						points = append(points, point{ls.Labels(), at, v})
					}
				}
			}
		}
		r.write(points...)
	}
	for from := first; from < end; from += day {
		write(from, from+day, 0.8)
		r.flush()
	}
	// The index still has the deleted rows, among them the oldest and the newest of a metric.
	r.hide(manifest.Tombstone{Matchers: []*labels.Matcher{matcher(labels.MatchEqual, "pod", "gone")}, MinT: end - 3*day, MaxT: end})
	r.hide(manifest.Tombstone{Matchers: []*labels.Matcher{matcher(labels.MatchEqual, "__name__", "m")}, MinT: first, MaxT: first + day + hour})
	r.hide(manifest.Tombstone{Matchers: []*labels.Matcher{matcher(labels.MatchEqual, "__name__", "other")}, MinT: end - day - hour, MaxT: end})
	write(first+2*day, first+3*day, 0.3) // These overwrite samples, in a file and in memory.
	r.flush()
	write(first+4*day, first+5*day, 0.3)
	pods = pods[:1]
	pods[0].pod, pods[0].team = "unflushed", "batch"
	write(first+5*day, first+6*day, 1)
}

// randomForm returns a request for a statement, and one for the same statement that reads all rows of its tables.
func randomForm(t *testing.T, rng *rand.Rand, form string) (pruned, whole sql.Request) {
	pruned = sql.Request{ReadOnly: true, Scan: rng.IntN(3) == 0, Settings: duck.Settings{
		Zone: pickFrom(rng, "", "", "", "Europe/Berlin", "Pacific/Kiritimati", "America/St_Johns"), PostgreSQL: rng.IntN(3) == 0,
	}}
	if rng.IntN(4) == 0 {
		pruned.Filter = restrict.New([]*labels.Matcher{matcher(labels.MatchNotEqual, "pod", pickFrom(rng, "web-0", "late", "early"))})
	}
	tables := map[string]string{"@m": "m", "@other": "other", "@info": "info"}
	pair := [][2]string{{"m", "other"}, {"other", "m"}, {"m", "other"}, {`"m@1h"`, "other"}, {"other", `"m@1h"`}}[rng.IntN(5)]
	tables["@a"], tables["@b"] = pair[0], pair[1]
	form = expand(rng, form, "")
	write := func(table func(name string) string) string {
		text, err := pgcatalog.Rewrite(tableName.ReplaceAllStringFunc(form, table), func() pgcatalog.Session {
			return pgcatalog.Session{PostgreSQL: pruned.Settings.PostgreSQL, Settings: map[string]string{"TimeZone": "UTC"}}
		})
		if err != nil {
			t.Fatalf("%s: %v", form, err)
		}
		return text
	}
	whole = pruned
	whole.Whole = true
	pruned.SQL = write(func(name string) string { return tables[name] })
	whole.SQL = write(func(name string) string { return "(SELECT * FROM " + tables[name] + " OFFSET 0)" }) // No filter passes OFFSET.
	return pruned, whole
}

// With and without pruning, statements of all forms return the same rows.
func TestFormsKeepResults(t *testing.T) {
	t.Parallel()
	rng, r := seed.Rand(t), newRemoteRig(t, 1<<30, 1<<30)
	r.writeForms(rng)
	r.mustAsk(sql.Request{SQL: "FROM samples"}) // The indexes stay in memory from now on.
	var all, allPruned int
	for _, form := range forms {
		rng := rand.New(rand.NewPCG(rng.Uint64(), 0)) // A subtest has the same statements when it runs alone.
		t.Run(form.name, func(t *testing.T) {
			count, pruned := tier.Size(1, 4, 60)*len(form.statements), 0
			for i := range count {
				if r.checkForm(t, rng, form.statements[i%len(form.statements)]) {
					pruned++
				}
			}
			t.Logf("%d of %d statements fetched less", pruned, count)
			all, allPruned = all+count, allPruned+pruned
		})
	}
	if allPruned < all/6 {
		t.Errorf("only %d of %d statements fetched less than their unpruned form", allPruned, all)
	}
}

// checkForm compares the results of a random statement of a form, and reports whether pruning saved any bytes.
func (r *remoteRig) checkForm(t *testing.T, rng *rand.Rand, form string) (pruned bool) {
	run := func(request sql.Request) (rows []string, fetched int64) {
		var err error
		if fetched = r.cold(func() { rows, err = r.ask(request) }); err != nil {
			t.Errorf("%s with %+v: %v", request.SQL, request.Settings, err)
		}
		slices.Sort(rows)
		return rows, fetched
	}
	request, whole := randomForm(t, rng, form)
	got, fetched := run(request)
	want, fetchedWhole := run(whole)
	if !slices.Equal(got, want) {
		t.Errorf("%s\nwith %+v, filter %q and Scan %t: got %d rows, want %d\n got %.300q\nwant %.300q",
			request.SQL, request.Settings, request.Filter, request.Scan, len(got), len(want), strings.Join(got, " "), strings.Join(want, " "))
	}
	return fetched < fetchedWhole
}
