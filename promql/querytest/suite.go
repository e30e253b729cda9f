package querytest

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/promql/promqltest"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb"
	"github.com/prometheus/prometheus/tsdb/chunkenc"
	"github.com/prometheus/prometheus/util/teststorage"

	"herringbone/internal/floattest"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// This file runs Prometheus' own PromQL tests through an engine and a store
// of ours, with experimental features on and off.
//
// The tests say what is right with the features that they are written for. With
// others, Prometheus' own engine over its own TSDB does: every expression of the
// tests is asked of both.

// Store is where the samples of one test go, and where they are read from.
type Store struct {
	Name    string
	Sink    series.Sink
	Queries storage.SampleAndChunkQueryable
	Flush   func() // After each commit; may be nil.
}

// Options are those with which Prometheus runs its tests.
func Options() prom.EngineOpts {
	return prom.EngineOpts{
		MaxSamples:               promqltest.DefaultMaxSamplesPerQuery,
		Timeout:                  100 * time.Second,
		LookbackDelta:            5 * time.Minute,
		NoStepSubqueryIntervalFn: func(int64) int64 { return time.Minute.Milliseconds() },
		EnableAtModifier:         true,
		EnableNegativeOffset:     true,
		EnablePerStepStats:       true,
		EnableDelayedNameRemoval: true,
		UseStartTimestamps:       true,
		Parser:                   parser.NewParser(promqltest.TestParserOpts),
	}
}

// Run runs all tests with every feature that they are written for, and beside them
// compares each answer with that of Prometheus: with these features, without any, and with all.
// open makes up to three empty stores. Every engine runs every query on each of them, with one of the three
// sets of features in turn. Engines and stores also take turns in answering the tests.
func Run(t *testing.T, open func(testing.TB) []Store, newEngines ...func(prom.EngineOpts) prom.QueryEngine) {
	none, all := Options(), Options()
	none.EnableDelayedNameRemoval, none.UseStartTimestamps = false, false
	none.Parser = parser.NewParser(parser.Options{})
	all.EnableTypeAndUnitLabels = true
	j := &judge{t: t}
	names := []string{"features of the tests", "no feature", "all features"}
	for i, o := range []prom.EngineOpts{Options(), none, all} {
		f := &features{name: names[i], theirs: prom.NewEngine(o)}
		for _, newEngine := range newEngines {
			f.ours = append(f.ours, newEngine(o))
		}
		j.features = append(j.features, f)
	}
	for _, newEngine := range newEngines {
		j.suite = append(j.suite, newEngine(Options()))
	}
	promqltest.RunBuiltinTestsWithStorage(t, j, func(tb testing.TB) storage.Storage { return newStores(tb, open(tb)) })
	for _, f := range j.features {
		t.Logf("%s: %d answers compared, %d of them errors", f.name, f.answers, f.errors)
		if f.answers < 2000 || f.errors > f.answers/4 {
			t.Errorf("%s: too few answers were compared", f.name)
		}
	}
}

// features are engines with the same ones: ours, and Prometheus'.
type features struct {
	name            string
	ours            []prom.QueryEngine
	theirs          prom.QueryEngine
	answers, errors int // Of Prometheus.
}

// judge answers the tests, and asks every question of all engines as well.
type judge struct {
	t        *testing.T
	suite    []prom.QueryEngine
	features []*features
	answered int
}

// ask makes a query.
type ask func(prom.QueryEngine, storage.Queryable) (prom.Query, error)

func (j *judge) NewInstantQuery(ctx context.Context, q storage.Queryable, opts prom.QueryOpts, text string, at time.Time) (prom.Query, error) {
	return j.answer(ctx, q, fmt.Sprintf("%s at %d", text, at.Unix()), func(e prom.QueryEngine, q storage.Queryable) (prom.Query, error) {
		return e.NewInstantQuery(ctx, q, opts, text, at)
	})
}

func (j *judge) NewRangeQuery(ctx context.Context, q storage.Queryable, opts prom.QueryOpts, text string, start, end time.Time, step time.Duration) (prom.Query, error) {
	what := fmt.Sprintf("%s from %d to %d step %v", text, start.Unix(), end.Unix(), step)
	return j.answer(ctx, q, what, func(e prom.QueryEngine, q storage.Queryable) (prom.Query, error) {
		return e.NewRangeQuery(ctx, q, opts, text, start, end, step)
	})
}

func (j *judge) answer(ctx context.Context, q storage.Queryable, what string, a ask) (prom.Query, error) {
	all := q.(*stores)
	for n, f := range j.features {
		theirs := run(ctx, a, f.theirs, all.Storage)
		s := all.ours[(j.answered+n)%len(all.ours)]
		for i, e := range f.ours {
			if diff := Difference(theirs, run(ctx, a, e, s.Queries), Near); diff != "" {
				j.t.Errorf("%s, engine %d over %s: %s (-Prometheus +ours):\n%s", f.name, i, s.Name, what, diff)
			}
		}
		f.answers++
		if theirs.Err != nil {
			f.errors++
		}
	}
	turn := j.answered
	j.answered++
	return a(j.suite[turn%len(j.suite)], all.ours[turn/len(j.suite)%len(all.ours)].Queries)
}

// run returns the result of a query, whose memory is not given back.
func run(ctx context.Context, a ask, e prom.QueryEngine, q storage.Queryable) *prom.Result {
	query, err := a(e, q)
	if err != nil {
		return &prom.Result{Err: err}
	}
	r := query.Exec(ctx)
	forgetHints(r.Value)
	return r
}

// forgetHints: that a histogram follows the one before without a reset is known to
// a storage or not, and then the engine compares them.
func forgetHints(v parser.Value) {
	forget := func(h *histogram.FloatHistogram) {
		if h != nil && h.CounterResetHint == histogram.NotCounterReset {
			h.CounterResetHint = histogram.UnknownCounterReset
		}
	}
	switch v := v.(type) {
	case prom.Vector:
		for _, s := range v {
			forget(s.H)
		}
	case prom.Matrix:
		for _, s := range v {
			for _, p := range s.Histograms {
				forget(p.H)
			}
		}
	}
}

// stores are Prometheus' TSDB, and stores of ours with the same samples.
type stores struct {
	storage.Storage // Prometheus'.
	ours            []Store
}

func newStores(tb testing.TB, ours []Store) *stores {
	return &stores{Storage: NewTSDB(tb), ours: ours}
}

// AppenderV2 is the one that the tests use.
func (s *stores) AppenderV2(ctx context.Context) storage.AppenderV2 {
	all := appenders{s.Storage.AppenderV2(ctx)}
	for _, o := range s.ours {
		all = append(all, seriestest.NewStorage(o.Sink, o.Queries, o.Flush).AppenderV2(ctx))
	}
	return all
}

// Difference says how two results differ, but for numbers that are near, the order of
// series in a vector, and what annotations count. "": they do not.
func Difference(a, b *prom.Result, near func(x, y float64) bool) string {
	if (a.Err == nil) != (b.Err == nil) {
		return fmt.Sprintf("-%v\n+%v", a.Err, b.Err)
	}
	if a.Err != nil {
		return ""
	}
	if diff := cmp.Diff(keys(a.Warnings), keys(b.Warnings)); diff != "" {
		return diff
	}
	x, y := comparable(a.Value), comparable(b.Value)
	if reflect.DeepEqual(x, y) {
		return "" // Most are, and this takes much less time.
	}
	return cmp.Diff(x, y,
		cmp.Comparer(func(x, y labels.Labels) bool { return labels.Equal(x, y) }),
		cmp.Comparer(near),
		cmp.Comparer(histogramsEqual),
		cmp.Transformer("nil", func(p []prom.FPoint) []prom.FPoint { return append([]prom.FPoint{}, p...) }),
		cmp.Transformer("nil", func(p []prom.HPoint) []prom.HPoint { return append([]prom.HPoint{}, p...) }),
	)
}

// comparable is v with its series in one order, not nil, and without the note that a
// name was dropped late, which no answer shows.
func comparable(v parser.Value) parser.Value {
	switch v := v.(type) {
	case prom.Matrix:
		v = append(prom.Matrix{}, v...)
		for i := range v {
			v[i].DropName = false
		}
		return v
	case prom.Vector:
		v = append(prom.Vector{}, v...)
		for i := range v {
			v[i].DropName = false
		}
		slices.SortStableFunc(v, func(x, y prom.Sample) int { return labels.Compare(x.Metric, y.Metric) })
		return v
	}
	return v
}

func keys(m map[string]error) []string {
	list := []string{}
	for k := range m {
		list = append(list, k)
	}
	slices.Sort(list)
	return list
}

// Near allows what comes from adding the same numbers in another order.
func Near(x, y float64) bool {
	return floattest.Near(x, y, 1e-11, 0)
}

func histogramsEqual(x, y *histogram.FloatHistogram) bool {
	if x == nil || y == nil {
		return x == y
	}
	x, y = x.Copy().Compact(0), y.Copy().Compact(0)
	if x.CounterResetHint != y.CounterResetHint {
		return false
	}
	return cmp.Equal(x, y, cmp.Comparer(Near), cmpopts.EquateEmpty())
}

// NewTSDB is Prometheus' TSDB, which keeps start timestamps.
func NewTSDB(tb testing.TB) storage.Storage {
	return teststorage.New(tb, func(o *tsdb.Options) {
		o.EnableSTStorage = true
		o.FloatChunkEncoding = chunkenc.EncXOR2
		o.EnableHistogramSTEncoding = true
	})
}

// appenders appends to several.
type appenders []storage.AppenderV2

func (all appenders) Append(_ storage.SeriesRef, ls labels.Labels, st, t int64, v float64, h *histogram.Histogram, fh *histogram.FloatHistogram, opts storage.AppendV2Options) (storage.SeriesRef, error) {
	return 0, all.each(func(a storage.AppenderV2) error {
		var own *histogram.Histogram
		if h != nil {
			own = h.Copy()
		}
		var ownFloat *histogram.FloatHistogram
		if fh != nil {
			ownFloat = fh.Copy()
		}
		_, err := a.Append(0, ls, st, t, v, own, ownFloat, opts)
		return err
	})
}

func (all appenders) Commit() error   { return all.each(storage.AppenderV2.Commit) }
func (all appenders) Rollback() error { return all.each(storage.AppenderV2.Rollback) }

func (all appenders) each(fn func(storage.AppenderV2) error) error {
	var errs []error
	for _, a := range all {
		errs = append(errs, fn(a))
	}
	return errors.Join(errs...)
}
