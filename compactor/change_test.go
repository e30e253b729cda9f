package compactor

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/compactor/retention"
	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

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
		"a new rule under the store's limit":  {retention.WholeStore, []plan.Rule{hourly}, true},
		"a new rule under the tenant's limit": {"default", []plan.Rule{hourly}, true},
		"a wider rule":                        {retention.WholeStore, []plan.Rule{hourly, narrow}, true},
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
			y.runUntil(y.now.Add(24 * time.Hour))
			y.maintain(1)
			if pending := y.Status().Pending; len(pending) > 0 || !has(typo.Kind()) {
				t.Errorf("after the delay, pending changes: %+v, aggregates: %v", pending, has(typo.Kind()))
			}
		})
	}
}

func TestAChangeKeepsItsDeadlineWhileFlushesFail(t *testing.T) {
	y := nodeWithHistory(t, "default")
	y.withPeriods(map[series.Tenant]time.Duration{"default": 90}, func(o *Options) { o.Flush = func(context.Context) error { return errTest } })
	start := y.now
	for _, after := range []time.Duration{0, 15 * time.Hour, 30 * time.Hour} {
		y.now = start.Add(after)
		if err := y.Expire(t.Context(), y.now); !errors.Is(err, errTest) || !y.Status().Pending[0].AppliesAt.Equal(start.Add(24*time.Hour)) {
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
		o.Bucket, o.SizeLimits = noBucket{}, map[series.Tenant]int64{retention.WholeStore: 10_000}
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

func TestWritesFollowTheAcceptedPeriodBeforeARetentionRun(t *testing.T) {
	const typo = 4 * plan.WholeDay
	y := nodeWithHistory(t, "default")
	a := retention.NewAdmission(y.opts.RetentionOptions())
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
	y.rebuild(func(o *Options) { o.SizeLimits = map[series.Tenant]int64{retention.WholeStore: 10_000} })
	y.must(y.Expire(t.Context(), y.now))
	a := retention.NewAdmission(y.opts.RetentionOptions())
	for hour, want := range []error{series.ErrBackfillPaused, series.ErrBackfillPaused, series.ErrBackfillPaused, series.ErrInvalid} {
		if err := a.MayImport(t.Context(), "other"); !errors.Is(err, want) {
			t.Errorf("after %d hours: %v, want %v", hour, err, want)
		}
		y.now = y.now.Add(time.Hour)
	}
	y.must(y.Collect(t.Context(), y.now))
	y.must(a.MayImport(t.Context(), "other"))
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
