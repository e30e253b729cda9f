package access

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/adapter/access/accesstest"
)

func TestDeletionWaitsForOtherNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		notes := &accesstest.Store{}
		s, op := withTenant(t, notes)
		var reported int64
		other := start(t, &Authenticator{Report: func(_ context.Context, version int64) error { reported = version; return nil }}, notes)
		connected := false
		s.api.Behind = func(ctx context.Context, version int64) ([]string, error) {
			if connected {
				must(t, other.Read(ctx))
			}
			if reported < version {
				return []string{"other"}, nil
			}
			return nil, nil
		}
		s.do(op, "DELETE", "/tenants/a", "", 503, "tokens: other")
		s.do(op, "POST", "/tenants", `{"name":"a"}`, 409, "being deleted")
		connected = true
		s.do(op, "DELETE", "/tenants/a", "", 200, "receipt")
		s.do(op, "POST", "/tenants", `{"name":"a"}`, 200, "")
		if got := statusOf(other, writing, "Authorization", "Bearer "+op, TenantHeader, "a"); got != 200 {
			t.Errorf("the other node returns %d for the new tenant", got)
		}
	})
}

func TestTokensNeedARecentReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		notes := &accesstest.Store{}
		_, op := withTenant(t, notes)
		var failure error
		g := start(t, &Authenticator{Report: func(context.Context, int64) error { return failure }}, notes)
		failure = errors.New("read-only")
		for _, want := range []int{200, 503} {
			must(t, g.Read(t.Context()))
			if got := statusOf(g, writing, "Authorization", "Bearer "+op); got != want {
				t.Errorf("status %d, want %d", got, want)
			}
			time.Sleep(MaxStaleness + time.Second)
		}
	})
}

func TestDeletionFailsWhileAQueryRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, op := withTenant(t, &accesstest.Store{})
		r, release := httptest.NewRequest(http.MethodGet, "/", nil), make(chan struct{})
		r.Header.Set("Authorization", "Bearer "+op)
		r.Header.Set(TenantHeader, "a")
		go s.gate.Guard(Requirement{Right: Read}, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-release })).ServeHTTP(httptest.NewRecorder(), r)
		synctest.Wait()
		s.do(op, "DELETE", "/tenants/a", "", 503, "has not ended")
		close(release)
		s.do(op, "DELETE", "/tenants/a", "", 200, "receipt")
	})
}

func TestUnconfirmedModeRejectsTenantCredentials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &Authenticator{Shared: true}
		check := func(when string, want int) {
			token, header := statusOf(g, writing, "Authorization", "Bearer "+tokenPrefix+"X"), statusOf(g, writing, TenantHeader, "a")
			if plain := statusOf(g, writing); token != want || header != want || plain != 200 {
				t.Errorf("%s: token %d, header %d, neither %d", when, token, header, plain)
			}
		}
		g.Assume(Off)
		check("started during an outage", 503)
		start(t, g, &accesstest.Store{})
		check("confirmed", 200)
		time.Sleep(modeValidity + time.Second)
		check("cut off", 503)
	})
}
