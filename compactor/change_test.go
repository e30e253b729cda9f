package compactor

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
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

func (y *testNode) postExpire(query string) int {
	w := httptest.NewRecorder()
	y.Maintenance()["/-/expire"].ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/-/expire"+query, nil))
	return w.Code
}

func (y *testNode) wantFiles(t series.Tenant, least, most int) {
	y.t.Helper()
	if n := len(plan.FilesOf(y.catalog.Snapshot(), t)); n < least || n > most {
		y.t.Fatalf("tenant %s has %d files, want %d to %d", t, n, least, most)
	}
}

func TestAConfirmationAppliesOnlyItsChange(t *testing.T) {
	y := nodeWithHistory(t, "typo", "meant", "also", "small")
	for _, days := range []map[series.Tenant]time.Duration{{"typo": 4}, {"typo": 4, "small": 90}, {"typo": 4, "small": 90, "meant": 14, "also": 14}} {
		y.withPeriods(days)
		if code := y.postExpire(""); code != http.StatusConflict {
			t.Fatalf("with a held change, the status is %d", code)
		}
	}
	pending := y.Status().Pending // also, meant, small and typo.
	if len(pending) != 4 || pending[0].ID != pending[1].ID || pending[2].AppliesAt == nil || pending[3].AppliesAt != nil {
		t.Fatalf("pending changes: %+v", pending)
	}
	for _, r := range y.Status().Retention {
		if r.Keep != "forever" {
			t.Errorf("the status shows %+v as in force", r)
		}
	}
	for query, want := range map[string]int{"?change=unknown": 400, "?change=": 400, "?change=" + pending[0].ID: 204} {
		if code := y.postExpire(query); code != want {
			t.Errorf("%s: status %d, want %d", query, code, want)
		}
	}
	y.wantFiles("meant", 14, 15)
	y.wantFiles("also", 14, 15)
	y.wantFiles("small", 100, 100)
	y.wantFiles("typo", 100, 100)
	if got := y.metric("herringbone_compactor_pending_retention_changes"); got != 2 {
		t.Errorf("%v changes are pending", got)
	}
}

func TestGarbageCollectionDoesNotAskAgain(t *testing.T) {
	y := nodeWithHistory(t, "default")
	y.withPeriods(map[series.Tenant]time.Duration{"default": 4}, func(o *Options) { o.RetentionConfirmed = true })
	y.must(y.Expire(t.Context(), y.now))
	y.must(y.Collect(t.Context(), y.now.Add(2*time.Hour)))
	if got := y.metric("herringbone_compactor_collected_files_total"); got < 95 {
		t.Errorf("%v files were deleted", got)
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
	r, err := y.startRun(t.Context(), y.now, approval{}, true)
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
				r, err := y.startRun(t.Context(), y.now, approval{}, true)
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

func TestNewRulesWaitUnderASizeLimit(t *testing.T) {
	hourly := plan.Rule{Tenant: "default", Resolution: 3_600_000, KeepSamples: true}
	typo := plan.Rule{Tenant: "default", Resolution: 60_000, KeepSamples: true}
	narrow := typo
	narrow.Matchers = compacttest.Selector(t, "i", "0")
	for name, c := range map[string]struct {
		limited series.Tenant
		before  []plan.Rule
		waits   bool
	}{
		"a new rule under the store's limit":  {WholeStore, []plan.Rule{hourly}, true},
		"a new rule under the tenant's limit": {"default", []plan.Rule{hourly}, true},
		"a wider rule":                        {WholeStore, []plan.Rule{hourly, narrow}, true},
		"only another tenant has a limit":     {"other", []plan.Rule{hourly}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			y, setLimit := newLimitedNode(t)
			start := func(rules ...plan.Rule) {
				setLimit(0, func(o *Options) {
					o.SizeLimits, o.Rules, o.RetentionDelay = map[series.Tenant]int64{c.limited: 1 << 30}, rules, 24*time.Hour
				})
			}
			has := func(kind manifest.Kind) bool { return len(y.rig.Live(kind)) > 0 }
			start(c.before...)
			y.maintain(1)
			day := series.Day(y.now.UnixMilli()) - 10
			y.importAs(series.UnitDay, 1, randomSeries(rand.New(rand.NewPCG(1, 1)), day*series.DayMillis+1, worldStep, 100), day, day+1)
			y.now = y.now.Add(2 * time.Hour)

			start(hourly, typo)
			y.must(y.Settle(t.Context())) // Before retention has seen the rule.
			y.maintain(3)
			pending := y.Status().Pending
			if waiting := len(pending) == 1 && pending[0].State == "waiting"; waiting != c.waits {
				t.Errorf("pending changes: %+v", pending)
			}
			if has(typo.Kind()) == c.waits || !has(hourly.Kind()) {
				t.Errorf("aggregates of the new rule: %v, of the accepted one: %v", has(typo.Kind()), has(hourly.Kind()))
			}
			y.now = y.now.Add(24 * time.Hour)
			y.maintain(1)
			if pending := y.Status().Pending; len(pending) > 0 || !has(typo.Kind()) {
				t.Errorf("after the delay, pending changes: %+v, aggregates: %v", pending, has(typo.Kind()))
			}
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

func TestAChangeKeepsItsDeadlineWhileFlushesFail(t *testing.T) {
	y := nodeWithHistory(t, "default")
	y.withPeriods(map[series.Tenant]time.Duration{"default": 90}, func(o *Options) { o.Flush = func(context.Context) error { return errTest } })
	for _, after := range []time.Duration{0, 30 * time.Hour} {
		if err := y.Expire(t.Context(), y.now.Add(after)); !errors.Is(err, errTest) || !y.Status().Pending[0].AppliesAt.Equal(y.now.Add(24*time.Hour)) {
			t.Fatalf("after %v: %+v: %v", after, y.Status().Pending, err)
		}
	}
	y.wantFiles("default", 100, 100)
	y.must(y.RunOnce(t.Context(), OnceOptions{Expire: true, Confirm: y.Status().Pending[0].ID}))
	y.wantFiles("default", 90, 91)
}

// noBucket panics on any use.
type noBucket struct{ bucket.Bucket }

func TestRetentionReadsNoObject(t *testing.T) {
	y := nodeWithHistory(t, "default")
	y.addDays("default", 10)
	y.rig.AddTombstone(math.MinInt64, math.MaxInt64, compacttest.Selector(t, "i", "0")...)
	y.rebuild(func(o *Options) {
		o.Bucket, o.SizeLimits = noBucket{}, map[series.Tenant]int64{WholeStore: 10_000}
		o.Rules = []plan.Rule{{Tenant: "default", Resolution: 60_000}}
	})
	y.plan = plan.Make
	y.must(y.Expire(t.Context(), y.now))
	y.wantFiles("default", 90, 90) // Jobs are due, so it keeps 90%.
	y.plan = func(plan.State) []plan.Job { return nil }
	y.must(y.Expire(t.Context(), y.now))
	y.wantFiles("default", 80, 80)
	if got, want := y.metric("herringbone_compactor_oldest_sample_timestamp_seconds"), seconds(y.now.Add(-70*plan.WholeDay)); got != want {
		t.Errorf("the oldest sample is at %v, want %v", got, want)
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

func TestWritesFollowTheAcceptedPeriodBeforeARetentionRun(t *testing.T) {
	const typo = 4 * plan.WholeDay
	y := nodeWithHistory(t, "default")
	a := NewAdmission(y.opts)
	wantPeriod := func(tenant series.Tenant, want time.Duration) {
		t.Helper()
		if period, _ := a.Bounds(tenant, typo); period != want {
			t.Errorf("tenant %s accepts %v, want %v", tenant, period, want)
		}
	}
	a.Refresh(t.Context())
	wantPeriod("default", 0)
	wantPeriod("empty", typo)
	y.withPeriods(map[series.Tenant]time.Duration{"default": 4}, func(o *Options) { o.RetentionConfirmed, o.AfterAccepting = true, a.Refresh })
	y.must(y.Expire(t.Context(), y.now))
	wantPeriod("default", typo)
}

func TestImportsWaitForGarbageAndThenFail(t *testing.T) {
	y := nodeWithHistory(t, "default")
	y.rebuild(func(o *Options) { o.SizeLimits = map[series.Tenant]int64{WholeStore: 10_000} })
	y.must(y.Expire(t.Context(), y.now))
	a := NewAdmission(y.opts)
	for hour, want := range []error{series.ErrBackfillPaused, series.ErrBackfillPaused, series.ErrBackfillPaused, series.ErrInvalid} {
		if err := a.MayImport(t.Context(), "other"); !errors.Is(err, want) {
			t.Errorf("after %d hours: %v, want %v", hour, err, want)
		}
		y.now = y.now.Add(time.Hour)
	}
	y.must(y.Collect(t.Context(), y.now))
	y.must(a.MayImport(t.Context(), "other"))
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

func TestOnlyChangesThatSetTheSameValuesShareAnID(t *testing.T) {
	y := nodeWithHistory(t, "a", "limited", "own")
	limit := func(o *Options) { o.SizeLimits = map[series.Tenant]int64{"limited": 1 << 30} }
	y.withPeriods(nil, limit, func(o *Options) { o.RetentionConfirmed = true })
	y.must(y.Expire(t.Context(), y.now))
	y.withPeriods(map[series.Tenant]time.Duration{"own": 20}, limit, func(o *Options) { o.DefaultKeep = 5 * plan.WholeDay })
	y.wantChangeRefused()
	pending := y.Status().Pending
	if len(pending) != 3 || pending[0].ID != pending[1].ID {
		t.Fatalf("pending changes: %+v", pending)
	}
	y.postExpire("?change=" + pending[2].ID)
	y.wantFiles("own", 20, 21)
	y.wantFiles("a", 100, 100)
	y.wantFiles("limited", 100, 100)
}
