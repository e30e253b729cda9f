package promql

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/promql/parser"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/reason"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// TestReasonsAreTrue checks the reasons for generated queries against the samples, with an evaluator of its own. It also
// requires that the series of another team change nothing for a restricted caller.
func TestReasonsAreTrue(t *testing.T) {
	seeds, kinds := seed.Rand(t), map[reason.Kind]int{}
	own, err := ParseFilter([]string{`{team="own"}`})
	if err != nil {
		t.Fatal(err)
	}
	for range tier.Size(8, 40, 200) {
		rng := rand.New(rand.NewPCG(seeds.Uint64(), 0))
		w := sparseSeries(rng, "own", "aa", "bb")
		columnar := func(o *Options) { o.Columnar = rng.IntN(4) > 0 }
		alone := testAPI(t, storeOf(t, w...), columnar)
		shared := testAPI(t, storeOf(t, slices.Concat(w, sparseSeries(rng, "other", "aa", "bb", "ab", "ac"))...), columnar)
		for range 25 {
			text, start, step := randomQuery(rng, 3), 3_000_000+rng.Int64N(60)*30_000, pick(rng, int64(0), 0, 60_000, 420_000)
			times := []int64{start}
			for i := rng.IntN(8); i > 0 && step > 0; i-- {
				times = append(times, times[len(times)-1]+step)
			}
			explain := func(a *API, f restrict.Filter) []reason.Reason {
				got, err := a.ExplainEmpty(t.Context(), series.DefaultTenant, f, text, time.UnixMilli(start), time.UnixMilli(slices.Max(times)), time.Duration(step)*time.Millisecond, []string{"job", "pod"})
				if err != nil {
					t.Fatalf("%s: %v", text, err)
				}
				return got
			}
			got := explain(alone, restrict.Filter{})
			if diff := cmp.Diff(got, explain(shared, own), cmp.Transformer("text", (*labels.Matcher).String)); diff != "" {
				t.Errorf("%s at %v: another team's series changed the reasons:\n%s", text, times, diff)
			}
			root, err := alone.parser.ParseExpr(text)
			if err != nil {
				t.Fatal(err)
			}
			if isEmpty := !w.hasSeries(root, times); isEmpty != (len(got) > 0) {
				t.Errorf("%s at %v: empty is %v, but got %+v", text, times, isEmpty, got)
			}
			for _, r := range got {
				kinds[r.Kind]++
				if !w.holdsBelow(r, root, times) {
					t.Errorf("%s at %v: untrue: %+v", text, times, r)
				}
			}
		}
	}
	if t.Log(kinds); len(kinds) < 6 {
		t.Errorf("the queries cover too few kinds: %v", kinds)
	}
}

func pick[T any](rng *rand.Rand, of ...T) T { return of[rng.IntN(len(of))] }

// world is all series of a team.
type world []sampled

func sparseSeries(rng *rand.Rand, team string, metrics ...string) (w world) {
	for _, metric := range metrics {
		for _, pair := range [][2]string{{"x", "1"}, {"y", "2"}, {"y", "3"}, {team, "4"}} {
			s := sampled{labels: labels.FromStrings("__name__", metric, "job", pair[0], "pod", pair[1], "team", team)}
			interval, end := pick(rng, int64(30_000), 60_000, 390_000, 900_000), 1_000_000+rng.Int64N(8_000_000)
			for at := rng.Int64N(120) * 30_000; at < end && rng.IntN(50) > 0; at += interval {
				s.samples = append(s.samples, series.Sample{T: at, V: float64(rng.IntN(10))})
				if rng.IntN(10) == 0 {
					s.samples = append(s.samples, series.Sample{T: at + 15_000, V: staleMarker})
				}
			}
			if len(s.samples) > 0 {
				w = append(w, s)
			}
		}
	}
	return w
}

func randomQuery(rng *rand.Rand, depth int) string {
	selector := pick(rng, "aa", "aa", "aa", "bb", "bb", "bb", "ab") + pick(rng, "", "", "", `{job="x"}`, `{job="y"}`, `{job="other"}`, `{job="x",pod="2"}`, `{pod=~"1|3"}`)
	modifiers := pick(rng, "", "", "", " offset 20m", " offset -7m", " @ 2400", " @ 3630 offset 3m")
	function, window := pick(rng, "max_over_time", "idelta"), pick(rng, "30s", "2m", "20m")
	if depth == 0 {
		return pick(rng, selector+modifiers, selector+modifiers, fmt.Sprintf("%s(%s[%s]%s)", function, selector, window, modifiers))
	}
	a, b := randomQuery(rng, rng.IntN(depth)), randomQuery(rng, rng.IntN(depth))
	return pick(rng,
		fmt.Sprintf("%s((%s)[%s:%s]%s)", function, a, window, pick(rng, "1m", "7m"), modifiers),
		fmt.Sprintf("(%s) %s", a, pick(rng, "> 8", "> 20", "< 0", "== 11")),
		fmt.Sprintf("(%s) %s %s (%s)", a, pick(rng, "and", "and", "unless"), pick(rng, "", "on (job)", "ignoring (pod)"), b),
		fmt.Sprintf("sum by (job) (%s) %s sum by (job) (%s)", a, pick(rng, "+", ">"), b),
		fmt.Sprintf("sum by (job, pod) ((%s) or (%s))", a, b),
		fmt.Sprintf("absent(sum(%s))", a),
	)
}

// identity is the labels of a series, without its name.
type identity struct{ job, pod, team string }

func (id identity) by(names []string, on bool) identity {
	for name, v := range map[string]*string{"job": &id.job, "pod": &id.pod, "team": &id.team} {
		if slices.Contains(names, name) != on {
			*v = ""
		}
	}
	return id
}

func shifted(at int64, fixed *int64, offset time.Duration) int64 {
	if fixed != nil {
		at = *fixed
	}
	return at - offset.Milliseconds()
}

func subquerySteps(e *parser.SubqueryExpr, times ...int64) (steps []int64) {
	for _, at := range times {
		end, step := shifted(at, e.Timestamp, e.OriginalOffset), e.Step.Milliseconds()
		for s := -100 * step; s <= end; s += step {
			if s > end-e.Range.Milliseconds() {
				steps = append(steps, s)
			}
		}
	}
	return steps
}

// between returns the samples and staleness markers of the matching series.
func (w world) between(minT, maxT int64, matchers ...*labels.Matcher) map[identity][]series.Sample {
	found := map[identity][]series.Sample{}
	for _, s := range w {
		id := identity{s.labels.Get("job"), s.labels.Get("pod"), s.labels.Get("team")}
		for _, sample := range s.samples {
			if minT <= sample.T && sample.T <= maxT && series.Matches(s.labels, matchers) {
				found[id] = append(found[id], sample)
			}
		}
	}
	return found
}

// windows returns the values of each series at a time. An instant vector has one.
func (w world) windows(expr parser.Expr, at int64) map[identity][]float64 {
	out := map[identity][]float64{}
	switch e := expr.(type) {
	case *parser.MatrixSelector:
		s := e.VectorSelector.(*parser.VectorSelector)
		end := shifted(at, s.Timestamp, s.OriginalOffset)
		for id, samples := range w.between(end-e.Range.Milliseconds()+1, end, s.LabelMatchers...) {
			for _, sample := range samples {
				if !value.IsStaleNaN(sample.V) {
					out[id] = append(out[id], sample.V)
				}
			}
		}
	case *parser.SubqueryExpr:
		for _, step := range subquerySteps(e, at) {
			for id, v := range w.vector(e.Expr, step) {
				out[id] = append(out[id], v)
			}
		}
	default:
		for id, v := range w.vector(expr, at) {
			out[id] = []float64{v}
		}
	}
	return out
}

func (w world) vector(expr parser.Expr, at int64) map[identity]float64 {
	out := map[identity]float64{}
	switch e := withoutParentheses(expr).(type) {
	case *parser.VectorSelector:
		end := shifted(at, e.Timestamp, e.OriginalOffset)
		for id, samples := range w.between(end-299_999, end, e.LabelMatchers...) {
			if v := samples[len(samples)-1].V; !value.IsStaleNaN(v) {
				out[id] = v
			}
		}
	case *parser.AggregateExpr:
		for id, v := range w.vector(e.Expr, at) {
			out[id.by(e.Grouping, true)] += v
		}
	case *parser.Call:
		windows := w.windows(e.Args[0], at)
		if e.Func.Name == "absent" && len(windows) == 0 {
			out[identity{}] = 1
		}
		for id, values := range windows {
			if n := len(values); e.Func.Name == "idelta" && n > 1 {
				out[id] = values[n-1] - values[n-2]
			} else if e.Func.Name == "max_over_time" {
				out[id] = slices.Max(values)
			}
		}
	case *parser.BinaryExpr:
		for _, p := range w.pairs(e, at) {
			passes := map[parser.ItemType]bool{parser.GTR: p.left > p.right, parser.LSS: p.left < p.right, parser.EQLC: p.left == p.right, parser.LAND: true}
			switch {
			case e.Op == parser.ADD && p.matched:
				out[p.id] = p.left + p.right
			case passes[e.Op] && p.matched, e.Op == parser.LUNLESS && !p.matched, e.Op == parser.LOR:
				out[p.id] = p.left
			}
		}
		if e.Op == parser.LOR {
			right := w.vector(e.RHS, at)
			maps.Copy(right, out)
			return right
		}
	}
	return out
}

// pair is a series on the left of an operator, with its match on the right.
type pair struct {
	id          identity
	left, right float64
	matched     bool
}

func (w world) pairs(e *parser.BinaryExpr, times ...int64) (all []pair) {
	for _, at := range times {
		right := w.vector(e.RHS, at)
		for id, v := range w.vector(e.LHS, at) {
			p := pair{id: id, left: v}
			if number, ok := e.RHS.(*parser.NumberLiteral); ok {
				p.right, p.matched = number.Val, true
			}
			for other, v := range right {
				if m := e.VectorMatching; id.by(m.MatchingLabels, m.On) == other.by(m.MatchingLabels, m.On) {
					p.right, p.matched = v, true
				}
			}
			all = append(all, p)
		}
	}
	return all
}

func (w world) hasSeries(expr parser.Expr, times []int64) bool {
	return slices.ContainsFunc(times, func(at int64) bool { return len(w.windows(expr, at)) > 0 })
}

// holdsBelow reports whether r is true of a part that is reached through empty parts, and not through absent() or the right of unless.
func (w world) holdsBelow(r reason.Reason, expr parser.Expr, times []int64) bool {
	expr = withoutParentheses(expr)
	if expr.Type() == parser.ValueTypeScalar || w.hasSeries(expr, times) {
		return false
	}
	if expr.String() == r.Expr && w.holds(r, expr, times) {
		return true
	}
	switch e := expr.(type) {
	case *parser.SubqueryExpr:
		steps := subquerySteps(e, times...)
		return len(steps) > 0 && w.holdsBelow(r, e.Expr, steps)
	case *parser.AggregateExpr:
		return w.holdsBelow(r, e.Expr, times)
	case *parser.Call:
		return e.Func.Name != "absent" && w.holdsBelow(r, e.Args[0], times)
	case *parser.BinaryExpr:
		return w.holdsBelow(r, e.LHS, times) || e.Op != parser.LUNLESS && w.holdsBelow(r, e.RHS, times)
	}
	return false
}

func (w world) holds(r reason.Reason, expr parser.Expr, times []int64) bool {
	switch e := expr.(type) {
	case *parser.VectorSelector:
		return w.holdsOfSelector(r, e, 5*time.Minute, times)
	case *parser.MatrixSelector:
		return w.holdsOfSelector(r, e.VectorSelector.(*parser.VectorSelector), e.Range, times)
	case *parser.SubqueryExpr:
		return r.Kind == reason.NoSteps && len(subquerySteps(e, times...)) == 0
	case *parser.Call: // Both functions are empty despite their input for one reason only.
		return r.Kind == map[string]reason.Kind{"absent": reason.Present, "idelta": reason.OneSample}[e.Func.Name] && w.hasSeries(e.Args[0], times)
	case *parser.BinaryExpr:
		return w.hasSeries(e.LHS, times) && w.holdsOfBinary(r, e, times)
	}
	return false
}

func (w world) holdsOfBinary(r reason.Reason, e *parser.BinaryExpr, times []int64) bool {
	matched := slices.DeleteFunc(w.pairs(e, times...), func(p pair) bool { return !p.matched })
	if r.Kind == reason.Excluded || r.Kind == reason.Comparison && len(matched) == 0 {
		return e.Op == parser.LUNLESS
	}
	if r.Kind == reason.Comparison {
		gap := func(p pair) float64 { return math.Abs(p.left - p.right) }
		closest := slices.MinFunc(matched, func(a, b pair) int { return int(gap(a) - gap(b)) })
		want := gap(closest)
		if e.RHS.Type() == parser.ValueTypeScalar && e.Op != parser.EQLC {
			want = closest.left
		}
		return r.Closest == strconv.FormatFloat(want, 'g', -1, 64)
	}
	// What each side has at the steps at which both have series.
	sides, shareLabels := [2]map[identity]bool{{}, {}}, false
	for _, at := range times {
		if left, right := w.vector(e.LHS, at), w.vector(e.RHS, at); len(left) > 0 && len(right) > 0 {
			for i, side := range []map[identity]float64{left, right} {
				for id := range side {
					id = id.by(e.VectorMatching.MatchingLabels, e.VectorMatching.On)
					sides[i][id], shareLabels = true, shareLabels || sides[1-i][id]
				}
			}
		}
	}
	want := reason.Labels
	if len(sides[0]) == 0 || shareLabels {
		want = reason.Apart
	}
	return r.Kind == want && len(matched) == 0 && w.hasSeries(e.RHS, times)
}

func (w world) holdsOfSelector(r reason.Reason, s *parser.VectorSelector, window time.Duration, times []int64) bool {
	first, last := shifted(slices.Min(times), s.Timestamp, s.OriginalOffset)-window.Milliseconds()+1, shifted(slices.Max(times), s.Timestamp, s.OriginalOffset)
	if int64(r.Start) > first || int64(r.End) < last {
		return false
	}
	lacks := func(matchers ...*labels.Matcher) bool {
		return len(w.between(int64(r.Start), int64(r.End), matchers...)) == 0
	}
	metric := labels.MustNewMatcher(labels.MatchEqual, "__name__", s.Name)
	for name, v := range r.UnknownValues {
		if !lacks(labels.MustNewMatcher(labels.MatchEqual, name, v)) {
			return false
		}
	}
	oneExcludes := slices.ContainsFunc(s.LabelMatchers, func(m *labels.Matcher) bool { return lacks(metric, m) })
	latest, stale := int64(-1), false
	for _, samples := range w.between(int64(r.Start), int64(r.End), s.LabelMatchers...) {
		if end := samples[len(samples)-1]; end.T >= latest {
			latest, stale = end.T, value.IsStaleNaN(end.V) && (stale || end.T > latest)
		}
	}
	return map[reason.Kind]bool{
		reason.UnknownMetric: lacks(metric),
		reason.Matcher:       !lacks(metric) && oneExcludes,
		reason.NoSeries:      !oneExcludes && lacks(s.LabelMatchers...),
		reason.Ended:         int64(r.Latest) == latest && (stale || latest < first),
		reason.Unseen:        int64(r.Latest) == latest && !stale,
	}[r.Kind]
}
