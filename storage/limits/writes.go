package limits

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/human"
	"herringbone/storage/series"
)

// hasWriteLimits reports whether any limit applies to writes.
func (l *Limits) hasWriteLimits() bool {
	return l.SamplesPerSecond > 0 || l.BytesPerSecond > 0 || l.ExemplarsPerSecond > 0 || l.RequestsInFlight > 0 || l.StoredBytes > 0
}

// CheckWrite returns an *Error if any write of the tenant would be rejected now, so that the caller can skip
// reading the request.
func (g *Limiter) CheckWrite(t series.Tenant) error {
	l := g.opts.Of(t)
	if !l.hasWriteLimits() {
		return nil
	}
	now := time.Now()
	a := g.account(t, now)
	defer a.done()
	return g.checkWrite(l, a, a.writes.Load()+1, now)
}

// checkWrite checks the limits for a write. writes is the number of writes in flight, including this one.
func (g *Limiter) checkWrite(l *Limits, a *account, writes int64, now time.Time) error {
	if l.RequestsInFlight > 0 {
		if writes > l.RequestsInFlight {
			return a.reject(requestsInFlight, time.Second, "has reached its limit of %s", human.Count(l.RequestsInFlight, "concurrent write request"))
		}
		a.recordUsage(requestsInFlight, float64(writes), float64(l.RequestsInFlight), now)
	}
	if l.StoredBytes > 0 {
		stored := g.opts.Stored(a.tenant)
		if stored >= l.StoredBytes {
			return a.reject(storedBytes, time.Minute, "stores %s and has reached its limit of %s", human.Bytes(stored), human.Bytes(l.StoredBytes))
		}
		a.recordUsage(storedBytes, float64(stored), float64(l.StoredBytes), now)
	}
	for k, allowed := range [...]int64{samplesPerSecond: l.SamplesPerSecond, bytesPerSecond: l.BytesPerSecond} {
		if allowed == 0 {
			continue
		}
		if after := a.rates[k].retryAfter(float64(allowed), now); after > 0 {
			return a.reject(kind(k), after, "exceeded its rate limit of %s per second%s", [...]string{human.Count(allowed, "sample"), human.Bytes(allowed)}[k], g.sharingSuffix(a.tenant, kind(k)))
		}
	}
	return nil
}

// Sink returns a sink that gives next what the limits of its tenant allow. What other nodes send, and the node's own
// metrics, do not pass it.
//
// Errors are those of next, or an *Error or series.ErrOverload of its own: then nothing was written.
func (g *Limiter) Sink(next series.Sink) series.Sink { return &sink{g, next} }

type sink struct {
	*Limiter
	next series.Sink
}

// Append implements series.Sink.
func (s *sink) Append(ctx context.Context, t series.Tenant, b *series.Batch) (series.Written, error) {
	s.active.observe(t)
	l := s.opts.Of(t)
	if !l.hasWriteLimits() {
		return s.next.Append(ctx, t, b)
	}
	now := time.Now()
	a := s.account(t, now)
	defer a.done()
	if b.Origin == series.OriginRule { // Rules do not compete with clients for rates or concurrent writes.
		if err := s.checkWrite(&Limits{StoredBytes: l.StoredBytes}, a, 0, now); err != nil {
			return series.Written{}, err
		}
		return s.next.Append(ctx, t, b)
	}
	writes := a.writes.Add(1)
	defer a.writes.Add(-1)
	c, err := s.charge(ctx, l, a, writes, costOf(b))
	if err != nil {
		return series.Written{}, err
	}
	allowed := b
	if c.dropsExemplars {
		allowed = withoutExemplars(b)
	}
	var w series.Written
	defer func() { s.settle(l, a, c, costOfSeries(b, w.RejectedKeys)) }()
	w, err = s.next.Append(ctx, t, allowed)
	if c.dropsExemplars && (err == nil || w.StoredAny()) {
		a.uses[exemplarsPerSecond].rejected.Add(int64(len(b.Exemplars)))
		w.Reject(series.ReasonExemplarLimit, len(b.Exemplars), func() string {
			return fmt.Sprintf("tenant %s exceeded its rate limit of %s per second%s (limits.%s)", t, human.Count(l.ExemplarsPerSecond, "exemplar"), s.sharingSuffix(t, exemplarsPerSecond), exemplarsPerSecond)
		})
	}
	return w, err
}

// Counts are the series that a tenant has: those of head.Counts.
type Counts interface {
	All() int
	OfMetric(name string) int
	OfTeam(label, value string) (series, teams int)
	Matching(selectors [][]*labels.Matcher) []int
}

// BoundsActiveSeries reports whether any limit depends on the tenant's active series.
func (l *Limits) BoundsActiveSeries() bool {
	return l.Teams.enabled() || l.hasCountLimits()
}

// hasCountLimits reports whether active series are limited other than per team.
func (l *Limits) hasCountLimits() bool {
	return l.ActiveSeries > 0 || l.ActiveSeriesPerMetric > 0 || len(l.Selectors) > 0
}

// hasSeriesLimits reports whether any limit applies to new series, other than those per team.
func (l *Limits) hasSeriesLimits() bool {
	limitsLabels := l.LabelsPerSeries > 0 || l.LabelNameLength > 0 || l.LabelValueLength > 0
	return l.hasCountLimits() || limitsLabels
}

// alertHeadroom lets alerts keep their history while a tenant is at a series limit, which is when it needs them. They are not
// exempt, because their labels can churn.
const alertHeadroom = 1.1

// CheckNewSeries returns an *Error if a new series would exceed the tenant's limits; see head.Registry.
func (g *Limiter) CheckNewSeries(t series.Tenant, ls labels.Labels, from series.Origin, has Counts) error {
	l := g.opts.Of(t)
	// The team comes first, so that a team at its own limit is told so. Rule output is exempt, because a full team
	// needs its alerts most.
	if l.Teams.enabled() && from != series.OriginRule {
		if err := g.checkTeam(t, &l.Teams, ls, has); err != nil {
			return err
		}
	}
	if !l.hasSeriesLimits() {
		return nil
	}
	now := time.Now()
	a := g.account(t, now)
	defer a.done()
	if err := a.checkLabels(l, ls); err != nil {
		return err
	}
	metric, shards := ls.Get(labels.MetricName), g.shards(t)
	headroom := 1.0
	if from == series.OriginRule && (metric == series.AlertsMetric || metric == series.ForStateMetric) {
		headroom = alertHeadroom
	}
	// one judges a limit of which so many are used; what they are of is for people.
	one := func(k kind, has int, limit int64, of string) error {
		n, allowed := float64(has), float64(limit)/shards
		if n/headroom >= allowed {
			return a.reject(k, 0, "has reached its limit of %d active series%s; rejected a new series of metric %s", limit, of, metric)
		}
		a.recordUsage(k, n+1, allowed, now)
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
func (g *Limiter) CheckLabels(t series.Tenant, ls labels.Labels) error {
	l := g.opts.Of(t)
	if !l.hasSeriesLimits() {
		return nil
	}
	a := g.account(t, time.Now())
	defer a.done()
	return a.checkLabels(l, ls)
}

// checkLabels returns an *Error if the labels of a series exceed the limits.
func (a *account) checkLabels(l *Limits, ls labels.Labels) error {
	if n := int64(ls.Len()); l.LabelsPerSeries > 0 && n > l.LabelsPerSeries {
		return a.reject(labelsPerSeries, 0, "sent a series of metric %s with %d labels, exceeding the limit of %d", ls.Get(labels.MetricName), n, l.LabelsPerSeries)
	}
	if l.LabelNameLength == 0 && l.LabelValueLength == 0 {
		return nil
	}
	return ls.Validate(func(one labels.Label) error {
		if n := int64(len(one.Name)); l.LabelNameLength > 0 && n > l.LabelNameLength {
			return a.reject(labelNameLength, 0, "sent label name %.60q…, which is %d bytes long, exceeding the limit of %d", one.Name, n, l.LabelNameLength)
		}
		if n := int64(len(one.Value)); l.LabelValueLength > 0 && n > l.LabelValueLength {
			return a.reject(labelValueLength, 0, "sent a value for label %.60q that is %d bytes long, exceeding the limit of %d", one.Name, n, l.LabelValueLength)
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

// leakyBucket enforces a per-second limit. It may be overfilled, so a single request can have any size; later
// requests are then rejected until it has drained.
type leakyBucket struct {
	mu        sync.Mutex // Guards what follows.
	level     float64    // At the time of at.
	at        time.Time
	unsettled float64 // What running writes have added to the level. It may be refunded.

	since time.Time
	taken float64 // Since then.

	unmeasured float64   // Seconds' worth of the limit that was consumed since the last call of measure.
	average    float64   // See RateUse.Fraction.
	throttled  time.Time // When the bucket was last found full.
}

const (
	// burstSeconds is how many seconds' worth of a rate a client may use in one burst. Clients retry what they could
	// not send, and some send infrequently.
	burstSeconds = 10
	// maxRetryAfter limits how long a client is told to wait, because the limit may change in the meantime.
	maxRetryAfter = time.Minute
)

// retryAfter returns how long it takes until the bucket has room, even if all running writes are refunded.
// It has room now if the result is not positive.
func (r *leakyBucket) retryAfter(perSecond float64, now time.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leak(perSecond, now)
	settled := r.level - r.unsettled
	if settled > perSecond*burstSeconds {
		r.throttled = now
	}
	return drainTime(settled, perSecond)
}

// drainTime returns how long a level takes to fall to the size of a burst.
func drainTime(level, perSecond float64) time.Duration {
	return time.Duration(min((level/perSecond-burstSeconds)*float64(time.Second), float64(maxRetryAfter)))
}

// leak is for those that hold r.mu.
func (r *leakyBucket) leak(perSecond float64, now time.Time) {
	if now.After(r.at) { // Another request may have looked at the clock later.
		r.level, r.at = max(0, r.level-perSecond*now.Sub(r.at).Seconds()), now
	}
}
