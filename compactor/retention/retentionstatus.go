package retention

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	prommodel "github.com/prometheus/common/model"

	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file shows the retention settings in force and the pending changes, in the status and as metrics. It does no I/O.

// Status describes the settings in force and the pending changes.
type Status struct {
	Retention  []RetentionRecord
	Pending    []ChangeRecord
	History    []HistoryRecord
	SizeLimits []SizeRecord
}

// RetentionRecord is one rule for one tenant.
type RetentionRecord struct {
	Tenant string `json:"tenant"`
	Rule   string `json:"rule"` // The selector, "default" or "size".
	Keep   string `json:"keep"` // A duration, "forever" or "limited by size".
	// Cutoff is the time up to which samples expire now; nil: none does.
	Cutoff *time.Time `json:"cutoff"`
	// HiddenUntil is the last time that a tombstone hides by now; nil: there is nothing
	// to hide but what went as whole files.
	HiddenUntil *time.Time `json:"hidden_until"`
	// ExpiredAt is when a size limit last advanced this cutoff.
	ExpiredAt *time.Time `json:"expired_at,omitempty"`
}

// retentionRecordOf is what people are shown of a rule; hiddenUntil is, by rule, up to
// which time its tombstone hides rows.
func retentionRecordOf(tenant string, h plan.Horizon, hiddenUntil map[string]int64) RetentionRecord {
	r := RetentionRecord{Tenant: tenant, Rule: h.Rule, Keep: prommodel.Duration(h.Keep).String()}
	if h.Keep == 0 {
		r.Keep = "forever"
	}
	r.Cutoff = StatusTime(h.MaxT)
	if maxT, ok := hiddenUntil[h.Rule]; ok {
		r.HiddenUntil = StatusTime(maxT)
	}
	return r
}

// ChangeRecord is the pending change of one tenant or of the store's limit. Those that set the same values in one edit have the same ID.
type ChangeRecord struct {
	ID     string `json:"id"`
	Tenant string `json:"tenant"` // "" for the store.
	State  string `json:"state"`  // waiting or held.
	From   string `json:"from"`
	To     string `json:"to"`
	// Bytes and Share are what the change would have expired when it was first seen or held, without selective rules and downsampling.
	Bytes     int64      `json:"bytes"`
	Share     float64    `json:"share"`
	AppliesAt *time.Time `json:"applies_at"` // nil while it is held.
	Confirm   string     `json:"confirm"`    // The command that applies it now.
	// Clock means that no setting has changed, but the node's clock has jumped: back if ClockBehind is set, and otherwise ahead.
	Clock       bool `json:"clock,omitempty"`
	ClockBehind bool `json:"clock_behind,omitempty"`
	// ExpiryHeld means that no setting has changed, but too much would expire at once by a clock that may have jumped.
	ExpiryHeld bool `json:"expiry_held,omitempty"`
	// ExpiresNothing means that applying the change now would remove no samples. Bytes can also be 0 because it is unknown.
	ExpiresNothing bool `json:"expires_nothing,omitempty"`
}

// HistoryRecord says how far back a tenant's files reach.
type HistoryRecord struct {
	Tenant string     `json:"tenant"`
	Oldest *time.Time `json:"oldest"`
}

// inForce returns the settings that govern the files. An offline command shows its own.
func (m *Manager) inForce() *allSettings {
	tuned, accepted := m.tuned(), m.accepted.Load()
	if accepted == nil || tuned.RetentionTemporary || tuned.RetentionConfirmed {
		return tuned.configured
	}
	return accepted.allSettings
}

// Status returns the state of retention as of a snapshot, with the last measured usage of the size limits.
func (m *Manager) Status(snapshot *manifest.Snapshot) Status {
	s := Status{SizeLimits: m.sizes.load()}
	state, _ := retentionStateOf(snapshot) // Retention runs report the error.
	s.Retention, s.History, s.Pending = []RetentionRecord{}, []HistoryRecord{}, []ChangeRecord{}
	clock, now := m.clock.load(), m.now()
	if clock.doubts(now) {
		s.Pending = append(s.Pending, clock.changeRecord(now))
	}
	s.Pending = append(s.Pending, m.holdRecords(snapshot, state, clock, now)...)
	for _, scope := range slices.Sorted(maps.Keys(state.Changes)) {
		c := state.Changes[scope]
		r := changeRecordOf(scope, c)
		r.ExpiresNothing = c.expiredNothing() && !m.hidesData(snapshot, scope, c) // Older data may have been imported since.
		s.Pending = append(s.Pending, r)
	}
	for i, r := range s.SizeLimits {
		if until := state.Limits[series.Tenant(r.Tenant)].WaitUntil; until != 0 {
			s.SizeLimits[i].WaitsUntil = StatusTime(until)
		}
	}
	tenants := slices.AppendSeq(snapshot.Tenants(), maps.Keys(state.Limits)) // A limit may have expired all files of its tenant.
	slices.Sort(tenants)
	inForce := m.inForce()
	for _, t := range slices.Compact(tenants) {
		if t == WholeStore {
			continue
		}
		hiddenUntil := map[string]int64{}
		for _, ts := range snapshot.Tombstones(t) {
			if ts.Cause == manifest.Expired {
				hiddenUntil[ts.Rule] = ts.MaxT
			}
		}
		own := inForce.of(t)
		for _, h := range own.Periods.policy(own.Rules).Horizons(t, m.now()) {
			s.Retention = append(s.Retention, retentionRecordOf(string(t), h, hiddenUntil))
		}
		if l := latestCutoff(snapshot, state, t); l.Cutoff != noCutoff {
			s.Retention = append(s.Retention, RetentionRecord{string(t), plan.SizeRule, "limited by size", StatusTime(l.Cutoff), StatusTime(l.Cutoff), StatusTime(l.MovedAt)})
		}
		s.History = append(s.History, HistoryRecord{Tenant: string(t), Oldest: StatusTime(extentsOf(snapshot, t).oldest())})
	}
	return s
}

// Skipped describes the settings that the last retention run did not apply to the files.
func (m *Manager) Skipped() (all []string) {
	m.expiring.Lock()
	defer m.expiring.Unlock()
	for scope, pending := range m.lastState.Changes {
		all = append(all, fmt.Sprintf("change %s of %s (from %s to %s), which is %s", pending.ID, scopeName(scope), pending.From, pending.To, pending.State))
	}
	for scope, l := range m.lastState.Limits {
		if l.WaitUntil != 0 {
			all = append(all, fmt.Sprintf("the size limit of %s, which waits for a day after an upgrade or restore, or for downsampling", scopeName(scope)))
		}
	}
	slices.Sort(all)
	return all
}

// ClockAdvice tells the user of an offline command how to end the wait after a clock jump. It is empty if no work waits for that.
func (m *Manager) ClockAdvice() string {
	m.expiring.Lock()
	defer m.expiring.Unlock()
	now, clock := m.now(), m.clock.load()
	deadline, waiting := clock.deadline(now)
	if !waiting || !m.clockHoldsWork(m.opts.Catalog.Snapshot(), m.lastState, now) {
		return ""
	}
	return fmt.Sprintf("Skipped expiry by age, the dropping of samples and pending changes, because the clock is over a day ahead of the last recorded time (%s).\n"+
		"If the clock is right, run this command again between %s and %s, or start the node and run \"herringbone retention confirm %s\".",
		formatMillis(clock.Time), formatMillis(deadline.UnixMilli()), formatMillis(clock.AheadSince+offlineClockWait.Milliseconds()), clock.id(now))
}

func changeRecordOf(scope series.Tenant, c change) ChangeRecord {
	r := ChangeRecord{
		ID: c.ID, Tenant: string(scope), State: string(c.State), From: c.From.String(), To: c.To.String(),
		Bytes: c.Bytes, Share: c.Share, Confirm: "herringbone retention confirm " + c.ID,
	}
	if c.State == stateWaiting {
		r.AppliesAt = StatusTime(c.Deadline)
	}
	return r
}

// cutoffOf returns the state of the limit with the later cutoff, of the tenant's and the store's.
func (state retentionState) cutoffOf(t series.Tenant) limitState {
	latest := limitState{Cutoff: noCutoff}
	for _, scope := range []series.Tenant{t, WholeStore} {
		if l, limited := state.Limits[scope]; limited && l.Cutoff > latest.Cutoff {
			latest = l
		}
	}
	return latest
}

// latestCutoff is cutoffOf, or else the cutoff of an earlier limit that still hides rows.
func latestCutoff(s *manifest.Snapshot, state retentionState, t series.Tenant) limitState {
	l := state.cutoffOf(t)
	if l.Cutoff != noCutoff {
		return l
	}
	for _, ts := range s.Tombstones(t) {
		if plan.IsSizeTombstone(ts) {
			l.Cutoff, l.MovedAt = ts.MaxT, ts.Created
		}
	}
	return l
}

// InForce returns the default period and the store's size limit that govern the files, given the configured ones. They differ
// while a change is pending for the default tenant or the store.
func InForce(s *manifest.Snapshot, period time.Duration, size int64) (time.Duration, int64) {
	state, _ := retentionStateOf(s) // Retention runs report the error.
	if c, pending := state.Changes[WholeStore]; pending {
		size = c.From.Size
	}
	byDefault := func(list periods) time.Duration { return list[len(list)-1].Keep }
	c, pending := state.Changes[series.DefaultTenant]
	replacesPeriods := pending && len(c.From.Periods) > 0 && len(c.To.Periods) > 0
	if replacesPeriods && byDefault(c.To.Periods) == period {
		period = byDefault(c.From.Periods)
	}
	return period, size
}

var (
	descOldest = prometheus.NewDesc("herringbone_compactor_oldest_sample_timestamp_seconds",
		"Unix time from which each tenant's files have retained data.", []string{"tenant"}, nil)
	descPeriod = prometheus.NewDesc("herringbone_compactor_retention_period_seconds",
		"Retention period in force for the series that no selective rule matches, for each tenant that has one.", []string{"tenant"}, nil)
	descSizeCutoff = prometheus.NewDesc("herringbone_compactor_size_cutoff_timestamp_seconds",
		"Unix time up to which a size limit expires and rejects samples, for each tenant whose limit or store is full.", []string{"tenant"}, nil)
	descPending = prometheus.NewDesc("herringbone_compactor_pending_retention_changes",
		"Number of retention changes that have not been applied to the files, by state: waiting or held.", []string{"state"}, nil)
	descHiding = prometheus.NewDesc("herringbone_compactor_retention_changes_hiding_data",
		"Number of waiting retention changes whose shorter periods or lower size limits reach stored data. Queries omit that data, and it is deleted when the change applies.", nil, nil)
	descClock = prometheus.NewDesc("herringbone_compactor_waiting_for_clock",
		"Whether this node's clock is over a day ahead of the time recorded in the catalog, and expiry by age, the dropping of samples or a pending change waits because of that (1), or not (0).", nil, nil)
)

// retentionCollector exports the state of retention as of each scrape.
type retentionCollector struct{ manager *Manager }

// Describe implements prometheus.Collector.
func (retentionCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{descOldest, descPeriod, descSizeCutoff, descPending, descHiding, descClock} {
		ch <- desc
	}
}

// Collect implements prometheus.Collector.
func (r retentionCollector) Collect(ch chan<- prometheus.Metric) {
	gauge := func(desc *prometheus.Desc, value float64, label string) {
		ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, label)
	}
	s, inForce := r.manager.opts.Catalog.Snapshot(), r.manager.inForce()
	state, _ := retentionStateOf(s) // Retention runs report the error.
	for _, t := range s.Tenants() {
		if oldest := extentsOf(s, t).oldest(); oldest != math.MaxInt64 {
			gauge(descOldest, float64(oldest)/1000, string(t))
		}
		if period := inForce.of(t).Periods.general(); period > 0 {
			gauge(descPeriod, period.Seconds(), string(t))
		}
		if cutoff := state.cutoffOf(t).Cutoff; cutoff != noCutoff {
			gauge(descSizeCutoff, float64(cutoff)/1000, string(t))
		}
	}
	ids := map[changeState]map[string]bool{stateWaiting: {}, stateHeld: {}}
	for _, c := range state.Changes {
		if same := ids[c.State]; same != nil {
			same[c.ID] = true
		}
	}
	for scope, l := range state.Limits {
		if l.WaitUntil != 0 {
			ids[stateWaiting]["the limit of "+scopeName(scope)] = true
		}
	}
	for state, same := range ids {
		gauge(descPending, float64(len(same)), string(state))
	}
	hiding := map[string]bool{}
	for scope, c := range state.Changes {
		if c.State == stateWaiting && r.manager.hidesData(s, scope, c) {
			hiding[c.ID] = true
		}
	}
	ch <- prometheus.MustNewConstMetric(descHiding, prometheus.GaugeValue, float64(len(hiding)))
	var waiting float64
	if r.manager.clockHoldsWork(s, state, r.manager.now()) {
		waiting = 1
	}
	ch <- prometheus.MustNewConstMetric(descClock, prometheus.GaugeValue, waiting)
}

// hidesData reports whether the catalog lists a file in which a waiting change may hide rows. Unlike retentionState.Hidden, it
// ignores the periods that the change does not shorten, which reach the oldest files of any mature store.
func (m *Manager) hidesData(s *manifest.Snapshot, scope series.Tenant, c change) bool {
	now := m.now()
	for _, h := range c.To.Periods.policy(c.To.Rules).Horizons(scope, now) {
		if c.To.Periods.mayShorten(period{Match: h.Matchers, Keep: h.Keep}, c.From.Periods) && h.MayHide(s, scope) {
			return true
		}
	}
	if c.From.Size == c.To.Size {
		return false
	}
	data := storedData{extents: extentsOf(s, scope), now: now, lateness: m.tuned().Lateness}
	return data.sizeCutoff(c.To.Size, retainedPercent) >= data.extents.oldest()
}

// StatusTime converts a timestamp for a status response. It returns nil for one that means "without end".
func StatusTime(ms int64) *time.Time {
	if ms < math.MinInt64/1000000 || ms > math.MaxInt64/1000000 {
		return nil
	}
	t := time.UnixMilli(ms).UTC()
	if t.Year() < 0 || t.Year() > 9999 { // JSON has no others.
		return nil
	}
	return &t
}
