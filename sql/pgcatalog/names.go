package pgcatalog

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"herringbone/sql/syntax"
)

// This file gives columns the names that PostgreSQL gives them. It adds an alias to each expression before that is translated,
// so ORDER BY and outer queries can use the name too.

// unnamed is the name of a column for which PostgreSQL finds none.
const unnamed = "?column?"

// clockWords are looked up like columns by DuckDB, so an alias would hide them.
var clockWords = strings.Fields("current_date current_time current_timestamp localtime localtimestamp")

// nameColumns adds the aliases to the queries in l. correlated says that l can refer to the columns of an outer query.
func (r *rewriter) nameColumns(l items, correlated bool) (out items) {
	l = slices.Clone(l)
	for i := range l {
		if len(l[i].inner) > 0 {
			l[i].inner = r.nameColumns(l[i].inner, correlated || !r.startsOwnScope(l, i))
		}
	}
	var outerNames map[string]bool
	ends, done := l.selectItems(), 0
	if correlated && len(ends) > 0 {
		outerNames = r.unqualifiedNames(l[:l.index("order")])
	}
	r.refuseAmbiguousOrder(l, ends)
	for start := range l {
		end, ok := ends[start]
		if !ok || r.err != nil {
			continue
		}
		out, done = append(out, l[done:end]...), end
		switch column := l[start:end].withoutQuantifier(); {
		case column.endsWithAlias():
			if last := &out[len(out)-1]; last.word {
				last.text = last.name
			}
		case column.needsAlias():
			name := r.columnName(column)
			// DuckDB prefers an alias to the column of an outer query, whereas PostgreSQL sees aliases only in ORDER BY and GROUP
			// BY. If the expression itself uses the name, that is either a column of this query, which comes first, or an error.
			mayHideColumn := outerNames[syntax.Fold(name)] && !r.unqualifiedNames(column)[syntax.Fold(name)]
			if !mayHideColumn && !slices.Contains(clockWords, name) {
				out = append(out, keyword("AS"), item{text: syntax.QuoteName(name), name: syntax.Fold(name), spaced: true})
			}
		}
	}
	return nameValues(append(out, l[done:]...))
}

// refuseAmbiguousOrder rejects an ORDER BY name that different columns have, as PostgreSQL does. DuckDB would use the last one.
func (r *rewriter) refuseAmbiguousOrder(l items, ends map[int]int) {
	order := l.index("order")
	if len(ends) < 2 || !l.at(order+1).is("by") {
		return
	}
	expressions := map[string]map[string]bool{}                  // By name.
	for start := range l.index("union", "except", "intersect") { // The first query names the columns.
		end, ok := ends[start]
		if !ok {
			continue
		}
		name, expression := r.nameAndExpression(l[start:end].withoutQuantifier())
		if expressions[name] == nil {
			expressions[name] = map[string]bool{}
		}
		expressions[name][expression] = true
	}
	for _, key := range l[order+2:].split(",") {
		isBareName := key.at(0).name != "" && (len(key) == 1 || key[1].is("asc", "desc", "nulls", "limit", "offset", "fetch", ";"))
		if isBareName && len(expressions[key[0].identifier()]) > 1 {
			r.refuse("ORDER BY %s is ambiguous, because several columns have that name; give them aliases", syntax.QuoteName(key[0].identifier()))
		}
	}
}

// nameAndExpression returns the name of a column, and a text that is equal for columns with the same value.
func (r *rewriter) nameAndExpression(column items) (name, expression string) {
	switch {
	case column.endsWithAlias():
		name, column = column[len(column)-1].identifier(), column[:len(column)-1]
		if column.at(len(column) - 1).is("as") {
			column = column[:len(column)-1]
		}
	case column.needsAlias(), column.isColumnReference():
		name = r.columnName(column)
	}
	if column.isColumnReference() { // Only DuckDB knows whether host and t.host are the same.
		column = column[len(column)-1:]
	}
	return name, strings.TrimSpace(column.String())
}

func keyword(text string) item {
	return item{text: text, name: syntax.Fold(text), word: true, spaced: true}
}

// startsOwnScope reports whether the brackets at l[i] are in FROM, in WITH or a part of a set operation. A query there cannot
// refer to the tables of l.
func (r *rewriter) startsOwnScope(l items, i int) bool {
	switch before := l.at(i - 1); {
	case before.is("from"):
		return !l.at(i - 2).is("distinct")
	case before.is(","):
		return l[i].inner.isQuery() && r.inFrom(l, i)
	case before.is("all", "distinct"):
		return l.at(i-2).is("union", "except", "intersect")
	default:
		return i == 0 || before.is("join", "as", "materialized", "union", "except", "intersect")
	}
}

// unqualifiedNames returns the names in l, at any depth, that can be columns without a table.
func (r *rewriter) unqualifiedNames(l items) map[string]bool {
	names := map[string]bool{}
	var add func(items)
	add = func(l items) {
		r.spend(len(l))
		for i, it := range l {
			if it.name != "" && !l.at(i-1).is(".", "as", ":") && !l.at(i+1).is("(") {
				names[it.name] = true
			}
			add(it.inner)
		}
	}
	add(l)
	return names
}

// nameValues names the columns of a query that starts with VALUES.
func nameValues(l items) items {
	if !l.at(0).is("values") || !l.at(1).is("(") {
		return l
	}
	end := 2
	for l.at(end).is(",") && l.at(end+1).is("(") {
		end += 2
	}
	var names []string
	for i := range l[1].inner.split(",") {
		names = append(names, fmt.Sprint("column", i+1))
	}
	query, _ := parse("SELECT * FROM () AS __values(" + strings.Join(names, ", ") + ")")
	query[3].inner = l[:end]
	return append(query, l[end:]...)
}

// withoutQuantifier removes the ALL or ON (…) that can precede the first column.
func (l items) withoutQuantifier() items {
	switch {
	case l.at(0).is("all"):
		return l[1:]
	case l.at(0).is("on") && l.at(1).is("("):
		return l[2:]
	}
	return l
}

var intervalUnits = strings.Fields("year quarter month week day hour minute second millisecond microsecond decade century")

// endsWithAlias reports whether a column has an alias, with or without AS.
func (l items) endsWithAlias() bool {
	n := len(l)
	last, before := l.at(n-1), l.at(n-2)
	switch {
	case before.is("as"):
		return true
	case last.name == "" || n < 2:
		return false
	case l.at(n - 3).is("."): // Before it is a column, even if that is named like a keyword.
		return true
	case last.is("end", "isnull", "notnull"), last.is("precision", "varying", "zone", "array") && l.endsWithType():
		return false
	case last.word && slices.Contains(intervalUnits, strings.TrimSuffix(last.name, "s")) && l[:n-1].endsWithInterval():
		return false
	case before.is("zone"):
		return !l.at(n - 4).is("at")
	}
	awaitsOperand := before.is(notFunctions...) || before.is("is", "over", "collate", "glob")
	return before.is("}") || before.endsOperand() && !awaitsOperand
}

// endsWithType reports whether the last word of l belongs to a type of several words.
func (l items) endsWithType() bool {
	n := len(l)
	last, before := l[n-1], l[n-2]
	return last.is("array") || last.is("precision") && before.is("double") ||
		last.is("varying") && before.is("character", "char", "bit") || last.is("zone") && l.at(n-3).is("with", "without")
}

// endsWithInterval reports whether a unit can follow l, as in INTERVAL '1' DAY.
func (l items) endsWithInterval() bool {
	start := l.castOperandStart(len(l))
	return l.at(start).is("interval") || l.at(start-1).is("interval") || l.at(len(l)-1).is("interval")
}

// isColumnReference reports whether l is a name, or several with dots between them.
func (l items) isColumnReference() bool {
	for i, it := range l {
		if i%2 == 0 && it.name == "" || i%2 == 1 && !it.is(".") {
			return false
		}
	}
	return len(l)%2 == 1 && !l[0].is("null", "true", "false")
}

// needsAlias reports whether a column without a trailing alias is one expression, which DuckDB would name after its text.
func (l items) needsAlias() bool {
	hasLeadingAlias := l.at(1).is(":") && !l.at(2).is(":") // DuckDB's name: value.
	return len(l) > 0 && !hasLeadingAlias && !l.isColumnReference() && !l.isStar()
}

// isStar reports whether l stands for several columns, as *, t.* and DuckDB's max(COLUMNS(…)) do.
func (l items) isStar() bool {
	for i, it := range l {
		if it.is("*") && (i == 0 || l[i-1].is(".") && l.at(i-2).name != "") {
			return true
		}
	}
	return l.callsColumns()
}

func (l items) callsColumns() bool {
	for i, it := range l {
		if it.is("columns") && l.at(i+1).is("(") || !it.inner.isQuery() && it.inner.callsColumns() {
			return true
		}
	}
	return false
}

// columnName returns PostgreSQL's name for an expression.
func (r *rewriter) columnName(l items) string {
	name, fallback := r.expressionName(l)
	return cmp.Or(name, fallback, unnamed)
}

// expressionName returns the name of the column or function that is the value of l. If there is none, fallback can be a type or
// "case", which a cast or a CASE around l replaces with its own.
func (r *rewriter) expressionName(l items) (name, fallback string) {
	if r.spend(len(l)); r.err != nil || len(l) == 0 {
		return "", ""
	}
	if n := len(l); l.at(n - 2).is("collate") {
		return r.expressionName(l[:n-2])
	}
	if start := l.castOperandStart(len(l)); start > 0 { // There is an operator.
		if l.isZoneConversion(start) {
			return "timezone", ""
		}
		return "", ""
	}
	for i := len(l) - 1; i > 1 && !l[i].is("end", "}"); i-- {
		if l.isType(i, "") {
			name, _ = r.expressionName(l[:i-2])
			return name, l[i:].postgresType()
		}
	}
	return r.operandName(l)
}

// isZoneConversion reports whether AT TIME ZONE is the only operator in l, whose last operand starts at start.
func (l items) isZoneConversion(start int) bool {
	for start > 3 && l[start-1].is("zone") && l[start-3].is("at") {
		start = l.castOperandStart(start - 3)
	}
	return start == 0
}

// operandName is expressionName for an operand without a trailing cast.
func (r *rewriter) operandName(l items) (name, fallback string) {
	first, last, arguments := l[0], l[len(l)-1], l.at(1).inner
	switch {
	case first.is("array", "["):
		return "array", ""
	case last.is("["): // A subscript.
		return r.expressionName(l[:len(l)-1])
	case first.is("case"):
		name, _ = r.expressionName(l.elseResult())
		return name, "case"
	case first.is("cast", "try_cast") && len(l) == 2:
		as := arguments.index("as")
		name, _ = r.expressionName(arguments[:as])
		return name, arguments[min(as+1, len(arguments)):].postgresType()
	case first.is("(") && len(l) == 1:
		return r.bracketsName(first.inner)
	case first.is("null", "true", "false", "$"), first.is("e", "b", "x") && l.at(1).isString():
		return "", ""
	case first.name != "" && (last.isString() || first.is("interval") && len(l) > 1): // As in DATE '2026-01-02'.
		return "", l.postgresType()
	case first.is("trim") && arguments.at(0).is("leading"):
		return "ltrim", ""
	case first.is("trim") && arguments.at(0).is("trailing"):
		return "rtrim", ""
	case first.is("trim") && len(l) == 2:
		return "btrim", ""
	case first.name != "" && l.index("(") < len(l): // A call.
		return l[l.index("(")-1].identifier(), ""
	}
	return last.identifier(), ""
}

// bracketsName is expressionName for the contents of a pair of brackets.
func (r *rewriter) bracketsName(l items) (name, fallback string) {
	switch {
	case l.isQuery():
		return r.firstColumnName(l), ""
	case l.index(",") < len(l):
		return "row", ""
	}
	return r.expressionName(l)
}

// firstColumnName returns the name of the first column of a query.
func (r *rewriter) firstColumnName(l items) string {
	if l.at(0).is("(") {
		return r.firstColumnName(l[0].inner)
	}
	start := l.index("select") + 1
	if l.at(start).is("distinct") {
		start++
	}
	end, ok := l.selectItems()[start]
	if !ok {
		return unnamed
	}
	column := l[start:end].withoutQuantifier()
	if column.endsWithAlias() {
		return l[end-1].identifier()
	}
	return r.columnName(column)
}

// elseResult returns what follows the ELSE of the CASE that is l.
func (l items) elseResult() items {
	for i := len(l) - 2; i > 0; i-- {
		if l[i].is("else") {
			return l[i+1 : len(l)-1]
		}
		if l[i].is("end") {
			i = l.openingBefore(i, "case", "end")
		}
	}
	return nil
}

// standardTypes maps the keywords of the SQL standard to PostgreSQL's own names for these types.
var standardTypes = map[string]string{
	"smallint": "int2", "int": "int4", "integer": "int4", "bigint": "int8", "real": "float4", "float": "float8", "double": "float8",
	"decimal": "numeric", "dec": "numeric", "boolean": "bool", "character": "bpchar", "char": "bpchar",
}

// postgresType returns the name of the type that l starts with, without modifiers and array bounds.
func (l items) postgresType() string {
	if l.at(1).is(".") {
		return l.at(2).identifier()
	}
	first := l.at(0)
	bits, _ := strconv.Atoi(l.at(1).inner.at(0).text)
	switch {
	case !first.word:
		return first.identifier()
	case first.is("timestamp", "time") && l.index("with") < len(l):
		return first.name + "tz"
	case first.is("character", "char") && l.at(1).is("varying"):
		return "varchar"
	case first.is("float") && bits > 0 && bits <= 24:
		return "float4"
	}
	return cmp.Or(standardTypes[first.name], first.name)
}
