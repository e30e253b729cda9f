package columnar

import (
	"context"
	"errors"
	"math"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"

	"herringbone/internal/seed"
	"herringbone/storage/budget"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// run evaluates a query over a source.
func run(ctx context.Context, t *testing.T, source series.Source, text string, cores int) (parser.Value, error) {
	t.Helper()
	return runSteps(ctx, t, source, text, cores, 15*time.Second)
}

func runSteps(ctx context.Context, t *testing.T, source series.Source, text string, cores int, step time.Duration) (parser.Value, error) {
	t.Helper()
	j := newJudge(t, source, 1_000_000, false)
	query, err := j.query(question{text: text, start: time.Unix(300, 0), end: time.Unix(3600, 0), step: step})
	if err != nil {
		t.Fatal(err)
	}
	answer, err := Run(ctx, Query{
		Source: j.source.ColumnSource(), Statement: query.Statement().(*parser.EvalStmt), Options: j.options, Cores: cores,
	})
	return answer.Value, err
}

// manySeries has so many that cores share them.
func manySeries(t *testing.T) *seriestest.Memory {
	g := &generator{Rand: seed.Rand(t)}
	m := &seriestest.Memory{}
	for i := range 4 * worthCores {
		g.series(m, labels.FromStrings("__name__", "x", "i", strings.Repeat("i", i+1)), 1)
	}
	return m
}

// faulty cancels, panics or fails when the n-th series is read.
type faulty struct {
	series.Source
	n    int
	read func() error
}

type faultySet struct {
	series.Set
	of *faulty
	at int
}

type faultySeries struct {
	series.Series
	of *faulty
}

func (f *faulty) Select(ctx context.Context, t series.Tenant, q series.Query) (series.Set, error) {
	set, err := f.Source.Select(ctx, t, q)
	return &faultySet{Set: set, of: f}, err
}

func (s *faultySet) At() series.Series {
	if s.at++; s.at == s.of.n {
		return &faultySeries{s.Set.At(), s.of}
	}
	return s.Set.At()
}

func (s *faultySeries) Read(dst *series.Samples) error {
	if err := s.of.read(); err != nil {
		return err
	}
	return s.Series.Read(dst)
}

func TestFaults(t *testing.T) {
	m := manySeries(t)
	for _, cores := range []int{1, 3} {
		for _, n := range []int{1, worthCores, 2 * worthCores} {
			broken := errors.New("broken")
			if _, err := run(t.Context(), t, &faulty{m, n, func() error { return broken }}, "sum(rate(x[5m]))", cores); !errors.Is(err, broken) {
				t.Errorf("%d cores, series %d: %v", cores, n, err)
			}
			ctx, cancel := context.WithCancel(t.Context())
			_, err := run(ctx, t, &faulty{m, n, func() error { cancel(); return nil }}, "sum(rate(x[5m])) + sum(x)", cores)
			if !errors.As(err, new(prom.ErrQueryCanceled)) {
				t.Errorf("%d cores, cancelled at series %d: %v", cores, n, err)
			}
			_, err = run(t.Context(), t, &faulty{m, n, func() error { panic("panic") }}, "sum(rate(x[5m]))", cores)
			if left, ok := errors.AsType[*FallbackError](err); !ok || !strings.HasPrefix(left.Why, "panic: panic") {
				t.Errorf("%d cores, panic at series %d: %v", cores, n, err)
			}
		}
	}
}

// The limit is for samples that are held, however many are read.
func TestLimitOfSamples(t *testing.T) {
	m := manySeries(t)
	for text, refused := range map[string]bool{"sum(x)": false, "count(abs(x) > 1)": false, "x": true, "sum(x * x)": true, "max(topk(9, x))": true} {
		j := newJudge(t, m, 5000, false)
		j.compare(question{text: text, start: time.Unix(300, 0), end: time.Unix(3600, 0), step: 15 * time.Second})
		if (j.limited == 1) != refused {
			t.Errorf("%s: refused %d times", text, j.limited)
		}
	}
}

// What a query holds is reserved, and a query that may not have it ends.
func TestMemoryIsReserved(t *testing.T) {
	m := manySeries(t)
	b, err := budget.NewBudget(budget.BudgetOptions{Size: budget.MinMemory})
	if err != nil {
		t.Fatal(err)
	}
	for text, least := range map[string]int64{"x": 300_000, "sum by (i) (x)": 300_000, "x + x": 900_000, "topk(3, x)": 300_000, "sum(x)": 10_000} {
		r := b.Open()
		if _, err := run(budget.WithReservation(t.Context(), r), t, m, text, 2); err != nil {
			t.Errorf("%s: %v", text, err)
		}
		if held := r.Peak(); held < least {
			t.Errorf("%s: %d bytes were reserved, want at least %d", text, held, least)
		}
		r.Close()
	}
	other := b.Open()
	defer other.Close()
	if err := other.Grow(t.Context(), b.Most()-1000); err != nil {
		t.Fatal(err)
	}
	r := b.Open()
	defer r.Close()
	if _, err := run(budget.WithReservation(t.Context(), r), t, m, "x + x", 2); !errors.Is(err, budget.ErrBusy) {
		t.Errorf("while others hold the memory: %v", err)
	}
}

// count_values reserves the steps at which it has seen a value, of which there may be many.
func TestCountedValuesAreReserved(t *testing.T) {
	const n = 100
	m := &seriestest.Memory{}
	b := &series.Batch{}
	for i := range n {
		b.Entries = append(b.Entries, series.Entry{Key: series.AppendKey(nil, labels.FromStrings("__name__", "x", "i", strconv.Itoa(i))), Samples: 36})
		for k := range 36 { // A value for 300 s each.
			b.Samples = append(b.Samples, series.Sample{T: int64(k) * 100_000, V: float64(100*i + k/3)})
		}
	}
	if _, err := m.Append(t.Context(), series.DefaultTenant, b); err != nil {
		t.Fatal(err)
	}
	memory, err := budget.NewBudget(budget.BudgetOptions{Size: 4 * budget.MinMemory})
	if err != nil {
		t.Fatal(err)
	}
	r := memory.Open()
	defer r.Close()
	if _, err := runSteps(budget.WithReservation(t.Context(), r), t, m, `count(count_values("v", x))`, 1, time.Second); err != nil {
		t.Fatal(err)
	}
	if steps := int64(n * 3300 * 4); r.Held() < steps {
		t.Errorf("%d bytes were reserved, the steps alone take %d", r.Held(), steps)
	}
}

// Series that follow each other, as those of restarted pods do, are joined to one.
func TestJoinOfShortLivedSeries(t *testing.T) {
	const n, alive = 400, 8
	m := &seriestest.Memory{}
	b := &series.Batch{}
	for i := range n {
		for _, name := range []string{"a", "b"} {
			key := series.AppendKey(nil, labels.FromStrings("__name__", name, "job", "x", "pod", strconv.Itoa(i)))
			b.Entries = append(b.Entries, series.Entry{Key: key, Samples: 2})
			from := int64(300+i*alive) * 1000
			b.Samples = append(b.Samples, series.Sample{T: from, V: float64(i % 7)}, series.Sample{T: from + alive*1000, V: math.Float64frombits(value.StaleNaN)})
		}
	}
	if _, err := m.Append(t.Context(), series.DefaultTenant, b); err != nil {
		t.Fatal(err)
	}
	j := newJudge(t, m, 1_000_000, false)
	for _, text := range []string{"a + on (job) b", "a * on (job) group_left () b", "a >= on (job) b", "a == on (job) group_right () b"} {
		j.compare(question{text: text, start: time.Unix(300, 0), end: time.Unix(3500, 0), step: time.Second})
	}
	if len(j.fallbacks) > 0 {
		t.Errorf("left to Prometheus' engine: %v", j.fallbacks)
	}
}

// A join of many series with long gaps is left to the engine, which holds only what there is.
func TestSparseRowsAreNotKept(t *testing.T) {
	m := &seriestest.Memory{}
	b := &series.Batch{}
	for i := range 1500 {
		key := series.AppendKey(nil, labels.FromStrings("__name__", "pod", "i", strconv.Itoa(i)))
		b.Entries = append(b.Entries, series.Entry{Key: key, Samples: 2})
		b.Samples = append(b.Samples, series.Sample{T: 10_000, V: 1}, series.Sample{T: 3590_000, V: 1})
	}
	if _, err := m.Append(t.Context(), series.DefaultTenant, b); err != nil {
		t.Fatal(err)
	}
	if _, err := runSteps(t.Context(), t, m, "count(pod)", 2, time.Second); err != nil {
		t.Error(err)
	}
	if _, err := runSteps(t.Context(), t, m, "pod * pod", 2, time.Second); !errors.As(err, new(*FallbackError)) {
		t.Errorf("a join: %v", err)
	}
}

// A NaN that is the staleness marker but for its sign must not make a value disappear.
func TestNegatedMarker(t *testing.T) {
	m := &seriestest.Memory{}
	b := &series.Batch{Entries: []series.Entry{{Key: series.AppendKey(nil, labels.FromStrings("__name__", "x")), Samples: 1}}}
	b.Samples = []series.Sample{{T: 400_000, V: math.Float64frombits(value.StaleNaN | 1<<63)}}
	if _, err := m.Append(t.Context(), series.DefaultTenant, b); err != nil {
		t.Fatal(err)
	}
	for text, left := range map[string]bool{"x": false, "x + 1": false, "-x": true, "abs(x)": true, "sgn(-x)": true} {
		if _, err := run(t.Context(), t, m, text, 1); errors.As(err, new(*FallbackError)) != left {
			t.Errorf("%s: %v", text, err)
		}
	}
}
