package oidc

import (
	"bytes"
	"context"
	"crypto"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	gooidc "github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
)

// algorithms has only those with public keys. With HMAC, anybody who knows a published key could sign a token.
var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
}

// ExpiredError means that a token was signed by its issuer for the right audience, but has expired.
type ExpiredError struct{ Claims map[string]any }

func (e *ExpiredError) Error() string { return "it has expired" }

// ErrNotYetValid means that a token was signed by its issuer for the right audience, but is valid only from a later time.
var ErrNotYetValid = errors.New("its nbf (not before) time is in the future")

// clockSkew is how far the issuer's clock may be ahead.
const clockSkew = 5 * time.Minute

// Unverified is a token that has only been parsed.
type Unverified struct {
	Issuer string // As the token claims. It only selects the providers that may verify the token.

	text string
	jws  *jose.JSONWebSignature
}

// Parse parses a signed JSON Web Token. Its errors do not quote the token.
func Parse(text string) (*Unverified, error) {
	jws, err := jose.ParseSignedCompact(text, algorithms)
	if unexpected, ok := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); ok {
		return nil, fmt.Errorf("its signature algorithm %.20q is not accepted", string(unexpected.Got))
	}
	var claims struct {
		Issuer string `json:"iss"`
	}
	if err != nil || json.Unmarshal(jws.UnsafePayloadWithoutVerification(), &claims) != nil {
		return nil, errors.New("it is neither a Herringbone token nor a signed JSON Web Token")
	}
	return &Unverified{Issuer: claims.Issuer, text: text, jws: jws}, nil
}

// Token is a verified token. It does not contain the token's text.
type Token struct {
	Claims  map[string]any // Numbers are of type json.Number.
	Expires time.Time

	audiences  []string
	signedWith string // See key.thumbprint.
}

// IsFor reports whether the token has any of the audiences.
func (t *Token) IsFor(audiences []string) bool {
	return slices.ContainsFunc(t.audiences, func(a string) bool { return slices.Contains(audiences, a) })
}

// Verify checks the signature, issuer, audience and times of a token. It uses only the known keys, so call FindSigner first.
func (p *Provider) Verify(ctx context.Context, u *Unverified, audiences []string) (*Token, error) {
	keys := p.state.Load().keys
	i := slices.IndexFunc(keys, u.signedWith)
	if i < 0 {
		return nil, ErrUnknownKey
	}
	config := &gooidc.Config{
		SupportedSigningAlgs: []string{u.header().Algorithm}, // Parse has checked it.
		// checkClaims does both. go-oidc supports only one audience, and has no error type for a token that is not yet valid.
		SkipClientIDCheck: true, SkipExpiryCheck: true,
	}
	verified, err := gooidc.NewVerifier(p.opts.Issuer, &gooidc.StaticKeySet{PublicKeys: []crypto.PublicKey{keys[i].Key}}, config).Verify(ctx, u.text)
	if err != nil {
		return nil, fmt.Errorf("%.500s", strings.TrimPrefix(err.Error(), "oidc: "))
	}
	t := &Token{Expires: verified.Expiry, audiences: verified.Audience, signedWith: keys[i].thumbprint}
	decoder := json.NewDecoder(bytes.NewReader(u.jws.UnsafePayloadWithoutVerification())) // It has now been verified.
	decoder.UseNumber()                                                                   // A long ID must not be rounded to another one.
	if err := decoder.Decode(&t.Claims); err != nil {
		return nil, err
	}
	if err := t.checkClaims(audiences, time.Now()); err != nil {
		return nil, err
	}
	return t, nil
}

// checkClaims checks the audience first, because neither waiting nor renewing the token would correct it.
func (t *Token) checkClaims(audiences []string, now time.Time) error {
	switch {
	case !t.IsFor(audiences):
		return fmt.Errorf("expected audience %q, got %.300s", audiences, fmt.Sprintf("%q", t.audiences))
	case t.Expires.IsZero():
		return errors.New("it has no exp claim")
	case t.Expires.Before(now):
		return &ExpiredError{Claims: t.Claims}
	case t.Claims["nbf"] == nil:
		return nil
	}
	notBefore, err := strconv.ParseFloat(fmt.Sprint(t.Claims["nbf"]), 64)
	if err != nil {
		return errors.New("its nbf claim is not a number")
	}
	if notBefore > float64(now.Add(clockSkew).Unix()) {
		return ErrNotYetValid
	}
	return nil
}

// Trusts reports whether the provider still publishes the key that has signed a token.
func (p *Provider) Trusts(t *Token) bool { return hasKey(p.state.Load().keys, t.signedWith) }
