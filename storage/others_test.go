package storage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"
	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/series"
	"herringbone/storage/shardrpc"
)

// group answers for a store of another node.
type group struct{ store **Store }

func (g group) Ask(ctx context.Context, question []byte, fn func(part []byte) error) error {
	return (*g.store).ServeShardRequest(ctx, question, fn)
}

// answeredBy is counted up when another node is to have answered.
var answeredBy atomic.Uint64

func (g group) Turns() uint64 { return answeredBy.Load() }

// apart are nodes over one catalog and bucket: the first ones keep the series of some
// metrics each, the last one keeps none.
func apart(t *testing.T, r *rig, n int) []*Store {
	stores := make([]*Store, n+1)
	for i := range stores {
		o := r.opts
		o.Dir, o.Node, o.ReadOnly = catalogtest.Dir(t), fmt.Sprint("node-", i), i == n
		o.Others = func(series.Tenant) (list []shardrpc.Shard) {
			for k := range n {
				if k != i {
					list = append(list, group{&stores[k]})
				}
			}
			return list
		}
		s, err := Open(t.Context(), r.fs, r.bucket, r.catalog, o, prometheus.NewRegistry(), slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		stores[i] = s
		if err := s.Replay(t.Context()); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := s.Close(); err != nil {
				t.Error(err)
			}
		})
	}
	return stores
}

// share returns what one of n nodes keeps of a batch.
func share(b *series.Batch, node, n int) *series.Batch {
	part := &series.Batch{}
	samples, hists := b.Samples, b.Histograms
	scratch := promlabels.NewScratchBuilder(8)
	for _, e := range b.Entries {
		ls, err := series.ParseKey(e.Key, &scratch, series.Limits{})
		if err != nil {
			panic(err)
		}
		if name := ls.Get("__name__"); int(name[len(name)-1])%n == node {
			part.Entries = append(part.Entries, e)
			part.Samples = append(part.Samples, samples[:e.Samples]...)
			part.Histograms = append(part.Histograms, hists[:e.Histograms]...)
		}
		samples, hists = samples[e.Samples:], hists[e.Histograms:]
	}
	return part
}

// Every node answers for the memory of all: with random writes, flushes and deletes, each
// answers what the model does.
func TestNodesSeeWhatOthersHaveNotFlushed(t *testing.T) {
	rng := seeded(t)
	now := time.Now().UnixMilli()
	for range 6 {
		r := newRig(t, nil)
		n := 1 + rng.IntN(2)
		stores, m := apart(t, r, n), newModel()
		any := func() *Store { return stores[rng.IntN(len(stores))] }
		for range 60 {
			switch rng.IntN(12) {
			case 0:
				if err := any().Flush(t.Context()); err != nil {
					t.Fatal(err)
				}
			case 1:
				deleteFrom(t, rng, any(), m, now)
			default:
				b := randomBatch(rng, now)
				for node := range n {
					if _, err := stores[node].Append(t.Context(), tenant, share(b, node, n)); err != nil {
						t.Fatal(err)
					}
				}
				m.acknowledged(b)
			}
			s, q := any(), randomQuery(rng, now)
			m.check(t, s, tenant, q)
			checkNewest(t, s, q)
			checkPresence(t, s, randomLookups(rng, now-6*3_600_000, now), q.Matchers...)
		}
		for _, s := range stores {
			m.check(t, s, tenant, all())
			m.checkLabels(t, s)
			checkTables(t, s, stores[0])
		}
	}
}

// A node knows which times others were written to since a version.
func TestChangesOfOthers(t *testing.T) {
	stores := apart(t, newRig(t, nil), 2)
	reader, now := stores[2], time.Now().UnixMilli()
	write := func(node int, at int64) {
		if _, err := stores[node].Append(t.Context(), tenant, floats("m", at)); err != nil {
			t.Fatal(err)
		}
	}
	changed := func(v series.Version, minT, maxT int64) []series.TimeRange {
		_, changed, err := reader.ChangedSince(t.Context(), tenant, v, series.Query{MinT: minT, MaxT: maxT})
		if err != nil {
			t.Fatal(err)
		}
		return changed[0]
	}
	version := func() series.Version {
		v, err := reader.VersionOf(t.Context(), tenant)
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
	const hour = 3_600_000
	version() // From now on memory takes note.
	write(0, now-2*hour)
	v := version()
	if found := changed(v, 0, now); len(found) != 0 {
		t.Errorf("nothing was written, but %v are said to have changed", found)
	}
	write(1, now-hour)
	if found := changed(v, 0, now); len(found) != 1 || found[0].MinT > now-hour || found[0].MaxT < now-hour || found[0].MinT < now-hour-60_000 {
		t.Errorf("one sample of an hour ago was written, and %v are said to have changed", found)
	}
	if found := changed(v, 0, now-2*hour+60_000); len(found) != 0 {
		t.Errorf("%v are said to have changed before it", found)
	}
	all := []series.TimeRange{{MaxT: now}}
	if found := changed(series.Version{Catalog: v.Catalog}, 0, now); !slices.Equal(found, all) {
		t.Errorf("of a version without others, %v are said to have changed", found)
	}
	v = version()
	answeredBy.Add(1)
	if found := changed(v, 0, now); !slices.Equal(found, all) {
		t.Errorf("another node has answered, whose memory may be ahead or behind, and %v are said to have changed", found)
	}
}

func deleteFrom(t *testing.T, rng *rand.Rand, s *Store, m *model, now int64) {
	t.Helper()
	minT := now - rng.Int64N(6*3_600_000)
	maxT := minT + rng.Int64N(3_600_000)
	matchers := []*promlabels.Matcher{promlabels.MustNewMatcher(promlabels.MatchEqual, "__name__", fmt.Sprintf("metric_%d", rng.IntN(9)))}
	if _, err := s.Delete(t.Context(), tenant, minT, maxT, matchers); err != nil {
		t.Fatal(err)
	}
	m.deleted(minT, maxT, matchers)
}

func checkTables(t *testing.T, a, b *Store) {
	t.Helper()
	ofA, err := a.Tables(t.Context(), tenant)
	if err != nil {
		t.Fatal(err)
	}
	ofB, err := b.Tables(t.Context(), tenant)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(ofA, ofB); diff != "" || len(ofA) == 0 {
		t.Errorf("%d tables: %s", len(ofA), diff)
	}
}

func TestExemplarsOfOtherNodes(t *testing.T) {
	r := newRig(t, nil)
	stores := apart(t, r, 1)
	b := floats("a", 1000)
	b.Entries[0].Exemplars = 1
	b.Exemplars = []series.Exemplar{{T: 1000, V: 1, Labels: promlabels.FromStrings("trace", "x")}}
	if _, err := stores[0].Append(t.Context(), tenant, b); err != nil {
		t.Fatal(err)
	}
	ask := func(s *Store) []series.ExemplarSeries {
		t.Helper()
		found, err := s.SelectExemplars(t.Context(), tenant, 0, 2000, all().Matchers, all().Matchers)
		if err != nil {
			t.Fatal(err)
		}
		return found
	}
	want := ask(stores[0])
	if diff := cmp.Diff(want, ask(stores[1]), cmp.Comparer(promlabels.Equal)); diff != "" || len(want) != 1 {
		t.Errorf("%d series: %s", len(want), diff)
	}
}

// lost is a node that does not answer.
type lost struct{}

func (lost) Turns() uint64 { return 0 }

func (lost) Ask(context.Context, []byte, func([]byte) error) error {
	return fmt.Errorf("no connection to node x: %w", series.ErrNotReady)
}

// Whoever wants it gets an answer without what a lost node has, and is told so.
func TestPartialAnswers(t *testing.T) {
	r := newRig(t, func(o *Options) {
		o.Others = func(series.Tenant) []shardrpc.Shard { return []shardrpc.Shard{lost{}} }
	})
	r.append(floats("here", 1000))
	names := func(ctx context.Context) ([]string, error) {
		set, err := r.store.Select(ctx, tenant, all())
		if err != nil {
			return nil, err
		}
		defer set.Close()
		var found []string
		for set.Next() {
			found = append(found, set.At().Labels().Get("__name__"))
		}
		return found, set.Err()
	}
	if _, err := names(t.Context()); !errors.Is(err, series.ErrNotReady) {
		t.Errorf("without a node: %v", err)
	}
	ctx := series.WithPartial(t.Context())
	if found, err := names(ctx); err != nil || len(found) != 1 {
		t.Errorf("partial answer: %v, %v", found, err)
	}
	if lack := series.PartialOf(ctx).Lack(); len(lack) != 1 || !strings.Contains(lack[0], "node x") {
		t.Errorf("what is missing: %q", lack)
	}
	if found, err := r.store.LabelValues(ctx, tenant, "__name__", all()); err != nil || len(found) != 1 {
		t.Errorf("partial labels: %v, %v", found, err)
	}
}
