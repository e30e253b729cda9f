package pgcatalog

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"herringbone/sql/syntax"
)

// translate gives PostgreSQL's meaning to syntax that DuckDB reads differently. parent is the word before the brackets
// that contain l.
func (r *rewriter) translate(l items, parent string) (out items) {
	original := l
	l = slices.Clone(l)
	for i := range l {
		if l[i].is("(") && l.at(i-1).is("round", "trunc", "__pg_width_bucket") {
			l[i].inner = exactArgument(l[i].inner)
		}
		l[i].inner = r.translate(l[i].inner, l.at(i-1).name)
	}
	suffixes := map[int]items{} // What follows the item before each position.
	if r.strictText() {
		r.correctCasts(original, parent, suffixes)
		r.checkSubscripts(original)
	}
	out = suffixes[0]
	for i := 0; i < len(l) && r.err == nil; i++ {
		it := l[i]
		isType := l.isType(i, parent)
		switch {
		case it.isString() && r.session.PostgreSQL:
			r.checkTimestamps(it.text)
			out = append(out, it)
			if r.session.FDW && l.subtractsUntypedTime(i) {
				out = append(out, item{text: "::TIMESTAMPTZ"})
			}
		case isType && !l.at(i+1).is("(") && it.isNumeric() && r.session.KeepNumeric:
			out = append(out, it)
		case isType && !l.at(i+1).is("(") && it.isNumeric():
			out = append(out, raw(numericType(l, i)))
		case isType && it.isNumeric():
			out = append(out, it)
			if digits, _ := strconv.Atoi(l[i+1].inner.at(0).text); digits > maxPrecision {
				l[i+1].inner[0].text = strconv.Itoa(maxPrecision) // A value that needs more is an error.
			}
		case it.isNumeric() && l.at(i+1).isString():
			out = append(out, raw(literalType(l[i+1].text+"::")))
		case (isType && !l.at(i+1).is("(") || l.at(i+1).isString()) && it.is("float") && r.session.PostgreSQL:
			out = append(out, raw("DOUBLE"))
		case l.at(i-1).is(".", "as"):
			out = append(out, it)
		case it.is("like", "ilike") && !l.at(i-1).is("*"):
			out = append(out, it)
			r.escape(l, i+1, suffixes)
		case it.is("~") && out.beforeMatch().endsOperand():
			out, i = r.match(out, l, i, suffixes)
		case it.is("similar") && l.at(i+1).is("to") && r.session.PostgreSQL:
			end := l.patternEnd(i + 2)
			out, i = append(out, it, l[i+1], r.similar(l[i+2:end], l.at(end))), end-1
		case it.is("zone") && l.at(i-2).is("at") && r.session.PostgreSQL:
			r.checkZone(original[i+1 : l.operandEnd(i+1)])
			out = append(out, it)
		case it.is("generate_series", "unnest") && l.at(i+1).is("(") && r.session.PostgreSQL && r.inFrom(l, i):
			if it.is("generate_series") {
				l[i+1].inner = r.series(l[i+1].inner)
			}
			out, i = withColumnAlias(out, l[i:i+2], l, i)
		case it.name != "" && l.at(i+1).is("("):
			if call, ok := r.function(it.name, l[i+1].inner, original[i+1].inner); ok {
				it, i = call, i+1
			}
			out = append(out, it)
		default:
			out = append(out, it)
		}
		out = append(out, suffixes[i+1]...)
	}
	return out
}

var zonedTimeLiteral = regexp.MustCompile(`^'\d{4}-\d\d-\d\d [\d:.]+[+-][\d:]+'$`)

// subtractsUntypedTime reports whether l[i] is the constant in time - '2026-01-02 03:04:05+00', on either side. postgres_fdw
// leaves out the cast of a constant that has the type of the column next to it, and DuckDB cannot choose an operator then.
func (l items) subtractsUntypedTime(i int) bool {
	isOperand := l.at(i-1).is("-") || l.at(i+1).is("-")
	return isOperand && zonedTimeLiteral.MatchString(l[i].text)
}

// replacesOrSplits reports whether a function replaces or splits text by a regular expression.
func replacesOrSplits(name string) bool {
	return name == "regexp_replace" || strings.HasPrefix(name, "regexp_split_to_")
}

// isType reports whether l[i] starts the type of a cast.
func (l items) isType(i int, parent string) bool {
	return l.at(i-1).is(":") && l.at(i-2).is(":") || l.at(i-1).is("as") && (parent == "cast" || parent == "try_cast")
}

func (r *rewriter) refuse(format string, args ...any) item {
	r.err = syntax.ErrorAt(-1, format, args...)
	return raw("NULL")
}

// spend charges the budget for tokens that are read more than once.
func (r *rewriter) spend(tokens int) {
	if r.budget -= tokens; r.budget < 0 {
		r.refuse("the statement is too complex")
	}
}

func (r *rewriter) inFrom(l items, i int) bool {
	for ; i >= 0 && !l[i].is("select", "from", "join") && !l[i].is(afterFrom...); i-- {
		r.spend(1)
	}
	return l.at(i).is("from", "join")
}

// maxPrecision is the number of digits in DuckDB's widest DECIMAL.
const maxPrecision = 38

var decimalLiteral = regexp.MustCompile(`(?:^|[ '(,*/=<>])-?(\d{1,19})(?:\.(\d{1,19}))?'?(?:::| (?i:as))$`)

// numericType returns the type for the numeric without a precision at l[i], to which DuckDB would give three decimal
// places. A literal stays exact. No DECIMAL has the range of sample values, so anything else is a DOUBLE.
func numericType(l items, i int) string {
	if l.at(i+1).is(":") && l.at(i+3).is(integerTypes...) {
		return strings.TrimPrefix(exactDecimal, "::") // A DOUBLE would round halves to even.
	}
	if l[i-1].is("as") && (i > 4 || l.operandEnd(0) != i-1) || l[i-1].is(":") && !l.at(i-3).isNumber() && !l.at(i-3).isString() {
		return "DOUBLE"
	}
	return literalType(l[max(0, i-7):i].String())
}

func (it item) isNumeric() bool { return it.name == "numeric" || it.is("decimal", "dec") }

// literalType returns the type that holds the literal before the cast operator that ends text.
func literalType(text string) string {
	if m := decimalLiteral.FindStringSubmatch(text); m != nil {
		return fmt.Sprintf("DECIMAL(%d, %d)", max(18, len(m[1])+len(m[2])), len(m[2]))
	}
	return "DOUBLE"
}

// exactDecimal converts through text, because the DOUBLE 1.005 is slightly less than the decimal 1.005.
const exactDecimal = "::VARCHAR::DECIMAL(38, 18)"

// checkSubscripts sends a notice for a negative subscript. It is out of range in PostgreSQL, so the author means DuckDB's.
func (r *rewriter) checkSubscripts(l items) {
	isNegative := func(bound items) bool { // postgres_fdw writes a[(-1)].
		return bound.at(0).is("-") || len(bound) == 1 && bound[0].is("(") && bound[0].inner.at(0).is("-")
	}
	for i, it := range l {
		before := l.at(i - 1)
		followsValue := before.endsOperand() && !before.is("array") && !before.is(notFunctions...)
		if it.is("[") && followsValue && slices.ContainsFunc(it.inner.split(":"), isNegative) {
			r.notify("a negative subscript counts from the end, unlike in PostgreSQL")
		}
	}
}

// exactArgument makes round(x::numeric, n) round decimal digits and return a numeric.
func exactArgument(args items) items {
	end := args.index(",")
	first := slices.Clone(args[:end])
	switch inner := first.at(1).inner; {
	case end > 3 && first.operandEnd(0) == end && first[end-1].isNumeric() && first[end-2].is(":"):
		first = first[:end-3]
	case end == 2 && first[0].is("cast") && len(inner) > 2 && inner[len(inner)-1].isNumeric():
		first = items{{text: "(", inner: inner[:len(inner)-2]}}
	default:
		return args
	}
	return slices.Concat(first, items{{text: exactDecimal}}, args[end:])
}

// escape makes the backslash the escape character of the LIKE pattern at l[i]. DuckDB has no default.
func (r *rewriter) escape(l items, i int, suffixes map[int]items) {
	if l.at(i).is("any", "all", "some") {
		r.refuse("LIKE does not support ANY or ALL: join the conditions with OR or AND")
	}
	end := l.patternEnd(i)
	r.spend(end - i)
	if text, ok := r.constantPattern(l[i:end]); (!ok || strings.Contains(text, `\`)) && !l.at(end).is("escape") {
		suffixes[end] = append(suffixes[end], raw(`ESCAPE '\'`))
	}
}

// constantPattern returns the value of a pattern that is a constant, which a filter needs to prune.
func (r *rewriter) constantPattern(l items) (_ string, ok bool) {
	if !r.session.PostgreSQL { // Columns are named after the translation, which must not change.
		return l.literal()
	}
	return l.textConstant()
}

// beforeMatch returns the last item, apart from the ! of a negated operator.
func (l items) beforeMatch() item {
	if l.at(len(l) - 1).is("!") {
		return l.at(len(l) - 2)
	}
	return l.at(len(l) - 1)
}

// match translates the operator that starts with the ~ at l[i]. In DuckDB, a regular expression must match the whole string.
func (r *rewriter) match(out, l items, i int, suffixes map[int]items) (_ items, last int) {
	inDuckDB := !r.session.PostgreSQL && !r.catalog
	isGlob := l.at(i+1).is("~") && l.at(i+2).is("~")
	if inDuckDB || isGlob {
		return append(out, l[i]), i
	}
	like, keyword, prefix := l.at(i+1).is("~"), "LIKE ", "(?s).*(?:"
	operator := l[i]
	if like {
		i++
	}
	if l.at(i + 1).is("*") {
		keyword, prefix, i = "ILIKE ", "(?is).*(?:", i+1
	}
	if like {
		if out[len(out)-1].is("!") {
			out, keyword = out[:len(out)-1], "NOT "+keyword
		}
		r.escape(l, i+1, suffixes)
		return append(out, raw(keyword)), i
	}
	isQuantified := l.at(i+1).is("any", "all", "some") && l.at(i+2).is("(")
	if isQuantified && !r.sources.introspects() { // withoutEmpty may remove it from a catalog query.
		r.refuse("~ does not support ANY or ALL: join the conditions with OR or AND")
	}
	end := l.operandEnd(i + 1)
	if l.patternEnd(i+1) != end { // PostgreSQL would match only the first operand, and DuckDB all of them.
		r.refuse("the pattern of ~ contains an operator: put the pattern in parentheses")
	}
	r.spend(end - i)
	r.checkWordBoundary(l[i+1 : end])
	if text, ok := r.constantPattern(l[i+1 : end]); ok { // A constant can use the series index.
		return append(out, operator, raw(syntax.QuoteText(prefix+text+").*"))), end - 1
	}
	suffixes[end] = append(suffixes[end], raw("|| ').*')"))
	return append(out, operator, raw("('"+prefix+"' || ")), i
}

// checkWordBoundary rejects \b and \B in a plain string. Earlier releases ran a pattern with a cast or in a parameter, so that
// gets a notice.
func (r *rewriter) checkWordBoundary(pattern items) {
	const message = `\b and \B are not supported in regular expressions: use (^|\W) or (\W|$) for a word boundary`
	text, _ := r.textValue(pattern)
	if !r.session.PostgreSQL || !wordBoundary.MatchString(text) {
		return
	}
	if _, isPlain := pattern.literal(); isPlain {
		r.refuse(message)
	} else {
		r.notify("the result may differ from PostgreSQL's: " + message)
	}
}

// wordBoundary finds the escapes that are a backspace and a backslash in PostgreSQL.
var wordBoundary = regexp.MustCompile(`(^|[^\\])(\\\\)*\\[bB]`)

var similarPart = regexp.MustCompile(`(?s)\\.|\[\^?\]?(?:\[:\w+:\]|\\.|[^\]])*\]|[%_.^$]`)

// similar turns the pattern of SIMILAR TO into the regular expression that DuckDB expects there.
func (r *rewriter) similar(pattern items, next item) item {
	text, ok := pattern.literal()
	if !ok || next.is("escape") {
		return r.refuse("SIMILAR TO requires a string constant and no ESCAPE clause; use ~ instead")
	}
	return raw(syntax.QuoteText("(?s)" + similarPart.ReplaceAllStringFunc(text, func(part string) string {
		switch part {
		case "%":
			return ".*"
		case "_":
			return "."
		case ".", "^", "$":
			return `\` + part
		}
		return part
	})))
}

// series translates the arguments of generate_series. Between dates, PostgreSQL generates timestamps with a zone.
func (r *rewriter) series(arguments items) items {
	args := arguments.split(",")
	if len(args) != 3 || args[2].at(len(args[2])-1).isNumber() && args[2].param() == 0 && len(args[2]) <= 2 ||
		args[0].at(0).isNumber() || args[0].param() > 0 || args[1].param() > 0 {
		return arguments
	}
	return append(items{r.expand("__pg_series_start(#1, #2)", args[0].String(), args[1].String())}, arguments[len(args[0]):]...)
}

// function translates a call of a function that DuckDB lacks or defines differently. original is the arguments before
// their translation.
func (r *rewriter) function(name string, arguments, original items) (_ item, ok bool) {
	args := arguments.split(",")
	arg := func(i int) string { return "(" + args[i].String() + ")" }
	if difference, ok := r.elapsed(name, arguments); ok {
		return difference, true
	}
	switch {
	case name == "to_timestamp" && len(args) == 2:
		return r.expand("strptime(#1, #2)::TIMESTAMPTZ", arg(0), r.timeFormat(args[1])), true
	case name == "statement_timestamp" && len(args) == 0:
		return raw("now()"), true
	case !r.session.PostgreSQL:
	case name == "timezone" && len(args) == 2:
		r.checkZone(original[:original.index(",")])
	case name == "round" && len(args) == 1 && !arguments.at(len(arguments)-1).is(exactDecimal):
		// Floats round halves to even. The factor keeps a rounded integer out of integer division.
		return r.expand("CASE WHEN typeof(#2) IN ('DOUBLE', 'FLOAT') AND abs(#1 % 2) = 0.5 THEN trunc(#1) ELSE round(#1) END * 1::DECIMAL(1, 0)",
			arg(0), typeProbe(original).String()), true
	case name == "trunc" && len(args) == 1:
		return r.expand("trunc(#1) * 1::DECIMAL(1, 0)", arg(0)), true
	case name == "array_length" && len(args) == 2:
		return r.expand("nullif(array_length(#1, #2), 0)", arg(0), arg(1)), true
	case name == "regexp_matches":
		return r.refuse("regexp_matches is not supported in the PostgreSQL dialect: use ~ or regexp_extract"), true
	case name == "generate_series" && r.strictText():
		return r.refuse("generate_series is supported only in FROM"), true
	case replacesOrSplits(name) && r.strictText():
		return r.regexpCall(name, args, original.split(","))
	case (name == "concat" || name == "concat_ws") && r.strictText():
		r.checkRealText()
		return call(name, args, "__pg_output_text"), true
	case name == "extract" && arguments.at(1).is("from"):
		return r.datePart(syntax.QuoteText(strings.Trim(arguments[0].text, `'"`)), arguments[2:].String(), "DECIMAL(18, 0)"), true
	case name == "date_part" && len(args) == 2:
		return r.datePart(strings.TrimSpace(args[0].String()), arg(1), "DOUBLE"), true
	}
	return item{}, false
}

// typeProbe returns an expression that is a float in DuckDB if l is one in PostgreSQL. It replaces the operations whose
// result types differ, so its value has no meaning.
func typeProbe(l items) (out items) {
	for i := 0; i < len(l); i++ {
		it, call := l[i], l.at(i+1).is("(")
		switch {
		case it.is("/"):
			it.text = " * "
		case call && it.is("avg"):
			it.text = "sum"
		case call && it.isNumeric(): // The precision may be too high.
			it.text, i = "DECIMAL ", i+1
		case call && it.is("extract"):
			it, i = raw("1.0"), i+1
		case call && it.is("date_part"):
			it, i = raw("1e0"), i+1
		}
		it.inner = typeProbe(it.inner)
		out = append(out, it)
	}
	return out
}

// elapsed translates the epoch of a difference outside UTC. DuckDB subtracts timestamps in calendar days, which can have 23
// or 25 hours, and then takes each for 24.
func (r *rewriter) elapsed(name string, l items) (_ item, ok bool) {
	switch field := syntax.Fold(strings.Trim(l.at(0).text, "'")); {
	case r.session.Settings["TimeZone"] == "UTC", r.session.PostgreSQL: // That dialect has its own operator.
		return item{}, false
	case (name == "extract" || name == "date_part") && field == "epoch" && len(l) > 2:
		l = l[2:]
	case name != "epoch":
		return item{}, false
	}
	for len(l) == 1 && l[0].is("(") {
		l = l[0].inner
	}
	minus := l.operandEnd(0)
	if !l.at(minus).is("-") || !l[0].endsOperand() && !l[0].is("$") || l.operandEnd(minus+1) != len(l) {
		return item{}, false
	}
	const template = `CASE WHEN 'TIMESTAMP WITH TIME ZONE' IN (typeof(#1), typeof(#2)) AND typeof(#2) <> 'INTERVAL' ` +
		`THEN (epoch_us(TRY_CAST(#1 AS TIMESTAMPTZ)) - epoch_us(TRY_CAST(#2 AS TIMESTAMPTZ))) / 1e6 ELSE epoch(#1 - #2) END`
	return r.expand(template, "("+l[:minus].String()+")", "("+l[minus+1:].String()+")"), true
}

// datePart is never an integer in PostgreSQL, which matters for division, and its seconds have a fraction. whole is the
// type for the fields without one.
func (r *rewriter) datePart(field, operand, whole string) item {
	switch syntax.Fold(field) {
	case "'epoch'", "'julian'":
		return r.expand("date_part(#1, #2)", field, operand)
	case "'second'", "'seconds'":
		return r.expand("date_part('microsecond', #1) / 1e6", operand)
	case "'millisecond'", "'milliseconds'":
		return r.expand("date_part('microsecond', #1) / 1e3", operand)
	}
	return r.expand("date_part(#1, #2)::"+whole, field, operand)
}
