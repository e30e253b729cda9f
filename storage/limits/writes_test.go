package limits

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// kept is a sink that remembers the last batch, and whatever else is done meanwhile.
type kept struct {
	batch     *series.Batch
	meanwhile func()
}

func (k *kept) Append(_ context.Context, _ series.Tenant, b *series.Batch) (series.Written, error) {
	k.batch = b
	if k.meanwhile != nil {
		k.meanwhile()
	}
	return series.Written{Samples: len(b.Samples), Exemplars: len(b.Exemplars)}, nil
}

// batch has n samples and as many exemplars of one series.
func batch(n int) *series.Batch {
	key := series.AppendKeyLabel(nil, "__name__", "a")
	return &series.Batch{
		Entries: []series.Entry{{Key: key, Samples: int32(n), Exemplars: int32(n)}},
		Samples: make([]series.Sample, n), Exemplars: make([]series.Exemplar, n),
	}
}

// refused fails if err is not that of a limit which names it, the tenant and the value.
func refused(t *testing.T, err error, after time.Duration, parts ...string) {
	t.Helper()
	if limit, ok := errors.AsType[*Error](err); !ok || !errors.Is(err, series.ErrLimit) || limit.After != after {
		t.Fatalf("%v, want a limit for %v", err, after)
	}
	for _, part := range parts {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("%q does not say %q", err, part)
		}
	}
}

// A tenant may write its limit on the average, whatever the size of its requests, and others are not affected.
func TestSamplesPerSecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		most := &Limits{SamplesPerSecond: 100}
		g := New(Options{Of: func(name series.Tenant) *Limits {
			if name == "free" {
				return &Limits{}
			}
			return most
		}})
		s := g.Sink(&kept{})
		write := func(name series.Tenant, n int) error {
			_, err := s.Append(t.Context(), name, batch(n))
			return err
		}
		if err := errors.Join(write("a", 10), write("a", 5000), write("b", 1), write("free", 1_000_000)); err != nil {
			t.Fatal(err)
		}
		refused(t, write("a", 1), 40*time.Second+100*time.Millisecond, "tenant a ", "100 samples per second", "limits.samples_per_second")
		refused(t, g.CheckWrite("a"), 40*time.Second+100*time.Millisecond)
		if err := errors.Join(write("b", 1), write("free", 1), g.CheckWrite("b"), g.CheckWrite("free")); err != nil {
			t.Error(err)
		}
		most = &Limits{SamplesPerSecond: 1000} // As by a reload.
		if err := write("a", 5000); err != nil {
			t.Error(err)
		}
	})
}

func TestOtherLimitsOfWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Limits
		stored := int64(0)
		g := New(Options{Of: func(series.Tenant) *Limits { return &l }, Stored: func(series.Tenant) int64 { return stored }})
		next := &kept{}
		s := g.Sink(next)
		write := func(n int) (series.Written, error) { return s.Append(t.Context(), "a", batch(n)) }

		l = Limits{BytesPerSecond: 1}
		if _, err := write(10); err != nil {
			t.Fatal(err)
		}
		_, err := write(1)
		refused(t, err, time.Minute, "1 B per second", "limits.bytes_per_second")

		l = Limits{RequestsInFlight: 1}
		var second error
		next.meanwhile = func() {
			next.meanwhile = nil
			_, second = write(1)
		}
		if _, err := write(1); err != nil {
			t.Error(err)
		}
		refused(t, second, time.Second, "1 concurrent write request ", "limits.requests_in_flight")
		if _, err := write(1); err != nil {
			t.Errorf("after the others: %v", err)
		}

		l, stored = Limits{StoredBytes: 50}, 50
		_, err = write(1)
		refused(t, err, time.Minute, "50 B ", "limits.stored_bytes")
		stored--
		if _, err := write(1); err != nil {
			t.Error(err)
		}

		l = Limits{ExemplarsPerSecond: 1}
		if w, err := write(20); err != nil || w.Exemplars != 20 {
			t.Errorf("%+v, %v", w, err)
		}
		b := batch(3)
		w, err := s.Append(t.Context(), "a", b)
		if err != nil || w.Samples != 3 || w.Exemplars != 0 || len(w.Rejected) != 1 || w.Rejected[0].Reason != series.ReasonExemplarLimit || w.Rejected[0].Count != 3 {
			t.Errorf("%+v, %v", w, err)
		}
		if next.batch.Entries[0].Exemplars != 0 || b.Entries[0].Exemplars != 3 {
			t.Error("the batch is its caller's, and what goes on has to fit together")
		}
	})
}

// A tenant near a limit is told of in the log, once, and by metrics; one that has gone is forgotten.
func TestNearLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		reg := prometheus.NewPedanticRegistry()
		l := &Limits{SamplesPerSecond: 100}
		g := New(Options{Of: func(series.Tenant) *Limits { return l }, Registerer: reg, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		s := g.Sink(&kept{})
		write := func(name series.Tenant, each int) {
			for range 200 {
				_, _ = s.Append(t.Context(), name, batch(each))
				time.Sleep(time.Second)
			}
		}
		write("far", 70)
		if log.Len() > 0 {
			t.Errorf("at 70 %%: %s", &log)
		}
		write("near", 90)
		if text := log.String(); strings.Count(text, "\n") != 1 || !strings.Contains(text, "tenant=near limit=limits.samples_per_second used_percent=9") {
			t.Errorf("log: %s", text)
		}
		if n := testutil.CollectAndCount(g, "herringbone_tenant_limit_used_ratio"); n != 2 {
			t.Errorf("%d tenants", n)
		}
		time.Sleep(idleTimeout)
		write("next", 1)
		if n := len(g.tenants); n != 1 {
			t.Errorf("%d tenants after a while", n)
		}
	})
}

// had are the counts of a tenant's series.
type had struct{ all, ofMetric, matching int }

func (h had) All() int                             { return h.all }
func (h had) OfMetric(string) int                  { return h.ofMetric }
func (h had) OfTeam(_, _ string) (int, int)        { return 0, 0 }
func (h had) Matching(s [][]*labels.Matcher) []int { return slices.Repeat([]int{h.matching}, len(s)) }

// A series that is new must be within the limits of its labels, and of each selector that it matches.
func TestMayAdd(t *testing.T) {
	l := &Limits{LabelsPerSeries: 3, LabelNameLength: 8, LabelValueLength: 5, ActiveSeries: 10, ActiveSeriesPerMetric: 5}
	l.AddSelector([]*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "ns", "dev")}, Selector{`{ns="dev"}`, 2})
	g := New(Options{Of: func(series.Tenant) *Limits { return l }})
	dev := labels.FromStrings("__name__", "up", "ns", "dev")
	for _, c := range []struct {
		ls   labels.Labels
		has  had
		want []string // Nothing: it may.
	}{
		{dev, had{9, 4, 1}, nil},
		{dev, had{9, 4, 2}, []string{"2 active series", `matching {ns="dev"}`, "limits.selectors"}},
		{labels.FromStrings("__name__", "up", "ns", "prod"), had{9, 4, 2}, nil},
		{dev, had{9, 5, 0}, []string{"5 active series for metric up", "limits.active_series_per_metric"}},
		{dev, had{10, 0, 0}, []string{"10 active series", "limits.active_series)"}},
		{labels.FromStrings("__name__", "up", "a", "1", "b", "1", "c", "1"), had{}, []string{"limit of 3", "with 4 labels", "limits.labels_per_series"}},
		{labels.FromStrings("__name__", "up", "nineBytes", "1"), had{}, []string{"nineBytes", "limits.label_name_length"}},
		{labels.FromStrings("__name__", "up", "a", "123456"), had{}, []string{`label "a"`, "limits.label_value_length"}},
	} {
		err := g.CheckNewSeries("a", c.ls, series.OriginRule, c.has) // These limits apply even to rules.
		if c.want == nil {
			if err != nil {
				t.Errorf("%s: %v", c.ls, err)
			}
			continue
		}
		refused(t, err, 0, c.want...)
	}
}

func TestAlertsMayExceedSeriesLimitsByATenth(t *testing.T) {
	l := &Limits{ActiveSeries: 100, ActiveSeriesPerMetric: 50}
	g := New(Options{Of: func(series.Tenant) *Limits { return l }})
	for _, c := range []struct {
		name, metric string
		from         series.Origin
		has          had
		accepted     bool
	}{
		{"an alert at the limit", "ALERTS", series.OriginRule, had{100, 50, 0}, true},
		{"its start time", "ALERTS_FOR_STATE", series.OriginRule, had{109, 54, 0}, true},
		{"beyond the headroom", "ALERTS", series.OriginRule, had{111, 0, 0}, false},
		{"beyond the metric's headroom", "ALERTS", series.OriginRule, had{0, 56, 0}, false},
		{"a recorded series", "job:up:sum", series.OriginRule, had{100, 0, 0}, false},
		{"a client's alert", "ALERTS", series.OriginLive, had{100, 0, 0}, false},
	} {
		if err := g.CheckNewSeries("a", labels.FromStrings("__name__", c.metric), c.from, c.has); (err == nil) != c.accepted {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

func TestRuleResultsAreOnlySubjectToTheQuota(t *testing.T) {
	most, stored := &Limits{SamplesPerSecond: 1, BytesPerSecond: 1, RequestsInFlight: 1, StoredBytes: 10}, int64(0)
	g := New(Options{Of: func(series.Tenant) *Limits { return most }, Stored: func(series.Tenant) int64 { return stored }})
	results := batch(5000)
	results.Origin = series.OriginRule
	client := func() {
		if _, err := g.Sink(&kept{}).Append(t.Context(), "a", batch(5000)); err != nil {
			t.Errorf("a client was rejected during a rule's write: %v", err)
		}
	}
	for _, next := range []*kept{{meanwhile: client}, {}} {
		if _, err := g.Sink(next).Append(t.Context(), "a", results); err != nil {
			t.Fatal(err)
		}
	}
	stored = 10
	_, err := g.Sink(&kept{}).Append(t.Context(), "a", results)
	refused(t, err, time.Minute, "stored_bytes")
}
