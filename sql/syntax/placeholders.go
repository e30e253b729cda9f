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
	w, highest := wordsOf(text), 0
	for i, t := range w.Tokens {
		if !w.Is(i, '$') && !w.Is(i, '?') {
			continue
		}
		p := Placeholder{Start: t.Start, End: t.End}
		if n := digits(text[t.End:]); n > 0 {
			number, _ := strconv.ParseUint(text[t.End:t.End+n], 10, 30) // Saturates.
			p.Number, p.End = int(number), t.End+n
		} else if w.Is(i, '?') {
			p.Number = highest + 1
		}
		if p.Number > 0 {
			list, highest = append(list, p), max(highest, p.Number)
		}
	}
	return list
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
