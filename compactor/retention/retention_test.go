package retention

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/internal/seed"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

const hours = 24 * time.Hour // A day.

func TestTheShortestMatchingRuleHolds(t *testing.T) {
	now := time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC)
	debug := plan.RetentionRule{Matchers: compacttest.Selector(t, "__name__", "debug_.*"), Keep: 7 * hours}
	dev := plan.RetentionRule{Matchers: compacttest.Selector(t, "env", "dev"), Keep: 2 * hours}
	audit := plan.RetentionRule{Matchers: compacttest.Selector(t, "__name__", "audit_.*"), Keep: 400 * hours}
	forever := plan.RetentionRule{Matchers: compacttest.Selector(t, "keep", "yes")}
	other := plan.RetentionRule{Tenant: "other", Matchers: compacttest.Selector(t, "env", "dev"), Keep: hours}
	tests := map[string]struct {
		rules  []plan.RetentionRule
		series string // Labels.
		want   time.Duration
	}{
		"without a rule the default holds":               {nil, "up", 30 * hours},
		"a rule that does not match changes nothing":     {[]plan.RetentionRule{debug}, "up", 30 * hours},
		"a rule may be shorter than the default":         {[]plan.RetentionRule{debug}, "debug_x", 7 * hours},
		"a rule may be longer than the default":          {[]plan.RetentionRule{audit}, "audit_x", 400 * hours},
		"a rule may keep for ever":                       {[]plan.RetentionRule{forever}, "up keep=yes", 0},
		"of two the shorter holds":                       {[]plan.RetentionRule{debug, dev}, "debug_x env=dev", 2 * hours},
		"of two the shorter holds in any order":          {[]plan.RetentionRule{dev, debug}, "debug_x env=dev", 2 * hours},
		"a shorter one holds against one for ever":       {[]plan.RetentionRule{forever, dev}, "up keep=yes env=dev", 2 * hours},
		"another tenant's rule does not hold":            {[]plan.RetentionRule{other}, "up env=dev", 30 * hours},
		"the same selector twice is the shorter of both": {[]plan.RetentionRule{dev, {Matchers: dev.Matchers, Keep: 9 * hours}}, "up env=dev", 2 * hours},
		"the same selector twice, once for ever":         {[]plan.RetentionRule{{Matchers: dev.Matchers}, dev}, "up env=dev", 2 * hours},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			p := plan.NewPolicy(tt.rules, 30*hours, nil, nil)
			got, want := hiddenUntil(p.Horizons("default", now), compacttest.ParseLabels(tt.series)), p.Cutoff("default", tt.want, now)
			if got != want {
				t.Errorf("hidden until %d, it should be %d", got, want)
			}
		})
	}
}

func TestThePlannerKnowsTheLongestRule(t *testing.T) {
	rule := func(tenant series.Tenant, keep time.Duration) plan.RetentionRule {
		return plan.RetentionRule{Tenant: tenant, Keep: keep}
	}
	p := plan.NewPolicy([]plan.RetentionRule{rule("", 7*hours), rule("long", 90*hours), rule("law", 0), rule("law", 5*hours)},
		30*hours, map[series.Tenant]time.Duration{"brief": hours, "ever": 0}, nil)
	for tenant, want := range map[series.Tenant]time.Duration{"default": 30 * hours, "brief": 7 * hours, "ever": 0, "long": 90 * hours, "law": 0} {
		if got := p.Longest(tenant); got != want {
			t.Errorf("%s keeps %v", tenant, got)
		}
	}
}

// hiddenUntil is the last time that the horizons' tombstones hide of a series.
func hiddenUntil(hs []plan.Horizon, ls labels.Labels) int64 {
	maxT := int64(math.MinInt64)
	for _, h := range hs {
		if ts := h.Tombstone("default", "1", time.Time{}); ts.HidesSeries(ls) {
			maxT = max(maxT, ts.MaxT)
		}
	}
	return maxT
}

func TestCutoffIsNeverTooLateAndWholeBuckets(t *testing.T) {
	seed := seed.For(t)
	r := rand.New(rand.NewPCG(seed, 1))
	for range 2000 {
		keep := time.Duration(1+r.Int64N(int64(3*365*hours)/1e6)) * time.Millisecond
		now := time.UnixMilli(r.Int64N(4e12) - 1e12)
		p := policyOf(Options{Rules: []plan.Rule{
			{Tenant: "default", Resolution: 5 * 60e3}, {Tenant: "default", Resolution: 90 * 60e3}, {Tenant: "default", Resolution: 3600e3},
			{Tenant: "other", Resolution: 24 * 3600e3}, // Must have no effect.
		}})
		const step = 3 * 3600e3 // The least common multiple of the resolutions.
		maxT := p.Cutoff("default", keep, now)
		late := now.UnixMilli() - keep.Milliseconds() - maxT
		if late <= 0 || late > max(keep.Milliseconds()/100, 60e3)+step {
			t.Fatalf("seed %d: of %v at %v the last expired time is %d ms before the rule", seed, keep, now, late)
		}
		for _, resolution := range []int64{5 * 60e3, 90 * 60e3, 3600e3} {
			if maxT%resolution != 0 {
				t.Fatalf("seed %d: %d cuts a bucket of %d", seed, maxT, resolution)
			}
		}
	}
}

func TestExpireHidesOldRowsOfMatchingSeries(t *testing.T) {
	y := newTestNode(t, func(o *Options) {
		o.DefaultKeep = 30 * hours
		o.Retention = []plan.RetentionRule{{Matchers: compacttest.Selector(t, "env", "dev"), Keep: 7 * hours}}
	})
	f := y.add(y.on(20, 0))[0]
	y.must(y.Expire(t.Context(), y.now))
	visible := func(ls string, age time.Duration) bool {
		m := y.catalog.Snapshot().Mask(&f).Of(compacttest.ParseLabels(ls))
		at := y.now.Add(-age).UnixMilli()
		return !m.Covers(at, at)
	}
	for _, tt := range []struct {
		series string
		age    time.Duration
		want   bool
	}{
		{"up env=dev", 6 * hours, true}, {"up env=dev", 7 * hours, true}, {"up env=dev", 7*hours + 2*time.Hour, false},
		{"up env=dev", 19 * hours, false}, {"up", 19 * hours, true},
	} {
		if got := visible(tt.series, tt.age); got != tt.want {
			t.Errorf("%s of %v ago: visible %t", tt.series, tt.age, got)
		}
	}
}

func TestExpireKeepsTombstonesWhileTheyAreGood(t *testing.T) {
	y := newTestNode(t, func(o *Options) {
		o.Retention = []plan.RetentionRule{{Matchers: compacttest.Selector(t, "env", "dev"), Keep: 7 * hours}}
	})
	y.add(y.on(20, 0))
	edits := 0
	for range 24 * 6 {
		before := y.catalog.Snapshot().Version()
		y.must(y.Expire(t.Context(), y.now))
		edits += int(y.catalog.Snapshot().Version() - before)
		y.now = y.now.Add(10 * time.Minute)
		if n := len(y.catalog.Snapshot().Tombstones("default")); n != 1 {
			t.Fatalf("%d tombstones of one rule", n)
		}
	}
	if most := 16; edits > most { // A hundredth of 7 days is 101 minutes.
		t.Errorf("%d edits in a day, at most %d are needed", edits, most)
	}
}

func TestExpire(t *testing.T) {
	dev := func(o *Options) {
		o.Retention = []plan.RetentionRule{{Matchers: compacttest.Selector(t, "env", "dev"), Keep: 7 * hours}}
	}
	until := func(y *testNode) []int64 {
		var list []int64
		for _, ts := range y.catalog.Snapshot().Tombstones("default") {
			list = append(list, ts.MaxT)
		}
		return list
	}
	t.Run("nothing is hidden where nothing is old", func(t *testing.T) {
		y := newTestNode(t, dev)
		y.add(y.on(3, 0))
		y.must(y.Expire(t.Context(), y.now))
		if got := until(y); got != nil {
			t.Errorf("tombstones until %v", got)
		}
	})
	t.Run("what is written late is hidden by the next run", func(t *testing.T) {
		y := newTestNode(t, dev)
		y.add(y.on(20, 0))
		y.must(y.Expire(t.Context(), y.now))
		late := y.add(y.on(10, 9))[0]
		live := func() *manifest.File {
			for f := range y.catalog.Snapshot().All() {
				if f.ID == late.ID {
					return f
				}
			}
			return nil
		}
		if y.catalog.Snapshot().Mask(live()) != nil {
			t.Fatal("a tombstone hides what was written after it")
		}
		y.must(y.Expire(t.Context(), y.now))
		if y.catalog.Snapshot().Mask(live()) == nil {
			t.Error("late rows are still visible")
		}
		if n := len(until(y)); n != 1 {
			t.Errorf("%d tombstones", n)
		}
	})
	t.Run("a rule that is no more hides nothing any more", func(t *testing.T) {
		y := newTestNode(t, dev)
		y.add(y.on(20, 0))
		y.must(y.Expire(t.Context(), y.now))
		y.rebuild(nil)
		y.must(y.Expire(t.Context(), y.now))
		if got := until(y); got != nil {
			t.Errorf("tombstones until %v", got)
		}
	})
	t.Run("a rule that became longer shows again what was not purged", func(t *testing.T) {
		y := newTestNode(t, dev)
		y.add(y.on(20, 0))
		y.must(y.Expire(t.Context(), y.now))
		y.rebuild(func(o *Options) {
			o.Retention = []plan.RetentionRule{{Matchers: compacttest.Selector(t, "env", "dev"), Keep: 14 * hours}}
		})
		y.must(y.Expire(t.Context(), y.now))
		if diff := cmp.Diff([]int64{y.tuned().policy.Cutoff("default", 14*hours, y.now)}, until(y)); diff != "" {
			t.Error(diff)
		}
	})
	t.Run("what goes as a whole needs no tombstone", func(t *testing.T) {
		y := newTestNode(t, func(o *Options) { o.DefaultKeep = 7 * hours })
		y.add(y.on(20, 15))
		y.must(y.Expire(t.Context(), y.now))
		if got := until(y); got != nil || len(y.live()) != 0 {
			t.Errorf("tombstones until %v, files %v", got, y.live())
		}
		y.add(nil) // The tenant is known again.
		y.must(y.Expire(t.Context(), y.now))
		if got := until(y); got != nil {
			t.Errorf("a tombstone until %v was left behind", got)
		}
	})
	t.Run("of two nodes' tombstones of one rule one stays", func(t *testing.T) {
		y := newTestNode(t, dev)
		y.add(y.on(20, 0))
		h := y.tuned().policy.Horizons("default", y.now)[0]
		for _, id := range []string{"1", "2"} {
			y.rig.Edit(manifest.Edit{Tombstones: []manifest.Tombstone{h.Tombstone("default", id, y.now)}})
		}
		y.must(y.Expire(t.Context(), y.now))
		if list := y.catalog.Snapshot().Tombstones("default"); len(list) != 1 || list[0].ID != "2" {
			t.Errorf("tombstones are %v", list)
		}
	})
	t.Run("a new rule is an exception of the default", func(t *testing.T) {
		y := newTestNode(t, func(o *Options) { o.DefaultKeep = 7 * hours })
		f := y.add(y.on(20, 0))[0]
		y.must(y.Expire(t.Context(), y.now))
		y.rebuild(func(o *Options) {
			o.DefaultKeep = 7 * hours
			o.Retention = []plan.RetentionRule{{Matchers: compacttest.Selector(t, "env", "audit")}}
		})
		y.must(y.Expire(t.Context(), y.now))
		m := y.catalog.Snapshot().Mask(&f)
		if m.Of(compacttest.ParseLabels("up env=audit")) != nil || m.Of(compacttest.ParseLabels("up")) == nil {
			t.Error("the default holds where the rule does, or not where it should")
		}
	})
}

func TestExpireRemovesFilesThatAreOldAsAWhole(t *testing.T) {
	y := newTestNode(t, func(o *Options) {
		o.DefaultKeep = 30 * hours
		o.Retention = []plan.RetentionRule{
			{Matchers: compacttest.Selector(t, "__name__", "audit"), Keep: 90 * hours},
			{Matchers: compacttest.Selector(t, "__name__", "law")},
		}
	})
	named := func(older, newer int, name string) func(*manifest.File) {
		return func(f *manifest.File) {
			y.on(older, newer)(f)
			f.MinName, f.MaxName = name, name
		}
	}
	files := y.add(named(60, 40, "up"), named(60, 20, "up"), named(60, 40, "audit"), named(200, 100, "audit"), named(900, 800, "law"),
		func(f *manifest.File) { y.on(60, 40)(f); f.Kind = manifest.Aggregates(300000) },
		func(f *manifest.File) {
			named(60, 40, "up")(f)
			f.Kind = manifest.Aggregates(300000)
		})
	y.must(y.Expire(t.Context(), y.now))
	want := []string{files[1].ID, files[2].ID, files[4].ID, files[5].ID} // The sixth may hold any name.
	if diff := cmp.Diff(want, y.live()); diff != "" {
		t.Errorf("wrong files live (-want +got):\n%s", diff)
	}
	if got := y.metric("herringbone_compactor_expired_files_total"); got != 3 {
		t.Errorf("%v files counted", got)
	}
}

func TestAClockJumpDoesNotAdvanceASelectiveRule(t *testing.T) {
	y := newTestNode(t, func(o *Options) { o.Retention = []plan.RetentionRule{jobRule("debug", 25*plan.WholeDay)} })
	y.addDays("default", 30)
	y.must(y.Expire(t.Context(), y.now))
	y.must(y.Expire(t.Context(), y.now.Add(plan.WholeDay)))
	before := y.catalog.Snapshot().Version()
	if err := y.Expire(t.Context(), y.now.AddDate(1, 0, 0)); !errors.Is(err, plan.ErrRefused) || y.catalog.Snapshot().Version() != before {
		t.Errorf("the catalog went from version %d to %d: %v", before, y.catalog.Snapshot().Version(), err)
	}
}

// The last files of a tenant who writes no more go in their time, however many
// they are: their rows were hidden one after the other.
func TestExpireLetsAStoppedTenantGo(t *testing.T) {
	y := newTestNode(t, func(o *Options) { o.DefaultKeep = 30 * plan.WholeDay })
	for range 2 * y.opts.MinFiles {
		y.add(y.on(7, 1))
	}
	for range 40 {
		y.must(y.Expire(t.Context(), y.now))
		y.now = y.now.Add(plan.WholeDay)
	}
	if n := len(y.live()); n != 0 {
		t.Errorf("%d files are left", n)
	}
}

// Files go in batches; wherever that is cut off, what was hidden stays so.
func TestExpiredRowsStayHiddenBetweenBatches(t *testing.T) {
	y := newTestNode(t, func(o *Options) { o.DefaultKeep, o.MaxExpireShare = 30*plan.WholeDay, 1 })
	var changes []func(*manifest.File)
	for range 2*plan.ExpireBatch + 1 {
		changes = append(changes, y.on(31, 29))
	}
	hidden := y.now.Add(-31 * plan.WholeDay).UnixMilli()
	y.add(changes...)
	y.must(y.Expire(t.Context(), y.now))
	y.now = y.now.Add(3 * plan.WholeDay)
	e := y.tuned().policy.Expiry(y.catalog.Snapshot(), "default", y.now, plan.Guard{Share: 1})
	for left := 2*plan.ExpireBatch + 1; left > 0; {
		edits := e.Edits()
		y.rig.Edit(edits[0])
		s := y.catalog.Snapshot()
		left -= min(left, plan.ExpireBatch)
		if s.Len() != left {
			t.Fatalf("%d files are left, want %d", s.Len(), left)
		}
		for f := range s.All() {
			if !s.Mask(f).Covers(f.MinT, hidden) {
				t.Fatalf("with %d files left, rows are seen again", left)
			}
		}
		e = y.tuned().policy.Expiry(s, "default", y.now, plan.Guard{Share: 1}) // As after a restart.
	}
	y.must(y.Expire(t.Context(), y.now))
	if n := len(y.catalog.Snapshot().Tombstones("default")); n != 0 {
		t.Errorf("%d tombstones are left of nothing", n)
	}
}

func policyOf(o Options) *plan.Policy {
	return plan.NewPolicy(o.Retention, o.DefaultKeep, o.TenantKeep, o.Rules)
}

// nodeWithJobs has 20 old files, in which the job main has 75% of the samples and the job debug has the rest. expire
// applies a policy.
func nodeWithJobs(t *testing.T) (tombstones func() []*manifest.Tombstone, expire func(share float64, keep time.Duration, rules ...plan.RetentionRule) error) {
	y := newTestNode(t, nil)
	for day := range int64(20) {
		unit := plan.Unit{Day: series.Day(y.now.UnixMilli()) - 10 - day, Days: 1}
		var all []compacttest.Series
		for i, job := range []string{"debug", "main", "main", "main"} {
			samples := &series.Samples{Times: []int64{unit.Day * series.DayMillis}, Values: []float64{1}}
			all = append(all, compacttest.Series{Labels: compacttest.ParseLabels(fmt.Sprintf("m i=%d job=%s", i, job)), Samples: samples})
		}
		y.rig.Add(unit, 1, all)
	}
	tombstones = func() []*manifest.Tombstone { return y.catalog.Snapshot().Tombstones("default") }
	return tombstones, func(share float64, keep time.Duration, rules ...plan.RetentionRule) error {
		y.rebuild(func(o *Options) { o.DefaultKeep, o.Retention, o.MaxExpireShare = keep, rules, share })
		return y.Expire(t.Context(), y.now)
	}
}

func jobRule(job string, keep time.Duration) plan.RetentionRule {
	return plan.RetentionRule{Matchers: plan.Selector{labels.MustNewMatcher(labels.MatchRegexp, "job", job)}, Keep: keep}
}

func TestRefusedExpiryAppliesNoRule(t *testing.T) {
	tombstones, expire := nodeWithJobs(t)
	if err := expire(0.5, 2*hours, jobRule(".+", hours)); !errors.Is(err, plan.ErrRefused) || len(tombstones()) > 0 {
		t.Errorf("%d tombstones, error %v", len(tombstones()), err)
	}
}

// A sample would otherwise be lost at the age up to which its rule keeps it.
func TestWhatIsExactlyAsOldAsTheRuleIsKept(t *testing.T) {
	p := policyOf(Options{})
	now := time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC) // A whole minute, hour and half a day.
	for _, keep := range []time.Duration{time.Hour, 100 * time.Minute, 100 * time.Hour} {
		if got := p.Cutoff("default", keep, now); got >= now.Add(-keep).UnixMilli() {
			t.Errorf("of %v to be kept, all up to %d ms after that are hidden", keep, got-now.Add(-keep).UnixMilli())
		}
	}
}
