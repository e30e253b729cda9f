package pgwire

import (
	"iter"
	"slices"
	"strings"
	"unicode/utf8"

	"herringbone/sql/syntax"
)

// source is one statement of a query string.
type source struct {
	text   string
	offset int // Characters before it, or -1 if positions in it are not reported.
}

// split yields the statements of a query string, without the empty ones.
func split(text string) iter.Seq[source] {
	return func(yield func(source) bool) {
		start, end, counted, offset := -1, 0, 0, 0
		emit := func() bool {
			if start < 0 {
				return true
			}
			offset += utf8.RuneCountInString(text[counted:start])
			s := source{strings.Clone(text[start:end]), offset}
			counted, start = start, -1
			return yield(s)
		}
		for t := range syntax.Scan(text) {
			if text[t.Start] == ';' {
				if !emit() {
					return
				}
				continue
			}
			if start < 0 {
				start = t.Start
			}
			end = t.End
		}
		emit()
	}
}

// schemas can follow the name of the database.
var schemas = []string{"public", "pg_catalog", "information_schema", "main", "metric", "system"}

// engineNames removes the connection's database from qualified names, and replaces the schema public with the engine's name for
// it. The rest of the text does not move.
func engineNames(text, database string) string {
	out, tokens := []byte(text), syntax.Tokens(text)
	qualifier := func(i int) string { // The name at i, if a dot follows it.
		if i+1 >= len(tokens) || text[tokens[i+1].Start] != '.' {
			return ""
		}
		return text[tokens[i].Start:tokens[i].End]
	}
	spells := func(i int, name string) bool {
		return syntax.Fold(qualifier(i)) == name && tokens[i].Kind == syntax.Word || qualifier(i) == syntax.QuoteName(name)
	}
	for i, t := range tokens {
		switch {
		case spells(i, database) && slices.ContainsFunc(schemas, func(schema string) bool { return spells(i+2, schema) }):
			copy(out[t.Start:], strings.Repeat(" ", tokens[i+1].End-t.Start))
		case spells(i, "public"):
			copy(out[t.Start:], strings.Repeat(" ", t.End-t.Start-len("main"))+"main")
		}
	}
	return string(out)
}

// originalPosition converts a byte position in the translation of a statement to one in the statement. It returns -1 unless
// the tokens of both are the same up to that position, or from it on.
func originalPosition(original, translated string, at int) int {
	if at < 0 || at > len(translated) {
		return -1
	}
	if original == translated {
		return at
	}
	ours, theirs := syntax.Tokens(original), syntax.Tokens(translated)
	same := func(a, b syntax.Token) bool { return original[a.Start:a.End] == translated[b.Start:b.End] }
	i := slices.IndexFunc(theirs, func(t syntax.Token) bool { return t.Start == at })
	fromEnd := len(ours) - (len(theirs) - i)
	switch {
	case i < 0:
		return -1
	case i < len(ours) && slices.EqualFunc(ours[:i+1], theirs[:i+1], same):
		return ours[i].Start
	case fromEnd >= 0 && slices.EqualFunc(ours[fromEnd:], theirs[i:], same):
		return ours[fromEnd].Start
	}
	return -1
}
