package pgcatalog

import (
	"regexp"
	"strings"

	"herringbone/sql/syntax"
)

// This file translates the formats of to_timestamp, to_char and to_date.

var (
	timeFields     = strings.NewReplacer("YYYY", "%Y", "MM", "%m", "DD", "%d", "HH24", "%H", "MI", "%M", "SS", "%S", "US", "%f", "MS", "%g", `"T"`, "T", "%", "?")
	strptimeFormat = regexp.MustCompile(`^%Y(%[mdHMSfg]|[-/:. T])*$`)

	// exactFormat leaves out the spellings that PostgreSQL reads differently: it copies a field in mixed case as text, and an
	// unquoted T can start TH or TM.
	exactFormat = regexp.MustCompile(`^(YYYY|yyyy)(MM|mm|DD|dd|HH24|hh24|MI|mi|SS|ss|MS|ms|US|us|"T"|[-/:. ])*$`)
	// longerField finds the day of the year and the seconds of the day, which look like repetitions of DD and SS.
	longerField = regexp.MustCompile(`DDD|ddd|SSSS|ssss`)
)

// timeFormat translates the format of to_timestamp.
func (r *rewriter) timeFormat(format items) string {
	text, _ := format.literal()
	if text = timeFields.Replace(strings.ToUpper(text)); !strptimeFormat.MatchString(text) {
		r.refuse("the format of to_timestamp must be a constant that starts with YYYY and uses only MM, DD, HH24, MI, SS, MS and US; use strptime instead")
	}
	return syntax.QuoteText(text)
}

// exactTimeFormat translates the format of to_char or to_date. alternative is DuckDB's function for other formats.
func (r *rewriter) exactTimeFormat(c functionCall, alternative string) string {
	if len(c.args) != 2 {
		return r.refuse("%s requires a value and a format", c.name).text
	}
	text, ok := c.args[1].textConstant()
	if !ok {
		return r.refuse("the format of %s must be a string constant", c.name).text
	}
	if !exactFormat.MatchString(text) || longerField.MatchString(text) {
		return r.refuse(`%s does not support the format %.100q: it must start with YYYY and use only MM, DD, HH24, MI, SS, MS, US, "T", `+
			"spaces and the separators - / : and .; for other formats, call DuckDB's %s in SQL", c.name, text, alternative).text
	}
	return syntax.QuoteText(timeFields.Replace(strings.ToUpper(text)))
}

// toChar translates to_char. DuckDB would print an infinite time as a word, and 44 BC as -43.
func (r *rewriter) toChar(c functionCall) string {
	format := r.exactTimeFormat(c, "strftime")
	if r.err != nil {
		return ""
	}
	const template = "CASE WHEN year(#1) < 1 THEN error('to_char does not support dates BC') WHEN isfinite(#1) THEN strftime(#1, #2) END"
	return r.expand(template, c.arg(0), format).text
}

func (r *rewriter) toDate(c functionCall) string {
	format := r.exactTimeFormat(c, "strptime")
	if r.err != nil {
		return ""
	}
	return r.expand("strptime(#1, #2)::DATE", c.arg(0), format).text
}
