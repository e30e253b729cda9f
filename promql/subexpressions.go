package promql

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/reason"
)

// Each subexpression repeats the text of those inside it, so the list ends at either of these limits.
const (
	maxSubexpressions     = 100
	maxSubexpressionBytes = 1 << 20
)

// maxSteps is the limit of /api/v1/query_range.
const maxSteps = 11_000

type subexpression struct {
	Expr   string `json:"expr"`
	Depth  int    `json:"depth"`
	Query  string `json:"query"`            // An instant query that returns one sample for each series of Expr.
	Series *int   `json:"series,omitempty"` // The largest number at any step, if it was counted.
	Error  string `json:"error,omitempty"`  // Why counting failed.
	part   part
}

// subexpressions lists the parts of an expression that have series, each before its operands.
type subexpressions struct {
	List        []subexpression `json:"subexpressions"`
	Truncated   bool            `json:"truncated"`
	Reasons     []reason.Reason `json:"reasons,omitzero"`
	Approximate bool            `json:"approximate,omitempty"` // Some counts come from downsampled data that does not fit the steps.
	bytes       int
}

// serveSubexpressions lists the parts of an expression. Given times, it also counts their series and explains an empty result.
func (a *API) serveSubexpressions(w http.ResponseWriter, r *http.Request) {
	expr, err := a.parser.ParseExpr(r.FormValue("query"))
	if err != nil {
		a.respondError(w, r, http.StatusBadRequest, badData, fmt.Errorf(`invalid parameter "query": %w`, err))
		return
	}
	root, all := part{expr: withoutParentheses(expr)}, subexpressions{List: []subexpression{}}
	all.add(root, 0)
	if onlyParses(r) {
		a.respond(w, r, all)
		return
	}
	times, err := parseSteps(r)
	timeout, isValid := a.timeoutOf(r, queries.PromQL)
	countAll, countsErr := strconv.ParseBool(cmp.Or(r.FormValue("counts"), "true"))
	switch {
	case !isValid:
		err = errors.New(`invalid parameter "timeout": expected a duration`)
	case countsErr != nil:
		err = errors.New(`invalid parameter "counts": expected true or false`)
	}
	if err != nil {
		a.respondError(w, r, http.StatusBadRequest, badData, err)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), timeout)
	defer cancel()
	p := a.newProber(ctx, times)
	all.Reasons = append([]reason.Reason{}, p.explainAny(root)...) // Before the counts, which may use up the probes.
	anyCounted := all.count(p, countAll)
	all.Approximate = p.approximate
	if refused := limits.QueryOf(ctx).Err(); refused != nil && !anyCounted {
		a.respondSourceError(w, r, refused)
		return
	}
	a.respond(w, r, all)
}

// onlyParses reports whether a request asks for subexpressions without times. It reads no data, so it needs no admission.
func onlyParses(r *http.Request) bool {
	hasValue := func(name string) bool { return r.FormValue(name) != "" }
	return strings.HasSuffix(r.URL.Path, "/subexpressions") && !slices.ContainsFunc([]string{"time", "start", "end", "step"}, hasValue)
}

// parseSteps reads the times of an instant query or a range query.
func parseSteps(r *http.Request) (s steps, err error) {
	path, err := explainPath(r)
	if err != nil {
		return s, err
	}
	if path == "/query" {
		s.start, err = timeParameter(r, "time", time.Now())
		s.end = s.start
		return s, err
	}
	start, startErr := parseTime(r.FormValue("start"))
	end, endErr := parseTime(r.FormValue("end"))
	step, isValid := parseDuration(r.FormValue("step"))
	switch {
	case startErr != nil || endErr != nil || end.Before(start):
		return s, errors.New("start and end must be timestamps, and end must not be before start")
	case !isValid || step < time.Millisecond:
		return s, errors.New(`invalid parameter "step": expected a duration of at least 1ms`)
	case end.Sub(start)/step > maxSteps:
		return s, fmt.Errorf("the range has more than %d steps; use a longer step", maxSteps)
	}
	return steps{start, end, step}, nil
}

func (s *subexpressions) add(at part, depth int) {
	if at.hasSeries() {
		if len(s.List) == maxSubexpressions || s.bytes > maxSubexpressionBytes {
			s.Truncated = true
			return
		}
		text := at.expr.String()
		s.List = append(s.List, subexpression{Expr: text, Depth: depth, Query: at.vector(), part: at})
		s.bytes += len(text)
		depth++
	}
	for _, operand := range at.operands() {
		s.add(operand, depth)
	}
}

// count adds the counts of all parts, or only those that p already has. It reports whether any succeeded.
func (s *subexpressions) count(p *prober, all bool) (anyCounted bool) {
	for i := range s.List {
		item := &s.List[i]
		_, known := p.counts[item.part.expr]
		if !all && !known || item.part.isExtendedRange() || item.part.isDataLabels() {
			continue
		}
		if c := p.count(item.part); c.err != nil {
			item.Error = c.err.Error()
		} else {
			item.Series, anyCounted = &c.series, true
		}
	}
	return anyCounted
}
