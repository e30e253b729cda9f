package access

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/adapter/access/accesstest"
	"herringbone/storage/series"
)

// site is a node's API over notes that it may share with others.
type site struct {
	t    *testing.T
	gate *Authenticator
	mux  *http.ServeMux
	api  *API
	gone []series.Tenant
}

func newSite(t *testing.T, notes Store) *site {
	s := &site{t: t, gate: &Authenticator{Configured: ByToken}, mux: http.NewServeMux()}
	s.gate.Connect(notes)
	a := &API{
		Gate: s.gate, Stored: func() []series.Tenant { return []series.Tenant{"old"} },
		Check: func(text json.RawMessage) error {
			if strings.Contains(string(text), "wrong") {
				return fmt.Errorf("wrong: %w", series.ErrInvalid)
			}
			return nil
		},
		Delete: func(_ context.Context, t series.Tenant) (string, error) {
			s.gone = append(s.gone, t)
			return "receipt", nil
		},
	}
	s.api = a
	for pattern, h := range map[string]http.Handler{
		"GET /tenants": a.Tenants(), "POST /tenants": a.CreateTenant(), "GET /tenants/{name}": a.Tenant(), "PATCH /tenants/{name}": a.SetTenant(),
		"DELETE /tenants/{name}": a.DeleteTenant(), "GET /tokens": a.Tokens(), "POST /tokens": a.CreateToken(), "DELETE /tokens/{id}": a.RevokeToken(),
	} {
		s.mux.Handle(pattern, s.gate.Guard(Requirement{Right: Admin}, h))
	}
	return s
}

// do sends a request and wants a status and, in the answer, a text. It returns the answer's data.
func (s *site) do(token, method, path, body string, status int, want string) (data json.RawMessage) {
	s.t.Helper()
	r := httptest.NewRequest(method, path, strings.NewReader(body))
	r.Header.Set("Authorization", "Token "+token)
	w := httptest.NewRecorder()
	s.mux.ServeHTTP(w, r)
	if w.Code != status || !strings.Contains(w.Body.String(), want) {
		s.t.Errorf("%s %s %s: %d %s, want %d and %s", method, path, body, w.Code, w.Body, status, want)
	}
	var e struct{ Data json.RawMessage }
	_ = json.Unmarshal(w.Body.Bytes(), &e)
	return e.Data
}

func (s *site) create(token, body string) (v TokenView) {
	s.t.Helper()
	if err := json.Unmarshal(s.do(token, "POST", "/tokens", body, 200, tokenPrefix), &v); err != nil {
		s.t.Error(err)
	}
	return v
}

// TestLifeOfTenants: from the first token to the end of a tenant, on two nodes.
func TestLifeOfTenants(t *testing.T) {
	notes := &accesstest.Store{}
	a, b := newSite(t, notes), newSite(t, notes)
	first, err := IssueOperatorToken(t.Context(), notes, "first")
	if err != nil {
		t.Fatal(err)
	}
	op := first.Text
	a.do(op, "GET", "/tenants", "", 503, "catalog") // It was not read yet.
	for _, s := range []*site{a, b} {
		if err := s.gate.Read(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	a.do(op, "POST", "/tenants", `{"name":"team.a","settings":{"retention":"30d","limits":{"x":1,"y":2}}}`, 200, `"name":"team.a"`)
	a.do(op, "POST", "/tenants", `{"name":"../a"}`, 400, "tenant")
	a.do(op, "POST", "/tenants", `{"name":"b","settings":{"wrong":1}}`, 400, "wrong")
	a.do(op, "POST", "/tenants", `{"nome":"b"}`, 400, "nome")
	b.do(op, "PATCH", "/tenants/team.a", `{"settings":{"retention":null,"limits":{"x":3}}}`, 200, `"settings":{"limits":{"x":3,"y":2}}`)
	a.do(op, "PATCH", "/tenants/team.a", `{"settings":{"wrong":1}}`, 400, "wrong")
	a.do(op, "PATCH", "/tenants/nobody", `{"settings":{}}`, 404, "nobody")
	a.do(op, "PATCH", "/tenants/old", `{"settings":{"retention":"1d"}}`, 200, "1d")
	a.do(op, "GET", "/tenants", "", 200, `"name":"old"`)

	a.do(op, "POST", "/tokens", `{"name":"x","tenants":["team_a"],"rights":["read"]}`, 400, "create the tenant first")
	a.do(op, "POST", "/tokens", `{"name":"x","tenants":["team.a"],"rights":["root"]}`, 400, "root")
	a.do(op, "POST", "/tokens", `{"name":"x","rights":["read"]}`, 400, "operator")
	own := a.create(op, `{"name":"own","tenants":["team.a"],"rights":["admin"]}`)
	a.do(own.Text, "GET", "/tenants", "", 200, `"data":[{"name":"team.a"`)
	a.do(own.Text, "GET", "/tenants/old", "", 404, "old")
	a.do(own.Text, "POST", "/tokens", `{"name":"x","tenants":["old"],"rights":["read"]}`, 403, "own tenants")
	a.do(own.Text, "POST", "/tokens", `{"name":"x","operator":true,"rights":["read"]}`, 403, "own tenants")
	a.do(own.Text, "DELETE", "/tokens/"+first.ID, "", 404, "does not exist")
	reader := a.create(own.Text, `{"name":"reader","tenants":["team.a"],"rights":["read"],"expires_in":"1h"}`)
	if list := string(a.do(own.Text, "GET", "/tokens", "", 200, reader.ID)); strings.Contains(list, first.ID) || strings.Contains(list, "secret") || strings.Contains(list, reader.Text) {
		t.Errorf("tokens that the tenant sees: %s", list)
	}

	// The other node takes the token after it has read the catalog, and refuses it after it has again.
	if err := b.gate.Read(t.Context()); err != nil {
		t.Fatal(err)
	}
	b.do(own.Text, "GET", "/tenants", "", 200, "team.a")
	a.do(op, "DELETE", "/tokens/"+own.ID, "", 200, "own")
	a.do(own.Text, "GET", "/tenants", "", 401, "revoked")
	if err := b.gate.Read(t.Context()); err != nil {
		t.Fatal(err)
	}
	b.do(own.Text, "GET", "/tenants", "", 401, "revoked")

	both := a.create(op, `{"name":"both","tenants":["team.a","old"],"rights":["admin"]}`)
	a.do(op, "DELETE", "/tenants/team.a", "", 200, `"receipt":"receipt"`)
	if len(a.gone) != 1 || a.gone[0] != "team.a" {
		t.Errorf("samples deleted: %q", a.gone)
	}
	a.do(reader.Text, "GET", "/tenants", "", 401, "revoked")
	a.do(both.Text, "GET", "/tenants", "", 200, `"data":[{"name":"old"`)
	a.do(op, "GET", "/tenants/team.a", "", 404, "team.a")
}

// TestWithoutCatalog: tokens are good for an hour while the catalog does not answer, and an expired one is
// refused on time. A node that has never heard of the catalog asks senders to come back.
func TestWithoutCatalog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		notes := &accesstest.Store{}
		s := newSite(t, notes)
		first, err := IssueOperatorToken(t.Context(), notes, "first")
		if err == nil {
			err = s.gate.Read(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		short := s.create(first.Text, `{"name":"short","operator":true,"rights":["admin"],"expires_in":"10m"}`)
		notes.Away = errors.New("away")
		time.Sleep(9 * time.Minute)
		identify := func(text string) error {
			r := httptest.NewRequest("GET", "/", nil)
			r.SetBasicAuth("anybody", text)
			_, err := s.gate.identify(r, Requirement{})
			return err
		}
		if err := identify(short.Text); err != nil {
			t.Error(err)
		}
		time.Sleep(2 * time.Minute)
		if err := identify(short.Text); err == nil || !strings.Contains(err.Error(), "expired") {
			t.Errorf("after its end: %v", err)
		}
		if err := identify(first.Text); err != nil {
			t.Error(err)
		}
		time.Sleep(MaxStaleness)
		if err := identify(first.Text); !errors.Is(err, errCatalogUnavailable) {
			t.Errorf("after so long: %v", err)
		}
	})
}

// FuzzIdentify: whatever the headers say, only who has the token is let in, and only to its tenants.
func FuzzIdentify(f *testing.F) {
	notes := &accesstest.Store{}
	made, err := IssueToken(f.Context(), notes, &Token{Name: "x", Tenants: []series.Tenant{"a", "b"}, Permissions: []Permission{Read}})
	if err != nil {
		f.Fatal(err)
	}
	g := &Authenticator{Configured: ByToken}
	g.Connect(notes)
	if err := g.Read(f.Context()); err != nil {
		f.Fatal(err)
	}
	const here = "TOKEN" // Stands for the token, which is another one each time.
	for _, seed := range [][2]string{
		{"Bearer " + here, "a|b"}, {"token  " + here, "c"}, {"Bearer", ""}, {"Basic " + base64.StdEncoding.EncodeToString([]byte("u:"+here)), "a"},
		{"Basic %%%", ".."}, {here, ""}, {"Bearer herringbone_", "a|a"}, {"Bearer herringbone__", "|"}, {"Digest x", "a/b"}, {"Bearer " + here + " ", "a|b|c"},
	} {
		f.Add(seed[0], seed[1])
	}
	f.Fuzz(func(t *testing.T, authorization, tenant string) {
		authorization = strings.ReplaceAll(authorization, here, made.Text)
		r := &http.Request{URL: &url.URL{}, Header: http.Header{"Authorization": {authorization}, http.CanonicalHeaderKey(TenantHeader): {tenant}}}
		i, err := g.identify(r, Requirement{})
		if err != nil {
			if own, ok := errors.AsType[*httpError](err); !ok || own.status < 400 || own.status > 403 {
				t.Fatalf("%q for %q: %v", authorization, tenant, err)
			}
			return
		}
		_, encoded, _ := strings.Cut(authorization, " ")
		basic, _ := base64.StdEncoding.DecodeString(strings.TrimSpace(encoded))
		if !strings.Contains(authorization, made.Text) && !strings.Contains(string(basic), made.Text) {
			t.Fatalf("%q is let in", authorization)
		}
		for _, one := range i.requested {
			if one != "a" && one != "b" {
				t.Fatalf("%q may ask for %q", tenant, one)
			}
		}
	})
}

// TestTokenInURL: clients of InfluxDB 1 send it as the parameter p. Other paths do not take it from there.
func TestTokenInURL(t *testing.T) {
	notes := &accesstest.Store{}
	s := newSite(t, notes)
	first, err := IssueOperatorToken(t.Context(), notes, "first")
	if err == nil {
		err = s.gate.Read(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	done := s.gate.Guard(Requirement{Right: Write}, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) }))
	for target, want := range map[string]int{"/write?u=a&p=" + first.Text: 204, "/write?u=a&p=other": 401, "/api/v1/write?p=" + first.Text: 401} {
		w := httptest.NewRecorder()
		done.ServeHTTP(w, httptest.NewRequest(http.MethodPost, target, nil))
		if w.Code != want {
			t.Errorf("%s: status %d, want %d", target, w.Code, want)
		}
	}
}

func TestRemovedSettingLeavesNoEmptyBlock(t *testing.T) {
	old := &Tenant{Settings: json.RawMessage(`{"limits":{"active_series":5,"active_series_per_team":{"overrides":{"a":1}}}}`)}
	var patch map[string]any
	if err := json.Unmarshal([]byte(`{"limits":{"active_series_per_team":{"overrides":{"a":null}}}}`), &patch); err != nil {
		t.Fatal(err)
	}
	if got, err := patched(old, patch); err != nil || string(got.Settings) != `{"limits":{"active_series":5}}` {
		t.Errorf("got %s, %v", got.Settings, err)
	}
}
