package pgcatalog

import (
	"fmt"
	"slices"
	"strings"
)

// This file gives PostgreSQL's meaning to NULL in comparisons of rows and with arrays.
//
// DuckDB compares rows as structs, in which NULL is an ordinary value: (1, NULL) = (1, NULL) is true. PostgreSQL compares
// field by field, so the result is NULL. Each comparison of a row is therefore written out as conditions on its fields.
//
// In a filter, such as WHERE or ON, NULL and false have the same effect. Some comparisons have a cheaper form there.

// compareRows translates the comparisons in l. inFilter says that l as a whole is a filter, and inWhere that it is in a
// WHERE or ON clause.
func (r *rewriter) compareRows(l items, inFilter, inWhere bool) (out items) {
	l = slices.Clone(l)
	filters := findFilters(l, inFilter, inWhere)
	for i := range l {
		l[i].inner = r.compareRows(l[i].inner, filters.isTerm(i, i+1), filters.inWhere[i])
	}
	for i := 0; i < len(l) && r.err == nil; i++ {
		condition, end := r.rowCondition(l, i, filters)
		switch {
		case condition != "":
			r.spend(len(condition))
			out = append(out, raw("("+condition+")"))
			i = end - 1
		case r.testsWholeRow(l, i):
			test, _ := l.nullTestAt(i + 1)
			out = append(out, raw(fmt.Sprintf("__pg_null_row(%s, %t)", l[i].text, test == "IS NOT NULL")))
		case l.comparesWithArray(i) && filters.arrayNullMatters(i):
			// DuckDB takes a NULL array for an empty one. An array of one NULL makes the result NULL.
			out = append(out, l[i], raw("(coalesce("+l[i+1].inner.String()+", [NULL]))"))
			i++
		default:
			out = append(out, l[i])
		}
	}
	return out
}

// filters knows which parts of a list are filters.
type filters struct {
	list    items
	inside  []bool // For each item: it is in a filter, and not in the operand of a NOT.
	inWhere []bool // For each item: it is in a WHERE or ON clause, which cannot contain aggregates or window functions.
}

func findFilters(l items, inFilter, inWhere bool) filters {
	f := filters{list: l, inside: make([]bool, len(l)), inWhere: make([]bool, len(l))}
	negated := false
	for i, it := range l {
		f.inside[i] = inFilter && !negated
		f.inWhere[i] = inWhere
		startsJoinCondition := it.is("on") && !l.at(i-1).is("distinct")
		startsWhere := it.is("where") || startsJoinCondition
		if startsWhere || it.is("select", "by", "having", "qualify") {
			inWhere = startsWhere
		}
		switch {
		case startsWhere, it.is("having", "when"):
			inFilter, negated = true, false
		case it.is("select", "by", "case", "then", "else", "end", ","):
			inFilter = false
		case it.is("not", "and", "or"):
			negated = it.is("not")
		}
	}
	return f
}

// isTerm reports whether list[start:end] is a filter, or joined to one only by AND and OR.
func (f filters) isTerm(start, end int) bool {
	begins := start == 0 || f.list[start-1].is("where", "having", "when", "on", "and", "or")
	return begins && f.endsTerm(start, end)
}

// endsTerm reports whether list[start:end] is the last part of such a term.
func (f filters) endsTerm(start, end int) bool {
	next := f.list.at(end)
	ends := end == len(f.list) || next.is("and", "or", "then") || next.is(afterTable...)
	return f.inside[start] && ends
}

// arrayNullMatters reports whether a NULL array after the ANY or ALL at list[i] has another effect than an empty one.
func (f filters) arrayNullMatters(i int) bool { return f.list[i].is("all") || !f.endsTerm(i, i+2) }

// row is the fields of a row constructor, each in brackets.
type row []string

// rowAt returns the constructor (a, b) or ROW(a, b) that starts at l[i], and the position after it. It returns nil if
// there is none.
func (l items) rowAt(i int) (_ row, end int) {
	explicit := l.at(i).is("row")
	if explicit {
		i++
	}
	if !l.at(i).is("(") || l[i].inner.isQuery() || l.operandEnd(i) != i+1 {
		return nil, 0
	}
	parts := l[i].inner.split(",")
	if len(parts) == 1 && !explicit { // Redundant brackets.
		inner := l[i].inner
		fields, innerEnd := inner.rowAt(0)
		if innerEnd != len(inner) {
			return nil, 0
		}
		return fields, i + 1
	}
	var fields row
	for _, part := range parts {
		fields = append(fields, "("+part.String()+")")
	}
	return fields, i + 1
}

func (fields row) String() string { return "(" + strings.Join(fields, ", ") + ")" }

// test applies a test such as IS NULL to each field, and joins the results with AND or OR.
func (fields row) test(test, join string) string {
	return "(" + strings.Join(fields, " "+test+" "+join+" ") + " " + test + ")"
}

// operatorAt returns the comparison operator that starts at l[i], or "". Each of its characters is an item.
func (l items) operatorAt(i int) string {
	for _, operator := range []string{"<=", ">=", "<>", "!=", "=", "<", ">"} {
		restMatches := len(operator) == 1 || l.at(i+1).is(operator[1:])
		if l.at(i).is(operator[:1]) && restMatches {
			return operator
		}
	}
	return ""
}

// nullTestAt returns IS NULL or IS NOT NULL if that test starts at l[i], and the position after it.
func (l items) nullTestAt(i int) (test string, end int) {
	switch {
	case l.at(i).is("isnull"):
		return "IS NULL", i + 1
	case l.at(i).is("notnull"):
		return "IS NOT NULL", i + 1
	case l.at(i).is("is") && l.at(i+1).is("null"):
		return "IS NULL", i + 2
	case l.at(i).is("is") && l.at(i+1).is("not") && l.at(i+2).is("null"):
		return "IS NOT NULL", i + 3
	}
	return "", 0
}

// rowCondition translates the condition that starts with a row at l[start], and returns the position after it. It returns
// "" if there is none, or if DuckDB gives it the same meaning, as for IS DISTINCT FROM.
func (r *rewriter) rowCondition(l items, start int, f filters) (condition string, end int) {
	before := l.at(start - 1)
	followsDistinctOn := before.is("(") && l.at(start-2).is("on")
	if before.endsOperand() && !followsDistinctOn { // The arguments of a function, or the list of an IN.
		return "", 0
	}
	next := start + 1
	if l[start].is("row") {
		next++
	}
	if l.operatorAt(next) == "" && !l.at(next).is("is", "isnull", "notnull", "not", "in", "between") {
		return "", 0
	}
	left, i := l.rowAt(start)
	if left == nil {
		return "", 0
	}
	test, end := l.nullTestAt(i)
	if test != "" {
		return left.test(test, "AND"), end
	}
	place := place{inWhere: f.inWhere[start]}
	operator := l.operatorAt(i)
	if operator != "" {
		return r.rowOperator(left, operator, l, i+len(operator), place)
	}
	not := ""
	if l.at(i).is("not") {
		not = "NOT "
		i++
	}
	switch {
	case l.at(i).is("in") && l.at(i+1).is("("):
		place.inFilter = not == "" && f.isTerm(start, i+2)
		condition, end = r.rowIn(left, l[i+1].inner, place), i+2
	case l.at(i).is("between"):
		condition, end = r.rowBetween(left, l, i+1)
	}
	if condition == "" {
		return "", 0
	}
	return not + "(" + condition + ")", end
}

// rowOperator translates the comparison of left with the operand at l[i].
func (r *rewriter) rowOperator(left row, operator string, l items, i int, at place) (condition string, end int) {
	right, end := l.rowAt(i)
	if right != nil {
		return r.compare(left, operator, right), end
	}
	query := l.at(i + 1).inner
	isQuantified := l.at(i).is("any", "some", "all") && query.isQuery()
	if !isQuantified || query.selectsStruct(left) {
		return "", 0
	}
	all := l[i].is("all")
	switch {
	case operator == "=" && !all:
		return r.rowIn(left, query, at), i + 2
	case isInequality(operator) && all:
		return "NOT (" + r.rowIn(left, query, at) + ")", i + 2
	case all:
		return "NOT " + anyRow(left, query.String(), func(a, b row) string { return "NOT " + r.compare(a, operator, b) }), i + 2
	}
	return anyRow(left, query.String(), func(a, b row) string { return r.compare(a, operator, b) }), i + 2
}

func isInequality(operator string) bool { return operator == "<>" || operator == "!=" }

// rowBetween translates left BETWEEN low AND high, where low starts at l[i].
func (r *rewriter) rowBetween(left row, l items, i int) (condition string, end int) {
	low, and := l.rowAt(i)
	high, end := l.rowAt(and + 1)
	if low == nil || high == nil || !l.at(and).is("and") {
		return "", 0
	}
	return r.compare(left, ">=", low) + " AND " + r.compare(left, "<=", high), end
}

// compare returns the comparison of two rows, in brackets.
func (r *rewriter) compare(left row, operator string, right row) string {
	if len(left) != len(right) {
		return r.refuse("the rows in a comparison must have the same number of fields").text
	}
	join := " AND "
	if isInequality(operator) {
		join = " OR "
	}
	ordered := join == " AND " && operator != "="
	last := len(left) - 1
	var b strings.Builder
	for i := range last {
		if ordered { // The first pair that is not equal decides: (a < c OR a = c AND (b <= d)).
			fmt.Fprintf(&b, "(%[1]s %[2]s %[3]s OR %[1]s = %[3]s AND ", left[i], operator[:1], right[i])
		} else {
			b.WriteString(left[i] + operator + right[i] + join)
		}
	}
	b.WriteString(left[last] + operator + right[last])
	if ordered {
		b.WriteString(strings.Repeat(")", last))
	}
	return "(" + b.String() + ")"
}

// testsWholeRow reports whether l[i] may be a table in t IS NULL. Only DuckDB knows whether a column has the same name.
func (r *rewriter) testsWholeRow(l items, i int) bool {
	test, _ := l.nullTestAt(i + 1)
	return test != "" && r.sources.names[l[i].name] && !l.at(i-1).is(".", ":")
}

// comparesWithArray reports whether l[i] is the ANY or ALL in x = ANY(array), and the array can be NULL.
func (l items) comparesWithArray(i int) bool {
	if !l[i].is("any", "some", "all") || !l.at(i-1).is("=", "<", ">") || !l.at(i+1).is("(") {
		return false
	}
	array := l[i+1].inner
	isLiteral := array.at(0).is("array", "[") || array.at(0).isString()
	return !array.isQuery() && !isLiteral
}
