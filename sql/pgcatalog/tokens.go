package pgcatalog

import (
	"slices"
	"strings"

	"herringbone/sql/syntax"
)

// maxDepth is the deepest nesting of brackets in a statement.
const maxDepth = 256

// item is a token, or a pair of brackets with its contents.
type item struct {
	text   string // For brackets, the opening one.
	name   string // Of a keyword or identifier: in lower case and without quotes.
	word   bool   // It is not quoted, so it can be a keyword.
	spaced bool   // White space precedes it.
	inner  items
}

type items []item

// raw is SQL that needs no further rewriting.
func raw(text string) item { return item{text: text, spaced: true} }

// parse nests the tokens of a statement. It reports false if the brackets do not match or are nested too deeply.
func parse(text string) (items, bool) {
	stack, end := []items{nil}, 0
	for _, t := range syntax.Tokens(text) {
		it := item{text: text[t.Start:t.End], word: t.Kind == syntax.Word, spaced: t.Start > end}
		end = t.End
		top := len(stack) - 1
		switch {
		case it.text == ")" || it.text == "]":
			if top == 0 || closing(stack[top-1].at(len(stack[top-1])-1).text) != it.text {
				return nil, false
			}
			stack[top-1][len(stack[top-1])-1].inner = stack[top]
			stack = stack[:top]
			continue
		case it.word:
			it.name = syntax.Fold(it.text)
		case it.text[0] == '"':
			it.name = syntax.Fold(strings.ReplaceAll(strings.Trim(it.text, `"`), `""`, `"`))
		}
		if stack[top] = append(stack[top], it); closing(it.text) != "" {
			if stack = append(stack, nil); top == maxDepth {
				return nil, false
			}
		}
	}
	return stack[0], len(stack) == 1
}

func tooDeep(text string) bool {
	depth := 0
	for t := range syntax.Scan(text) {
		switch text[t.Start] {
		case '(', '[':
			if depth++; depth > maxDepth {
				return true
			}
		case ')', ']':
			depth--
		}
	}
	return false
}

func closing(bracket string) string {
	switch bracket {
	case "(":
		return ")"
	case "[":
		return "]"
	}
	return ""
}

func (l items) String() string {
	var b strings.Builder
	l.write(&b)
	return b.String()
}

func (l items) write(b *strings.Builder) {
	for _, it := range l {
		if it.spaced {
			b.WriteByte(' ')
		}
		b.WriteString(it.text)
		it.inner.write(b)
		b.WriteString(closing(it.text))
	}
}

// at returns the zero item outside the list.
func (l items) at(i int) item {
	if i < 0 || i >= len(l) {
		return item{}
	}
	return l[i]
}

// is reports whether the item is one of the keywords or symbols.
func (it item) is(any ...string) bool {
	if it.word {
		return slices.Contains(any, it.name)
	}
	return slices.Contains(any, it.text)
}

// index returns the position of the first of the keywords, or len(l).
func (l items) index(keywords ...string) int {
	for i, it := range l {
		if it.is(keywords...) && !l.hasOtherMeaning(i) {
			return i
		}
	}
	return len(l)
}

// hasOtherMeaning reports whether l[i] cannot start a clause, even if it is such a keyword.
func (l items) hasOtherMeaning(i int) bool {
	it, before := l[i], l.at(i-1)
	isName := it.word && (before.is("as") || before.is(".") && !l.at(i-2).isNumber())
	distinctFrom := it.is("from") && before.is("distinct")
	withinGroup := it.is("group") && before.is("within")
	return isName || distinctFrom || withinGroup
}

// identifier returns the name that an item has in PostgreSQL, where quotes preserve its case, or "".
func (it item) identifier() string {
	if it.word || it.name == "" {
		return it.name
	}
	return strings.ReplaceAll(strings.TrimSuffix(it.text[1:], `"`), `""`, `"`)
}

// split cuts the list at a keyword or symbol.
func (l items) split(separator string) (parts []items) {
	for len(l) > 0 {
		i := l.index(separator)
		parts, l = append(parts, l[:i]), l[min(i+1, len(l)):]
	}
	return parts
}

// operandStart returns where the operand starts that ends the list: a constant, a parameter, a column or a call.
func (l items) operandStart() int {
	i := len(l) - 1
	for l.at(i).is("[") {
		i--
	}
	if l.at(i).is("(") && !l.at(i).spaced && l.at(i-1).name != "" {
		i--
	}
	for l.at(i - 1).is(".") {
		i -= 2
	}
	if l.at(i - 1).is("$") {
		i--
	}
	return max(i, 0)
}
