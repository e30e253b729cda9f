package pgcatalog

import (
	"strings"
	"testing"
)

// TestPgwireMatchesPostgreSQL compares the results of array literals with PostgreSQL's.

func TestArrayLiteralsInDuckDBDialect(t *testing.T) {
	for text, want := range map[string]string{
		`a = ANY('{x, "it''s",NULL}'::text[])`: `a IN ('x', 'it''s', NULL)`,
		`a <> ALL('{x}')`:                      `a NOT IN ('x')`,
		`a >= ANY('{x}')`:                      `a >= ANY( ARRAY['x'])`,
		`a = ANY('{}')`:                        `a = ANY( ARRAY[])`,
		`t = ANY('{x,y}'::timestamptz[])`:      `t IN ('x'::timestamptz, 'y'::timestamptz)`,
		`CAST('{1}' AS int ARRAY)`:             `ARRAY['1']:: int[]`,
	} {
		if got, err := Rewrite("SELECT "+text, session); err != nil || got != "SELECT "+want {
			t.Errorf("%s became %s, %v, want %s", text, got, err, want)
		}
	}
}

func TestOtherStringsAreNotArrays(t *testing.T) {
	for _, text := range []string{
		`SELECT '{a}', '{a}'::text, '{"a":1}'::json, a = '{a}', a IN ('{a}'), any_value('{a}'), CAST('{a}' AS text)`,
		`SELECT '[a=b]'::text[], '[1, 2]'::int[], ('{a}'::text)[1], TRY_CAST('{a}' AS text[])`,
		`SELECT 'a = ANY(''{a}''::text[])', "'{a}'::text[]" -- '{a}'::text[]`,
		`FROM promql('{a="b"}', 0, 1, '1m')`,
	} {
		if got, err := Rewrite(text, session); got != text || err != nil {
			t.Errorf("%s became %s, %v", text, got, err)
		}
	}
}

func TestErrorsNameWhatIsNotSupported(t *testing.T) {
	for text, want := range map[string]string{
		`'{{1},{2}}'::int[]`:        "multidimensional arrays are not supported",
		`a = ANY('[0:1]={1,2}')`:    "explicit bounds are not supported",
		`E'{\n}'::text[]`:           `supports only the escape \\`,
		`to_char(t, 'YYYY Mon')`:    `to_char does not support the format "YYYY Mon"`,
		`to_date(a, 'DD.MM.YYYY')`:  `to_date does not support the format "DD.MM.YYYY"`,
		`to_char(t, $1)`:            "the format of to_char must be a string constant",
		`to_date('2026-01-02')`:     "to_date requires a value and a format",
		`'{a,,b}'::text[]`:          "an empty element must be quoted",
		`a = ANY('{a} OR true --')`: "a closing brace at the end",
	} {
		if got, err := Rewrite("SELECT "+text, session); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s became %s, %v, want the error %q", text, got, err, want)
		}
	}
}

func TestPatternsWithOperatorsNeedParentheses(t *testing.T) {
	postgres := func() Session {
		s := session()
		s.PostgreSQL = true
		return s
	}
	for text, refused := range map[string]bool{`a ~ '^' || b`: true, `a !~* b || '$'`: true, `a ~ ('^' || b)`: false, `a ~ b::text AND c`: false} {
		got, err := Rewrite("SELECT "+text, postgres)
		if (err != nil) != refused || refused && !strings.Contains(err.Error(), "put the pattern in parentheses") {
			t.Errorf("%s became %s, %v", text, got, err)
		}
	}
}
