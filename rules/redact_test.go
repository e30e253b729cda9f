package rules

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/rules/runner"
	"herringbone/storage/bucket/objectstore"
	"herringbone/storage/catalog"
	"herringbone/storage/reason"
	"herringbone/storage/series"
)

type failingCatalog struct {
	Catalog
	err error
}

func (c failingCatalog) RuleGroups(_ context.Context, v catalog.RuleGroupsVersion) ([]catalog.RuleGroup, catalog.RuleGroupsVersion, error) {
	return nil, v, c.err
}

func (c failingCatalog) ChangeRuleGroups(context.Context, series.Tenant, func([]catalog.RuleGroup) ([]catalog.RuleGroup, error)) error {
	return c.err
}

func TestRedactedReasonStillSaysThatItIsUndetermined(t *testing.T) {
	text := reason.UndeterminedText("up", objectstore.ErrUnavailable.Error()+": get secret")
	r := &runner.Replayed{Reasons: []reason.Reason{{Kind: reason.Undetermined, Expr: "up", Text: text}}}
	redactReplay(r)
	if got := r.Reasons[0].Text; !strings.HasPrefix(got, "Could not determine whether or why up ") || strings.Contains(got, "secret") {
		t.Error(got)
	}
}

func TestAPIHidesStorageDetails(t *testing.T) {
	for outage, shown := range map[error]error{
		series.Errorf(series.ErrOverload, "%w: read tcp secret:5432: connection reset", catalog.ErrUnavailable): catalog.ErrUnavailable,
		series.Errorf(series.ErrOverload, "failed to connect to `user=secret database=secret`: out of memory"):  catalog.ErrUnavailable,
		series.Errorf(series.ErrOverload, "%w: get secret: connection reset", objectstore.ErrUnavailable):       objectstore.ErrUnavailable,
		series.Errorf(series.ErrOverload, "read secret: %w: unknown key secret", objectstore.ErrDenied):         objectstore.ErrDenied,
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, "a")
			w.writeErr = outage
			m, kill := w.run(oneRule)
			check := func(method, path string, code int) {
				res := httptest.NewRecorder()
				m.Handler(func(*http.Request) (series.TenantSet, error) { return series.TenantSet{"t"}, nil }).ServeHTTP(res, httptest.NewRequest(method, path, strings.NewReader(oneRule)))
				if body := res.Body.String(); res.Code != code || strings.Contains(body, "secret") || !strings.Contains(body, shown.Error()) {
					t.Errorf("%s %s: %d %s", method, path, res.Code, body)
				}
			}
			time.Sleep(2 * time.Minute)
			check("GET", "/api/v1/rules", http.StatusOK) // In lastError.
			kill()
			m.opts.Catalog = failingCatalog{err: outage}
			check("GET", "/api/v1/rules", http.StatusOK)
			m.view.Store(&view{}) // As after a start during the outage.
			for _, path := range []string{"/api/v1/rules", "/api/v1/alerts", "/config/v1/rules"} {
				check("GET", path, http.StatusServiceUnavailable)
			}
			check("POST", "/config/v1/rules/other", http.StatusServiceUnavailable)
			check("DELETE", "/config/v1/rules/other", http.StatusServiceUnavailable)
		})
	}
}
