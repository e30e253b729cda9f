package syntax

import (
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// A column without an alias is named after its expression. Dashboards use these names as legends, and programs read columns by
// them, so their spelling is a fixed part of our dialect: it is that of DuckDB 1.5. This file converts the embedded DuckDB's
// names to it.
//
// It works on the printed name, because the parse tree does not say which result column comes from which expression once a
// statement has a star. What the rules do not recognise stays as it is. Two spellings can print alike, such as extract and
// date_part: a statement that uses both gets the name of the function call for both.

// naming is what the rules need to know about a statement.
type naming struct {
	generates bool            // A column may be named after an expression.
	literals  bool            // A name that is only a literal comes from a select list, and not from the values of a PIVOT.
	brackets  bool            // The text has a [.
	written   map[string]bool // Aliases, column names and PIVOT values, in lower case.
	called    map[string]bool // The words before an opening parenthesis, in lower case.

	pivotColumns int      // The number of expressions after ON or FOR in all PIVOTs.
	pivotValues  []string // Their values that are strings, and the aliases of values.
}

// newNaming reads the statement whose checked tree is root.
func (c *checker) newNaming(root Node) *naming {
	r := &naming{written: map[string]bool{}, called: map[string]bool{}}
	for i := range c.words.Tokens {
		r.brackets = r.brackets || c.words.Is(i, '[')
		if c.words.Is(i+1, '(') {
			r.called[c.words.Name(i)] = true
		}
	}
	pivots, literals := false, false
	every(root, func(n Node) bool {
		names := slices.Concat(n.Strs("column_names"), n.Strs("unpivot_names"), definedNames(n))
		for _, value := range n.Nodes("values") {
			names = append(names, value.Str("value"))
		}
		for _, name := range names {
			r.written[Fold(name)] = true
		}
		r.pivotColumns += len(n.Nodes("pivot_expressions"))
		for _, entry := range n.Nodes("entries") {
			r.pivotValues = append(r.pivotValues, entry.Str("alias"))
			for _, value := range entry.Nodes("values") {
				r.pivotValues = append(r.pivotValues, value.Str("value"))
			}
		}
		pivots = pivots || n.Str("type") == "PIVOT"
		literals = literals || selectsLiteral(n)
		r.generates = r.generates || slices.ContainsFunc(slices.Concat(n.Nodes("select_list"), n.Nodes("aggregates")), namedAfterExpression)
		return true
	})
	outermost := root.Node("node")
	for outermost.Node("left") != nil {
		outermost = outermost.Node("left")
	}
	r.literals = literals && !pivots || selectsLiteral(outermost)
	return r
}

func selectsLiteral(n Node) bool {
	return slices.ContainsFunc(n.Nodes("select_list"), func(item Node) bool { return item.Str("class") == "CONSTANT" && namedAfterExpression(item) })
}

func namedAfterExpression(item Node) bool {
	return item.Str("alias") == "" && item.Str("class") != "COLUMN_REF" && item.Str("class") != "STAR"
}

// ColumnName returns the name under which clients see the result column that DuckDB calls name. The caller must not pass the
// name of a table's column, which could look like an expression.
func (s *Statement) ColumnName(name string) string {
	r := s.naming
	if !r.generates {
		return name
	}
	rest := name
	for range r.pivotColumns {
		if r.written[Fold(rest)] {
			break
		}
		rest = r.cutPivotValue(rest)
	}
	values := name[:len(name)-len(rest)]
	isLiteral := !strings.Contains(rest, "(")
	if r.written[Fold(rest)] || isLiteral && (!r.literals || values != "") {
		return name
	}
	parts, ok := nestName(rest)
	if !ok {
		return name
	}
	return values + r.print(parts, nil)
}

var nonStringPivotValue = regexp.MustCompile(`^(?:-?\d[-+.\de]*|true|false|NULL)_`)

// cutPivotValue removes the longest PIVOT value, and the underscore after it, from the start of name. PIVOT names a column by
// joining its values and its aggregate with underscores, and only the aggregate is an expression.
func (r *naming) cutPivotValue(name string) string {
	length := len(nonStringPivotValue.FindString(name))
	for _, value := range r.pivotValues {
		if rest, ok := strings.CutPrefix(name, value); ok && strings.HasPrefix(rest, "_") {
			length = max(length, len(value)+1)
		}
	}
	return name[length:]
}

// namePart is a token of a name, or a pair of parentheses with its contents.
type namePart struct {
	text  string // "(" for parentheses.
	inner []namePart
}

func (p namePart) isGroup() bool { return p.text == "(" }

var nameToken = regexp.MustCompile(`(?s)'(?:[^']|'')*'|"(?:[^"]|"")*"|IS (?:NOT )?DISTINCT FROM\b|` +
	`\.?\d(?:[eE][-+]\d|[\w.])*|[\w[:^ascii:]]+|[-+*/<>=~!@%^&|:]+|.`)

// nestName splits a name into parts. It fails if the parentheses do not match, or are nested deeper than a statement can be.
func nestName(name string) (parts []namePart, ok bool) {
	var outer [][]namePart
	for _, token := range nameToken.FindAllString(name, -1) {
		switch {
		case token == "(" && len(outer) == maxDepth, token == ")" && len(outer) == 0:
			return nil, false
		case token == "(":
			outer, parts = append(outer, parts), nil
		case token == ")":
			last := len(outer) - 1
			outer, parts = outer[:last], append(outer[last], namePart{text: "(", inner: parts})
		default:
			parts = append(parts, namePart{text: token})
		}
	}
	return parts, len(outer) == 0
}

// print returns parts as DuckDB 1.5 printed them. callers are the functions around them, the innermost last.
func (r *naming) print(parts []namePart, callers []string) string {
	var b strings.Builder
	for i := 0; i < len(parts); i++ {
		switch p := parts[i]; {
		case p.isGroup():
			b.WriteString(r.parenthesized(p.inner))
		case i+1 < len(parts) && parts[i+1].isGroup() && p.text != " ":
			b.WriteString(r.call(p.text, parts[i+1].inner, callers))
			i++
		case (p.text == "true" || p.text == "false") && !isTruthTest(parts[:i]):
			b.WriteString("CAST('" + p.text[:1] + "' AS BOOLEAN)")
		default:
			b.WriteString(printNumber(p.text))
		}
	}
	return b.String()
}

// isTruthTest reports whether parts are the start of x IS TRUE, which prints as CAST(x AS BOOLEAN) IS NOT DISTINCT FROM true.
func isTruthTest(parts []namePart) bool {
	return len(parts) == 5 && parts[0].text == "CAST" && strings.HasSuffix(parts[3].text, "DISTINCT FROM")
}

func (r *naming) parenthesized(inner []namePart) string {
	if isPrefixOperator := len(inner) == 2 && inner[1].isGroup() && slices.Contains([]string{"-", "+", "~", "@"}, inner[0].text); isPrefixOperator {
		return r.print(inner, nil)
	}
	return "(" + r.print(withoutNot(inner), nil) + ")"
}

var negatedOperators = map[string]string{
	"=": "!=", "!=": "=", "<": ">=", ">=": "<", ">": "<=", "<=": ">", "IN": "NOT IN",
	"IS DISTINCT FROM": "IS NOT DISTINCT FROM", "IS NOT DISTINCT FROM": "IS DISTINCT FROM",
}

// withoutNot turns NOT (a = b) into a != b, and returns other parts unchanged.
func withoutNot(parts []namePart) []namePart {
	if len(parts) != 3 || parts[0].text != "NOT" || !parts[2].isGroup() {
		return parts
	}
	test := slices.Clone(withoutNot(parts[2].inner))
	at := slices.IndexFunc(test, func(p namePart) bool { return negatedOperators[p.text] != "" })
	hasSubquery := slices.ContainsFunc(test, func(p namePart) bool { return p.text == "SELECT" || p.text == "ANY" })
	if at < 0 || hasSubquery {
		return parts
	}
	test[at].text = negatedOperators[test[at].text]
	return test
}

// DuckDB 1.5 put main. before the functions that stand for special syntax, such as list_value for [1, 2].
var (
	alwaysSyntax = []string{`"trim"`, `"substring"`, `"position"`, `"row"`}
	maybeSyntax  = []string{"date_part", "timezone", "list_value", "struct_pack", `"map"`, "ltrim", "rtrim", "like_escape", "ilike_escape",
		"list_apply", "list_filter", "struct_extract"}
)

// extractUnits are the units of extract that are keywords.
var extractUnits = map[string]string{
	"'MILLENNIUM'": "'millennium'", "'CENTURY'": "'century'", "'DECADE'": "'decade'", "'YEAR'": "'year'", "'QUARTER'": "'quarter'",
	"'MONTH'": "'month'", "'WEEK'": "'week'", "'DAY'": "'day'", "'HOUR'": "'hour'", "'MINUTE'": "'minute'", "'SECOND'": "'second'",
	"'MILLISECONDS'": "'millisecond'", "'MICROSECONDS'": "'microsecond'",
}

func (r *naming) call(function string, args []namePart, callers []string) string {
	inside := append(slices.Clip(callers[max(0, len(callers)-2):]), function) // isImplicitCast looks at three.
	calledByName := r.called[strings.Trim(function, `"`)]
	switch list := splitAtCommas(args); {
	case function == "CAST" || function == "TRY_CAST":
		at := slices.IndexFunc(args, func(p namePart) bool { return p.text == "AS" })
		if at >= 0 && at+2 < len(args) && !r.isImplicitCast(args[at+2:], callers) {
			return function + "(" + r.print(args[:at+2], inside) + printType(args[at+2:]) + ")"
		}
	case function == "__pg_interpolable": // The PostgreSQL port wraps it around the input of percentile_cont.
		return r.print(args, callers)
	case function == `"if"` && len(list) == 3:
		return "CASE  WHEN (" + r.print(list[0], nil) + ") THEN (" + r.print(list[1], nil) + ") ELSE " + r.print(list[2], nil) + " END"
	case (function == "first_value" || function == "last_value") && !calledByName:
		function = strings.TrimSuffix(function, "_value")
	case function == "list_value" && len(args) == 0 && !r.brackets && !r.called["map"] && r.called["array"]:
		// It is a part of ARRAY(subquery), and had no prefix there.
	case slices.Contains(alwaysSyntax, function), slices.Contains(maybeSyntax, function) && !calledByName:
		if function == "date_part" && len(args) > 0 && extractUnits[args[0].text] != "" {
			args[0].text = extractUnits[args[0].text]
		}
		function = "main." + function
	}
	return function + "(" + r.print(args, inside) + ")"
}

// isImplicitCast reports whether the parser has added a cast, whose type 1.5 did not quote. INTERVAL 1 DAY is
// to_days(CAST(trunc(CAST(1 AS DOUBLE)) AS INTEGER)), INTERVAL 1 SECOND is to_seconds(CAST(1 AS DOUBLE)), and date(x) is a cast.
func (r *naming) isImplicitCast(to []namePart, callers []string) bool {
	if len(to) != 1 {
		return false
	}
	if n := len(callers); n >= 3 && callers[n-1] == "trunc" && callers[n-2] == "CAST" {
		callers = callers[:n-2]
	}
	inInterval := len(callers) > 0 && strings.HasPrefix(callers[len(callers)-1], "to_") && !r.called[callers[len(callers)-1]]
	return to[0].text == "DOUBLE" && inInterval || to[0].text == "DATE" && r.called["date"]
}

// splitAtCommas returns the elements of a list, without the space after each comma.
func splitAtCommas(parts []namePart) [][]namePart {
	list := [][]namePart{nil}
	for i, p := range parts {
		switch last := len(list) - 1; {
		case p.text == ",":
			list = append(list, nil)
		case p.text != " " || i == 0 || parts[i-1].text != ",":
			list[last] = append(list[last], p)
		}
	}
	return list
}

var numberLiteral = regexp.MustCompile(`^(?:\d+(?:_\d+)*\.?|\.\d)[\d_]*(?:[eE][-+]?\d+)?$`)

// printNumber prints a number by its value and not as it was written. It returns other tokens unchanged.
func printNumber(token string) string {
	if !numberLiteral.MatchString(token) {
		return token
	}
	number := strings.ReplaceAll(token, "_", "")
	if !strings.ContainsAny(number, "eE") {
		for len(number) > 1 && number[0] == '0' && number[1] != '.' {
			number = number[1:]
		}
		return strings.TrimSuffix(number, ".")
	}
	value, err := strconv.ParseFloat(number, 64)
	switch {
	case err != nil:
		return token
	case value >= 1e16 || value != 0 && value < 1e-4:
		return strconv.FormatFloat(value, 'e', -1, 64)
	case value == math.Trunc(value):
		return strconv.FormatFloat(value, 'f', 1, 64)
	}
	return strconv.FormatFloat(value, 'f', -1, 64)
}
