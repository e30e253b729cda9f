package pgwire

import (
	"iter"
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

// renameSchema replaces the schema public with the engine's name for it, without moving the rest of the text.
func renameSchema(text string) string {
	out := []byte(text)
	var t syntax.Token
	for next := range syntax.Scan(text) {
		if word := text[t.Start:t.End]; text[next.Start] == '.' && (syntax.Fold(word) == "public" || word == `"public"`) {
			copy(out[t.Start:], strings.Repeat(" ", len(word)-len("main"))+"main")
		}
		t = next
	}
	return string(out)
}
