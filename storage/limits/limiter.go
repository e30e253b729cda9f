package limits

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/work"
	"herringbone/storage/series"
	"herringbone/storage/usage"
)

// Options are for New. Only Of is required.
type Options struct {
	// Of returns the limits of a tenant. It is asked at each request, so it must be fast; what it returns is
	// not changed any more.
	Of func(series.Tenant) *Limits
	// Shards is over how many groups of nodes the series of a tenant are spread, which share out its active
	// series. nil: this node has all of them.
	Shards func(series.Tenant) int
	// Stored is how many bytes the files of a tenant have, Series how many series of it this node knows. They are asked
	// where there is a limit. nil: none.
	Stored func(series.Tenant) int64
	Series func(series.Tenant) int
	// Teams yields each value of a label with its number of active series on this node. It is used for metrics.
	Teams func(t series.Tenant, label string) iter.Seq2[string, int]
	// Meter counts what tenants write and ask. nil: nobody does. MeasureCPU also measures for how long queries are on a
	// processor, which takes some microseconds each.
	Meter      *usage.Meter
	MeasureCPU bool
	Registerer prometheus.Registerer // nil: metrics are not registered.
	Logger     *slog.Logger          // nil: no warnings.
}

// Limiter enforces tenant limits. It is safe for concurrent use.
type Limiter struct {
	opts    Options
	queries *work.FairSemaphore[series.Tenant] // One slot each.
	active  activeTenants
	shares  atomic.Pointer[map[tenantRate]rateShare] // See ShareWith.

	mu      sync.RWMutex // Guards what follows.
	tenants map[series.Tenant]*account
	swept   time.Time // When idle accounts were looked for last.
}

// New makes a Limiter; it starts nothing.
func New(o Options) *Limiter {
	if o.Shards == nil {
		o.Shards = func(series.Tenant) int { return 1 }
	}
	if o.Stored == nil {
		o.Stored = func(series.Tenant) int64 { return 0 }
	}
	if o.Series == nil {
		o.Series = func(series.Tenant) int { return 0 }
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	g := &Limiter{opts: o, tenants: map[series.Tenant]*account{}}
	g.ShareWith(nil)
	g.queries = work.NewFairSemaphore(work.Unbounded, func(t series.Tenant) int64 { return o.Of(t).ConcurrentQueries })
	if o.Registerer != nil {
		o.Registerer.MustRegister(g)
	}
	return g
}

// kind is one field of Limits.
type kind int

const (
	samplesPerSecond kind = iota
	bytesPerSecond
	exemplarsPerSecond
	requestsInFlight
	storedBytes
	activeSeries
	activeSeriesPerMetric
	activeSeriesPerTeam
	maxTeams
	selectors
	labelsPerSeries
	labelNameLength
	labelValueLength
	concurrentQueries
	samplesPerQuery
	seriesPerQuery
	memoryPerQuery
	timePerQuery
	rangePerQuery
	kinds
)

// String is the key of the configuration, and the value of a metric's label.
func (k kind) String() string {
	return [...]string{
		"samples_per_second", "bytes_per_second", "exemplars_per_second", "requests_in_flight", "stored_bytes", "active_series", "active_series_per_metric",
		"active_series_per_team", "active_series_per_team.max_teams",
		"selectors", "labels_per_series", "label_name_length", "label_value_length",
		"concurrent_queries", "samples_per_query", "series_per_query", "memory_per_query", "time_per_query", "range_per_query",
	}[k]
}

// of is the field of a kind, or how many limits it has.
func (l *Limits) of(k kind) int64 {
	return [...]int64{
		l.SamplesPerSecond, l.BytesPerSecond, l.ExemplarsPerSecond, l.RequestsInFlight, l.StoredBytes, l.ActiveSeries, l.ActiveSeriesPerMetric,
		l.Teams.count(), l.Teams.MaxTeams,
		int64(len(l.Selectors)), l.LabelsPerSeries, l.LabelNameLength, l.LabelValueLength,
		l.ConcurrentQueries, l.SamplesPerQuery, l.SeriesPerQuery, l.MemoryPerQuery, int64(l.TimePerQuery), int64(l.RangePerQuery),
	}[k]
}

// Error says which limit a tenant has reached. It wraps series.ErrLimit.
type Error struct {
	// After is when the same request may succeed; 0: a retry fails alike.
	After time.Duration

	tenant series.Tenant
	limit  kind
	format string // Most are never read: those of series that are refused again and again.
	args   []any
}

func (e *Error) Error() string {
	return fmt.Sprintf("tenant %s %s (limits.%s)", e.tenant, fmt.Sprintf(e.format, e.args...), e.limit)
}

// RetryAfter is used by status.Of.
func (e *Error) RetryAfter() time.Duration { return e.After }

// Unwrap makes it a series.ErrLimit.
func (e *Error) Unwrap() error { return series.ErrLimit }

// account is what a tenant does.
type account struct {
	tenant series.Tenant
	log    *slog.Logger
	open   atomic.Int64 // Requests that hold on to it.
	last   atomic.Int64 // When one did last, in Unix seconds.

	rates  [rateKinds]leakyBucket
	writes atomic.Int64 // In flight.
	uses   [kinds]limitUsage

	charging sync.Mutex    // Makes checking and charging the rates one step, and guards settled.
	settled  chan struct{} // Closed when the next write is settled. It is nil unless a write has waited for that.
}

const (
	// warnRatio is the fraction of a limit at which a warning is logged.
	warnRatio = 0.8
	// warnInterval is the minimum interval between warnings about the same limit of a tenant.
	warnInterval = time.Hour
	// idleTimeout is how long the account of an inactive tenant is retained.
	idleTimeout = 10 * time.Minute
	// peakWindow is the period over which the metrics report peak usage.
	peakWindow = time.Minute
	// maxAccounts bounds the accounts. In header mode, clients can make up any number of tenant names.
	maxAccounts = 20_000
)

// account returns that of a tenant, which is not forgotten before done.
func (g *Limiter) account(t series.Tenant, now time.Time) *account {
	g.mu.RLock()
	a := g.tenants[t]
	if a != nil {
		a.open.Add(1)
	}
	g.mu.RUnlock()
	if a == nil {
		a = g.add(t, now)
	}
	a.last.Store(now.Unix())
	return a
}

// accounts returns a copy. Options.Series must not be called under g.mu, because it waits for CheckNewSeries.
func (g *Limiter) accounts() map[series.Tenant]*account {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return maps.Clone(g.tenants)
}

func (a *account) done() { a.open.Add(-1) }

// add makes an account, and forgets those that are idle.
func (g *Limiter) add(t series.Tenant, now time.Time) *account {
	g.mu.Lock()
	defer g.mu.Unlock()
	if now.Sub(g.swept) > peakWindow {
		g.swept = now
		maps.DeleteFunc(g.tenants, func(_ series.Tenant, a *account) bool {
			return a.open.Load() == 0 && now.Sub(time.Unix(a.last.Load(), 0)) > idleTimeout
		})
	}
	a := g.tenants[t]
	if a == nil {
		if len(g.tenants) >= maxAccounts {
			g.evict()
		}
		a = &account{tenant: series.Tenant(strings.Clone(string(t))), log: g.opts.Logger}
		g.tenants[a.tenant] = a
	}
	a.open.Add(1)
	return a
}

// evict drops the least recently used half of the accounts that have no request in flight. g.mu is held.
func (g *Limiter) evict() {
	unused := slices.DeleteFunc(slices.Collect(maps.Values(g.tenants)), func(a *account) bool { return a.open.Load() > 0 })
	slices.SortFunc(unused, func(a, b *account) int { return cmp.Compare(a.last.Load(), b.last.Load()) })
	for _, a := range unused[:len(unused)/2] {
		delete(g.tenants, a.tenant)
	}
}

// Forget resets the rate limits and the metrics of a deleted tenant.
func (g *Limiter) Forget(t series.Tenant) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.tenants, t)
}

// AtStorageLimit reports whether the tenant's writes are rejected because of the size of its files.
func (g *Limiter) AtStorageLimit(t series.Tenant) bool {
	limit := g.opts.Of(t).StoredBytes
	return limit > 0 && g.opts.Stored(t) >= limit
}

// limitUsage tracks a tenant's usage of one limit.
type limitUsage struct {
	rejected atomic.Int64

	mu     sync.Mutex // Guards what follows.
	peak   float64    // 1 is the whole limit.
	since  time.Time  // Of peak.
	warned time.Time
}

// recordUsage records how much of a limit is in use, and warns before the limit is reached. team is set for a team's limit.
func (a *account) recordUsage(k kind, used, allowed float64, now time.Time, team ...slog.Attr) {
	u, share := &a.uses[k], used/allowed
	u.mu.Lock()
	defer u.mu.Unlock()
	if now.Sub(u.since) > peakWindow {
		u.peak, u.since = 0, now
	}
	u.peak = max(u.peak, share)
	if share < warnRatio || now.Sub(u.warned) < warnInterval {
		return
	}
	u.warned = now
	attributes := []slog.Attr{slog.Any("tenant", a.tenant), slog.String("limit", "limits."+k.String()), slog.Int("used_percent", int(100*share))}
	a.log.LogAttrs(context.Background(), slog.LevelWarn, "tenant is approaching a limit; requests that exceed it will be rejected", append(attributes, team...)...)
}

// reject counts a rejection and returns its error.
func (a *account) reject(k kind, after time.Duration, format string, args ...any) error {
	a.uses[k].rejected.Add(1)
	return &Error{After: after, tenant: a.tenant, limit: k, format: format, args: args}
}

var (
	usedDesc     = prometheus.NewDesc("herringbone_tenant_limit_used_ratio", "Peak usage of a tenant limit within the last minute, as a ratio of the limit. Reported only for limits that are set.", []string{"tenant", "limit"}, nil)
	rejectedDesc = prometheus.NewDesc("herringbone_tenant_limit_refused_total", "Total number of requests, series, exemplars and queries rejected because a tenant reached a limit.", []string{"tenant", "limit"}, nil)
)

// Describe implements prometheus.Collector.
func (g *Limiter) Describe(out chan<- *prometheus.Desc) { out <- usedDesc; out <- rejectedDesc }

// Collect implements prometheus.Collector.
func (g *Limiter) Collect(out chan<- prometheus.Metric) {
	now := time.Now()
	for t, a := range g.accounts() {
		l := g.opts.Of(t)
		fullestTeam, teams := g.teamRatios(t, &l.Teams)
		for k := range kinds {
			if l.of(k) == 0 {
				continue
			}
			u := &a.uses[k]
			share := u.recentPeak(now)
			switch k { // These last although nothing happens.
			case activeSeries:
				share = float64(g.opts.Series(t)) * g.shards(t) / float64(l.ActiveSeries)
			case activeSeriesPerTeam:
				share = fullestTeam
			case maxTeams:
				share = teams
			case storedBytes:
				share = float64(g.opts.Stored(t)) / float64(l.StoredBytes)
			}
			out <- prometheus.MustNewConstMetric(usedDesc, prometheus.GaugeValue, share, string(t), k.String())
			out <- prometheus.MustNewConstMetric(rejectedDesc, prometheus.CounterValue, float64(u.rejected.Load()), string(t), k.String())
		}
	}
}

// recentPeak returns the peak usage of about the last minute.
func (u *limitUsage) recentPeak(now time.Time) float64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	if now.Sub(u.since) > 2*peakWindow {
		return 0
	}
	return u.peak
}

// shards is the number of shards that a tenant uses.
func (g *Limiter) shards(t series.Tenant) float64 { return float64(max(1, g.opts.Shards(t))) }
