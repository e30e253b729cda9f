package pgcatalog

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"herringbone/sql/syntax"
)

// This file replaces calls of functions that DuckDB lacks, or whose results differ. The replacements are still in
// PostgreSQL's dialect, because translate runs afterwards. Names that start with __pg_ are macros of package duck.

// functionCall is a call in a statement.
type functionCall struct {
	name    string
	inner   items // Everything between the brackets.
	args    []items
	clauses items // WITHIN GROUP, FILTER and OVER.

	divided   bool // Its result can reach a division.
	toInteger bool // Its result is cast to an integer.
}

// as returns the same call of another function.
func (c functionCall) as(name string) string {
	return name + "(" + c.inner.String() + ")" + c.clauses.String()
}

func (c functionCall) arg(i int) string { return "(" + c.args[i].String() + ")" }

// isCall reports whether l[i] is the name in a call, as opposed to a type, an alias with columns, or a keyword after a call.
func (l items) isCall(i int) bool {
	before := l.at(i - 1)
	isType := before.is(":") && l.at(i-2).is(":")
	followsBrackets := before.is("(") && !l.at(i-2).is("on") // DISTINCT ON (a) f(b) is a call.
	if l[i].name == "" || !l.at(i+1).is("(") {
		return false
	}
	isAlias := before.is("as") || l.definesWith(i)
	return !isType && !isAlias && !followsBrackets
}

// callEnd returns the position after the call whose name is l[i].
func (l items) callEnd(i int) int {
	end := i + 2
	if l.at(end).is("within") && l.at(end+2).is("(") {
		end += 3
	}
	if l.at(end).is("filter") && l.at(end+1).is("(") {
		end += 2
	}
	if l.at(end).is("over") && end+1 < len(l) {
		end += 2
	}
	return end
}

// replaceCalls replaces the calls in l. divided says that a value in l can reach a division outside l.
func (r *rewriter) replaceCalls(l items, divided bool) (out items) {
	l = slices.Clone(l)
	inQuotient := l.quotients()
	for i := range l {
		feedsQuery := r.divides && l[i].inner.isQuery()
		l[i].inner = r.replaceCalls(l[i].inner, divided || inQuotient[i] || feedsQuery)
	}
	columnEnds := l.selectItems()
	for i := 0; i < len(l) && r.err == nil; i++ {
		if !l.isCall(i) || l.at(i-1).is(".") {
			out = append(out, l[i])
			continue
		}
		end := l.callEnd(i)
		c := functionCall{
			name: l[i].name, inner: l[i+1].inner, args: l[i+1].inner.split(","), clauses: l[i+2 : end],
			divided: divided || inQuotient[i], toInteger: l.castsToInteger(i, end),
		}
		text := r.addedFunction(c)
		if text == "" && r.strict() {
			r.checkCall(c)
			text = r.correctedFunction(c)
		}
		if columnEnds[i] == end && r.namesColumn(c, text != "") {
			text = cmp.Or(text, c.as(c.name)) + " AS " + syntax.QuoteName(c.name) + " "
		}
		if text == "" {
			out = append(out, l[i])
			continue
		}
		out = append(out, raw(text))
		i = end - 1
	}
	return out
}

// namesColumn reports whether a call that is a whole column is named after its function. That applies to the functions that
// are added to DuckDB's dialect. In PostgreSQL's, the column already has an alias.
func (r *rewriter) namesColumn(c functionCall, replaced bool) bool {
	isAdded := slices.Contains([]string{"date_bin", "width_bucket", "json_agg", "json_build_object", "to_char", "to_date"}, c.name)
	isPostgresFormat := c.name == "format" && (replaced || r.catalog)
	return isAdded || isPostgresFormat
}

// quotients reports for each item whether the expression that it belongs to contains a division outside brackets.
func (l items) quotients() []bool {
	inQuotient := make([]bool, len(l))
	for start := 0; start < len(l); {
		end := start + l[start:].index(",", "from", "where", "group", "having", "order", "union")
		divides := l[start:end].index("/") < end-start
		for i := start; i < end; i++ {
			inQuotient[i] = divides
		}
		start = end + 1
	}
	return inQuotient
}

// castsToInteger reports whether l[start:end] is the operand of a cast to an integer type.
func (l items) castsToInteger(start, end int) bool {
	if l.at(end).is(":") && l.at(end+1).is(":") {
		return l.at(end + 2).is(integerTypes...)
	}
	return start == 0 && l.at(end).is("as") && l.at(end+1).is(integerTypes...)
}

// addedFunction returns the replacement for a call that has PostgreSQL's meaning in both dialects, or "".
func (r *rewriter) addedFunction(c functionCall) string {
	switch c.name {
	case "width_bucket":
		if len(c.args) != 4 {
			return r.refuse("width_bucket is supported only with a value, two bounds and the number of buckets").text
		}
		return c.as("__pg_width_bucket")
	case "json_agg":
		return "__pg_json(" + r.sortDistinct(c).as("array_agg") + ")"
	case "json_build_object":
		return r.jsonObject(c)
	case "format":
		return r.format(c)
	case "to_char":
		return r.toChar(c)
	case "to_date":
		return r.toDate(c)
	case "percentile_cont":
		return r.percentile(c)
	case "generate_series":
		return r.timeSeries(c)
	}
	return ""
}

// correctedFunction returns the replacement for a call whose result differs in DuckDB, or "".
func (r *rewriter) correctedFunction(c functionCall) string {
	switch c.name {
	case "corr": // It is NaN only if an input is constant, because NaN as an input is an error.
		return "nullif(" + c.as("corr") + ", 'NaN'::DOUBLE)"
	case "regr_slope": // NaN is the right result if an input is NaN.
		return r.expand("CASE WHEN #1 <> 0 THEN #2 END", c.as("regr_sxx"), c.as("regr_slope")).text
	case "median", "quantile_cont", "mad":
		return r.interpolate(c)
	case "avg":
		if c.toInteger { // The average of integers is a numeric, whose halves round away from zero.
			return "round(" + c.as("avg") + ")"
		}
	case "sign", "round", "trunc":
		// These return an integer for an integer. Only a division makes that wrong, so elsewhere the type stays.
		returnsInteger := c.name == "sign" || len(c.args) == 2
		if returnsInteger && c.divided {
			return "__pg_numeric(" + c.as(c.name) + ")"
		}
	case "array_agg", "string_agg":
		if c.inner.at(0).is("distinct") {
			return r.sortDistinct(c).as(c.name)
		}
	case "to_json", "row_to_json", "array_to_json":
		if len(c.args) == 1 {
			return c.as("__pg_json")
		}
	case "to_hex":
		if len(c.args) == 1 {
			return c.as("__pg_to_hex")
		}
	case "array_to_string":
		if len(c.args) == 2 {
			return c.as("__pg_array_to_string")
		}
	case "array_cat":
		if len(c.args) == 2 {
			return r.expand("CASE WHEN #1 IS NOT NULL OR #2 IS NOT NULL THEN array_cat(#1, #2) END", c.arg(0), c.arg(1)).text
		}
	case "string_to_array":
		if len(c.args) == 2 && !r.onlyCatalog() { // Catalog queries call it in FROM.
			return r.expand("CASE WHEN #1 = '' THEN [] ELSE string_to_array(#1, #2) END", c.arg(0), c.arg(1)).text
		}
	}
	return ""
}

// checkCall rejects the calls whose results differ and are not corrected.
func (r *rewriter) checkCall(c functionCall) {
	switch c.name {
	case "date_trunc":
		unit, _ := r.textValue(c.inner[:c.inner.index(",")])
		unit = syntax.Fold(unit)
		if strings.HasPrefix(unit, "cent") || strings.HasPrefix(unit, "millenn") {
			r.refuse("date_trunc does not support centuries and millennia")
		}
	case "split_part", "string_to_array", "string_agg":
		r.checkDelimiter(c)
	}
}

// checkDelimiter rejects an empty or NULL delimiter for the functions that treat it differently.
func (r *rewriter) checkDelimiter(c functionCall) {
	if len(c.args) < 2 {
		return
	}
	text, isLiteral := c.args[1].literal()
	empty, null := isLiteral && text == "", c.args[1].at(0).is("null")
	number := c.args[1].param()
	if number > 0 && number <= len(r.session.Params) {
		value := r.session.Params[number-1]
		empty, null = value == "", value == nil
	}
	if empty && c.name != "string_agg" {
		r.refuse("%s does not support an empty delimiter", c.name)
	}
	if null && c.name != "split_part" {
		r.refuse("%s does not support NULL as the delimiter", c.name)
	}
}

// sortDistinct orders the values of an aggregate with DISTINCT. PostgreSQL sorts them to find the duplicates.
func (r *rewriter) sortDistinct(c functionCall) functionCall {
	unordered := c.inner.index("order") == len(c.inner) && c.clauses.index("over") == len(c.clauses)
	if !c.inner.at(0).is("distinct") || !unordered {
		return c
	}
	value := c.args[0][1:]
	if !slices.ContainsFunc(value, item.canVary) { // DuckDB does not sort by a constant.
		return c
	}
	r.spend(len(value.String()))
	c.inner = slices.Concat(c.inner, items{raw("ORDER BY " + value.String())})
	return c
}

// canVary reports whether an item can refer to a column.
func (it item) canVary() bool {
	isName := it.name != "" && !it.is("null", "true", "false")
	return isName || it.is("(", "[")
}

func (r *rewriter) jsonObject(c functionCall) string {
	if len(c.args)%2 != 0 {
		return r.refuse("json_build_object requires pairs of keys and values").text
	}
	var pairs []string
	for i := 0; i < len(c.args); i += 2 {
		pairs = append(pairs, c.arg(i)+"::text, __pg_json"+c.arg(i+1))
	}
	return "json_object(" + strings.Join(pairs, ", ") + ")"
}

// percentile makes percentile_cont interpolate in double precision. DuckDB keeps the scale of a DECIMAL input.
func (r *rewriter) percentile(c functionCall) string {
	order := c.clauses.at(2).inner
	hasOrder := c.clauses.at(0).is("within") && len(order) >= 3
	if !hasOrder {
		return ""
	}
	fraction := c.inner.String()
	if c.inner.param() > 0 { // DuckDB does not infer its type.
		fraction += "::DOUBLE"
	}
	end := max(order.index("asc", "desc", "nulls"), 2)
	input := r.interpolable(order[2:end])
	if r.strict() {
		input = "__pg_real_to_double(" + input + ")"
	}
	return "percentile_cont(" + fraction + ") WITHIN GROUP (ORDER BY " + input + " " + order[end:].String() + ")" + c.clauses[3:].String()
}

// interpolable converts the input of a percentile. The client still receives a numeric for a numeric, because the type
// comes from the statement with KeepNumeric.
func (r *rewriter) interpolable(input items) string {
	if r.session.KeepNumeric {
		return input.String()
	}
	return "__pg_interpolable(" + input.String() + ")"
}

// interpolate does the same for DuckDB's own percentiles. The PostgreSQL dialect has decimals where DuckDB has integers,
// such as the result of extract.
func (r *rewriter) interpolate(c functionCall) string {
	start, end := 0, c.inner.index(",", "order", "ignore", "respect")
	if c.inner.at(0).is("distinct", "all") {
		start = 1
	}
	if start >= end {
		return ""
	}
	input := raw(r.interpolable(c.inner[start:end]))
	c.inner = slices.Concat(c.inner[:start], items{input}, c.inner[end:])
	return c.as(c.name)
}

// timeSeries gives types to the strings among the arguments of generate_series, if it generates timestamps.
func (r *rewriter) timeSeries(c functionCall) string {
	if len(c.args) != 3 {
		return ""
	}
	start, stop, step := c.args[0].String(), c.args[1].String(), c.args[2].String()
	text, _ := r.textValue(c.args[2])
	_, err := strconv.ParseFloat(text, 64)
	textStep := text != "" && err != nil
	if textStep {
		step = c.arg(2) + "::INTERVAL"
	} else if !c.args[2].mentions("interval") {
		return ""
	}
	_, textStart := c.args[0].literal()
	_, textStop := c.args[1].literal()
	switch {
	case textStart && textStop:
		start, stop = start+"::TIMESTAMPTZ", stop+"::TIMESTAMPTZ"
	case textStart:
		start = r.expand("__pg_series_bound(#1, #2)", start, stop).text
	case textStop:
		stop = r.expand("__pg_series_bound(#1, #2)", stop, start).text
	case !textStep:
		return ""
	}
	return "generate_series(" + start + ", " + stop + ", " + step + ")"
}

var (
	// duckDBField matches a field in a template for DuckDB's format, such as {} or {:.2f}.
	duckDBField = regexp.MustCompile(`\{\d*(:[^{}]*)?\}`)
	// postgresDirective matches a directive in a template for PostgreSQL's format, such as %s or %1$-5I.
	postgresDirective = regexp.MustCompile(`%[-\d$*]*[sIL]`)
	// formatPart matches a directive in a template for PostgreSQL's format, or the text between two.
	formatPart = regexp.MustCompile(`(?s)%.?|[^%]+`)
)

// format translates format('%s (%I)', a, b). DuckDB has a function of that name, whose templates look like '{} ({})'.
func (r *rewriter) format(c functionCall) string {
	if len(c.args) == 0 {
		return ""
	}
	template, known := r.textValue(c.args[0])
	fillsFields := len(c.args) > 1 && duckDBField.MatchString(template)
	hasPercent, hasDirective := strings.Contains(template, "%"), postgresDirective.MatchString(template)
	isPlainText := known && !strings.ContainsAny(template, "%{}") // Also if it is a parameter and the statement is only described.
	fitsOnlyPostgreSQL := len(c.args) > 1 && !fillsFields
	isPostgreSQL := r.session.PostgreSQL
	if !isPostgreSQL && hasPercent {
		isPostgreSQL = fitsOnlyPostgreSQL || r.onlyCatalog()
	}
	switch {
	case !isPostgreSQL, isPlainText:
		return ""
	case fillsFields && !hasDirective: // PostgreSQL would ignore the arguments, so the author means DuckDB's function.
		if r.strict() {
			r.notify("format replaces {} with its arguments, unlike in PostgreSQL")
		}
		return ""
	case !known:
		return r.refuseFormat("the template of format must be a string constant or a parameter")
	}
	var parts []string
	next := 1
	for _, part := range formatPart.FindAllString(template, -1) {
		switch {
		case part == "%%":
			parts = append(parts, "'%'")
		case part[0] != '%':
			parts = append(parts, syntax.QuoteText(part))
		case next == len(c.args), part != "%s" && part != "%I":
			return r.refuseFormat(formatUsage)
		case part == "%I":
			parts = append(parts, r.expand(functions["quote_ident"], c.arg(next)).text)
			next++
		case r.session.PostgreSQL || r.onlyCatalog(): // translate converts the arguments of concat, if that is needed.
			parts = append(parts, c.arg(next))
			next++
		default:
			parts = append(parts, "__pg_output_text"+c.arg(next))
			next++
		}
	}
	if next < len(c.args) {
		return r.refuseFormat(formatUsage)
	}
	r.spend(len(template))
	return "concat(" + strings.Join(parts, ", ") + ")"
}

const formatUsage = "format supports only %s, %I and %%, and requires one argument for each %s and %I"

// refuseFormat rejects a call of format. A catalog query fails only if it evaluates the call, which withoutEmpty often removes.
func (r *rewriter) refuseFormat(message string) string {
	if r.sources.introspects() {
		return "error(" + syntax.QuoteText(message) + ")"
	}
	return r.refuse("%s", message).text
}
