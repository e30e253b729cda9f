package access

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/adapter/access/accesstest"
	"herringbone/storage/catalog"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// start connects a gate as a starting node does.
func start(t *testing.T, g *Authenticator, notes Store) *Authenticator {
	t.Helper()
	g.Suspend()
	g.Connect(notes)
	must(t, g.Read(t.Context()))
	return g
}

// statusOf returns the status of a request with the given header names and values.
func statusOf(g *Authenticator, need Requirement, header ...string) int {
	r, w := httptest.NewRequest(http.MethodPost, "/write?p=secret", nil), httptest.NewRecorder()
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	g.Guard(need, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).ServeHTTP(w, r)
	return w.Code
}

var writing, operating = Requirement{Right: Write}, Requirement{Right: Admin, Operator: true}

func TestModeIsAPropertyOfTheStore(t *testing.T) {
	notes := &accesstest.Store{}
	plain := &Authenticator{}
	plain.Suspend()
	if got := statusOf(plain, writing); got != 503 {
		t.Errorf("before the catalog was read: %d", got)
	}
	start(t, plain, notes)
	if got := statusOf(plain, writing); got != 200 || plain.Version() != 0 {
		t.Errorf("without a mode: status %d, catalog version %d", got, plain.Version())
	}
	configured := start(t, &Authenticator{Configured: ByToken}, notes)
	must(t, configured.CheckMode())
	must(t, plain.Read(t.Context()))
	for name, g := range map[string]*Authenticator{"running": plain, "new": start(t, &Authenticator{}, notes)} {
		if got := statusOf(g, writing); got != 401 || g.CheckMode() != nil {
			t.Errorf("%s node without the setting: status %d, error %v", name, got, g.CheckMode())
		}
	}
	if err := start(t, &Authenticator{Configured: ByHeader}, notes).CheckMode(); err == nil || !strings.Contains(err.Error(), "store is token") {
		t.Errorf("conflicting node: %v", err)
	}

	must(t, notes.UpdateAccess(t.Context(), modeKey, func(string) (string, error) { return "", nil }))
	must(t, plain.Read(t.Context()))
	if plain.Mode() != ByToken {
		t.Error("losing the catalog entry turned tenants off")
	}

	must(t, SetMode(t.Context(), notes, Off))
	must(t, configured.Read(t.Context()))
	if got := statusOf(configured, writing); got != 200 {
		t.Errorf("after turning tenants off: %d", got)
	}
	if start(t, &Authenticator{Configured: ByToken}, notes).CheckMode() == nil {
		t.Error("an outdated setting turned tenants on again")
	}
}

func TestUnsafeModeRejectsRequests(t *testing.T) {
	notes, protected := &accesstest.Store{}, false
	g := start(t, &Authenticator{Configured: ByToken, Allow: func(m Mode) error {
		if m != ByToken && !protected {
			return errors.New("no authentication")
		}
		return nil
	}}, notes)
	must(t, SetMode(t.Context(), notes, Off))
	must(t, g.Read(t.Context()))
	if got := statusOf(g, writing); got != 503 || g.Ready() == nil {
		t.Errorf("unprotected: status %d, readiness %v", got, g.Ready())
	}
	protected = true
	must(t, g.Read(t.Context()))
	if got := statusOf(g, writing); got != 200 || g.Ready() != nil {
		t.Errorf("protected: status %d, readiness %v", got, g.Ready())
	}
}

func TestEmptyAndMissingHeader(t *testing.T) {
	notes := &accesstest.Store{}
	operator, err := IssueOperatorToken(t.Context(), notes, "first")
	must(t, err)
	tenant, err := IssueToken(t.Context(), notes, &Token{Name: "x", Permissions: AllPermissions})
	must(t, err)
	lax, strict := start(t, &Authenticator{Configured: ByHeader}, notes), start(t, &Authenticator{RequireHeader: true}, notes)
	for name, c := range map[string][2]int{
		"empty":                     {statusOf(lax, operating, TenantHeader, ""), 401},
		"missing":                   {statusOf(lax, operating), 200},
		"required, missing":         {statusOf(strict, operating), 401},
		"required, present":         {statusOf(strict, writing, TenantHeader, "a"), 200},
		"required, operator token":  {statusOf(strict, operating, "Authorization", "Bearer "+operator.Text), 200},
		"required, any other token": {statusOf(strict, operating, "Authorization", "Bearer "+tenant.Text), 401},
	} {
		if c[0] != c[1] {
			t.Errorf("%s: status %d, want %d", name, c[0], c[1])
		}
	}
}

// hookedStore counts reads, and calls beforeWrite before each write.
type hookedStore struct {
	accesstest.Store
	reads       atomic.Int64
	beforeWrite func(name string)
}

func (n *hookedStore) Access(ctx context.Context, known int64) (catalog.Access, error) {
	n.reads.Add(1)
	return n.Store.Access(ctx, known)
}

func (n *hookedStore) UpdateAccess(ctx context.Context, name string, change func(string) (string, error)) error {
	if n.beforeWrite != nil {
		n.beforeWrite(name)
	}
	return n.Store.UpdateAccess(ctx, name, change)
}

func TestNewTokenWorksImmediately(t *testing.T) {
	notes := &hookedStore{}
	g := start(t, &Authenticator{Configured: ByToken}, notes)
	made, err := IssueOperatorToken(t.Context(), notes, "first")
	must(t, err)
	if got := statusOf(g, writing, "Authorization", "Bearer "+made.Text); got != 200 {
		t.Errorf("new token: %d", got)
	}

	notes.reads.Store(0)
	began := time.Now()
	var wg sync.WaitGroup
	for range 200 {
		wg.Go(func() {
			if got := statusOf(g, writing, "Authorization", "Bearer "+tokenPrefix+"UNKNOWN_X"); got != 401 {
				t.Errorf("unknown token: %d", got)
			}
		})
	}
	wg.Wait()
	if reads, most := notes.reads.Load(), int64(time.Since(began)/minRefreshInterval)+1; reads > most {
		t.Errorf("unknown tokens caused %d catalog reads, want at most %d", reads, most)
	}

	notes.Away = errors.New("unavailable")
	if got := statusOf(g, writing, "Authorization", "Bearer "+tokenPrefix+"UNKNOWN_X"); got != 503 {
		t.Errorf("unknown token without the catalog: %d", got)
	}
}

func TestRejectedWritersAreLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		g := start(t, &Authenticator{Configured: ByToken, Log: slog.New(slog.NewTextHandler(&log, nil))}, &accesstest.Store{})
		for range 2 {
			statusOf(g, Requirement{Right: Read})
			for range 5 {
				statusOf(g, writing)
			}
			time.Sleep(rejectionLogInterval)
		}
		if text := log.String(); strings.Count(text, "\n") != 2 || !strings.Contains(text, "requests=5") || strings.Contains(text, "secret") {
			t.Errorf("log:\n%s", text)
		}
	})
}

// withTenant returns a node with the tenant a, and an operator token.
func withTenant(t *testing.T, notes Store) (*site, string) {
	t.Helper()
	s := newSite(t, notes)
	first, err := IssueOperatorToken(t.Context(), notes, "first")
	must(t, err)
	must(t, s.gate.Read(t.Context()))
	s.do(first.Text, "POST", "/tenants", `{"name":"a","settings":null}`, 200, `"settings":{}`)
	return s, first.Text
}

func TestSettingsSurviveMistakes(t *testing.T) {
	notes := &accesstest.Store{}
	s, op := withTenant(t, notes)
	s.do(op, "PATCH", "/tenants/a", `{"settings":{"retention":"10y"}}`, 200, "10y")
	s.do(op, "POST", "/tenants", `{"name":"a"}`, 409, "already exists")
	s.do(op, "GET", "/tenants/a", "", 200, "10y")
	must(t, notes.UpdateAccess(t.Context(), tenantKeyPrefix+"b", func(string) (string, error) { return `{"created":1,"settings":null}`, nil }))
	s.do(op, "PATCH", "/tenants/b", `{"settings":{"retention":"1y"}}`, 200, "1y")
}

func TestTokenDoesNotOutliveItsCreator(t *testing.T) {
	s, op := withTenant(t, &accesstest.Store{})
	admin := s.create(op, `{"name":"admin","tenants":["a"],"rights":["admin"],"expires_in":"1d"}`)
	for lifetime, capped := range map[string]bool{"": true, "1y": true, "1h": false} {
		made := s.create(admin.Text, `{"name":"x","tenants":["a"],"rights":["read"],"expires_in":"`+lifetime+`"}`)
		if made.Expires == 0 || made.Expires > admin.Expires || (made.Expires == admin.Expires) != capped {
			t.Errorf("lifetime %q: expires at %d, its creator at %d", lifetime, made.Expires, admin.Expires)
		}
	}
}

// Another node deletes and re-creates the tenant between CreateToken's checks and its write.
func TestTokenDoesNotOutliveItsTenant(t *testing.T) {
	for _, byOperator := range []bool{false, true} {
		notes := &hookedStore{}
		s, op := withTenant(t, notes)
		other := newSite(t, notes)
		must(t, other.gate.Read(t.Context()))
		creator, status := op, 409
		if !byOperator {
			creator, status = s.create(op, `{"name":"admin","tenants":["a"],"rights":["admin"]}`).Text, 401
		}
		notes.beforeWrite = func(string) {
			notes.beforeWrite = nil
			other.do(op, "DELETE", "/tenants/a", "", 200, "receipt")
			other.do(op, "POST", "/tenants", `{"name":"a"}`, 200, "")
		}
		s.do(creator, "POST", "/tokens", `{"name":"late","tenants":["a"],"rights":["read"]}`, status, "error")
		s.do(op, "GET", "/tenants/a", "", 200, `"tokens":0`)
	}
}

func TestRequestDoesNotOutliveItsAccess(t *testing.T) {
	for _, action := range []string{"delete tenant", "revoke token"} {
		synctest.Test(t, func(t *testing.T) {
			s, op := withTenant(t, &accesstest.Store{})
			token := s.create(op, `{"name":"w","tenants":["a"],"rights":["write"]}`)
			text, path := token.Text, "/tokens/"+token.ID
			if action == "delete tenant" {
				text, path = op, "/tenants/a" // The operator's token stays valid.
			}
			body, client := io.Pipe()
			r := httptest.NewRequest(http.MethodPost, "/api/v1/import", body)
			r.Header.Set("Authorization", "Bearer "+text)
			r.Header.Set(TenantHeader, "a")
			var wg sync.WaitGroup
			wg.Go(func() {
				s.gate.Guard(writing, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
					if got, err := io.ReadAll(r.Body); string(got) != "before" || err == nil || r.Context().Err() == nil {
						t.Errorf("%s: read %q, error %v, context %v", action, got, err, r.Context().Err())
					}
				})).ServeHTTP(httptest.NewRecorder(), r)
			})
			_, err := io.WriteString(client, "before")
			must(t, err)
			synctest.Wait()
			s.do(op, "DELETE", path, "", 200, "")
			_, err = io.WriteString(client, "after")
			must(t, errors.Join(err, client.Close()))
			wg.Wait()
		})
	}
}

func TestTokenModeEndsRequestsWithoutAToken(t *testing.T) {
	for _, from := range []Mode{Off, ByHeader} {
		notes := &accesstest.Store{}
		g := start(t, &Authenticator{Configured: from}, notes)
		r := httptest.NewRequest(http.MethodPost, "/write", strings.NewReader("m value=1"))
		r.Header.Set(TenantHeader, "default")
		r, end, err := g.admit(r, writing)
		must(t, err)
		must(t, SetMode(t.Context(), notes, ByToken))
		must(t, g.Read(t.Context()))
		if body, err := io.ReadAll(r.Body); len(body) > 0 || !errors.Is(err, errTokenRequired) {
			t.Errorf("from mode %v: read %q, error %v", from, body, err)
		}
		end()
	}
}

func TestExplicitOffAcceptsWritesDuringAnOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		store := &accesstest.Store{}
		g := &Authenticator{Shared: true, ExplicitOff: true}
		check := func(when string, need Requirement, wantToken, wantHeader int) {
			token, header := statusOf(g, need, "Authorization", "Bearer "+tokenPrefix+"X"), statusOf(g, need, TenantHeader, "a")
			if token != wantToken || header != wantHeader {
				t.Errorf("%s: status %d with a token and %d with the header", when, token, header)
			}
		}
		g.Assume(Off)
		check("started during an outage", writing, 200, 200)
		must(t, start(t, g, store).CheckMode())
		time.Sleep(modeValidity + time.Second)
		check("cut off", writing, 200, 200)
		check("reading while cut off", Requirement{Right: Read}, 503, 503)

		must(t, SetMode(t.Context(), store, ByHeader))
		must(t, g.Read(t.Context()))
		time.Sleep(modeValidity + time.Second)
		check("cut off in header mode", writing, 503, 200)
		must(t, SetMode(t.Context(), store, ByToken))
		must(t, g.Read(t.Context()))
		check("token mode", writing, 401, 401)
		if start(t, &Authenticator{ExplicitOff: true}, store).CheckMode() == nil {
			t.Error("a node with the setting starts in token mode")
		}
	})
}
