package rules

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/storage/series"
)

func TestAPINamesTheTenant(t *testing.T) {
	for _, multiTenant := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, "a a a a a a")
			w.prepare = func(o *Options) { o.MultiTenant = func() bool { return multiTenant } }
			m, kill := w.run("name: g\nrules:\n- {alert: Immediate, expr: input}\n")
			defer kill()
			time.Sleep(2 * time.Minute)
			for _, path := range []string{"/api/v1/rules", "/api/v1/alerts"} {
				res := httptest.NewRecorder()
				m.Handler(func(*http.Request) (series.TenantSet, error) { return series.TenantSet{"t"}, nil }).ServeHTTP(res, httptest.NewRequest(http.MethodGet, path, nil))
				if body := res.Body.String(); !strings.Contains(body, `"firing"`) || strings.Contains(body, `"tenant":"t"`) != multiTenant {
					t.Errorf("%s with multi-tenancy %v: %s", path, multiTenant, body)
				}
			}
		})
	}
}
