package duck

import (
	"errors"
	"strconv"
	"strings"
	"testing"
)

// TestErrorsRecommendNoSettings: DuckDB's advice to change a setting or to install an
// extension does not reach people whose statements may do neither. What went wrong, and
// what a value says, does.
func TestErrorsRecommendNoSettings(t *testing.T) {
	i := open(t, Options{MemoryBytes: 32 << 20})
	values := "0"
	for n := range 60 {
		values += ", " + strconv.Itoa(n+1)
	}
	for sql, want := range map[string]string{
		"SELECT " + strings.Repeat("1+", 1500) + "1":                                "Max expression depth limit of 1000 exceeded.",
		"FROM (SELECT 1 a, 2 b, 3 c) PIVOT (sum(a) FOR a IN (@) b IN (@) c IN (@))": "Pivot column limit of 100000 exceeded.",
		"SELECT (SELECT i FROM range(2) t(i))":                                      "More than one row returned by a subquery used as an expression - scalar subqueries can only return a single row.",
		"SELECT st_point(1, 2)":                                                     `Scalar Function with name "st_point" is not in the catalog, but it exists in the spatial extension.`,
		"SELECT list(i) FROM range(100000000) t(i)":                                 "failed to allocate data of size ",
		"SELECT i FROM range(100000000) t(i) ORDER BY hash(i)":                      " MiB used)",
		"SELECT 'UPDATE t SET a=1' :: INTEGER":                                      "Could not convert string 'UPDATE t SET a=1' to INT32",
	} {
		_, err := query(i, strings.ReplaceAll(sql, "@", values), Params{})
		var e *Error
		switch {
		case !errors.As(err, &e):
			t.Errorf("%.80s: %v", sql, err)
		case e.Class == OutOfMemory && strings.Contains(e.Message, want) && !strings.Contains(e.Message, "\n"):
		case e.Message != want:
			t.Errorf("%.80s: %s", sql, e.Message)
		}
	}
}

// Each statement returns a row only if an optimiser rule has changed its result.
func TestKnownOptimiserDefects(t *testing.T) {
	i := open(t, Options{Threads: 2})
	rows(t, i, "CREATE TABLE up AS SELECT (i % 50)::VARCHAR AS job, to_timestamp(i) AS time, i % 2 * 2 - 1 AS value FROM range(5000) t(i)")
	rows(t, i, "CREATE TABLE a AS SELECT i FROM range(100) t(i)")
	rows(t, i, "CREATE TABLE b AS SELECT 1::BIGINT AS i, 'one' AS j")
	for rule, sql := range map[string]string{
		"top_n_window_elimination": `SELECT job, time FROM (
			SELECT *, row_number() OVER (ORDER BY time DESC) AS n FROM (FROM up UNION ALL FROM up) WHERE value = 0) WHERE n = 1`,
		"window_self_join": `SELECT job FROM (
			SELECT job, count(*) OVER (PARTITION BY job) AS n FROM up WHERE random() < 0.5) GROUP BY job HAVING count(*) <> max(n)`,
		"statistics_propagation": `SELECT count(*) FROM (
			SELECT a.i FROM a LEFT JOIN (FROM b WHERE j = 'none') b USING (i) WHERE a.i % 3 > 0 LIMIT 3) HAVING count(*) <> 3`,
		"deliminator": `WITH s(job, value) AS (VALUES ('a', 1), ('b', 2))
			SELECT 1 FROM s a WHERE EXISTS (FROM s b WHERE b.value < a.value AND b.job <> a.job) HAVING count(*) <> 1`,
		"deliminator with IN": `SELECT 1 FROM (VALUES (0), (1)) t(v) WHERE (1 IN ((SELECT max(1) WHERE v = 1), 1)) <> (v = 1) HAVING count(*) <> 1`,
		"join_filter_pushdown": `SELECT job FROM (FROM up ORDER BY time DESC LIMIT 2000)
			JOIN (SELECT to_timestamp(i) AS time FROM range(2) t(i)) USING (time)`,
	} {
		for range 30 { // The last defect depends on the order in which threads run.
			if got := rows(t, i, sql); len(got) > 0 {
				t.Errorf("%s: got %v, want no rows", rule, got)
				break
			}
		}
	}
}

// Each statement returned a row in DuckDB 1.5, whatever the optimiser did.
func TestCuredDefects(t *testing.T) {
	i := open(t, Options{})
	rows(t, i, "CREATE TABLE m AS SELECT (n % 3)::VARCHAR AS job, CASE WHEN n % 2 = 0 THEN 'x' END AS pod, n FROM range(300) t(n)")
	for defect, sql := range map[string]string{
		"ASOF matches NULL":     "FROM m a ASOF JOIN m b ON a.job = b.job AND a.pod = b.pod AND a.n >= b.n WHERE a.pod IS NULL",
		"contains finds ''":     "FROM m WHERE contains([job], '') OR '' IN [job]",
		"lead leaves a frame":   "FROM m QUALIFY lead(n ORDER BY n) OVER (ORDER BY n ROWS BETWEEN 2 FOLLOWING AND 4 FOLLOWING) < n + 2",
		"frame start overflows": "FROM m QUALIFY count(*) OVER (ORDER BY n ROWS BETWEEN 9223372036854775806 FOLLOWING AND UNBOUNDED FOLLOWING) > 0",
	} {
		if got := rows(t, i, sql); len(got) > 0 {
			t.Errorf("%s: got %d rows, want none", defect, len(got))
		}
	}
}
