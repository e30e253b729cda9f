package pipeline

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/internal/seed"
	"herringbone/remote/remotetest"
	"herringbone/storage/limits"
	"herringbone/storage/series"
	"herringbone/storage/usage"
)

func configure(t testing.TB, p *Pipeline, s Settings) {
	t.Helper()
	if err := p.Configure(s); err != nil {
		t.Fatal(err)
	}
}

// batchOf has one current sample for each label set.
func batchOf(sets ...labels.Labels) *series.Batch {
	b := &series.Batch{}
	for _, ls := range sets {
		b.Entries = append(b.Entries, series.Entry{Key: series.AppendKey(nil, ls), Samples: 1})
		b.Samples = append(b.Samples, series.Sample{T: now.UnixMilli()})
	}
	return b
}

// rejecting is a store at its series limit: it rejects the metric "limited".
type rejecting struct{}

func (rejecting) Append(_ context.Context, _ series.Tenant, b *series.Batch) (series.Written, error) {
	w := series.Written{Repeated: true}
	for _, e := range b.Entries {
		if name, _, _ := series.FindLabel(e.Key, metricName); string(name) == "limited" {
			w.Reject(series.ReasonLimit, e.Len(), func() string { return "limit" })
			w.RejectedKeys = append(w.RejectedKeys, series.HashKey(e.Key))
			continue
		}
		w.Samples, w.Histograms, w.Exemplars = w.Samples+int(e.Samples), w.Histograms+int(e.Histograms), w.Exemplars+int(e.Exemplars)
	}
	return w, nil
}

func rejectedCounts(w series.Written) map[series.Reason]int {
	counts := map[series.Reason]int{}
	for _, r := range w.Rejected {
		counts[r.Reason] = r.Count
	}
	return counts
}

// accountingModel works out, one sample at a time, what the pipeline of TestAccounting should do.
type accountingModel struct {
	batch    series.Batch
	counts   map[string]int
	stored   map[string]float64 // By series and timestamp.
	rejected []int              // Indexes of samples.
}

func (m *accountingModel) addSeries(rng *rand.Rand) {
	metric := []string{"a", "b", "debug", "limited"}[rng.IntN(4)]
	replica, x := []string{"", "one", "two"}[rng.IntN(3)], rng.IntN(2)
	pairs := [][2]string{{metricName, metric}, {"cluster", "eu"}, {"__replica__", replica}, {"pod", fmt.Sprint(rng.IntN(2))}, {"x", fmt.Sprint(x)}, {"y", fmt.Sprint(1 - x)}}
	rng.Shuffle(len(pairs), func(i, j int) { pairs[i], pairs[j] = pairs[j], pairs[i] })
	e := series.Entry{Samples: 1 + rng.Int32N(4)}
	for _, l := range pairs {
		e.Key = series.AppendKeyLabel(e.Key, l[0], l[1])
	}
	m.batch.Entries = append(m.batch.Entries, e)
	for range e.Samples {
		s := series.Sample{T: now.Add(-time.Duration(rng.IntN(8)) * 10 * time.Minute).UnixMilli(), V: rng.Float64()}
		if rng.IntN(20) == 0 {
			s.Start = math.MinInt64
		}
		slot := fmt.Sprintf(`{__name__=%q, cluster="eu", x="%d", y="%d"} %d`, metric, x, 1-x, s.T)
		_, repeated := m.stored[slot]
		var outcome string
		switch {
		case replica == "two":
			outcome = "deduplicated"
		case metric == "debug":
			outcome = "dropped"
		case s.Start != 0:
			outcome = string(series.ReasonTime)
		case s.T < now.Add(-time.Hour).UnixMilli():
			outcome = string(series.ReasonTooOld)
		case metric == "limited":
			outcome = string(series.ReasonLimit)
		case repeated:
			outcome, m.stored[slot] = "overwritten", s.V
		default:
			outcome, m.stored[slot] = "stored", s.V
		}
		if m.counts[outcome]++; slices.Contains(series.Reasons, series.Reason(outcome)) {
			m.rejected = append(m.rejected, len(m.batch.Samples))
		}
		m.batch.Samples = append(m.batch.Samples, s)
	}
}

// Every sample has exactly one outcome, and the forwarder gets exactly the stored ones.
func TestAccounting(t *testing.T) {
	rng := seed.Rand(t)
	var forwarded map[string]float64
	p := New(Options{Store: rejecting{}, Elect: newBallot().elect, Now: func() time.Time { return now }, Forward: func(_ series.Tenant, b *series.Batch) {
		samples := b.Samples
		for _, e := range b.Entries {
			for _, s := range samples[:e.Samples] {
				forwarded[fmt.Sprint(remotetest.KeyText(e.Key), " ", s.T)] += s.V
			}
			samples = samples[e.Samples:]
		}
	}})
	ha := enabledHATracker()
	ha.FailoverTimeout = time.Hour
	configure(t, p, Settings{
		HATracker: ha, Retention: func(series.Tenant) time.Duration { return time.Hour }, RelabelCacheBytes: 4000,
		RelabelRules: rules(t, `[{ source_labels: [__name__], regex: debug, action: drop }, { regex: pod, action: labeldrop }]`),
	})
	overwritten := 0
	for range 200 {
		forwarded = map[string]float64{} // Replica one is elected, and its last write was stored.
		if _, err := p.Append(t.Context(), "a", batchOf(labels.FromStrings(metricName, "up", "cluster", "eu", "__replica__", "one"))); err != nil {
			t.Fatal(err)
		}
		m := accountingModel{counts: map[string]int{"stored": 0, "overwritten": 0, "deduplicated": 0, "dropped": 0}, stored: map[string]float64{}}
		for range rng.IntN(100) {
			m.addSeries(rng)
		}
		var rejected []int
		forwarded = map[string]float64{}
		before := remotetest.ContentOf(&m.batch)
		w, err := p.Write(t.Context(), Write{Tenant: "a", Batch: &m.batch, OnReject: func(_ bool, i int) { rejected = append(rejected, i) }})
		if err != nil {
			t.Fatal(err)
		}
		got := map[string]int{"stored": w.Samples, "overwritten": w.Overwritten.Samples, "deduplicated": w.Deduplicated.Samples, "dropped": w.Dropped.Samples}
		for reason, n := range rejectedCounts(w) {
			got[string(reason)] = n
		}
		slices.Sort(rejected)
		if d := cmp.Diff(m.counts, got) + cmp.Diff(m.stored, forwarded) + cmp.Diff(m.rejected, rejected) + cmp.Diff(before, remotetest.ContentOf(&m.batch)); d != "" {
			t.Fatal(d)
		}
		overwritten += m.counts["overwritten"]
	}
	if got := testutil.ToFloat64(p.metrics.overwritten); got != float64(overwritten) || got == 0 {
		t.Errorf("the metric counts %v overwritten samples, want %d", got, overwritten)
	}
}

// Of several samples with one timestamp, the one that is forwarded is the one that the store keeps.
func TestOverwrittenFollowsTheStore(t *testing.T) {
	stale, h := math.Float64frombits(value.StaleNaN), &histogram.Histogram{Count: 1, ZeroCount: 1}
	b := &series.Batch{
		Entries:    []series.Entry{{Key: series.AppendKeyLabel(nil, metricName, "m"), Samples: 3, Histograms: 1}},
		Samples:    []series.Sample{{T: 1, V: 7}, {T: 1, V: stale}, {T: 2, V: 8}},
		Histograms: []series.Histogram{{T: 2, H: h}},
	}
	var got remotetest.Content
	w, err := New(Options{Store: rejecting{}, Forward: func(_ series.Tenant, b *series.Batch) { got = remotetest.ContentOf(b) }}).Append(t.Context(), "a", b)
	want := []string{`{__name__="m"}` + remotetest.SampleText(b.Samples[0]) + remotetest.HistogramText(b.Histograms[0])}
	if err != nil || w.Samples != 1 || w.Histograms != 1 || w.Overwritten != (series.Counts{Samples: 2}) || !slices.Equal(got.Series, want) {
		t.Errorf("%+v, %v; forwarded %q", w, err, got.Series)
	}
}

// The origin decides which stages apply.
func TestOrigins(t *testing.T) {
	for origin, want := range map[series.Origin]struct {
		stored             string
		limited, forwarded bool
	}{
		series.OriginLive:   {`{__name__="m", cluster="eu"}`, true, true},
		series.OriginImport: {`{__name__="m", __replica__="a", cluster="eu"}`, true, true},
		series.OriginRule:   {`{__name__="m", __replica__="a", cluster="eu", pod="1"}`, false, true},
		series.OriginSelf:   {`{__name__="m", __replica__="a", cluster="eu", pod="1"}`, false, false},
	} {
		var got stored
		forwarded := false
		p := New(Options{
			Store: &got, Elect: newBallot().elect, Forward: func(_ series.Tenant, b *series.Batch) { forwarded = b.Origin == origin },
			Limits: limits.New(limits.Options{Of: func(series.Tenant) *limits.Limits { return &limits.Limits{BytesPerSecond: 1} }}),
		})
		configure(t, p, Settings{HATracker: enabledHATracker(), RelabelRules: rules(t, `[{ regex: pod, action: labeldrop }]`)})
		b := batchOf(labels.FromStrings(metricName, "m", "__replica__", "a", "cluster", "eu", "pod", "1"))
		b.Origin = origin
		if _, err := p.Append(t.Context(), "a", b); err != nil || got[0] != want.stored+" 0" || forwarded != want.forwarded {
			t.Errorf("origin %d: stored %q, forwarded %v, %v", origin, got, forwarded, err)
		}
		if _, err := p.Append(t.Context(), "a", b); errors.Is(err, series.ErrLimit) != want.limited {
			t.Errorf("origin %d, above the rate limit: %v", origin, err)
		}
	}
}

func TestWithoutForwarding(t *testing.T) {
	var got stored
	p := New(Options{Store: &got, Forward: func(series.Tenant, *series.Batch) { t.Error("the batch was forwarded") }})
	b := batchOf(labels.FromStrings(metricName, "m"))
	b.Origin = series.OriginRule
	if _, err := p.WithoutForwarding().Append(t.Context(), "a", b); err != nil || len(got) != 1 {
		t.Errorf("stored %q, %v", got, err)
	}
}

func TestAllOrNothing(t *testing.T) {
	good := labels.FromStrings(metricName, "good")
	for name, tt := range map[string]struct {
		other    labels.Labels
		old      bool
		decoder  series.Reason
		stored   int
		rejected map[series.Reason]int
	}{
		"valid":          {other: labels.FromStrings(metricName, "other"), stored: 2},
		"string field":   {other: labels.FromStrings(metricName, "other"), decoder: series.ReasonText, stored: 2, rejected: map[series.Reason]int{series.ReasonText: 1}},
		"bad line":       {other: good, decoder: series.ReasonUntranslated, rejected: map[series.Reason]int{series.ReasonUntranslated: 1, series.ReasonAborted: 2}},
		"too old":        {other: good, old: true, rejected: map[series.Reason]int{series.ReasonTooOld: 1, series.ReasonAborted: 1}},
		"no name":        {other: labels.FromStrings("a", "b"), rejected: map[series.Reason]int{series.ReasonLabels: 1, series.ReasonAborted: 1}},
		"node's limit":   {other: labels.FromStrings(metricName, "a_very_long_name"), rejected: map[series.Reason]int{series.ReasonLabels: 1, series.ReasonAborted: 1}},
		"tenant's limit": {other: labels.FromStrings(metricName, "m", "a", "b"), rejected: map[series.Reason]int{series.ReasonLimit: 1, series.ReasonAborted: 1}},
		"active series":  {other: labels.FromStrings(metricName, "limited"), stored: 1, rejected: map[series.Reason]int{series.ReasonLimit: 1}},
	} {
		p := New(Options{
			Store: rejecting{}, Now: func() time.Time { return now },
			Limits: limits.New(limits.Options{Of: func(series.Tenant) *limits.Limits { return &limits.Limits{LabelsPerSeries: 1} }}),
		})
		configure(t, p, Settings{LabelLimits: series.Limits{ValueLength: 10}, Retention: func(series.Tenant) time.Duration { return time.Hour }})
		write := Write{Tenant: "a", Batch: batchOf(good, tt.other), AllOrNothing: true}
		if tt.old {
			write.Batch.Samples[1].T = 1
		}
		if tt.decoder != "" {
			write.Rejected = []series.Rejection{{Reason: tt.decoder, Count: 1}}
		}
		if w, err := p.Write(t.Context(), write); err != nil || w.Samples != tt.stored || fmt.Sprint(rejectedCounts(w)) != fmt.Sprint(tt.rejected) {
			t.Errorf("%s: %+v, %v", name, w, err)
		}
	}
}

// A batch that is stored as it is reaches the store and the forwarder without being copied.
func TestUnchangedBatchIsNotCopied(t *testing.T) {
	b, calls := batchOf(labels.FromStrings(metricName, "a"), labels.FromStrings(metricName, "b")), 0
	same := func(_ series.Tenant, got *series.Batch) {
		if got == b {
			calls++
		}
	}
	store := sinkFunc(func(got *series.Batch) (series.Written, error) {
		same("", got)
		return series.Written{Samples: 2}, nil
	})
	if _, err := New(Options{Store: store, Forward: same}).Append(t.Context(), "a", b); err != nil || calls != 2 {
		t.Errorf("%d of 2 stages got the caller's batch, %v", calls, err)
	}
}

// Usage counts the samples that the decoder, the pipeline and the store reject, but not exemplars.
func TestUsageComesFromTheResult(t *testing.T) {
	var meter usage.Meter
	p := New(Options{
		Store: rejecting{}, Meter: &meter, Limits: limits.New(limits.Options{Of: func(series.Tenant) *limits.Limits { return &limits.Limits{BytesPerSecond: 1} }}),
	})
	write := Write{
		Tenant: "a", Batch: batchOf(labels.FromStrings(metricName, "good"), labels.FromStrings(metricName, "limited")),
		Rejected: []series.Rejection{{Reason: series.ReasonFuture, Count: 10}, {Reason: series.ReasonExemplar, Count: 100}},
	}
	if _, err := p.Write(t.Context(), write); err != nil {
		t.Fatal(err)
	}
	if _, err := p.Write(t.Context(), write); !errors.Is(err, series.ErrLimit) {
		t.Fatal(err)
	}
	var total usage.Figures
	for _, day := range meter.Drain() {
		total.Add(&day.All, 1)
	}
	if total[usage.Refused] != 10+1+2 || total[usage.ReceivedBytes] != int64(write.Batch.Bytes()) {
		t.Errorf("usage %+v", total)
	}
}

// A client that disconnects while its write is being stored does not keep it from being forwarded.
func TestPipelineForwardsAfterDisconnect(t *testing.T) {
	var gone error
	store := sinkFunc(func(b *series.Batch) (series.Written, error) {
		gone = context.Canceled
		return series.Written{Samples: 1, Rejected: []series.Rejection{{Reason: series.ReasonLimit, Count: 1}}, RejectedKeys: []uint64{series.HashKey(b.Entries[0].Key)}}, nil
	})
	forwarded := 0
	p := New(Options{Store: store, Forward: func(_ series.Tenant, b *series.Batch) { forwarded += len(b.Samples) }})
	batch := batchOf(labels.FromStrings("__name__", "rejected"), labels.FromStrings("__name__", "stored"))
	if _, err := p.Write(t.Context(), Write{Tenant: series.DefaultTenant, Batch: batch, Reserve: func(int64) error { return gone }}); err != nil || forwarded != 1 {
		t.Errorf("%d samples were forwarded, want 1; error %v", forwarded, err)
	}
}

// The metric name of a series is copied once, not for each rejected sample.
func TestPipelineRejectsSamplesInLinearTime(t *testing.T) {
	const samples = 1000
	batch := batchOf(labels.FromStrings("__name__", strings.Repeat("m", 10_000)))
	batch.Samples, batch.Entries[0].Samples = slices.Repeat([]series.Sample{{T: math.MaxInt64}}, samples), samples
	p := New(Options{Store: discard{}})
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	w, err := p.Append(t.Context(), series.DefaultTenant, batch)
	runtime.ReadMemStats(&after)
	if err != nil || len(w.Rejected) != 1 || w.Rejected[0].Count != samples {
		t.Fatalf("result %+v, %v", w, err)
	}
	if n := after.TotalAlloc - before.TotalAlloc; n > samples*10_000/4 {
		t.Errorf("rejecting %d samples allocated %d bytes", samples, n)
	}
}

var now = time.UnixMilli(1_700_000_000_000).UTC()

func testPipeline(s series.Sink) *Pipeline {
	return New(Options{Store: s, Now: func() time.Time { return now }})
}

// What the store keeps of a failed write is forwarded and counted.
func TestFailedWriteStoredInPart(t *testing.T) {
	b := batchOf(labels.FromStrings(metricName, "old"), labels.FromStrings(metricName, "new"), labels.FromStrings(metricName, "invalid"))
	store := sinkFunc(func(*series.Batch) (series.Written, error) {
		return series.Written{
			Samples: 1, FailedKeys: []uint64{series.HashKey(b.Entries[1].Key)}, RejectedKeys: []uint64{series.HashKey(b.Entries[2].Key)},
		}, series.ErrOverload
	})
	var forwarded []string
	p := New(Options{Store: store, Forward: func(_ series.Tenant, b *series.Batch) {
		for _, e := range b.Entries {
			name, _, _ := series.FindLabel(e.Key, metricName)
			forwarded = append(forwarded, string(name))
		}
	}})
	if _, err := p.Append(t.Context(), "a", b); !errors.Is(err, series.ErrOverload) {
		t.Errorf("error %v", err)
	}
	if written := testutil.ToFloat64(p.metrics.samples); written != 1 || !slices.Equal(forwarded, []string{"old"}) {
		t.Errorf("%v samples counted as written, forwarded %v", written, forwarded)
	}
}

type sinkFunc func(*series.Batch) (series.Written, error)

func (f sinkFunc) Append(_ context.Context, _ series.Tenant, b *series.Batch) (series.Written, error) {
	return f(b)
}
