package sqlrows

import (
	"strings"
	"testing"
	"time"

	"herringbone/sql"
	"herringbone/sql/duck"
	"herringbone/sql/pgcatalog"
	"herringbone/storage/limits"
	"herringbone/storage/series"
)

// Each statement selects the 24 samples of the third day. The two days before it are dropped, and the history exceeds the limit.
func TestConstantBoundsSatisfyTheChecksOfRanges(t *testing.T) {
	t.Parallel()
	limit := &limits.Limits{RangePerQuery: 25 * time.Hour}
	r := newRig(t, func(_ *rig, o *sql.EngineOptions) {
		o.Gate = limits.New(limits.Options{Of: func(series.Tenant) *limits.Limits { return limit }})
	})
	r.writeEvery(jobSeries("shop", "a"), 0, 2*day, hour)
	r.downsample(0, hour, true)
	r.downsample(1, hour, true)
	r.writeEvery(jobSeries("shop", "a"), 2*day, 5*day, hour)
	r.flush()
	const (
		period   = "WITH period AS (SELECT '2026-01-03'::timestamptz AS since, interval '1 day' AS length) "
		thirdDay = "time >= '2026-01-03' AND time < '2026-01-04'"
	)
	for _, form := range []string{
		period + "SELECT count(*) FROM @ WHERE time >= (SELECT since FROM period) AND time < (SELECT since + length FROM period)",
		period + "SELECT count(*) FROM @, period WHERE time >= since AND time < since + length",
		"SELECT count(*) FROM @ WHERE time_bucket('1 day', time) = '2026-01-03'",
		"SELECT count(*) FROM @ WHERE date_bin(interval '24 hours', time, timestamptz '2001-01-01') = '2026-01-03'",
		"SELECT count(*) FROM @ WHERE " + thirdDay + " AND time < date_bin('1 hour', now())",
		"SELECT count(*) FROM (SELECT 'shop' AS name) j LEFT JOIN @ ON job = name AND " + thirdDay,
		"SELECT count(*) FROM @ a, @ b WHERE a.time = b.time AND a.time::date = '2026-01-03'",
		"SELECT count(*) FROM (SELECT time, count(*) FROM @ GROUP BY time) g WHERE " + thirdDay,
		"SELECT max(n) FROM (SELECT date_trunc('day', time) AS d, count(*) AS n FROM @ GROUP BY 1) g WHERE d = '2026-01-03'",
		"SELECT count(DISTINCT time) FROM (SELECT * FROM @ UNION ALL SELECT * FROM @) u WHERE " + thirdDay,
		"WITH p AS (SELECT timestamptz '2026-01-04' AS b, b - interval '1 day' AS a) SELECT count(*) FROM @, p WHERE time >= a AND time < b",
		"WITH p(d) AS (VALUES (date '2026-01-03')) SELECT count(*) FROM @, p WHERE time::date = d",
		"SELECT n FROM (SELECT time_bucket('1 day', time) AS d, count(*) AS n FROM @ WHERE d = '2026-01-03' GROUP BY 1) g",
		"SELECT n FROM (SELECT time_bucket('1 day', time) AS d, count(*) AS n FROM @ GROUP BY 1 HAVING d = '2026-01-03') g",
		"SELECT count(*) FROM generate_series(1, 1) g, @ WHERE " + thirdDay,
		"SELECT count(*) FROM generate_series('2026-01-03'::timestamptz, '2026-01-04', interval '1 hour') AS t JOIN @ ON true WHERE " + thirdDay + " GROUP BY t LIMIT 1",
	} {
		for table, postgreSQL := range map[string]bool{"c": true, `"c@1h"`: false} {
			text, err := pgcatalog.Rewrite(strings.ReplaceAll(form, "@", table), func() pgcatalog.Session {
				return pgcatalog.Session{PostgreSQL: postgreSQL, Settings: map[string]string{"TimeZone": "UTC"}}
			})
			r.must(err)
			r.expect(sql.Request{SQL: text, ReadOnly: true, Settings: duck.Settings{PostgreSQL: postgreSQL}}, "24")
		}
	}
	r.expectRefusal(sql.Request{SQL: "SELECT count(*) FROM c WHERE time_bucket('1 day', time) = '2026-01-02'"}, "dropped raw samples")
	const preserved = "SELECT count(*) FROM c LEFT JOIN (SELECT 1) one ON " + thirdDay
	if _, err := r.ask(sql.Request{SQL: preserved}); err == nil || !strings.Contains(err.Error(), "range_per_query") {
		t.Errorf("%s: %v, want an error that names range_per_query", preserved, err)
	}
	for statement, want := range map[string]string{
		"SELECT count(*) FROM c WHERE " + thirdDay + ` AND job IN (SELECT job FROM "c@1h")`: `table "c@1h" has no lower time bound`,
		"SELECT count(*) FROM c WHERE time >= '2026-01-03' AND time < '2026-01-05'":         `table "c": the query covers more than 25h`,
	} {
		if _, err := r.ask(sql.Request{SQL: statement}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", statement, err, want)
		}
	}
}

// A condition on an alias can reject the newest samples of a series, unlike one on a label.
func TestNewestRowsThatSatisfyAConditionOnAnAlias(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	var points []point
	for i := range int64(48) {
		points = append(points, point{jobSeries("shop", "a"), start + i*hour, float64(i)})
	}
	r.write(points...)
	check := func() {
		r.expect(sql.Request{SQL: "SELECT value AS v FROM c WHERE v < 10 ORDER BY time DESC LIMIT 1"}, "9")
		r.expect(sql.Request{SQL: "SELECT value, hour(time) AS h FROM c WHERE h = 3 ORDER BY time LIMIT 1"}, "3|3")
	}
	check()
	r.flush()
	check()
}

// DuckDB groups by the last definition of an alias. The pod that ended first is found only by reading on.
func TestLastValuesByAnAliasThatIsDefinedTwice(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	r.writeEvery(podOf("m", "ended", "job", "shop"), 0, 2*hour, hour)
	r.writeEvery(podOf("m", "live", "job", "shop"), 0, 96*hour, hour)
	r.flush()
	r.expect(sql.Request{SQL: "SELECT job AS p, pod AS p, last(value, time) FROM m GROUP BY job, p ORDER BY 2"}, "shop|ended|1 shop|live|95")
}
