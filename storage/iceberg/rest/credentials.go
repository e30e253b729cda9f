package rest

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"herringbone/storage/iceberg"
)

const (
	accessKey = "herringbone"
	region    = "us-east-1"
	algorithm = "AWS4-HMAC-SHA256"
	// maxSkew is how far the time of a signature may be from the node's, as in S3.
	maxSkew = 15 * time.Minute
)

// session is the content of a session token. The secret key is derived from the token, so a valid signature also proves
// that this process issued the token.
type session struct {
	Namespace  iceberg.Namespace
	Delegation string
	Endpoint   string // What the client signs. A reverse proxy may change the host and the path.
	Expires    int64  // Seconds since the Unix epoch.
}

// issue returns the table configuration with which the caller can read the objects of a namespace.
func (s *Server) issue(r *http.Request, n iceberg.Namespace) (map[string]string, error) {
	delegation, err := s.opts.Access.Delegate(r.Context())
	if err != nil {
		return nil, err
	}
	endpoint := s.opts.BaseURL(r) + ObjectPath
	text, err := json.Marshal(session{n, delegation, endpoint, time.Now().Add(s.opts.Validity).Unix()})
	token := base64.RawURLEncoding.EncodeToString(text)
	return map[string]string{
		"s3.endpoint": endpoint, "s3.path-style-access": "true", "s3.region": region, "client.region": region,
		"s3.access-key-id": accessKey, "s3.secret-access-key": s.secret(token), "s3.session-token": token,
	}, err
}

func (s *Server) secret(token string) string { return hex.EncodeToString(mac(s.key, token)) }

func mac(key []byte, text string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(text))
	return h.Sum(nil)
}

var (
	errSignature = s3Error{http.StatusForbidden, "SignatureDoesNotMatch", "the credentials are invalid, or the node has restarted since it issued them: load the table again"}
	errExpired   = s3Error{http.StatusForbidden, "ExpiredToken", "the credentials have expired (iceberg.hold): load the table again"}
	errSkew      = s3Error{http.StatusForbidden, "RequestTimeTooSkewed", "the clocks of the client and the node differ by more than 15 minutes"}
)

// verify checks the AWS Signature Version 4 of a request for an object, and returns its session.
func (s *Server) verify(r *http.Request, name string) (session, error) {
	var c session
	token := r.Header.Get("X-Amz-Security-Token")
	text, err := base64.RawURLEncoding.DecodeString(token)
	if err != nil || json.Unmarshal(text, &c) != nil {
		return c, errSignature
	}
	endpoint, err := url.Parse(c.Endpoint)
	parameters, signed := strings.CutPrefix(r.Header.Get("Authorization"), algorithm+" ")
	if err != nil || !signed {
		return c, errSignature
	}
	fields := map[string]string{}
	for field := range strings.SplitSeq(parameters, ",") {
		key, value, _ := strings.Cut(strings.TrimSpace(field), "=")
		fields[key] = value
	}
	_, scope, _ := strings.Cut(fields["Credential"], "/")
	key := []byte("AWS4" + s.secret(token))
	for _, part := range strings.SplitN(scope, "/", 4) {
		key = mac(key, part)
	}
	date, valid := r.Header.Get("X-Amz-Date"), false
	path := escapePath(endpoint.Path + "/" + localBucket + "/" + name)
	for _, host := range []string{r.Host, endpoint.Host} {
		request := sha256.Sum256([]byte(canonicalRequest(r, host, path, fields["SignedHeaders"])))
		signature := hex.EncodeToString(mac(key, fmt.Sprintf("%s\n%s\n%s\n%x", algorithm, date, scope, request)))
		valid = valid || hmac.Equal([]byte(signature), []byte(fields["Signature"]))
	}
	at, err := time.Parse("20060102T150405Z", date)
	switch {
	case !valid || err != nil:
		return c, errSignature
	case time.Now().Unix() > c.Expires:
		return c, errExpired
	case time.Since(at).Abs() > maxSkew:
		return c, errSkew
	}
	return c, nil
}

// maxSignedHeaders keeps an anonymous request from repeating a long header many times.
const maxSignedHeaders = 32

func canonicalRequest(r *http.Request, host, path, signedHeaders string) string {
	var headers strings.Builder
	for _, name := range strings.SplitN(signedHeaders, ";", maxSignedHeaders) {
		value := strings.Join(r.Header.Values(name), ",")
		if name == "host" {
			value = host
		}
		headers.WriteString(name + ":" + strings.Join(strings.Fields(value), " ") + "\n")
	}
	query := strings.ReplaceAll(r.URL.Query().Encode(), "+", "%20")
	return strings.Join([]string{r.Method, path, query, headers.String(), signedHeaders, r.Header.Get("X-Amz-Content-Sha256")}, "\n")
}

// escapePath escapes everything but slashes and the unreserved characters of RFC 3986.
func escapePath(path string) string {
	return strings.NewReplacer("+", "%20", "%2F", "/").Replace(url.QueryEscape(path))
}
