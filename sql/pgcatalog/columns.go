package pgcatalog

import "slices"

// This file finds the columns of select lists.

// selectItems maps the start of each item of the select lists in l to its end.
func (l items) selectItems() map[int]int {
	return l.selectItemsUntil(func(i int) bool {
		withinGroup := l[i].is("group") && l.at(i-1).is("within")
		distinctFrom := l[i].is("from") && l.at(i-1).is("distinct")
		return l.isClauseKeyword(i) && !withinGroup && !distinctFrom
	})
}

// isClauseKeyword reports whether l[i] is a keyword that can start the clause after a select list.
func (l items) isClauseKeyword(i int) bool {
	return l[i].is("from", "union", "except", "intersect") || l[i].is(afterFrom...)
}

func (l items) selectItemsUntil(endsList func(i int) bool) map[int]int {
	ends := map[int]int{}
	start := -1 // Outside a select list.
	for i, it := range l {
		switch {
		case it.is("select"), it.is("distinct") && i == start:
			start = i + 1
		case start < 0:
		case it.is(","):
			ends[start] = i
			start = i + 1
		case endsList(i):
			ends[start] = i
			start = -1
		}
	}
	if start >= 0 {
		ends[start] = len(l)
	}
	return ends
}

// SameColumnNames reports whether two translations of a statement are sure to give their columns the same names. DuckDB
// names a column without an alias after its expression.
func SameColumnNames(a, b string) bool {
	if a == b {
		return true
	}
	first, _ := parse(a)
	second, _ := parse(b)
	return slices.Equal(first.appendNamingTokens(nil), second.appendNamingTokens(nil))
}

// appendNamingTokens appends the tokens of the columns in l that have no AS, including those of subqueries.
func (l items) appendNamingTokens(tokens []string) []string {
	ends := l.selectItems()
	for i := 0; i < len(l); i++ {
		end := ends[i]
		isUnnamedColumn := end > i && !l.at(end-2).is("as")
		if isUnnamedColumn {
			tokens = l[i:end].appendTokens(tokens)
			i = end - 1
		} else {
			tokens = l[i].inner.appendNamingTokens(tokens)
		}
	}
	return tokens
}

func (l items) appendTokens(tokens []string) []string {
	for _, it := range l {
		tokens = it.inner.appendTokens(append(tokens, it.text))
	}
	return tokens
}
