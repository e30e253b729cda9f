package access

import (
	"fmt"
	"net/http"
	"slices"

	"herringbone/adapter/oidc"
)

// IDTokenHeader is where Grafana forwards a user's ID token. The access token in Authorization is often opaque, or meant
// for the provider's own API.
const IDTokenHeader = "X-ID-Token"

// idToken returns the value of IDTokenHeader if that authenticates the request, and otherwise "". It only chooses the token,
// which is then verified like any other. There is no second attempt with Authorization, so a request has one possible identity.
func (g *Authenticator) idToken(r *http.Request) (string, error) {
	s := g.Issuers
	accepts := func(i *issuer) bool { return i.AcceptIDTokenHeader }
	if !slices.ContainsFunc(s.all(), accepts) {
		return "", nil
	}
	values := r.Header.Values(IDTokenHeader)
	if len(values) == 0 || g.mayHaveOwnToken(r) {
		return "", nil
	}
	if len(values) > 1 {
		return "", httpErrorf(http.StatusBadRequest, "the request has more than one %s header", IDTokenHeader)
	}
	// Grafana always sends the header, so turning the setting on for one issuer must not change anything for another.
	if entries := s.named(s.claimedIssuer(values[0])); len(entries) > 0 && !slices.ContainsFunc(entries, accepts) {
		return "", nil
	}
	return values[0], nil
}

// mayHaveOwnToken reports whether a request has a Herringbone token, or several Authorization headers, which is an error.
func (g *Authenticator) mayHaveOwnToken(r *http.Request) bool {
	text, _ := tokenOf(r) // A malformed header has no token.
	return g.isOwnToken(text) || len(r.Header.Values("Authorization")) > 1
}

// claimedIssuer returns the issuer that a token names, or "" if it is malformed.
func (s *Issuers) claimedIssuer(text string) string {
	if u := s.cached(text); u != nil {
		return u.issuer.Connection.Issuer
	}
	unverified, err := oidc.Parse(text)
	if err != nil {
		return ""
	}
	return unverified.Issuer
}

// mentionIgnoredIDToken adds advice to the 401 for an access token, if the request also has an ID token. err may be nil.
func mentionIgnoredIDToken(r *http.Request, err error) error {
	if !unauthorized(err) || r.Header.Get(IDTokenHeader) == "" {
		return err
	}
	return fmt.Errorf("%w; to use the request's %s header instead, set accept_id_token_header for its issuer", err, IDTokenHeader)
}
