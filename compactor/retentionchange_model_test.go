package compactor

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/internal/seed"
	"herringbone/storage/block"
	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// modelSettings are the settings of each tenant and of WholeStore.
type modelSettings map[series.Tenant]modelSetting

type modelSetting struct {
	keep   time.Duration
	rules  [3]time.Duration // For modelSelectors. 0 is no rule.
	limit  int64
	unused time.Duration // Of a rule that matches nothing.
}

var (
	modelTenants   = []series.Tenant{"a", "b"}
	modelScopes    = []series.Tenant{"a", "b", WholeStore}
	modelSelectors = []string{"junk.*", "junk1|good0", "good.*", ".+"} // Of the label i.
)

// modelRow is one stored sample.
type modelRow struct {
	file   *manifest.File
	labels labels.Labels
	t      int64
}

func (r *modelRow) in(scope series.Tenant) bool { return scope == WholeStore || scope == r.file.Tenant }

func (r *modelRow) bytes() float64 { return float64(r.file.Size) / float64(r.file.Rows) }

type modelRows []*modelRow

func (rows modelRows) bytes(scope series.Tenant) (sum float64) {
	for _, r := range rows {
		if r.in(scope) {
			sum += r.bytes()
		}
	}
	return sum
}

func (rows modelRows) count(scope series.Tenant) (n float64) {
	for _, r := range rows {
		if r.in(scope) {
			n++
		}
	}
	return n
}

func (rows modelRows) and(others modelRows) modelRows {
	set := make(map[*modelRow]bool, len(others))
	for _, r := range others {
		set[r] = true
	}
	return slices.DeleteFunc(slices.Clone(rows), func(r *modelRow) bool { return !set[r] })
}

// countingBucket counts the objects that are opened.
type countingBucket struct {
	bucket.Bucket
	opens atomic.Int64
}

func (b *countingBucket) Open(ctx context.Context, name string) (bucket.Object, error) {
	b.opens.Add(1)
	return b.Bucket.Open(ctx, name)
}

type retentionModel struct {
	*testNode
	r         *rand.Rand
	counting  countingBucket
	flushes   int
	accepted  modelSettings
	rows      map[string]modelRows // By file ID.
	tolerance float64
	sampled   bool // There are too many files to read them all.
}

func newRetentionModel(t *testing.T) *retentionModel {
	m := &retentionModel{testNode: newTestNode(t, nil), r: seed.Rand(t), accepted: modelSettings{}, rows: map[string]modelRows{}, tolerance: 0.06}
	m.counting.Bucket = m.bucket
	m.must(m.restart(m.accepted, 1))
	return m
}

// write writes a file with two series, which may start late, end early or be dense at first.
func (m *retentionModel) write(t series.Tenant, name string, ago int64, samples int) manifest.File {
	unit := plan.Unit{Day: series.Day(m.now.UnixMilli()) - ago, Days: 1}
	f := m.rig.Write(unit, plan.LevelDay, manifest.Samples, func(buf *bytes.Buffer) (block.Meta, error) {
		w, err := block.NewWriter(buf, block.Options{Labels: []string{"i"}})
		m.must(err)
		for i := range 2 {
			var s series.Samples
			from, step := unit.First()+m.r.Int64N(series.DayMillis/3), series.DayMillis/int64(samples*(2+m.r.IntN(4)))
			for k := range int64(samples) {
				s.AppendFloat(from+k*step, m.r.NormFloat64(), 0)
			}
			if m.r.IntN(3) == 0 {
				s.AppendFloat(unit.End()-1, 0, 0)
			}
			m.must(w.Append(labels.FromStrings("__name__", "m", "i", fmt.Sprint(name, i)), &s))
		}
		return w.Close()
	})
	f.Tenant, f.Partition = t, fmt.Sprint("zone=", m.r.Uint32())
	return f
}

func (m *retentionModel) delete(t series.Tenant, selector string, from, to int64) {
	m.rig.Edit(manifest.Edit{Tombstones: []manifest.Tombstone{{
		ID: ulid.Make().String(), Tenant: t, Cause: manifest.Deleted, Created: m.now.UnixMilli(),
		Matchers: compacttest.Selector(m.t, "i", selector), MinT: min(from, to), MaxT: max(from, to),
	}}})
}

// stored returns the rows that are visible, and those that would be without retention periods, newest first.
func (m *retentionModel) stored() (visible, undeleted modelRows) {
	s := m.catalog.Snapshot()
	for f := range s.All() {
		if m.rows[f.ID] == nil {
			for _, x := range m.rig.Samples(f) {
				for _, at := range x.Samples.Times {
					m.rows[f.ID] = append(m.rows[f.ID], &modelRow{f, x.Labels, at})
				}
			}
		}
		mask := s.Mask(f)
		for _, r := range m.rows[f.ID] {
			var hidden, final bool
			for _, ts := range mask {
				if ts.MinT <= r.t && r.t <= ts.MaxT && ts.HidesSeries(r.labels) {
					hidden, final = true, final || ts.Cause == manifest.Deleted || ts.Rule == plan.SizeRule
				}
			}
			if !hidden {
				visible = append(visible, r)
			}
			if !final {
				undeleted = append(undeleted, r)
			}
		}
	}
	slices.SortFunc(undeleted, func(a, b *modelRow) int { return cmp.Compare(b.t, a.t) })
	return undeleted.and(visible), undeleted
}

func (m *retentionModel) rules(t series.Tenant, s modelSetting) (rules []plan.RetentionRule) {
	for i, keep := range s.rules {
		if keep > 0 {
			rules = append(rules, plan.RetentionRule{Tenant: t, Matchers: compacttest.Selector(m.t, "i", modelSelectors[i]), Keep: keep})
		}
	}
	if s.unused > 0 {
		rules = append(rules, plan.RetentionRule{Tenant: t, Matchers: compacttest.Selector(m.t, "i", "none"), Keep: s.unused})
	}
	return rules
}

// keeps is the oracle: the rows that some settings keep.
func (m *retentionModel) keeps(s modelSettings, rows modelRows) modelRows {
	rows = slices.Clone(rows)
	for _, scope := range modelScopes {
		own, rules, used := s[scope], m.rules(scope, s[scope]), 0.0
		rows = slices.DeleteFunc(rows, func(r *modelRow) bool {
			if !r.in(scope) {
				return false
			} else if r.t <= m.tuned().policy.Cutoff(scope, definition(rules, own.keep, r.labels), m.now) {
				return true
			}
			used += r.bytes()
			return own.limit > 0 && used > 0.8*float64(own.limit)
		})
	}
	return rows
}

// restart starts a new compactor, and applies retention once.
func (m *retentionModel) restart(s modelSettings, maxShare float64) error {
	m.rebuild(func(o *Options) {
		o.Bucket, o.MaxExpireShare, o.DutyUnderLoad, o.Collect.MaxShare, o.Levels.CleanAge = &m.counting, maxShare, 1, 1, 1000*hours
		o.Flush = func(context.Context) error { m.flushes++; return nil }
		o.Rules = []plan.Rule{{Tenant: "b", Resolution: 60_000, After: 1000 * series.DayMillis, KeepSamples: true}}
		o.TenantKeep, o.SizeLimits = map[series.Tenant]time.Duration{}, map[series.Tenant]int64{WholeStore: s[WholeStore].limit}
		for _, t := range modelTenants {
			o.TenantKeep[t], o.SizeLimits[t], o.Retention = s[t].keep, s[t].limit, append(o.Retention, m.rules(t, s[t])...)
		}
	})
	m.executor, m.plan = m.merger, plan.Make
	return m.Expire(m.t.Context(), m.now)
}

// propose changes up to three settings, to values that cut into the visible rows or that keep everything.
func (m *retentionModel) propose(visible modelRows) modelSettings {
	next := maps.Clone(m.accepted)
	for range 1 + m.r.IntN(3) {
		row, on := visible[m.r.IntN(len(visible))], min(m.r.Int64N(5), 1)
		scope, age, kind := row.file.Tenant, time.Duration(on)*m.now.Sub(time.UnixMilli(row.t)), m.r.IntN(4)
		if kind == 3 {
			scope = WholeStore
		}
		s := next[scope]
		switch kind {
		case 0:
			s.keep = age
		case 1:
			s.rules[m.r.IntN(len(s.rules))] = age
		default:
			s.limit = on * int64(visible.bytes(scope)*(0.2+1.1*m.r.Float64()))
		}
		next[scope] = s
	}
	return next
}

// change tries new settings with a max_share just below their true loss, and then, if accept is set, just above it.
func (m *retentionModel) change(next modelSettings, accept bool) {
	visible, undeleted := m.stored()
	before, everything := visible.and(m.keeps(m.accepted, undeleted)), visible.bytes(WholeStore)
	var guarded []series.Tenant
	for _, scope := range modelScopes {
		if was, is := m.accepted[scope], next[scope]; was.keep != is.keep || was.rules != is.rules || lowered(was.limit, is.limit) {
			guarded = append(guarded, scope)
		}
	}
	// The bounds of the largest loss. Under a limit for the store, a tenant shares the error of the store's cutoff.
	bounds := func(after modelRows, scopes []series.Tenant) (low, high float64) {
		after = before.and(after)
		for _, scope := range scopes {
			all := before.count(scope) + 1
			lost, slack := all-after.count(scope), m.tolerance*all+5
			if next[WholeStore].limit > 0 {
				slack += m.tolerance * (visible.count(WholeStore) - all)
			}
			low, high = max(low, (lost-slack)/all), max(high, (lost+slack)/all)
		}
		return low, high
	}
	own := maps.Clone(next)
	if slices.Contains(guarded, WholeStore) {
		own[WholeStore] = m.accepted[WholeStore]
	}
	keptOwn, kept := m.keeps(own, undeleted), m.keeps(next, undeleted)
	losing := slices.DeleteFunc(slices.Clone(guarded), func(scope series.Tenant) bool {
		low, _ := bounds(keptOwn, []series.Tenant{scope})
		return scope != WholeStore && low == 0
	})
	m.t.Logf("from %v to %v", m.accepted, next)
	if low, _ := bounds(kept, losing); !accept && low > 0 {
		if err := m.restart(next, low); !errors.Is(err, plan.ErrRefused) {
			m.t.Fatalf("a loss of over %.2f was not refused: %v", low, err)
		}
		m.afterRefusal(next)
		after, _ := m.stored()
		if lost, _ := bounds(after, slices.DeleteFunc(losing, func(s series.Tenant) bool {
			return s != WholeStore && m.accepted[s] != next[s] && next[WholeStore].limit > 0
		})); lost > low {
			m.t.Fatalf("%.2f was lost with a max_share of %.2f", lost, low)
		}
		if !m.sampled {
			m.dilute(next, low)
		}
		m.must(m.restart(m.accepted, 1))
		return
	}
	_, high := bounds(kept, guarded)
	if live := float64(totalSize(m.rig.Live(manifest.Samples))); m.sampled {
		high += 4 * math.Sqrt(max(live/everything-1, 0)/maxStrata) // The doubt of a sample with hidden rows.
	}
	m.must(m.restart(next, min(high, 1)))
	m.accepted = next
	after, _ := m.stored()
	if extra := kept.bytes(WholeStore) - kept.and(after).bytes(WholeStore); extra > m.tolerance*max(everything, kept.bytes(WholeStore))+100 {
		m.t.Fatalf("%.0f of %.0f bytes expired needlessly", extra, everything)
	}
}

// afterRefusal checks that a refusal lasts at no cost, and notes the settings that were applied nonetheless.
func (m *retentionModel) afterRefusal(next modelSettings) {
	record, text, err := m.readApplied(m.t.Context())
	m.must(err)
	for scope, s := range next {
		if !reflect.DeepEqual(record.of(scope), periodsOf(m.tuned().policy, scope)) {
			s = m.accepted[scope]
		}
		s.limit = record.Sizes[scope]
		m.accepted[scope] = s
	}
	for t := range record.Refused {
		if t != WholeStore && !slices.Contains(m.catalog.Snapshot().Tenants(), t) { // A limit has left nothing to protect.
			return
		}
	}
	flushes, opens := m.flushes, m.counting.opens.Load()
	err = m.Expire(m.t.Context(), m.now)
	if !errors.Is(err, plan.ErrRefused) || m.flushes > flushes || len(record.Sizes) == 0 && m.counting.opens.Load() > opens {
		m.t.Fatalf("the next run made %d flushes and %d reads, and returned %v", m.flushes-flushes, m.counting.opens.Load()-opens, err)
	}
	if _, again, _ := m.readApplied(m.t.Context()); again != text {
		m.t.Fatalf("the next run changed the record from %s to %s", text, again)
	}
}

// dilute adds enough new data to make any loss small, edits other settings, and checks that the refused ones expire nothing.
func (m *retentionModel) dilute(refused modelSettings, maxShare float64) {
	for _, s := range m.accepted {
		if s.limit > 0 { // It would rightly expire old rows for the new ones.
			return
		}
	}
	before, _ := m.stored()
	var undo manifest.Edit
	for _, t := range modelTenants {
		f := m.write(t, "new", -1, len(before))
		m.rig.Commit(f)
		undo.Remove = append(undo.Remove, f.ID)
	}
	edited := maps.Clone(refused)
	for range 3 {
		for _, t := range modelTenants {
			if s := edited[t]; m.r.IntN(2) == 0 && refused[t].limit == 0 {
				s.limit = m.r.Int64N(3) << 40
				edited[t] = s
			} else {
				s.unused = time.Duration(m.r.IntN(3)) * hours
				edited[t] = s
			}
		}
		err := m.restart(edited, maxShare)
		if after, _ := m.stored(); !errors.Is(err, plan.ErrRefused) || len(before.and(after)) < len(before) {
			m.t.Fatalf("%d of %d rows are left after an edit to %v: %v", len(before.and(after)), len(before), edited, err)
		}
	}
	m.rig.Edit(undo)
}

// settle runs all maintenance until it has nothing to do, and checks that the files fit their limits.
func (m *retentionModel) settle() {
	m.must(m.restart(m.accepted, 1))
	for round, version := 0, int64(-1); version != m.catalog.Snapshot().Version(); round++ {
		if version = m.catalog.Snapshot().Version(); round > 100 {
			m.t.Fatal("maintenance does not end")
		}
		m.must(m.Collect(m.t.Context(), m.now.Add(2*time.Hour)))
		m.must(m.RunOnce(m.t.Context(), OnceOptions{Expire: true, Compact: true}))
	}
	s := m.catalog.Snapshot()
	const oneRowFile = 2500 // Bytes. It can stay, because cutoffs are rounded down to whole aggregates.
	for scope, own := range m.accepted {
		if live := totalSize(plan.FilesOf(s, tenantsOf(s, scope)...)); own.limit > 0 && live > own.limit*9/10+oneRowFile {
			m.t.Fatalf("%s has %d bytes with a limit of %d", scopeName(scope), live, own.limit)
		}
	}
}

// The oracle applies settings to every stored sample. Losses above max_share must be refused and those below it accepted, and
// size limits must be met without expiring much more than necessary.
func TestRetentionModel(t *testing.T) {
	for world := range 24 {
		t.Run(fmt.Sprint(world), func(t *testing.T) {
			m := newRetentionModel(t)
			for range 14 {
				visible, _ := m.stored()
				pick := func() *modelRow { return visible[m.r.IntN(len(visible))] }
				switch step := m.r.IntN(12); {
				case step == 0 || len(visible) < 300:
					m.accepted = modelSettings{}
					for range 1 + m.r.IntN(1+world%4*5) {
						m.rig.Commit(m.write(modelTenants[m.r.IntN(1+world%3/2)], []string{"good", "junk"}[m.r.IntN(2)], 1+m.r.Int64N(4), 100+m.r.IntN(600)))
					}
					m.must(m.restart(m.accepted, 1))
				case step < 4:
					m.delete(pick().file.Tenant, modelSelectors[m.r.IntN(4)], pick().t, []int64{math.MinInt64, pick().t, math.MaxInt64}[m.r.IntN(3)])
				case step == 4:
					m.now = m.now.Add(time.Hour)
					m.settle()
				default:
					m.change(m.propose(visible), step > 8)
				}
			}
			m.settle()
		})
	}
}

// The same with too many files to read, of which none, half or nearly all are hidden.
func TestRetentionModelWithManyFiles(t *testing.T) {
	const files = 3 * maxStrata
	for i, every := range []int{1, 2, files, files} {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			m := newRetentionModel(t)
			m.sampled, m.tolerance = true, 0.1
			var e manifest.Edit
			for k := range files {
				e.Add = append(e.Add, m.write("a", []string{"good", "junk"}[min(k%every, 1)], 2+m.r.Int64N(30), 5))
			}
			if m.rig.Edit(e); i%2 == 0 {
				m.delete("a", "junk.*", math.MinInt64, math.MaxInt64)
			} else {
				m.accepted["a"] = modelSetting{rules: [3]time.Duration{hours}}
				m.must(m.restart(m.accepted, 1))
			}
			rules, opens := m.accepted["a"].rules, m.counting.opens.Load()
			m.change(modelSettings{"a": {keep: hours, rules: rules}}, false)
			if opens = m.counting.opens.Load() - opens; opens > allReads {
				t.Errorf("%d indexes were read", opens)
			}
			m.change(modelSettings{"a": {limit: 10, rules: rules}}, false)
			m.accepted["a"] = modelSetting{keep: 100 * hours, rules: rules} // The catalog alone shows that this is harmless.
			m.must(m.restart(m.accepted, 0))
			for step := range 4 {
				if visible, _ := m.stored(); len(visible) > files {
					m.change(m.propose(visible), step%2 == 1)
				}
			}
		})
	}
}
