package pgcatalog

import (
	"strings"
	"testing"
)

func session() Session {
	return Session{Database: "o'x", User: "u", Settings: map[string]string{"a": "b"}}
}

func TestOtherStatementsAreUnchanged(t *testing.T) {
	for _, text := range []string{
		"SELECT format('{}%', value) FROM pg_up WHERE pg_type ~ 'x' -- pg_catalog.pg_class",
		"SELECT version, 'version()' FROM main.pg_class",
		"SELECT (version()",
	} {
		if got, err := Rewrite(text, session); got != text || err != nil {
			t.Errorf("%s became %s, %v", text, got, err)
		}
	}
}

func TestEmptyAnswers(t *testing.T) {
	for text, empty := range map[string]bool{
		"SELECT a.b, f(c) FROM pg_class a JOIN pg_catalog.pg_index i ON true":   true,
		"SELECT x FROM (SELECT x FROM pg_policy) p UNION SELECT y FROM pg_enum": true,
		"SELECT count(*) FROM pg_index GROUP BY indrelid":                       true,
		"SELECT 1 + count(*) FROM pg_index":                                     false,
		"SELECT 1 FROM pg_class LEFT OUTER JOIN pg_index ON true":               false,
		"SELECT 1 FROM pg_index RIGHT JOIN pg_class ON true":                    false,
		"SELECT 1 FROM pg_index UNION SELECT 1 FROM pg_class":                   false,
	} {
		if got, err := Rewrite(text, session); err != nil || strings.HasPrefix(got, "SELECT NULL AS") != empty {
			t.Errorf("%s became %s, %v", text, got, err)
		}
	}
}

func TestExpansionIsBounded(t *testing.T) {
	text := "SELECT " + strings.Repeat("quote_ident(", 60) + "'x'" + strings.Repeat(")", 60)
	if got, err := Rewrite(text, session); err == nil {
		t.Errorf("got %d bytes and no error", len(got))
	}
}

func TestSessionValuesCountTowardsTheBound(t *testing.T) {
	long := strings.Repeat("x", 9000)
	for _, word := range []string{"current_user", "current_database()"} {
		got, err := Rewrite("SELECT "+strings.Repeat(word+",", 100)+"1", func() Session { return Session{User: long, Database: long} })
		if err == nil {
			t.Errorf("%s: got %d bytes and no error", word, len(got))
		}
	}
}

func FuzzRewrite(f *testing.F) {
	f.Add(`SELECT c.oid::regclass, format('%I.%s', a, b), current_user FROM pg_catalog.pg_class c, unnest(x) AS u WHERE a OPERATOR(pg_catalog.~) '^x$' COLLATE pg_catalog.default`)
	f.Add(`WITH x AS (SELECT 1 FROM pg_index) SELECT CAST(a[1] AS name), 'x'::regtype FROM information_schema.columns WHERE b ~* $1::text`)
	f.Add(`SELECT '{a, "b\"" ,NULL}'::text[], CAST(E'{\\a}' AS varchar(1) ARRAY), to_char(t, 'YYYY'), to_date() WHERE a <> ALL($x${1}$x$) OR = ANY('[1:1]={')`)
	f.Add(`::regclass ~ e operator() pg_catalog.`)
	f.Add(`SELECT round(a::numeric), CAST(1.5 AS numeric), extract(second FROM t), set_config('a', $1, true), a !~~* CASE END, b SIMILAR TO`)
	f.Add(`SELECT json_agg(DISTINCT a), format('%s', b), percentile_cont($1) WITHIN GROUP (ORDER BY c) FROM t WHERE (a, b) NOT IN ((1, 2)) OR ROW(a) < ROW(b)`)
	f.Add(`SELECT median(), median(,), format(,), json_agg(DISTINCT), ROW() = ROW(), (,) IN (), generate_series(,,'a'), x::numeric(), percentile_cont() WITHIN GROUP ()`)
	f.Add(`SELECT DISTINCT ON (a) CASE ELSE END, CAST(), CAST(AS), trim(), (SELECT), (VALUES ()), a AT TIME ZONE, x::, [][], a COLLATE b, interval day, "`)
	f.Fuzz(func(t *testing.T, text string) {
		ParamUses(text)
		Calls(text)
		if got, _ := Rewrite(text, func() Session { return Session{PostgreSQL: true} }); len(got) > 20*len(text)+4*maxBytes {
			t.Errorf("%d bytes became %d", len(text), len(got))
		}
	})
}

func TestLikeHasAnEscapeCharacter(t *testing.T) {
	for condition, want := range map[string]string{
		`a LIKE 'x\_y' AND b NOT ILIKE $1 ORDER BY 1`: `a LIKE 'x\_y' ESCAPE '\' AND b NOT ILIKE $1 ESCAPE '\' ORDER BY 1`,
		`(a LIKE lower(E'x') || '%'::text)`:           `(a LIKE lower(E'x') || '%'::text ESCAPE '\')`,
		`(a LIKE E'x') AND a LIKE '%' || right(b, 1)`: `(a LIKE E'x' ESCAPE '\') AND a LIKE '%' || right(b, 1) ESCAPE '\'`,
		`a LIKE $1::VARCHAR`:                          `a LIKE $1::VARCHAR ESCAPE '\'`,
		`a LIKE 'x' ESCAPE '!'`:                       `a LIKE 'x' ESCAPE '!'`,
	} {
		if got, err := Rewrite("SELECT 1 FROM pg_class WHERE "+condition, session); err != nil || !strings.HasSuffix(got, want) {
			t.Errorf("%s became %s, %v", condition, got, err)
		}
	}
}

func TestExplainStaysFirst(t *testing.T) {
	for _, prefix := range []string{"EXPLAIN ", "explain analyze ", "EXPLAIN (ANALYZE) "} {
		got, err := Rewrite(prefix+"SELECT * FROM information_schema.tables", session)
		if err != nil || !strings.HasPrefix(got, prefix+" WITH ") {
			t.Errorf("got %s, %v", got, err)
		}
	}
}

func TestDialectRefusesOtherMeanings(t *testing.T) {
	for text, refused := range map[string]bool{`a ~ '\bx'`: true, `a ~ '\\b'`: false, "regexp_matches(a, 'x')": true} {
		for _, dialect := range []bool{false, true} {
			if _, err := Rewrite("SELECT "+text, func() Session { return Session{PostgreSQL: dialect} }); (err != nil) != (refused && dialect) {
				t.Errorf("%s, PostgreSQL dialect %v: got %v", text, dialect, err)
			}
		}
	}
}

func TestCalls(t *testing.T) {
	for text, want := range map[string]string{
		`SELECT DISTINCT ON (a) "Hour"(t), count(*) FILTER (WHERE a IN (1)), x::decimal(3), ROW(1) FROM m`: "count hour",
		"WITH day(d) AS (SELECT 1) SELECT pg_catalog.reverse(a) FROM day AS month(m)":                      "reverse",
		// Queries on the catalog.
		"WITH c AS (FROM pg_class) SELECT reverse(a), extract(day FROM t) FROM c, unnest(b) u":       "",
		"SELECT reverse(a) FROM (pg_class c JOIN information_schema.tables ON a IS DISTINCT FROM b)": "",
		"SELECT reverse(a), (SELECT 1 FROM pg_index, pg_opfamily) FROM pg_class":                     "",
		// Queries that also read data.
		"SELECT reverse(a) FROM pg_class JOIN pg_type ON true, cpu":  "reverse",
		"SELECT reverse(a), (SELECT 1 FROM pg_up) FROM pg_class":     "reverse",
		"SELECT reverse(a) FROM pg_class, public.pg_settings":        "reverse",
		"SELECT reverse(a) FROM pg_class, promql('up', 0, 1, '1m') ": "reverse",

		"SELECT reverse(a) FROM pg_class, promql_buckets('h', 0, 1, '1m')": "reverse",
		"SELECT reverse(a) FROM pg_class, series('up', 0, 1)":              "reverse",
	} {
		got := strings.Join(Calls(text), " ")
		if got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

// Every prefix of a statement, with its brackets closed, must be translated without a panic.
func TestIncompleteStatements(t *testing.T) {
	words := strings.Fields(`SELECT median ( DISTINCT a , 1 ) , json_agg ( DISTINCT a ) OVER w , format ( '%s' , a ) , string_agg ( DISTINCT a , NULL ) ,
		percentile_cont ( 1 ) WITHIN GROUP ( ORDER BY a DESC ) FILTER ( WHERE a ) , CAST ( a AS numeric ( 1 , 0 ) ) , date_trunc ( 'day' , t )
		FROM generate_series ( 'a' , b , 'c' ) WHERE ROW ( a , b ) NOT BETWEEN ( 1 , 2 ) AND ROW ( 3 , 4 ) OR ( a , b ) <> ALL ( SELECT 1 ) OR ( a , b ) NOT IN ( ( 1 , 2 ) )`)
	for end := range words {
		text := strings.Join(words[:end+1], " ")
		text += strings.Repeat(")", strings.Count(text, "(")-strings.Count(text, ")"))
		if got, err := Rewrite(text, func() Session { return Session{PostgreSQL: true} }); got == "" && err == nil {
			t.Errorf("%s was lost", text)
		}
	}
}

func TestFloatPrecisionSelectsReal(t *testing.T) {
	for text, want := range map[string]bool{"SELECT 1::float(24)": true, "SELECT 1::float(25)": false, "SELECT 1::float": false} {
		if l, _ := parse(text); l.namesReal("") != want {
			t.Errorf("%s: want %v", text, want)
		}
	}
}
