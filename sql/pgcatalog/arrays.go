package pgcatalog

import (
	"errors"
	"slices"
	"strings"

	"herringbone/sql/syntax"
)

// This file translates array literals, such as '{a,"b c",NULL}', which DuckDB cannot read.
//
// A string is an array literal only where the statement says so: it is cast to an array type, or it is the operand of ANY or
// ALL. Any other string stays text, whatever it looks like.

// arrayLiteral is a constant array in a statement.
type arrayLiteral struct {
	elements    []string // As SQL: a quoted string or NULL.
	elementType items    // Empty if the literal has no cast.
}

// replaceArrays replaces the array literals in l.
func (r *rewriter) replaceArrays(l items) (out items) {
	for i := 0; i < len(l) && r.err == nil; i++ {
		if array, ok := r.quantifiedArray(l, i); ok {
			out = array.appendComparison(out, l[i])
			i++
			continue
		}
		if array, end := r.typedArrayAt(l, i); end > 0 {
			out = append(out, array.constructor()...)
			i = end - 1
			continue
		}
		it := l[i]
		it.inner = r.replaceArrays(it.inner)
		out = append(out, it)
	}
	return out
}

// quantifiedArray returns the literal if l[i] is the ANY or ALL in x = ANY('{…}'), with any comparison operator.
func (r *rewriter) quantifiedArray(l items, i int) (_ arrayLiteral, ok bool) {
	if !l[i].is("any", "some", "all") || !l.at(i-1).is("=", "<", ">") || !l.at(i+1).is("(") {
		return arrayLiteral{}, false
	}
	operand := l[i+1].inner
	if operand.isArrayText() {
		return r.readArray(operand, nil), true
	}
	array, end := r.typedArrayAt(operand, 0)
	return array, end > 0 && end == len(operand)
}

// typedArrayAt reads '{…}'::type[] or CAST('{…}' AS type[]) at l[i], and returns the position after it, or 0.
func (r *rewriter) typedArrayAt(l items, i int) (_ arrayLiteral, end int) {
	if l.at(i).is("cast") && l.at(i+1).is("(") {
		inner := l[i+1].inner
		as := inner.index("as")
		elementType, typeEnd := inner.arrayTypeAt(as + 1)
		if typeEnd == 0 || typeEnd != len(inner) || !inner[:as].isArrayText() {
			return arrayLiteral{}, 0
		}
		return r.readArray(inner[:as], elementType), i + 2
	}
	cast := i + 1
	if l.at(i).is("e") {
		cast++
	}
	if !l.at(cast).is(":") || !l.at(cast+1).is(":") || !l[i:cast].isArrayText() {
		return arrayLiteral{}, 0
	}
	elementType, end := l.arrayTypeAt(cast + 2)
	if end == 0 {
		return arrayLiteral{}, 0
	}
	return r.readArray(l[i:cast], elementType), end
}

// arrayTypeAt returns the element type of the array type that starts at l[start], and the position after that array type, or 0.
// As in PostgreSQL, its size and its number of dimensions mean nothing.
func (l items) arrayTypeAt(start int) (elementType items, end int) {
	if l.at(start).name == "" {
		return nil, 0
	}
	brackets := start + 1
	for l.at(brackets).is("(", "precision", "varying", "with", "without", "time", "zone") {
		brackets++
	}
	end = brackets
	for l.at(end).is("[", "array") {
		end++
	}
	if end == brackets {
		return nil, 0
	}
	return l[start:brackets], end
}

// isArrayText reports whether l is one string that starts like an array literal. DuckDB's own lists, '[a, b]', do not.
func (l items) isArrayText() bool {
	text, _ := l.stringConstant()
	text = strings.TrimLeft(text, arraySpace)
	bounds, _, hasBounds := strings.Cut(text, "=")
	hasBounds = hasBounds && strings.HasPrefix(bounds, "[") && strings.Trim(bounds, "[]:+-0123456789"+arraySpace) == ""
	return strings.HasPrefix(text, "{") || hasBounds
}

func (r *rewriter) readArray(constant, elementType items) arrayLiteral {
	text, decoded := constant.stringConstant()
	if !decoded {
		r.refuse(`an array literal in an E'…' string supports only the escape \\: use a standard string or ARRAY[…]`)
		return arrayLiteral{}
	}
	elements, err := parseArray(text)
	if err != nil {
		r.refuse("array literal %.100q: %v", text, err)
	}
	array := arrayLiteral{elements: elements, elementType: elementType}
	if array.needsElementCasts() {
		r.spend(len(elements) * len(elementType.String()))
	}
	return array
}

// needsElementCasts reports whether the elements keep their type in an IN list. Strings need no cast, and other types do not
// get such a list.
func (a arrayLiteral) needsElementCasts() bool {
	return strings.HasPrefix(a.elementType.at(0).name, "timestamp")
}

func (a arrayLiteral) hasStrings() bool {
	return len(a.elementType) == 0 || len(a.elementType) == 1 && a.elementType[0].is("text", "varchar")
}

// constructor returns ARRAY[…]::type[].
func (a arrayLiteral) constructor() items {
	text := " ARRAY[" + strings.Join(a.elements, ", ") + "]"
	if len(a.elementType) > 0 {
		text += "::" + a.elementType.String() + "[]"
	}
	l, _ := parse(text) // Its brackets match, and those of the type have been parsed before.
	return l
}

// appendComparison appends ANY(array) or ALL(array) to out, which ends with a comparison operator.
//
// For labels and times, = ANY becomes IN and <> ALL becomes NOT IN. They mean the same, also with NULLs, but only those forms
// prune. An IN list cannot be empty.
func (a arrayLiteral) appendComparison(out items, quantifier item) items {
	start := len(out) - 1
	if len(out.operatorAt(start-1)) == 2 {
		start--
	}
	operator, keyword := out.operatorAt(start), ""
	switch {
	case operator == "=" && !quantifier.is("all"):
		keyword = " IN "
	case isInequality(operator) && quantifier.is("all"):
		keyword = " NOT IN "
	}
	canPrune := a.hasStrings() || a.needsElementCasts()
	if keyword == "" || !canPrune || len(a.elements) == 0 {
		return append(out, quantifier, item{text: "(", inner: a.constructor()})
	}
	cast := ""
	if a.needsElementCasts() {
		cast = "::" + a.elementType.String()
	}
	list, _ := parse(keyword + "(" + strings.Join(a.elements, cast+", ") + cast + ")")
	return slices.Concat(out[:start], list)
}

// arraySpace is the white space that PostgreSQL ignores around the braces and elements of an array.
const arraySpace = " \t\n\r\v\f"

var errArrayEnd = errors.New("unexpected end of input")

// parseArray returns the elements of a one-dimensional array literal as SQL.
func parseArray(text string) (elements []string, err error) {
	rest, ok := strings.CutPrefix(strings.TrimLeft(text, arraySpace), "{")
	if !ok {
		return nil, errors.New("explicit bounds are not supported")
	}
	rest = strings.TrimLeft(rest, arraySpace)
	if strings.HasPrefix(rest, "{") {
		return nil, errors.New("multidimensional arrays are not supported")
	}
	for more := !strings.HasPrefix(rest, "}"); more; {
		var element string
		if element, rest, err = cutElement(rest); err != nil {
			return nil, err
		}
		elements = append(elements, element)
		rest, more = strings.CutPrefix(strings.TrimLeft(rest, arraySpace), ",")
	}
	if strings.TrimRight(rest, arraySpace) != "}" {
		return nil, errors.New("expected a comma, or a closing brace at the end")
	}
	return elements, nil
}

// cutElement reads the element that text starts with. A backslash escapes the next character, with or without quotes.
func cutElement(text string) (element, rest string, _ error) {
	text, quoted := strings.CutPrefix(strings.TrimLeft(text, arraySpace), `"`)
	var value []byte
	escapedUpTo := 0 // The length of value after its last escaped character, which is never trimmed.
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\' && i+1 < len(text):
			i++
			value = append(value, text[i])
			escapedUpTo = len(value)
		case quoted && c == '"':
			return syntax.QuoteText(string(value)), text[i+1:], nil
		case quoted:
			value = append(value, c)
		case c == '"' || c == '{':
			return "", "", errors.New("an element that contains a quote or a brace must be quoted")
		case c == ',' || c == '}':
			element, err := unquotedElement(string(value), escapedUpTo)
			return element, text[i:], err
		default:
			value = append(value, c)
		}
	}
	return "", "", errArrayEnd
}

func unquotedElement(value string, escapedUpTo int) (string, error) {
	value = value[:escapedUpTo] + strings.TrimRight(value[escapedUpTo:], arraySpace)
	switch {
	case value == "":
		return "", errors.New("an empty element must be quoted")
	case escapedUpTo == 0 && syntax.Fold(value) == "null":
		return "NULL", nil
	}
	return syntax.QuoteText(value), nil
}
