package node

import (
	"fmt"
	"math"
	"net/http"
	"strings"
	"testing"
	"time"

	"herringbone/adapter/config"
	"herringbone/compactor"
	"herringbone/storage/budget"
	"herringbone/storage/manifest"
	"herringbone/storage/usage"
)

func TestShorterRetentionOfASmallTenantIsGuarded(t *testing.T) {
	n := tenantNode(t)
	do := requester(t, n)
	for _, days := range []time.Duration{0, 10, 20, 30} {
		do(http.StatusNoContent, "acme", http.MethodPost, "/write", fmt.Sprint("m value=1 ", time.Now().Add(-days*24*time.Hour).UnixNano()))
	}
	do(http.StatusNoContent, "", http.MethodPost, "/-/flush", "")
	set := func(status int, retention string) string {
		t.Helper()
		return do(status, "", http.MethodPatch, "/api/v1/admin/tenants/acme", `{"settings": {"retention": `+retention+`}}`)
	}
	if text := set(http.StatusBadRequest, `"1d"`); !strings.Contains(text, "retention.max_share") {
		t.Error(text)
	}
	set(http.StatusBadRequest, `"25d", "retention_size": "100B"`)
	set(http.StatusOK, `"25d", "retention_size": "100MB"`)

	c := *n.applied.Load()
	if err := c.Storage.Retention.Set("1d"); err != nil {
		t.Fatal(err)
	}
	n.applied.Store(new(c))
	set(http.StatusBadRequest, "null") // The shorter default would apply.
	c.Retention.MaxShare = 1
	n.applied.Store(new(c))
	set(http.StatusOK, `"1d"`)
}

func TestPendingRetentionChangesAddUp(t *testing.T) {
	n := tenantNode(t)
	set := tenantWithHistory(t, n)
	var lines strings.Builder // Enough that the size of a file follows its time range.
	for i := range time.Duration(30 * 2880) {
		fmt.Fprintf(&lines, "m,job=a value=%v %d\n", math.Sin(float64(i)), time.Now().Add(-30*i*time.Second).UnixNano())
	}
	do := requester(t, n)
	do(http.StatusNoContent, "acme", http.MethodPost, "/write", lines.String())
	do(http.StatusNoContent, "", http.MethodPost, "/-/flush", "")
	do(http.StatusNoContent, "", http.MethodPost, "/-/expire", "")
	set(http.StatusOK, `"retention": "19d"`)
	set(http.StatusBadRequest, `"retention": "12d"`)
}

func TestUnflushedImportUnderARaisedPeriodIsGuarded(t *testing.T) {
	n := tenantNode(t)
	set, do := tenantWithHistory(t, n), requester(t, n)
	for _, period := range []string{`"40d"`, `"1y"`} {
		set(http.StatusOK, `"retention": `+period)
		do(http.StatusNoContent, "", http.MethodPost, "/-/expire", "")
	}
	var lines strings.Builder
	for i := range time.Duration(6000) {
		fmt.Fprintf(&lines, "m value=%v %d\n", math.Sin(float64(i)), time.Now().Add(-100*24*time.Hour+i*time.Minute).UnixNano())
	}
	do(http.StatusNoContent, "acme", http.MethodPost, "/write", lines.String())
	set(http.StatusOK, `"retention": "40d"`)
	do(http.StatusConflict, "", http.MethodPost, "/-/expire", "")
}

// tenantWithHistory stores 30 days of one metric, and returns a function that changes the tenant's settings.
func tenantWithHistory(t *testing.T, n *node) func(status int, settings string) {
	do := requester(t, n)
	for days := range time.Duration(30) {
		do(http.StatusNoContent, "acme", http.MethodPost, "/write", fmt.Sprint("m,job=a value=1 ", time.Now().Add(-days*24*time.Hour).UnixNano()))
	}
	do(http.StatusNoContent, "", http.MethodPost, "/-/flush", "")
	return func(status int, settings string) {
		t.Helper()
		do(status, "", http.MethodPatch, "/api/v1/admin/tenants/acme", `{"settings": {`+settings+`}}`)
	}
}

func TestAdvanceRetentionCheckCoversRulesForAllSeries(t *testing.T) {
	set := tenantWithHistory(t, tenantNode(t))
	set(http.StatusBadRequest, `"retention_rules": [{"match": "{__name__=~'.+'}", "keep": "1d"}]`)
	set(http.StatusOK, `"retention_rules": [{"match": "{job='a'}", "keep": "1d"}]`) // It waits.
	set(http.StatusOK, `"retention_rules": [{"match": "{__name__=~'.+'}", "keep": "1y"}]`)
	set(http.StatusOK, `"retention": "1d"`) // The rule retains everything.
	set(http.StatusBadRequest, `"retention_rules": null`)
}

// A selection of all expiring series would reserve over 100 bytes for each.
func TestOneExpiringSeriesIsEnoughForTheCheck(t *testing.T) {
	const count = 20_000
	n := tenantNode(t)
	var lines strings.Builder
	for i := range count {
		fmt.Fprintf(&lines, "m,i=%d value=1 1767225600000000000\n", i)
	}
	requester(t, n)(http.StatusNoContent, "acme", http.MethodPost, "/write", lines.String())
	if err := n.store.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	memory, err := budget.NewBudget(budget.BudgetOptions{Size: 1 << 30})
	if err != nil {
		t.Fatal(err)
	}
	reservation := memory.Open()
	defer reservation.Close()
	expires, err := n.wouldExpire(budget.WithReservation(t.Context(), reservation), "acme", []byte(`{"retention": "1d"}`))
	if err != nil || !expires || reservation.Peak() > count*100 {
		t.Errorf("got %t, %v with %d bytes", expires, err, reservation.Peak())
	}
}

func TestCreatingATenantCannotDropALongerRule(t *testing.T) {
	n := tenantNode(t)
	do := requester(t, n)
	do(http.StatusNoContent, "acme", http.MethodPost, "/write", fmt.Sprint("m,job=a value=1 ", time.Now().Add(-48*time.Hour).UnixNano())) // Not flushed.
	c := *n.applied.Load()
	c.Storage.Retention = config.Duration(24 * time.Hour)
	c.Storage.RetentionRules = []config.RetentionRule{{Tenant: "acme", Match: "{job='a'}", Keep: config.Duration(365 * 24 * time.Hour)}}
	n.applied.Store(&c)
	do(http.StatusConflict, "", http.MethodPost, "/api/v1/admin/tenants", `{"name": "acme", "settings": {"retention_rules": []}}`)
	do(http.StatusOK, "", http.MethodPost, "/api/v1/admin/tenants", `{"name": "acme", "settings": {}}`)
}

func TestAdvanceRetentionCheckUsesTheSettingsOfTheCompactingNode(t *testing.T) {
	n := tenantNode(t)
	set := tenantWithHistory(t, n)
	set(http.StatusOK, `"retention": "1y"`)
	own, other := *n.applied.Load(), config.Default()
	own.Compaction.Enabled, own.Retention.MaxShare = false, 1
	n.applied.Store(&own)
	other.Storage.Retention = config.Duration(24 * time.Hour)
	if err := n.writeRetentionProperty(t.Context(), &other); err != nil {
		t.Fatal(err)
	}
	set(http.StatusBadRequest, `"retention": null`)
}

func TestRetentionRunUsesTheLatestTenantSettings(t *testing.T) {
	n := tenantNode(t)
	tenantWithHistory(t, n)(http.StatusOK, `"retention": "29d4h"`)
	if err := n.compactor.RunOnce(t.Context(), compactor.OnceOptions{Expire: true, EndWaits: true}); err != nil {
		t.Fatal(err)
	}
	// Another node extends the period.
	if err := n.dir.Catalog.UpdateAccess(t.Context(), "tenant/acme", func(old string) (string, error) {
		return strings.Replace(old, "29d4h", "1y", 1), nil
	}); err != nil {
		t.Fatal(err)
	}
	// A step of over a day would expire nothing under either period.
	if err := n.compactor.Expire(t.Context(), time.Now().Add(20*time.Hour)); err != nil {
		t.Fatal(err)
	}
	s := n.dir.Catalog.Snapshot()
	oldest := s.Files("acme", manifest.Samples, 0, time.Now().Add(-28*24*time.Hour).UnixMilli())
	if len(oldest) == 0 || len(s.Mask(oldest[0])) > 0 {
		t.Error("the oldest samples have expired")
	}
}

func TestSeriesCountedBeforeAnErasureAreNotSaved(t *testing.T) {
	n := tenantNode(t)
	do := requester(t, n)
	const day = 24 * time.Hour
	now := time.Now()
	do(http.StatusNoContent, "acme", http.MethodPost, "/write", fmt.Sprint("secret value=1 ", now.UnixNano()))
	counted := usage.Day{Tenant: "acme", Day: now.UnixNano() / int64(day), Metric: map[string]usage.Figures{"secret": {usage.ActiveSeries: 1}}}
	retired, err := n.dir.Catalog.RetiredUsage(t.Context(), counted.Day)
	if err != nil {
		t.Fatal(err)
	}
	do(http.StatusOK, "", http.MethodDelete, "/api/v1/admin/tenants/acme", "")
	if err := n.dir.Catalog.SetUsage(t.Context(), retired, []usage.Day{counted}, 0); err != nil {
		t.Fatal(err)
	}
	if text := do(http.StatusOK, "acme", http.MethodGet, "/api/v1/tenants/usage?by=metric", ""); strings.Contains(text, "secret") {
		t.Error(text)
	}
}
