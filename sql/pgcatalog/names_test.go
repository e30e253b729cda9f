package pgcatalog

import (
	"strings"
	"testing"

	"herringbone/internal/seed"
)

// Columns are named before DuckDB has checked the syntax. TestPgwireNamesColumnsAsPostgreSQL checks the names.
func TestNamingSurvivesAnyTokens(t *testing.T) {
	words := strings.Fields(`select distinct on all from values as , , . :: : * ( ( ) ) [ ] { } case else end cast trim interval day at time zone
		collate array with precision over within filter a a "B" "" 1 'x' e $ columns order`)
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
