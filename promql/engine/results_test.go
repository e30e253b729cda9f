package engine

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/promql/promqltest"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/storage/series"
)

func TestDependence(t *testing.T) {
	p := parser.NewParser(promqltest.TestParserOpts)
	tests := map[string]bool{ // Does no step depend on the others?
		"1":           true,
		"time()":      true,
		"x":           true,
		"-x":          true,
		"x offset 1h": true,
		"rate(x[5m])": true,
		"sum by (a) (rate(x[5m]) / on (a) group_left avg_over_time(y[1h]))": true,
		"max_over_time(rate(x[5m])[30m:1m])":                                true,
		"topk(3, x)":                                                        true,
		"topk(3, (rate(x[5m])))":                                            true,
		"x or y":                                                            true,
		"absent_over_time(x[5m])":                                           true,
		"histogram_quantile(0.9, sum by (le) (rate(x[5m])))":                true,

		"x @ 100":                             false,
		"x @ start()":                         false,
		"rate(x[5m] @ end())":                 false,
		"max_over_time(x[5m:1m] @ end())":     false,
		"start()":                             false,
		"x + end()":                           false,
		"x > range()":                         false,
		"x * step()":                          false,
		"x offset (range() / 2)":              false,
		"rate(x[range()])":                    false,
		"rate(x[step() + 1m])":                false,
		"max_over_time(x[5m:range() / 10])":   false,
		"info(x)":                             false,
		"sort(x)":                             true,
		`label_replace(x, "a", "b", "c", "")`: true,
		`label_join(x, "a", "b", "c")`:        true,
		`label_join(x, "__name__", "", "c")`:  false,
		"limitk(1, x)":                        false,
		"limit_ratio(0.1, x)":                 false,
		"topk(3, sum by (a) (x))":             true,
		"bottomk(3, x or y)":                  true,
		"topk(3, absent_over_time(x[5m]))":    true,
		`{job="x"}`:                           false,
		`{__name__=~"x|y"}`:                   false,
		"sum by (__name__) (x)":               false,
		"x + on (__name__) y":                 false,
		"x + fill(0) y":                       false,
		"rate(x[5m] smoothed)":                false,
		"rate(x[5m] anchored)":                false,
		"rate((x or y)[5m:1m])":               false,
		`x{__name__=""} or y`:                 false,
	}
	for text, want := range tests {
		expr, err := p.ParseExpr(text)
		if err != nil {
			if text == `x{__name__=""} or y` {
				continue // The parser refuses it, as it should.
			}
			t.Errorf("%s: %v", text, err)
			continue
		}
		if err := dependence(expr, false); (err == nil) != want {
			t.Errorf("%s: %v", text, err)
		}
	}
	or, err := p.ParseExpr("x or y")
	if err != nil {
		t.Fatal(err)
	}
	if dependence(or, true) == nil {
		t.Error("the steps of x or y are independent although names are dropped late")
	}
}

func TestJoinMatrices(t *testing.T) {
	part := func(from int64, metrics ...string) prom.Matrix {
		var m prom.Matrix
		for _, name := range metrics {
			m = append(m, prom.Series{
				Metric:     labels.FromStrings("__name__", name),
				Floats:     []prom.FPoint{{T: from, F: 1}, {T: from + 1, F: 2}},
				Histograms: append(make([]prom.HPoint, 0, 8), prom.HPoint{T: from + 2}), // With capacity that is not join's.
			})
		}
		return m
	}
	parts := []prom.Matrix{part(0, "b", "c"), part(10, "a", "c"), part(20, "a", "b", "c", "d"), nil}
	original := fmt.Sprint(parts)
	got := map[string]string{}
	last := ""
	for _, s := range join(append([]prom.Matrix{}, parts...)) {
		name := s.Metric.Get("__name__")
		if name <= last {
			t.Errorf("%s after %s", name, last)
		}
		last = name
		var times []int64
		for _, p := range s.Floats {
			times = append(times, p.T)
		}
		for _, p := range s.Histograms {
			times = append(times, p.T)
		}
		got[name] = fmt.Sprint(times)
	}
	want := map[string]string{
		"a": "[10 11 20 21 12 22]",
		"b": "[0 1 20 21 2 22]",
		"c": "[0 1 10 11 20 21 2 12 22]",
		"d": "[20 21 22]",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	if now := fmt.Sprint(parts); now != original {
		t.Errorf("the parts were changed:\n%s\n%s", original, now)
	}
	if h := parts[0][1].Histograms[:2]; h[1].T != 0 {
		t.Errorf("the capacity behind a part's histograms was used: %v", h)
	}
}

func parse(t *testing.T, text string) parser.Expr {
	t.Helper()
	expr, err := parser.NewParser(parser.Options{}).ParseExpr(text)
	if err != nil {
		t.Fatal(err)
	}
	return expr
}

func TestWindowsOf(t *testing.T) {
	tests := map[string][]string{
		"up":                                  {"300..0"},
		"rate(up[1m])":                        {"60..0"},
		"rate(up[1m] offset 1h) / up":         {"3660..3600", "300..0"},
		"up offset -1m":                       {"240..-60"},
		"max_over_time(up[10m:1m])":           {"900..0"},
		"max_over_time(up[10m:1m] offset 1h)": {"4500..3600"},
		"max_over_time(rate(up[1m] offset 5m)[10m:1m] offset 1h)": {"4560..3900"},
	}
	for text, want := range tests {
		var got []string
		for _, w := range windowsOf(parse(t, text), 5*time.Minute) {
			got = append(got, fmt.Sprintf("%d..%d", w.back/1000, w.front/1000))
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", text, diff)
		}
	}
}

// script is a storage whose samples change as a test says.
type script struct {
	version uint64
	changes []scripted
	err     error // Of VersionOf.
}

type scripted struct {
	version uint64
	at      series.TimeRange
}

func (s *script) VersionOf(context.Context, series.Tenant) (series.Version, error) {
	return series.Version{Writes: s.version}, s.err
}

func (s *script) ChangedSince(_ context.Context, _ series.Tenant, v series.Version, reads ...series.Query) (_ series.Version, changed [][]series.TimeRange, _ error) {
	for _, q := range reads {
		changed = append(changed, s.changedIn(v, q))
	}
	return series.Version{Writes: s.version}, changed, s.err
}

func (s *script) changedIn(v series.Version, q series.Query) (found []series.TimeRange) {
	for _, c := range s.changes {
		if c.version > v.Writes && c.at.MinT <= q.MaxT && c.at.MaxT >= q.MinT {
			found = append(found, c.at)
		}
	}
	return series.Union(found)
}

func (s *script) write(from, to int64) {
	s.version++
	s.changes = append(s.changes, scripted{s.version, series.TimeRange{MinT: from, MaxT: to}})
}

// answers is an evaluation whose values tell at which version they were made.
func (s *script) answers(spans *[]string, more func(*cacheResult)) func(first, last int64) (cacheResult, error) {
	return func(first, last int64) (cacheResult, error) {
		*spans = append(*spans, fmt.Sprintf("%d..%d", first, last))
		one := prom.Series{Metric: labels.FromStrings("a", "b")}
		for t := first; t <= last; t += 10 {
			one.Floats = append(one.Floats, prom.FPoint{T: t, F: float64(s.version)})
		}
		a := cacheResult{Matrix: prom.Matrix{one}}
		if more != nil {
			more(&a)
		}
		return a, nil
	}
}

func TestAnswer(t *testing.T) {
	ask := func(start, end int64) *cacheQuery {
		return &cacheQuery{Tenants: series.TenantSet{"t"}, Expr: parse(t, "up"), Start: start, End: end, Step: 10, Lookback: 20 * time.Millisecond, MaxSamples: 1000}
	}
	tests := map[string]struct {
		change func(*script)
		next   *cacheQuery
		more   func(*cacheResult)
		want   string // Spans that are evaluated.
	}{
		"again":                         {next: ask(100, 300), want: ""},
		"a step later":                  {next: ask(110, 310), want: "310..310"},
		"a step earlier":                {next: ask(90, 290), want: "90..90"},
		"a wider range":                 {next: ask(80, 320), want: "80..90 310..320"},
		"a part":                        {next: ask(150, 200), want: ""},
		"an end between steps":          {next: ask(110, 315), want: "310..310"},
		"other times of steps":          {next: ask(105, 305), want: "105..305"},
		"another time":                  {next: ask(400, 600), want: "400..600"},
		"another tenant":                {next: func() *cacheQuery { q := ask(100, 300); q.Tenants = series.TenantSet{"u"}; return q }(), want: "100..300"},
		"another lookback":              {next: func() *cacheQuery { q := ask(100, 300); q.Lookback = 5; return q }(), want: "100..300"},
		"another step":                  {next: func() *cacheQuery { q := ask(100, 300); q.Step = 20; return q }(), want: "100..300"},
		"a late sample":                 {change: func(s *script) { s.write(155, 155) }, next: ask(110, 310), want: "160..170 310..310"},
		"a sample that no step reads":   {change: func(s *script) { s.write(301, 400) }, next: ask(100, 300), want: ""},
		"one that the first steps read": {change: func(s *script) { s.write(85, 85) }, next: ask(100, 300), want: "100..100"},
		"changes side by side are one":  {change: func(s *script) { s.write(155, 155); s.write(195, 195) }, next: ask(100, 300), want: "160..210"},
		"everything has changed":        {change: func(s *script) { s.write(0, 1000) }, next: ask(110, 310), want: "110..310"},
		"warnings are not put together": {next: ask(110, 310), more: func(a *cacheResult) { a.Warnings.Add(annotations.PromQLInfo) }, want: "310..310 110..310"},
		"nor is what holds too much":    {next: func() *cacheQuery { q := ask(110, 310); q.MaxSamples = 20; return q }(), want: "310..310 110..310"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			s := &script{version: 1}
			c := NewResults(s, 1<<20, nil)
			var spans []string
			if _, _, err := c.Answer(context.Background(), ask(100, 300), s.answers(&spans, nil)); err != nil {
				t.Fatal(err)
			}
			if tt.change != nil {
				tt.change(s)
			}
			spans = nil
			got, _, err := c.Answer(context.Background(), tt.next, s.answers(&spans, tt.more))
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(tt.want, strings.Join(spans, " ")); diff != "" {
				t.Errorf("evaluated (-want +got):\n%s", diff)
			}
			points := got.Matrix[0].Floats
			if want := int(tt.next.End-tt.next.Start)/int(tt.next.Step) + 1; tt.next.Step == 10 && len(points) != want {
				t.Errorf("%d points, want %d", len(points), want)
			}
			for i, p := range points {
				if p.T != tt.next.Start+int64(i)*10 {
					t.Fatalf("point %d is at %d", i, p.T)
				}
			}
		})
	}
}

func TestKeysOfSimilarDurationsDiffer(t *testing.T) {
	a, b := cacheQuery{Expr: parse(t, "up * 1s"), Step: 1}, cacheQuery{Expr: parse(t, "up * 1001ms"), Step: 1}
	if a.key() == b.key() {
		t.Errorf("both have the key %q", a.key())
	}
}

// What was proved to hold is proved from then on; what changes while it is evaluated is
// evaluated again.
func TestVersions(t *testing.T) {
	s := &script{version: 1}
	c := NewResults(s, 1<<20, nil)
	q := &cacheQuery{Tenants: series.TenantSet{"t"}, Expr: parse(t, "up"), Start: 100, End: 300, Step: 10, Lookback: 20 * time.Millisecond, MaxSamples: 1000}
	var spans []string
	evaluate := s.answers(&spans, nil)
	during := func(first, last int64) (cacheResult, error) {
		a, err := evaluate(first, last)
		s.write(200, 200)
		return a, err
	}
	for i, want := range []string{"100..300", "200..220", "200..220", ""} {
		spans = nil
		f := during
		if i >= 2 {
			f = evaluate
		}
		if _, _, err := c.Answer(context.Background(), q, f); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(spans, " "); got != want {
			t.Errorf("question %d: evaluated %q, want %q", i+1, got, want)
		}
	}
}

func TestCacheIsBounded(t *testing.T) {
	s := &script{version: 1}
	const size = 40_000
	c := NewResults(s, size, nil)
	var spans []string
	ask := func(metric string, end int64) (evaluated bool) {
		q := &cacheQuery{Tenants: series.TenantSet{"t"}, Expr: parse(t, metric), Start: 100, End: end, Step: 10, Lookback: time.Minute, MaxSamples: 1e6}
		before := len(spans)
		changing := func(a *cacheResult) { // A constant series would take almost no memory.
			for i := range a.Matrix[0].Floats {
				a.Matrix[0].Floats[i].F = float64(i)
			}
		}
		if _, _, err := c.Answer(context.Background(), q, s.answers(&spans, changing)); err != nil {
			t.Fatal(err)
		}
		return len(spans) > before
	}
	for i := range 100 {
		ask(fmt.Sprint("metric", i), 2000)
		ask("often", 2000)
		if _, bytes := c.use(); bytes > size {
			t.Fatalf("%d bytes are kept", bytes)
		}
	}
	if ask("often", 2000) || !ask("metric1", 2000) {
		t.Error("what was used last is not what is kept")
	}
	ask("huge", 100_000)
	if !ask("huge", 100_000) || ask("often", 2000) {
		t.Error("one answer drove out the others")
	}
}

// What is kept is no answer while nobody can tell whether it holds.
func TestNothingKeptWithoutProof(t *testing.T) {
	s := &script{version: 1}
	c := NewResults(s, 1<<20, nil)
	q := &cacheQuery{Tenants: series.TenantSet{"t"}, Expr: parse(t, "up"), Start: 100, End: 300, Step: 10, Lookback: time.Minute, MaxSamples: 1000}
	var spans []string
	if _, _, err := c.Answer(context.Background(), q, s.answers(&spans, nil)); err != nil {
		t.Fatal(err)
	}
	s.err = series.ErrOverload
	if _, _, err := c.Answer(context.Background(), q, s.answers(&spans, nil)); !errors.Is(err, series.ErrOverload) {
		t.Errorf("the error is %v", err)
	}
}
