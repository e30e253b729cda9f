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
