package queries

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/budget"
	"herringbone/storage/series"
	"herringbone/storage/usage"
)

// run is a query from its begin to its end after so long.
func run(t *Tracker, q Query, took time.Duration, samples int, err error) {
	_, r := t.Begin(context.Background(), q)
	time.Sleep(took)
	r.Read(samples)
	r.End(err)
}

func TestTopOfAnHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracker := NewTracker()
		often, slow := Query{Tenants: series.TenantSet{"a"}, Kind: PromQL, Text: "up"}, Query{Tenants: series.TenantSet{"a"}, Kind: SQL, Text: "SELECT 1"}
		hour := Query{Tenants: series.TenantSet{"a"}, Kind: PromQL, Text: "up", From: 0, To: 3_600_000, Step: 15_000}
		for range 10 {
			run(tracker, often, time.Second, 5, nil)
		}
		run(tracker, slow, 5*time.Second, 0, errors.New("x"))
		run(tracker, slow, 7*time.Second, 0, nil)
		run(tracker, hour, time.Second, 1000, nil)
		for by, want := range map[Order]string{byCount: "up", byLongest: "SELECT 1", bySeconds: "SELECT 1", bySamples: "up"} {
			top := tracker.Top(ViewerOf("a"), by, Window, 10)
			if len(top.Queries) != 3 || top.Queries[0].Query != want || top.Pruned {
				t.Errorf("by %s: %+v, want %s first", by, top.Queries, want)
			}
		}
		first := tracker.Top(ViewerOf("a"), byLongest, Window, 1).Queries
		if len(first) != 1 || first[0].Count != 2 || first[0].Failed != 1 || first[0].Seconds != 12 || first[0].Longest != 7 {
			t.Errorf("sums: %+v", first)
		}
		if s := tracker.Top(ViewerOf("a"), bySamples, Window, 1).Queries[0]; s.Range != 3600 || s.Step != 15 || s.Samples != 1000 {
			t.Errorf("a range query: %+v", s)
		}
		time.Sleep(30 * time.Minute)
		run(tracker, often, time.Second, 5, nil)
		if recent := tracker.Top(ViewerOf("a"), byCount, 10*time.Minute, 10).Queries; len(recent) != 1 || recent[0].Count != 1 {
			t.Errorf("of ten minutes: %+v", recent)
		}
		if all := tracker.Top(ViewerOf("a"), byCount, Window, 10).Queries; len(all) != 3 || all[0].Count != 11 {
			t.Errorf("of an hour: %+v", all)
		}
		time.Sleep(2 * time.Hour)
		run(tracker, often, time.Second, 5, nil)
		if n := len(tracker.sums.slots); n != 1 {
			t.Errorf("%d slots are kept of which one is not too old", n)
		}
	})
}

// Whatever is asked, memory is bounded, and what took the most time is kept.
func TestTopIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracker := NewTracker()
		for i := range 3 * mostTexts {
			run(tracker, Query{Tenants: series.TenantSet{"a"}, Text: fmt.Sprint("cheap ", i)}, 0, 0, nil)
			if i == 10 {
				run(tracker, Query{Tenants: series.TenantSet{"a"}, Text: "dear"}, time.Second, 0, nil)
			}
		}
		long := strings.Repeat("x", 16<<10)
		for i := range 1000 {
			run(tracker, Query{Tenants: series.TenantSet{"a"}, Text: fmt.Sprint(i, long)}, 0, 0, nil)
		}
		top := tracker.Top(ViewerOf("a"), bySeconds, Window, 1)
		if !top.Pruned || top.Queries[0].Query != "dear" {
			t.Errorf("pruned %v, first %+v", top.Pruned, top.Queries)
		}
		bytes := 0
		for k := range tracker.sums.slots[0].sums {
			bytes += len(k.text) + len(k.tenants)
		}
		if s := tracker.sums.slots[0]; len(s.sums) > mostTexts || bytes > mostBytes || bytes != s.bytes {
			t.Errorf("%d texts of %d bytes, counted %d", len(s.sums), bytes, s.bytes)
		}
	})
}

func TestNames(t *testing.T) {
	n := NewNames()
	ask := func(tenant series.Tenant, kind labels.MatchType, name, value string) {
		n.Asked(tenant, []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "job", "b"), labels.MustNewMatcher(kind, name, value)})
	}
	ask("t", labels.MatchEqual, "__name__", "a")
	ask("t", labels.MatchRegexp, "__name__", "a|b")
	ask("t", labels.MatchRegexp, "__name__", "node_.*")
	ask("t", labels.MatchRegexp, "__name__", ".*")   // Says nothing of any metric.
	ask("t", labels.MatchNotEqual, "__name__", "d")  // Likewise.
	ask("t", labels.MatchEqual, "a", "d")            // Not a name.
	ask("other", labels.MatchEqual, "__name__", "d") // Of somebody else.
	got, pruned := n.Usage("t", []string{"a", "b", "d", "node_x", "x_node_"})
	reads := map[string]int64{}
	for _, u := range got {
		reads[u.Metric] = u.Reads
		if (u.Last > 0) != (u.Reads > 0) {
			t.Errorf("%+v", u)
		}
	}
	if want := map[string]int64{"a": 2, "b": 1, "d": 0, "node_x": 1, "x_node_": 0}; fmt.Sprint(reads) != fmt.Sprint(want) || pruned {
		t.Errorf("reads %v, want %v", reads, want)
	}
	for i := range 2 * mostNames {
		n.AskedFor("t", fmt.Sprint(i))
	}
	for i := range 2 * mostPatterns {
		ask("t", labels.MatchRegexp, "__name__", fmt.Sprint("a", i, ".*"))
	}
	if _, pruned := n.Usage("t", nil); len(n.names) > mostNames || len(n.patterns) > mostPatterns || !pruned {
		t.Errorf("%d names, %d patterns, pruned %v", len(n.names), len(n.patterns), pruned)
	}
}

// server serves an HTTP whose tenant is a header.
func server(t *testing.T) func(method, tenant, path string) (int, string) {
	h := &HTTP{
		Names:   NewNames(),
		Tenant:  func(r *http.Request) (series.Tenant, error) { return series.ParseTenant(r.Header.Get("X-Tenant")) },
		Metrics: func(context.Context, series.Tenant) ([]string, error) { return []string{"up", "down"}, nil },
	}
	meter := &usage.Meter{}
	h.Names.Meter = meter
	h.Past = func(_ context.Context, t series.Tenant, _ int64, fn func(*usage.Day) error) error {
		for _, d := range meter.Drain() {
			if d.Tenant == t {
				return fn(&d)
			}
		}
		return nil
	}
	h.Names.AskedFor("a", "up")
	meter.RecordMetricRead("a", "u.*", true)
	mux := http.NewServeMux()
	mux.Handle("GET /names", h.Usage())
	return func(method, tenant, path string) (int, string) {
		r, w := httptest.NewRequestWithContext(t.Context(), method, path, nil), httptest.NewRecorder()
		r.Header.Set("X-Tenant", tenant)
		mux.ServeHTTP(w, r)
		return w.Code, w.Body.String()
	}
}

// Nobody sees or ends the queries of another tenant.
func TestTenantsAreApart(t *testing.T) {
	tracker := NewTracker()
	ask := server(t)
	run(tracker, Query{Tenants: series.TenantSet{"a"}, Kind: SQL, Text: "ended secret"}, 0, 0, nil)
	b, err := budget.NewBudget(budget.BudgetOptions{Size: budget.MinMemory, Wait: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	memory := b.Open()
	defer memory.Close()
	ctx, r := tracker.Begin(budget.WithReservation(t.Context(), memory), Query{Tenants: series.TenantSet{"a"}, Kind: PromQL, Text: "running secret"})
	defer r.End(nil)
	if err := memory.Grow(ctx, 100); err != nil {
		t.Fatal(err)
	}
	Of(ctx).Read(7)
	for tenant, isOwner := range map[series.Tenant]bool{"a": true, "b": false} {
		code, names := ask("GET", string(tenant), "/names")
		lists, err := json.Marshal([]any{tracker.Progress(ViewerOf(tenant)), tracker.Top(ViewerOf(tenant), bySeconds, Window, 10)})
		if err != nil || code != http.StatusOK {
			t.Fatal(code, err)
		}
		for _, part := range []string{`"running secret"`, `"ended secret"`, `{"metric":"up","reads":1`, `"samples":7,"rows":0,"memory_bytes":100`} {
			if text := names + string(lists); strings.Contains(text, part) != isOwner {
				t.Errorf("%s sees %s: %v, in %s", tenant, part, !isOwner, text)
			}
		}
	}
	if tracker.Cancel(ViewerOf("b"), r.ID) || ctx.Err() != nil {
		t.Errorf("b cancels the query of a: %v", ctx.Err())
	}
	if !tracker.Cancel(ViewerOf("a"), r.ID) || !errors.Is(context.Cause(ctx), ErrCancelled) {
		t.Errorf("a cancels its query: %v", context.Cause(ctx))
	}
}

func TestBadParameters(t *testing.T) {
	ask := server(t)
	for _, path := range []string{"/names?limit=x", "/names?days=x", "/names?le=1000000"} {
		if code, text := ask("GET", "a", path); code != http.StatusBadRequest || !strings.Contains(text, "bad_data") {
			t.Errorf("%s: %d %s", path, code, text)
		}
	}
	if code, text := ask("GET", "a", "/names?le=0"); code != http.StatusOK || !strings.Contains(text, "down") || strings.Contains(text, "up") {
		t.Errorf("what nobody reads: %d %s", code, text)
	}
	if code, text := ask("GET", "a", "/names?days=7"); code != http.StatusOK || !strings.Contains(text, `{"metric":"up","reads":2`) {
		t.Errorf("what was read on some days: %d %s", code, text)
	}
}

func TestShortened(t *testing.T) {
	short, long := "SELECT 'ö'", "x"+strings.Repeat("ö", maxText)
	if got := TruncateText(short); got != short {
		t.Errorf("%q is %q", short, got)
	}
	if got := TruncateText(long); len(got) != maxText-1 || !utf8.ValidString(got) || !strings.HasPrefix(long, got) {
		t.Errorf("%d bytes are left, the last ones %q", len(got), got[len(got)-3:])
	}
}
