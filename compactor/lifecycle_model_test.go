package compactor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/compactor/retention"
	"herringbone/internal/seed"
	"herringbone/storage/aggregate"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// The model is a plain list of acknowledged samples, and its own idea of which settings are accepted, waiting and held. After
// every step, each sample must be stored unless those settings, a delete or a justified size cutoff explain its absence.

const (
	modelDelay  = 24 * time.Hour
	modelPerDay = 96 // Samples of each series.
	modelStep   = series.DayMillis / modelPerDay
	modelHour   = int64(3_600_000)

	modelLateness = 2 * time.Hour // A size limit never expires younger samples.
)

var (
	modelTenants = []series.Tenant{"a", "b"}
	modelScopes  = []series.Tenant{"a", "b", retention.WholeStore}
	modelNames   = []string{"debug", "m"}
)

type modelSample struct {
	tenant series.Tenant
	name   string
	t      int64
}

// modelSettings are those of one scope. The zero value keeps everything.
type modelSettings struct {
	keep      time.Duration
	debugRule bool // The series debug is kept for two days.
	dropRule  bool // Hourly aggregates replace the series m.
	keepRule  bool // All series also get half-hourly aggregates.
	limit     int64
}

func (s modelSettings) keepOf(name string) time.Duration {
	if s.debugRule && name == "debug" {
		return 2 * plan.WholeDay
	}
	return s.keep
}

// keepsAsLongAs is as cautious as the node: a rule that is added or removed might select any series.
func (s modelSettings) keepsAsLongAs(other modelSettings) bool {
	return !lowered(other.keep, s.keep) && (!s.debugRule || other.debugRule)
}

type modelChange struct {
	to    modelSettings
	held  bool
	since time.Time
}

type lifecycleModel struct {
	*testNode
	r     *rand.Rand
	admit *retention.Admission
	log   bytes.Buffer
	crash func() // Called whenever the compactor reads the clock or logs, which it does after each commit.

	configured, accepted map[series.Tenant]modelSettings
	pending              map[series.Tenant]*modelChange
	cutoff               map[series.Tenant]int64 // By scope: the size cutoff in force.
	mayDrop              map[series.Tenant]bool  // A rule that drops raw samples has been accepted.
	mayAggregate         map[series.Tenant]bool  // A rule that keeps them has been accepted, or configured without a size limit.

	samples map[modelSample]bool // The value is true while nothing explains its absence.
	rows    map[string][]compacttest.Series
	buckets map[string]map[string]*aggregate.Buckets
}

func TestLifecycleModel(t *testing.T) {
	for world := range worlds(8) {
		t.Run(fmt.Sprint(world), func(t *testing.T) {
			t.Parallel()
			m := newLifecycleModel(t)
			steps := []func(){
				m.edit, m.edit, m.edit, m.undo, m.undo, m.confirm, m.endWaits, m.fillStore, m.importOlder, m.importOlder, m.repeatImport,
				m.deleteDay, m.pass, m.pass, m.pass, m.crashRun, m.failJobs, m.restart, m.jumpClock,
			}
			for range 60 {
				oneOf(m.r, steps...)()
				m.run(retention.Approval{})
				if m.r.IntN(2) == 0 {
					m.must(m.RunOnce(t.Context(), OnceOptions{Compact: true, Collect: true}))
				}
				m.check()
			}
			m.now = m.now.Add(2 * time.Hour)
			m.must(m.Collect(t.Context(), m.now))
			if objects, live := m.rig.Objects(), len(m.live()); objects != live {
				t.Errorf("%d objects are left for %d files", objects, live)
			}
		})
	}
}

func newLifecycleModel(t *testing.T) *lifecycleModel {
	m := &lifecycleModel{
		testNode: newTestNode(t, nil), r: seed.Rand(t),
		configured: map[series.Tenant]modelSettings{}, accepted: map[series.Tenant]modelSettings{}, pending: map[series.Tenant]*modelChange{},
		cutoff: map[series.Tenant]int64{"a": noCutoff, "b": noCutoff, retention.WholeStore: noCutoff}, mayDrop: map[series.Tenant]bool{}, mayAggregate: map[series.Tenant]bool{},
		samples: map[modelSample]bool{}, rows: map[string][]compacttest.Series{}, buckets: map[string]map[string]*aggregate.Buckets{},
	}
	m.drawConcurrency()
	m.restart()
	m.run(retention.Approval{})
	for _, tenant := range modelTenants {
		m.write(tenant, m.now.Add(-20*plan.WholeDay).UnixMilli(), m.now.UnixMilli())
	}
	return m
}

// restart stands for a change of the leader too: all that is left is the catalog.
func (m *lifecycleModel) restart() {
	m.rebuild(func(o *Options) {
		o.RetentionDelay, o.Collect.MinFiles, o.DutyUnderLoad = modelDelay, 0, 1
		o.Log = slog.New(slog.NewTextHandler(m, nil))
		o.Now = func() time.Time {
			if m.crash != nil {
				m.crash()
			}
			return m.now
		}
		o.TenantKeep, o.SizeLimits = map[series.Tenant]time.Duration{}, map[series.Tenant]int64{}
		for _, scope := range modelScopes {
			s := m.configured[scope]
			o.SizeLimits[scope] = s.limit
			if scope != retention.WholeStore {
				o.TenantKeep[scope] = s.keep
			}
			if s.debugRule {
				o.Retention = append(o.Retention, plan.RetentionRule{Tenant: scope, Matchers: compacttest.Selector(m.t, "__name__", "debug"), Keep: s.keepOf("debug")})
			}
			if s.keepRule {
				o.Rules = append(o.Rules, plan.Rule{Tenant: scope, Resolution: modelHour / 2, After: series.DayMillis, KeepSamples: true})
			}
			if s.dropRule {
				o.Rules = append(o.Rules, plan.Rule{Tenant: scope, Matchers: compacttest.Selector(m.t, "__name__", "m"), Resolution: modelHour, After: series.DayMillis})
			}
		}
	})
	m.executor, m.plan, m.admit = m.merger, plan.Make, retention.NewAdmission(m.opts.RetentionOptions())
}

// Write receives the compactor's log.
func (m *lifecycleModel) Write(line []byte) (int, error) {
	m.log.Write(line)
	if m.crash != nil {
		m.crash()
	}
	return len(line), nil
}

// write flushes one file per day with the samples of a time range that the admission accepts.
func (m *lifecycleModel) write(tenant series.Tenant, from, to int64) {
	m.admit.Refresh(m.t.Context())
	period, oldest := m.admit.Bounds(tenant, m.configured[tenant].keep)
	if period > 0 {
		oldest = max(oldest, m.now.Add(-period).UnixMilli())
	}
	var e manifest.Edit
	for day := series.Day(from); day <= series.Day(to); day++ {
		var times []int64
		for t := day*series.DayMillis + modelStep/2; series.Day(t) == day; t += modelStep {
			if t >= max(from, oldest) && t < to {
				times = append(times, t)
			}
		}
		if len(times) == 0 {
			continue
		}
		f := m.rig.Write(plan.Unit{Day: day, Days: 1}, plan.LevelFlushed, manifest.Samples, func(buf *bytes.Buffer) (block.Meta, error) {
			w, err := block.NewWriter(buf, block.Options{})
			m.must(err)
			for _, name := range modelNames {
				var s series.Samples
				for _, t := range times {
					s.AppendFloat(t, m.r.NormFloat64(), 0)
					m.samples[modelSample{tenant, name, t}] = true
				}
				m.must(w.Append(compacttest.ParseLabels(name), &s))
			}
			return w.Close()
		})
		f.Tenant, f.Created = tenant, m.now.UnixMilli()
		e.Add = append(e.Add, f)
	}
	if len(e.Add) > 0 {
		m.rig.Edit(e)
	}
}

func (m *lifecycleModel) edit() {
	scope := oneOf(m.r, modelScopes...)
	s := m.configured[scope]
	switch kind := m.r.IntN(6); {
	case scope == retention.WholeStore || kind == 0:
		s.limit = m.bytesAfter(scope, noCutoff) * oneOf[int64](m.r, 0, 20, 100, 110, 300) / 100
	case kind == 1:
		s.debugRule = !s.debugRule
	case kind == 2:
		s.dropRule = !s.dropRule
	case kind == 3:
		s.keepRule = !s.keepRule
	default:
		s.keep = oneOf[time.Duration](m.r, 0, 3, 16, 18, 40) * plan.WholeDay
	}
	m.t.Logf("%s gets %+v", scopeName(scope), s)
	m.configured[scope] = s
	m.restart()
}

// fillStore sets a limit that expires a little, and applies it.
func (m *lifecycleModel) fillStore() {
	m.configured[retention.WholeStore] = modelSettings{limit: m.bytesAfter(retention.WholeStore, noCutoff) * 105 / 100}
	m.t.Logf("the store gets %+v", m.configured[retention.WholeStore])
	m.restart()
	m.run(retention.Approval{})
	m.confirmScope(retention.WholeStore)
}

func (m *lifecycleModel) undo() {
	m.t.Log("undo")
	maps.Copy(m.configured, m.accepted)
	m.restart()
}

func (m *lifecycleModel) confirm() { m.confirmScope(oneOf(m.r, modelScopes...)) }

func (m *lifecycleModel) confirmScope(scope series.Tenant) {
	for _, c := range m.pendingChanges() {
		if c.Tenant == string(scope) {
			m.t.Logf("confirm the change of %s", scopeName(scope))
			m.run(retention.Approval{ID: c.ID}, scope)
		}
	}
}

func (m *lifecycleModel) endWaits() {
	var waiting []series.Tenant
	for scope, c := range m.pending {
		if c.held {
			waiting = nil
			break
		}
		waiting = append(waiting, scope)
	}
	m.t.Logf("end the waits of %q", waiting)
	m.run(retention.Approval{EndWaits: true}, waiting...)
}

func (m *lifecycleModel) importOlder() {
	from := m.now.Add(-time.Duration(18+m.r.IntN(15)) * plan.WholeDay).UnixMilli()
	m.t.Log("import older history")
	m.write(oneOf(m.r, modelTenants...), from, from+2*series.DayMillis)
}

func (m *lifecycleModel) repeatImport() {
	from := m.now.Add(-time.Duration(3+m.r.IntN(12)) * plan.WholeDay).UnixMilli()
	m.t.Log("repeat an import")
	m.write(oneOf(m.r, modelTenants...), from, from+2*series.DayMillis)
}

func (m *lifecycleModel) deleteDay() {
	tenant, day := oneOf(m.r, modelTenants...), series.Day(m.now.UnixMilli())-2-m.r.Int64N(15)
	m.rig.Edit(manifest.Edit{Tombstones: []manifest.Tombstone{{
		ID: fmt.Sprint(m.r.Uint64()), Tenant: tenant, Cause: manifest.Deleted, MinT: day*series.DayMillis + 1, MaxT: (day + 1) * series.DayMillis, Created: m.now.UnixMilli(),
	}}})
	maps.DeleteFunc(m.samples, func(s modelSample, _ bool) bool { return s.tenant == tenant && series.Day(s.t) == day })
}

// pass lets time pass, with live writes. Those must all be accepted.
func (m *lifecycleModel) pass() {
	from := m.now
	m.now = m.now.Add(oneOf(m.r, time.Hour, 11*time.Hour, 23*time.Hour))
	m.t.Logf("%v pass", m.now.Sub(from))
	for _, tenant := range modelTenants {
		if _, oldest := m.admit.Bounds(tenant, 0); oldest > from.UnixMilli() {
			m.t.Fatalf("tenant %s rejects live samples before %v", tenant, time.UnixMilli(oldest))
		}
		m.write(tenant, from.UnixMilli(), m.now.UnixMilli())
	}
}

// crashRun makes an edit, and has the next retention run stop at a random point.
func (m *lifecycleModel) crashRun() {
	m.edit()
	left := 1 + m.r.IntN(4)
	m.crash = func() {
		if left--; left == 0 {
			panic("crash")
		}
	}
}

func (m *lifecycleModel) failJobs() {
	m.executor = &fakeJobs{fail: func(plan.Job) error { return errTest }}
	if err := m.Settle(m.t.Context()); err != nil && !errors.Is(err, errTest) {
		m.t.Fatal(err)
	}
	m.executor = m.merger
}

// jumpClock runs retention in the distant future, until only the guard protects the data. That may end waits, and the guard counts only what it can see expire.
func (m *lifecycleModel) jumpClock() {
	s := m.catalog.Snapshot()
	for _, tenant := range modelTenants {
		mostlyExpired := m.bytesAfter(tenant, noCutoff) < totalSize(plan.FilesOf(s, tenant))*7/10
		if len(m.pending) > 0 || mostlyExpired || m.accepted[tenant].debugRule {
			return
		}
	}
	if len(m.acceptedLimits()) > 0 { // Their cutoffs would move unobserved.
		return
	}
	m.t.Log("the clock jumps")
	for day := range 2 {
		if err := m.Expire(m.t.Context(), m.now.AddDate(3, 0, day)); err != nil && !errors.Is(err, plan.ErrRefused) {
			m.t.Fatal(err)
		}
	}
}

// pendingChanges leaves out the wait after the return from jumpClock, which concerns only writes.
func (m *lifecycleModel) pendingChanges() []retention.ChangeRecord {
	return slices.DeleteFunc(m.Status().Pending, func(c retention.ChangeRecord) bool { return c.ClockBehind })
}

func (m *lifecycleModel) acceptedLimits() []series.Tenant {
	return slices.DeleteFunc(slices.Clone(modelScopes), func(scope series.Tenant) bool { return m.accepted[scope].limit == 0 })
}

// bytesAfter prorates the files of a scope, without the rows that have expired for all series.
func (m *lifecycleModel) bytesAfter(scope series.Tenant, cutoff int64) int64 {
	var sum float64
	s := m.catalog.Snapshot()
	for f := range s.All() {
		from := max(cutoff, f.MinT-1)
		for _, t := range s.Mask(f) {
			if t.Cause == manifest.Expired && len(t.Matchers)+len(t.Except) == 0 {
				from = max(from, t.MaxT)
			}
		}
		if from < f.MaxT && (scope == retention.WholeStore || scope == f.Tenant) {
			sum += float64(f.Size) * float64(f.MaxT-from) / float64(f.MaxT-f.MinT+1)
		}
	}
	return int64(sum)
}

// review is the model's part of a retention run. Near the threshold, prorating decides, so the result is nil there.
func (m *lifecycleModel) review(scope series.Tenant) (mustHold *bool) {
	old, next := m.accepted[scope], m.configured[scope]
	if next.keepsAsLongAs(old) {
		old.keep, old.debugRule = next.keep, next.debugRule
	}
	mayDisplace := next.keepRule && !old.keepRule && next.limit+m.configured[retention.WholeStore].limit > 0
	if !next.dropRule && !mayDisplace {
		old.dropRule, old.keepRule = false, next.keepRule
	}
	old.limit = larger(old.limit, next.limit)
	m.accepted[scope] = old
	switch c := m.pending[scope]; {
	case old == next || (c == nil || c.to != next) && len(plan.FilesOf(m.catalog.Snapshot(), tenantsOf(m.catalog.Snapshot(), scope)...)) == 0:
		m.accepted[scope] = next
		delete(m.pending, scope)
		return nil
	case c != nil && c.to == next:
		return &c.held
	}
	share := m.share(scope, old, next)
	m.pending[scope] = &modelChange{to: next, held: share > 0.5, since: m.now}
	if math.Abs(share-0.5) < 0.02 {
		return nil
	}
	return &m.pending[scope].held
}

// reviewDue is review for a waiting change that falls due without a confirmation.
func (m *lifecycleModel) reviewDue(scope series.Tenant) (mustHold *bool) {
	c := m.pending[scope]
	share := m.share(scope, m.accepted[scope], c.to)
	if math.Abs(share-0.5) < 0.02 {
		return nil
	}
	c.held = share > 0.5
	return &c.held
}

// share returns the fraction of a scope's bytes that a change expires.
func (m *lifecycleModel) share(scope series.Tenant, old, next modelSettings) float64 {
	kept := func(s modelSettings) float64 {
		cutoff := int64(noCutoff)
		if s.keep > 0 {
			cutoff = m.now.Add(-s.keep).UnixMilli()
		}
		bytes := float64(m.bytesAfter(scope, cutoff))
		if s.limit > 0 {
			live := float64(m.bytesAfter(scope, m.now.Add(-modelLateness).UnixMilli()))
			bytes = min(bytes, max(live, 0.8*float64(s.limit)))
		}
		return bytes
	}
	return 1 - kept(next)/kept(old)
}

// run runs retention in the node and in the model. The changes of some scopes must apply because of the approval.
func (m *lifecycleModel) run(by retention.Approval, approved ...series.Tenant) {
	m.t.Helper()
	mustHold := map[series.Tenant]*bool{}
	for _, scope := range modelScopes {
		mustHold[scope] = m.review(scope)
		c, confirmed := m.pending[scope], by.ID != "" && slices.Contains(approved, scope)
		if c != nil && !c.held && !confirmed && (by.EndWaits || !m.now.Before(c.since.Add(modelDelay))) {
			mustHold[scope] = m.reviewDue(scope)
		}
	}
	m.log.Reset()
	err := guarded("retention", func() error { return m.expire(context.Background(), m.now, false, by) })
	if m.crash != nil {
		m.crash = nil
		m.restart()
		err = m.expire(context.Background(), m.now, false, by)
	}
	if err != nil && !errors.Is(err, plan.ErrRefused) {
		m.t.Fatal(err)
	}
	shown := map[series.Tenant]retention.ChangeRecord{}
	for _, c := range m.pendingChanges() {
		shown[series.Tenant(c.Tenant)] = c
		if by.EndWaits && c.State == "held" {
			approved = nil
		}
	}
	blocked := err != nil && strings.Contains(err.Error(), "Check the clock")
	for _, scope := range modelScopes {
		c, got := m.pending[scope], shown[scope]
		if c != nil && mustHold[scope] == nil {
			c.held = got.State == "held"
		}
		due := c != nil && (slices.Contains(approved, scope) || !c.held && !m.now.Before(c.since.Add(modelDelay)))
		if due && (!blocked || got.ID == "") {
			m.accepted[scope], c = c.to, nil
			delete(m.pending, scope)
		}
		if (c == nil) != (got.ID == "") || c != nil && c.held != (got.State == "held") {
			m.t.Fatalf("%s has the change %+v, want %+v; accepted: %+v", scopeName(scope), got, c, m.accepted[scope])
		}
		m.mayDrop[scope] = m.mayDrop[scope] || m.accepted[scope].dropRule
	}
	for _, tenant := range modelTenants {
		displacesNothing := m.configured[tenant].keepRule && !m.limited(tenant) && !m.limited(retention.WholeStore)
		m.mayAggregate[tenant] = m.mayAggregate[tenant] || m.accepted[tenant].keepRule || displacesNothing
	}
	m.expireByAge()
	m.expireBySize()
}

func (m *lifecycleModel) limited(scope series.Tenant) bool {
	return m.configured[scope].limit > 0 || m.accepted[scope].limit > 0
}

// excuse records that some samples may be missing from now on. Aggregates expire in whole intervals.
func (m *lifecycleModel) excuse(expired func(modelSample) bool) {
	for s := range m.samples {
		earlier := s
		if m.mayDrop[s.tenant] {
			earlier.t -= modelHour
		}
		if expired(s) || expired(earlier) {
			m.samples[s] = false
		}
	}
}

func (m *lifecycleModel) expireByAge() {
	m.excuse(func(s modelSample) bool {
		accepted := m.accepted[s.tenant]
		if c := m.pending[s.tenant]; c != nil && !accepted.keepsAsLongAs(c.to) {
			return false
		}
		keep := accepted.keepOf(s.name)
		return keep > 0 && s.t < m.now.Add(-keep).UnixMilli()
	})
}

// expireBySize checks each cutoff against the model's limit and bytes. A cutoff explains only the samples that it passes, so one
// that was acknowledged behind it must not disappear.
func (m *lifecycleModel) expireBySize() {
	state, err := retentionStateOf(m.catalog.Snapshot())
	m.must(err)
	for _, scope := range modelScopes {
		limit, before := m.accepted[scope].limit, m.cutoff[scope]
		l, limited := state.Limits[scope]
		if l.Bytes != limit {
			m.t.Fatalf("%s has the limit %d, want %d", scopeName(scope), l.Bytes, limit)
		}
		if !limited {
			l.Cutoff = noCutoff
		}
		m.cutoff[scope] = l.Cutoff
		tooYoungToExpire := m.bytesAfter(scope, m.now.Add(-modelLateness).UnixMilli())
		if kept := m.bytesAfter(scope, l.Cutoff); limited && l.WaitUntil == 0 && kept > max(tooYoungToExpire, limit*91/100) {
			m.t.Fatalf("%s retains %d bytes under a limit of %d", scopeName(scope), kept, limit)
		}
		if l.Cutoff <= before {
			continue
		}
		// A file that has a single timestamp cannot be prorated, and each tenant can have one at the cutoff.
		const smallestFile = 2048
		indivisible := int64(smallestFile)
		if scope == retention.WholeStore {
			indivisible *= int64(len(modelTenants))
		}
		cutFurther := scope != retention.WholeStore && state.Limits[retention.WholeStore].MovedAt == m.now.UnixMilli()
		if kept := m.bytesAfter(scope, l.Cutoff); kept+indivisible < limit*80/100 && !cutFurther {
			m.t.Fatalf("%s keeps only %d bytes under a limit of %d", scopeName(scope), kept, limit)
		}
		mayBeRounded := m.mayDrop["a"] || m.mayDrop["b"] || m.mayAggregate["a"] || m.mayAggregate["b"]
		if !strings.Contains(m.log.String(), "rule=size") && !mayBeRounded {
			m.t.Fatalf("the cutoff of %s is not logged: %s", scopeName(scope), &m.log)
		}
		m.excuse(func(s modelSample) bool {
			return (scope == retention.WholeStore || scope == s.tenant) && before < s.t && s.t <= l.Cutoff
		})
	}
}

// read returns the samples that a snapshot shows. The value is true for those that are left only in an aggregate.
func (m *lifecycleModel) read(s *manifest.Snapshot) map[modelSample]bool {
	found := map[modelSample]bool{}
	for f := range s.All() {
		if !f.SamplesDropped {
			continue
		}
		if m.buckets[f.ID] == nil {
			m.buckets[f.ID] = m.rig.ReadBuckets(f)
		}
		ls := compacttest.ParseLabels("m")
		b, mask := m.buckets[f.ID][ls.String()], s.Mask(f).Of(ls)
		for i := range b.Len() {
			first, last := b.Times(i)
			if want := (last-first)/modelStep + 1; b.Counts[i] > want {
				m.t.Fatalf("an aggregate counts %d samples of at most %d", b.Counts[i], want)
			}
			for t := first; t <= last && !mask.Meets(first, last); t += modelStep {
				found[modelSample{f.Tenant, "m", t}] = true
			}
		}
	}
	for f := range s.All() {
		if f.Kind == manifest.Samples && m.rows[f.ID] == nil {
			m.rows[f.ID] = m.rig.Samples(f)
		}
		for _, row := range m.rows[f.ID] {
			mask, name := s.Mask(f).Of(row.Labels), row.Labels.Get("__name__")
			for _, t := range row.Samples.Times {
				if !mask.Meets(t, t) {
					found[modelSample{f.Tenant, name, t}] = false
				}
			}
		}
	}
	return found
}

func (m *lifecycleModel) check() {
	m.t.Helper()
	stored, queried := m.read(m.catalog.Snapshot()), m.read(m.catalog.Snapshot().ForQueries())
	waiting := func(scope series.Tenant) bool { return m.pending[scope] != nil && !m.pending[scope].held }
	for f := range m.catalog.Snapshot().All() {
		if f.Kind.Resolution() == modelHour/2 && !m.mayAggregate[f.Tenant] {
			m.t.Fatalf("tenant %s has aggregates of a rule that was never accepted", f.Tenant)
		}
	}
	for s, required := range m.samples {
		aggregated, isStored := stored[s]
		_, isQueried := queried[s]
		at := time.UnixMilli(s.t).UTC()
		switch {
		case required && !isStored:
			m.t.Fatalf("%+v (%v) is lost; accepted: %+v, cutoffs: %v", s, at, m.accepted, m.cutoff)
		case aggregated && !m.mayDrop[s.tenant]:
			m.t.Fatalf("%+v (%v) was dropped by a rule that was never accepted", s, at)
		case isStored && !isQueried && !waiting(s.tenant) && !waiting(retention.WholeStore):
			m.t.Fatalf("%+v (%v) is hidden although no change is waiting", s, at)
		case isStored && s.t+modelHour < max(m.cutoff[s.tenant], m.cutoff[retention.WholeStore]):
			m.t.Fatalf("%+v (%v) is behind a size cutoff, so the history has a gap", s, at)
		case isQueried && waiting(s.tenant) && !m.pending[s.tenant].to.keepsAsLongAs(m.accepted[s.tenant]):
			keep := m.pending[s.tenant].to.keepOf(s.name)
			if keep > 0 && at.Before(m.now.Add(-keep-keep/100-time.Hour)) {
				m.t.Fatalf("queries return %+v (%v) although a period of %v is waiting", s, at, keep)
			}
		}
	}
	for s := range stored {
		if _, written := m.samples[s]; !written {
			m.t.Fatalf("%+v was deleted, and is back", s)
		}
	}
}
