package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/storage/limits"
)

// Prometheus' engine does not check its context between the steps of one series, which can take hours with long ranges. The
// function that it calls at each step gets no context either, so it identifies its query by the address of its arguments.
var (
	interruptedCalls   sync.Map // From *parser.Expr to error.
	interruptedQueries atomic.Int64
)

// registerInterrupts makes every function of a range vector fail once its query has been interrupted.
var registerInterrupts = sync.OnceFunc(func() {
	for name, call := range prom.FunctionCalls {
		f := parser.Functions[name]
		if call == nil || f == nil || !slices.Contains(f.ArgTypes, parser.ValueTypeMatrix) {
			continue
		}
		prom.FunctionCalls[name] = func(v []prom.Vector, m prom.Matrix, args parser.Expressions, h *prom.EvalNodeHelper) (prom.Vector, annotations.Annotations) {
			if interruptedQueries.Load() > 0 && len(args) > 0 {
				if err, found := interruptedCalls.Load(&args[0]); found {
					panic(err) // This is how functions return errors to the engine.
				}
			}
			return call(v, m, args, h)
		}
	}
})

func interruption(ctx context.Context, stage string) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return prom.ErrQueryTimeout(stage)
	}
	return prom.ErrQueryCanceled(stage)
}

// execInterruptibly runs a query of Prometheus' engine, and stops it within one step after ctx ends.
func execInterruptibly(ctx context.Context, q prom.Query) *prom.Result {
	var calls []*parser.Expr
	if stmt, ok := q.Statement().(*parser.EvalStmt); ok {
		parser.Inspect(stmt.Expr, func(n parser.Node, _ []parser.Node) error {
			if call, ok := n.(*parser.Call); ok && len(call.Args) > 0 {
				calls = append(calls, &call.Args[0])
			}
			return nil
		})
	}
	ended := make(chan struct{})
	defer close(ended)
	defer context.AfterFunc(ctx, func() {
		interruptedQueries.Add(1)
		for _, call := range calls {
			interruptedCalls.Store(call, interruption(ctx, "expression evaluation"))
		}
		<-ended
		for _, call := range calls {
			interruptedCalls.Delete(call)
		}
		interruptedQueries.Add(-1)
	})()
	return q.Exec(ctx)
}

// compile calls parse, whose time counts towards the query's timeout. Compiling a regular expression cannot be interrupted,
// so the caller leaves it behind. e.compiling bounds how many do that at once, and the parser bounds the cost of each.
func (e *Engine) compile(ctx context.Context, text string, parse func() (*query, error)) (prom.Query, error) {
	var q *query
	var err error
	started := time.Now()
	if !strings.Contains(text, "~") {
		q, err = parse()
	} else {
		ctx, cancel := context.WithTimeout(ctx, e.timeout)
		defer cancel()
		done := make(chan struct{})
		select {
		case e.compiling <- struct{}{}:
			go func() {
				defer close(done)
				defer func() {
					<-e.compiling
					if p := recover(); p != nil {
						err = fmt.Errorf("internal error while parsing the query: %v", p)
					}
				}()
				limits.QueryOf(ctx).Work(func() { q, err = parse() })
			}()
		case <-ctx.Done():
		}
		select {
		case <-done:
		case <-ctx.Done():
			return nil, limits.WrapTimeout(ctx, interruption(ctx, "query parsing"))
		}
	}
	if err != nil {
		return nil, err
	}
	q.parseTime = time.Since(started)
	return q, nil
}
