package access

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"herringbone/adapter/oidc"
	"herringbone/adapter/oidc/oidctest"
	"herringbone/storage/series"
)

// entry lets the members of the group x read and write a tenant.
func entry(c oidc.Connection, tenant series.Tenant) Issuer {
	return Issuer{Connection: c, Audiences: []string{oidctest.Audience}, Rules: []ClaimRule{groupRule("x", tenant, "", Read, Write)}}
}

func (s *signOn) use(entries ...Issuer) {
	s.t.Helper()
	s.must(s.gate.Issuers.Configure(entries))
	s.must(s.gate.Read(s.t.Context()))
}

func TestWritersRetryTemporaryErrors(t *testing.T) {
	s := newSignOn(t, groupRule("x", "a", "", Read, Write))
	withdrawn, now := s.member("x"), time.Now().Unix()
	s.want(withdrawn, Write, "", "", "a []")
	s.provider.Rotate(false)
	s.want(s.provider.Token(map[string]any{"groups": "x", "nbf": now + 60}), Write, "", "", "a []") // Within the clock skew.
	s.want(s.provider.Token(map[string]any{"groups": "x", "nbf": now + 3000, "aud": "other"}), Write, "", "", "401")
	for reason, token := range map[string]string{
		"unknown_key":   withdrawn,
		"expired":       s.provider.Token(map[string]any{"groups": "x", "exp": now - 1}),
		"not_yet_valid": s.provider.Token(map[string]any{"groups": "x", "nbf": now + 3000}),
	} {
		s.want(token, Write, "", "", "503")
		s.want(token, Read, "", "", "401")
		if n := testutil.ToFloat64(s.gate.Issuers.retryableWrites.WithLabelValues(reason)); n != 1 {
			t.Errorf("%s: counted %v writes, want 1", reason, n)
		}
	}
}

func TestSeveralAudiences(t *testing.T) {
	s := newSignOn(t, groupRule("x", "a", "", Read))
	tokenFor := func(audience string) string { return s.provider.Token(map[string]any{"groups": "x", "aud": audience}) }
	e := entry(oidc.Connection{Issuer: s.provider.URL}, "a")
	e.Audiences = []string{"ui", "grafana"}
	s.use(e)
	s.want(tokenFor("wiki"), Read, "", "", "401")
	ofGrafana := tokenFor("grafana")
	removed, err := s.begin(ofGrafana, Read, "", "")
	s.must(err)
	kept, err := s.begin(tokenFor("ui"), Read, "", "")
	s.must(err)

	e.Audiences = []string{"ui"}
	s.use(e)
	s.must(kept.Err())
	if removed.Err() == nil {
		t.Error("a request has outlived its audience")
	}
	s.want(ofGrafana, Read, "", "", "401")
}

func TestClustersShareAnIssuer(t *testing.T) {
	const name = "kubernetes.default.svc"
	s := newSignOn(t, groupRule("x", "a", "", Read))
	eu, us, claims := s.provider, oidctest.New(t), map[string]any{"groups": "x", "iss": name}
	file := filepath.Join(t.TempDir(), "us.json")
	saveKeys := func(of ...*oidctest.Provider) {
		keys := []any{}
		for _, p := range of {
			keys = append(keys, new(p.Key()).Public())
		}
		text, err := json.Marshal(map[string]any{"keys": keys})
		s.must(err)
		s.must(os.WriteFile(file+".new", text, 0o600))
		s.must(os.Rename(file+".new", file))
	}
	saveKeys(us)
	byURL, byFile := entry(oidc.Connection{Issuer: name, JWKSURL: eu.URL + "/keys"}, "a"), entry(oidc.Connection{Issuer: name, JWKSFile: file}, "b")
	s.use(byURL, byFile)
	ofEU := eu.Token(claims)
	s.want(ofEU, Write, "", "", "a []")
	s.want(ofEU, Write, "b", "", "403")
	s.want(us.Token(claims), Write, "", "", "b []")
	posing := us.Key()
	posing.KeyID = eu.Key().KeyID
	s.want(us.Sign(posing, claims), Read, "a", "", "401")

	// One cluster is down while the other rotates its key.
	eu.Down.Store(true)
	s.want(eu.Sign(oidctest.NewKey(t), claims), Read, "", "", "503")
	us.Rotate(false)
	saveKeys(us)
	s.want(us.Token(claims), Write, "", "", "b []")
	for jwks, want := range map[string]float64{byURL.JWKSURL: 0, file: 1} {
		if got := testutil.ToFloat64(s.gate.Issuers.up.WithLabelValues(name, jwks)); got != want {
			t.Errorf("%s is up: %v, want %v", jwks, got, want)
		}
	}

	s.use(byFile, byURL)
	s.want(ofEU, Write, "", "", "a []")

	// By mistake, the file gets the keys of both.
	us.Rotate(false)
	saveKeys(us, eu)
	s.want(us.Token(claims), Write, "", "", "b []")
	s.want(ofEU, Write, "", "", "503 invalid token: several oidc entries of its issuer have the same key; an administrator") // It was cached.

	s.use(byFile)
	ofUS := us.Token(claims)
	s.want(ofUS, Read, "", "", "b []")
	saveKeys()
	s.want(us.Sign(oidctest.NewKey(t), claims), Read, "", "", "401") // The file is read again.
	s.want(ofUS, Read, "", "", "401")
}

func TestIDTokenHeader(t *testing.T) {
	s, other := newSignOn(t, groupRule("x", "a", "", Read)), oidctest.New(t)
	valid, ofOther := s.member("x"), other.Token(map[string]any{"groups": "x"})
	check := func(name, want, authorization string, idTokens ...string) {
		t.Helper()
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.Header[http.CanonicalHeaderKey(IDTokenHeader)] = idTokens
		if authorization != "" {
			r.Header.Set("Authorization", "Bearer "+authorization)
		}
		var got string
		if i, err := s.gate.identify(r, Requirement{Right: Read}); err != nil {
			got = describeError(err)
		} else {
			got = i.requested.String()
		}
		if !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
	accepting := entry(oidc.Connection{Issuer: s.provider.URL}, "a")
	accepting.AcceptIDTokenHeader = true
	s.use(accepting, entry(oidc.Connection{Issuer: other.URL}, "b"))
	check("an opaque access token", "a", "opaque", valid)
	check("no access token", "a", "", valid)
	check("a valid access token", "a", ofOther, valid)
	check("no ID token", "a", valid)
	check("our token", "default", s.operator, valid)
	check("our token, revoked", "401", tokenPrefix+"REVOKED", valid)
	check("our token as the ID token", "401", "", s.operator)
	check("two ID tokens", "400", valid, valid, valid)
	check("malformed", "401 X-ID-Token: invalid token", valid, "malformed")
	check("wrong audience", "401", valid, s.provider.Token(map[string]any{"groups": "x", "aud": "wiki"}))
	check("expired", "401", valid, s.provider.Token(map[string]any{"groups": "x", "exp": 1}))
	check("wrong key", "401", valid, s.provider.Sign(other.Key(), map[string]any{"groups": "x"}))
	check("no rule", "403", valid, s.member("y"))
	check("an issuer without the setting", "b", ofOther, other.Token(map[string]any{"aud": "grafana"}))
	check("an issuer without the setting, cached", "401", "opaque", ofOther)

	accepting.AcceptIDTokenHeader = false
	s.use(accepting)
	check("turned off", "401 invalid token: it is neither a Herringbone token nor a signed JSON Web Token; to use the request's X-ID-Token header instead, set accept_id_token_header", "opaque", valid)
	check("turned off, malformed", "a", valid, "malformed")
}

func TestDenialExplainsAnUnusableClaim(t *testing.T) {
	s := newSignOn(t, groupRule("x", "a", "", Read))
	for text, want := range map[string]string{
		`{}`:                     "no claim groups",
		`{"groups": []}`:         "groups []",
		`{"groups": {"x": 1}}`:   "an object as groups",
		`{"groups": [{"x": 1}]}`: "a list without strings",
		`{"hasgroups": true}`:    "group overage",
		`{"_claim_names": {"groups": "s"}, "_claim_sources": {"s": {}}}`: "group overage",
	} {
		var claims map[string]any
		s.must(json.Unmarshal([]byte(text), &claims))
		if _, err := s.begin(s.provider.Token(claims), Read, "", ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}
