package syntax

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
)

// withLabels is a schema in which all tables have the same labels.
func withLabels(names ...string) Schema {
	return func(t *Table, column string) (string, bool) {
		switch {
		case column == "value":
			return "DOUBLE", true
		case slices.Contains(names, column):
			return "VARCHAR", true
		}
		return onlyTime(t, column)
	}
}

// showFilters writes ranges with an exclusive end, and leaves out the year and midnight.
func showFilters(st *Statement) string {
	at := func(ms int64) string {
		if ms == math.MinInt64 { // Also MaxInt64 + 1.
			return ""
		}
		return strings.TrimSuffix(time.UnixMilli(ms).UTC().Format("Jan2T15:04:05"), "T00:00:00")
	}
	var tables []string
	for _, t := range st.Tables {
		text := t.Name
		for _, r := range t.Filter.Ranges {
			text += strings.TrimSuffix(" "+at(r.MinT)+".."+at(r.MaxT+1), " ..")
		}
		for _, l := range t.Filter.Labels {
			text += " " + l.Column + "=" + strings.Join(l.Values, "|")
		}
		for _, m := range t.OtherMatchers() {
			text += " " + m.String()
		}
		tables = append(tables, text)
	}
	return strings.Join(tables, ", ")
}

var lastMinuteOfMarch30 = Clock{Start: time.Date(2026, 3, 30, 23, 59, 30, 0, time.UTC), Deadline: time.Date(2026, 3, 31, 0, 0, 30, 0, time.UTC)}

func TestPrunedForms(t *testing.T) {
	const march = " WHERE time >= '2026-03-01'"
	for text, want := range map[string]string{
		"FROM t WHERE time BETWEEN now() - INTERVAL 3 DAY AND now() - INTERVAL 2 DAY":                           "t Mar27T23:59:29..Mar29T00:00:31",
		"FROM t WHERE 'a'::text = job AND k LIKE 'b%'::text":                                                    `t job=a k=~"b.*" k!=""`,
		"FROM t WHERE job = 'a'::text COLLATE NOCASE AND k = 1::text":                                           "t",
		"FROM t WHERE time < current_date":                                                                      "t ..Mar31",
		"FROM t WHERE time = now() - INTERVAL 1 MONTH":                                                          "t Feb27T23:59:59..Mar1", // It goes back by a day at midnight.
		"FROM t WHERE time >= current_date - extract(dow FROM current_date)::INT":                               "t Mar29..",
		"FROM t WHERE time < (now() - INTERVAL '0.5 s' - INTERVAL 1 MONTH)::DATE":                               "t",
		"FROM t WHERE date_trunc('month', time) = date_trunc('month', now() + INTERVAL '-1 month')":             "t Feb1..Mar1",
		"FROM t WHERE time::date IN ('2026-03-01', '2026-03-02', '2026-03-09 13:00')":                           "t Mar1..Mar3 Mar9..Mar10",
		"FROM t WHERE time::date > DATE '2026-03-01' AND date_trunc('quarter', time::timestamp) < '2026-04-01'": "t Mar2..Apr1",
		"FROM t WHERE time::date < TIMESTAMP_NS '2026-03-01 00:00:00.000000001'":                                "t",
		"FROM t WHERE time::date < 'infinity' AND time::date > '-infinity'":                                     "t",
		"FROM t WHERE time < '2026-02-01' UNION ALL FROM t" + march:                                             "t ..Feb1 Mar1..",
		"FROM main.t WHERE main.t.time >= '2026-03-01'":                                                         "t Mar1..",
		"FROM (SELECT *, time AS current_date FROM t) WHERE time = current_date":                                "t",

		"FROM (SELECT time AS ts, job AS j FROM t ORDER BY 1), u WHERE ts::date = '2026-03-01' AND j = 'a'": "t Mar1..Mar2 job=a, u",
		"WITH c(j) AS (SELECT job FROM t) FROM c WHERE j = 'a' UNION ALL FROM c x(y) WHERE y = 'b'":         "t job=a|b",
		"WITH c AS (FROM t) SELECT (SELECT count(*) FROM c) FROM c" + march:                                 "t",
		"FROM (FROM t) WHERE job IS NULL":                                    `t job=""`,
		"FROM u LEFT JOIN (FROM t) x ON true WHERE x.job IS NULL":            "u, t",
		"FROM (FROM t LIMIT 1)" + march:                                      "t",
		"FROM (SELECT DISTINCT ON (job) * FROM t)" + march:                   "t",
		"FROM (SELECT time FROM t GROUP BY ROLLUP (time))" + march:           "t",
		"FROM (FROM t QUALIFY row_number() OVER () = 1)" + march:             "t",
		"FROM (SELECT * REPLACE (now() AS time) FROM t)" + march:             "t",
		"FROM (SELECT unnest({'time': now()}) AS x, * FROM t)" + march:       "t",
		"FROM (SELECT job, 'a' AS job, k AS job_1 FROM t) WHERE job_1 = 'a'": "t",

		"FROM (SELECT value * 2, 1, time::date, time FROM t)" + march:                                                "t Mar1..",
		"FROM (SELECT #3, k AS job FROM t) WHERE job = 'a'":                                                          "t",
		"FROM (VALUES ('a', 1)) v(job, n) JOIN t USING (job)" + march + " AND job = 'a'":                             "t Mar1.. job=a",
		"FROM (VALUES ('1'), (2)) v(job) JOIN t USING (job) WHERE job = '1'":                                         "t",
		`FROM t WHERE time::date = '"2026-03-01 13:00:00"'::json`:                                                    "t",
		"FROM t WHERE time >= now() - INTERVAL '2 day' - INTERVAL '500 ms'":                                          "t Mar28T23:59:28..",
		"FROM t WHERE time >= DATE '2026-03-01' AND (time > ''::timestamptz OR time > now() - ''::interval OR true)": "t Mar1..",

		"FROM t JOIN u USING (time, job) JOIN v USING (time)" + march + " AND u.job = 'a'":                 "t Mar1.. job=a, u Mar1.. job=a, v Mar1..",
		"FROM t JOIN u USING (time), v" + march:                                                            "t, u, v",
		"FROM t FULL JOIN u USING (time)" + march:                                                          "t, u",
		"FROM t LEFT JOIN u ON u.k = t.job WHERE t.job = 'a'":                                              "t job=a, u k=a",
		"FROM (SELECT 1 AS job) JOIN u USING (job) WHERE job = '1'":                                        "u",
		"FROM t ASOF JOIN u USING (job, time)" + march + " AND job = 'a' AND u.k = 'b' AND u.time < now()": "t Mar1.. job=a, u job=a",
		"FROM t ASOF JOIN (FROM u) x USING (time, job) WHERE x.time < now() AND job = 'a'":                 "t job=a, u",
	} {
		checkFilters(t, text, want)
	}
}

func checkFilters(t *testing.T, text, want string) {
	t.Helper()
	if got := showFilters(filtersAt(t, lastMinuteOfMarch30, text, withLabels("job", "k"))); got != want {
		t.Errorf("%s\n got %s\nwant %s", text, got, want)
	}
}

func TestLongListsOfTimesAreNotComputed(t *testing.T) {
	for _, where := range []string{
		"time::date IN ('2026-03-01'" + strings.Repeat(", '2026-03-02'", maxRanges) + ")",
		"time::date = '2026-03-01'" + strings.Repeat(" OR time::date = '2026-03-02'", maxRanges),
	} {
		if _, n := mustParse(t, "FROM t WHERE "+where, nil).BoundsQuery(); n != 0 {
			t.Errorf("%s computes %d bounds", where, n)
		}
	}
}

// Each WITH query reads the previous one twice, so there are 2^60 paths to the table.
func TestPruningIsNotExponential(t *testing.T) {
	text := "WITH c0 AS (FROM t)"
	for i := range 60 {
		text += fmt.Sprintf(", c%d AS (FROM c%d a JOIN c%[2]d b USING (job))", i+1, i)
	}
	if got := showFilters(filtersAt(t, lastMinuteOfMarch30, text+" FROM c60 WHERE job = 'a'", withLabels("job"))); got != "t job=a" {
		t.Errorf("got %s", got)
	}
}

// inRanges is the condition that a time in milliseconds passes a filter.
func inRanges(ms string, f Filter) string {
	text := "false"
	for _, r := range f.Ranges {
		text += fmt.Sprintf(" OR %s BETWEEN %d AND %d", ms, r.MinT, r.MaxT)
	}
	return text
}

// passes is the condition that a row passes all filters of a table.
func passes(t *Table) string {
	text := "(" + inRanges("epoch_ms(time)", t.Filter) + ")"
	for _, l := range t.Filter.Labels {
		text += " AND " + l.Column + " IN ('" + strings.Join(l.Values, "', '") + "')"
	}
	for _, m := range t.OtherMatchers() {
		positive := m.Type == labels.MatchEqual || m.Type == labels.MatchRegexp
		text += fmt.Sprintf(" AND regexp_full_match(coalesce(%s, ''), %s) = %t", m.Name, QuoteText(m.Value), positive)
	}
	return text
}

// Random subqueries and joins return the same rows from whole and from pruned tables.
func TestPruningKeepsResultsOfNestedQueries(t *testing.T) {
	rng, pick := chance(t)
	j := newJudge()
	j.must(t, fmt.Sprintf(`CREATE OR REPLACE TABLE unpruned AS SELECT make_timestamptz(i * 1000000) AS time, i::DOUBLE AS value,
		['a', 'b', NULL][1 + (hash(i + %d) %% 3)::INT] AS job, ['a', 'b', NULL][1 + (hash(i + %d) %% 3)::INT] AS k FROM range(9) r(i)`, rng.Int32(), rng.Int32()))
	cases, pruned := tier.Size(10, 150, 5000), 0
	for range cases {
		w := &queryWriter{timeWriter: timeWriter{rng.IntN, pick}}
		with := "WITH period AS (SELECT " + w.moment() + " AS since), c AS (" + w.query(0) + ") "
		w.hasWith = true
		text := with + "SELECT count(*) || ' ' || sum(hash(q)) FROM (" + w.query(1+rng.IntN(2)) + ") q"
		st := filtersAt(t, lastMinuteOfMarch30, text, withLabels("job", "k"))
		run := func(condition func(*Table) string) ([][]string, error) {
			var tables []string
			for i := range st.Tables { // Each lacks another row, so that outer joins have rows without a match.
				tables = append(tables, fmt.Sprintf("%s AS (FROM unpruned WHERE value <> %d AND %s)", st.Tables[i].Name, 2+i, condition(&st.Tables[i])))
			}
			return j.rows("WITH "+strings.Join(tables, ", ")+" FROM ("+text+")", nil)
		}
		if !strings.ContainsAny(showFilters(st), ".=~") {
			continue
		}
		want, err := run(func(*Table) string { return "true" })
		if err != nil {
			continue // For example, a name is ambiguous.
		}
		pruned++
		if got, err := run(passes); err != nil || got[0][0] != want[0][0] {
			t.Errorf("%s\nwith %s: got %v, %v, want %v", text, showFilters(st), got, err, want)
		}
	}
	if pruned < cases/5 {
		t.Errorf("only %d of %d statements ran and were pruned", pruned, cases)
	}
}

// queryWriter writes random queries with the columns time, value, job and k.
type queryWriter struct {
	timeWriter
	tables  int
	hasWith bool
}

func (w *queryWriter) source(depth int) string {
	switch {
	case depth > 0 && w.below(6) == 0:
		return "((" + w.query(depth-1) + w.pick(") UNION ALL (", ") UNION ALL (", ") UNION ALL BY NAME (", ") EXCEPT ALL (") + w.query(0) + "))"
	case depth > 0 && w.below(5) == 0:
		keys := w.pick("ALL", "1, 3, 4", "1, job, k", "1, ROLLUP (job, k)", "CUBE (1, job), k")
		return "(SELECT " + w.pick("time", "time", "time_bucket('3 s', time)") + " AS time, sum(value) AS value, job, k FROM " + w.source(depth-1) + " GROUP BY " + keys + ")"
	case depth > 0 && w.below(2) == 0:
		return "(" + w.query(depth-1) + ")"
	case w.hasWith && w.below(4) == 0:
		return "c"
	}
	w.tables++
	return fmt.Sprint("p", w.tables)
}

func (w *queryWriter) moment() string {
	return fmt.Sprintf("TIMESTAMPTZ '1970-01-01 00:00:0%d'", 2+w.below(5))
}

// comparison writes a condition on one of the columns that column qualifies.
func (w *queryWriter) comparison(column func(name string) string) string {
	operand := w.pick(column("time"), column("time"), "time_bucket('2 s', "+column("time")+")")
	return w.pick(operand+w.pick(" < ", " >= ")+w.pick(w.moment(), w.moment(), "(SELECT since FROM period)"),
		column(w.pick("job", "k"))+w.pick(" = 'a'", " = 'a'", " IN ('a', 'b')", " <> 'b'", " IS NULL", " IS DISTINCT FROM 'a'", " LIKE 'a%'"))
}

func (w *queryWriter) query(depth int) string {
	from, aliases := w.source(depth)+" x", []string{"x."}
	for _, alias := range []string{"y", "z"}[:max(0, w.below(5)-2)] {
		left := w.pick(aliases...)
		kind, right := w.pick("", "", "", "LEFT", "LEFT", "RIGHT", "FULL", "SEMI", "ANTI"), ""
		on := w.pick("USING (time)", "USING (job)", "USING (time, job, k)", "ON "+left+"time = "+alias+".time", "ON "+alias+".k = "+left+"job", "ON true")
		if w.below(5) == 0 { // The times on its right side must be unique, or any of the equal ones is joined.
			w.tables++
			kind, right = w.pick("ASOF", "ASOF LEFT"), fmt.Sprintf(w.pick("p%d", "(FROM p%d)"), w.tables)
			on = w.pick("USING (job, time)", "ON "+left+"k = "+alias+".job AND "+left+"time > "+alias+".time")
		} else {
			right = w.source(depth)
		}
		if strings.HasPrefix(on, "ON") && w.below(3) > 0 {
			on += " AND " + w.comparison(func(name string) string { return w.pick(left, alias+".") + name })
		}
		from += fmt.Sprintf(" %s JOIN %s %s %s", kind, right, alias, on)
		if kind != "SEMI" && kind != "ANTI" {
			aliases = append(aliases, alias+".")
		}
	}
	column := func(name string) string {
		if w.below(2*len(aliases)) == 0 {
			return name
		}
		return w.pick(aliases...) + name
	}
	condition := func() string { return w.comparison(column) }
	list := w.pick("*", "*", "*", w.pick(aliases...)+"*", column("k")+" AS job, *", "x.* REPLACE (x.k AS job)", "x.* RENAME (job AS k, k AS job)",
		column("time")+", x.value, "+column("job")+" AS k, "+column("k")+" AS job", "x.time + INTERVAL 2 SECOND AS time, *", "*, count(*) OVER () AS n",
		column("time")+", x.value, "+column("job")+", "+column("k"), column("time")+", x.value, "+column("job")+", "+column("k"))
	where := w.pick("true", "true", condition(), condition(), condition()+w.pick(" AND ", " OR ")+condition())
	if len(aliases) > 1 && w.below(3) == 0 {
		where += " AND " + w.pick(column("time")+" = "+column("time"), column("job")+" = "+column("k"))
	}
	return "SELECT " + list + " FROM " + from + " WHERE " + where + w.pick("", "", "", "", "", " ORDER BY ALL", " ORDER BY ALL LIMIT 5")
}
