package compactor

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// refusedFor runs maintenance for three days, and checks that the rules stay refused and nothing changes.
func (w *downsamplingWorld) refusedFor(rules []plan.Rule) {
	w.t.Helper()
	w.rules = rules
	w.start()
	for range 4 {
		err := w.RunOnce(w.t.Context(), OnceOptions{Expire: true, Collect: true})
		if !errors.Is(err, plan.ErrRefused) || !strings.Contains(err.Error(), "downsampling rules") {
			w.t.Fatalf("rules %v: %v", ruleList(rules), err)
		}
		w.must(w.worker.Settle(w.t.Context()))
		if kinds := w.catalog.Snapshot().Kinds("default"); w.expiredBySize() || !slices.Equal(kinds, []manifest.Kind{manifest.Samples}) {
			w.t.Fatalf("rules %v: %d of %d samples are left, in %v", ruleList(rules), w.stored(), w.written, kinds)
		}
		w.now = w.now.Add(18 * time.Hour)
	}
}

func TestWithdrawingARuleThatAnImportAwaitsIsGuarded(t *testing.T) {
	for _, scope := range []series.Tenant{WholeStore, "default"} {
		w := newDownsamplingWorld(t, rand.New(rand.NewPCG(1, 1)), "m")
		rule := dropRule(6*time.Hour, compacttest.Selector(t, "__name__", "m|n"))
		w.disk, w.scope, w.steady, w.rules = 0, scope, true, []plan.Rule{rule}
		w.start()
		w.backfill(36, func() {})
		keeping := rule
		keeping.KeepSamples = true
		w.refusedFor(nil)
		w.refusedFor([]plan.Rule{keeping})
		w.refusedFor([]plan.Rule{dropRule(6*time.Hour, compacttest.Selector(t, "__name__", "typo"))})
		w.rules = []plan.Rule{rule}
		if scope == WholeStore {
			w.rules[0].Resolution /= 2
		}
		w.start()
		for range 8 {
			w.step(61 * time.Minute)
		}
		if w.expiredBySize() || w.stored() != w.written || w.usedBytes() > w.limit {
			t.Errorf("%d bytes hold %d of %d samples", w.usedBytes(), w.stored(), w.written)
		}
	}
}

func TestRuleWithLargeAggregatesIsGuarded(t *testing.T) {
	for _, keep := range []bool{false, true} {
		w := newDownsamplingWorld(t, rand.New(rand.NewPCG(1, 1)), "m")
		w.disk, w.steady = 0, true
		w.start()
		w.backfill(8, func() {})
		rule := dropRule(2*time.Minute, nil)
		rule.KeepSamples = keep
		w.refusedFor([]plan.Rule{rule})

		w.limit *= 20 // The aggregates fit.
		w.start()
		for range 3 {
			w.step(61 * time.Minute)
		}
		if len(w.rig.Live(rule.Kind())) == 0 || w.expiredBySize() {
			t.Error("the rule was not applied under a higher limit")
		}
	}
}

// Aggregates of a few series exist. They must not hide the cost of a wider rule, and merges must not apply it.
func TestWideningARuleIsGuarded(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	w := newDownsamplingWorld(t, r, "a", "m")
	w.disk, w.steady, w.scope, w.limit = 0, true, WholeStore, 4*w.limit
	w.rules = []plan.Rule{{Tenant: "default", Matchers: compacttest.Selector(t, "__name__", "a"), Resolution: worldStep, KeepSamples: true}}
	w.start()
	w.backfill(20, func() {})
	w.step(2 * time.Hour)
	w.rules = []plan.Rule{{Tenant: "default", Resolution: worldStep, KeepSamples: true}}
	w.start()
	for day := series.Day(w.now.UnixMilli()) - 20; day < series.Day(w.now.UnixMilli())-10; day++ {
		w.importAs(series.UnitDay, 2, scrape(r, w.names, day*series.DayMillis+1, 1, 1), day, day+1)
	}
	for range 3 {
		w.now = w.now.Add(wholeDay)
		if err := w.Expire(t.Context(), w.now); !errors.Is(err, plan.ErrRefused) {
			t.Fatalf("got %v", err)
		}
		w.must(w.worker.Settle(t.Context()))
	}
	for _, f := range w.rig.Live(w.rules[0].Kind()) {
		if f.Series > 1 {
			t.Fatalf("%s has aggregates of %d series", f.Name, f.Series)
		}
	}

	old := w.opts
	old.Rules, old.SizeLimits = nil, map[series.Tenant]int64{"default": w.limit}
	next := old
	next.Rules = w.rules
	if share, err := ExpiredByChange(t.Context(), w.bucket, w.catalog.Snapshot(), "default", old, next, w.now); err != nil || share < 0.5 {
		t.Errorf("the check in advance found a loss of %v: %v", share, err)
	}
}

// One tenant's rule must not expire most of the store, and another's refused period must not block a harmless rule.
func TestRulesAreCheckedAgainstTheStore(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	w := newDownsamplingWorld(t, r, "m")
	w.disk, w.steady, w.cluster, w.scope = 0, true, false, WholeStore
	w.start()
	today := series.Day(w.now.UnixMilli())
	w.importAs(series.UnitDay, 1, scrape(r, w.names, (today-3)*series.DayMillis, worldStep, worldPerDay), today-3, today-2)
	for day := today - 30; day < today-20; day++ {
		f := w.rig.Add(series.UnitOf(series.UnitDay, day), plan.LevelFlushed, scrape(r, w.names, day*series.DayMillis, worldStep, worldPerDay))
		other := *f
		other.ID, other.Name, other.Tenant = f.ID+"b", f.Name+"b", "b"
		body, err := os.ReadFile(w.path(f.Name))
		w.must(err)
		w.rig.Put(other.Name, body)
		w.rig.Edit(manifest.Edit{Token: other.ID, Add: []manifest.File{other}, Remove: []string{f.ID}})
	}
	w.must(w.Expire(t.Context(), w.now))
	for resolution, refused := range map[time.Duration]bool{2 * time.Minute: true, 6 * time.Hour: false} {
		w.rebuild(func(o *Options) {
			o.SizeLimits, o.Rules = map[series.Tenant]int64{WholeStore: w.limit}, []plan.Rule{dropRule(resolution, nil)}
			o.TenantKeep = map[series.Tenant]time.Duration{"b": wholeDay}
		})
		if err := w.Expire(t.Context(), w.now); !errors.Is(err, plan.ErrRefused) || strings.Contains(err.Error(), "downsampling rules") != refused {
			t.Errorf("resolution %v: %v", resolution, err)
		}
	}
}

func TestStandingRuleContinuesWhileAnAdditionIsRefused(t *testing.T) {
	w := newDownsamplingWorld(t, rand.New(rand.NewPCG(1, 1)), "m")
	w.disk, w.steady, w.rules = 0, true, []plan.Rule{dropRule(6*time.Hour, nil)}
	w.start()
	w.backfill(10, func() {})
	w.rules = append(w.rules, dropRule(2*time.Minute, nil))
	w.start()
	if err := w.Expire(t.Context(), w.now); !errors.Is(err, plan.ErrRefused) {
		t.Fatalf("got %v", err)
	}
	w.now = w.now.Add(2 * time.Hour)
	w.must(w.worker.Settle(t.Context()))
	if len(w.rig.Live(w.rules[0].Kind())) == 0 || len(w.rig.Live(w.rules[1].Kind())) > 0 {
		t.Errorf("the store has %v", w.catalog.Snapshot().Kinds("default"))
	}
}

// Most files are deleted, and there are too many to read them all. Those that are read must not hide the cost of a rule.
func TestRuleIsGuardedWhileADeleteIsPending(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	w := newDownsamplingWorld(t, r, "m")
	w.limit, w.disk, w.steady, w.cluster = 5<<20, 0, true, false
	w.start()
	w.must(w.Expire(t.Context(), w.now))
	today := series.Day(w.now.UnixMilli())
	for i, name := range []string{"m", "gone", "gone", "gone"} {
		names := []string{fmt.Sprintf("%s i=%d", name, i)}
		w.importAs(series.UnitDay, 1, scrape(r, names, (today-210)*series.DayMillis, worldStep, 200*worldPerDay), today-210, today-10)
	}
	w.rig.AddTombstone(0, w.now.UnixMilli(), compacttest.Selector(t, "__name__", "gone")...)
	w.rules = []plan.Rule{dropRule(2*time.Minute, nil)}
	w.start()
	if err := w.Expire(t.Context(), w.now); !errors.Is(err, plan.ErrRefused) {
		t.Errorf("got %v", err)
	}
}

// The raw samples exceed the limit, but it does not expire them, so a shorter period would.
func TestPeriodIsGuardedWhileAnImportAwaitsDownsampling(t *testing.T) {
	for scope, edit := range map[series.Tenant]int64{WholeStore: 0, "default": series.DayMillis} {
		w := newDownsamplingWorld(t, rand.New(rand.NewPCG(1, 1)), "m")
		w.disk, w.steady, w.cluster, w.scope, w.rules = 0, true, false, scope, []plan.Rule{dropRule(48*time.Minute, nil)}
		w.start()
		w.backfill(50, func() {})
		edited := w.rules[0]
		edited.After += edit
		w.rebuild(func(o *Options) {
			o.SizeLimits, o.Rules, o.DefaultKeep, o.Collect.MinFiles = map[series.Tenant]int64{scope: w.limit}, []plan.Rule{edited}, 20*wholeDay, 1000
		})
		if err := w.Expire(t.Context(), w.now); !errors.Is(err, plan.ErrRefused) || w.stored() != w.written {
			t.Errorf("%d of %d samples are left: %v", w.stored(), w.written, err)
		}
	}
}

// The longer period brings back series that no rule downsamples, and they would displace the others.
func TestLongerPeriodIsGuardedWhileAnImportAwaitsDownsampling(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	w := newDownsamplingWorld(t, r, "m", "debug")
	today := series.Day(w.now.UnixMilli())
	expire := func(keep time.Duration, maxShare float64) error {
		w.rebuild(func(o *Options) {
			o.SizeLimits, o.MaxExpireShare = map[series.Tenant]int64{"default": w.limit}, maxShare
			o.Rules = []plan.Rule{dropRule(6*time.Hour, compacttest.Selector(t, "__name__", "m"))}
			o.Retention = []plan.RetentionRule{{Matchers: compacttest.Selector(t, "__name__", "debug"), Keep: keep}}
		})
		return w.Expire(t.Context(), w.now)
	}
	w.importAs(series.UnitDay, 1, scrape(r, w.names, (today-70)*series.DayMillis, worldStep, 60*worldPerDay), today-70, today-10)
	w.must(expire(7*wholeDay, 1))
	if err := expire(700*wholeDay, 0.5); !errors.Is(err, plan.ErrRefused) || w.expiredBySize() {
		t.Errorf("expired by size: %v, error: %v", w.expiredBySize(), err)
	}
}
