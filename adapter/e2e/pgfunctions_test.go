package e2e

import "strings"

// These are the fixed statements of TestPgwireMatchesPostgreSQL. {{value}} stands for an untyped parameter.

// pgTimeStatements run in every zone.
var pgTimeStatements = []string{
	`SELECT date_bin('7 hours', time, '2025-10-27'), date_bin(interval '1 day', time, TIMESTAMP '2025-10-30 00:00:01'),
		date_bin({{90 minutes}}, time::timestamp, DATE '2000-01-01'), date_bin('1 week', time::date, DATE '2025-01-06'), date_bin('1 hour', time, NULL) FROM m ORDER BY time`,
	"SELECT date_bin('1 day', time, {{2025-01-01}}), count(*), date_bin('1 hour', max(time), min(time)) FROM m GROUP BY 1 ORDER BY 1",
	`SELECT g FROM generate_series('2025-10-25'::timestamptz, '2025-10-28', '1 day') g UNION ALL
		SELECT g FROM generate_series('2025-11-01', DATE '2025-11-03', {{7 hours}}) g UNION ALL
		SELECT g FROM generate_series('2025-10-26T00:00:00Z', '2025-10-26T03:00:00Z', interval '1 hour') g ORDER BY 1`,
	"SELECT json_agg(m ORDER BY time), json_agg(time::timestamp ORDER BY time), json_build_object('t', min(time), 'd', min(time)::date) FROM m",
	`SELECT timezone('Asia/Tokyo', time), to_timestamp(1.5), make_date(2025, 1, 2), make_timestamp(2025, 1, 2, 3, 4, 5.5), isfinite(time), time < now(),
		age(time::timestamp, TIMESTAMP '2025-01-31'), date_trunc('decade', time), date_part('isodow', time) FROM m ORDER BY time`,
	`SELECT to_char(time, 'YYYY-MM-DD HH24:MI:SS.US'), to_char(time, 'yyyymmdd"T"hh24miss.ms'), to_char(time::date, 'YYYY/MM/DD  HH24'),
		to_char(time AT TIME ZONE 'Asia/Tokyo', 'YYYY-DD:HH24'::text), to_date(to_char(time, 'YYYYMMDD HH24'), 'YYYYMMDD HH24') FROM m ORDER BY time`,
	`SELECT to_char(time, 'YYYY-MM-DD'), count(*) FROM m WHERE time >= TO_DATE('2025-10-26', 'YYYY-MM-DD') AND time < to_date({{2025/11/2}}, 'yyyy/mm/dd')
		GROUP BY to_char(time, 'YYYY-MM-DD') ORDER BY to_char`,
	`SELECT to_char('infinity'::timestamptz, 'YYYY'), to_char(NULL::date, 'YYYY'), to_char(TIMESTAMP '0044-03-15 01:02:03.9996', 'YYYY SS.MS'),
		to_date('2025', 'YYYY'), to_date('25-2', 'YYYY-MM'), to_date(NULL, 'YYYY'), to_date('2024-02-29T23:59:59.5', 'YYYY-MM-DD"T"HH24:MI:SS.MS')`,
	`SELECT count(*) FROM m WHERE time = ANY('{2025-10-25 11:00, "2025-11-01 09:00:00+00"}'::timestamp with time zone[])`,
}

// pgFunctionStatements run in one zone.
var pgFunctionStatements = []string{
	// Numbers.
	`SELECT abs(value), ceil(value), ceiling(length(job)) / 2, floor(value), sign(value) / 2, cbrt(value), sqrt(abs(value)), exp(least(value, 5)), ln(value + 1),
		log(value + 1), log(2, 8), log10(value + 1), pow(value, 2), power(length(job), 1) / 2, mod(-length(job), 3), greatest(value, NULL, 1), nullif(value, 0) FROM m ORDER BY time`,
	`SELECT sin(x), cos(x), tan(x), asin(x), acos(x), atan(x), atan2(x, 2), degrees(x), radians(x), pi() FROM (SELECT least(value, 1) AS x, time FROM m) t ORDER BY time`,
	`SELECT round(length(job), 1) / 2, trunc(1234, -2) / 7, value::numeric(12, 2), CAST(value AS numeric(12)), (value / 1e21)::numeric(3, 0) FROM m ORDER BY time`,
	`SELECT width_bucket(value, 0, 3.5, 7), width_bucket(value, 3.5, -0.5, 4), width_bucket(length(job), 3, 8, 2) / 2, width_bucket(0.29, 0, 1, 100),
		width_bucket(0.6, 0, 0.2 * 5, 5), width_bucket(value, {{0}}, {{1}}, {{3}}), width_bucket(value, 0, NULL, 2), width_bucket('inf'::float8, 0, 1, 2) FROM m ORDER BY time`,
	`SELECT width_bucket(0.57::float8::numeric, 0, 1, 100), avg(n)::int, CAST(avg(n) AS bigint),
		avg(n::float8)::int, abs(sign(min(n))) / 2, (SELECT s / 2 FROM (SELECT round(5, 0) AS s) q) FROM (VALUES (2), (3)) t(n)`,
	"SELECT time::timestamp(1), CAST(time AS timestamp(2)), value::numeric(12, 2)::varchar(3), -.5::numeric(3, 1), 1.25::numeric(3, 1), 1.5e-3::numeric(9, 6), sum(1) OVER ()::numeric(9, 1) FROM m ORDER BY m.time",
	// Text.
	`SELECT ascii(dc), chr(233), char_length(job || 'é'), concat_ws('-', dc, value), left(job, -1), right(job, 2), lpad(job, 5, 'xy'), rpad(dc, 5, 'x'),
		ltrim(job, 'an'), rtrim(job, 'px'), trim(' ' || dc), md5(job), position('e' IN job), strpos(job, ''), repeat('ab', 2), replace(job, 'e', dc), lower(job),
		split_part(job, '-', -1), split_part(dc, 'u', 3), split_part(dc, NULL, 1), starts_with(dc, 'e'), translate(job, 'ea', 'x'), to_hex(length(job) * 31) FROM m ORDER BY time`,
	`SELECT format('%s (%s) 100%%', job, dc), format('{"v": %s, "b": %s}', value, value > 1), format('%I', job), format({{%s!}}, time), format('plain') FROM m ORDER BY time`,
	"SELECT format('%s/%s', job, dc) AS name, count(*) FROM m GROUP BY 1 ORDER BY 1",
	// A function of the catalog does not change the meaning of the rest.
	"SELECT value::text, concat(value), json_build_object('v', value), current_database() = '', pg_catalog.sign(value) / 2 FROM m ORDER BY time",
	`SELECT left(version(), 10), current_schema(), current_setting('TimeZone'), pg_backend_pid() > 0, pg_is_in_recovery()`,
	`SELECT set_config('application_name', 'test', false)`,
	// Arrays and JSON.
	`SELECT array_to_string(a, '+'), array_lower(a, 1), array_upper(a, 1), array_position(a, 'api'), array_to_json(array_append(a, dc)), to_json(array_cat(a, a)),
		job = ANY(a), job <> ALL(a) FROM (SELECT *, string_to_array(CASE dc WHEN 'eu' THEN job WHEN 'us' THEN '' END, '-') AS a FROM m) t ORDER BY time`,
	`WITH t(n, a) AS (VALUES (1, ARRAY[1]), (2, ARRAY[1, NULL]), (3, ARRAY[]::int[]), (4, NULL))
		SELECT to_json(x.a || y.a), x.a @> y.a, x.a <@ y.a FROM t x, t y ORDER BY x.n, y.n`,
	`SELECT array_to_string(ARRAY[1, 0.5]::float8[], ','), array_to_string(ARRAY[true], ','), array_to_string(ARRAY[interval '2 months'], ','),
		array_to_string(ARRAY[NULL::int], ','), to_json(ARRAY[0.1::real, 1, NULL, 'NaN'::real, '-inf'::real]), array_upper(ARRAY[1], 1), to_json(array_agg(DISTINCT 1.5))`,
	"SELECT x FROM unnest(ARRAY[2, NULL, 1]) x ORDER BY x",
	`SELECT to_json('{1, -2,NULL}'::int[]), to_json(CAST('{0.1,NaN,-Infinity}' AS double precision[])), to_json('{t,f}'::bool ARRAY), to_json('{}'::date[]),
		to_json(E'{"a\\\\b"}'::varchar[3]), to_json($x${it's}$x$::pg_catalog.text[][]), '{a}'::text, '{"a":[1]}'::json, '{a}' = ANY(ARRAY['{a}'])`,
	`SELECT dc = ANY('{eu,NULL}'), dc = SOME('{eu}'::text[]), dc <> ALL('{eu,x}'::text[]), dc != ALL('{eu,NULL}'), dc = ANY('{}'), dc <> ALL('{}'::text[]),
		dc <> ANY('{eu}'), dc = ALL('{eu,eu}'), dc >= ANY('{f}'::text[]), dc <= ALL('{f,NULL}'), NOT dc || 'x' = ANY('{eux}'), value = ANY('{0.97,2.5}'),
		value <> ALL('{0,NULL}'::float8[]), length(job) > ALL('{3,5}'::int[]), job = ANY('{"a\\b\"c",100%}'), job ~ E'^\\d'::text, job LIKE 'a%'::text FROM m ORDER BY time`,
	`SELECT json_build_object('job', job, 1, value, 'dc', dc, 'n', NULL, 'in', json_build_object('a', ARRAY[value, 'NaN', '-inf', NULL], 'i', interval '14 months')),
		json_build_object('v', value)->>'v' = '0', json_build_object(), row_to_json(m), to_json('{"__pg_double":1.0}'::text), to_json(nullif(value, 0)) FROM m ORDER BY time`,
	`SELECT json_agg(DISTINCT dc), json_agg(value) FILTER (WHERE value > 1e10), json_agg(json_build_object('v', value) ORDER BY time DESC),
		to_json(array_agg(DISTINCT value)), string_agg(DISTINCT dc, ','), string_agg(DISTINCT 'a', ','), string_agg(dc, '' ORDER BY time) FROM m GROUP BY job ORDER BY job`,
	// Aggregates and windows.
	"SELECT (1 / percentile_disc(0.5) WITHIN GROUP (ORDER BY round(n, -1)))::float8 FROM (VALUES (12)) t(n)",
	`SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY v::numeric(12, 0)), percentile_cont(0.33) WITHIN GROUP (ORDER BY extract(hour FROM time) DESC),
		percentile_cont({{0.4}}) WITHIN GROUP (ORDER BY round(v::numeric, 1)) FILTER (WHERE v < 3), percentile_cont(0.3) WITHIN GROUP (ORDER BY v::real),
		percentile_disc(0.25) WITHIN GROUP (ORDER BY v DESC) FROM (SELECT *, least(value, 4) AS v FROM m) t GROUP BY job, dc ORDER BY job, dc`,
	`SELECT corr(y, x), regr_slope(y, x), regr_intercept(y, x), regr_r2(y, x), regr_sxx(y, x), regr_sxy(y, x), regr_syy(y, x), regr_avgx(y, x), regr_avgy(y, x),
		regr_count(y, x), covar_pop(y, x), covar_samp(y, x), stddev(y), stddev_pop(y), stddev_samp(y), variance(y), var_pop(y), var_samp(y)
		FROM (VALUES ('sloped', 1, 2), ('sloped', 3, 5), ('sloped', 8, 6), ('constant x', 1, 2), ('constant x', 3, 2), ('constant y', 1, 2), ('constant y', 1, 4),
		('one point', 1, 1), ('no pair', 1, NULL)) t(k, y, x) GROUP BY k ORDER BY k`,
	`SELECT corr(y, x) OVER w, regr_slope(y, x) OVER w, regr_slope('NaN'::float8, x) FILTER (WHERE y > 1) OVER w
		FROM (VALUES (1, 2), (2, 2), (4, 3)) t(y, x) WINDOW w AS (ORDER BY y) ORDER BY y`,
	"SELECT bool_and(dc = 'eu'), bool_or(dc = 'eu'), bit_and(length(job)), bit_or(length(dc)) FROM m GROUP BY dc ORDER BY dc",
	`SELECT row_number() OVER w, ntile(7) OVER w, lead(dc, 2, 'x') OVER w, first_value(dc) OVER w, last_value(dc) OVER w, nth_value(dc, 2) OVER w,
		dense_rank() OVER (ORDER BY dc), percent_rank() OVER (ORDER BY dc), cume_dist() OVER (ORDER BY dc) FROM m WINDOW w AS (ORDER BY time) ORDER BY time`,
	// Rows.
	`WITH v(x) AS (VALUES (1), (2), (NULL)), t AS (SELECT a.x AS a, b.x AS b, c.x AS c, d.x AS d FROM v a, v b, v c, v d)
		SELECT (a, b) = (c, d), ROW(a, b) <> ROW(c, d), (a, b) < (c, d), ((a, b)) >= (c, d), (a, b, c) <= (d, 1, 2), (a, b) IS NULL, (a, b) IS NOT NULL,
		(a, b) IN ((c, d), (1, 2)), (a, b) NOT IN ((c, d)), (a, b) NOT BETWEEN (1, c) AND (2, d), (a, b) IS DISTINCT FROM (c, d), ((a, b), c) = ((c, d), c)
		FROM t ORDER BY a, b, c, d`,
	`SELECT count(*) FILTER (WHERE (dc, job) NOT IN (('eu', 'API'), ('us', 'API'))), count(*) FILTER (WHERE (dc, job) IN ((NULL, 'API'), ('us', {{API}}))),
		count(*) FILTER (WHERE NOT ((dc, job) IN (('us', 'API')) OR false)), count(*) FILTER (WHERE (dc, job) IN (('us', 'API')) IS NULL) FROM m`,
	"SELECT count(*) FROM m a JOIN (SELECT DISTINCT dc, job FROM m) b ON (a.dc, a.job) = (b.dc, b.job) WHERE (a.dc, a.time) IN (SELECT dc, max(time) FROM m GROUP BY dc)",
	`WITH s AS (SELECT * FROM (VALUES ('eu', 'API'), (NULL, 'api-1')) t(a, b))
		SELECT (dc, job) IN (SELECT * FROM s), (dc, job) <> ALL (SELECT * FROM s), (dc, job) = ANY (SELECT * FROM s WHERE false) FROM m ORDER BY time`,
	"SELECT count(*) FROM m WHERE (dc, job) NOT IN (SELECT dc, job FROM m WHERE job = 'API')",
	"SELECT job FROM m WHERE (time, job) IN (('2025-10-25T09:00:00Z', 'node_exp'), ('2025-11-01T09:00:00Z', 'API'))",
	"SELECT count(*) FROM m WHERE (dc, job) NOT IN (" + strings.Repeat("('eu', 'API'), ", 4000) + "('us', 'api-1'))",
	`SELECT dc, (dc, count(*)) NOT IN (VALUES ('eu', 60), ('us', 1)), (dc, count(*)) IN (SELECT NULL, 1), (dc, row_number() OVER (ORDER BY dc)) IN (SELECT 'us', 2),
		(dc, (SELECT 1), count(*)) IN (SELECT 'eu', 1, 60) FROM m GROUP BY dc HAVING ('x', count(*)) NOT IN (SELECT 'x', 1) ORDER BY dc`,
	`WITH v(x) AS (VALUES (1), (2), (NULL)), t AS (SELECT a.x AS a, b.x AS b FROM v a, v b)
		SELECT (a, b) > ALL (SELECT 1, x FROM v), (a, b) <= ANY (SELECT 1, 2), (a, b) <> ANY (SELECT x, 1 FROM v), (a, b) = ALL (SELECT 1, 2 WHERE false),
		t IS NULL, t IS NOT NULL FROM t ORDER BY a, b`,
	"SELECT count(*) FROM generate_series(1, 2) g WHERE g IS NOT NULL",
}

// pgRejectedStatements would have other results than in PostgreSQL, or fail there too.
var pgRejectedStatements = []string{
	"SELECT format('%L', job) FROM m",
	"SELECT format(job, dc) FROM m",
	"SELECT to_json(ROW(1, 2))",
	"SELECT pg_relation_size('m'), count(*) FROM m",
	"SELECT date_bin('1 month', time, '2025-01-01') FROM m",
	"SELECT date_bin('-1 hour', time, '2025-01-01') FROM m",
	"SELECT width_bucket(value, 1, 1, 2) FROM m",
	"SELECT width_bucket(value, 0, 1, 0) FROM m",
	"SELECT width_bucket('NaN'::float8, 0, 1, 2)",
	"SELECT date_trunc('century', time) FROM m",
	"SELECT split_part(job, {{}}, 1) FROM m",
	"SELECT string_agg(job, NULL) FROM m",
	"SELECT to_hex(-1)",
	"SELECT to_char(DATE '0001-01-01' - 400, 'YYYY')",
	"SELECT to_char(time, 'YYYY-MM-DDTHH24') FROM m",
	"SELECT to_char(time, 'YYYY DDDD') FROM m",
	"SELECT to_char(time, 'YYYY SSSS') FROM m",
	"SELECT to_char(time, 'YYYY-Mm') FROM m",
	"SELECT to_char(time, 'YYYY %d') FROM m",
	"SELECT to_char(time, job) FROM m",
	"SELECT to_char(value, '999.9') FROM m",
	"SELECT to_date('5 Dec 2025', 'DD Mon YYYY')",
	"SELECT job ~ ANY('{^a}') FROM m",
	"SELECT to_json('[0:1]={a,b}'::text[])",
	`SELECT to_json(E'{a\tb}'::text[])`,
}
