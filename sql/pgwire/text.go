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
