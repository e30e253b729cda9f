package syntax

import (
	"fmt"
	"slices"
	"strings"
)

// maxPromQLCalls is the maximum number of calls of the following functions in a statement.
const maxPromQLCalls = 16

// The table functions whose first argument is PromQL.
const (
	PromQLPoints  = "promql"
	PromQLBuckets = "promql_buckets"
	PromQLSeries  = "series" // It has a selector instead of an expression, and no step.
)

// IsPromQL reports whether a table function, named in lower case, is one of these.
func IsPromQL(function string) bool {
	return function == PromQLPoints || function == PromQLBuckets || function == PromQLSeries
}

// PromQL is a call of such a function. The statement's Text reads it from a table that the caller must create.
type PromQL struct {
	Function string
	Expr     string
	Table    string
	Position int

	start, end, step *boundValue
	stepArgument     Node
}

// Range returns the call's times and step in microseconds. They are known after SetBounds, unless an argument is invalid.
// The step is measured from the epoch in UTC, so a month has 31 days. It is 0 for series().
func (p *PromQL) Range() (start, end, step int64, ok bool) {
	if p.start.known == nil || p.end.known == nil || p.step != nil && p.step.known == nil {
		return 0, 0, 0, false
	}
	if p.step != nil {
		step = *p.step.known
	}
	return *p.start.known, *p.end.known, step, true
}

// StepQuery returns a query like BoundsQuery, which must have been called. Its first column is the step of a call as text.
// It omits the cast of the parameters in implicitCasts, which would turn the text '1d' into a calendar day.
func (s *Statement) StepQuery(p *PromQL, implicitCasts []string) []byte {
	step := p.stepArgument
	castsParameter := step.Str("class") == "CAST" && step.Node("child").Str("class") == "PARAMETER"
	if castsParameter && slices.Contains(implicitCasts, step.Node("child").Str("identifier")) {
		step = step.Node("child")
	}
	return s.selectTree([]Node{tryCastNode(step, "VARCHAR")}, Node{"type": "EMPTY"})
}

// promql checks the call f in the table reference n, and replaces it with a subquery.
func (c *checker) promql(n, f Node) error {
	name := Fold(f.Str("function_name"))
	parameters, types := "'expression', start, end, step", []string{"VARCHAR", "TIMESTAMPTZ", "TIMESTAMPTZ", "INTERVAL"}
	if name == PromQLSeries {
		parameters, types = "'selector', start, end", types[:3]
	}
	usage := func(position int) error {
		return ErrorAt(position, "expected %s(%s) with arguments that do not refer to columns", name, parameters)
	}
	args := f.Nodes("children")
	first := c.words.At(f.Position())
	if first < 0 {
		first = c.words.At(n.Position())
	}
	last := c.words.closing(first + 1)
	if len(args) != len(types) || !isString(args[0], c.params) && args[0].Str("class") != "PARAMETER" || c.words.Name(first) != name || last < 0 || n["with_ordinality"] == "WITH_ORDINALITY" {
		return usage(n.Position())
	}
	for _, a := range args {
		if _, ok := closed(a); !ok || a.Str("alias") != "" {
			return usage(a.Position())
		}
	}
	at := c.words.Tokens[first].Start
	if slices.ContainsFunc(c.st.PromQL, func(p *PromQL) bool { return p.Position == at }) { // DuckDB copies parts of some trees.
		return nil
	}
	if len(c.st.PromQL) == maxPromQLCalls {
		return ErrorAt(at, "a statement can have at most %d calls of promql, promql_buckets and series", maxPromQLCalls)
	}
	call := &PromQL{
		Function: name, Expr: stringOf(args[0], c.params), Table: fmt.Sprintf("__promql_%d", len(c.st.PromQL)), Position: at,
		start: &boundValue{expr: args[1]}, end: &boundValue{expr: args[2]},
	}
	c.st.PromQL, c.st.values = append(c.st.PromQL, call), append(c.st.values, call.start, call.end)
	if name != PromQLSeries {
		call.step, call.stepArgument = &boundValue{expr: afterEpoch(args[3])}, args[3]
		c.st.values = append(c.st.values, call.step)
	}

	texts := c.words.arguments(first+1, last)
	if len(texts) != len(args) {
		return usage(at)
	}
	// The arguments stay in the statement, so that their parameters can be bound and have types.
	for i, text := range texts {
		texts[i] = "(" + text + ")::" + types[i]
	}
	insert := fmt.Sprintf("(FROM memory.main.%s WHERE true OR row(%s) IS NULL) ", call.Table, strings.Join(texts, ", "))
	if n.Str("alias") == "" {
		insert += "AS " + name + " "
	}
	c.edits = append(c.edits, edit{at: at, remove: c.words.Tokens[last].End - at, insert: insert})
	return nil
}

// arguments returns the texts between the commas in the parentheses at the tokens first and last.
func (w words) arguments(first, last int) (texts []string) {
	from, depth := w.Tokens[first].End, 0
	for i := first + 1; i <= last; i++ {
		switch {
		case i == last || depth == 0 && w.Is(i, ','):
			texts, from = append(texts, w.Text[from:w.Tokens[i].Start]), w.Tokens[i].End
		case w.Is(i, '(') || w.Is(i, '[') || w.Is(i, '{'):
			depth++
		case w.Is(i, ')') || w.Is(i, ']') || w.Is(i, '}'):
			depth--
		}
	}
	return texts
}

// afterEpoch makes a time of an interval, so that BoundsQuery can evaluate it.
func afterEpoch(interval Node) Node {
	epoch := tryCastNode(textNode("1970-01-01"), "TIMESTAMP")
	return callNode("timezone", textNode("UTC"), callNode("add", epoch, tryCastNode(interval, "INTERVAL")))
}

// closing returns the token that closes the parenthesis at token i, or -1.
func (w words) closing(i int) int {
	if !w.Is(i, '(') {
		return -1
	}
	for depth := 0; i < len(w.Tokens); i++ {
		if w.Is(i, '(') {
			depth++
		} else if w.Is(i, ')') {
			if depth--; depth == 0 {
				return i
			}
		}
	}
	return -1
}
