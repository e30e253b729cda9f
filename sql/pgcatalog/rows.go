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

// compareRows translates the comparisons in l. inFilter says that l as a whole is a filter.
func (r *rewriter) compareRows(l items, inFilter bool) (out items) {
	l = slices.Clone(l)
	filters := findFilters(l, inFilter)
	for i := range l {
		l[i].inner = r.compareRows(l[i].inner, filters.isTerm(i, i+1))
	}
	for i := 0; i < len(l) && r.err == nil; i++ {
		switch condition, end := r.rowCondition(l, i, filters); {
		case condition != "":
			r.spend(len(condition))
			out = append(out, raw("("+condition+")"))
			i = end - 1
		case r.testsWholeRow(l, i):
			out = append(out, raw("__pg_not_row("+l[i].text+")"))
		case l.comparesWithArray(i) && (l[i].is("all") || !filters.endsTerm(i, i+2)):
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
	list   items
	inside []bool // For each item: it is in a filter, and not in the operand of a NOT.
}

func findFilters(l items, inFilter bool) filters {
	f := filters{list: l, inside: make([]bool, len(l))}
	negated := false
	for i, it := range l {
		f.inside[i] = inFilter && !negated
		switch {
		case it.is("where", "having", "when"), it.is("on") && !l.at(i-1).is("distinct"):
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
	return f.inside[start] && (end == len(f.list) || next.is("and", "or", "then") || next.is(afterTable...))
}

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
		if l.at(i).is(operator[:1]) && (len(operator) == 1 || l.at(i+1).is(operator[1:])) {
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
	if test, end := l.nullTestAt(i); test != "" {
		return left.test(test, "AND"), end
	}
	if operator := l.operatorAt(i); operator != "" {
		return r.rowOperator(left, operator, l, i+len(operator))
	}
	not := ""
	if l.at(i).is("not") {
		not = "NOT "
		i++
	}
	switch {
	case l.at(i).is("in") && l.at(i+1).is("("):
		condition, end = r.rowIn(left, l[i+1].inner, not == "" && f.isTerm(start, i+2)), i+2
	case l.at(i).is("between"):
		condition, end = r.rowBetween(left, l, i+1)
	}
	if condition == "" {
		return "", 0
	}
	return not + "(" + condition + ")", end
}

// rowOperator translates the comparison of left with the operand at l[i].
func (r *rewriter) rowOperator(left row, operator string, l items, i int) (condition string, end int) {
	if right, end := l.rowAt(i); right != nil {
		return r.compare(left, operator, right), end
	}
	if !l.at(i).is("any", "some", "all") || !l.at(i+1).inner.isQuery() {
		return "", 0
	}
	switch all := l[i].is("all"); {
	case operator == "=" && !all:
		return r.rowIn(left, l[i+1].inner, false), i + 2
	case (operator == "<>" || operator == "!=") && all:
		return "NOT (" + r.rowIn(left, l[i+1].inner, false) + ")", i + 2
	}
	r.refuse("comparing a row with a subquery is supported only for IN, NOT IN, = ANY and <> ALL")
	return "", 0
}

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
	if operator == "<>" || operator == "!=" {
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

// maxAlternatives is the length up to which a list after IN becomes conditions joined by OR. The engine limits those.
const maxAlternatives = 1000

// rowIn translates left IN (list), where list is rows or a subquery.
func (r *rewriter) rowIn(left row, list items, inFilter bool) string {
	if list.isQuery() {
		return r.rowInQuery(left, list.String(), inFilter)
	}
	var rows []row
	for _, element := range list.split(",") {
		right, end := element.rowAt(0)
		if right == nil || end != len(element) {
			return r.refuse("the list after IN must consist of rows such as (1, 2)").text
		}
		rows = append(rows, right)
	}
	parts := make([]string, len(rows))
	if len(rows) > maxAlternatives {
		for i, right := range rows {
			parts[i] = right.String()
		}
		return r.rowInQuery(left, "VALUES "+strings.Join(parts, ", "), inFilter)
	}
	if len(rows)*len(left.String()) > r.budget {
		return r.refuse("the statement is too complex").text
	}
	for i, right := range rows {
		parts[i] = r.compare(left, "=", right)
	}
	return strings.Join(parts, " OR ")
}

// rowInQuery translates left IN (query). DuckDB finds the same matches as PostgreSQL, which is enough for a filter.
//
// Without a match, the result is NULL if the comparison with some row is NULL, and otherwise false. That requires a NULL
// on one side, so each of the two searches joins only the rows that have one.
func (r *rewriter) rowInQuery(left row, query string, inFilter bool) string {
	builtIn := left.String() + " IN (" + query + ")"
	if inFilter {
		return builtIn
	}
	var columns row
	for i := range left {
		columns = append(columns, fmt.Sprint("__field", i))
	}
	search := func(side row) string {
		return fmt.Sprintf("EXISTS (SELECT 1 FROM (%s) __rows(%s) WHERE %s AND %s IS NULL)",
			query, strings.Join(columns, ", "), side.test("IS NULL", "OR"), r.compare(left, "=", columns))
	}
	return "CASE WHEN " + builtIn + " THEN true WHEN " + search(left) + " OR " + search(columns) + " THEN NULL ELSE false END"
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
	return !array.isQuery() && !array.at(0).is("array", "[") && !array.at(0).isString()
}
