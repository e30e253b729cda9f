package syntax

import (
	"fmt"
	"strings"
	"testing"
)

const (
	sinceMarch = " WHERE time >= '2026-03-01'"
	withPeriod = "WITH p AS (SELECT DATE '2026-03-01' AS since, now() - INTERVAL 2 DAY AS recent, '2026-03-01 13:00' AS text) "
)

func TestBoundsFromSubqueries(t *testing.T) {
	for text, want := range map[string]string{
		"FROM t WHERE time > (SELECT now() - INTERVAL '2 day')":                                                 "t Mar28T23:59:29..",
		withPeriod + "FROM t WHERE time >= (SELECT since FROM p)":                                               "t Mar1..",
		withPeriod + "FROM t WHERE time < (SELECT x.since + 1 FROM p x) + INTERVAL 1 DAY":                       "t ..Mar3",
		withPeriod + "FROM t, p WHERE time BETWEEN since AND p.recent":                                          "t Mar1..Mar29T00:00:31",
		withPeriod + "FROM p LEFT JOIN t ON time >= since":                                                      "t Mar1..",
		withPeriod + "FROM t, p WHERE time::date = text":                                                        "t Mar1..Mar2",
		withPeriod + ", q(until) AS (SELECT since + 1 FROM p) FROM t WHERE time < (SELECT until FROM q)":        "t ..Mar2",
		"FROM t CROSS JOIN (SELECT current_date AS today) WHERE time >= today":                                  "t Mar30..",
		"WITH t AS (SELECT DATE '2026-03-01' AS time) FROM main.t WHERE time >= (SELECT time FROM t)":           "t Mar1..",
		"WITH t AS (SELECT DATE '2026-03-01' AS time) FROM u WHERE time >= (SELECT time FROM main.t)":           "u, t",
		withPeriod + "FROM t WHERE time >= (WITH p AS (SELECT time AS since FROM u) SELECT since FROM p)":       "t, u",
		withPeriod + "FROM t WHERE time >= (SELECT time FROM p)":                                                "t",
		withPeriod + "FROM t LEFT JOIN p ON false WHERE time >= coalesce(since, '2020-01-01')":                  "t",
		withPeriod + "FROM p RIGHT JOIN t ON false WHERE time >= coalesce(since, '2020-01-01')":                 "t",
		withPeriod + "FROM t POSITIONAL JOIN p, u WHERE u.time >= coalesce(since, '2020-01-01')":                "t, u",
		withPeriod + "FROM t WHERE time >= coalesce((SELECT since FROM p WHERE false), '2020-01-01')":           "t",
		withPeriod + "FROM t WHERE time >= coalesce((SELECT since FROM p LIMIT 0), '2020-01-01')":               "t",
		withPeriod + "FROM t WHERE time >= coalesce((SELECT since FROM p TABLESAMPLE 0%), '2020-01-01')":        "t",
		withPeriod + "FROM t, (SELECT since FROM p GROUP BY ROLLUP (since)) WHERE time >= since":                "t",
		withPeriod + "FROM t WHERE time >= ALL (SELECT since FROM p)":                                           "t",
		"FROM t WHERE time >= (SELECT x FROM (SELECT DATE '2026-03-01' AS x, unnest([])))":                      "t",
		"WITH p AS (SELECT now() - to_days((random() * 9)::INT) AS since) FROM t, p WHERE time >= since":        "t",
		"FROM t WHERE time >= (SELECT DATE '2026-03-01' UNION ALL SELECT DATE '2026-02-01' ORDER BY 1 LIMIT 1)": "t",
	} {
		checkFilters(t, text, want)
	}
}

func TestBoundsFromAliasesAndValues(t *testing.T) {
	const march = "DATE '2026-03-01'"
	for period, want := range map[string]string{
		"AS (SELECT " + march + " AS b, b - INTERVAL 1 DAY AS since)":                   "t Feb28..",
		"AS (SELECT 1 AS n, " + march + " + n AS b, b + n AS since)":                    "t Mar3..",
		"AS (SELECT b + 1 AS c, c AS since FROM (SELECT " + march + " AS b))":           "t Mar2..",
		"AS (SELECT DATE '2026-03-09' AS b, b AS since FROM (SELECT " + march + " b))":  "t Mar1..",
		"AS (SELECT b AS since, " + march + " AS b)":                                    "t",
		"AS (SELECT since + 1 AS since)":                                                "t",
		"AS (SELECT " + march + " AS b, DATE '2026-02-01' AS b, b AS since)":            "t",
		"AS (SELECT " + march + " AS b, b AS since FROM unnest([{'b': current_date}]))": "t",
		"AS (SELECT (random() * 9)::INT AS n, " + march + " + n AS since)":              "t",
		"(since) AS (VALUES (" + march + "))":                                           "t Mar1..",
		"(n, since) AS (VALUES (1, '2026-03-01'))":                                      "t Mar1..",
		"(since) AS (VALUES (" + march + "), (DATE '2026-02-01'))":                      "t",
		"(since) AS (VALUES (" + march + " + (random() * 9)::INT))":                     "t",
		"(n, since) AS (SELECT * FROM (VALUES (1, " + march + ")) v(since, n))":         "t Mar1..",
		"(since) AS (SELECT * FROM (VALUES (" + march + "), (current_date)) v(x))":      "t",
		"(since) AS (SELECT x - 1 FROM VALUES (" + march + ") v(x))":                    "t Feb28..",
	} {
		checkFilters(t, "WITH p "+period+" FROM t, p WHERE time >= p.since::date", want)
		checkFilters(t, "WITH p "+period+" FROM t WHERE time >= (SELECT since::date FROM p)", want)
	}
	for text, want := range map[string]string{
		"FROM t LEFT JOIN (VALUES (" + march + ")) p(s) ON false WHERE time >= coalesce(s, '2020-01-01')":              "t",
		"WITH p(s) AS (VALUES (" + march + ") LIMIT 0) FROM t WHERE time >= coalesce((SELECT s FROM p), '2020-01-01')": "t",
		"FROM t WHERE time::date IN (SELECT " + march + ")":                                                            "t Mar1..Mar2",
		"FROM t WHERE time NOT IN (SELECT " + march + ")":                                                              "t",
		"FROM t WHERE time IN (SELECT " + march + " UNION ALL SELECT current_date)":                                    "t",
		"FROM t WHERE time IN (SELECT unnest([" + march + ", current_date]))":                                          "t",
		"FROM t WHERE time IN (SELECT time)":                                                                           "t",
	} {
		checkFilters(t, text, want)
	}
}

func TestBoundsOnAliasesAndInHaving(t *testing.T) {
	const week, since = "SELECT time_bucket('1 week', time)", " >= '2026-03-01'"
	for text, want := range map[string]string{
		week + " AS w, avg(value) FROM t WHERE w" + since + " GROUP BY 1": "t Mar2..",
		"SELECT *, time::date AS d FROM t WHERE d = '2026-03-01 13:00'":   "t Mar1..Mar2",
		week + " AS time FROM t WHERE time" + since:                       "t Mar1..",
		week + " AS job FROM t WHERE job" + since:                         "t",
		week + " AS t FROM t WHERE t" + since:                             "t",
		week + " AS w, now() AS w FROM t WHERE w" + since:                 "t",
		week + " AS w, * RENAME (job AS w) FROM t WHERE w" + since:        "t",
		week + " AS w FROM t, unnest([{'w': now()}]) WHERE w" + since:     "t",
		week + " AS w FROM t JOIN (SELECT 1 AS n) ON w" + since:           "t",

		week + " AS w, avg(value) AS value FROM t GROUP BY 1 HAVING w" + since:                 "t Mar2..",
		week + " AS w FROM t GROUP BY ALL HAVING count(*) > 1 AND w" + since + " LIMIT 1":      "t Mar2..",
		"SELECT count(*) FROM t GROUP BY time, job HAVING job = 'a' AND time" + since:          "t Mar1.. job=a",
		"SELECT time FROM t GROUP BY 1 HAVING time" + since:                                    "t Mar1..",
		"SELECT time FROM t GROUP BY 1 HAVING count(*) > 1 OR time" + since:                    "t",
		"SELECT time FROM t GROUP BY ROLLUP (time) HAVING time" + since:                        "t",
		"SELECT job FROM t GROUP BY job HAVING max(time)" + since:                              "t",
		"SELECT max(time) AS time FROM t GROUP BY job HAVING time" + since:                     "t",
		"SELECT max(k) AS job FROM t GROUP BY t.job HAVING job = 'a'":                          "t",
		week + " AS w, max(time) AS time FROM t GROUP BY ALL HAVING w" + since:                 "t",
		"SELECT (SELECT count(*) FROM t GROUP BY job HAVING time" + since + " LIMIT 1) FROM u": "u, t",
		"SELECT u.job FROM t LEFT JOIN u USING (time) GROUP BY 1 HAVING u.job IS NULL":         "t, u",
	} {
		checkFilters(t, text, want)
	}
}

// aliases.go and inliner.replaced rely on this.
func TestMeaningOfAliases(t *testing.T) {
	for _, text := range []string{
		"SELECT (SELECT a FROM (SELECT 1 AS b, b AS a)) = 1 FROM (SELECT 2 AS b)",
		"SELECT a = 2 FROM (SELECT 1 AS b, b AS a FROM (SELECT 2 AS b))",
		"SELECT (SELECT x AS b FROM (SELECT 1 AS x) WHERE b = 1) = 1 FROM (SELECT 2 AS b)",
		"SELECT (SELECT x AS b FROM (SELECT 1 AS x) GROUP BY x HAVING b = 1) = 1 FROM (SELECT 2 AS b)",
		"SELECT (SELECT x AS b FROM (SELECT 1 AS x) GROUP BY ALL HAVING b = 1) = 1 FROM (SELECT 2 AS b)",
		"SELECT (SELECT x AS b FROM (SELECT 1 AS x, 2 AS b) WHERE b = 2) = 1",
		"SELECT a = 'DATE' FROM (SELECT '2026-03-01' AS b, typeof(coalesce(b, current_date)) AS a)",
	} {
		if rows := newJudge().must(t, "SELECT ("+text+")::VARCHAR"); rows[0][0] != "true" {
			t.Errorf("%s is %s", text, rows[0][0])
		}
	}
}

// Each WITH query doubles the expression.
func TestInliningIsNotExponential(t *testing.T) {
	text := "WITH c0 AS (SELECT DATE '2026-03-01' AS x)"
	for i := range 60 {
		text += fmt.Sprintf(", c%d AS (SELECT least(x, (SELECT x FROM c%d)) AS x FROM c%[2]d)", i+1, i)
	}
	checkFilters(t, text+" FROM t, c2, c60 WHERE time >= c2.x AND time < c60.x", "t Mar1..")
}

func TestBoundsOnBuckets(t *testing.T) {
	for where, want := range map[string]string{
		"time_bucket(INTERVAL 1 HOUR, time) BETWEEN '2026-03-01 00:30:00' AND '2026-03-02 00:30:00'": "t Mar1T01:00:00..Mar2T01:00:00",
		"time_bucket('3600s', time) < '2026-03-01'":                                                  "t ..Mar1",
		"time_bucket('1 week', time)::date = '2026-03-02'":                                           "t Mar2..Mar9",
		"date_bin('1 week', time) = '2026-03-05'":                                                    "t Mar5..Mar12",
		"date_bin('1 day', time, '2026-01-01 05:00') = '2026-03-01 05:00:00'":                        "t Mar1T05:00:00..Mar2T05:00:00",
		"time_bucket((SELECT INTERVAL 1 DAY), time, DATE '2026-01-01') <= '2026-03-01'":              "t ..Mar2",
		"time >= time_bucket('1 hour', now() - INTERVAL 1 DAY)":                                      "t Mar29T23:00:00..",
		"time < time_bucket('10 s', now())":                                                          "t ..Mar31T00:00:30",
		"time < time_bucket('700 ms', now())":                                                        "t",
		"time < time_bucket('1 hour', now(), INTERVAL '0.5 s')":                                      "t",
		"time_bucket('1 month', time) <= '2026-03-01'":                                               "t",
		"time_bucket('1 year', time) <= '2026-03-01'":                                                "t",
		"time_bucket('1 day', time, 'Europe/Berlin') <= '2026-03-01'":                                "t",
		"time_bucket('1 day', time, INTERVAL 1 MONTH) <= '2026-03-01'":                               "t",
		"time_bucket('5 hours', time::date) <= '2026-03-01'":                                         "t",
		"time_bucket(to_hours(value::INT), time) <= '2026-03-01'":                                    "t",
		"time_bucket(to_hours((random() * 9)::INT), time) <= '2026-03-01'":                           "t",
		"time_bucket('0 s', time) <= '2026-03-01'":                                                   "t",
	} {
		checkFilters(t, "FROM t WHERE "+where, want)
	}
}

func TestBoundsInJoins(t *testing.T) {
	const both = " ON t.time >= '2026-03-01' AND u.job = 'a'"
	for text, want := range map[string]string{
		"FROM t JOIN u" + both:                                "t Mar1.., u job=a",
		"FROM t LEFT JOIN u" + both:                           "t, u job=a",
		"FROM t RIGHT JOIN u" + both:                          "t Mar1.., u",
		"FROM t FULL JOIN u" + both:                           "t, u",
		"FROM t ANTI JOIN u" + both:                           "t, u",
		"FROM t ASOF JOIN u" + both + " AND t.time >= u.time": "t, u",

		"FROM t LEFT JOIN u ON t.time = u.time AND u.time >= '2026-03-01'":                         "t, u Mar1..",
		"FROM t JOIN u ON t.time >= '2026-03-01' LEFT JOIN v ON v.time = t.time":                   "t Mar1.., u, v Mar1..",
		"FROM t LEFT JOIN u ON u.job = 'a' WHERE u.job IS NULL":                                    "t, u job=a",
		"FROM t LEFT JOIN u ON true JOIN v ON u.job IS NULL":                                       "t, u, v",
		"FROM t WHERE EXISTS (FROM u JOIN v ON t.time >= '2026-03-01')":                            "t, u, v",
		"FROM t, u WHERE t.time = u.time AND t.time >= '2026-03-01' AND u.k = t.job AND u.k = 'a'": "t Mar1.. job=a, u Mar1.. k=a",
		"FROM t, u WHERE (t.time = u.time OR t.job = 'a') AND t.time >= '2026-03-01'":              "t Mar1.., u",
		"FROM t, u WHERE t.job IS NOT DISTINCT FROM u.job AND t.job = 'a'":                         "t job=a, u",
		"FROM t ASOF JOIN u USING (time) WHERE t.time = u.time AND t.time >= '2026-03-01'":         "t Mar1.., u",

		"FROM t JOIN series('up', now(), now()) s ON job = s.labels['job']" + sinceMarch: "t Mar1..",
		"FROM generate_series(1, 2) g(n), t" + sinceMarch:                                "t Mar1..",
		"FROM promql('up', now(), now(), '1m') JOIN t USING (time)" + sinceMarch:         "t Mar1..",
		"FROM promql('up', now(), now(), '1m') p(ts), t" + sinceMarch:                    "t Mar1..",
		"FROM generate_series(1, 2) g(time) LEFT JOIN t USING (time)" + sinceMarch:       "t",
		"FROM unnest([{'time': now()}]) LEFT JOIN t ON true" + sinceMarch:                "t",
	} {
		checkFilters(t, text, want)
	}
}

func TestBoundsOutsideGroupsAndUnions(t *testing.T) {
	for query, want := range map[string]string{
		"SELECT time, max(value) FROM t GROUP BY time HAVING count(*) > 1":                           "t Mar1..",
		"SELECT job, time, max(value) FROM t GROUP BY ALL":                                           "t Mar1..",
		"SELECT time_bucket('1 week', time) AS time, max(value) FROM t GROUP BY 1":                   "t Mar2..",
		"SELECT time::date AS time FROM (SELECT date_trunc('week', time) AS time FROM t) GROUP BY 1": "t Mar2..",
		"SELECT time_bucket('5 hours', time) AS time FROM (SELECT time::date AS time FROM t)":        "t",
		"SELECT max(time) AS time FROM t GROUP BY job":                                               "t",
		"SELECT time FROM t GROUP BY CUBE (time)":                                                    "t",
		"SELECT time FROM t GROUP BY GROUPING SETS ((time), ())":                                     "t",
		"SELECT time FROM t GROUP BY time LIMIT 1":                                                   "t",
		"SELECT time, sum(count(*)) OVER (ORDER BY time) FROM t GROUP BY time":                       "t",

		"FROM t UNION ALL FROM u": "t Mar1.., u Mar1..",
		"SELECT 1, time FROM t UNION ALL SELECT 2, time AS x FROM u UNION ALL SELECT 3, * FROM v": "t Mar1.., u Mar1.., v Mar1..",
		"SELECT time FROM t UNION ALL (SELECT time FROM u LIMIT 1)":                               "t Mar1.., u",
		"SELECT time FROM t UNION ALL SELECT time FROM u LIMIT 1":                                 "t, u",
		"SELECT time, now() AS x FROM t UNION ALL SELECT now() AS x, time FROM u":                 "t, u",
		"SELECT time, 1 AS x FROM t UNION ALL BY NAME SELECT time AS x, now() AS time FROM u":     "t, u",
		"SELECT time FROM t UNION ALL SELECT job FROM u":                                          "t, u",
		"SELECT time FROM t UNION ALL SELECT * EXCLUDE (time) FROM u":                             "t, u",
		"SELECT time FROM t EXCEPT ALL SELECT time FROM u":                                        "t, u",
	} {
		checkFilters(t, "FROM ("+query+")"+sinceMarch, want)
	}
	for text, want := range map[string]string{
		"WITH c(x) AS (SELECT job FROM t UNION ALL SELECT k FROM u) FROM c WHERE x = 'a' UNION ALL FROM c WHERE x = 'b'": "t job=a|b, u k=a|b",
		"WITH RECURSIVE c AS (SELECT time FROM t UNION ALL SELECT u.time FROM c, u) FROM c" + sinceMarch:                 "t, u",
		"FROM (SELECT time::date AS d FROM t) WHERE d = '2026-03-01 13:00:00'":                                           "t Mar1..Mar2",
		"FROM (SELECT job, max(value) FROM t GROUP BY job) WHERE job = 'a'":                                              "t job=a",
		"FROM (SELECT job, max(time) FROM t GROUP BY job) WHERE job = 'a'":                                               "t",
		"FROM (SELECT time::date AS d FROM t) JOIN u ON d = u.time WHERE u.time = '2026-03-01'":                          "t, u Mar1..Mar1",
	} {
		checkFilters(t, text, want)
	}
}

// passesGroups relies on this.
func TestUngroupedColumnsAreRejected(t *testing.T) {
	for _, group := range []string{"job COLLATE NOCASE", "lower(job)", "k"} {
		_, err := newJudge().rows("SELECT job FROM (VALUES ('a', 'x'), ('A', 'x')) t(job, k) GROUP BY "+group, nil)
		if err == nil || !strings.Contains(err.Error(), "GROUP BY") {
			t.Errorf("GROUP BY %s: %v", group, err)
		}
	}
}
