package queries

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/internal/tier"
	"herringbone/storage/budget"
	"herringbone/storage/series"
)

func fromPanel(dashboard, panel string) (ctx context.Context) {
	r := &http.Request{Header: http.Header{"X-Dashboard-Uid": {dashboard}, "X-Panel-Id": {panel}}}
	WithClient(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { ctx = r.Context() })).ServeHTTP(httptest.NewRecorder(), r)
	return ctx
}

func runFrom(ctx context.Context, tracker *Tracker, tenant series.Tenant, took time.Duration, err error) {
	_, r := tracker.Begin(ctx, Query{Tenants: series.TenantSet{tenant}, Kind: PromQL, Text: "up"})
	time.Sleep(took)
	r.End(err)
}

func TestSourcesAreRankedAndBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracker := NewTracker()
		runFrom(fromPanel("shop", "1"), tracker, "a", 2*time.Second, nil)
		runFrom(fromPanel("shop", "2"), tracker, "a", 4*time.Second, nil)
		outer, statement := tracker.Begin(WithRuleGroup(t.Context(), "team", "slo"), Query{Tenants: series.TenantSet{"a"}, Kind: SQL})
		runFrom(outer, tracker, "a", 5*time.Second, nil) // A nested query counts once.
		statement.End(nil)
		for i := range tier.Size(3000, 20_000, 1_000_000) {
			runFrom(fromPanel(fmt.Sprint(i), "1"), tracker, "b", 0, nil)
		}
		if n := len(tracker.owners.slots[0].sums); n > mostTexts {
			t.Errorf("%d sources are retained", n)
		}
		for byPanel, want := range map[bool]string{false: "shop=6 team;slo=5 ", true: "team;slo=5 shop2=4 shop1=2 "} {
			got := ""
			for _, s := range tracker.TopSources(ViewerOf("a"), bySeconds, Window, 10, byPanel).Queries {
				got += fmt.Sprintf("%s=%v ", s.Source.RuleGroup+s.Source.Dashboard+s.Source.Panel, s.Seconds)
			}
			if got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
		tracker.Forget("a")
		if top := tracker.TopSources(ViewerOf("a"), bySeconds, Window, 10, true); len(top.Queries) > 0 {
			t.Error("the sources of a deleted tenant remain")
		}
	})
}

func TestQueryLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		tracker := NewTracker()
		tracker.Log = NewLog(slog.New(slog.NewTextHandler(&out, nil)))
		tracker.Log.SetThreshold(time.Millisecond)
		ctx := fromPanel("a\nb\xff"+strings.Repeat("x", 1000), "7")
		runFrom(ctx, tracker, "a", 0, nil)
		runFrom(ctx, tracker, "a", 0, errors.New("an ordinary error"))
		for range logBurst + 3 {
			runFrom(ctx, tracker, "a", 0, &budget.TooLargeError{Text: "too large"})
		}
		runFrom(ctx, tracker, "a", time.Millisecond, nil)
		runFrom(ctx, tracker, "a", time.Minute, context.DeadlineExceeded)
		for text, want := range map[string]int{
			"\n": logBurst + 2, "panel=7": logBurst + 2, "slow query": 1, "suppressed=3": 1, strings.Repeat("x", MaxHeaderLength): 0,
		} {
			if got := strings.Count(out.String(), text); got != want {
				t.Errorf("%q is logged %d times, want %d", text, got, want)
			}
		}
	})
}

func TestOutageIsNotExpensive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		tracker := NewTracker()
		tracker.Log = NewLog(slog.New(slog.NewTextHandler(&out, nil)))
		ctx := fromPanel("shop", "1")
		runFrom(ctx, tracker, "a", time.Minute, series.Errorf(series.ErrOverload, "catalog: %w", context.DeadlineExceeded))
		runFrom(ctx, tracker, "a", time.Second, budget.ErrBusy)
		if log := out.String(); strings.Count(log, "hit a limit") != 1 || strings.Count(log, "dependency is unavailable") != 1 {
			t.Errorf("server log: %s", log)
		}
		if sum := tracker.TopSources(ViewerOf("a"), bySeconds, Window, 1, false).Queries[0]; sum.Seconds != 1 || sum.Failed != 2 {
			t.Errorf("got %+v, want two failures and one second", sum)
		}
	})
}
