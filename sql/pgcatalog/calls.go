package pgcatalog

import (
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
	return l[i].name != "" && l.at(i+1).is("(") && !before.is("as") && !isType && !followsBrackets && !l.definesWith(i)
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

// replaceCalls replaces the calls in l. One that is a whole column of the result is named after its function.
func (r *rewriter) replaceCalls(l items) (out items) {
	l = slices.Clone(l)
	for i := range l {
		l[i].inner = r.replaceCalls(l[i].inner)
	}
	columnEnds := l.selectItems()
	for i := 0; i < len(l) && r.err == nil; i++ {
		if !l.isCall(i) || l.at(i-1).is(".") {
			out = append(out, l[i])
			continue
		}
		end := l.callEnd(i)
		c := functionCall{name: l[i].name, inner: l[i+1].inner, args: l[i+1].inner.split(","), clauses: l[i+2 : end]}
		text := r.addedFunction(c)
		if text == "" && r.strict() {
			r.checkCall(c)
			text = r.correctedFunction(c)
		}
		if text == "" {
			out = append(out, l[i])
			continue
		}
		if columnEnds[i] == end {
			text += " AS " + syntax.QuoteName(c.name) + " "
		}
		out = append(out, raw(text))
		i = end - 1
	}
	return out
}

// addedFunction returns the replacement for a call that has PostgreSQL's meaning in both dialects, or "".
func (r *rewriter) addedFunction(c functionCall) string {
	switch c.name {
	case "date_bin":
		if len(c.args) != 3 {
			return r.refuse("date_bin requires a stride, a timestamp and an origin").text
		}
		return c.as("__pg_date_bin")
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
	case "percentile_cont":
		return percentile(c)
	case "generate_series":
		return r.timeSeries(c)
	}
	return ""
}

// correctedFunction returns the replacement for a call whose result differs in DuckDB, or "".
func (r *rewriter) correctedFunction(c functionCall) string {
	switch count := len(c.args); {
	case c.name == "corr": // It is NaN only if an input is constant, because NaN as an input is an error.
		return "nullif(" + c.as("corr") + ", 'NaN'::DOUBLE)"
	case c.name == "regr_slope": // NaN is the right result if an input is NaN.
		return r.expand("CASE WHEN #1 <> 0 THEN #2 END", c.as("regr_sxx"), c.as("regr_slope")).text
	case c.name == "median", c.name == "quantile_cont", c.name == "mad":
		return interpolate(c)
	case c.name == "sign", (c.name == "round" || c.name == "trunc") && count == 2:
		return "__pg_numeric(" + c.as(c.name) + ")"
	case (c.name == "to_json" || c.name == "row_to_json" || c.name == "array_to_json") && count == 1:
		return c.as("__pg_json")
	case c.name == "to_hex" && count == 1:
		return c.as("__pg_to_hex")
	case (c.name == "array_agg" || c.name == "string_agg") && c.inner.at(0).is("distinct"):
		return r.sortDistinct(c).as(c.name)
	case c.name == "array_cat" && count == 2:
		return r.expand("CASE WHEN #1 IS NOT NULL OR #2 IS NOT NULL THEN array_cat(#1, #2) END", c.arg(0), c.arg(1)).text
	case c.name == "string_to_array" && count == 2 && !r.onlyCatalog(): // Catalog queries call it in FROM.
		return r.expand("CASE WHEN #1 = '' THEN [] ELSE string_to_array(#1, #2) END", c.arg(0), c.arg(1)).text
	}
	return ""
}

// checkCall rejects the calls whose results differ and are not corrected.
func (r *rewriter) checkCall(c functionCall) {
	switch c.name {
	case "sha256":
		r.refuse("sha256 is not supported in the PostgreSQL dialect, where it would return bytea: use md5 or sha1")
	case "pg_size_pretty":
		r.refuse("pg_size_pretty is not supported: use format_bytes")
	case "date_trunc":
		unit, _ := r.textValue(c.inner[:c.inner.index(",")])
		if unit = syntax.Fold(unit); strings.HasPrefix(unit, "cent") || strings.HasPrefix(unit, "millenn") {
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
	if number := c.args[1].param(); number > 0 && number <= len(r.session.Params) {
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
	if _, constant := value.literal(); constant { // DuckDB does not sort by one.
		return c
	}
	r.spend(len(value.String()))
	c.inner = slices.Concat(c.inner, items{raw("ORDER BY " + value.String())})
	return c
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
func percentile(c functionCall) string {
	order := c.clauses.at(2).inner
	if !c.clauses.at(0).is("within") || len(order) < 3 {
		return ""
	}
	fraction := c.inner.String()
	if c.inner.param() > 0 { // DuckDB does not infer its type.
		fraction += "::DOUBLE"
	}
	end := max(order.index("asc", "desc", "nulls"), 2)
	return "percentile_cont(" + fraction + ") WITHIN GROUP (ORDER BY __pg_interpolable(" + order[2:end].String() + ") " +
		order[end:].String() + ")" + c.clauses[3:].String()
}

// interpolate does the same for DuckDB's own percentiles. The PostgreSQL dialect has decimals where DuckDB has integers,
// such as the result of extract.
func interpolate(c functionCall) string {
	start, end := 0, c.inner.index(",", "order", "ignore", "respect")
	if c.inner.at(0).is("distinct", "all") {
		start = 1
	}
	if start >= end {
		return ""
	}
	input := raw("__pg_interpolable(" + c.inner[start:end].String() + ")")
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
	// formatPart matches a directive in a template for PostgreSQL's format, or the text between two.
	formatPart = regexp.MustCompile(`(?s)%.?|[^%]+`)
)

// format translates format('%s (%I)', a, b). DuckDB has a function of that name, whose templates look like '{} ({})'.
func (r *rewriter) format(c functionCall) string {
	if len(c.args) == 0 {
		return ""
	}
	template, known := r.textValue(c.args[0])
	hasDirective := strings.Contains(template, "%")
	fitsOnlyPostgreSQL := len(c.args) > 1 && !duckDBField.MatchString(template)
	isPostgreSQL := r.session.PostgreSQL || hasDirective && (fitsOnlyPostgreSQL || r.onlyCatalog())
	switch {
	case !isPostgreSQL:
		return ""
	case !known:
		return r.refuseFormat("the template of format must be a string constant or a parameter")
	case template == "": // Also if it is a parameter and the statement is only described.
		return c.as("format")
	}
	var parts []string
	next := 1
	for _, part := range formatPart.FindAllString(template, -1) {
		switch {
		case part == "%%":
			parts = append(parts, "'%'")
		case part[0] != '%':
			parts = append(parts, syntax.QuoteText(part))
		case next == len(c.args) || part != "%s" && part != "%I":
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
