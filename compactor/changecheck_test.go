package compactor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"herringbone/compactor/plan"
	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

const wholeDay = 24 * time.Hour

func (m *retentionModel) try(s modelSetting, refused bool) {
	m.t.Helper()
	before, _ := m.stored()
	var records [2]string
	for i := range records {
		err := m.restart(modelSettings{"a": s}, 0.5)
		if after, _ := m.stored(); errors.Is(err, plan.ErrRefused) != refused || refused && len(after) < len(before) {
			m.t.Fatalf("%+v left %d of %d rows: %v", s, len(after), len(before), err)
		}
		_, records[i], err = m.readApplied(m.t.Context())
		m.must(err)
	}
	if records[0] != records[1] {
		m.t.Fatalf("a second run changed the record from %s to %s", records[0], records[1])
	}
}

// Through random edits, imports and days under a refusal, exactly those rows expire that all settings since the accepted ones
// expire, and none returns. An undo is then judged by the rows that it hides.
func TestRefusalModel(t *testing.T) {
	for world := range 60 {
		t.Run(fmt.Sprint(world), func(t *testing.T) {
			m := newRetentionModel(t)
			days := func() time.Duration { return time.Duration(max(m.r.IntN(6)-1, 0)*3) * wholeDay }
			random := func() modelSetting {
				return modelSetting{keep: days(), rules: [3]time.Duration{days(), days(), days()}}
			}
			write := func(ago int64) {
				m.rig.Commit(m.write("a", []string{"good", "junk", "other"}[m.r.IntN(3)], ago, 50))
			}
			since := []modelSetting{random()}
			for ago := range int64(12) {
				write(ago)
			}
			m.must(m.restart(modelSettings{"a": since[0]}, 1))
			for range 1 + m.r.IntN(5) {
				write(1)
				write(m.r.Int64N(15))
				since = append(since, random())
				before, _ := m.stored()
				want := map[*modelRow]bool{}
				for _, s := range since {
					for _, r := range m.keeps(modelSettings{"a": s}, before) {
						want[r] = true
					}
				}
				typo := since[len(since)-1]
				typo.limit = 10
				err := m.restart(modelSettings{"a": typo}, 0.5)
				if after, _ := m.stored(); !errors.Is(err, plan.ErrRefused) || len(after) != len(want) || slices.ContainsFunc(after, func(r *modelRow) bool { return !want[r] }) {
					t.Fatalf("%v left %d of %d rows, want %d: %v", since, len(after), len(before), len(want), err)
				}
				m.now = m.now.Add(time.Duration(m.r.IntN(2)) * wholeDay)
			}
			_ = m.Expire(t.Context(), m.now)
			visible, _ := m.stored()
			undo := modelSettings{"a": since[0]}
			kept := m.keeps(undo, visible)
			lost := 1 - float64(len(kept))/float64(len(visible))
			if lost > m.tolerance && !errors.Is(m.restart(undo, lost-m.tolerance), plan.ErrRefused) {
				t.Fatalf("undoing %v lost %.2f without a refusal", since, lost)
			}
			m.must(m.restart(undo, min(lost+m.tolerance, 1)))
			if after, _ := m.stored(); len(after) != len(kept) {
				t.Fatalf("undoing %v left %d rows, want %d", since, len(after), len(kept))
			}
		})
	}
}

func TestNormalAgeingDoesNotBlockACorrection(t *testing.T) {
	old := modelSetting{keep: 60 * wholeDay, rules: [3]time.Duration{10 * wholeDay}}
	longer := modelSetting{keep: 90 * wholeDay, rules: old.rules, unused: 400 * wholeDay}
	for _, corrected := range []modelSetting{old, longer} {
		m, typo := newRetentionModel(t), longer
		m.rig.Commit(m.write("a", "good", 5, 900))
		m.rig.Commit(m.write("a", "good", 58, 50))
		m.rig.Commit(m.write("a", "junk", 8, 50))
		m.try(old, false)
		typo.limit = 10
		m.try(typo, true)
		m.now = m.now.Add(4 * wholeDay)
		m.try(corrected, false)
	}
}

func TestRefusalDoesNotSpreadToCorrections(t *testing.T) {
	m := newRetentionModel(t)
	m.rig.Commit(m.write("a", "good", 10, 900))
	m.rig.Commit(m.write("a", "good", 50, 100))
	m.try(modelSetting{keep: 4 * wholeDay, unused: wholeDay}, true)
	m.try(modelSetting{keep: 40 * wholeDay, unused: wholeDay}, true)
	m.try(modelSetting{keep: 40 * wholeDay}, false)
}

func TestBackfillUnderARefusedLongerPeriodIsGuarded(t *testing.T) {
	short, long := [3]time.Duration{12 * wholeDay}, [3]time.Duration{60 * wholeDay}
	for name, c := range map[string]struct{ old, longer modelSetting }{
		"period":       {modelSetting{keep: short[0]}, modelSetting{keep: long[0]}},
		"rule":         {modelSetting{rules: short}, modelSetting{rules: long}},
		"new rule":     {modelSetting{keep: short[0]}, modelSetting{keep: short[0], rules: long}},
		"removed rule": {modelSetting{rules: short}, modelSetting{}},
	} {
		t.Run(name, func(t *testing.T) {
			m := newRetentionModel(t)
			recent, typo := m.write("a", "junk", 5, 100), c.longer
			m.rig.Commit(recent)
			m.try(c.old, false)
			typo.limit = 10
			m.try(typo, true)
			m.rig.Commit(m.write("a", "junk", 30, 5000))
			typo.limit = 2 * recent.Size
			m.try(typo, true)
			m.try(c.old, true)
			m.rig.Commit(m.write("a", "junk", 1, 10_000))
			c.old.unused = wholeDay
			m.try(c.old, true)
			m.try(c.longer, false)
		})
	}
}

// Rows that no setting keeps would otherwise displace history under a size limit.
func TestAcceptedRulesApplyDuringARefusal(t *testing.T) {
	m, s := newRetentionModel(t), modelSetting{keep: 60 * wholeDay, rules: [3]time.Duration{2 * wholeDay}}
	history := m.write("a", "good", 20, 500)
	m.rig.Commit(history)
	s.limit = 4 * history.Size
	m.try(s, false)
	s.keep, s.unused = 3*wholeDay, 90*wholeDay
	m.try(s, true)
	before, _ := m.stored()
	m.rig.Commit(m.write("a", "junk", 4, 5000))
	err := m.Expire(t.Context(), m.now)
	if after, _ := m.stored(); !errors.Is(err, plan.ErrRefused) || !slices.Equal(before.and(after), before) || len(after) != len(before) {
		t.Errorf("%d rows, with %d of the %d old ones: %v", len(after), len(before.and(after)), len(before), err)
	}
}

func TestUndoInTwoSteps(t *testing.T) {
	m := newRetentionModel(t)
	m.rig.Commit(m.write("a", "good", 2, 900))
	m.try(modelSetting{keep: 10 * wholeDay}, false)
	m.try(modelSetting{keep: 20 * wholeDay, limit: 10}, true)
	m.rig.Commit(m.write("a", "good", 15, 50))
	m.try(modelSetting{keep: 10 * wholeDay, limit: 10}, true)
	m.try(modelSetting{keep: 10 * wholeDay}, false)
}

func TestLongerPeriodThatDisplacesDataWaitsForAHigherLimit(t *testing.T) {
	m := newRetentionModel(t)
	halfHidden := m.write("a", "junk", 10, 4000)
	m.rig.Commit(halfHidden)
	m.rig.Commit(m.write("a", "good", 30, 1500))
	s := modelSetting{keep: 3 * wholeDay, rules: [3]time.Duration{1: 60 * wholeDay, 2: 60 * wholeDay}, limit: halfHidden.Size * 5 / 4}
	m.must(m.restart(modelSettings{"a": s}, 1))
	before, _ := m.stored()
	s.keep = 20 * wholeDay
	for _, limit := range []int64{s.limit, s.limit, s.limit + 1, 1 << 30} {
		s.limit = limit
		err := m.restart(modelSettings{"a": s}, 0.2)
		if after, _ := m.stored(); errors.Is(err, plan.ErrRefused) != (limit < 1<<30) || len(before.and(after)) < len(before) {
			t.Fatalf("a limit of %d left %d of %d rows: %v", limit, len(before.and(after)), len(before), err)
		}
	}
}

func TestExpiryGoesOnThroughALongRefusal(t *testing.T) {
	old := modelSetting{keep: 3 * wholeDay, unused: 400 * wholeDay} // The long rule keeps the files alive.
	for _, jump := range []time.Duration{0, 30 * wholeDay} {
		m, typo := newRetentionModel(t), old
		m.try(old, false)
		typo.rules[0], typo.limit = 5*wholeDay, 10
		for day := range 25 {
			m.now = m.now.Add(wholeDay)
			m.rig.Commit(m.write("a", "good", 1, 50))
			err := m.restart(modelSettings{"a": typo}, 0.5)
			if visible, _ := m.stored(); !errors.Is(err, plan.ErrRefused) || len(m.keeps(modelSettings{"a": old}, visible)) < len(visible) {
				t.Fatalf("day %d has %d rows: %v", day, len(visible), err)
			}
		}
		for range 40 {
			m.rig.Commit(m.write("a", "good", 1, 50))
		}
		before, _ := m.stored()
		m.now = m.now.Add(jump)
		m.try(old, jump > 0)
		if after, _ := m.stored(); len(after) != len(before) {
			t.Errorf("after %v, the undo changed %d rows to %d", jump, len(before), len(after))
		}
	}
}

func TestClockJumpDuringARefusal(t *testing.T) {
	m, s := newRetentionModel(t), modelSetting{keep: 3 * wholeDay, rules: [3]time.Duration{2: 60 * wholeDay}}
	for ago := range int64(30) { // Most bytes are hidden.
		m.rig.Commit(m.write("a", "good", ago+1, 200))
		m.rig.Commit(m.write("a", "other", ago+1, 600))
	}
	m.must(m.restart(modelSettings{"a": s}, 1))
	s.keep, s.limit = 5*wholeDay, 10
	m.try(s, true)
	m.now = m.now.Add(365 * wholeDay)
	m.try(s, true)
}

type racingBucket struct {
	bucket.Bucket
	race func()
}

func (b racingBucket) Open(ctx context.Context, name string) (bucket.Object, error) {
	b.race()
	return b.Bucket.Open(ctx, name)
}

func TestLostRaceDoesNotCostAnotherTenantItsData(t *testing.T) {
	for _, s := range []modelSetting{{keep: 10 * wholeDay}, {limit: 10}} {
		m := newRetentionModel(t)
		replaced, other := m.write("a", "good", 20, 50), m.write("b", "good", 30, 500)
		m.rig.Edit(manifest.Edit{Add: []manifest.File{replaced, other, m.write("a", "good", 19, 5000)}})
		m.counting.Bucket = racingBucket{m.bucket, sync.OnceFunc(func() { m.rig.Edit(manifest.Edit{Remove: []string{replaced.ID}}) })}
		maxShare := 1.0
		if s.limit == 0 { // Only the check reads files before this expiry.
			maxShare = 0.999
			m.rig.Commit(m.write("a", "good", 1, 50))
		}
		m.must(m.restart(modelSettings{"a": s, WholeStore: {limit: 3 * other.Size}}, maxShare))
		if rows, _ := m.stored(); rows.count("b") < float64(other.Rows) || rows.count("a") > 200 {
			t.Errorf("%+v left %v rows of a and %v of b", s, rows.count("a"), rows.count("b"))
		}
	}
}

func TestFailedCommitPostponesTheChangeAndTheStoreLimit(t *testing.T) {
	m := newRetentionModel(t)
	m.rig.Commit(m.write("a", "good", 20, 50))
	check := &changeCheck{maxShare: 1, refusals: map[series.Tenant]error{}, old: configuredPeriods(m.tuned()), next: configuredPeriods(m.tuned())}
	check.next.Tenants["a"] = periods{{Keep: wholeDay}}
	check.next.Sizes, check.next.Refused = map[series.Tenant]int64{WholeStore: 10}, map[series.Tenant]refusal{}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	err := m.expireByAge(ctx, forecast{surveyor: m.surveyor(m.catalog.Snapshot()), now: m.now, guard: plan.Guard{Share: 1}}, m.tuned(), check)
	if err == nil || check.next.of("a").String() != "forever" || len(check.next.Sizes) > 0 {
		t.Errorf("accepted %+v: %v", check.next, err)
	}
}

func TestRowsOfARefusedChangeDisplaceNothing(t *testing.T) {
	for _, scope := range []series.Tenant{"a", WholeStore} {
		m := newRetentionModel(t)
		history := m.write("a", "good", 20, 500)
		m.rig.Commit(history)
		run := func(s modelSetting) error {
			all := modelSettings{"a": s}
			s = all[scope]
			s.limit = 4 * history.Size
			all[scope] = s
			return m.restart(all, 0.5)
		}
		m.must(run(modelSetting{rules: [3]time.Duration{2 * wholeDay}}))
		wrongSelector := modelSetting{rules: [3]time.Duration{2: 2 * wholeDay}}
		for range 3 {
			before, _ := m.stored()
			err := run(wrongSelector)
			if after, _ := m.stored(); !errors.Is(err, plan.ErrRefused) || len(after) < len(before) {
				t.Fatalf("%d of %d rows are left: %v", len(after), len(before), err)
			}
			m.rig.Commit(m.write("a", "junk", 4, 5000))
		}
	}
}

func (m *retentionModel) recordRaises() {
	m.must((&RaiseRecorder{Catalog: m.catalog}).Record(m.t.Context(), m.tuned().Options))
}

func TestStoreLimitWaitsForRowsThatItDoesNotCount(t *testing.T) {
	m := newRetentionModel(t)
	m.try(modelSetting{keep: 10 * wholeDay}, false)
	m.rig.Commit(m.write("a", "good", 1, 50))
	m.try(modelSetting{keep: 90 * wholeDay, limit: 10}, true)
	history := m.write("a", "good", 30, 5000)
	m.rig.Commit(history)
	err := m.restart(modelSettings{"a": {keep: 10 * wholeDay}, WholeStore: {limit: history.Size / 4}}, 0.5)
	if a, _, _ := m.readApplied(t.Context()); len(a.Sizes) > 0 {
		t.Errorf("the limit was accepted: %v", err)
	}
}

func TestImportBetweenTwoRunsIsGuarded(t *testing.T) {
	for name, set := range map[string]func(*Options, int64){
		"default": func(o *Options, n int64) { o.DefaultKeep = time.Duration(n) * wholeDay },
		"tenant": func(o *Options, n int64) {
			o.TenantKeep = map[series.Tenant]time.Duration{"a": time.Duration(n) * wholeDay}
		},
		"rule": func(o *Options, n int64) {
			o.Retention = []plan.RetentionRule{jobRule(".*", time.Duration(n)*wholeDay)}
		},
		"limit": func(o *Options, n int64) { o.SizeLimits = map[series.Tenant]int64{"a": n << 10} },
		"store": func(o *Options, n int64) { o.SizeLimits = map[series.Tenant]int64{WholeStore: n << 10} },
	} {
		for _, c := range []struct {
			raised  int64
			imports bool
		}{{900, true}, {0, true}, {900, false}} {
			m := newRetentionModel(t)
			var unflushed []manifest.File
			start := func(n int64) {
				m.rebuild(func(o *Options) {
					set(o, n)
					o.Flush = func(context.Context) error {
						for ; len(unflushed) > 0; unflushed = unflushed[1:] {
							m.rig.Commit(unflushed[0])
						}
						return nil
					}
				})
				m.recordRaises()
			}
			m.rig.Commit(m.write("a", "good", 1, 50))
			start(10)
			m.must(m.Expire(t.Context(), m.now))
			if start(c.raised); c.imports {
				unflushed = append(unflushed, m.write("a", "good", 30, 5000))
			}
			start(10)
			for range 2 {
				err := m.Expire(t.Context(), m.now)
				if rows, _ := m.stored(); errors.Is(err, plan.ErrRefused) != c.imports || c.imports && len(rows) < 10_100 {
					t.Errorf("%s, %+v: %d rows are left: %v", name, c, len(rows), err)
				}
			}
		}
	}
}

func TestSettingRaisedDuringARunIsKept(t *testing.T) {
	m := newRetentionModel(t)
	m.try(modelSetting{keep: 10 * wholeDay}, false)
	tune := func(days time.Duration) {
		o := m.tuned().Options
		o.TenantKeep = map[series.Tenant]time.Duration{"a": days * wholeDay}
		m.must(m.Tune(o))
		m.recordRaises()
	}
	tune(90)
	tune(9)
	m.opts.Flush = func(context.Context) error { tune(90); return nil }
	m.must(m.Expire(t.Context(), m.now))
	m.rig.Commit(m.write("a", "good", 30, 50))
	m.try(modelSetting{keep: 9 * wholeDay}, true)
}

func TestStoreLimitWaitsForARefusedTenantChange(t *testing.T) {
	m := newRetentionModel(t)
	large, other := m.write("a", "good", 19, 5000), m.write("b", "good", 30, 500)
	m.rig.Edit(manifest.Edit{Add: []manifest.File{large, other}})
	for _, maxShare := range []float64{0.5, 0.5, 1} {
		err := m.restart(modelSettings{"a": {keep: 3 * wholeDay}, WholeStore: {limit: large.Size}}, maxShare)
		if rows, _ := m.stored(); errors.Is(err, plan.ErrRefused) != (maxShare < 1) || rows.count("b") < float64(other.Rows) {
			t.Fatalf("%v rows of b are left: %v", rows.count("b"), err)
		}
	}
}

func TestStoreLimitWaitsForAFailedTenantLimit(t *testing.T) {
	m := newRetentionModel(t)
	large, other := m.write("a", "good", 19, 5000), m.write("b", "good", 30, 500)
	m.rig.Edit(manifest.Edit{Add: []manifest.File{large, other}})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	m.counting.Bucket = racingBucket{m.bucket, cancel} // Every commit fails, and names its tenant.
	err := m.expireBySize(ctx, m.tuned(), appliedRetention{Sizes: map[series.Tenant]int64{"a": 10, WholeStore: large.Size}}, m.now, false)
	if text := fmt.Sprint(err); !strings.Contains(text, "tenant a") || strings.Contains(text, "tenant b") {
		t.Errorf("want an attempt for tenant a only, got %v", err)
	}
}

func TestSizeLimitsWaitForFailedExpiryByAge(t *testing.T) {
	m := newRetentionModel(t)
	m.rig.Commit(m.write("a", "good", 20, 50))
	m.rig.Commit(m.write("a", "good", 1, 500))
	m.try(modelSetting{limit: 1 << 30}, false)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	m.opts.WALBytes = func() int64 { cancel(); return 0 } // Just before the check, so that the commit fails.
	o := m.tuned().Options
	o.TenantKeep = map[series.Tenant]time.Duration{"a": 10 * wholeDay}
	m.must(m.Tune(o))
	if text := fmt.Sprint(m.Expire(ctx, m.now)); !strings.Contains(text, "limits wait") || strings.Contains(text, "apply size limits") {
		t.Errorf("want no attempt to apply size limits, got %s", text)
	}
}
