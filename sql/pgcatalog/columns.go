package pgcatalog

// This file finds the columns of select lists.

// selectItems maps the start of each item of the select lists in l to its end.
func (l items) selectItems() map[int]int {
	ends := map[int]int{}
	start := -1 // Outside a select list.
	braces := 0 // Of DuckDB's {'a': 1, 'b': 2}.
	for i, it := range l {
		switch {
		case it.is("{"):
			braces++
		case it.is("}"):
			braces--
		case braces > 0, l.hasOtherMeaning(i):
		case it.is("select"), it.is("distinct") && i == start:
			start = i + 1
		case start < 0:
		case it.is(","):
			ends[start] = i
			start = i + 1
		case it.is("from", "union", "except", "intersect", "fetch", "for", "into", "qualify", "using"), it.is(afterFrom...):
			ends[start] = i
			start = -1
		}
	}
	if start >= 0 {
		ends[start] = len(l)
	}
	return ends
}
