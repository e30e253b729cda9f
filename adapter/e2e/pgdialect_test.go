package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"herringbone/internal/tier"
	"herringbone/sql/pgcatalog"
	"herringbone/storage/storagetest"
)

// pgGrammar generates statements. <name> stands for one of the name's alternatives, and {value} for an untyped parameter.
var pgGrammar = map[string][]string{
	"query": {
		"SELECT <number>, <instant>, <condition> FROM m ORDER BY time, job, m.time",
		"SELECT time, job, <number> FROM m WHERE <range> AND <condition> ORDER BY time DESC, job LIMIT 40",
		"SELECT <instant>, count(*) / 2, max(<number>) FROM m WHERE <range> GROUP BY 1 ORDER BY 1",
		"SELECT dc, count(*), extract(epoch FROM max(time) - min(time)) FROM m WHERE <condition> GROUP BY dc ORDER BY dc <order>",
		"SELECT rank() OVER (ORDER BY dc <order>), extract(epoch FROM time - lag(time) OVER (ORDER BY time, job)) FROM m WHERE <condition> ORDER BY time, job",
		"SELECT g, count(value) FROM generate_series(<day>::timestamptz, '2025-11-04'::timestamptz, interval '1 day') g LEFT JOIN m ON date_trunc('day', time) = g GROUP BY g ORDER BY g",
	},
	"typed": {
		"SELECT <text>, <span> FROM m ORDER BY m.time",
		"SELECT <text>, <text> FROM m ORDER BY m.time",
		"SELECT date_trunc('<unit>', max(time)), (max(time) - min(time)) / count(*), sum(length(job))::<exact> / 7, sum(length(dc))::bigint / count(dc) FROM m GROUP BY dc ORDER BY dc",
		"SELECT g FROM generate_series(<day>::<moment>, '2025-11-03'::<moment>, interval '7 hours') g",
	},
	"exact":  {"bigint", "numeric"},
	"moment": {"date", "timestamp", "timestamptz"},
	"span":   {"time - <day>::<moment>", "(<day>::<moment> - time) / 4", "time - lag(time, 50) OVER (ORDER BY time)", "interval '1 <unit>' / 2.5"},
	"text": {
		"<scalar>::text", "CAST(<scalar> AS varchar(4))", "<scalar>::character varying(2)", "<scalar> || '!'", "concat(<scalar>, dc)",
		"substring(job, <offset>)", "substring(job FROM <offset> FOR 3)", "substr(job, <offset>, {2})",
		"regexp_replace(job || E'\\n', <simple>, <replacement>)", "regexp_replace(job, <simple>, <replacement>, 'gi')",
	},
	"scalar": {
		"m.value", "(value * 1e15)", "(value > 1)", "dc", "length(job)", "round(value::numeric, 2)", "(<instant>)", "(time - <day>::date)",
		"max(value) OVER ()", "CASE WHEN value > 1 THEN 'NaN'::float8 ELSE '-inf'::float8 END", "interval '14 months'", "time::timestamp with time zone",
	},
	"offset":      {"-4", "-1", "0", "2", "20", "NULL::int"},
	"simple":      {"'(e).*'", `'^(.*)-\d+$'`, "{([a-e]+)}", "'(p)i?'"},
	"replacement": {"''", `'[\1]'`, `{\\&}`},
	// We can reject these, and must do so if PostgreSQL does.
	"doubtful": {
		"SELECT sum(length(job)<width>) / 11 FROM m",
		"SELECT <dividend> / <zero> FROM m", "SELECT length(job) % 0 FROM m", "SELECT mod(2.5, 0)",
		"SELECT count(*) FROM m WHERE time > '2025-10-25 14:00:00 <zone>'", "SELECT count(*) FROM m WHERE time > {2025-10-25 14:00:00 <zone>}",
		"SELECT min(time) AT TIME ZONE upper('<zone>') FROM m",
		"SELECT <unprintable>::text FROM m", "SELECT 'a'::char(3)",
		"SELECT substring('abc12', <position>)",
		"SELECT regexp_replace('abc', <ambiguous>, 'x', 'g')", `SELECT regexp_replace('abc', 'b', '\<escape>')`,
		"SELECT generate_series(1, 3)",
	},
	"width":       {"", "::bigint"},
	"dividend":    {"value", "length(job)", "1.5", "interval '1 day'"},
	"zero":        {"0", "0.0", "value", "{0}"},
	"zone":        {"CET", "PST", "UTC+3", "IST"},
	"unprintable": {"avg(length(job))", "extract(epoch FROM min(time))", "ARRAY[1, 2]", "interval '-1 day 2 hours'"},
	"position":    {"'2'", "{2}", "3, -1"},
	"ambiguous":   {"'a|ab'", "'b*'", "'a?(ab)?'", "'a+?.*'", `'\ba'`},
	"escape":      {"&", "0", "1", "n"},
	"order":       {"", "DESC", "DESC NULLS LAST"},
	"day":         {"'2025-10-26'", "'2025-10-27'", "'2025-11-02'"},
	"range":       {"time >= <bound>", "time < <bound>", "time BETWEEN '2025-10-26' AND <bound>", "time::date = <day>"},
	"bound": {
		"<day>", "DATE <day>", "TIMESTAMP '2025-10-26 02:30:00'", "'2025-11-02T06:00:00Z'", "{2025-10-27 01:00:00}", "<day>::timestamptz + interval '1 day'",
		"to_timestamp('2025-10-26 20:00:00.000000', 'YYYY-MM-DD HH24:MI:SS.US')",
	},
	"instant": {
		"date_trunc('<unit>', time)", "date_trunc('hour', time)", "CAST(time AS date)", "time::timestamp", "time - interval '1 <unit>'", "time::date - 1",
		"time AT TIME ZONE 'Asia/Tokyo'", "time::timestamp::timestamptz",
	},
	"unit":  {"minute", "hour", "day", "week", "month"},
	"field": {"second", "hour", "day", "dow", "doy", "week", "epoch", "timezone"},
	"number": {
		"value::numeric", "CAST(value AS decimal) * 3", "round(value::numeric, 2)", "round(CAST(value AS numeric), 8)", "round(value)", "round(value::numeric)",
		"value::float", "value::int", "-length(job) / 2", "length(job) / 2.0", "-length(job) % 3", "extract(<field> FROM time) / 7", "date_part('<field>', time)",
		"value * {1.5}", "length(job) / {2}", "value - {0.25}", "0.12345::numeric + 1", "time::date - DATE <day>", "extract(epoch FROM time - <day>::timestamptz)",
	},
	"condition": {
		"job <like> <pattern>", "upper(job::text) <like> upper(<pattern>)", "job LIKE '%' || <pattern> || '%'", "job LIKE 'node!_%' ESCAPE '!'",
		"job <match> <regexp>", "dc <match> <regexp>", "job::text <match> lower(<regexp>)", "job SIMILAR TO <similar>", "job NOT SIMILAR TO <similar>",
		"value > coalesce({0.95}, 0.5)", "value > greatest({0.95}, 0.5)", "(<condition> OR NOT <condition>)",
	},
	"like":    {"LIKE", "NOT LIKE", "ILIKE", "~~", "!~~*"},
	"pattern": {`'node\_%'`, `'node_%'`, `'%\%'`, `'%\\%'`, `E'%\\_e%'`, `{%e\_e%}`, `{node%}`, "'api%'"},
	"match":   {"~", "!~", "~*", "!~*"},
	"regexp":  {"'^api'", "'exp$|u'", "'e.e'", `'\d+'`, "{^node}", "''"},
	"similar": {"'node_exp'", "'%(exp|1)'", "'node.exp'", `'node\_%'`, "'[a-z_]+'"},
}

// pgStatements run in every zone, before the generated ones.
var pgStatements = []string{
	"SELECT extract(year FROM time) || '-', extract(epoch FROM time - DATE '2025-10-01'), extract(epoch FROM time - interval '1 day') FROM m ORDER BY time",
	`SELECT value::numeric::int, numeric '1.23456', 1.23456::"numeric", float '0.1'::float8, round(2.5::real), round(5) / 2 FROM m ORDER BY time`,
	"SELECT round(100.0 * count(*) / 1440), round(avg(2.5)), round(avg(2.5::float8)), round(min(value)::numeric * 5), round(min(value) / 1) FROM m",
	"SELECT round(extract(epoch FROM interval '150 seconds') / 60), trunc(7) / 2, array_length(ARRAY[]::int[], 1)",
	"SELECT round(value::numeric(1000, 15), 0), round(value::numeric(1000, 15)) FROM m WHERE time < statement_timestamp() ORDER BY time",
	"SELECT g FROM generate_series('2025-10-25'::date, '2025-10-27'::date, interval '1 hour') g",
	"SELECT NULL / 0, 1 - NULL, NULL || 'a', 7 / '2', ARRAY[1] || ARRAY[2], date_trunc('month', DATE '2025-10-26'), 9007199254740993 / 1 || '', 99" + strings.Repeat(" - 1", 20),
	"SELECT (SELECT m.value / 2 - count(*) FROM m o WHERE o.time < m.time - interval '1 day'), 1 / value FROM m WHERE value <> 0 AND 1 / value > 0.3 ORDER BY time LIMIT 10 / 2",
	"SELECT job LIKE 'api-' || 0 + 1 * 1 FROM m ORDER BY time",
}

var pgRefusal = regexp.MustCompile(`support|division|must be|not allowed|cannot repeat`)

var pgFixedParam = regexp.MustCompile(`\{\{[^}]*\}\}`)

var pgSymbol, pgParam = regexp.MustCompile(`<[a-z]+>`), regexp.MustCompile(`\{[^}]*\}`)

func generatePgStatement(r *rand.Rand, start string) (text string, params [][]byte) {
	for text = start; pgSymbol.MatchString(text); {
		text = pgSymbol.ReplaceAllStringFunc(text, func(symbol string) string {
			choices := pgGrammar[strings.Trim(symbol, "<>")]
			return choices[r.IntN(len(choices))]
		})
	}
	return extractPgParams(text, pgParam)
}

// extractPgParams replaces the values in braces with parameters.
func extractPgParams(template string, pattern *regexp.Regexp) (text string, params [][]byte) {
	text = pattern.ReplaceAllStringFunc(template, func(value string) string {
		params = append(params, []byte(strings.Trim(value, "{}")))
		return fmt.Sprint("$", len(params))
	})
	return text, params
}

// pgTextRows returns one line per row, with numbers rounded to 13 digits, and a last line with the names of the columns.
func pgTextRows(t *testing.T, c *pgx.Conn, text string, params [][]byte) (lines []string, err error) {
	result := c.PgConn().ExecParams(t.Context(), text, params, nil, nil, nil).Read()
	for _, row := range result.Rows {
		for i, cell := range row {
			f, err := strconv.ParseFloat(string(cell), 64)
			switch oid := result.FieldDescriptions[i].DataTypeOID; {
			case cell == nil:
				row[i] = []byte("NULL")
			case oid == pgtype.IntervalOID: // The same value has several spellings.
				var v pgtype.Interval
				if err := v.Scan(string(cell)); err != nil {
					return nil, err
				}
				row[i] = fmt.Append(nil, v)
			case oid == pgtype.JSONOID:
				row[i] = jsonTokens(t, cell)
			case err != nil, oid == pgtype.TextOID, oid == pgtype.VarcharOID:
			case f == 0:
				row[i] = []byte("0")
			default:
				row[i] = strconv.AppendFloat(nil, f, 'g', 13, 64)
			}
		}
		lines = append(lines, string(bytes.Join(row, []byte("|"))))
	}
	var names []string
	for _, field := range result.FieldDescriptions {
		names = append(names, field.Name)
	}
	return append(lines, fmt.Sprintf("columns %q", names)), result.Err
}

// jsonTokens removes the differences in white space and in the notation of numbers from a JSON text.
func jsonTokens(t *testing.T, text []byte) (tokens []byte) {
	if !json.Valid(text) {
		t.Errorf("invalid JSON: %s", text)
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	for {
		token, err := decoder.Token()
		if err != nil {
			return tokens
		}
		tokens = fmt.Appendf(tokens, "%#v ", token)
	}
}

func mustExecPg(t *testing.T, c *pgx.Conn, text string) {
	t.Helper()
	if _, err := c.Exec(t.Context(), text); err != nil {
		t.Fatalf("%.200s: %v", text, err)
	}
}

// writeAroundDST writes the same rows to both, around the end of daylight saving time in Europe and in America.
func writeAroundDST(t *testing.T, n *clientNode, reference *pgx.Conn) {
	mustExecPg(t, reference, `CREATE TABLE m (time timestamptz, value float8, dc text COLLATE "C", job text COLLATE "C")`)
	jobs := []string{"node_exp", "nodeXexp", "api-1", "API", "100%", `a\b"c`, "my-api"}
	values := []float64{0.00003994, 0.97, 1.005, 2.5, -0.5, 3.5, 123456789.125, 0}
	for _, start := range []time.Time{time.Date(2025, 10, 25, 9, 0, 0, 0, time.UTC), time.Date(2025, 11, 1, 9, 0, 0, 0, time.UTC)} {
		n.flush() // The second part stays in memory.
		var lines, rows []string
		for i := range 90 {
			at, job, value := start.Add(time.Duration(i)*(37*time.Minute+250*time.Millisecond)), jobs[i%len(jobs)], values[i%len(values)]
			dc := []string{"", ",dc=eu", ",dc=us"}[i%3]
			lines = append(lines, fmt.Sprintf("m,job=%s%s value=%v %d", job, dc, value, at.UnixNano()))
			rows = append(rows, fmt.Sprintf("('%s', %v, nullif('%s', ''), '%s')", at.Format(time.RFC3339Nano), value, strings.TrimPrefix(dc, ",dc="), job))
		}
		n.mustDo(http.MethodPost, "/write?precision=ns", "text/plain", strings.Join(lines, "\n"))
		mustExecPg(t, reference, "INSERT INTO m VALUES "+strings.Join(rows, ","))
	}
}

// pgComparison runs statements on a node and on PostgreSQL.
type pgComparison struct {
	t               *testing.T
	ours, reference *pgx.Conn
	zone            string
	called          map[string]bool // The functions in the statements that must give equal results.
}

// equal requires the same result from both.
func (c *pgComparison) equal(text string, params [][]byte) {
	for _, name := range pgcatalog.Calls(text) {
		c.called[name] = true
	}
	got, err := pgTextRows(c.t, c.ours, text, params)
	c.check(text, params, got, err)
}

// equalOrRejected also accepts an error that explains what is not supported.
func (c *pgComparison) equalOrRejected(text string, params [][]byte) {
	got, err := pgTextRows(c.t, c.ours, text, params)
	if err == nil || !pgRefusal.MatchString(err.Error()) {
		c.check(text, params, got, err)
	}
}

func (c *pgComparison) check(text string, params [][]byte, got []string, err error) {
	want, wantErr := pgTextRows(c.t, c.reference, text, params)
	if err != nil || wantErr != nil {
		c.t.Errorf("%s: %.600s %q: got %v, PostgreSQL %v", c.zone, text, params, err, wantErr)
		return
	}
	for i := range want {
		if got[i] != want[i] {
			c.t.Errorf("%s: %.600s %q: row %d is\n%.600s, want\n%.600s", c.zone, text, params, i, got[i], want[i])
			return
		}
	}
}

func (c *pgComparison) equalCopies() {
	for _, options := range []string{"", "CSV HEADER", "(FORMAT binary)", "WITH (FORMAT csv, DELIMITER '-', NULL 'eu', HEADER false)"} {
		text := `COPY (SELECT time, dc, job, '' AS e, E'\t\n,' AS s FROM m ORDER BY time LIMIT 7) TO STDOUT ` + options
		var got, want bytes.Buffer
		_, wantErr := c.reference.PgConn().CopyTo(c.t.Context(), &want, text)
		if _, err := c.ours.PgConn().CopyTo(c.t.Context(), &got, text); err != nil || wantErr != nil || got.String() != want.String() {
			c.t.Errorf("%s:\n got %q, %v\nwant %q, %v", text, &got, err, &want, wantErr)
		}
	}
}

// equalArrayLiterals requires the same elements from both, or an error from both, for literals of awkward parts.
func (c *pgComparison) equalArrayLiterals(r *rand.Rand) {
	literals := []string{`{}`, ` { } `, `{,}`, `{a,}`, `{a`, `{"a}`, `{a\}`, `{a}b`, `{a}}`, `{"a" "b"}`, `{a,{b}}`, `{"');--", $1, /*}`}
	parts := []string{"a", "é", "NULL", "null", " ", "\t\n", "\u00a0", `\ `, `\,`, `\\`, `\"`, `N\ULL`, "'", `""`, `"NULL"`, `" {,} "`, `"\"\\\a"`, `"`, ",", ",", ","}
	for range 150 {
		literal := "{"
		for range 1 + r.IntN(4) {
			literal += parts[r.IntN(len(parts))]
		}
		literals = append(literals, literal+"}")
	}
	for _, literal := range literals {
		text := "SELECT to_json('" + strings.ReplaceAll(literal, "'", "''") + "'::text[])"
		got, err := pgTextRows(c.t, c.ours, text, nil)
		_, wantErr := pgTextRows(c.t, c.reference, text, nil)
		bothReject := err != nil && wantErr != nil && strings.Contains(err.Error(), "array literal")
		if !bothReject {
			c.check(text, nil, got, err)
		}
	}
}

func TestPgwireMatchesPostgreSQL(t *testing.T) {
	tier.In(t, tier.Model)
	t.Parallel()
	c := &pgComparison{t: t, reference: connectPgx(t, storagetest.SharedPostgres(t).Database()), called: map[string]bool{}}
	n := newClientNode(t, "", "")
	n.startReady()
	writeAroundDST(t, n, c.reference)
	r := rand.New(rand.NewPCG(1, 1))
	for _, zone := range []string{"Europe/Berlin", "UTC", "America/New_York", "Asia/Kathmandu"} {
		c.zone, c.ours = zone, connectPgx(t, n.dsn("", "")+"&timezone="+zone)
		mustExecPg(t, c.reference, "SET TIME ZONE '"+zone+"'")
		for _, text := range slices.Concat(pgStatements, pgTimeStatements) {
			c.equal(extractPgParams(text, pgFixedParam))
		}
		for range 30 {
			c.equal(generatePgStatement(r, "<query>"))
			c.equal(generatePgStatement(r, "<typed>"))
			c.equalOrRejected(generatePgStatement(r, "<doubtful>"))
		}
		c.equalCopies()
	}
	for _, text := range pgFunctionStatements {
		c.equal(extractPgParams(text, pgFixedParam))
	}
	c.equalArrayLiterals(r)
	for _, text := range pgRejectedStatements {
		c.equalOrRejected(extractPgParams(text, pgFixedParam))
	}

	// A function runs without a notice only if this test has compared it.
	for _, name := range pgcatalog.Verified {
		if !c.called[name] {
			t.Errorf("pgcatalog.Verified lists %s, but no statement calls it", name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.called)) {
		if !slices.Contains(pgcatalog.Verified, name) {
			t.Errorf("a statement calls %s, but pgcatalog.Verified does not list it", name)
		}
	}
}
