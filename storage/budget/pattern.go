package budget

import (
	"regexp"
	"regexp/syntax"
	"strings"
)

const (
	// A compiled pattern takes patternBytes, and instructionBytes for each byte of its expanded text.
	patternBytes     = 4 << 10
	instructionBytes = 96
	// A list of literals is not compiled. Each of them takes literalBytes in a set.
	literalBytes = 80
)

// MeasurePattern estimates the memory of a label matcher with a regular expression, without compiling it. growth is how much
// longer the pattern is once its repetitions are expanded.
func MeasurePattern(pattern string) (bytes int64, growth int) {
	if onlyLiterals := !strings.ContainsAny(pattern, `\.+*?()[]{}^$`); onlyLiterals {
		return int64(len(pattern) + literalBytes*(strings.Count(pattern, "|")+1)), 0
	}
	growth = repeated(pattern)
	return patternBytes + instructionBytes*int64(len(pattern)+growth), growth
}

// MatcherBytes estimates the memory of a label matcher.
func MatcherBytes(isPattern bool, name, value string) int64 {
	const matcherBytes = 128
	bytes := int64(matcherBytes + len(name) + len(value))
	if isPattern {
		compiled, _ := MeasurePattern(value)
		bytes += compiled
	}
	return bytes
}

// classRanges is about how many ranges of characters a class as \pL has. Each use has a copy.
const classRanges = 700

// foldCost is the length that a wide range of characters counts as if case is ignored. The parser visits each character.
const foldCost = 4 << 10

var (
	ignoresCase = regexp.MustCompile(`\(\?[a-zA-Z]*i`)
	class       = regexp.MustCompile(`(?s)\\.|\[\^?\]?(?:\\.|\[:\^?[a-z]+:\]|[^\]])*`) // Or an escape outside a class.
	wideRange   = regexp.MustCompile(`-(?:\\x\{|[^\x00-\x{7ff}])`)
)

func folded(pattern string) (length int) {
	if ignoresCase.MatchString(pattern) {
		for _, c := range class.FindAllString(pattern, -1) {
			length += foldCost * len(wideRange.FindAllStringIndex(c, -1))
		}
	}
	return length
}

// repeated returns how much longer a regular expression is than its text when repetitions
// and large classes of characters are written out, as they are when it is compiled.
func repeated(pattern string) int {
	folding := folded(pattern)
	length := folding + classRanges*(strings.Count(pattern, `\p`)+strings.Count(pattern, `\P`))
	if length > 1<<20 || !strings.Contains(pattern, "{") {
		return length
	}
	re, err := syntax.Parse(pattern, syntax.Perl|syntax.DotNL)
	if err != nil {
		return 0 // The parser says so.
	}
	return folding + max(writtenOut(re)-len(pattern), 0)
}

// writtenOut is about the number of instructions that re is compiled to.
func writtenOut(re *syntax.Regexp) int {
	n := 1 + len(re.Rune)
	for _, sub := range re.Sub {
		n += writtenOut(sub)
	}
	if re.Op == syntax.OpRepeat {
		n *= max(re.Min, re.Max, 1)
	}
	return n
}
