package promql

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/prometheus/promql/parser"
)

// This file evaluates an expression at steps that are not evenly spaced, such as calendar months.

// run is a range query over consecutive steps that each end a period of the same length.
type run struct {
	start, end time.Time
	period     time.Duration
}

// splitIntoRuns groups steps. periods has the length of the period that ends at each step, the first of which is at start.
func splitIntoRuns(start time.Time, periods []time.Duration) []run {
	runs := []run{{start, start, periods[0]}}
	for _, period := range periods[1:] {
		last := &runs[len(runs)-1]
		next := last.end.Add(period)
		if period == last.period {
			last.end = next
		} else {
			runs = append(runs, run{next, next, period})
		}
	}
	return runs
}

// bindRange replaces start(), end(), range() and step() with numbers. The engine would take the first three from one run instead
// of the whole range, and outside a duration, its step() is 0 in a run of one step. Syntax errors are left to the parser.
func bindRange(expr string, start, end time.Time, step time.Duration) string {
	return bindCalls(expr, map[parser.ItemType]int64{
		parser.START: start.UnixMilli(), parser.END: end.UnixMilli(),
		parser.RANGE: end.UnixMilli() - start.UnixMilli(), parser.STEP: step.Milliseconds(),
	})
}

// bindCalls replaces all calls of the functions in millis with their values.
func bindCalls(expr string, millis map[parser.ItemType]int64) string {
	// The lexer rejects the colon in x[step():1h] unless it has seen a number in brackets. One pass supplies that number, and
	// the next one gets past it.
	for {
		bound := replaceCalls(expr, millis)
		if bound == expr {
			return expr
		}
		expr = bound
	}
}

// replaceCalls replaces calls without arguments with their values in seconds, up to the lexer's first error.
func replaceCalls(expr string, millis map[parser.ItemType]int64) string {
	var bound strings.Builder
	var before, name, open, item parser.Item // The last four tokens.
	copied, lexer := 0, parser.Lex(expr)
	for lexer.NextItem(&item); item.Typ != parser.EOF && item.Typ != parser.ERROR; lexer.NextItem(&item) {
		if item.Typ == parser.COMMENT {
			continue
		}
		if value, ok := millis[name.Typ]; ok && open.Typ == parser.LEFT_PAREN && item.Typ == parser.RIGHT_PAREN {
			number := strconv.FormatFloat(float64(value)/1000, 'f', -1, 64)
			if value < 0 && before.Typ != parser.AT {
				number = "(" + number + ")" // ^ binds more tightly than the sign.
			}
			// The padding ends the number, and keeps the positions in error messages if the number is short.
			fmt.Fprintf(&bound, "%s%-*s ", expr[copied:name.Pos], int(item.Pos-name.Pos), number)
			copied = int(item.Pos) + 1
		}
		before, name, open = name, open, item
	}
	return bound.String() + expr[copied:]
}

// movingWindows returns the ranges of a statement's selectors and subqueries, except for those with an @ modifier.
func movingWindows(s parser.Statement) (windows []time.Duration) {
	parser.Inspect(s.(*parser.EvalStmt).Expr, func(n parser.Node, _ []parser.Node) error {
		switch n := n.(type) {
		case *parser.MatrixSelector:
			if n.VectorSelector.(*parser.VectorSelector).Timestamp == nil {
				windows = append(windows, n.Range)
			}
		case *parser.SubqueryExpr:
			if n.Timestamp == nil {
				windows = append(windows, n.Range)
			}
		}
		return nil
	})
	return windows
}

// longFixedWindow compares the movingWindows of an expression for two periods. It returns a window of at least a day that did
// not follow the period, or 0.
func longFixedWindow(a, b []time.Duration) time.Duration {
	for i := range min(len(a), len(b)) {
		if a[i] == b[i] && a[i] >= 24*time.Hour {
			return a[i]
		}
	}
	return 0
}
