package promql

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"

	"herringbone/internal/human"
	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/reason"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// This file explains an empty result. It descends from the root into each empty operand that the result needs, and reports the
// parts at which the descent ends. Every reason states what a probe has found.

// ExplainEmpty is a reason.Func.
func (a *API) ExplainEmpty(ctx context.Context, t series.Tenant, filter restrict.Filter, expr string, start, end time.Time, step time.Duration, senderLabels []string) (reasons []reason.Reason, err error) {
	ctx, cancel := context.WithTimeout(ctx, a.opts.Timeout)
	defer cancel()
	admitter := limits.Admitter{Limits: a.opts.Limits, Memory: a.opts.Memory, Tracker: a.opts.Tracker}
	_, admitted, err := admitter.Admit(ctx, limits.Request{Tenants: series.NewTenantSet(t), Filter: filter, Kind: queries.PromQL, Text: expr, MaxWait: a.opts.Timeout})
	if err != nil {
		return nil, err
	}
	defer admitted.End(nil)
	if step == 0 {
		end = start
	}
	err = admitted.Run(func(ctx context.Context) error {
		if err := reserveParsed(ctx, a.parser.parsedBytes(expr)); err != nil {
			return err
		}
		root, err := a.parser.ParseExpr(expr)
		if err != nil {
			return series.Errorf(series.ErrInvalid, "%w", err)
		}
		admitted.Work(func() {
			p := a.newProber(ctx, steps{start, end, step})
			reasons = p.addUnknownValues(p.explainAny(part{expr: withoutParentheses(root)}), senderLabels)
		})
		return nil
	})
	return reasons, err
}

// explainAny explains each of the parts that is empty, or may be.
func (p *prober) explainAny(parts ...part) (reasons []reason.Reason) {
	for _, at := range parts {
		if !at.hasSeries() || at.isDataLabels() {
			continue
		}
		switch c := p.count(at); {
		case c.err != nil:
			reasons = append(reasons, p.undetermined(at, c.err))
		case c.series == 0:
			reasons = append(reasons, p.explain(at)...)
		}
	}
	return reasons
}

// explain returns at least one reason for a part that is empty.
func (p *prober) explain(at part) []reason.Reason {
	inputs, err := p.explainInputs(at)
	if len(inputs) > 0 {
		return inputs
	}
	var own reason.Reason
	if err == nil {
		own, err = p.explainItself(at)
	}
	if err == nil && p.approximate && !followsFromLookups(own.Kind) {
		err = errApproximate
	}
	if err != nil {
		own = p.undetermined(at, err)
	}
	return []reason.Reason{own}
}

var errApproximate = errors.New("downsampled data gives only an approximate result")

// followsFromLookups reports whether a reason is true even if the queries that led to it were approximate.
func followsFromLookups(k reason.Kind) bool {
	return k == reason.UnknownMetric || k == reason.Matcher || k == reason.NoSeries
}

// explainInputs explains the empty operands that could have given the part a result.
func (p *prober) explainInputs(at part) ([]reason.Reason, error) {
	operands := at.operands()
	switch e := at.expr.(type) {
	case *parser.Call:
		if isAbsent(e) {
			return nil, nil
		}
	case *parser.SubqueryExpr:
		if c := p.countAt(operands[0], "vector(1)"); c.err != nil || c.series == 0 {
			return nil, c.err // Without steps, any operand looks empty.
		}
	case *parser.BinaryExpr:
		operands = p.requiredSides(e, operands)
	}
	reasons := p.explainAny(operands...)
	if len(reasons) == 0 && isFilter(at.expr) {
		return p.explainAny(belowScalars(operands)...), nil // scalar() turns an empty vector into NaN.
	}
	return reasons, nil
}

func isAbsent(c *parser.Call) bool {
	return c.Func.Name == "absent" || c.Func.Name == "absent_over_time"
}

// isFilter reports whether expr is a comparison that drops series.
func isFilter(expr parser.Expr) bool {
	e, ok := expr.(*parser.BinaryExpr)
	return ok && e.Op.IsComparisonOperator() && !e.ReturnBool
}

// requiredSides leaves out a side that may rightly be empty. If both may, the result still needs one of them, as with "or".
func (p *prober) requiredSides(e *parser.BinaryExpr, sides []part) []part {
	fillsLeft, fillsRight := fills(e)
	switch {
	case fillsLeft && fillsRight:
		if p.count(sides[0]).series > 0 || p.count(sides[1]).series > 0 {
			return nil
		}
	case fillsRight || e.Op == parser.LUNLESS:
		return sides[:1]
	case fillsLeft:
		return sides[1:]
	}
	return sides
}

func fills(e *parser.BinaryExpr) (left, right bool) {
	if e.VectorMatching == nil {
		return false, false
	}
	return e.VectorMatching.FillValues.LHS != nil, e.VectorMatching.FillValues.RHS != nil
}

// belowScalars returns the vectors from which the scalars among the parts are computed.
func belowScalars(parts []part) (vectors []part) {
	for _, at := range parts {
		if !at.hasSeries() {
			operands := at.operands()
			vectors = append(vectors, belowScalars(operands)...)
			vectors = append(vectors, slices.DeleteFunc(operands, func(o part) bool { return !o.hasSeries() })...)
		}
	}
	return vectors
}

// needsTwoSamples are the functions that return nothing for a window with one sample.
var needsTwoSamples = []string{"rate", "irate", "increase", "delta", "idelta", "deriv", "predict_linear", "double_exponential_smoothing"}

// explainItself explains an empty part whose operands are not to blame.
func (p *prober) explainItself(at part) (reason.Reason, error) {
	switch e := at.expr.(type) {
	case *parser.VectorSelector:
		return p.explainSelector(at, e)
	case *parser.MatrixSelector:
		return p.explainSelector(at, e.VectorSelector.(*parser.VectorSelector))
	case *parser.SubqueryExpr:
		return p.reason(reason.NoSteps, at, "No step of the subquery %s falls into its range. Use a longer range or a shorter step.", short(e)), nil
	case *parser.BinaryExpr:
		return p.explainBinary(at, e)
	case *parser.Call:
		if isAbsent(e) {
			return p.reason(reason.Present, at, "%s returns nothing, because its argument has series at every step.", short(e)), nil
		}
		if slices.Contains(needsTwoSamples, e.Func.Name) {
			window := at.operands()[0].expr
			c := p.countAt(at, "count_over_time("+window.String()+") > 1")
			if c.series == 0 {
				return p.reason(reason.OneSample, at, "%s() needs two samples, but no window of %s has more than one. Use a longer range.", e.Func.Name, short(window)), c.err
			}
		}
	}
	return p.other(at), nil
}

func (p *prober) explainBinary(at part, e *parser.BinaryExpr) (reason.Reason, error) {
	if e.Op == parser.LUNLESS {
		return p.reason(reason.Excluded, at, `%s has series, but "unless" removes all of them.`, short(e.LHS)), nil
	}
	fillsLeft, fillsRight := fills(e)
	if isJoin := e.LHS.Type() == e.RHS.Type(); isJoin && !fillsLeft && !fillsRight {
		matching := &parser.VectorMatching{Card: parser.CardManyToMany, On: e.VectorMatching.On, MatchingLabels: e.VectorMatching.MatchingLabels}
		matched := p.countAt(at, combine(e, parser.LAND, matching))
		if matched.err != nil {
			return reason.Reason{}, matched.err
		}
		if matched.series == 0 {
			return p.explainJoin(at, e)
		}
	}
	if isFilter(e) {
		return p.explainComparison(at, e)
	}
	return p.other(at), nil
}

// combine returns the sides of e with another operator.
func combine(e *parser.BinaryExpr, op parser.ItemType, matching *parser.VectorMatching) string {
	return (&parser.BinaryExpr{Op: op, LHS: &parser.ParenExpr{Expr: e.LHS}, RHS: &parser.ParenExpr{Expr: e.RHS}, VectorMatching: matching}).String()
}

func (p *prober) explainComparison(at part, e *parser.BinaryExpr) (reason.Reason, error) {
	r := p.reason(reason.Comparison, at, "%s has input, but is never true.", short(e))
	vector, wantsHigher := e.LHS, e.Op == parser.GTR || e.Op == parser.GTE
	if vector.Type() == parser.ValueTypeScalar {
		vector, wantsHigher = e.RHS, !wantsHigher
	}
	what, extreme, of := "lowest value", "min", vector.String()
	switch {
	case e.Op == parser.NEQ:
		return r, nil
	case e.Op == parser.EQLC || e.LHS.Type() == e.RHS.Type():
		what, of = "smallest difference between the sides", "abs("+combine(e, parser.SUB, e.VectorMatching)+")"
	case wantsHigher:
		what, extreme = "highest value", "max"
	}
	closest, found := math.NaN(), false
	_, err := p.query(at.onSteps(extreme+"_over_time", extreme+"("+of+")"), func(_ labels.Labels, points []prom.FPoint) {
		for _, point := range points {
			isCloser := extreme == "max" && point.F > closest || extreme == "min" && point.F < closest
			if isCloser || math.IsNaN(closest) {
				closest, found = point.F, true
			}
		}
	})
	if !found {
		return p.other(at), err // Histograms have no order.
	}
	r.Closest = strconv.FormatFloat(closest, 'g', -1, 64)
	r.Text += fmt.Sprintf(" The %s is %s.", what, r.Closest)
	return r, err
}

// explainJoin explains two sides that have series, of which none match at any step.
func (p *prober) explainJoin(at part, e *parser.BinaryExpr) (reason.Reason, error) {
	left, err := p.matchedLabels(at, e.VectorMatching, e.LHS, e.RHS)
	if len(left) == 0 || err != nil {
		return p.reason(reason.Apart, at, "Both sides of %s have series, but never at the same step.", short(e)), err
	}
	right, err := p.matchedLabels(at, e.VectorMatching, e.RHS, e.LHS)
	if len(right) == 0 || err != nil {
		return p.other(at), err
	}
	l, r := left[0], right[0]
	differing := differingNames(l, r)
	for _, a := range left {
		for _, b := range right {
			if names := differingNames(a, b); len(names) < len(differing) {
				l, r, differing = a, b, names
			}
		}
	}
	if len(differing) == 0 {
		return p.reason(reason.Apart, at, "The sides of %s never match. Both have %s, but not at the same step.", short(e), short(l)), nil
	}
	return p.reason(reason.Labels, at, "Both sides of %s have series, but their labels do not match. For example, %s on the left and %s on the right differ in: %s.",
		short(e), short(l), short(r), strings.Join(differing, ", ")), nil
}

// maxCompared is how many label sets of each side are searched for an example.
const maxCompared = 300

// matchedLabels returns some of the label sets by which side is matched, at the steps at which the other side has series.
func (p *prober) matchedLabels(at part, m *parser.VectorMatching, side, other parser.Expr) (sets []labels.Labels, err error) {
	grouped := &parser.AggregateExpr{Op: parser.GROUP, Expr: side, Grouping: m.MatchingLabels, Without: !m.On}
	_, err = p.query(at.onSteps("last_over_time", fmt.Sprintf("%s and on () count(%s)", grouped, other)), func(ls labels.Labels, _ []prom.FPoint) {
		sets = append(sets, ls)
	})
	slices.SortFunc(sets, labels.Compare)
	return slices.Clone(sets[:min(len(sets), maxCompared)]), err
}

func differingNames(a, b labels.Labels) (names []string) {
	a.Range(func(l labels.Label) {
		if b.Get(l.Name) != l.Value {
			names = append(names, l.Name)
		}
	})
	b.Range(func(l labels.Label) {
		if !a.Has(l.Name) {
			names = append(names, l.Name)
		}
	})
	slices.Sort(names)
	return names
}

func (p *prober) reason(kind reason.Kind, at part, format string, args ...any) reason.Reason {
	return reason.Reason{Kind: kind, Expr: at.expr.String(), Text: fmt.Sprintf(format, args...), Start: model.Time(p.start.UnixMilli()), End: model.Time(p.end.UnixMilli())}
}

func (p *prober) other(at part) reason.Reason {
	return p.reason(reason.Other, at, "%s has input, but returns nothing.", short(at.expr))
}

func (p *prober) undetermined(at part, err error) reason.Reason {
	return p.reason(reason.Undetermined, at, "%s", reason.UndeterminedText(short(at.expr), err.Error()))
}

// short abbreviates an expression or a label set for a sentence.
func short(s fmt.Stringer) string {
	const limit = 300
	text := s.String()
	if len(text) > limit {
		return human.Truncate(text, limit) + "…"
	}
	return text
}
