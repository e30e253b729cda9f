package syntax

import (
	"iter"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// This file cuts SQL text into tokens as DuckDB's lexer does, as far as others need
// it: what is inside quotes, dollar quotes and comments, and what is not; and which
// names are the same. Checks of statements (syntax) and the split of scripts
// (adapter/terminal) rest on it.

// Kind is what a token is.
type Kind int

const (
	Word   Kind = iota // An identifier or keyword, unquoted.
	quoted             // An identifier in double quotes.
	String             // A string in single or dollar quotes.
	Other              // Numbers, parameters, operators: one byte each.
)

// Token is a piece of text[start:end]. Comments and white space are none.
type Token struct {
	Kind       Kind
	Start, End int
}

// Tokens cuts a statement as DuckDB's lexer does, as far as this package needs it:
// it knows what is inside quotes or comments and what is not. Text that ends
// inside a quote gives a last token up to the end; DuckDB reports it.
func Tokens(text string) []Token { return slices.Collect(Scan(text)) }

// Scan yields the same tokens as Tokens without holding them in memory.
func Scan(text string) iter.Seq[Token] {
	return func(yield func(Token) bool) { scan(text, yield) }
}

func scan(text string, yield func(Token) bool) {
	last := Token{Kind: Other}
	for i := 0; i < len(text); {
		end, kind := i, Other
		switch c := text[i]; {
		case spaceAt(text, i) > 0:
			i += spaceAt(text, i)
			continue
		case strings.HasPrefix(text[i:], "--"):
			i = lineEnd(text, i)
			continue
		case strings.HasPrefix(text[i:], "/*"):
			i = commentEnd(text, i)
			continue
		case c == '\'':
			end, kind = quoteEnd(text, i, '\'', escapes(last, text, i)), String
		case c == '"':
			end, kind = quoteEnd(text, i, '"', false), quoted
		case c == '$' && dollarTag(text, i) != "":
			end, kind = dollarEnd(text, i, dollarTag(text, i)), String
		case wordByte(c) && (c < '0' || c > '9'):
			end, kind = wordEnd(text, i), Word
		case wordByte(c):
			end = wordEnd(text, i) // A number; its letters are no word.
		default:
			end = i + 1
		}
		if last = (Token{kind, i, end}); !yield(last) {
			return
		}
		i = end
	}
}

// spaceAt is the number of bytes of white space at i: 0 or one character's.
// Spaces beyond ASCII count, as they do for DuckDB.
func spaceAt(text string, i int) int {
	if c := text[i]; c < utf8.RuneSelf {
		if c == ' ' || c >= '\t' && c <= '\r' {
			return 1
		}
		return 0
	}
	r, n := utf8.DecodeRuneInString(text[i:])
	if unicode.IsSpace(r) || r >= 0x200b && r <= 0x200d || r == 0x2060 || r == 0xfeff {
		return n
	}
	return 0
}

func wordByte(c byte) bool {
	return c == '_' || c >= '0' && c <= '9' || c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= utf8.RuneSelf
}

func wordEnd(text string, i int) int {
	for i < len(text) && (wordByte(text[i]) || text[i] == '$') && spaceAt(text, i) == 0 {
		i++
		for i < len(text) && !utf8.RuneStart(text[i]) {
			i++
		}
	}
	return i
}

func lineEnd(text string, i int) int {
	if n := strings.IndexAny(text[i:], "\n\r"); n >= 0 {
		return i + n
	}
	return len(text)
}

// commentEnd knows that such comments nest.
func commentEnd(text string, i int) int {
	depth := 0
	for i < len(text) {
		switch {
		case strings.HasPrefix(text[i:], "/*"):
			depth++
			i += 2
		case strings.HasPrefix(text[i:], "*/"):
			depth--
			i += 2
			if depth == 0 {
				return i
			}
		default:
			i++
		}
	}
	return len(text)
}

func quoteEnd(text string, i int, quote byte, backslash bool) int {
	for i++; i < len(text); i++ {
		switch {
		case backslash && text[i] == '\\':
			i++
		case text[i] != quote:
		case i+1 < len(text) && text[i+1] == quote:
			i++
		default:
			return i + 1
		}
	}
	return len(text)
}

// escapes reports whether the quote at i belongs to an E'...' string.
func escapes(last Token, text string, i int) bool {
	return last.Kind == Word && last.End == i && strings.EqualFold(text[last.Start:last.End], "e")
}

// dollarTag is the $tag$ that starts at i; "" if there is none.
func dollarTag(text string, i int) string {
	for end := i + 1; end < len(text); end++ {
		c := text[end]
		switch {
		case c == '$':
			return text[i : end+1]
		case !wordByte(c), end == i+1 && c >= '0' && c <= '9':
			return ""
		}
	}
	return ""
}

func dollarEnd(text string, i int, tag string) int {
	if n := strings.Index(text[i+len(tag):], tag); n >= 0 {
		return i + len(tag) + n + len(tag)
	}
	return len(text)
}

// words are the tokens of a text.
type words struct {
	Text   string
	Tokens []Token
}

// wordsOf cuts a text into its words.
func wordsOf(text string) words { return words{text, Tokens(text)} }

// WithoutQualifier removes "table." from the reference table.column at a position. It returns false if there is none.
func WithoutQualifier(text string, position int) (string, bool) {
	w := wordsOf(text)
	i := w.At(position)
	if w.Name(i) == "" || !w.Is(i+1, '.') || w.Name(i+2) == "" {
		return "", false
	}
	return text[:position] + text[w.Tokens[i+2].Start:], true
}

// At is the index of the token that starts at position; -1 if none does.
func (w words) At(position int) int {
	i, found := slices.BinarySearchFunc(w.Tokens, position, func(t Token, p int) int { return t.Start - p })
	if !found {
		return -1
	}
	return i
}

// Name is the identifier that token i spells, folded; "" if it is none.
func (w words) Name(i int) string {
	if i < 0 || i >= len(w.Tokens) {
		return ""
	}
	switch t := w.Tokens[i]; t.Kind {
	case Word:
		return Fold(w.Text[t.Start:t.End])
	case quoted:
		return Fold(strings.ReplaceAll(strings.Trim(w.Text[t.Start:t.End], `"`), `""`, `"`))
	default:
		return ""
	}
}

// Is reports whether token i is this one byte.
func (w words) Is(i int, c byte) bool {
	return i >= 0 && i < len(w.Tokens) && w.Tokens[i].Kind == Other && w.Text[w.Tokens[i].Start] == c
}

// Fold is how DuckDB compares names: without regard to the case of ASCII letters.
func Fold(s string) string {
	return strings.Map(func(r rune) rune {
		if r >= 'A' && r <= 'Z' {
			return r + 'a' - 'A'
		}
		return r
	}, s)
}

// QuoteText writes s as a string of SQL.
func QuoteText(s string) string { return "'" + strings.ReplaceAll(s, "'", "''") + "'" }

// QuoteName writes s as an identifier of SQL.
func QuoteName(s string) string { return `"` + strings.ReplaceAll(s, `"`, `""`) + `"` }
