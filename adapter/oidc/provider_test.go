package oidc

import (
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"

	"herringbone/adapter/oidc/oidctest"
	"herringbone/internal/packagetest"
)

func TestMain(m *testing.M) { packagetest.Main(m) }

func start(t *testing.T, issuer string, interval time.Duration) *Provider {
	p := Start(Options{Connection: Connection{Issuer: issuer}, Log: slog.New(slog.DiscardHandler), MinFetchInterval: interval})
	t.Cleanup(p.Close)
	return p
}

func verify(t *testing.T, p *Provider, text string) (*Token, error) {
	u, err := Parse(text)
	if err != nil {
		return nil, err
	}
	if _, err := FindSigner(t.Context(), u, []*Provider{p}); err != nil {
		return nil, err
	}
	return p.Verify(t.Context(), u, []string{oidctest.Audience})
}

func TestInvalidTokens(t *testing.T) {
	issuer := oidctest.New(t)
	p := start(t, issuer.URL, time.Millisecond)
	valid := issuer.Token(map[string]any{"id": int64(1<<53 + 1), "aud": []string{"other", oidctest.Audience}})
	if token, err := verify(t, p, valid); err != nil || fmt.Sprint(token.Claims["id"]) != "9007199254740993" {
		t.Fatalf("valid token: %+v, %v", token, err)
	}
	forged := oidctest.NewKey(t)
	forged.KeyID = issuer.Key().KeyID
	public, err := new(issuer.Key()).Public().MarshalJSON()
	if err != nil {
		t.Fatal(err)
	}
	parts, other := strings.Split(valid, "."), strings.Split(issuer.Token(map[string]any{"sub": "root"}), ".")
	for name, c := range map[string]struct{ token, want string }{
		"other issuer":          {issuer.Token(map[string]any{"iss": issuer.URL + "/"}), "different provider"},
		"other audience":        {issuer.Token(map[string]any{"aud": "grafana"}), "expected audience"},
		"no audience":           {issuer.Token(map[string]any{"aud": nil}), "expected audience"},
		"expired":               {issuer.Token(map[string]any{"exp": time.Now().Unix() - 1}), "has expired"},
		"no expiry":             {issuer.Token(map[string]any{"exp": nil}), "no exp claim"},
		"not yet valid":         {issuer.Token(map[string]any{"nbf": time.Now().Unix() + 600}), "not before"},
		"unknown key":           {issuer.Sign(oidctest.NewKey(t), nil), "no key"},
		"known key ID":          {issuer.Sign(forged, nil), "no key"},
		"changed claims":        {parts[0] + "." + other[1] + "." + parts[2], "no key"},
		"HMAC with public key":  {issuer.Sign(jose.JSONWebKey{Key: public, KeyID: forged.KeyID, Algorithm: "HS256"}, nil), `algorithm "HS256"`},
		"no signature":          {base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + parts[1] + ".", `algorithm "none"`},
		"not a JSON Web Token ": {"opaque-access-token", "neither"},
	} {
		if _, err := verify(t, p, c.token); err == nil || !strings.Contains(err.Error(), c.want) || errors.Is(err, ErrUnavailable) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

func TestRotationAndOutage(t *testing.T) {
	issuer := oidctest.New(t)
	issuer.Down.Store(true)
	p, first := start(t, issuer.URL, time.Millisecond), issuer.Token(nil)
	want := func(what, token string, wanted error) *Token {
		t.Helper()
		verified, err := verify(t, p, token)
		if !errors.Is(err, wanted) {
			t.Fatalf("%s: got %v, want %v", what, err, wanted)
		}
		return verified
	}
	recovers := func() {
		issuer.Down.Store(false)
		for s := p.state.Load(); s.err != nil; s = p.state.Load() {
			<-s.replaced
		}
	}
	want("down since the start", first, ErrUnavailable)
	recovers()
	verified := want("after the outage", first, nil)

	issuer.Rotate(true)
	second := issuer.Token(nil)
	want("first use of a new key", second, nil)
	want("earlier key", first, nil)

	issuer.Down.Store(true)
	issuer.Rotate(false)
	want("new key in an outage", issuer.Token(nil), ErrUnavailable)
	want("known key in an outage", second, nil)
	if !p.Trusts(verified) {
		t.Fatal("a known key is not trusted during an outage")
	}

	recovers()
	want("withdrawn key", first, ErrUnknownKey)
	if p.Trusts(verified) {
		t.Fatal("a withdrawn key is still trusted")
	}
}

func TestCauseOfAnOutageIsLoggedRepeatedly(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "missing.pem") // Fetches fail before they connect.
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		p := Start(Options{Connection: Connection{Issuer: "https://127.0.0.1", CAFile: missing}, Log: slog.New(slog.NewTextHandler(&log, nil))})
		time.Sleep(25 * time.Minute) // On the simulated clock.
		p.Close()
		if n := strings.Count(log.String(), "missing.pem"); n != 3 {
			t.Errorf("the cause was logged %d times in 25 minutes, want 3:\n%s", n, &log)
		}
	})
}

func TestUnknownKeysDoNotFloodTheProvider(t *testing.T) {
	const interval = 50 * time.Millisecond
	issuer, began := oidctest.New(t), time.Now()
	p := start(t, issuer.URL, interval)
	var clients sync.WaitGroup
	for range 50 {
		token := issuer.Sign(oidctest.NewKey(t), nil)
		clients.Go(func() {
			for range 3 {
				if _, err := verify(t, p, token); !errors.Is(err, ErrUnknownKey) {
					t.Errorf("got %v", err)
				}
			}
		})
	}
	clients.Wait()
	if fetches, allowed := issuer.Fetches.Load(), 1+int64(time.Since(began)/interval); fetches > allowed {
		t.Errorf("%d fetches, want at most %d", fetches, allowed)
	}
}

// The Kubernetes API server has its own CA, and requires a token.
func TestFetchWithCAAndBearerToken(t *testing.T) {
	public, err := new(oidctest.NewKey(t)).Public().MarshalJSON()
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		variant, path, _ := strings.Cut(r.URL.Path[1:], "/")
		issuer := "https://" + r.Host + "/" + variant
		keys := map[string]string{"plain": "http://keys.invalid/", "redirect": issuer + "/moved"}[variant]
		if keys == "" {
			keys = issuer + "/keys"
		}
		switch {
		case r.Header.Get("Authorization") != "Bearer secret":
			w.WriteHeader(http.StatusUnauthorized)
		case path == "moved":
			http.Redirect(w, r, issuer+"/keys", http.StatusFound)
		case path == "keys" && variant == "empty":
			_, _ = fmt.Fprint(w, `{"keys":[]}`)
		case path == "keys":
			_, _ = fmt.Fprintf(w, `{"keys":[%s]}`, public)
		default:
			_, _ = fmt.Fprintf(w, `{"issuer":%q,"jwks_uri":%q,"authorization_endpoint":"javascript:alert(1)"}`, issuer, keys)
		}
	}))
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	server.StartTLS()
	defer server.Close()
	ca, token := filepath.Join(t.TempDir(), "ca.crt"), filepath.Join(t.TempDir(), "token")
	err = errors.Join(os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600), os.WriteFile(token, []byte("secret\n"), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := fetch(t.Context(), Connection{Issuer: server.URL + "/good", CAFile: ca, BearerTokenFile: token}); err != nil || len(got.keys) != 1 || got.endpoints.Authorization != "" {
		t.Errorf("got %+v, %v", got, err)
	}
	for want, c := range map[string]Connection{
		"certificate":    {Issuer: server.URL + "/good", BearerTokenFile: token},
		"401":            {Issuer: server.URL + "/good", CAFile: ca},
		"must use https": {Issuer: server.URL + "/plain", CAFile: ca, BearerTokenFile: token},
		"redirects":      {Issuer: server.URL + "/redirect", CAFile: ca, BearerTokenFile: token},
		"no usable key":  {Issuer: server.URL + "/empty", CAFile: ca, BearerTokenFile: token},
	} {
		if _, err := fetch(t.Context(), c); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %q", c, err, want)
		}
	}
}
