package access

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"net/http"
	"slices"
	"strings"

	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// TenantHeader names the tenant of a request, as with Mimir, Cortex and Loki.
const TenantHeader = "X-Scope-OrgID"

// A token is herringbone_, ten characters that are its id and no secret, _, and 260 random bits: capital
// letters and digits from 2 to 7. Programs that look for lost secrets can find it by the beginning.
const (
	tokenPrefix = "herringbone_"
	idLength    = 10
)

// Token is the catalog record of a token. Times are seconds since the Unix epoch.
type Token struct {
	ID          string          `json:"id,omitempty"`
	Name        string          `json:"name"`
	Tenants     []series.Tenant `json:"tenants,omitempty"`
	Operator    bool            `json:"operator,omitempty"`
	Permissions []Permission    `json:"rights"`
	Selectors   []string        `json:"selectors,omitempty"` // If there are any, the token can access only series that match one.
	Created     int64           `json:"created"`
	CreatedBy   string          `json:"created_by,omitempty"` // The OpenID Connect user who created it or the token that did, if any.
	Expires     int64           `json:"expires,omitempty"`    // 0: never.
	Secret      string          `json:"secret,omitempty"`     // See hash; never shown.

	parsed func() (restrict.Filter, error) // Caches filter. It may be nil.
	// declaredIn is set for a value of a declared token, which has no catalog record. Secret is then its digest.
	declaredIn *DeclaredTokens
}

// newToken returns the text of a new token, which is not kept, and its id.
func newToken() (text, id string) {
	id = rand.Text()[:idLength]
	return tokenPrefix + id + "_" + rand.Text() + rand.Text(), id
}

// hash is a fast one: a token has too many bits to be guessed.
//
// The hash of a token with selectors has a prefix. A release that does not know selectors therefore rejects the token, and so does
// this one if such a release has rewritten the record without them.
func (t *Token) hash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return t.markedHash(hex.EncodeToString(sum[:]))
}

const selectorsMark = "selectors:"

func (t *Token) markedHash(hash string) string {
	if len(t.Selectors) > 0 {
		return selectorsMark + hash
	}
	return hash
}

// find returns the token with a text; nil if there is none.
func find(tokens map[string]*Token, text string) *Token {
	id, _, _ := strings.Cut(strings.TrimPrefix(text, tokenPrefix), "_")
	known := tokens[id]
	if known == nil || subtle.ConstantTimeCompare([]byte(known.Secret), []byte(known.hash(text))) != 1 {
		return nil
	}
	return known
}

func (t *Token) covers(name series.Tenant) bool {
	return t.Operator || slices.Contains(t.Tenants, name)
}

// credential is the token in a request's header: after Bearer, as Prometheus and Grafana send it, after Token,
// as clients of InfluxDB do, or the password of basic authentication with any name. "" if there is none.
func credential(h http.Header) (string, error) {
	values := h.Values("Authorization")
	if len(values) == 0 {
		return "", nil
	}
	scheme, text, _ := strings.Cut(strings.TrimSpace(values[0]), " ")
	text = strings.TrimSpace(text)
	switch {
	case len(values) > 1:
		return "", httpErrorf(http.StatusBadRequest, "the request has more than one Authorization header")
	case strings.EqualFold(scheme, "Bearer"), strings.EqualFold(scheme, "Token"):
		return text, nil
	case !strings.EqualFold(scheme, "Basic"):
		return "", httpErrorf(http.StatusUnauthorized, "unsupported Authorization scheme: use Bearer, Token, or Basic with the token as the password")
	}
	pair, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return "", httpErrorf(http.StatusBadRequest, "invalid Authorization header: Basic requires a base64-encoded username:password")
	}
	_, password, _ := strings.Cut(string(pair), ":")
	return password, nil
}
