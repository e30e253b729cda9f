package pipeline

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/relabel"
	"go.yaml.in/yaml/v3"

	"herringbone/storage/series"
)

// rules reads them as the configuration does.
func rules(t testing.TB, text string) []*relabel.Config {
	t.Helper()
	var list []*relabel.Config
	if err := yaml.Unmarshal([]byte(text), &list); err != nil {
		t.Fatal(err)
	}
	for _, r := range list {
		if err := r.Validate(model.UTF8Validation); err != nil {
			t.Fatal(err)
		}
	}
	return list
}

// stored are the series of batches with their samples, as text.
type stored []string

func (s *stored) Append(_ context.Context, _ series.Tenant, b *series.Batch) (series.Written, error) {
	scratch, left := labels.NewScratchBuilder(8), *b
	for _, e := range b.Entries {
		ls, err := series.ParseKey(e.Key, &scratch, series.Limits{})
		text := ls.String()
		if err != nil {
			text = err.Error()
		}
		for _, x := range left.Samples[:e.Samples] {
			text += fmt.Sprint(" ", x.V)
		}
		text += strings.Repeat(" exemplar", int(e.Exemplars))
		left.Samples, left.Exemplars = left.Samples[e.Samples:], left.Exemplars[e.Exemplars:]
		*s = append(*s, text)
	}
	return series.Written{Samples: len(b.Samples), Exemplars: len(b.Exemplars)}, nil
}

// numbered has one series for each set of labels, with 0, 1, 2 … samples and an exemplar.
func numbered(sets ...labels.Labels) *series.Batch {
	b := &series.Batch{}
	for i, ls := range sets {
		b.Entries = append(b.Entries, series.Entry{Key: series.AppendKey(nil, ls), Samples: int32(i), Exemplars: 1})
		for n := range i {
			b.Samples = append(b.Samples, series.Sample{V: float64(10*i + n)})
		}
		b.Exemplars = append(b.Exemplars, series.Exemplar{})
	}
	return b
}

// What the rules do to each series is done to its samples and no others, the first time and later.
func TestRelabel(t *testing.T) {
	const text = `
- { source_labels: [__name__], regex: debug_.*, action: drop }
- { target_label: region, replacement: eu }
- { regex: pod, action: labeldrop }
`
	of := labels.FromStrings
	batch := numbered(of("__name__", "a"), of("__name__", "debug_x"), of("__name__", "b", "pod", "1", "z", "2"), of("__name__", "c", "region", "eu"), of("no", "name"))
	want := stored{`{__name__="a", region="eu"} exemplar`, `{__name__="b", region="eu", z="2"} 20 21 exemplar`, `{__name__="c", region="eu"} 30 31 32 exemplar`, `series has no __name__ label 40 41 42 43 exemplar`}
	var got stored
	sink := testPipeline(&got)
	configure(t, sink, Settings{RelabelRules: rules(t, text), RelabelCacheBytes: 1 << 20})
	for range 2 {
		got = nil
		w, err := sink.Append(t.Context(), "a", batch)
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Errorf("%v (-want +got):\n%s", err, diff)
		}
		if w.Samples != 9 || w.Exemplars != 4 || w.Dropped != (series.Counts{Samples: 1, Exemplars: 1}) {
			t.Errorf("written %+v", w)
		}
	}
	if n := testutil.ToFloat64(sink.metrics.dropped); n != 2 {
		t.Errorf("%v samples were dropped", n)
	}
	if diff := cmp.Diff(numbered(of("__name__", "a")).Entries, batch.Entries[:1]); diff != "" {
		t.Errorf("the batch is its caller's: %s", diff)
	}
}

// Series that the rules make equal are stored, and the log says so once.
func TestRelabelMerges(t *testing.T) {
	var log bytes.Buffer
	var got stored
	sink := New(Options{Store: &got, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	configure(t, sink, Settings{RelabelRules: rules(t, `[{ regex: pod, action: labeldrop }]`), RelabelCacheBytes: 1 << 20})
	of := labels.FromStrings
	for _, ls := range []labels.Labels{of("__name__", "a", "pod", "1"), of("__name__", "b"), of("__name__", "a", "pod", "2"), of("__name__", "b", "pod", "1"), of("__name__", "a", "pod", "1")} {
		if _, err := sink.Append(t.Context(), "a", numbered(ls)); err != nil {
			t.Fatal(err)
		}
	}
	if n := testutil.ToFloat64(sink.metrics.merged); n != 2 || len(got) != 5 {
		t.Errorf("%v series became others, %d are stored", n, len(got))
	}
	if text := log.String(); strings.Count(text, "\n") != 1 || !strings.Contains(text, `pod=\"2\"`) || !strings.Contains(text, `becomes="{__name__=\"a\"}"`) {
		t.Errorf("log: %s", text)
	}
}

// The cache is bounded in bytes, holds no rejected series, and survives a reload that keeps the rules.
func TestRelabelCache(t *testing.T) {
	const size, text = 100_000, `[{ regex: "a|z", action: labeldrop }]`
	p := testPipeline(rejecting{})
	configure(t, p, Settings{RelabelRules: rules(t, text), RelabelCacheBytes: size})
	write := func(metric string) int64 {
		for i := range 100 {
			if _, err := p.Append(t.Context(), "a", batchOf(labels.FromStrings("__name__", metric, "a", "1", "id", fmt.Sprint(i, strings.Repeat("x", 8000)), "z", "1"))); err != nil {
				t.Fatal(err)
			}
		}
		return p.settings.Load().relabeler.cacheBytes()
	}
	if n := write("limited"); n != 0 {
		t.Errorf("rejected series take %d bytes", n)
	}
	if n := write("stored"); n > size || n < size-9000 {
		t.Errorf("the cache has %d bytes, want nearly %d", n, size)
	}
	configure(t, p, Settings{RelabelRules: rules(t, text), RelabelCacheBytes: size})
	if p.settings.Load().relabeler.cacheBytes() == 0 {
		t.Error("a reload with the same rules emptied the cache")
	}
	configure(t, p, Settings{RelabelRules: rules(t, `[{ regex: "a", action: labeldrop }]`), RelabelCacheBytes: size})
	if p.settings.Load().relabeler.cacheBytes() != 0 {
		t.Error("the cache outlives its rules")
	}
}

type discard struct{}

func (discard) Append(context.Context, series.Tenant, *series.Batch) (series.Written, error) {
	return series.Written{}, nil
}

// joinRule makes a label that is 17 times as long as the label a.
var joinRule = "[{source_labels: [a" + strings.Repeat(", a", 16) + "], separator: '', target_label: joined}]"

func TestRelabelHugeLabel(t *testing.T) {
	var got stored
	sink := testPipeline(&got)
	configure(t, sink, Settings{RelabelRules: rules(t, joinRule), RelabelCacheBytes: 1 << 20})
	batch := numbered(labels.FromStrings("__name__", "huge", "a", strings.Repeat("x", 1<<20)), labels.FromStrings("__name__", "ok"))
	w, err := sink.Append(t.Context(), "a", batch)
	if err != nil || len(w.Rejected) != 1 || !strings.Contains(w.Rejected[0].Example, `label "joined"`) || w.Dropped != (series.Counts{}) {
		t.Errorf("%+v, %v", w, err)
	}
	wantLines(t, got, `{__name__="ok"} 10 exemplar`)
}

func wantLines(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("stored:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}
