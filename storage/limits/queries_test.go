package limits

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/storage/series"
)

func begin(ctx context.Context, g *Limiter, tenants ...series.Tenant) (_ context.Context, end func(), err error) {
	ctx, q, err := Admitter{Limits: g}.Admit(ctx, Request{Tenants: series.NewTenantSet(tenants...)})
	return ctx, func() { q.End(nil) }, err
}

func TestStrictestLimitApplies(t *testing.T) {
	of := map[series.Tenant]*Limits{"a": {SeriesPerQuery: 9, SamplesPerQuery: 3}, "b": {SeriesPerQuery: 5, RowsPerQuery: 7}, "c": {}}
	ctx, end, err := begin(t.Context(), New(Options{Of: func(t series.Tenant) *Limits { return of[t] }}), "a", "b", "c")
	if err != nil {
		t.Fatal(err)
	}
	defer end()
	q := QueryOf(ctx)
	if err := errors.Join(q.AddSeries(5), q.AddSamples(3)); err != nil {
		t.Errorf("within the limits: %v", err)
	}
	for want, err := range map[string]error{"series_per_query for tenant b": q.AddSeries(1), "samples_per_query for tenant a": q.AddSamples(1)} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	if rows, by := q.RowLimit(0, ""); rows != 7 || !strings.HasSuffix(by, "tenant b") {
		t.Errorf("%d rows, limited by %s", rows, by)
	}
	for tenant, want := range map[series.Tenant]error{"a": nil, "c": nil, "d": ErrNotAdmitted, "a|c": ErrNotAdmitted} {
		if _, err := Admitted(ctx, tenant); !errors.Is(err, want) {
			t.Errorf("Admitted(%s) = %v, want %v", tenant, err, want)
		}
	}
}

// A query that gives up while it waits for one tenant's slot releases the slots of the others.
func TestFailedAdmissionReleasesSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := New(Options{Of: func(series.Tenant) *Limits { return &Limits{ConcurrentQueries: 1} }})
		_, end, err := begin(t.Context(), g, "b")
		if err != nil {
			t.Fatal(err)
		}
		defer end()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, _, err := begin(ctx, g, "a", "b"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want a timeout", err)
		}
		if own, _ := g.queries.Used("a"); own != 0 {
			t.Errorf("tenant a still holds %d slots", own)
		}
	})
}

// Queries beyond the number of a tenant wait for its others, and not for those of another one. They do not pile up.
func TestConcurrentQueries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := New(Options{Of: func(series.Tenant) *Limits { return &Limits{ConcurrentQueries: 2} }})
		ctx, giveUp := context.WithCancel(t.Context())
		var answered atomic.Int64
		for range 2 + maxQueuedQueries {
			go func() {
				_, end, err := begin(ctx, g, "a")
				if err != nil {
					return
				}
				time.Sleep(time.Second)
				end()
				end()
				answered.Add(1)
			}()
			synctest.Wait()
		}
		_, _, err := begin(t.Context(), g, "a")
		refused(t, err, time.Second, "tenant a", "2 running", "100 queued", "limits.concurrent_queries")
		if _, end, err := begin(t.Context(), g, "b"); err != nil {
			t.Errorf("another tenant: %v", err)
		} else {
			end()
		}
		time.Sleep(10*time.Second + time.Millisecond)
		if answered := answered.Load(); answered != 20 {
			t.Errorf("%d answered in 10s, want 2 a second", answered)
		}
		giveUp()
		synctest.Wait()
		time.Sleep(time.Second)
		if own, all := g.queries.Used("a"); own != 0 || all != 0 {
			t.Errorf("%d slots are not given back", own)
		}
	})
}

func TestQueuedQueryHoldsNoSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := New(Options{Of: func(series.Tenant) *Limits { return &Limits{ConcurrentQueries: 1} }})
		var admitted atomic.Bool
		_, endB, _ := begin(t.Context(), g, "b")
		go func() {
			if _, end, err := begin(t.Context(), g, "a", "b"); err == nil {
				admitted.Store(true)
				end()
			}
		}()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, endA, err := begin(ctx, g, "a")
		endB()
		if err != nil {
			t.Fatalf("tenant a is idle: %v", err)
		}
		synctest.Wait()
		if _, used := g.queries.Used("a"); used != 1 || admitted.Load() {
			t.Errorf("while a is busy: %d slots in use, admitted: %v", used, admitted.Load())
		}
		endA()
		synctest.Wait()
		if _, used := g.queries.Used("a"); used != 0 || !admitted.Load() {
			t.Errorf("at the end: %d slots in use, admitted: %v", used, admitted.Load())
		}
	})
}

func TestAccountsAreBounded(t *testing.T) {
	g := New(Options{Of: func(series.Tenant) *Limits { return &Limits{} }})
	busy := g.account("busy", time.Now())
	for i := range 2 * maxAccounts {
		g.account(series.Tenant(strconv.Itoa(i)), time.Now()).done()
	}
	if len(g.tenants) > maxAccounts || g.tenants["busy"] != busy {
		t.Errorf("%d accounts; the one in use was kept: %v", len(g.tenants), g.tenants["busy"] == busy)
	}
}
