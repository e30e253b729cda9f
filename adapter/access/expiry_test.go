package access

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/adapter/access/accesstest"
	"herringbone/storage/status"
)

func issueFor(t *testing.T, store Store, name string, lifetime time.Duration) TokenView {
	t.Helper()
	now := time.Now()
	issued, err := IssueToken(t.Context(), store, &Token{Name: name, Operator: true, Permissions: AllPermissions, Created: now.Unix(), Expires: now.Add(lifetime).Unix()})
	must(t, err)
	return issued
}

// tokenMetrics returns the announced expiries by token name, and the count of expired writes.
func tokenMetrics(t *testing.T, g *Authenticator) (expiries map[string]int64, expiredWrites int) {
	t.Helper()
	registry := prometheus.NewPedanticRegistry()
	must(t, registry.Register(g))
	families, err := registry.Gather()
	must(t, err)
	expiries = map[string]int64{}
	for _, f := range families {
		for _, m := range f.Metric {
			if m.Counter != nil {
				expiredWrites = int(m.Counter.GetValue())
			} else {
				expiries[m.Label[0].GetValue()] = int64(m.Gauge.GetValue())
			}
		}
	}
	return expiries, expiredWrites
}

func TestWriteWithExpiredTokenIsRetried(t *testing.T) {
	for _, g := range []*Authenticator{{Configured: ByToken}, {Configured: ByHeader, RequireHeader: true}, {Configured: ByHeader}, {Configured: Off}} {
		store := &accesstest.Store{}
		token := "Bearer " + issueFor(t, store, "prom", -time.Hour).Text
		start(t, g, store)

		r, w := httptest.NewRequest(http.MethodPost, "/api/v1/write", nil), httptest.NewRecorder()
		r.Header.Set("Authorization", token)
		g.Guard(writing, http.NotFoundHandler()).ServeHTTP(w, r)
		commandsStop := w.Header().Get(status.MisconfiguredHeader) == "true"
		if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), "has expired") || !commandsStop {
			t.Errorf("mode %s: a write got %d %s, with the header %v", g.Configured, w.Code, w.Body, w.Header())
		}
		if got := statusOf(g, Requirement{Right: Read}, "Authorization", token); got != http.StatusUnauthorized {
			t.Errorf("mode %s: a read got %d", g.Configured, got)
		}
		if _, counted := tokenMetrics(t, g); counted != 1 {
			t.Errorf("mode %s: %d expired writes were counted, want 1", g.Configured, counted)
		}
	}
}

func TestRunningWriteIsRetriedWhenItsTokenExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &accesstest.Store{}
		r := httptest.NewRequest(http.MethodPost, "/api/v1/import", nil)
		r.Header.Set("Authorization", "Bearer "+issueFor(t, store, "prom", time.Minute).Text)
		g := start(t, &Authenticator{Configured: ByToken}, store)
		admitted, end, err := g.admit(r, writing)
		must(t, err)
		defer end()
		time.Sleep(time.Minute)
		must(t, g.Read(t.Context()))
		if got := describeError(accessLost(admitted.Context())); !strings.HasPrefix(got, `503 token "prom" has expired`) {
			t.Errorf("got %s", got)
		}
	})
}

func TestExpiryIsAnnouncedForLongLivedTokensInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		store := &accesstest.Store{}
		used, replaced, revoked := issueFor(t, store, "used", 32*day), issueFor(t, store, "replaced", 90*day), issueFor(t, store, "revoked", 90*day)
		short := issueFor(t, store, "short", 31*day)
		issueFor(t, store, "unused", 90*day)
		g := start(t, &Authenticator{Configured: ByToken}, store)
		useAndExpect := func(tokens []TokenView, announced ...TokenView) {
			t.Helper()
			must(t, g.Read(t.Context()))
			for _, token := range tokens {
				if got := statusOf(g, Requirement{Right: Read}, "Authorization", "Bearer "+token.Text); got != http.StatusOK {
					t.Fatalf("token %s got %d", token.Name, got)
				}
			}
			want := map[string]int64{}
			for _, token := range announced {
				want[token.Name] = token.Expires
			}
			if got, _ := tokenMetrics(t, g); !maps.Equal(got, want) {
				t.Errorf("announced %v, want %v", got, want)
			}
		}
		useAndExpect([]TokenView{used, replaced, revoked, short}, used, replaced, revoked)
		must(t, (&API{Gate: g}).revoke(t.Context(), revoked.ID))
		time.Sleep(inUseFor)
		useAndExpect([]TokenView{used}, used, replaced)
		time.Sleep(time.Second)
		useAndExpect(nil, used)
	})
}
