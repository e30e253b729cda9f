package syntax

import (
	"strconv"
	"strings"
)

// Placeholder is one occurrence of a numbered parameter, $1 or ?, in a statement.
type Placeholder struct {
	Number     int // From 1.
	Start, End int
}

// Name returns the parameter's name in Params.
func (p Placeholder) Name() string { return strconv.Itoa(p.Number) }

// Placeholders returns the numbered parameters of a statement in the order of their occurrence.
func Placeholders(text string) []Placeholder {
	if !strings.ContainsAny(text, "$?") {
		return nil
	}
	var list []Placeholder
	highest := 0
	for t := range Scan(text) {
		if t.Kind != Other || text[t.Start] != '$' && text[t.Start] != '?' {
			continue
		}
		p := Placeholder{Start: t.Start, End: t.End}
		if n := digits(text[t.End:]); n > 0 {
			number, _ := strconv.ParseUint(text[t.End:t.End+n], 10, 30) // Saturates.
			p.Number, p.End = int(number), t.End+n
		} else if text[t.Start] == '?' {
			p.Number = highest + 1
		}
		if p.Number > 0 {
			list, highest = append(list, p), max(highest, p.Number)
		}
	}
	return list
}

// ListParams returns the numbers of the parameters that must be lists: those in x = ANY($1), x <> ALL($1) and x IN $1.
// DuckDB does not infer that. A parameter with a cast is not included.
func ListParams(text string) (numbers []int) {
	list := Placeholders(text)
	if len(list) == 0 {
		return nil
	}
	w := wordsOf(text)
	var calls []string // The name before each open parenthesis.
	for i, t := range w.Tokens {
		switch {
		case w.Is(i, '('):
			calls = append(calls, w.Name(i-1))
		case w.Is(i, ')') && len(calls) > 0:
			calls = calls[:len(calls)-1]
		case len(list) > 0 && t.Start == list[0].Start:
			p, next := list[0], i+1
			if list = list[1:]; p.End > t.End {
				next++ // The number is a token of its own.
			}
			name := w.Name(i - 2)
			compared := w.Is(i-3, '=') || w.Is(i-3, '<') || w.Is(i-3, '>')
			quantified := compared && (name == "any" || name == "all" || name == "some") && w.Is(i-1, '(') && w.Is(next, ')')
			member := w.Name(i-1) == "in" && !w.Is(next, ':') && (len(calls) == 0 || calls[len(calls)-1] != "position")
			if quantified || member {
				numbers = append(numbers, p.Number)
			}
		}
	}
	return numbers
}

// CountParams returns the highest parameter number in a statement.
func CountParams(text string) int {
	n := 0
	for _, p := range Placeholders(text) {
		n = max(n, p.Number)
	}
	return n
}

// NamePrefix precedes the number in the names that NameParams gives.
const NamePrefix = "p"

// NameParams returns text[from:to] with named parameters instead of numbered ones, which DuckDB can bind only if no number
// is missing.
func NameParams(text string, from, to int) string {
	var b strings.Builder
	for _, p := range Placeholders(text) {
		if p.Start >= from && p.End <= to {
			b.WriteString(text[from:p.Start] + " $" + NamePrefix + p.Name() + " ")
			from = p.End
		}
	}
	return b.String() + text[from:to]
}
