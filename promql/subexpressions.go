package promql

import (
	"fmt"
	"net/http"

	"github.com/prometheus/prometheus/promql/parser"
)

// Each subexpression repeats the text of those inside it, so the list ends at either of these limits.
const (
	maxSubexpressions     = 100
	maxSubexpressionBytes = 1 << 20
)

type subexpression struct {
	Expr  string `json:"expr"`
	Depth int    `json:"depth"`
	Query string `json:"query"` // An instant query that returns one sample for each series of Expr.
}

// subexpressions lists the parts of an expression that have series, each before its operands.
type subexpressions struct {
	List      []subexpression `json:"subexpressions"`
	Truncated bool            `json:"truncated"`
	bytes     int
}

// serveSubexpressions only parses. An explanation cannot say why a join is empty, because the engine narrows or skips one side
// by the other, so a client runs each of these as a query of its own.
func (a *API) serveSubexpressions(w http.ResponseWriter, r *http.Request) {
	expr, err := a.opts.Parser().ParseExpr(r.FormValue("query"))
	if err != nil {
		a.respondError(w, r, http.StatusBadRequest, badData, fmt.Errorf(`invalid parameter "query": %w`, err))
		return
	}
	all := subexpressions{List: []subexpression{}}
	all.add(expr, 0)
	a.respond(w, r, all)
}

func (s *subexpressions) add(expr parser.Expr, depth int) {
	_, isParentheses := expr.(*parser.ParenExpr)
	isRange := expr.Type() == parser.ValueTypeMatrix
	if hasSeries := isRange || expr.Type() == parser.ValueTypeVector; hasSeries && !isParentheses {
		if len(s.List) == maxSubexpressions || s.bytes > maxSubexpressionBytes {
			s.Truncated = true
			return
		}
		text := expr.String()
		query := text
		if isRange {
			query = "last_over_time(" + text + ")"
		}
		s.List = append(s.List, subexpression{Expr: text, Depth: depth, Query: query})
		s.bytes += len(text)
		depth++
	}
	if _, isSelector := expr.(*parser.MatrixSelector); isSelector {
		return // Its child is the same selector without the range.
	}
	for child := range parser.ChildrenIter(expr) {
		if operand, ok := child.(parser.Expr); ok {
			s.add(operand, depth)
		}
	}
}
