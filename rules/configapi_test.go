package rules

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"herringbone/rules/spec"
	"herringbone/storage/catalog"
	"herringbone/storage/limits"
	"herringbone/storage/series"
)

// countingCatalog holds the groups of one tenant.
type countingCatalog struct {
	Catalog
	rows    []catalog.RuleGroup
	version catalog.RuleGroupsVersion
	reads   int // Of all groups.
}

func (c *countingCatalog) RuleGroups(_ context.Context, known catalog.RuleGroupsVersion) ([]catalog.RuleGroup, catalog.RuleGroupsVersion, error) {
	if known == c.version {
		return nil, known, nil
	}
	c.reads++
	return slices.Clone(c.rows), c.version, nil
}

func (c *countingCatalog) ChangeRuleGroups(_ context.Context, _ series.Tenant, change func([]catalog.RuleGroup) ([]catalog.RuleGroup, error)) error {
	next, err := change(slices.Clone(c.rows))
	if err == nil {
		c.rows = next
		c.version.Number++
	}
	return err
}

func TestChangesDoNotReadAllGroups(t *testing.T) {
	c := &countingCatalog{}
	m, err := New(Options{
		Catalog: c, Limits: func(series.Tenant) *limits.Limits { return &limits.Limits{} }, CatalogOutage: func() error { return nil },
		Deletions: func() series.Deletions { return nil }, MaxConcurrency: 1, Logger: slog.New(slog.DiscardHandler),
	}, spec.Settings{Parser: spec.StoredParser})
	if err != nil {
		t.Fatal(err)
	}
	h := m.Handler(func(*http.Request) (series.TenantSet, error) { return series.TenantSet{"t"}, nil })
	send := func(method, path, body string, code int) string {
		t.Helper()
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(method, "/config/v1/rules/n"+path, strings.NewReader(body)))
		if w.Code != code {
			t.Fatalf("%s %s: %d %s", method, path, w.Code, w.Body)
		}
		return w.Body.String()
	}
	set := func(group int, record string) {
		t.Helper()
		send(http.MethodPost, "", fmt.Sprintf("{name: g%d, rules: [{record: %s, expr: up}]}", group, record), http.StatusAccepted)
	}

	for group := range 10 {
		set(group, "old")
	}
	set(1, "new")
	send(http.MethodDelete, "/g2", "", http.StatusAccepted)
	if c.reads != 1 || len(m.Tenants()) != 1 {
		t.Errorf("after the changes: %d reads of all groups, tenants %v", c.reads, m.Tenants())
	}

	if got := send(http.MethodGet, "/g1", "", http.StatusOK); !strings.Contains(got, "record: new") {
		t.Errorf("the replaced group is %s", got)
	}
	send(http.MethodGet, "/g2", "", http.StatusNotFound)
	for row := range m.parsed.Range {
		t.Errorf("still cached: %v", row)
	}

	send(http.MethodDelete, "", "", http.StatusAccepted)
	if len(m.Tenants()) != 0 {
		t.Errorf("tenants without groups: %v", m.Tenants())
	}
}

// Release 0.11.0 accepted an empty selector in info.
func TestStoredGroupSurvivesARejectedExpression(t *testing.T) {
	const rejected = "info(up, {})"
	c := &countingCatalog{rows: []catalog.RuleGroup{{
		Tenant: "t", Namespace: "n", Name: "g", Definition: "{name: g, rules: [{record: old, expr: '" + rejected + "'}, {alert: Down, expr: up == 0}]}",
	}}}
	c.version.Number++
	m, err := New(Options{
		Catalog: c, CatalogOutage: func() error { return nil }, Deletions: func() series.Deletions { return nil }, Logger: slog.New(slog.DiscardHandler),
	}, spec.Settings{Parser: spec.StoredParser})
	if err != nil {
		t.Fatal(err)
	}
	groups, err := m.groupsOf(t.Context(), "t")
	if err != nil || len(groups) != 1 || len(groups[0].ParsedRules) != 2 {
		t.Fatalf("got %v, %v", groups, err)
	}
	if text := groups[0].ParsedRules[0].Text; text != rejected { // Evaluating it reports the parser's error.
		t.Errorf("the rule would evaluate %s", text)
	}
	if _, err := spec.ParseGroup([]byte(c.rows[0].Definition), "t", "n", spec.StoredParser); err == nil {
		t.Error("a new group can have this expression")
	}
}
