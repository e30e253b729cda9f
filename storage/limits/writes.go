package limits

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/human"
	"herringbone/storage/series"
)

// ofWrites reports whether any limit is to be looked at when a tenant writes.
func (l *Limits) ofWrites() bool {
	return l.SamplesPerSecond > 0 || l.BytesPerSecond > 0 || l.ExemplarsPerSecond > 0 || l.RequestsInFlight > 0 || l.StoredBytes > 0
}

// MayWrite returns an *Error if whatever the tenant writes now would be refused, so that nobody need read it.
func (g *Gate) MayWrite(t series.Tenant) error {
	l := g.opts.Of(t)
	if !l.ofWrites() {
		return nil
	}
	now := time.Now()
	a := g.account(t, now)
	defer a.done()
	return g.mayWrite(l, a, a.writes.Load()+1, now)
}

// mayWrite judges the last of so many writes.
func (g *Gate) mayWrite(l *Limits, a *account, writes int64, now time.Time) error {
	if l.RequestsInFlight > 0 {
		if writes > l.RequestsInFlight {
			return a.refuse(requestsInFlight, time.Second, "has reached its limit of %s", human.Count(l.RequestsInFlight, "concurrent write request"))
		}
		a.note(requestsInFlight, float64(writes), float64(l.RequestsInFlight), now)
	}
	if l.StoredBytes > 0 {
		stored := g.opts.Stored(a.tenant)
		if stored >= l.StoredBytes {
			return a.refuse(storedBytes, time.Minute, "stores %s and has reached its limit of %s", human.Bytes(stored), human.Bytes(l.StoredBytes))
		}
		a.note(storedBytes, float64(stored), float64(l.StoredBytes), now)
	}
	for k, most := range [...]int64{samplesPerSecond: l.SamplesPerSecond, bytesPerSecond: l.BytesPerSecond} {
		if most == 0 {
			continue
		}
		if after := a.rates[k].full(g.part(most), now); after > 0 {
			return a.refuse(kind(k), after, "exceeded its rate limit of %s per second%s", [...]string{human.Count(most, "sample"), human.Bytes(most)}[k], g.shared())
		}
	}
	return nil
}

// part is what this node allows of a limit that all nodes share.
func (g *Gate) part(most int64) float64 { return float64(most) / float64(max(1, g.opts.Writers())) }

func (g *Gate) shared() string {
	if n := g.opts.Writers(); n > 1 {
		return fmt.Sprintf(", divided evenly among %d nodes", n)
	}
	return ""
}

// Sink returns a sink that gives next what the limits of its tenant allow. What other nodes send, and the node's own
// metrics, do not pass it.
//
// Errors are those of next, or an *Error: then nothing was written.
func (g *Gate) Sink(next series.Sink) series.Sink { return &sink{g, next} }

type sink struct {
	*Gate
	next series.Sink
}

// Append implements series.Sink.
func (s *sink) Append(ctx context.Context, t series.Tenant, b *series.Batch) (series.Written, error) {
	s.active.observe(t)
	l := s.opts.Of(t)
	if !l.ofWrites() {
		return s.next.Append(ctx, t, b)
	}
	now := time.Now()
	a := s.account(t, now)
	defer a.done()
	if b.Origin == series.OriginRule { // Rules do not compete with clients for rates or concurrent writes.
		if err := s.mayWrite(&Limits{StoredBytes: l.StoredBytes}, a, 0, now); err != nil {
			return series.Written{}, err
		}
		return s.next.Append(ctx, t, b)
	}
	writes := a.writes.Add(1)
	defer a.writes.Add(-1)
	if err := s.mayWrite(l, a, writes, now); err != nil {
		return series.Written{}, err
	}
	if l.SamplesPerSecond > 0 {
		a.take(samplesPerSecond, len(b.Samples)+len(b.Histograms), s.part(l.SamplesPerSecond), now)
	}
	if l.BytesPerSecond > 0 {
		a.take(bytesPerSecond, b.Bytes(), s.part(l.BytesPerSecond), now)
	}
	if l.ExemplarsPerSecond == 0 || len(b.Exemplars) == 0 {
		return s.next.Append(ctx, t, b)
	}
	if most := s.part(l.ExemplarsPerSecond); a.rates[exemplarsPerSecond].full(most, now) <= 0 {
		a.take(exemplarsPerSecond, len(b.Exemplars), most, now)
		return s.next.Append(ctx, t, b)
	}
	w, err := s.next.Append(ctx, t, withoutExemplars(b))
	if err == nil || w.StoredAny() {
		a.uses[exemplarsPerSecond].refused.Add(int64(len(b.Exemplars)))
		w.Reject(series.ReasonExemplarLimit, len(b.Exemplars), func() string {
			return fmt.Sprintf("tenant %s exceeded its rate limit of %s per second%s (limits.%s)", t, human.Count(l.ExemplarsPerSecond, "exemplar"), s.shared(), exemplarsPerSecond)
		})
	}
	return w, err
}

// Counts are the series that a tenant has: those of head.Counts.
type Counts interface {
	All() int
	OfMetric(name string) int
	Matching(selectors [][]*labels.Matcher) []int
}

// BoundsActiveSeries reports whether any limit depends on the tenant's active series.
func (l *Limits) BoundsActiveSeries() bool {
	return l.ActiveSeries > 0 || l.ActiveSeriesPerMetric > 0 || len(l.Selectors) > 0
}

// ofSeries reports whether any limit is to be looked at for a new series.
func (l *Limits) ofSeries() bool {
	return l.BoundsActiveSeries() || l.LabelsPerSeries > 0 || l.LabelNameLength > 0 || l.LabelValueLength > 0
}

// MayAdd returns an *Error if a tenant may not have a new series, or no more of its kind: see head.Registry.
func (g *Gate) MayAdd(t series.Tenant, ls labels.Labels, has Counts) error {
	l := g.opts.Of(t)
	if !l.ofSeries() {
		return nil
	}
	now := time.Now()
	a := g.account(t, now)
	defer a.done()
	if err := a.mayHave(l, ls); err != nil {
		return err
	}
	metric, shards := ls.Get(labels.MetricName), g.shards()
	// one judges a limit of which so many are used; what they are of is for people.
	one := func(k kind, has int, limit int64, of string) error {
		n, most := float64(has), float64(limit)/shards
		if n >= most {
			return a.refuse(k, 0, "has reached its limit of %d active series%s; rejected a new series of metric %s", limit, of, metric)
		}
		a.note(k, n+1, most, now)
		return nil
	}
	if l.ActiveSeries > 0 {
		if err := one(activeSeries, has.All(), l.ActiveSeries, ""); err != nil {
			return err
		}
	}
	if l.ActiveSeriesPerMetric > 0 {
		if err := one(activeSeriesPerMetric, has.OfMetric(metric), l.ActiveSeriesPerMetric, " for metric "+metric); err != nil {
			return err
		}
	}
	for i, s := range l.Selectors {
		if !series.Matches(ls, l.matchers[i]) {
			continue
		}
		if err := one(selectors, has.Matching(l.matchers)[i], s.ActiveSeries, " matching "+s.Text); err != nil {
			return err
		}
	}
	return nil
}

// CheckLabels returns an *Error if the labels of a series exceed the tenant's limits.
func (g *Gate) CheckLabels(t series.Tenant, ls labels.Labels) error {
	l := g.opts.Of(t)
	if !l.ofSeries() {
		return nil
	}
	a := g.account(t, time.Now())
	defer a.done()
	return a.mayHave(l, ls)
}

// mayHave judges the labels of a series.
func (a *account) mayHave(l *Limits, ls labels.Labels) error {
	if n := int64(ls.Len()); l.LabelsPerSeries > 0 && n > l.LabelsPerSeries {
		return a.refuse(labelsPerSeries, 0, "sent a series of metric %s with %d labels, exceeding the limit of %d", ls.Get(labels.MetricName), n, l.LabelsPerSeries)
	}
	if l.LabelNameLength == 0 && l.LabelValueLength == 0 {
		return nil
	}
	return ls.Validate(func(one labels.Label) error {
		if n := int64(len(one.Name)); l.LabelNameLength > 0 && n > l.LabelNameLength {
			return a.refuse(labelNameLength, 0, "sent label name %.60q…, which is %d bytes long, exceeding the limit of %d", one.Name, n, l.LabelNameLength)
		}
		if n := int64(len(one.Value)); l.LabelValueLength > 0 && n > l.LabelValueLength {
			return a.refuse(labelValueLength, 0, "sent a value for label %.60q that is %d bytes long, exceeding the limit of %d", one.Name, n, l.LabelValueLength)
		}
		return nil
	})
}

// withoutExemplars returns a copy of a batch, which is its caller's.
func withoutExemplars(b *series.Batch) *series.Batch {
	own := *b
	own.Entries, own.Exemplars = slices.Clone(b.Entries), nil
	for i := range own.Entries {
		own.Entries[i].Exemplars = 0
	}
	return &own
}

// IsRate reports whether the limit is a rate, which waiting always satisfies.
func (e *Error) IsRate() bool { return e.limit == samplesPerSecond || e.limit == bytesPerSecond }

// rate bounds how much is taken a second: as from a bucket that leaks. It may be filled beyond its brim, so one request
// can have any size; then there is no more until it has leaked.
type rate struct {
	mu    sync.Mutex // Guards what follows.
	level float64    // At the time of at.
	at    time.Time

	since time.Time
	taken float64 // Since then.
}

const (
	// burst is for how many seconds somebody may take at once what there is a second. Senders repeat what they could not
	// send, and some send rarely.
	burst = 10
	// longest bounds what a sender is told to wait: the limit may be another one by then.
	longest = time.Minute
)

// full returns how long nothing can be taken.
func (r *rate) full(perSecond float64, now time.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leak(perSecond, now)
	return time.Duration(min((r.level/perSecond-burst)*float64(time.Second), float64(longest)))
}

// leak is for those that hold r.mu.
func (r *rate) leak(perSecond float64, now time.Time) {
	if now.After(r.at) { // Another request may have looked at the clock later.
		r.level, r.at = max(0, r.level-perSecond*now.Sub(r.at).Seconds()), now
	}
}

// take takes n of something of which there is so much a second.
func (a *account) take(k kind, n int, perSecond float64, now time.Time) {
	r := &a.rates[k]
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leak(perSecond, now)
	r.level += float64(n)
	r.taken += float64(n)
	if r.since.IsZero() {
		r.since = now
	}
	if elapsed := now.Sub(r.since).Seconds(); elapsed >= burst {
		a.note(k, r.taken/elapsed, perSecond, now)
		r.since, r.taken = now, 0
	}
}
