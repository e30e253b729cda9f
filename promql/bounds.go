package promql

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/strutil"
	apiv1 "github.com/prometheus/prometheus/web/api/v1"

	"herringbone/promql/engine"
	"herringbone/storage/budget"
	"herringbone/storage/series"
)

// Values of the metric's label limit.
const (
	limitLength = "length"
	limitNodes  = "nodes"
)

// minExpandedLength is the length that a text may always reach after the repetitions in its regular
// expressions are expanded. A higher length limit raises it, but a lower one does not reduce it.
const minExpandedLength = 512 << 10

// boundedParser refuses texts that cost too much before it parses them. Parsing cannot be
// cancelled. Its time grows with the square of the number of nodes, as does some of the
// engine's work before it first checks its timeout, and with what regular expressions
// repeat. A list of a thousand names costs little.
type boundedParser struct {
	parser.Parser
	// Bytes of an expression, or of all selectors of a request. 0: no limit.
	length  int
	nodes   int                    // Of an expression, or selectors of a request. 0: no limit.
	refused *prometheus.CounterVec // By limit.
}

func (p *boundedParser) ParseExpr(text string) (parser.Expr, error) {
	if err := p.check("the expression has %d nodes", "the expression is %d bytes long", text); err != nil {
		return nil, err
	}
	return p.Parser.ParseExpr(text)
}

func (p *boundedParser) ParseMetricSelector(text string) ([]*labels.Matcher, error) {
	if err := p.checkSelectors([]string{text}); err != nil {
		return nil, err
	}
	return p.Parser.ParseMetricSelector(text)
}

func (p *boundedParser) ParseMetricSelectors(texts []string) ([][]*labels.Matcher, error) {
	if err := p.checkSelectors(texts); err != nil {
		return nil, err
	}
	return p.Parser.ParseMetricSelectors(texts)
}

// checkSelectors checks all selectors of one request, each of which is selected.
func (p *boundedParser) checkSelectors(texts []string) error {
	return p.check("the request has %d selectors", "the combined selectors are %d bytes long", texts...)
}

// check measures the texts of one request. Errors begin with one of the two formats.
func (p *boundedParser) check(nodesFormat, bytesFormat string, texts ...string) error {
	tooLong := func(length, limit int, how string) error {
		p.refused.WithLabelValues(limitLength).Inc()
		return fmt.Errorf(bytesFormat+"%s, exceeding the limit of %d (query.max_length)", length, how, limit)
	}
	switch size := p.measure(texts); {
	case exceeds(size.length, p.length):
		return tooLong(size.length, p.length, "")
	case exceeds(size.nodes, p.nodes):
		p.refused.WithLabelValues(limitNodes).Inc()
		return fmt.Errorf(nodesFormat+", exceeding the limit of %d (query.max_nodes)", size.nodes, p.nodes)
	case exceeds(size.expanded, p.expandedLimit()):
		return tooLong(size.expanded, p.expandedLimit(), " after expanding repetitions in regular expressions")
	}
	return nil
}

func exceeds(n, limit int) bool { return limit > 0 && n > limit }

func (p *boundedParser) expandedLimit() int {
	if p.length == 0 {
		return 0
	}
	return max(p.length, minExpandedLength)
}

// The memory of a syntax tree, for each node and for each byte of its text outside of regular expressions.
const (
	nodeBytes = 512
	textBytes = 16
)

// textSize describes the texts of one request.
type textSize struct {
	length, nodes int
	expanded      int   // The length once the repetitions in regular expressions are expanded.
	parsed        int64 // The memory of the syntax trees, with their compiled patterns.
}

// measure stops early if the texts are too long.
func (p *boundedParser) measure(texts []string) (size textSize) {
	for _, text := range texts {
		size.length += len(text)
	}
	if exceeds(size.length, p.length) {
		return size
	}
	size.expanded, size.parsed = size.length, textBytes*int64(size.length)
	for _, text := range texts {
		size.nodes += countNodes(text, func(pattern string) {
			if !exceeds(size.expanded, p.expandedLimit()) {
				bytes, growth := budget.MeasurePattern(pattern)
				size.expanded += growth
				size.parsed += bytes - textBytes*int64(len(pattern))
			}
		})
	}
	size.parsed += nodeBytes * int64(size.nodes)
	return size
}

// parsedBytes returns the memory to reserve before texts are parsed. It is 0 if they will be rejected instead.
func (p *boundedParser) parsedBytes(texts ...string) int64 {
	size := p.measure(texts)
	if exceeds(size.nodes, p.nodes) || exceeds(size.expanded, p.expandedLimit()) {
		return 0
	}
	return size.parsed
}

// countNodes returns how many nodes the syntax tree of text will have: operators,
// functions, aggregations, selectors, ranges, literals and parentheses. It may be a
// few more, as for the sign of a number. It calls pattern for each string that may be a
// regular expression. The time it takes is linear.
func countNodes(text string, pattern func(string)) int {
	lexer := parser.Lex(text)
	var item parser.Item
	var before, until parser.ItemType // until: the end of what has no nodes of its own.
	operand := false                  // What follows that end is an operand, not the rest of an aggregation.
	for n := 0; ; before = item.Typ {
		lexer.NextItem(&item)
		if item.Typ == parser.STRING && before != parser.EQL && before != parser.NEQ {
			if unquoted, err := strutil.Unquote(item.Val); err == nil {
				pattern(unquoted)
			}
		}
		switch {
		case item.Typ == parser.EOF || item.Typ == parser.ERROR:
			return n
		case until != 0:
			if item.Typ == until {
				until = 0
				if operand {
					item.Typ = parser.COMMA
				}
			}
		case item.Typ == parser.LEFT_BRACE:
			until, operand = parser.RIGHT_BRACE, false
			if !isName(before) {
				n++ // A selector without a metric.
			}
		case item.Typ == parser.LEFT_BRACKET:
			until, operand = parser.RIGHT_BRACKET, false
			n++
		case item.Typ == parser.LEFT_PAREN && listsLabels(before):
			until, operand = parser.RIGHT_PAREN, before != parser.BY && before != parser.WITHOUT
		case isNode(item.Typ, before):
			n++
		}
	}
}

func isNode(kind, before parser.ItemType) bool {
	switch kind {
	case parser.NUMBER, parser.DURATION:
		return before != parser.OFFSET && before != parser.AT
	case parser.STRING:
		return true
	case parser.LEFT_PAREN: // Others belong to a function or an aggregation.
		return !isName(before) && !before.IsAggregator() && before != parser.RIGHT_PAREN &&
			(!before.IsKeyword() || before == parser.BOOL)
	}
	return isName(kind) || kind.IsAggregator() || kind.IsOperator() && kind != parser.AT
}

func isName(kind parser.ItemType) bool {
	switch kind {
	case parser.IDENTIFIER, parser.METRIC_IDENTIFIER, parser.START, parser.END, parser.STEP, parser.RANGE:
		return true
	}
	return false
}

func listsLabels(before parser.ItemType) bool {
	switch before {
	case parser.BY, parser.WITHOUT, parser.ON, parser.IGNORING, parser.GROUP_LEFT, parser.GROUP_RIGHT:
		return true
	}
	return false
}

// withResolution puts a query's max_source_resolution into its context. Before, it checks
// the parameters that web/api/v1 would misunderstand.
func (a *API) withResolution(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		limit, err := checkParameters(r, a.opts.MaxSourceResolution)
		if err != nil {
			a.respondError(w, r, http.StatusBadRequest, badData, err)
			return
		}
		ctx := series.WithLack(r.Context())
		o := engine.QueryOptions{Resolution: limit, NoCache: r.FormValue("nocache") == "1", Statistics: r.FormValue("stats") != ""}
		if r.FormValue("partial_response") == "true" {
			ctx, o.NoCache, o.NoSplit = series.WithPartial(ctx), true, true // Other nodes may be missing other samples.
		}
		next.ServeHTTP(w, r.WithContext(withOptions(ctx, o)))
	})
}

func checkParameters(r *http.Request, defaultResolution string) (limit engine.Limit, err error) {
	switch path := strings.TrimPrefix(r.URL.Path, "/api/v1"); path {
	case "/query", "/query_range", "/explain", "/subexpressions":
		if limit, err = engine.ParseLimit(cmp.Or(r.FormValue("max_source_resolution"), defaultResolution)); err != nil {
			return limit, err
		}
		err = checkTimes(r, "time", "start", "end")
	case "/series", "/labels", "/query_exemplars":
		err = checkTimes(r, "start", "end")
	default:
		if strings.HasPrefix(path, "/label/") {
			err = checkTimes(r, "start", "end")
		}
	}
	return limit, err
}

// checkTimes refuses a time that web/api/v1 would turn into another one. Beyond int64 it
// wraps around: NaN, or nanoseconds where seconds are expected, would become the
// beginning of time.
func checkTimes(r *http.Request, names ...string) error {
	for _, name := range names {
		if _, err := timeParameter(r, name, time.Time{}); err != nil {
			return err
		}
	}
	return nil
}

// timeParameter reads a time as web/api/v1 does, with its words for the errors.
func timeParameter(r *http.Request, name string, otherwise time.Time) (time.Time, error) {
	text := r.FormValue(name)
	if text == "" {
		return otherwise, nil
	}
	t, err := parseTime(text)
	if err != nil {
		return time.Time{}, fmt.Errorf("invalid parameter %q: invalid time value for '%s': %w", name, name, err)
	}
	return t, nil
}

var errTimeRange = errors.New("out of range: numeric timestamps must be in Unix seconds")

// parseTime is that of web/api/v1, but refuses numbers outside MinTime … MaxTime. These are
// far enough from the ends of int64 milliseconds for every range and offset.
func parseTime(text string) (time.Time, error) {
	if f, err := strconv.ParseFloat(text, 64); err == nil {
		if !(f >= float64(apiv1.MinTime.Unix()) && f <= float64(apiv1.MaxTime.Unix())) { // Nor NaN.
			return time.Time{}, fmt.Errorf("%.100q is %w", text, errTimeRange)
		}
		s, part := math.Modf(f)
		part = math.Round(part*1000) / 1000
		return time.Unix(int64(s), int64(part*float64(time.Second))).UTC(), nil
	}
	if t, err := time.Parse(time.RFC3339Nano, text); err == nil {
		return t, nil
	}
	switch text { // The years of these have more than four digits.
	case apiv1.MinTime.Format(time.RFC3339Nano):
		return apiv1.MinTime, nil
	case apiv1.MaxTime.Format(time.RFC3339Nano):
		return apiv1.MaxTime, nil
	}
	return time.Time{}, fmt.Errorf("cannot parse %q to a valid timestamp", text)
}

// parseLimit reads a number in least … most from a parameter.
func parseLimit(r *http.Request, name string, otherwise int) (int, error) {
	s := r.FormValue(name)
	if s == "" {
		return otherwise, nil
	}
	n, err := strconv.Atoi(s)
	if err != nil {
		return 0, errors.New(name + " must be a number")
	}
	return n, nil
}

// ParseSelector reads the matchers of a series selector such as
// {__name__=~"debug_.*", job="a"}. Errors wrap series.ErrInvalid.
func ParseSelector(text string) ([]*labels.Matcher, error) {
	matchers, err := parser.NewParser(parser.Options{}).ParseMetricSelector(text)
	if err != nil {
		return nil, series.Errorf(series.ErrInvalid, "selector %s: %w", text, err)
	}
	return matchers, nil
}
