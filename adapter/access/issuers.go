package access

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/adapter/oidc"
	"herringbone/internal/instrument"
	"herringbone/internal/lru"
)

// This file authenticates the tokens of OpenID Connect issuers.

// Issuer is an OpenID Connect provider whose tokens are accepted.
type Issuer struct {
	oidc.Connection
	Audiences           []string // A token must have one of them.
	AcceptIDTokenHeader bool     // See Issuers.idToken.
	UserClaim           string   // The claim that names a user. If it is "" or absent, defaultUserClaims apply.
	SignIn              *SignIn  // nil if the web UI has no button for this issuer.
	Rules               []ClaimRule
}

// SignIn is the public client with which the web UI signs in.
type SignIn struct {
	Name     string   `json:"name"`
	ClientID string   `json:"clientId"`
	Scopes   []string `json:"scopes"`
}

// ValidateIssuers returns an error that starts with the setting that is invalid.
func ValidateIssuers(configured []Issuer) error {
	_, err := compileIssuers(configured)
	return err
}

func compileIssuers(configured []Issuer) ([]*issuer, error) {
	compiled := make([]*issuer, len(configured))
	for n, c := range configured {
		var err error
		compiled[n], err = c.compile()
		if err != nil {
			return nil, fmt.Errorf("oidc[%d].%w", n, err)
		}
		for _, earlier := range configured[:n] {
			switch {
			case earlier.SameProvider(c.Connection):
				return nil, fmt.Errorf("oidc[%d].issuer is listed twice: put all its audiences and rules in one entry, or give each entry its own jwks_url or jwks_file", n)
			case earlier.Issuer == c.Issuer && earlier.AcceptIDTokenHeader != c.AcceptIDTokenHeader:
				return nil, fmt.Errorf("oidc[%d].accept_id_token_header must be the same in all entries of an issuer", n)
			}
		}
	}
	return compiled, nil
}

// issuer is an Issuer in use. It is immutable.
type issuer struct {
	Issuer
	rules []*claimRule
	// fingerprint changes with the settings that decide what a token allows. Nodes with the same settings have the same one.
	fingerprint string
	provider    *oidc.Provider
}

func (c Issuer) compile() (*issuer, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	switch {
	case len(c.Audiences) == 0 || slices.Contains(c.Audiences, ""):
		return nil, errors.New("audience is required, or tokens for any other application would be accepted")
	case c.SignIn != nil && c.SignIn.ClientID == "":
		return nil, errors.New("sign_in.client_id is required")
	case c.SignIn != nil && c.JWKS() != "":
		return nil, errors.New("sign_in needs discovery, so it cannot be combined with jwks_url or jwks_file")
	case len(c.Rules) == 0:
		return nil, errors.New("rules must have at least one rule")
	}
	compiled := &issuer{Issuer: c}
	for n, r := range c.Rules {
		rule, err := compileRule(r)
		if err != nil {
			return nil, fmt.Errorf("rules[%d]: %w", n, err)
		}
		compiled.rules = append(compiled.rules, rule)
	}
	settings := []any{c.Issuer, c.Audiences[0], c.UserClaim, c.Rules}
	if len(c.Audiences) > 1 || c.JWKS() != "" { // Otherwise the fingerprint must equal that of 0.6.0 nodes.
		settings = append(settings, c.Audiences, c.JWKS())
	}
	decisive, err := json.Marshal(settings)
	compiled.fingerprint = fmt.Sprintf("%.12x", sha256.Sum256(decisive))
	return compiled, err
}

// userCacheBytes bounds the verified tokens that are cached, so that a request needs neither a signature check nor the rules.
const userCacheBytes = 32 << 20

// Issuers are the issuers that a node accepts. They are safe for concurrent use.
type Issuers struct {
	// MinFetchInterval is oidc.Options.MinFetchInterval.
	MinFetchInterval time.Duration

	log             *slog.Logger
	up              *prometheus.GaugeVec
	expiredWrites   prometheus.Counter
	retryableWrites *prometheus.CounterVec

	configuring sync.Mutex
	list        atomic.Pointer[[]*issuer]

	mu    sync.Mutex
	users lru.Cache[string, *user] // By token. Hashing it with SHA-256 would add 7% to the CPU time of a small query.
}

// NewIssuers returns an empty set of issuers.
func NewIssuers(reg prometheus.Registerer, log *slog.Logger) *Issuers {
	f := instrument.New(reg, "herringbone_oidc_")
	s := &Issuers{
		log:             log,
		up:              f.GaugeVec("provider_up", "Whether the last attempt to fetch the keys of an OpenID Connect issuer succeeded. The jwks label is its jwks_url or jwks_file, if it has one.", "issuer", "jwks"),
		expiredWrites:   f.Counter("expired_writes_total", "Total number of write requests that arrived with an expired OpenID Connect token, and were rejected with 503."),
		retryableWrites: f.CounterVec("retryable_writes_total", "Total number of write requests that were rejected with 503 because of their OpenID Connect token, by reason: expired, not_yet_valid, unknown_key or ambiguous_key.", "reason"),
	}
	s.retryableWrites.WithLabelValues(reasonExpired)
	for reason := range temporaryErrors {
		s.retryableWrites.WithLabelValues(reason)
	}
	return s
}

// Configure replaces the issuers without contacting them. An issuer whose connection is unchanged keeps its keys.
// Running requests that the new rules affect end at the next Authenticator.Read.
func (s *Issuers) Configure(configured []Issuer) error {
	s.configuring.Lock()
	defer s.configuring.Unlock()
	next, err := compileIssuers(configured)
	if err != nil {
		return err
	}
	for _, old := range s.all() {
		n := slices.IndexFunc(next, func(i *issuer) bool { return i.Connection == old.Connection })
		if n >= 0 {
			next[n].provider = old.provider
			if reflect.DeepEqual(next[n].Issuer, old.Issuer) { // Its cached users stay valid.
				next[n] = old
			}
			continue
		}
		old.provider.Close()
		s.up.DeleteLabelValues(old.Connection.Issuer, old.JWKS())
	}
	for _, i := range next {
		if i.provider == nil {
			i.provider = s.start(i.Connection)
		}
	}
	s.list.Store(&next)
	return nil
}

func (s *Issuers) start(c oidc.Connection) *oidc.Provider {
	fetched := func(err error) {
		up := 0.0
		if err == nil {
			up = 1
		}
		s.up.WithLabelValues(c.Issuer, c.JWKS()).Set(up)
	}
	return oidc.Start(oidc.Options{Connection: c, Log: s.log, Fetched: fetched, MinFetchInterval: s.MinFetchInterval})
}

// Close removes all issuers.
func (s *Issuers) Close() { _ = s.Configure(nil) } // An empty list is valid.

// all accepts a nil receiver.
func (s *Issuers) all() []*issuer {
	if s == nil {
		return nil
	}
	if list := s.list.Load(); list != nil {
		return *list
	}
	return nil
}

// named returns the entries of an issuer. Kubernetes clusters often have the same one.
func (s *Issuers) named(name string) (entries []*issuer) {
	for _, i := range s.all() {
		if i.Connection.Issuer == name {
			entries = append(entries, i)
		}
	}
	return entries
}

// current returns an entry as it is configured now, or nil if it was removed.
func (s *Issuers) current(old *issuer) *issuer {
	for _, i := range s.all() {
		if i.SameProvider(old.Connection) {
			return i
		}
	}
	return nil
}

// isOnlySigner reports whether an entry has the key of a token, and no other entry of its issuer does.
func (s *Issuers) isOnlySigner(entry *issuer, t *oidc.Token) bool {
	return entry.provider.Trusts(t) && !slices.ContainsFunc(s.all(), func(other *issuer) bool {
		return other.Connection.Issuer == entry.Connection.Issuer && !other.SameProvider(entry.Connection) && other.provider.Trusts(t)
	})
}

// cached returns the user that a token was last verified as, or nil. The token may no longer be valid.
func (s *Issuers) cached(text string) *user {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.users.Get(text)
}

// errProviderUnavailable has status 503, so that clients retry.
var errProviderUnavailable = &httpError{http.StatusServiceUnavailable, "cannot verify the token because its identity provider is unavailable; the server log has the cause"}

// authenticate returns the user of a valid token.
func (s *Issuers) authenticate(ctx context.Context, text string, need Requirement) (*user, error) {
	if u := s.cached(text); u != nil && u.reusable() {
		return u, nil
	}
	u, err := s.verify(ctx, text, need)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.users.Remove(text)
	if err != nil {
		return nil, err
	}
	s.users.Put(strings.Clone(text), u, u.size(len(text)))
	s.users.Evict(userCacheBytes)
	return u, nil
}

func (s *Issuers) verify(ctx context.Context, text string, need Requirement) (*user, error) {
	unverified, err := oidc.Parse(text)
	if err != nil {
		return nil, s.rejection(err, need)
	}
	entries := s.named(unverified.Issuer)
	if len(entries) == 0 {
		return nil, s.rejection(fmt.Errorf("its issuer %.200q is not in the oidc block of this node's configuration", unverified.Issuer), need)
	}
	providers := make([]*oidc.Provider, len(entries))
	for n, i := range entries {
		providers[n] = i.provider
	}
	signer, err := oidc.FindSigner(ctx, unverified, providers)
	if err != nil {
		return nil, s.rejection(err, need)
	}
	from := entries[signer]
	token, err := from.provider.Verify(ctx, unverified, from.Audiences)
	if expired, ok := errors.AsType[*oidc.ExpiredError](err); ok {
		if need.Right == Write {
			s.expiredWrites.Inc()
			s.retryableWrites.WithLabelValues(reasonExpired).Inc()
		}
		return nil, errExpired(userName(expired.Claims, from.UserClaim), need)
	}
	if err != nil {
		return nil, s.rejection(err, need)
	}
	if !s.isOnlySigner(from, token) { // Another entry has the key under a different ID.
		return nil, s.rejection(oidc.ErrAmbiguousKey, need)
	}
	u := newUser(s, from, token)
	s.log.Info("verified an OpenID Connect token", "user", u.name, "issuer", from.Connection.Issuer, "expires", token.Expires.UTC(), "grants", len(u.grants))
	return u, nil
}

const reasonExpired = "expired"

// temporaryErrors can end without a change to the client. Their keys are the values of a metric's label.
var temporaryErrors = map[string]error{"not_yet_valid": oidc.ErrNotYetValid, "unknown_key": oidc.ErrUnknownKey, "ambiguous_key": oidc.ErrAmbiguousKey}

var errSeparateKeys = &httpError{http.StatusServiceUnavailable, "an administrator must give each entry its own keys"}

// rejection returns the response to a token that could not be verified. Prometheus drops its samples after a 401, and
// keeps using the token until it expires, so a write gets 503 if the cause may be temporary.
func (s *Issuers) rejection(why error, need Requirement) error {
	if errors.Is(why, oidc.ErrUnavailable) {
		return errProviderUnavailable
	}
	for reason, temporary := range temporaryErrors {
		if need.Right == Write && errors.Is(why, temporary) {
			s.retryableWrites.WithLabelValues(reason).Inc()
			advice := errRenewToken
			if errors.Is(why, oidc.ErrAmbiguousKey) {
				advice = errSeparateKeys
			}
			return fmt.Errorf("invalid token: %w; %w", why, advice)
		}
	}
	return httpErrorf(http.StatusUnauthorized, "invalid token: %v", why)
}

// SignInMethod tells the web UI how to sign in with an issuer. The endpoints are empty until the provider has been reached.
type SignInMethod struct {
	SignIn
	Issuer                string `json:"issuer"`
	AuthorizationEndpoint string `json:"authorizationEndpoint,omitempty"`
	TokenEndpoint         string `json:"tokenEndpoint,omitempty"`
	EndSessionEndpoint    string `json:"endSessionEndpoint,omitempty"`
}

// SignInMethods returns a list that is not nil. It has no secrets.
func (s *Issuers) SignInMethods() []SignInMethod {
	methods := []SignInMethod{}
	for _, i := range s.all() {
		if i.SignIn == nil {
			continue
		}
		e := i.provider.Endpoints()
		methods = append(methods, SignInMethod{
			SignIn: *i.SignIn, Issuer: i.Connection.Issuer,
			AuthorizationEndpoint: e.Authorization, TokenEndpoint: e.Token, EndSessionEndpoint: e.EndSession,
		})
	}
	return methods
}
