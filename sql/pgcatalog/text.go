package pgcatalog

import (
	"regexp"
	resyntax "regexp/syntax"
	"slices"
	"strings"
)

// textValue returns the value of a string constant or a parameter, ignoring brackets and casts to text. The value of a
// parameter is empty if it is NULL or the statement is only described.
func (r *rewriter) textValue(l items) (_ string, ok bool) {
	switch n, number := len(l), l.param(); {
	case n == 1 && l[0].is("("), n == 2 && l[0].is("cast"):
		return r.textValue(l[n-1].inner)
	case n > 3 && l[n-1].is("text", "varchar") && l[n-2].is(":"):
		return r.textValue(l[:n-3])
	case n > 2 && l[n-1].is("text", "varchar") && l[n-2].is("as"):
		return r.textValue(l[:n-2])
	case number > len(r.session.Params):
		return "", true
	case number > 0:
		text, ok := r.session.Params[number-1].(string)
		return text, ok || r.session.Params[number-1] == nil
	}
	return l.stringConstant()
}

// textConstant returns the value of a string constant that may have a cast to text, as postgres_fdw writes it.
func (l items) textConstant() (_ string, ok bool) {
	if n := len(l); n > 3 && l[n-1].is("text", "varchar") && l[n-2].is(":") {
		l = l[:n-3]
	}
	return l.stringConstant()
}

// stringConstant returns the value of a list that is one string. In E'…', only the escaped backslash that drivers write is
// decoded. With another escape, the text is returned but ok is false.
func (l items) stringConstant() (_ string, ok bool) {
	switch token := l.at(0).text; {
	case len(l) == 2 && l[0].is("e") && !l[1].spaced:
		text, ok := l[1:].literal()
		return strings.ReplaceAll(text, `\\`, `\`), ok && !strings.Contains(strings.ReplaceAll(text, `\\`, ""), `\`)
	case len(l) == 1 && l[0].isString() && token[0] == '$':
		tag := token[:strings.IndexByte(token[1:], '$')+2]
		return strings.CutSuffix(token[len(tag):], tag)
	}
	return l.literal()
}

var replacementEscape = regexp.MustCompile(`(?s)\\.?`)

// regexpCall translates regexp_replace and regexp_split_to_*, whose results depend on where a match ends.
func (r *rewriter) regexpCall(name string, args, original []items) (_ item, ok bool) {
	refuse := func(format string, args ...any) (item, bool) {
		r.refuseText(format, args...)
		return item{}, false
	}
	required := 2
	if name == "regexp_replace" {
		required = 3
	}
	if len(args) != len(original) || len(args) != required && len(args) != required+1 {
		return refuse("%s supports %d arguments and optional flags", name, required)
	}
	values := make([]string, 4)
	for i := 1; i < len(args); i++ {
		var ok bool
		if values[i], ok = r.textValue(original[i]); !ok {
			return refuse("argument %d of %s must be a string constant or a parameter", i+1, name)
		}
	}
	pattern, flags := values[1], values[required]
	parsed, err := resyntax.Parse(pattern, resyntax.Perl)
	if err != nil || !greedyIsLongest(parsed) || strings.Contains(strings.ReplaceAll(pattern, "(?:", ""), "(?") || strings.Trim(flags, "gi") != "" {
		return refuse("%s supports only the flags g and i, and patterns without alternatives, repeated groups, lazy quantifiers or word boundaries", name)
	}
	if pattern != "" && matchesEmpty(parsed) && (required == 2 || strings.Contains(flags, "g")) {
		return refuse("%s cannot repeat a pattern that matches the empty string: use + instead of *", name)
	}
	for _, e := range replacementEscape.FindAllString(values[2], -1) {
		if e != `\\` && (len(e) != 2 || e[1] < '1' || e[1] > '9' || pattern != "" && int(e[1]-'0') > parsed.MaxCap()) {
			return refuse(`%s is not supported in a replacement: use \1 to \9 for the pattern's groups, and \\ for a backslash`, e)
		}
	}
	args[1] = items{raw("'(?s)' || (" + args[1].String() + ")")} // A dot matches a newline.
	return call(name, args, ""), true
}

// call returns a call of a function, with wrapper applied to each argument.
func call(name string, args []items, wrapper string) item {
	list := make([]string, len(args))
	for i, a := range args {
		list[i] = wrapper + "(" + a.String() + ")"
	}
	return item{text: name + "(" + strings.Join(list, ", ") + ")", name: name, spaced: true}
}

// greedyIsLongest reports whether RE2's first match is sure to be the longest one, which PostgreSQL takes. That holds for
// a sequence of single characters with greedy quantifiers.
func greedyIsLongest(e *resyntax.Regexp) bool {
	switch e.Op {
	case resyntax.OpAlternate, resyntax.OpWordBoundary, resyntax.OpNoWordBoundary:
		return false
	case resyntax.OpStar, resyntax.OpPlus, resyntax.OpQuest, resyntax.OpRepeat:
		sub := e.Sub[0]
		return e.Flags&resyntax.NonGreedy == 0 && len(sub.Sub) == 0 && greedyIsLongest(sub) && (sub.Op != resyntax.OpLiteral || len(sub.Rune) == 1)
	}
	return !slices.ContainsFunc(e.Sub, func(sub *resyntax.Regexp) bool { return !greedyIsLongest(sub) })
}

// matchesEmpty requires a pattern without alternatives.
func matchesEmpty(e *resyntax.Regexp) bool {
	switch {
	case e.Op == resyntax.OpLiteral, e.Op == resyntax.OpCharClass, e.Op == resyntax.OpAnyChar, e.Op == resyntax.OpAnyCharNotNL:
		return false
	case e.Op == resyntax.OpStar, e.Op == resyntax.OpQuest, e.Op == resyntax.OpRepeat && e.Min == 0:
		return true
	}
	return !slices.ContainsFunc(e.Sub, func(sub *resyntax.Regexp) bool { return !matchesEmpty(sub) })
}
