package retention

import (
	"context"
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

func TestClassify(t *testing.T) {
	y := newTestNode(t, nil)
	y.now = y.now.Truncate(plan.WholeDay)
	y.addDays("default", 100) // 10,000 bytes.
	keep := func(days time.Duration, rules ...period) settings {
		return settings{Periods: append(rules, period{Keep: days * plan.WholeDay})}
	}
	rule := func(name string, days time.Duration) period {
		return period{Match: compacttest.Selector(t, "__name__", name), Keep: days * plan.WholeDay}
	}
	drops, keeps := settings{Rules: ruleList{{Resolution: 60_000}}}, settings{Rules: ruleList{{Resolution: 60_000, KeepSamples: true}}}
	for name, c := range map[string]struct {
		from, to settings
		state    changeState
		bytes    int64
	}{
		"a longer period":                        {keep(40), keep(400), stateAccepted, 0},
		"no period":                              {keep(40), keep(0), stateAccepted, 0},
		"a shorter period that expires nothing":  {keep(400), keep(200), stateWaiting, 0},
		"a shorter period at the threshold":      {keep(400), keep(50), stateWaiting, 5000},
		"a shorter period above the threshold":   {keep(400), keep(4), stateHeld, 9600},
		"the share is of what is retained":       {keep(20), keep(9), stateHeld, 1100},
		"a shorter selective rule":               {keep(400), keep(400, rule("debug_.*", 1)), stateWaiting, 0},
		"a longer selective rule":                {keep(40), keep(40, rule("audit", 400)), stateAccepted, 0},
		"a longer selective rule is removed":     {keep(40, rule("audit", 400)), keep(40), stateWaiting, 0},
		"a shorter selective rule is removed":    {keep(40, rule("debug", 4)), keep(40), stateAccepted, 0},
		"a rule for all series":                  {keep(400), keep(400, rule(".+", 4)), stateHeld, 9600},
		"a rule for all series hides the period": {keep(400, rule(".+", 90)), keep(4, rule(".+", 90)), stateWaiting, 0},
		"a higher limit":                         {settings{Size: 100}, settings{Size: 200}, stateAccepted, 0},
		"a first limit":                          {settings{}, settings{Size: 10_000}, stateWaiting, 2000},
		"a much lower limit":                     {settings{Size: 10_000}, settings{Size: 2500}, stateHeld, 6000},
		"a rule that drops raw samples":          {keeps, drops, stateWaiting, 0},
		"a rule that stops dropping them":        {drops, keeps, stateAccepted, 0},
		"a rule that keeps raw samples":          {settings{}, keeps, stateAccepted, 0},
		"such a rule under a limit":              {settings{Size: 20_000}, settings{Size: 20_000, Rules: keeps.Rules}, stateWaiting, 0},
		"such a rule is removed under a limit":   {settings{Size: 20_000, Rules: keeps.Rules}, settings{Size: 20_000}, stateAccepted, 0},
	} {
		data := storedData{extents: extentsOf(y.catalog.Snapshot(), "default"), now: y.now}
		if got := classify(c.from, c.to, data, 0.5); got.State != c.state || got.Bytes != c.bytes {
			t.Errorf("%s: %s for %d bytes, want %s for %d", name, got.State, got.Bytes, c.state, c.bytes)
		}
		if got := classify(c.from, c.to, storedData{now: y.now}, 0.5); got.State != stateAccepted {
			t.Errorf("%s: %s without data", name, got.State)
		}
	}
}

// withPeriods restarts with the default delay, and a period in days for each tenant.
func (y *testNode) withPeriods(days map[series.Tenant]time.Duration, change ...func(*Options)) {
	y.rebuild(func(o *Options) {
		o.RetentionDelay, o.TenantKeep = DefaultOptions().RetentionDelay, map[series.Tenant]time.Duration{}
		for t, n := range days {
			o.TenantKeep[t] = n * plan.WholeDay
		}
		for _, f := range change {
			f(o)
		}
	})
}

// nodeWithHistory has accepted to retain forever 100 days of each tenant.
func nodeWithHistory(t *testing.T, tenants ...series.Tenant) *testNode {
	y := newTestNode(t, nil)
	y.now = y.now.Truncate(plan.WholeDay)
	y.must(y.Expire(t.Context(), y.now))
	for _, tenant := range tenants {
		y.addDays(tenant, 100)
	}
	return y
}

func (y *testNode) wantFiles(t series.Tenant, least, most int) {
	y.t.Helper()
	if n := len(plan.FilesOf(y.catalog.Snapshot(), t)); n < least || n > most {
		y.t.Fatalf("tenant %s has %d files, want %d to %d", t, n, least, most)
	}
}

func TestRaisingMaxShareStartsTheWait(t *testing.T) {
	y := nodeWithHistory(t, "default")
	days := map[series.Tenant]time.Duration{"default": 4}
	y.withPeriods(days)
	y.wantChangeRefused()
	y.now = y.now.Add(48 * time.Hour)
	y.wantChangeRefused()
	y.withPeriods(days, func(o *Options) { o.MaxExpireShare = 1 })
	y.must(y.Expire(t.Context(), y.now))
	y.withPeriods(days)
	y.must(y.Expire(t.Context(), y.now.Add(24*time.Hour-time.Second)))
	y.wantFiles("default", 100, 100)
	y.must(y.Expire(t.Context(), y.now.Add(24*time.Hour)))
	y.wantFiles("default", 1, 2)
}

func TestAChangeConfirmedInAdvanceWaits(t *testing.T) {
	for name, c := range map[string]struct {
		confirmed time.Duration
		age       time.Duration
		held      bool
	}{"the same settings": {4, time.Minute, false}, "other settings": {5, time.Minute, true}, "long ago": {4, 2 * time.Hour, true}} {
		y := nodeWithHistory(t, "default")
		y.must(CheckChange(t.Context(), y.catalog, "default", keeping(0), keeping(c.confirmed), true, y.now.Add(-c.age)))
		y.withPeriods(map[series.Tenant]time.Duration{"default": 4})
		if err := y.Expire(t.Context(), y.now); errors.Is(err, plan.ErrRefused) != c.held {
			t.Errorf("%s: %v", name, err)
		}
		y.wantFiles("default", 100, 100)
	}
}

func TestAFailedExpiryLeavesTheChangePendingAndTheLimitsAlone(t *testing.T) {
	y := nodeWithHistory(t, "a", "b")
	y.rebuild(func(o *Options) {
		o.TenantKeep, o.SizeLimits = map[series.Tenant]time.Duration{"a": 60 * plan.WholeDay}, map[series.Tenant]int64{"b": 10_000}
	})
	r, err := y.startRun(t.Context(), y.now, Approval{}, true)
	y.must(err)
	y.must(r.review(t.Context()))
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := r.applyScope(cancelled, "a"); err == nil || r.accepted["a"].Periods.String() != "forever" || len(r.pending) != 2 {
		t.Errorf("accepted %v: %v", r.accepted, err)
	}
	y.must(r.applyScope(t.Context(), "b"))
	if err := r.expireBySize(t.Context(), true); err == nil {
		t.Error("the limit did not report that it waits")
	}
	y.wantFiles("b", 100, 100)
}

func TestANearlyFullDiskEndsTheWaitOfALimit(t *testing.T) {
	y := nodeWithHistory(t, "default")
	free := int64(5000)
	y.withPeriods(map[series.Tenant]time.Duration{"default": 60}, func(o *Options) {
		o.SizeLimits, o.DiskSpace = map[series.Tenant]int64{WholeStore: 10_000}, func() (int64, int64, error) { return free, 15_000, nil }
	})
	y.must(y.Expire(t.Context(), y.now))
	y.wantFiles("default", 100, 100)
	free = 1000
	y.must(y.Expire(t.Context(), y.now))
	y.wantFiles("default", 80, 80) // The period still waits.
}

// The record is as version 0.5.0 writes it, for a store above its limit and a refused rule.
func TestRecordOfVersion050(t *testing.T) {
	const record = `{"format":1,"default":[{"keep":0}],"sizes":{"":10000},` +
		`"refusals":{"b":{"change":["1d for {i=~\"0\"}"],"limits":[0,10000],"settings":["1d for {i=~\"0\"}"],"share":0.9}},"raised":{"sizes":{"":20000}},` +
		`"downsampling":{"a":{"accepted":[{"Tenant":"a","Matchers":[{"Type":2,"Name":"i","Value":"0"}],"Resolution":60000,"After":0,"KeepSamples":false,"KeepSamplesOf":null}],"since":5}}}`
	y := nodeWithHistory(t, "a", "b")
	_, err := y.catalog.UpdateBucketProperty(t.Context(), appliedProperty, func(string) string { return record })
	y.must(err)
	y.withPeriods(nil, func(o *Options) {
		o.SizeLimits = map[series.Tenant]int64{WholeStore: 12_000} // Raised with the upgrade.
		o.Retention = []plan.RetentionRule{{Tenant: "b", Matchers: compacttest.Selector(t, "i", "0"), Keep: plan.WholeDay}}
		o.Rules = []plan.Rule{{Tenant: "a", Matchers: compacttest.Selector(t, "i", "0"), Resolution: 60_000}}
	})
	for range 2 {
		y.wantChangeRefused()
		y.wantFiles("a", 100, 100)
	}
	if s := y.Status(); len(s.Pending) != 1 || s.Pending[0].Tenant != "b" || s.SizeLimits[0].WaitsUntil == nil {
		t.Errorf("pending changes: %+v, limits: %+v", s.Pending, s.SizeLimits)
	}
	if got := y.metric("herringbone_compactor_pending_retention_changes"); got != 2 {
		t.Errorf("the alert sees %v changes, want the rule and the limit", got)
	}
	y.now = y.now.Add(24 * time.Hour)
	y.wantChangeRefused()
	y.wantFiles("a", 48, 48)
	if text, _ := y.catalog.BucketProperty(t.Context(), appliedProperty); !strings.Contains(text, `"KeepSamplesOf":null}],"since":5}`) {
		t.Errorf("the record is now %s", text)
	}
}

func TestWaitsRestartAfterARollback(t *testing.T) {
	for name, stops := range map[string]bool{"a whole run": false, "a run that stops after recording the settings": true} {
		t.Run(name, func(t *testing.T) {
			y := nodeWithHistory(t, "period", "waits")
			y.addDays("cut", 100)
			runVersion050 := func() {
				const record = `{"format":1,"default":[{"keep":0}],"sizes":{"cut":10000,"waits":10000}}`
				_, err := y.catalog.UpdateBucketProperty(t.Context(), appliedProperty, func(string) string { return record })
				y.must(err)
			}
			y.withPeriods(map[series.Tenant]time.Duration{"period": 90}, func(o *Options) {
				o.SizeLimits = map[series.Tenant]int64{"cut": 10_000, "waits": 10_000}
			})
			runVersion050()
			y.must(y.Expire(t.Context(), y.now))
			state, err := retentionStateOf(y.catalog.Snapshot())
			y.must(err)
			state.Limits["cut"] = limitState{Bytes: 10_000, Cutoff: y.now.Add(-80 * plan.WholeDay).UnixMilli()}
			y.must(y.saveState(t.Context(), state))

			runVersion050()
			y.now = y.now.Add(48 * time.Hour)
			if stops {
				r, err := y.startRun(t.Context(), y.now, Approval{}, true)
				y.must(err)
				y.must(r.review(t.Context()))
				y.must(r.saveAccepted(t.Context()))
			}
			for _, after := range []time.Duration{0, 23 * time.Hour} {
				y.must(y.Expire(t.Context(), y.now.Add(after)))
				for _, tenant := range []series.Tenant{"period", "waits", "cut"} {
					y.wantFiles(tenant, 100, 100)
				}
			}
			y.must(y.Expire(t.Context(), y.now.Add(24*time.Hour)))
			y.wantFiles("period", 87, 88)
			y.wantFiles("waits", 80, 80)
			y.wantFiles("cut", 80, 80)
		})
	}
}

func TestALimitWaitsForTheDropsThatAPendingChangeHoldsUp(t *testing.T) {
	y := nodeWithHistory(t, "default")
	limit := func(o *Options) { o.SizeLimits = map[series.Tenant]int64{WholeStore: 12_500} }
	y.rebuild(limit)
	y.must(y.Expire(t.Context(), y.now))
	y.add(y.on(1, 1), y.on(2, 2), y.on(3, 3))
	y.withPeriods(nil, limit, func(o *Options) { o.Rules = []plan.Rule{{Tenant: "default", Resolution: 60_000}} })
	y.must(y.Expire(t.Context(), y.now))
	y.wantFiles("default", 103, 103)
}

// keeping returns options with a period in days.
func keeping(days time.Duration) Options {
	return Options{DefaultKeep: days * plan.WholeDay, MaxExpireShare: 0.5}
}

func TestTheAdvanceCheckComparesWithTheAcceptedSettings(t *testing.T) {
	y := nodeWithHistory(t, "default")
	err := CheckChange(t.Context(), y.catalog, "default", keeping(60), keeping(35), false, y.now)
	if !errors.Is(err, series.ErrInvalid) || !strings.Contains(err.Error(), "about 65%") {
		t.Errorf("from a pending period of 60 days to 35: %v", err)
	}
}

func TestAnEditThatKeepsAsMuchLeavesALargeChangeAsItIs(t *testing.T) {
	withRule := keeping(10)
	withRule.Rules = []plan.Rule{{Tenant: "default", Resolution: 60_000, KeepSamples: true}}
	for name, next := range map[string]Options{"a longer period": keeping(30), "a downsampling rule": withRule} {
		for _, held := range []bool{false, true} {
			y := nodeWithHistory(t, "default")
			if !held {
				y.must(CheckChange(t.Context(), y.catalog, "default", keeping(0), keeping(10), true, y.now))
			}
			for _, o := range []Options{keeping(10), next} {
				y.must(CheckChange(t.Context(), y.catalog, "default", keeping(10), o, false, y.now))
				y.withPeriods(map[series.Tenant]time.Duration{"default": o.DefaultKeep / plan.WholeDay}, func(own *Options) { own.Rules = o.Rules })
				if err := y.Expire(t.Context(), y.now); errors.Is(err, plan.ErrRefused) != held {
					t.Errorf("%s, held = %v: %v", name, held, err)
				}
				y.now = y.now.Add(2 * confirmationLifetime)
			}
		}
	}
}

func TestWritesFollowTheLongerPeriodAndTheSizeLimit(t *testing.T) {
	y := nodeWithHistory(t, "a", "b")
	a := NewAdmission(y.opts)
	daysAgo := func(n time.Duration) int64 { return y.now.Add(-n * plan.WholeDay).UnixMilli() }
	for _, c := range []struct {
		name          string
		limit, oldest int64
	}{{"room", 14_000, math.MinInt64}, {"above 75%", 13_000, daysAgo(100)}, {"with a cutoff", 10_000, daysAgo(80)}, {"raised", 20_000, math.MinInt64}} {
		y.rebuild(func(o *Options) {
			o.SizeLimits, o.TenantKeep = map[series.Tenant]int64{"a": c.limit}, map[series.Tenant]time.Duration{"b": 4 * plan.WholeDay}
		})
		y.wantChangeRefused()
		a.Refresh(t.Context())
		if _, oldest := a.Bounds("a", 0); oldest != c.oldest {
			t.Errorf("%s: the oldest allowed time is %d, want %d", c.name, oldest, c.oldest)
		}
		if period, oldest := a.Bounds("b", 4*plan.WholeDay); period != 0 || oldest != math.MinInt64 {
			t.Errorf("%s: a tenant with a held period accepts %v, from %d", c.name, period, oldest)
		}
	}
}

func TestWaitingChangesReachOtherNodesAndTheResultsCache(t *testing.T) {
	y := nodeWithHistory(t, "default", "other")
	other, err := catalog.OpenSQLite(t.Context(), y.rig.Path, catalog.DefaultOptions(), nil)
	y.must(err)
	defer func() { y.must(other.Close()) }()
	for _, days := range []time.Duration{60, 0} {
		before := other.Snapshot().Version()
		y.withPeriods(map[series.Tenant]time.Duration{"default": days})
		y.must(y.Expire(t.Context(), y.now))
		y.must(other.Refresh(t.Context()))
		s := other.Snapshot()
		oldest := plan.FilesOf(s, "default")[0]
		for _, f := range plan.FilesOf(s, "default") {
			if f.MinT < oldest.MinT {
				oldest = f
			}
		}
		if hidden := s.ForQueries().Mask(oldest) != nil; hidden != (days > 0) || s.Mask(oldest) != nil || len(s.Tombstones("default")) > 0 {
			t.Errorf("%d days: hidden from queries: %v, from jobs: %v", days, hidden, s.Mask(oldest))
		}
		changed := s.ChangedSince(before, "default", oldest.MinT, math.MaxInt64)
		if len(changed) != 1 || changed[0].MinT != oldest.MinT || changed[0].MaxT > y.now.Add(-60*plan.WholeDay).UnixMilli() {
			t.Errorf("%d days: changed times: %v", days, changed)
		}
		if changed := s.ChangedSince(before, "other", 0, math.MaxInt64); len(changed) > 0 {
			t.Errorf("%d days: changed times of another tenant: %v", days, changed)
		}
	}
}

func TestARequestThatLeavesRetentionUnchangedConfirmsNothing(t *testing.T) {
	y := nodeWithHistory(t, "default")
	y.withPeriods(map[series.Tenant]time.Duration{"default": 4})
	withTypo := y.tuned().Options
	if err := CheckChange(t.Context(), y.catalog, "default", withTypo, withTypo, true, y.now); !errors.Is(err, series.ErrInvalid) {
		t.Errorf("the request seems to have confirmed the change: %v", err)
	}
	y.wantChangeRefused()
}

func TestARequestDoesNotConfirmAHeldChange(t *testing.T) {
	withLimit := keeping(4)
	withLimit.SizeLimits = map[series.Tenant]int64{"default": 1 << 30}
	for name, classified := range map[string]bool{"after a retention run": true, "before one": false} {
		y := nodeWithHistory(t, "default")
		y.withPeriods(map[series.Tenant]time.Duration{"default": 4})
		if classified {
			y.wantChangeRefused()
		}
		for _, confirmed := range []bool{true, false} {
			err := CheckChange(t.Context(), y.catalog, "default", keeping(4), withLimit, confirmed, y.now)
			if !errors.Is(err, series.ErrInvalid) || !strings.Contains(err.Error(), "from retention forever to retention 4d") {
				t.Errorf("%s, confirmed = %v: %v", name, confirmed, err)
			}
			// A request can still override the mistake.
			y.must(CheckChange(t.Context(), y.catalog, "default", keeping(4), keeping(400), confirmed, y.now))
		}
		if all, err := readConfirmations(t.Context(), y.catalog); err != nil || len(all) > 0 {
			t.Errorf("%s: confirmations %v: %v", name, all, err)
		}
	}
}

func TestAConfirmedChangeCanBeFollowedByAnother(t *testing.T) {
	for name, classified := range map[string]bool{"hours after a retention run": true, "before one": false} {
		y := nodeWithHistory(t, "default")
		y.must(CheckChange(t.Context(), y.catalog, "default", keeping(0), keeping(10), true, y.now))
		if classified {
			y.withPeriods(map[series.Tenant]time.Duration{"default": 10})
			y.must(y.Expire(t.Context(), y.now))
			y.now = y.now.Add(2 * confirmationLifetime)
		}
		y.must(CheckChange(t.Context(), y.catalog, "default", keeping(10), keeping(5), true, y.now))
		y.withPeriods(map[series.Tenant]time.Duration{"default": 5})
		if err := y.Expire(t.Context(), y.now); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestRemovingAnOverrideDoesNotConfirmAMistakenDefault(t *testing.T) {
	y := nodeWithHistory(t, "default", "own")
	y.withPeriods(map[series.Tenant]time.Duration{"own": 300}, func(o *Options) { o.DefaultKeep = 4 * plan.WholeDay })
	y.wantChangeRefused()
	err := CheckChange(t.Context(), y.catalog, "own", keeping(300), keeping(4), true, y.now)
	if !errors.Is(err, series.ErrInvalid) || !strings.Contains(err.Error(), "of tenant default") {
		t.Errorf("got %v", err)
	}
	// The mistaken default keeps more than a period that was confirmed before.
	y.must(storeConfirmation(t.Context(), y.catalog, "own", newTunable(keeping(3)).configured.of("own"), y.now))
	y.must(CheckChange(t.Context(), y.catalog, "own", keeping(3), keeping(4), false, y.now))
	y.withPeriods(nil, func(o *Options) { o.DefaultKeep = 4 * plan.WholeDay })
	y.wantChangeRefused()
	if pending := y.Status().Pending; len(pending) != 2 || pending[1].State != string(stateHeld) {
		t.Errorf("pending changes: %+v", pending)
	}
}

func TestOnlyTheFirstSettingsAreAcceptedAtStartup(t *testing.T) {
	y := newTestNode(t, nil)
	start := func(limit int64) {
		y.withPeriods(map[series.Tenant]time.Duration{"default": 400}, func(o *Options) {
			o.SizeLimits = map[series.Tenant]int64{WholeStore: limit, "default": limit}
			o.Rules = []plan.Rule{{Tenant: "default", Resolution: 3_600_000}}
		})
	}
	start(20_000)
	y.must(y.AcceptFirstSettings(t.Context()))
	y.addDays("default", 1)
	start(20_000) // The node restarts before its first retention run.
	y.must(y.Expire(t.Context(), y.now))
	if pending := y.metric("herringbone_compactor_pending_retention_changes"); pending != 0 || y.StoreSize().LimitBytes != 20_000 {
		t.Errorf("pending changes: %+v, limit: %+v", y.Status().Pending, y.StoreSize())
	}

	start(10_000)
	y.must(y.AcceptFirstSettings(t.Context()))
	y.must(y.Expire(t.Context(), y.now))
	if pending := y.Status().Pending; len(pending) != 2 {
		t.Errorf("pending changes after an edit: %+v", pending)
	}
}

func TestImportsFollowAPendingLimit(t *testing.T) {
	for _, scope := range []series.Tenant{WholeStore, "default"} {
		y := nodeWithHistory(t, "default") // It has 10,000 bytes.
		for _, c := range []struct {
			name  string
			limit int64
			want  error
		}{
			{"a waiting limit with room", 20_000, nil},
			{"a waiting limit without room", 11_000, series.ErrBackfillPaused},
			{"a held limit", 2_000, nil},
			{"an undone limit", 0, nil},
		} {
			y.withPeriods(nil, func(o *Options) { o.SizeLimits = map[series.Tenant]int64{scope: c.limit} })
			if err := y.Expire(t.Context(), y.now); !errors.Is(err, plan.ErrRefused) {
				y.must(err)
			}
			admission := NewAdmission(y.opts)
			if err := admission.MayImport(t.Context(), "default"); !errors.Is(err, c.want) {
				t.Errorf("%s: got %v, want %v", c.name, err, c.want)
			}
			if _, oldest := admission.Bounds("default", 0); oldest != math.MinInt64 {
				t.Errorf("%s rejects live writes before %d", c.name, oldest)
			}
			y.wantFiles("default", 100, 100)
		}
	}
}

func TestADueChangeIsClassifiedAgain(t *testing.T) {
	period := func(o *Options) { o.DefaultKeep = 20 * plan.WholeDay }
	limit := func(o *Options) { o.SizeLimits = map[series.Tenant]int64{WholeStore: 2500} } // It retains 20 files.
	deadline := func(y *testNode, _ *Approval) { y.now = y.now.Add(24 * time.Hour) }
	request := func(_ *testNode, o *Approval) { o.EndWaits = true }
	confirmation := func(y *testNode, o *Approval) { o.ID = y.Status().Pending[0].ID }
	fullDisk := func(y *testNode, _ *Approval) {
		y.opts.DiskSpace = func() (int64, int64, error) { return 1, 15_000, nil }
	}
	for name, c := range map[string]struct {
		edit     func(*Options)
		due      func(*testNode, *Approval)
		imported int
		flushErr error
		held     bool
	}{
		"a period at its deadline":   {edit: period, due: deadline, imported: 60, held: true},
		"a limit at its deadline":    {edit: limit, due: deadline, imported: 60, held: true},
		"a request to end the waits": {edit: limit, due: request, imported: 60, held: true},
		"a nearly full disk":         {edit: limit, due: fullDisk, imported: 60, held: true},
		"a confirmation":             {edit: limit, due: confirmation, imported: 60},
		"growth within max_share":    {edit: limit, due: deadline, imported: 30},
		"a flush that partly fails":  {edit: limit, due: deadline, imported: 30, flushErr: errors.New("injected failure")},
	} {
		t.Run(name, func(t *testing.T) {
			y := nodeWithHistory(t)
			y.addDays("default", 1)
			y.withPeriods(nil, c.edit)
			y.must(y.Expire(t.Context(), y.now))
			id, run := y.Status().Pending[0].ID, Approval{}
			c.due(y, &run)
			y.opts.Flush = func(context.Context) error { // The import is still in memory.
				y.addDays("default", c.imported)
				return c.flushErr
			}
			if run.ID != "" {
				y.must(y.opts.Flush(t.Context()))
			}
			_, err := y.Run(t.Context(), y.now, false, run)
			if c.held {
				if !errors.Is(err, plan.ErrRefused) {
					t.Fatalf("the change was not held: %v", err)
				}
				y.withPeriods(nil, c.edit)
				y.now = y.now.Add(24 * time.Hour)
				y.wantChangeRefused()
				y.wantFiles("default", c.imported+1, c.imported+1)
				if y.catalog.Snapshot().HasWaitingCutoffs("default") {
					t.Error("a held change hides data")
				}
				_, err = y.Run(t.Context(), y.now, false, Approval{ID: id})
			}
			y.must(err)
			y.wantFiles("default", 20, 21)
		})
	}
}
