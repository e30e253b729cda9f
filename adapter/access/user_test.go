package access

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"herringbone/adapter/access/accesstest"
	"herringbone/adapter/oidc"
	"herringbone/adapter/oidc/oidctest"
	"herringbone/storage/queries"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// signOn is a site with an issuer, and the tenants a and b.
type signOn struct {
	*site
	provider *oidctest.Provider
	operator string
	log      lockedBuffer
}

type lockedBuffer struct {
	sync.Mutex
	bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.Lock()
	defer b.Unlock()
	return b.Buffer.Write(p)
}

func newSignOn(t *testing.T, rules ...ClaimRule) *signOn {
	store := &accesstest.Store{}
	s := &signOn{site: newSite(t, store), provider: oidctest.New(t)}
	s.gate.Log = slog.New(slog.NewTextHandler(&s.log, nil))
	s.gate.Issuers = NewIssuers(prometheus.NewRegistry(), s.gate.Log)
	s.gate.Issuers.MinFetchInterval = time.Millisecond
	t.Cleanup(s.gate.Issuers.Close)
	operator, err := IssueOperatorToken(t.Context(), store, "operator")
	s.must(errors.Join(err, PatchTenant(t.Context(), store, "a", nil), PatchTenant(t.Context(), store, "b", nil)))
	s.operator = operator.Text
	s.configure(rules...)
	return s
}

func (s *signOn) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *signOn) configure(rules ...ClaimRule) {
	s.must(s.gate.Issuers.Configure([]Issuer{{Connection: oidc.Connection{Issuer: s.provider.URL}, Audiences: []string{oidctest.Audience}, Rules: rules}}))
	s.must(s.gate.Read(s.t.Context()))
}

func (s *signOn) member(groups ...string) string {
	return s.provider.Token(map[string]any{"groups": groups})
}

// groupRule gives permissions to the members of a group. The tenant "" stands for an operator.
func groupRule(group string, tenant series.Tenant, selector string, permissions ...Permission) ClaimRule {
	r := ClaimRule{Claims: map[string]string{"groups": group}, Grant: Grant{Tenant: tenant, Operator: tenant == "", Permissions: permissions}}
	if selector != "" {
		r.Selectors = []string{selector}
	}
	return r
}

// begin admits a request, which runs until it is cancelled or the test ends.
func (s *signOn) begin(token string, p Permission, tenant, query string) (context.Context, error) {
	r := httptest.NewRequest(http.MethodGet, "/?"+query, nil)
	r.Header.Set("Authorization", "Bearer "+token)
	if tenant != "" {
		r.Header.Set(TenantHeader, tenant)
	}
	r, end, err := s.gate.admit(r, Requirement{Right: p, Filters: true})
	if err != nil {
		return nil, err
	}
	end = sync.OnceFunc(end)
	s.t.Cleanup(end)
	context.AfterFunc(r.Context(), end)
	return r.Context(), nil
}

func describeError(err error) string {
	code, _ := status.Of(err)
	return fmt.Sprint(code, " ", err)
}

// want checks the start of a request's error, or its tenants, selectors and permissions.
func (s *signOn) want(token string, p Permission, tenant, query, want string) {
	s.t.Helper()
	ctx, err := s.begin(token, p, tenant, query)
	var got string
	if err != nil {
		got = describeError(err)
	} else {
		c, err := CallerOf(ctx)
		s.must(err)
		got = fmt.Sprint(c.Tenant, " ", c.Selectors, c.Permissions)
	}
	if !strings.HasPrefix(got, want) {
		s.t.Errorf("%s in tenant %q with %q:\n got %s\nwant %s", p, tenant, query, got, want)
	}
}

func TestRulesAddUpWithoutMixing(t *testing.T) {
	s := newSignOn(t,
		groupRule("team-(.+)", "a", `{n="$1"}`, Read), groupRule("owner-(.+)", "a", `{n="$1"}`, Write, Delete), groupRule("viewer", "a", "", Read),
		groupRule("b", "b", "", Read), groupRule("sre", "", "", Read), groupRule("future", "c", "", Write))
	owner := s.member("team-x", "team-y", "owner-y")
	s.want(owner, Read, "", "", `a [{n="x"} {n="y"}] [read]`)
	s.want(owner, Read, "", "extra_label=n=y", `a [{n="y",n=~"x|y"}] [write read delete]`)
	s.want(owner, Delete, "", "", `a [{n="y"}] [write read delete]`)
	s.want(owner, Admin, "", "", `403 user "alice" does not have the admin permission`)
	s.want(owner, Read, "b", "", `403 user "alice" does not have access to tenant b`)

	viewer := s.member("viewer", "owner-y")
	s.want(viewer, Read, "", "", `a [] [read]`)
	s.want(viewer, Write, "", "", `a [{n="y"}] [write read delete]`)
	ctx, err := s.begin(viewer, Read, "", "")
	s.must(err)
	if err := CheckPermission(ctx, Delete); err == nil {
		t.Error("a request that can read all series may delete them")
	}

	both := s.member("team-x", "b")
	s.want(both, Read, "", "", `400 user "alice" has different selectors for the tenants a|b`)
	s.want(both, Read, "b|a", "", `400`)
	s.want(both, Read, "b", "", `b [] [read]`)
	s.want(s.member("viewer", "b"), Read, "", "", `a|b [] [read]`)

	sre := s.member("sre", "owner-y")
	s.want(sre, Read, "b", "", `b [] [read]`)
	s.want(sre, Read, "", "", `default [] [read]`)
	s.want(s.member("sre", "b"), Read, "", "", `b|default [] [read]`)
	s.want(sre, Write, "", "", `a [{n="y"}]`)
	s.want(sre, Write, "b", "", `403`)

	s.want(s.member("future"), Write, "", "", `403 user "alice" has the write permission only for tenants that have not been created`)
	s.must(PatchTenant(t.Context(), *s.gate.store.Load(), "c", nil)) // As on another node.
	s.want(s.member("future"), Write, "", "", `c []`)

	s.want(s.member("sales"), Read, "", "", `403 user "alice" matches no rule. Check the rules for the issuer `+s.provider.URL+
		` in the oidc block of the configuration. The token has groups ["sales"]`)
}

func TestUserCannotCreateABroaderToken(t *testing.T) {
	s := newSignOn(t, groupRule("x", "a", `{n="x"}`, Admin, Read), groupRule("x", "a", `{n="y"}`, Write), groupRule("x", "b", "", Admin))
	s.mux.Handle("POST /scoped", s.gate.Guard(Requirement{Right: Admin, OfAll: true, Filters: true}, s.api.CreateToken()))
	for _, c := range []struct {
		header, body string
		status       int
	}{
		{"a", `"tenants":["a"],"rights":["read"]`, 200},
		{"b", `"tenants":["b"],"rights":["read"]`, 200},
		{"a", `"tenants":["a"],"rights":["write"]`, 403},
		{"a", `"tenants":["a"],"rights":["write"],"selectors":["{n='y'}"]`, 403},
		{"b", `"tenants":["a"],"rights":["read"]`, 403},
		{"b", `"operator":true,"rights":["read"]`, 403},
		{"a|b", `"tenants":["a"],"rights":["read"]`, 400},
	} {
		r, w := httptest.NewRequest(http.MethodPost, "/scoped", strings.NewReader(`{"name":"n",`+c.body+`}`)), httptest.NewRecorder()
		r.Header = http.Header{"Authorization": {"Bearer " + s.member("x")}, http.CanonicalHeaderKey(TenantHeader): {c.header}}
		s.mux.ServeHTTP(w, r)
		if w.Code != c.status || w.Code == 200 && !strings.Contains(w.Body.String(), `"created_by":"alice"`) {
			t.Errorf("%s in %s: %d %s, want %d", c.body, c.header, w.Code, w.Body, c.status)
		}
	}
}

func TestProviderOutage(t *testing.T) {
	s := newSignOn(t, groupRule("x", "a", "", Read, Write))
	expired := s.provider.Token(map[string]any{"groups": "x", "exp": time.Now().Unix() - 1})
	s.want(expired, Read, "", "", `401 the token of user "alice" has expired`)
	s.mux.Handle("POST /write", s.gate.Guard(Requirement{Right: Write}, http.NotFoundHandler()))
	s.do(expired, "POST", "/write", "", 503, "has expired") // Only the service that renews the token may be down.
	s.do(s.member("y"), "POST", "/write", "", 403, "")
	if n := testutil.ToFloat64(s.gate.Issuers.expiredWrites); n != 1 {
		t.Errorf("counted %v expired writes, want 1", n)
	}
	s.log.Lock()
	if log := s.log.String(); !strings.Contains(log, `user \"alice\" has expired`) || !strings.Contains(log, "matches no rule") {
		t.Errorf("the log does not have both writes:\n%s", log)
	}
	s.log.Unlock()
	wrongKey := oidctest.NewKey(t)
	wrongKey.KeyID = s.provider.Key().KeyID
	forged := s.provider.Sign(wrongKey, map[string]any{"groups": "x", "exp": time.Now().Unix() - 1})
	s.want(forged, Read, "", "", "401 invalid token")
	s.want(forged, Write, "", "", "503 invalid token") // The key may have been replaced under the same ID.
	s.want(s.provider.Token(map[string]any{"groups": "x", "aud": "other", "exp": time.Now().Unix() - 1}), Write, "", "", "401 invalid token")
	s.want(s.provider.Token(map[string]any{"groups": "x", "iss": "https://other.example.org"}), Write, "", "", "401 invalid token: its issuer")
	known := s.member("x")
	s.provider.Down.Store(true)
	s.provider.Rotate(true)
	s.want(s.member("x"), Write, "", "", "503")
	s.want(expired, Write, "", "", "503")
	s.want(expired, Read, "", "", "401")
	s.want(known, Write, "", "", "a []")
	s.want(s.operator, Write, "", "", "default []")
}

func TestRequestsOfAUserEnd(t *testing.T) {
	x, y := groupRule("x", "a", `{n="x"}`, Read, Write, Delete), groupRule("y", "b", "", Read)
	s := newSignOn(t, x, y)
	begin := func(token string, p Permission) context.Context {
		ctx, err := s.begin(token, p, "", "")
		s.must(err)
		return ctx
	}
	ended := func(what string, ctx context.Context, want string) {
		t.Helper()
		if ctx.Err() == nil || !strings.HasPrefix(describeError(context.Cause(ctx)), want) {
			t.Errorf("%s: got %v, want %s", what, context.Cause(ctx), want)
		}
	}
	ofX, ofY := s.member("x"), s.member("y")
	changed, unchanged := begin(ofX, Read), begin(ofY, Read)
	delegation, err := s.gate.Delegate(unchanged)
	s.must(errors.Join(err, s.gate.CheckDelegation(delegation, "b")))
	x.Selectors = []string{`{n="z"}`}
	s.configure(x, y)
	ended("changed rule", changed, "503")
	s.must(unchanged.Err())
	s.want(ofX, Read, "", "", `a [{n="z"}]`)
	if s.gate.CheckDelegation(delegation, "b") == nil {
		t.Error("a delegation has outlived its rules")
	}
	delegation, err = s.gate.Delegate(begin(ofY, Read))
	s.must(errors.Join(err, s.gate.CheckDelegation(delegation, "b")))

	s.provider.Rotate(false)
	s.want(s.member("y"), Read, "", "", "b []")
	s.must(s.gate.Read(t.Context()))
	ended("withdrawn key", unchanged, "503")
	s.want(ofY, Read, "", "", "401")

	for lifetime := int64(1); ; lifetime *= 2 { // The token can expire too early on a busy machine.
		short := s.provider.Token(map[string]any{"groups": "x", "exp": time.Now().Unix() + lifetime})
		read, readErr := s.begin(short, Read, "", "")
		write, writeErr := s.begin(short, Write, "", "")
		connection, _, end, connectionErr := s.gate.AdmitReader(t.Context(), "", short)
		if connectionErr == nil {
			t.Cleanup(end)
		} else if lifetime < 64 {
			continue
		}
		s.must(errors.Join(readErr, writeErr, connectionErr))
		caller, err := CallerOf(read)
		s.must(err)
		<-time.After(time.Until(time.Unix(caller.Expires, 0)))
		store := (*s.gate.store.Load()).(*accesstest.Store)
		store.Away = errors.New("the catalog is down")
		if s.gate.Read(t.Context()) == nil {
			t.Fatal("the catalog is available")
		}
		store.Away = nil
		s.must(read.Err()) // A query over HTTP may finish, but not become a delete.
		if err := CheckPermission(read, Delete); err == nil || !strings.Contains(err.Error(), "has expired") {
			t.Errorf("delete after the token has expired: %v", err)
		}
		ended("expired connection", connection, `401 the token of user "alice" has expired`)
		if got := describeError(accessLost(write)); !strings.HasPrefix(got, `503 the token of user "alice" has expired`) {
			t.Errorf("expired writer: %s", got)
		}
		s.want(short, Read, "", "", "401")
		break
	}

	s.do(s.operator, "DELETE", "/tenants/b", "", 200, "")
	s.want(s.member("y"), Read, "", "", "403")
}

func TestChangedSelectorsEndRequests(t *testing.T) {
	s := newSignOn(t, groupRule("x", "a", "", Read))
	s.mux.Handle("PATCH /tokens/{id}", s.gate.Guard(Requirement{Right: Admin}, s.api.SetTokenSelectors()))
	token := s.create(s.operator, `{"name":"n","tenants":["a"],"rights":["read"]}`)
	ctx, err := s.begin(token.Text, Read, "", "")
	s.must(err)
	delegation, err := s.gate.Delegate(ctx)
	s.must(errors.Join(err, s.gate.CheckDelegation(delegation, "a")))
	if shown := s.do(s.operator, "PATCH", "/tokens/"+token.ID, `{"selectors":["m"]}`, 200, token.ID); strings.Contains(string(shown), "secret") {
		t.Errorf("the response has the hash: %s", shown)
	}
	if !errors.Is(context.Cause(ctx), errAccessChanged) || s.gate.CheckDelegation(delegation, "a") == nil {
		t.Errorf("access to all series has outlived the change: %v", context.Cause(ctx))
	}
	s.want(token.Text, Read, "", "", `a [{__name__="m"}]`)
}

func TestUserIsNamedWithoutTheToken(t *testing.T) {
	s := newSignOn(t, groupRule("sre", "", "", Read, Admin))
	token := s.provider.Token(map[string]any{"groups": "sre", "email": "alice@example.org"})
	ctx, err := s.begin(token, Read, "", "")
	s.must(err)
	_, query := queries.NewTracker().Begin(ctx, queries.Query{})
	query.End(nil)
	if query.User != "alice@example.org" {
		t.Errorf("the query's user is %q", query.User)
	}
	s.do(token, "POST", "/tenants", `{"name":"c"}`, 200, "")
	s.mux.Handle("POST /write", s.gate.Guard(Requirement{Right: Write}, http.NotFoundHandler()))
	s.do(token, "POST", "/write", "", 403, "")

	s.log.Lock()
	defer s.log.Unlock()
	log := s.log.String()
	for _, want := range []string{`user=alice@example.org issuer=` + s.provider.URL + ` request="POST /tenants"`, `user \"alice@example.org\" does not have the write`} {
		if !strings.Contains(log, want) {
			t.Errorf("the log lacks %s:\n%s", want, log)
		}
	}
	for part := range strings.SplitSeq(token, ".") {
		if strings.Contains(log, part) {
			t.Errorf("the log has a part of the token:\n%s", log)
		}
	}
}
