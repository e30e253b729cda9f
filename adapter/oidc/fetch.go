package oidc

import (
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"

	gooidc "github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
)

// This file downloads what a provider publishes.

const maxResponseBytes = 1 << 20

// Endpoints are the URLs that a browser needs to sign in and out. Each is empty or has passed CheckURL.
type Endpoints struct {
	Authorization string `json:"authorization_endpoint"`
	Token         string `json:"token_endpoint"`
	EndSession    string `json:"end_session_endpoint"`
}

type published struct {
	endpoints Endpoints
	keys      []key
}

// key is a public key for signatures.
type key struct {
	jose.JSONWebKey
	thumbprint string // Unlike the key ID, it changes with the key.
}

func hasKey(keys []key, thumbprint string) bool {
	return slices.ContainsFunc(keys, func(k key) bool { return k.thumbprint == thumbprint })
}

// CheckURL returns an error unless a URL is safe to fetch keys from, or to send a user to.
func CheckURL(text string) error {
	u, err := url.Parse(text)
	if err != nil || u.User != nil || !isPlainHost(u.Host) {
		return errors.New("must be a URL such as https://login.example.org, without a username")
	}
	address, _ := netip.ParseAddr(u.Hostname()) // The zero value is not a loopback address.
	loopback := u.Hostname() == "localhost" || address.IsLoopback()
	if u.Scheme == "https" || u.Scheme == "http" && loopback {
		return nil
	}
	return errors.New("must use https, unless it is a loopback address")
}

// isPlainHost reports whether a host can be put into a Content-Security-Policy without changing its meaning.
func isPlainHost(host string) bool { return host != "" && !strings.ContainsAny(host, `;,'"*`) }

func fetch(ctx context.Context, c Connection) (published, error) {
	if c.JWKSFile != "" {
		keys, err := readKeys(c.JWKSFile)
		if err != nil {
			return published{}, fmt.Errorf("jwks_file: %w", err)
		}
		return published{keys: keys}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	client, err := c.client()
	if err != nil {
		return published{}, err
	}
	defer client.CloseIdleConnections()
	if c.JWKSURL == "" {
		return discover(ctx, client, c.Issuer)
	}
	keys, err := fetchKeys(ctx, client, c.JWKSURL)
	if err != nil {
		return published{}, fmt.Errorf("jwks_url: %w", err)
	}
	return published{keys: keys}, nil
}

// discover is repeated for every fetch, so that a changed endpoint needs no restart.
func discover(ctx context.Context, client *http.Client, issuer string) (published, error) {
	discovered, err := gooidc.NewProvider(gooidc.ClientContext(ctx, client), issuer)
	if err != nil {
		return published{}, fmt.Errorf("discovery: %.500s", err.Error()) // It can contain a whole error page.
	}
	var document struct {
		Endpoints
		Keys string `json:"jwks_uri"`
	}
	if err := discovered.Claims(&document); err != nil {
		return published{}, fmt.Errorf("discovery: %w", err)
	}
	keys, err := fetchKeys(ctx, client, document.Keys)
	if err != nil {
		return published{}, fmt.Errorf("jwks_uri %.200q: %w", document.Keys, err)
	}
	e := document.Endpoints
	for _, endpoint := range []*string{&e.Authorization, &e.Token, &e.EndSession} {
		if CheckURL(*endpoint) != nil {
			*endpoint = ""
		}
	}
	return published{endpoints: e, keys: keys}, nil
}

func fetchKeys(ctx context.Context, client *http.Client, address string) ([]key, error) {
	if err := CheckURL(address); err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Cache-Control", "no-cache")
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the response has status %s", response.Status)
	}
	keys, err := decodeKeys(response.Body)
	if err == nil && len(keys) == 0 { // More likely a broken provider than one that has withdrawn all its keys.
		return nil, errNoKeys
	}
	return keys, err
}

var errNoKeys = errors.New("the key set has no usable key for signatures")

// readKeys accepts an empty list, with which an administrator withdraws all keys.
func readKeys(name string) ([]key, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	keys, err := decodeKeys(io.LimitReader(file, maxResponseBytes))
	return keys, errors.Join(err, file.Close())
}

func decodeKeys(r io.Reader) ([]key, error) {
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := json.NewDecoder(r).Decode(&set); err != nil {
		return nil, fmt.Errorf("read the JSON Web Key Set: %w", err)
	}
	if set.Keys == nil {
		return nil, errors.New("the JSON Web Key Set has no list of keys")
	}
	var keys []key
	for _, text := range set.Keys {
		if k, usable := parseKey(text); usable {
			keys = append(keys, k)
		}
	}
	if len(keys) == 0 && len(set.Keys) > 0 {
		return nil, errNoKeys
	}
	return keys, nil
}

// parseKey skips a key that is not understood, as RFC 7517 recommends.
func parseKey(text []byte) (_ key, usable bool) {
	var k key
	if k.UnmarshalJSON(text) != nil || !k.IsPublic() || k.Use == "enc" {
		return k, false
	}
	thumbprint, err := k.Thumbprint(crypto.SHA256)
	k.thumbprint = string(thumbprint)
	return k, err == nil
}

func (c Connection) client() (*http.Client, error) {
	t := &transport{Transport: &http.Transport{Proxy: http.ProxyFromEnvironment}}
	if c.CAFile != "" {
		pem, err := os.ReadFile(c.CAFile)
		if err != nil {
			return nil, fmt.Errorf("ca_file: %w", err)
		}
		t.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}
		if !t.TLSClientConfig.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("ca_file: %s has no PEM certificate", c.CAFile)
		}
	}
	if c.BearerTokenFile != "" {
		token, err := os.ReadFile(c.BearerTokenFile)
		if err != nil {
			return nil, fmt.Errorf("bearer_token_file: %w", err)
		}
		t.bearerToken = strings.TrimSpace(string(token))
	}
	// A redirect could lead to plain HTTP, or take the bearer token to another host.
	noRedirect := func(*http.Request, []*http.Request) error { return errors.New("redirects are not followed") }
	return &http.Client{Transport: t, CheckRedirect: noRedirect}, nil
}

// transport adds the bearer token to requests, and limits the size of responses.
type transport struct {
	*http.Transport
	bearerToken string
}

// RoundTrip implements http.RoundTripper.
func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	if t.bearerToken != "" {
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", "Bearer "+t.bearerToken)
	}
	response, err := t.Transport.RoundTrip(r)
	if err == nil {
		response.Body = http.MaxBytesReader(nil, response.Body, maxResponseBytes)
	}
	return response, err
}
