package config

import (
	"fmt"
	"regexp/syntax"
	"slices"
	"unicode"
)

// This file compares regular expressions. It runs two of them side by side on all strings, which reach finitely many states.

// maxSearchStates bounds that search, because the number of states can be exponential.
const maxSearchStates = 1000

// mayHaveOutcome reports whether, among the strings that inputs matches, there is one that expr matches or, if matches is false,
// one that it does not. Both must be valid. It returns false only with a proof.
func mayHaveOutcome(inputs, expr string, matches bool) bool {
	type state struct {
		a, b   []uint32 // The next instructions of both programs.
		before rune     // See contextOf.
	}
	a, b := compileSearch(inputs), compileSearch(expr)
	alphabet, seen := alphabetOf(a, b), map[string]bool{}
	for stack := []state{{[]uint32{uint32(a.Start)}, []uint32{uint32(b.Start)}, edge}}; len(stack) > 0; {
		s := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		_, isInput := advance(a, s.a, s.before, edge)
		_, isMatch := advance(b, s.b, s.before, edge)
		if isInput && isMatch == matches || len(seen) > maxSearchStates {
			return true
		}
		for _, r := range alphabet {
			next := state{before: contextOf(r)}
			next.a, _ = advance(a, s.a, s.before, r)
			next.b, _ = advance(b, s.b, s.before, r)
			if key := fmt.Sprint(next); !seen[key] {
				seen[key], stack = true, append(stack, next)
			}
		}
	}
	return false
}

// edge stands for the start or the end of a string.
const edge rune = -1

// compileSearch returns a program that consumes the whole of each string in which expr finds a match.
func compileSearch(expr string) *syntax.Prog {
	parsed, _ := syntax.Parse(expr, syntax.Perl) // It is valid.
	anything := &syntax.Regexp{Op: syntax.OpStar, Sub: []*syntax.Regexp{{Op: syntax.OpAnyChar}}}
	p, _ := syntax.Compile(&syntax.Regexp{Op: syntax.OpConcat, Sub: []*syntax.Regexp{anything, parsed.Simplify(), anything}}) // It never fails.
	return p
}

// alphabetOf returns the first rune of each range of runes that the programs cannot tell apart.
func alphabetOf(a, b *syntax.Prog) []rune {
	all := []rune("\x00\n\v0:A[_`a{") // For the ends of lines and words.
	for _, inst := range slices.Concat(a.Inst, b.Inst) {
		for _, r := range inst.Rune {
			all = append(all, r, min(r+1, unicode.MaxRune))
			for other := unicode.SimpleFold(r); other != r; other = unicode.SimpleFold(other) {
				all = append(all, other, other+1)
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// contextOf returns one rune for all that assertions such as \b cannot tell apart.
func contextOf(r rune) rune {
	switch {
	case syntax.IsWordChar(r):
		return 'a'
	case r == '\n':
		return r
	}
	return ' '
}

// advance returns the sorted instructions that follow some others after the rune r, and whether the text before r is a match.
func advance(p *syntax.Prog, from []uint32, before, r rune) (to []uint32, isMatch bool) {
	visited := map[uint32]bool{}
	var visit func(pc uint32)
	visit = func(pc uint32) {
		if visited[pc] {
			return
		}
		visited[pc] = true
		switch inst := &p.Inst[pc]; inst.Op {
		case syntax.InstFail:
		case syntax.InstMatch:
			isMatch = true
		case syntax.InstAlt, syntax.InstAltMatch:
			visit(inst.Out)
			visit(inst.Arg)
		case syntax.InstNop, syntax.InstCapture:
			visit(inst.Out)
		case syntax.InstEmptyWidth:
			if inst.MatchEmptyWidth(before, r) {
				visit(inst.Out)
			}
		default:
			if inst.MatchRune(r) {
				to = append(to, inst.Out)
			}
		}
	}
	for _, pc := range from {
		visit(pc)
	}
	slices.Sort(to)
	return slices.Compact(to), isMatch
}
