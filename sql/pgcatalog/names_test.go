package pgcatalog

import (
	"strings"
	"testing"

	"herringbone/internal/seed"
)

// Columns are named before DuckDB has checked the syntax. TestPgwireNamesColumnsAsPostgreSQL checks the names.
func TestNamingSurvivesAnyTokens(t *testing.T) {
	words := strings.Fields(`select distinct on all from values as , , . :: : * ( ( ) ) [ ] { } case else end cast trim interval day at time zone
		collate array with precision over within filter a a "B" "" 1 'x' e $ columns`)
	words = append(words, "order by")
	r := seed.Rand(t)
	for range 20_000 {
		text, open := "SELECT", ""
		for range r.IntN(9) {
			word := words[r.IntN(len(words))]
			switch {
			case closing(word) != "":
				open = closing(word) + open
			case word == ")" || word == "]":
				word, open = open[:min(1, len(open))], open[min(1, len(open)):]
			}
			text += " " + word
		}
		l, _ := parse(text + open)
		named := (&rewriter{budget: maxBytes}).nameColumns(l, false).String()
		if _, ok := parse(named); !ok {
			t.Fatalf("%s became %s", text+open, named)
		}
	}
}

func TestNamingIsBounded(t *testing.T) {
	text := "SELECT 1" + strings.Repeat("::int", 20_000)
	if _, err := Rewrite(text, func() Session { return Session{PostgreSQL: true} }); err == nil {
		t.Error("got no error")
	}
}

func TestAmbiguousOrderIsRejected(t *testing.T) {
	for text, ambiguous := range map[string]bool{
		"SELECT host, avg(a), avg(b) FROM m GROUP BY host ORDER BY avg DESC LIMIT 3":  true,
		"SELECT * FROM (SELECT max(a), b AS max FROM m GROUP BY b ORDER BY b, max) t": true,
		"SELECT max(a), max(b) FROM m UNION SELECT 1, 2 ORDER BY max;":                true,
		"SELECT avg(a), avg(b) FROM m GROUP BY host ORDER BY avg(a), 2":               false,
		"SELECT avg(a), avg(a) FROM m GROUP BY host ORDER BY avg":                     false,
		"SELECT host, m.host, host AS host FROM m ORDER BY host":                      false,
		"SELECT max(a), 1 FROM m UNION SELECT max(b), 2 FROM m ORDER BY max":          false,
	} {
		_, err := Rewrite(text, func() Session { return Session{PostgreSQL: true} })
		if (err != nil) != ambiguous || ambiguous && !strings.Contains(err.Error(), "is ambiguous") {
			t.Errorf("%s: error %v", text, err)
		}
	}
}
