// Package pgcatalog translates the statements of PostgreSQL clients for the engine.
//
// Rewrite makes up to six passes. nameColumns adds aliases, replaceArrays translates array literals, replaceCalls adds and
// corrects functions, compareRows corrects comparisons of rows, translate corrects operators and casts, and catalogQuery
// emulates the catalog.
//
// A query on the catalog becomes an ordinary one: the tables of pg_catalog and information_schema become common
// table expressions over the engine's own lists, and PostgreSQL's functions, casts and operators become DuckDB's. The engine then
// checks and runs the result like any other statement, so nothing here is trusted.
//
// The translation works on tokens and covers what real clients send, not all of PostgreSQL's grammar.
package pgcatalog

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"herringbone/sql/syntax"
	"herringbone/storage/series"
)

// maxBytes bounds both the statement and the text that its rewriting generates, which can double with each level.
const maxBytes = 256 << 10

// Session is what statements can ask about their connection.
type Session struct {
	Database, User string
	ProcessID      uint32
	Settings       map[string]string // By name.
	PostgreSQL     bool              // The dialect is PostgreSQL's instead of DuckDB's.
	KeepNumeric    bool              // A numeric without a precision stays a DECIMAL, which has the right type but rounds.
	Params         []any
	NumericParams  []int // The numbers of the parameters that the caller has written as $1::numeric.
	FDW            bool  // The client is postgres_fdw.
	// Notice tells the client that a construct has DuckDB's meaning. An error rejects the statement. It is nil if the
	// statement is only described.
	Notice func(message string) error
	// Set implements set_config and returns the new value. It is nil if the statement is only described.
	Set func(name, value string, local bool) (string, error)
}

type rewriter struct {
	session Session
	tables  map[string]bool // The keys of tables that are used.
	catalog bool            // The statement uses a table, function or type of the catalog.
	sources sources
	divides bool // The statement contains a division.
	notices []string
	budget  int
	err     error

	namesReal bool // The statement uses the type real.
}

// Rewrite translates a statement for the engine. It returns the same text if there is nothing to translate.
func Rewrite(text string, session func() Session) (string, error) {
	if len(text) > maxBytes {
		return text, nil // The engine rejects it.
	}
	list, ok := parse(numberParams(text))
	if !ok {
		if tooDeep(text) {
			return "", syntax.ErrorAt(-1, "the statement is nested too deeply")
		}
		return text, nil // The engine reports the syntax error.
	}
	r := &rewriter{session: session(), catalog: usesCatalog(list), sources: findSources(list), tables: map[string]bool{}, budget: maxBytes}
	r.divides = list.contains("/")
	for _, value := range r.session.Params {
		if text, ok := value.(string); ok && r.session.PostgreSQL {
			r.checkTimestamps(text)
		}
	}
	before := list.String()
	if r.catalog {
		list = unqualify(list, false)
	}
	r.checkFDWNumbers(list)
	r.namesReal = list.namesReal("")
	if r.session.PostgreSQL {
		list = r.nameColumns(list, false)
	}
	list = r.replaceArrays(list)
	list = r.reparse(r.replaceCalls(list, false))
	if r.strict() {
		list = r.reparse(r.compareRows(list, false, false))
	}
	if after := r.translate(list, "").String(); after != before {
		text = after
	}
	if r.err != nil || !r.catalog {
		return text, r.err
	}
	return r.catalogQuery(text)
}

// strict reports whether the statement must give PostgreSQL's result, fail, or send a notice.
func (r *rewriter) strict() bool {
	return r.session.PostgreSQL && !r.sources.introspects()
}

// strictText is strict for text operations, which are always corrected in statements that do not use the catalog.
func (r *rewriter) strictText() bool {
	alwaysCorrected := r.session.PostgreSQL && !r.catalog
	return r.strict() || alwaysCorrected
}

// notify sends a notice, once for each statement.
func (r *rewriter) notify(message string) {
	if r.session.Notice == nil || slices.Contains(r.notices, message) {
		return
	}
	r.notices = append(r.notices, message)
	if err := r.session.Notice(message); err != nil {
		r.err = err
	}
}

// refuseText rejects a string operation whose result can differ. A statement that uses the catalog gets a notice instead,
// as the manual promises.
func (r *rewriter) refuseText(format string, args ...any) {
	if r.catalog {
		r.notify("the result may differ from PostgreSQL's: " + fmt.Sprintf(format, args...))
		return
	}
	r.refuse(format, args...)
}

// onlyCatalog reports whether the statement uses the catalog and no data. Then format has PostgreSQL's meaning in both
// dialects.
func (r *rewriter) onlyCatalog() bool { return r.catalog && !r.sources.data }

// reparse turns the raw SQL that a pass has inserted into tokens for the next one.
func (r *rewriter) reparse(l items) items {
	if r.err != nil {
		return nil
	}
	l, ok := parse(l.String())
	if !ok {
		r.refuse("the statement is nested too deeply")
	}
	return l
}

// numberParams replaces ? with $n, because a translation can repeat an operand.
func numberParams(text string) string {
	var b strings.Builder
	done := 0
	for _, p := range syntax.Placeholders(text) {
		if text[p.Start] == '?' {
			b.WriteString(text[done:p.Start] + " $" + p.Name() + " ")
			done = p.End
		}
	}
	return b.String() + text[done:]
}

// catalogQuery translates the tables and functions of PostgreSQL's catalog.
func (r *rewriter) catalogQuery(text string) (string, error) {
	list, ok := parse(text)
	if !ok {
		return text, nil
	}
	explain := ""
	if c, err := syntax.Split(text); err == nil && c.Explain { // The WITH clause must follow EXPLAIN.
		if rest, ok := parse(text[c.Offset:]); ok {
			explain, list = text[:c.Offset]+" ", rest
		}
	}
	list = unqualify(list, true)
	if r.setConfig(list); list.mentions("typreceive") {
		withTypeFunctions(list)
	}
	list, _ = withoutEmpty(list)
	list = r.rewrite(list, true)
	if r.err != nil {
		return "", r.err
	}
	var definitions []string
	for _, name := range slices.Sorted(maps.Keys(r.tables)) {
		definitions = append(definitions, localName(name)+" AS ("+r.definition(name)+")")
	}
	with := strings.Join(definitions, ", ")
	switch {
	case with == "":
		return explain + list.String(), nil
	case list.at(0).is("with") && list.at(1).is("recursive"):
		return explain + "WITH RECURSIVE " + with + "," + list[2:].String(), nil
	case list.at(0).is("with"):
		return explain + "WITH " + with + "," + list[1:].String(), nil
	}
	return explain + "WITH " + with + " " + list.String(), nil
}

func usesCatalog(l items) bool {
	for i, it := range l {
		switch {
		case it.name == "pg_catalog" || it.name == "information_schema":
			if l.at(i + 1).is(".") {
				return true
			}
		case l.at(i - 1).is("."):
		case isTable(it.name) && l.at(i-1).is("from", "join"),
			functions[it.name] != "" && l.at(i+1).is("("),
			it.is(sessionWords...),
			it.is("regclass", "regtype") && l.at(i-1).is(":"),
			usesCatalog(it.inner):
			return true
		}
	}
	return false
}

// unqualify removes pg_catalog from names and unwraps OPERATOR(…). join makes information_schema.x one item.
func unqualify(l items, join bool) (out items) {
	for i := 0; i < len(l); i++ {
		it := l[i]
		if it.name == "pg_catalog" && l.at(i+1).is(".") && i+2 < len(l) {
			i += 2
			l[i].spaced = it.spaced
			it = l[i]
		} else if join && it.name == "information_schema" && l.at(i+1).is(".") && l.at(i+2).name != "" {
			i += 2
			it.name = "information_schema." + l[i].name
			it.text = syntax.QuoteName(l[i].name)
		}
		if it.is("operator") && l.at(i+1).is("(") && len(l[i+1].inner) > 0 {
			i++
			operator := unqualify(l[i].inner, join)
			operator[0].spaced = true
			out = append(out, operator...)
			continue
		}
		it.inner = unqualify(it.inner, join)
		out = append(out, it)
	}
	return out
}

// withTypeFunctions adapts a query for the receive and send functions of types, which have names here instead of IDs.
// Only such a query sees them in pg_proc.
func withTypeFunctions(l items) {
	for i, it := range l {
		withTypeFunctions(it.inner)
		if it.name == "pg_proc" {
			l[i].name = typeFunctions
		}
		if it.is("0") && (l.at(i-2).is("typreceive", "typsend") || l.at(i-3).is("typreceive", "typsend")) {
			l[i].text = "'-'"
		}
	}
}

func (l items) mentions(name string) bool {
	return slices.ContainsFunc(l, func(it item) bool { return it.name == name || it.inner.mentions(name) })
}

// contains reports whether l has a keyword or symbol at any depth.
func (l items) contains(symbol string) bool {
	return slices.ContainsFunc(l, func(it item) bool { return it.is(symbol) || it.inner.contains(symbol) })
}

// localName is the name of a table's common table expression.
func localName(table string) string {
	return syntax.QuoteName(table[strings.IndexByte(table, '.')+1:])
}

// rewrite translates a list of tokens. query says that it can have a FROM clause, unlike the arguments of extract.
func (r *rewriter) rewrite(l items, query bool) (out items) {
	inFrom, inSelect := false, false
	for i := 0; i < len(l) && r.err == nil; i++ {
		it, qualified := l[i], l.at(i-1).is(".", "as")
		if !qualified && it.is("from", "select", "where", "group", "order", "having") {
			inFrom = query && it.is("from") && !l.at(i-1).is("distinct")
			inSelect = it.is("select")
		}
		switch {
		case it.is("(", "["):
			it.inner = r.rewrite(it.inner, it.inner.at(0).is("select", "with", "from", "(") || inFrom)
			out = append(out, it)
		case it.is(":") && l.at(i+1).is(":"):
			out, i = r.cast(out, l, i+2)
		case it.is("collate") && (l.at(i+1).name == "default" || l.at(i+1).name == "c"):
			i++
		case it.is("cast") && l.at(i+1).inner.at(len(l.at(i+1).inner)-2).is("as"):
			out = append(out, r.castCall(l[i+1].inner))
			i++
		case qualified || it.name == "":
			out = append(out, it)
		case l.at(i+1).is("(") && inFrom && l.at(i-1).is("from", "join", ","):
			out, i = r.tableFunction(out, l, i)
		case l.at(i+1).is("(") && functions[it.name] != "":
			out = append(out, r.call(it.name, l[i+1].inner))
			out = named(out, l, i, i+1, inSelect)
			i++
		case it.is(sessionWords...):
			out = named(append(out, r.call(it.name, nil)), l, i, i, inSelect)
		default:
			r.recordTable(it.name)
			out = append(out, it)
		}
	}
	return out
}

func (r *rewriter) recordTable(name string) {
	if isTable(name) {
		r.tables[name] = true
	} else if strings.HasPrefix(name, "information_schema.") {
		r.err = syntax.ErrorAt(-1, "table %s does not exist", name)
	}
}

// named keeps the column name of a call l[first:last+1] that is a whole item of a select list.
func named(out, l items, first, last int, inSelect bool) items {
	ends := last+1 == len(l) || l[last+1].is(",", "from")
	if inSelect && ends && l.at(first-1).is("select", ",") {
		return append(out, raw("AS "+syntax.QuoteName(l[first].name)))
	}
	return out
}

// call expands one of the functions.
func (r *rewriter) call(name string, arguments items) item {
	var args []string
	for _, a := range arguments.split(",") {
		args = append(args, "("+r.rewrite(a, false).String()+")")
	}
	if name == "set_config" && len(args) != 1 { // See setConfig.
		return r.refuse("set_config is supported only in a SELECT without FROM or WHERE")
	}
	if slices.Contains(unknownStatistics, name) && r.sources.data {
		return r.refuse("%s is supported only in catalog queries, where it returns NULL: see system.files for sizes", name)
	}
	isBound := name == "array_lower" || name == "array_upper"
	if isBound && len(args) == 2 && strings.Trim(args[1], "( )") != "1" {
		return r.expand("CASE WHEN array_length(#1, #2) > 0 THEN "+functions[name]+" END", args...)
	}
	return r.expand(functions[name], args...)
}

// expand replaces #1, #2 and #3 in a template with arguments, and #name with a property of the session.
func (r *rewriter) expand(template string, args ...string) item {
	args = append(args, "NULL", "NULL", "NULL")
	r.budget -= len(r.fill(template)) // With the session's values, whose length the client chooses.
	if r.budget -= strings.Count(template, "#") * len(args[0]+args[1]+args[2]); r.budget < 0 {
		r.err = series.Errorf(series.ErrInvalid, "the statement is too complex")
		return raw("NULL")
	}
	for _, table := range []string{"pg_class", "pg_type", "pg_namespace", "pg_settings"} {
		if strings.Contains(template, "FROM "+table) {
			r.tables[table] = true
		}
	}
	return raw("(" + r.fill(template, "#1", args[0], "#2", args[1], "#3", args[2]) + ")")
}

func (r *rewriter) fill(template string, pairs ...string) string {
	s := r.session
	return strings.NewReplacer(append(pairs,
		"#database", syntax.QuoteText(s.Database), "#user", syntax.QuoteText(s.User), "#pid", strconv.Itoa(int(s.ProcessID)),
	)...).Replace(template)
}

// tableFunction translates the call at l[i] in a FROM clause.
func (r *rewriter) tableFunction(out, l items, i int) (_ items, last int) {
	if l[i].name == "pg_get_keywords" {
		return append(out, raw("(SELECT unnest("+keywords+") AS word)")), i + 1
	}
	return withColumnAlias(out, items{l[i], {text: "(", inner: r.rewrite(l[i+1].inner, false)}}, l, i)
}

// withColumnAlias appends call, which stands for the one at l[i], and makes its alias name its only column too.
func withColumnAlias(out, call, l items, i int) (_ items, last int) {
	name, alias := l[i].name, i+2
	if l.at(alias).is("as") {
		alias++
	}
	switch {
	case l.at(alias).name == "" || l.at(alias).is(afterTable...) || l.at(alias+1).is("("):
		return append(out, call...), i + 1
	case name == "generate_series" || name == "unnest":
		return append(append(out, call...), raw("AS "+l[alias].text+"("+l[alias].text+")")), alias
	case name == "string_to_array":
		return append(out, raw("(SELECT "+call.String()+" AS "+l[alias].text+") AS "+l[alias].text)), alias
	}
	return append(out, call...), i + 1
}

// cast translates the cast whose type is at l[i], and whose operand ends out.
func (r *rewriter) cast(out, l items, i int) (_ items, last int) {
	if _, ok := objectCasts[l.at(i).name]; !ok {
		return append(out, item{text: "::" + typeName(l.at(i))}), i
	}
	start := out.operandStart()
	return append(out[:start], r.lookUp(out[start:], l[i].name)), i
}

// castCall translates the contents of CAST(x AS type).
func (r *rewriter) castCall(l items) item {
	operand, to := r.rewrite(l[:len(l)-2], false), l[len(l)-1]
	if _, ok := objectCasts[to.name]; ok {
		return r.lookUp(operand, to.name)
	}
	return raw("CAST(" + operand.String() + " AS " + typeName(to) + ")")
}

// lookUp translates a cast to one of objectCasts.
func (r *rewriter) lookUp(operand items, to string) item {
	template := objectCasts[to].name
	if strings.HasPrefix(operand.at(0).text, "'") || operand.at(0).is("$") {
		template = objectCasts[to].id
	}
	return r.expand(template, "("+operand.String()+")")
}

func typeName(it item) string {
	if name, ok := typeNames[it.name]; ok {
		return name
	}
	return it.text
}
