package columnar

import (
	"math"
	"strings"

	"github.com/grafana/regexp"
	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
)

// This file evaluates functions. Beside it, aggregate.go and binary.go do the same for
// aggregations and operators.
//
// It asks an Evaluator for the rows of its operands and never reads a sample itself.

// mathFunctions are those of one value.
var mathFunctions = map[string]func(float64) float64{
	"abs": math.Abs, "ceil": math.Ceil, "floor": math.Floor, "exp": math.Exp,
	"sqrt": math.Sqrt, "ln": math.Log, "log2": math.Log2, "log10": math.Log10,
}

// valueCalls are functions of one value for which Prometheus' own function is called for
// each.
var valueCalls = map[string]bool{
	"clamp": true, "clamp_max": true, "clamp_min": true, "round": true, "sgn": true, "timestamp": true,
	"acos": true, "acosh": true, "asin": true, "asinh": true, "atan": true, "atanh": true, "cos": true, "cosh": true,
	"sin": true, "sinh": true, "tan": true, "tanh": true, "deg": true, "rad": true,
	"days_in_month": true, "day_of_month": true, "day_of_week": true, "day_of_year": true,
	"hour": true, "minute": true, "month": true, "year": true,
}

// otherCalls have functions of their own.
var otherCalls = map[string]func(*Evaluator, *parser.Call, Sink) error{
	"absent":             absent,
	"absent_over_time":   absent,
	"label_join":         labelJoin,
	"label_replace":      labelReplace,
	"sort":               sortSeries,
	"sort_desc":          sortSeries,
	"sort_by_label":      sortSeries,
	"sort_by_label_desc": sortSeries,
	"vector":             vector,
	"histogram_quantile": histogramQuantile,
	"histogram_fraction": histogramFraction,
	"histogram_count":    histogramTotal(func(count, _ float64) float64 { return count }),
	"histogram_sum":      histogramTotal(func(_, sum float64) float64 { return sum }),
	"histogram_avg":      histogramTotal(func(count, sum float64) float64 { return sum / count }),
}

// hasCall reports whether Call evaluates a function that has no range vector.
func hasCall(n *parser.Call) bool {
	name := n.Func.Name
	return otherCalls[name] != nil || mathFunctions[name] != nil || valueCalls[name]
}

// evalCall evaluates a call whose value is a vector.
func evalCall(e *Evaluator, n *parser.Call, out Sink) error {
	name := n.Func.Name
	if f := otherCalls[name]; f != nil {
		return f(e, n, out)
	}
	if at, ok := rangeArgument(n); ok {
		return evalRangeCall(e, n, at, out)
	}
	if len(n.Args) == 0 {
		return dateOfStep(e, n, out)
	}
	if s, ok := n.Args[0].(*parser.VectorSelector); ok && name == "timestamp" {
		return timestamp(e, s, out)
	}
	if f := mathFunctions[name]; f != nil {
		return each(e, n.Args, func(_ int, values []float64, _ [][]float64) error { return apply(values, f) }, out)
	}
	return each(e, n.Args, calledOnValues(n, e.Grid), out)
}

// dateOfStep evaluates hour() and the other date functions without an argument, which use the time of each step.
func dateOfStep(e *Evaluator, n *parser.Call, out Sink) error {
	f := prom.FunctionCalls[n.Func.Name]
	helper := &prom.EvalNodeHelper{Out: make(prom.Vector, 0, 1)}
	values := make([]float64, e.Grid.Steps)
	for i := range values {
		helper.Ts = e.Grid.At(i)
		result, _ := f(nil, nil, nil, helper)
		values[i] = result[0].F
	}
	return out(Row{Values: values})
}

// valueFunction changes the values of a row, which begin at step first, in place. scalars are the other arguments.
type valueFunction func(first int, values []float64, scalars [][]float64) error

// each applies a function to each row of its first argument.
func each(e *Evaluator, args parser.Expressions, f valueFunction, out Sink) error {
	scalars := make([][]float64, 0, len(args))
	warnings, err := e.Aside(func() error {
		for _, arg := range args[1:] {
			values, err := e.Scalar(arg)
			if err != nil {
				return err
			}
			scalars = append(scalars, values)
		}
		return nil
	})
	if err != nil {
		return err
	}
	unique := distinct{}
	err = e.Run(args[0], func(r Row) error {
		if err := f(r.First, r.Values, scalars); err != nil {
			return err
		}
		r.Metric, r.DropName = e.Unnamed(r.Metric), true
		if err := unique.Add(r.Metric); err != nil || isEmptyRow(r.Values) {
			return err
		}
		return out(r)
	})
	e.Warnings.Merge(warnings)
	return err
}

// calledOnValues calls Prometheus' own function for each value.
func calledOnValues(n *parser.Call, g Grid) valueFunction {
	f := prom.FunctionCalls[n.Func.Name]
	helper := &prom.EvalNodeHelper{Out: make(prom.Vector, 0, 1)}
	arguments := make([]prom.Vector, len(n.Args))
	for i := range arguments {
		arguments[i] = make(prom.Vector, 1)
	}
	return func(first int, values []float64, scalars [][]float64) error {
		for i, v := range values {
			if isAbsent(v) {
				continue
			}
			for k, s := range scalars {
				arguments[k+1][0].F = s[first+i]
			}
			helper.Ts = g.At(first + i)
			arguments[0][0] = prom.Sample{F: v, T: helper.Ts}
			result, _ := f(arguments, nil, n.Args, helper) // Those of one value warn of nothing.
			values[i] = absentValue
			if len(result) > 0 {
				if values[i] = result[0].F; isAbsent(values[i]) {
					return errLikeStale
				}
			}
			helper.Out = result[:0]
		}
		return nil
	}
}

// evalUnary evaluates a sign.
func evalUnary(e *Evaluator, n *parser.UnaryExpr, out Sink) error {
	if n.Op != parser.SUB {
		return e.Run(n.Expr, out)
	}
	unique := distinct{}
	return e.Run(n.Expr, func(r Row) error {
		if err := apply(r.Values, negate); err != nil {
			return err
		}
		r.Metric, r.DropName = e.Unnamed(r.Metric), true
		if err := unique.Add(r.Metric); err != nil {
			return err
		}
		return out(r)
	})
}

// timestamp evaluates the function for a selector: the times of its samples.
func timestamp(e *Evaluator, n *parser.VectorSelector, out Sink) error {
	unique := distinct{}
	return readCurrent(e, n, true, func(r Row) error {
		r.Metric, r.DropName = e.Unnamed(r.Metric), true
		if err := unique.Add(r.Metric); err != nil {
			return err
		}
		return out(r)
	})
}

// vector evaluates the function of that name, which makes a series of a scalar.
func vector(e *Evaluator, n *parser.Call, out Sink) error {
	values, err := e.Scalar(n.Args[0])
	if err != nil {
		return err
	}
	return out(Row{Values: values})
}

// absent evaluates absent and absent_over_time: 1 where their argument has no value.
func absent(e *Evaluator, n *parser.Call, out Sink) error {
	values := make([]float64, e.Grid.Steps)
	for i := range values {
		values[i] = 1
	}
	present := func(r Row) error {
		for i, v := range r.Values {
			if !isAbsent(v) {
				values[r.First+i] = absentValue
			}
		}
		return nil
	}
	late := n.Func.Name == "absent_over_time" // What label_replace calls __type__, say, is dropped at the end.
	var err error
	if late {
		err = evalRangeCall(e, n, 0, present)
	} else {
		err = e.Run(n.Args[0], present)
	}
	if err != nil || isEmptyRow(values) {
		return err
	}
	// The function takes the labels from the selector.
	vector, _ := prom.FunctionCalls["absent"]([]prom.Vector{{}}, nil, n.Args, &prom.EvalNodeHelper{})
	return out(Row{Metric: vector[0].Metric, DropName: late, Values: values})
}

func text(e parser.Expr) string { return e.(*parser.StringLiteral).Val }

// labelReplace evaluates the function of that name.
func labelReplace(e *Evaluator, n *parser.Call, out Sink) error {
	target, replacement, source := text(n.Args[1]), text(n.Args[2]), text(n.Args[3])
	pattern, err := replacePattern(n)
	if err != nil {
		return err
	}
	return relabel(e, n, target, out, func(metric labels.Labels) (string, bool) {
		value := metric.Get(source)
		found := pattern.FindStringSubmatchIndex(value)
		return string(pattern.ExpandString(nil, replacement, value, found)), found != nil
	})
}

func replacePattern(n *parser.Call) (*regexp.Regexp, error) {
	pattern, err := regexp.Compile("^(?s:" + text(n.Args[4]) + ")$")
	if err != nil {
		return nil, fallback("label_replace has an invalid regular expression")
	}
	return pattern, nil
}

// labelJoin evaluates the function of that name.
func labelJoin(e *Evaluator, n *parser.Call, out Sink) error {
	target, separator := text(n.Args[1]), text(n.Args[2])
	values := make([]string, len(n.Args)-3)
	return relabel(e, n, target, out, func(metric labels.Labels) (string, bool) {
		for i := range values {
			values[i] = metric.Get(text(n.Args[i+3]))
		}
		return strings.Join(values, separator), true
	})
}

// relabel sets a label of all series for which value has one.
func relabel(e *Evaluator, n *parser.Call, target string, out Sink, value func(labels.Labels) (string, bool)) error {
	builder := labels.NewBuilder(labels.EmptyLabels())
	unique := distinct{}
	return e.Run(n.Args[0], func(r Row) error {
		if v, ok := value(r.Metric); ok {
			builder.Reset(r.Metric)
			builder.Set(target, v)
			r.Metric = builder.Labels()
			r.DropName = r.DropName && target != labels.MetricName
		}
		if err := unique.Add(r.Metric); err != nil {
			return err
		}
		return out(r)
	})
}
