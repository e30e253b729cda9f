package access

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oklog/ulid/v2"

	"herringbone/adapter/access/accesstest"
	"herringbone/storage/series"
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
			token, header := statusOf(g, writing, "Authorization", "Bearer "+tokenPrefix+"X"), statusOf(g, writing, TenantHeader, "default")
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

// A node that cannot read the catalog shows nothing to a name in the tenant header, because it may have a new owner.
func TestDisconnectedNodeDoesNotServeADeletedTenant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		notes := &accesstest.Store{}
		forgotten := false
		g := start(t, &Authenticator{Configured: ByHeader, Shared: true, Forget: func(series.Tenant) { forgotten = true }}, notes)
		reader := Requirement{Right: Read}
		must(t, notes.UpdateAccess(t.Context(), deletedKeyPrefix+"a", func(string) (string, error) { return `{"request":"1"}`, nil }))
		notes.Away = errors.New("cut off")
		time.Sleep(RevocationDelay)
		read, write := statusOf(g, reader, TenantHeader, "a"), statusOf(g, writing, TenantHeader, "a")
		if operator := statusOf(g, Requirement{Right: Read, Operator: true}); read != 503 || write != 200 || operator != 200 {
			t.Errorf("cut off: read %d, write %d, operator %d", read, write, operator)
		}
		notes.Away = nil
		time.Sleep(time.Second)
		if read := statusOf(g, reader, TenantHeader, "a"); read != 200 || !forgotten {
			t.Errorf("connected again: read %d, previous owner forgotten: %t", read, forgotten)
		}
	})
}

func TestMissedDeletionCancelsRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		notes := &accesstest.Store{}
		g := start(t, &Authenticator{Configured: ByHeader}, notes)
		running := map[string]context.Context{}
		for _, tenant := range []string{"a", "b"} {
			ctx, _, end, err := g.AdmitReader(t.Context(), tenant, "")
			must(t, err)
			defer end()
			running[tenant] = ctx
		}
		must(t, notes.UpdateAccess(t.Context(), deletedKeyPrefix+"a", func(string) (string, error) { return `{"request":"1"}`, nil }))
		must(t, g.Read(t.Context()))
		if running["a"].Err() == nil || running["b"].Err() != nil {
			t.Errorf("the deleted tenant's request: %v; another one: %v", running["a"].Err(), running["b"].Err())
		}
	})
}

func TestDeletionInHeaderModeWaitsForDisconnectedNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disconnected := []string{"other"}
		api := &API{
			Gate:         start(t, &Authenticator{Configured: ByHeader}, &accesstest.Store{}),
			Disconnected: func(context.Context) ([]string, error) { return disconnected, nil },
		}
		if err := api.revokeAccess(t.Context(), "a"); err == nil || !strings.Contains(err.Error(), "without the catalog: other") {
			t.Errorf("got %v", err)
		}
		disconnected = nil
		must(t, api.revokeAccess(t.Context(), "a"))
	})
}

// A write first learns of a missed deletion if it can, and otherwise proceeds without waiting.
func TestWriteAfterMissedDeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		notes := &accesstest.Store{}
		var forgotten []series.Tenant
		g := &Authenticator{Configured: ByHeader, Shared: true, Forget: func(name series.Tenant) { forgotten = append(forgotten, name) }}
		remove := func(name string) {
			time.Sleep(time.Second)
			must(t, notes.UpdateAccess(t.Context(), deletedKeyPrefix+name, func(string) (string, error) { return `{"request":"` + ulid.Make().String() + `"}`, nil }))
			time.Sleep(time.Minute)
		}
		write := func(unconfirmed bool, want ...series.Tenant) {
			t.Helper()
			r := httptest.NewRequest(http.MethodPost, "/", nil)
			r.Header.Set(TenantHeader, "a")
			r, end, err := g.admit(r, writing)
			must(t, err)
			defer end()
			if Unconfirmed(r.Context()) != unconfirmed || !slices.Equal(forgotten, want) {
				t.Errorf("unconfirmed: %t, forgotten: %v", Unconfirmed(r.Context()), forgotten)
			}
		}
		remove("before-start")
		g.Connect(notes)
		remove("during-outage")
		notes.Away = errors.New("cut off")
		_ = g.Read(t.Context())
		notes.Away = nil
		write(true)
		must(t, g.Read(t.Context()))
		write(false, "during-outage")
		remove("while-suspended")
		write(false, "during-outage", "while-suspended")
	})
}

// A deletion does not wait for a query node, which must therefore read the catalog before it accepts a token again.
func TestMissedDeletionRevokesTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		notes := &accesstest.Store{}
		s, op := withTenant(t, notes)
		token := s.create(op, `{"name":"old","tenants":["a"],"rights":["read","delete"]}`).Text
		s.do(op, "POST", "/tenants", `{"name":"b"}`, 200, "")
		both := s.create(op, `{"name":"both","tenants":["a","b"],"rights":["admin"]}`).Text
		away, other := start(t, &Authenticator{Shared: true}, notes), start(t, &Authenticator{Shared: true}, notes)
		s.api.Settle = RevocationDelay
		s.do(op, "DELETE", "/tenants/a", "", 200, "receipt")
		s.do(op, "POST", "/tenants", `{"name":"a"}`, 200, "")
		if got := statusOf(away, Requirement{Right: Delete}, "Authorization", "Bearer "+token); got != 401 {
			t.Errorf("the previous owner's token gets %d", got)
		}
		if got := statusOf(other, Requirement{Right: Admin, OfAll: true}, "Authorization", "Bearer "+both, TenantHeader, "a"); got != 403 {
			t.Errorf("a token that has lost the tenant gets %d", got)
		}
	})
}

func TestDeletionOfATenantThatOnlyAnotherNodeHas(t *testing.T) {
	s, op := withTenant(t, &accesstest.Store{})
	flushed, absent := false, false
	s.api.FlushNeighbours = func(context.Context) (bool, error) { flushed = true; return absent, nil }
	s.api.HasData = func(_ context.Context, name series.Tenant) (bool, error) { return flushed && name == "unflushed", nil }
	s.do(op, "DELETE", "/tenants/unflushed", "", 200, "receipt")
	s.do(op, "DELETE", "/tenants/typo", "", 404, "does not exist")
	absent = true
	s.do(op, "DELETE", "/tenants/unknown", "", 404, "does not exist")
	if !slices.Equal(s.gone, []series.Tenant{"unflushed", "unknown"}) {
		t.Errorf("erased %v", s.gone)
	}
}
