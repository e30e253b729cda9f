package spec

import (
	"regexp"
	"regexp/syntax"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/strutil"
)

// expression is what a rule retains of its PromQL. The syntax tree is not retained, because its compiled regular
// expressions can be thousands of times as large as their text.
type expression struct {
	Text      string
	Selectors []selector
	readsMore bool // It may read series that its selectors do not match.
	usesTime  bool // It calls a function whose result can depend on the time of the query.
	HasOr     bool // It has the operator or.
	UsesRange bool // It refers to the start, end or step of the query.
	// Reach bounds how far before the time of the query it reads, without the lookback. It is not valid if Unbounded is set.
	Reach     time.Duration
	Unbounded bool
}

// selector is a series selector without its regular expressions.
type selector struct {
	Metric   string // Empty if it can match several metrics.
	matchers []*labels.Matcher
	names    string // A regular expression for the metric name, if there is one that is cheap to compile.
	Past     bool   // It reads more than the latest samples.
}

// NameFilter returns a test for the metrics that a selector without a fixed name may match.
func (s selector) NameFilter() func(string) bool {
	if m, err := labels.NewFastRegexMatcher(s.names); s.names != "" && err == nil {
		return m.MatchString
	}
	return func(string) bool { return true }
}

func isRange(n parser.Node) bool {
	switch n.(type) {
	case *parser.MatrixSelector, *parser.SubqueryExpr:
		return true
	}
	return false
}

func summarize(expr parser.Expr) expression {
	e := expression{Text: expr.String()}
	parser.Inspect(expr, func(n parser.Node, path []parser.Node) error {
		switch n := n.(type) {
		case *parser.VectorSelector:
			reach, known := reachOf(append(slices.Clip(path), n))
			e.Reach, e.Unbounded = max(e.Reach, reach), e.Unbounded || !known
			s := selector{Past: n.OriginalOffset != 0 || n.OriginalOffsetExpr != nil || n.Timestamp != nil || slices.ContainsFunc(path, isRange)}
			for _, m := range n.LabelMatchers {
				if m.Name == labels.MetricName && m.Type == labels.MatchEqual {
					s.Metric = m.Value
				} else if m.Name != labels.MetricName && !isRegexp(m) {
					s.matchers = append(s.matchers, m)
				} else if m.Name == labels.MetricName && m.Type == labels.MatchRegexp && len(m.Value)+classCost(m.Value) <= maxPatternBytes && !strings.Contains(m.Value, "{") {
					s.names = m.Value
				}
			}
			e.Selectors = append(e.Selectors, s)
			e.UsesRange = e.UsesRange || n.StartOrEnd != 0 || n.OriginalOffsetExpr != nil
		case *parser.MatrixSelector:
			e.UsesRange = e.UsesRange || n.RangeExpr != nil
		case *parser.SubqueryExpr:
			e.UsesRange = e.UsesRange || n.StartOrEnd != 0 || n.OriginalOffsetExpr != nil || n.RangeExpr != nil || n.StepExpr != nil
		case *parser.BinaryExpr:
			e.HasOr = e.HasOr || n.Op == parser.LOR
		case *parser.Call:
			e.usesTime = e.usesTime || dependsOnTime(n)
			e.readsMore = e.readsMore || n.Func.Name == "info"
			e.UsesRange = e.UsesRange || slices.Contains([]string{"start", "end", "range", "step"}, n.Func.Name)
		}
		return nil
	})
	return e
}

func dependsOnTime(call *parser.Call) bool {
	name := call.Func.Name
	readsClock := len(call.Args) == 0 && name != "pi" // Such as time() and hour().
	return readsClock || name == "timestamp" || slices.Contains(call.Func.ArgTypes, parser.ValueTypeMatrix)
}

// IsConstant reports whether the expression always has the same result, like vector(1).
func (e *expression) IsConstant() bool { return len(e.Selectors) == 0 && !e.usesTime }

// reachOf adds up the ranges and offsets on the path to a selector. Fixed times and computed durations make that unknown.
func reachOf(path []parser.Node) (reach time.Duration, known bool) {
	for _, n := range path {
		var window, offset time.Duration
		var fixedTime, computedDuration bool
		switch n := n.(type) {
		case *parser.VectorSelector:
			offset = n.OriginalOffset
			fixedTime = n.Timestamp != nil || n.StartOrEnd != 0
			computedDuration = n.OriginalOffsetExpr != nil
			if n.Anchored || n.Smoothed { // They read samples outside their window.
				return 0, false
			}
		case *parser.MatrixSelector:
			window = n.Range
			computedDuration = n.RangeExpr != nil
		case *parser.SubqueryExpr:
			window, offset = n.Range, n.OriginalOffset
			fixedTime = n.Timestamp != nil || n.StartOrEnd != 0
			computedDuration = n.OriginalOffsetExpr != nil || n.RangeExpr != nil
		}
		if fixedTime || computedDuration || offset < 0 { // A negative offset would see more in a repair than it could at first.
			return 0, false
		}
		reach += window + offset
	}
	return reach, true
}

func isRegexp(m *labels.Matcher) bool {
	return m.Type == labels.MatchRegexp || m.Type == labels.MatchNotRegexp
}

// Reads reports whether the expression may read a metric for which is returns true.
func (e *expression) Reads(is func(metric string) bool) bool {
	return e.readsMore || slices.ContainsFunc(e.Selectors, func(s selector) bool { return s.Metric == "" || is(s.Metric) })
}

// MayWrite reports whether the constant labels of a rule allow its series to satisfy the matchers of a selector.
func (d *RuleDefinition) MayWrite(s selector) bool {
	return !slices.ContainsFunc(s.matchers, func(m *labels.Matcher) bool {
		value := d.LabelSet.Get(m.Name)
		switch {
		case d.Alert == "":
		case m.Name == labels.AlertName:
			value = d.Alert
		case m.Name == "alertstate" || strings.Contains(value, "{{"):
			return false
		}
		return value != "" && !m.Matches(value)
	})
}

// eachRegexp calls f with the regular expression of each label matcher, its operator, and the position of its string literal.
func eachRegexp(text string, f func(pattern string, op parser.ItemType, from, to int)) {
	lexer := parser.Lex(text)
	var item parser.Item
	for previous := parser.ItemType(0); ; {
		switch lexer.NextItem(&item); {
		case item.Typ == parser.EOF || item.Typ == parser.ERROR:
			return
		case item.Typ == parser.COMMENT:
			continue
		case item.Typ == parser.STRING && (previous == parser.EQL_REGEX || previous == parser.NEQ_REGEX):
			if pattern, err := strutil.Unquote(item.Val); err == nil {
				f(pattern, previous, int(item.Pos), int(item.Pos)+len(item.Val))
			}
		}
		previous = item.Typ
	}
}

const (
	// classRanges is about the number of character ranges in a Unicode class such as \pL.
	classRanges = 700
	// foldCost is the length of text that takes about as long to compile as a wide range that ignores case.
	foldCost = 16 << 10
)

var (
	ignoresCase = regexp.MustCompile(`\(\?[a-zA-Z]*i`)
	wideRange   = regexp.MustCompile(`-(?:\\x\{|[^\x00-\x{7ff}])`)
)

// classCost estimates the cost of the character classes of a regular expression, which parsing alone already incurs.
func classCost(pattern string) int {
	n := classRanges * (strings.Count(pattern, `\p`) + strings.Count(pattern, `\P`))
	if ignoresCase.MatchString(pattern) { // The parser visits every character of a range.
		n += foldCost * len(wideRange.FindAllStringIndex(pattern, templateBudget/foldCost+1))
	}
	return n
}

// regexpGrowth estimates how much larger than their text the regular expressions of an expression are when they are
// compiled. It stops counting above limit.
func regexpGrowth(text string, limit int64) (n int64) {
	eachRegexp(text, func(pattern string, _ parser.ItemType, _, _ int) {
		n += int64(classCost(pattern))
		if n > limit || !strings.Contains(pattern, "{") {
			return
		}
		if re, err := syntax.Parse(pattern, syntax.Perl|syntax.DotNL); err == nil { // The PromQL parser reports an error.
			n += int64(max(programSize(re)-len(pattern), 0))
		}
	})
	return n
}

// StoredParser accepts everything that any node may have stored. A feature that is disabled here fails at evaluation.
var StoredParser = uncompiledParser{parser.NewParser(parser.Options{
	EnableExperimentalFunctions: true, EnableBinopFillModifiers: true,
})}

// uncompiledParser parses expressions that have been validated before, without compiling their regular expressions. The
// resulting matchers can be printed, but not used.
type uncompiledParser struct{ parser.Parser }

// ParseExpr implements parser.Parser.
func (p uncompiledParser) ParseExpr(text string) (parser.Expr, error) {
	var masked strings.Builder
	patterns, done := map[string]string{}, 0
	eachRegexp(text, func(pattern string, op parser.ItemType, from, to int) {
		placeholder := strconv.Itoa(len(patterns))
		if op == parser.NEQ_REGEX { // A selector needs a matcher that rejects the empty string.
			placeholder = "|" + placeholder
		}
		masked.WriteString(text[done:from] + `"` + placeholder + `"`)
		patterns[placeholder], done = pattern, to
	})
	expr, err := p.Parser.ParseExpr(masked.String() + text[done:])
	if err != nil {
		return nil, err
	}
	for _, matchers := range parser.ExtractSelectors(expr) {
		for _, m := range matchers {
			if isRegexp(m) {
				m.Value = patterns[m.Value]
			}
		}
	}
	return expr, nil
}

// recordingParser remembers the last expression that it parsed.
type recordingParser struct {
	parser.Parser
	expr parser.Expr
}

// ParseExpr implements parser.Parser.
func (p *recordingParser) ParseExpr(text string) (_ parser.Expr, err error) {
	p.expr, err = p.Parser.ParseExpr(text)
	return p.expr, err
}

// LenientParser accepts an expression that another version has stored, but that this one rejects. Its rule then fails at each
// evaluation, where its owner can see and correct it, and the rest of its group keeps running.
type LenientParser struct{ parser.Parser }

// rejectedExpr stands for an expression that LenientParser could not parse.
var rejectedExpr parser.Expr = &parser.NumberLiteral{}

// ParseExpr implements parser.Parser.
func (p LenientParser) ParseExpr(text string) (parser.Expr, error) {
	if expr, err := p.Parser.ParseExpr(text); err == nil {
		return expr, nil
	}
	return rejectedExpr, nil
}
