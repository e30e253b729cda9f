package e2e

import (
	"testing"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// pgNameStatements have columns without aliases. TestPgwireMatchesPostgreSQL compares the names of all its columns too.
var pgNameStatements = []string{
	// Calls, operators and constants.
	"SELECT count(*), avg(value), max(value) / 2, round(avg(value)), count(*) FILTER (WHERE value > 1), count(DISTINCT job), -min(value) FROM m",
	"SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY value), rank() OVER (), sum(count(*)) OVER w, pg_catalog.MAX(value) FROM m WINDOW w AS ()",
	`SELECT 1, 1.5, 1e3, 'a', E'b', $$c$$, NULL, true, NOT false, (1), 1 IS NULL, 1 IS NOT DISTINCT FROM 2, 1 IN (1), 1 BETWEEN 0 AND 2, 1 ISNULL, {{3}}`,
	"SELECT coalesce(dc, job), nullif(1, 2), greatest(1, 2), extract(day FROM time), substring(job FROM 2), position('a' IN job) FROM m ORDER BY time",
	"SELECT trim(job), trim(LEADING 'n' FROM job), trim(TRAILING 'p' FROM job), job LIKE dc, job || dc, value > 0 AND dc IS NULL FROM m ORDER BY time",
	"SELECT time AT TIME ZONE 'UTC', time AT TIME ZONE 'UTC' AT TIME ZONE 'Asia/Tokyo', time AT TIME ZONE 'UTC' - interval '1 day' FROM m ORDER BY time",
	`SELECT ARRAY[1, 2], (ARRAY[1, 2])[1], (string_to_array(job, '-'))[1], job COLLATE "C", (m.job), EXISTS (SELECT 1) FROM m ORDER BY time`,
	"SELECT current_schema, current_schema(), current_schema::text, now() > current_date",
	// Casts and CASE.
	"SELECT value::int, m.job::text, CAST(value AS bigint), max(value) OVER ()::float8::text, (value + 1)::int, -value::int FROM m ORDER BY time",
	"SELECT 1::smallint, 1::real, 1::float(3), 1::double precision, 1::decimal(3, 1), 't'::boolean, 'a'::character varying(2), '{1}'::integer[], 1::int::text",
	"SELECT DATE '2026-01-02', timestamp with time zone '2026-01-02', '2026-01-02'::timestamp without time zone, interval '1 day', interval '1' day",
	"SELECT CASE WHEN value > 1 THEN 1 END, CASE WHEN value > 1 THEN job ELSE dc END, CASE value WHEN 0 THEN 1 ELSE 2::int END, " +
		"CASE WHEN true THEN CASE WHEN true THEN 1 ELSE value END END, CASE WHEN true THEN 1::int END::text FROM m ORDER BY time",
	// Aliases.
	`SELECT 1 a, 2 AS Total, 3 "Mixed ""Case""", 4 AS offset, 5 AS from, value v, m.value zone, 1::double precision p, interval '1' day d, ` +
		`time::timestamp with time zone t, CASE WHEN true THEN 1 END c, dc IS NULL n, count(*) OVER () total FROM m ORDER BY time`,
	`SELECT zone z, t.end e, "Up"::text, time AT TIME ZONE 'UTC' u FROM (SELECT 'UTC' AS zone, 1 AS end, 2 AS "Up", min(time) AS time FROM m) t`,
	"SELECT DISTINCT ON (job) upper(job), value FROM m ORDER BY job, time",
	"SELECT ALL length('a') UNION ALL SELECT 2 ORDER BY length FETCH FIRST 1 ROW ONLY",
	// Names that other parts of a statement use.
	"SELECT job, count(*) FROM m GROUP BY job ORDER BY count DESC, job",
	"SELECT lower(job), max(value) FROM m GROUP BY lower ORDER BY lower",
	"SELECT t.count, max, row_to_json(t) FROM (SELECT count(*), max(value) FROM m) t",
	"WITH c AS (SELECT max(value), min(max) FROM (SELECT value, 1 AS max FROM m) s) SELECT c.max, c.* FROM c",
	"SELECT (SELECT max(value) FROM m), (SELECT 1), (SELECT 2 AS two)::text, (SELECT DISTINCT job FROM m ORDER BY job LIMIT 1)",
	"SELECT (SELECT count(*) FROM m GROUP BY dc ORDER BY count LIMIT 1)",
	"SELECT time, value + 1, value + 2 FROM m ORDER BY time DESC LIMIT 3",
	"VALUES (1, 'a'), (2, 'b') ORDER BY column1 DESC",
	"SELECT * FROM (VALUES (1, 2)) v, (VALUES (3, 4)) w(a, b), generate_series(1, 1), unnest(ARRAY[1])",
	// A name must not hide a column.
	"SELECT (SELECT abs(x) FROM (VALUES (1), (5)) b(x) WHERE x > abs), (SELECT max(value) FROM m WHERE value < max) FROM (VALUES (3, 3)) a(abs, max)",
	"SELECT b.y FROM (VALUES (3)) a(abs), LATERAL (SELECT abs(-7), abs + 1 AS y) b",
	"SELECT abs(abs) FROM (VALUES (-3), (1), (2)) t(abs) GROUP BY abs HAVING abs < 2 ORDER BY abs + 0",
	"SELECT sum(sum), sum(count) FROM (VALUES (1, 1.0, 2.0), (2, 5.0, 1.0)) t(g, sum, count) GROUP BY g HAVING sum(sum) > 0 ORDER BY sum(sum) / sum(count) DESC",
	"SELECT count(*) FROM (SELECT current_date::text) t",
}

func TestPgwireNamesColumnsAsPostgreSQL(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	c := &pgComparison{t: t, reference: connectPgx(t, storagetest.SharedPostgres(t).Database()), zone: "UTC", called: map[string]bool{}}
	n := newClientNode(t, "", "")
	n.startReady()
	c.ours = connectPgx(t, n.dsn("", ""))
	mustExecPg(t, c.reference, "SET TIME ZONE 'UTC'")
	writeAroundDST(t, n, c.reference)
	for _, text := range pgNameStatements {
		c.equal(extractPgParams(text, pgFixedParam))
	}
}
