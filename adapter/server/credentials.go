package server

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/exporter-toolkit/web"
	"go.yaml.in/yaml/v3"
	"golang.org/x/crypto/bcrypt"
	"golang.org/x/time/rate"
)

// Credentials applies the web configuration file to protocols other than HTTP. Like the HTTP server, it reads the file on
// each use, so that certificates and passwords can change without a restart.
type Credentials struct {
	File string // May be empty.
	// Required, if set, reports whether the file is the node's only protection. It must then configure authentication.
	Required func() bool
	// Signed, if set, is a path prefix whose handler verifies a signature in the Authorization header, which leaves no
	// room for a password.
	Signed string

	hashing  sync.Mutex // Limits bcrypt to one CPU.
	verified sync.Map   // From a user's name to the digest of the last password and hash that matched.
}

func (c *Credentials) read() (*web.Config, error) {
	config := &web.Config{TLSConfig: web.TLSConfig{MinVersion: tls.VersionTLS12, MaxVersion: tls.VersionTLS13}}
	if c.File == "" {
		return config, nil
	}
	text, err := os.ReadFile(c.File)
	if err == nil {
		err = yaml.Unmarshal(text, config)
	}
	if err != nil {
		return nil, fmt.Errorf("read web configuration: %w", err)
	}
	if c.required() && !authenticates(config) {
		return nil, errAuthenticationRemoved
	}
	config.TLSConfig.SetDirectory(filepath.Dir(c.File))
	return config, nil
}

var errAuthenticationRemoved = errors.New("the web configuration no longer requires authentication, but the node listens on a non-loopback address: " +
	"restore the file, or restart the node with the new settings")

func (c *Credentials) required() bool { return c.Required != nil && c.Required() }

// Ready returns an error while Guard rejects all requests.
func (c *Credentials) Ready() error {
	if !c.required() {
		return nil
	}
	if _, err := c.read(); err != nil {
		return errAuthenticationRemoved // Probes are anonymous, so they do not get the details.
	}
	return nil
}

// Guard returns 503 while required authentication is missing from the file, because web.Serve would let every request
// through. It also rejects connections whose client certificate the file would no longer accept. Probes are exempt.
func (c *Credentials) Guard(next http.Handler, log *slog.Logger) http.Handler {
	warn := rate.Sometimes{Interval: time.Minute}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/-/healthy" || r.URL.Path == "/-/ready" || !c.required() && r.TLS == nil {
			next.ServeHTTP(w, r)
			return
		}
		user, password, _ := r.BasicAuth()
		var chains [][]*x509.Certificate
		if r.TLS != nil {
			chains = r.TLS.VerifiedChains
		}
		switch config, err := c.read(); {
		case err == nil && !acceptsCertificate(config, chains):
			w.Header().Set("Connection", "close")
			http.Error(w, errNoCertificate.Error(), http.StatusServiceUnavailable)
		case !c.required():
			next.ServeHTTP(w, r)
		case err != nil:
			warn.Do(func() { log.Error("rejecting all requests", "err", err) })
			w.Header().Set("Retry-After", "5")
			http.Error(w, errAuthenticationRemoved.Error(), http.StatusServiceUnavailable)
		case c.Signed != "" && strings.HasPrefix(r.URL.EscapedPath(), c.Signed):
			next.ServeHTTP(w, r)
		case len(config.Users) > 0 && c.verify(config, user, password) != nil: // web.Serve may have read the file while it was being saved.
			w.Header().Set("Retry-After", "1")
			http.Error(w, "the web configuration has just changed; try again", http.StatusServiceUnavailable)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// TLS returns the TLS settings, or nil if TLS is not configured.
func (c *Credentials) TLS() (*tls.Config, error) {
	config, err := c.read()
	if err != nil || !config.TLSConfig.IsEnabled() {
		return nil, err
	}
	return web.ConfigToTLSConfig(&config.TLSConfig)
}

// HasUsers reports whether clients need a password. If the file cannot be read they do, and Verify fails.
func (c *Credentials) HasUsers() bool {
	config, err := c.read()
	return err != nil || len(config.Users) > 0
}

// Authenticates reports whether the file can be read, and requires a password or a client certificate.
func (c *Credentials) Authenticates() bool {
	config, err := c.read()
	return err == nil && authenticates(config)
}

type unauthorized string

func (e unauthorized) Error() string { return string(e) }
func (unauthorized) HTTPStatus() int { return http.StatusUnauthorized }

const (
	errWrongPassword unauthorized = "wrong user name or password"
	errNoCertificate unauthorized = "a valid client certificate is required; reconnect with one"
)

// Verify returns an error unless a client has everything that the file requires now, which can be more than it required
// when the client connected. chains are the verified chains of its TLS handshake.
func (c *Credentials) Verify(user, password string, chains [][]*x509.Certificate) error {
	switch config, err := c.read(); {
	case err != nil:
		return err
	case !acceptsCertificate(config, chains):
		return errNoCertificate
	case len(config.Users) > 0:
		return c.verify(config, user, password)
	}
	return nil
}

// acceptsCertificate reports whether config requires no client certificate, or still trusts the CA and the name of one that
// an earlier handshake verified. Open connections and resumed TLS sessions skip these checks.
func acceptsCertificate(config *web.Config, chains [][]*x509.Certificate) bool {
	if !requiresCertificate(config) {
		return true
	}
	t := &config.TLSConfig
	if len(chains) == 0 || t.ClientAllowedSans != nil && t.VerifyPeerCertificate([][]byte{chains[0][0].Raw}, chains) != nil {
		return false
	}
	trusted := []byte(t.ClientCAsText)
	if t.ClientCAs != "" {
		trusted, _ = os.ReadFile(t.ClientCAs) // An unreadable file trusts nobody.
	} else if len(trusted) == 0 { // The system's CAs.
		return true
	}
	for block, rest := pem.Decode(trusted); block != nil; block, rest = pem.Decode(rest) {
		for _, chain := range chains { // A renewed CA certificate has the same key and subject.
			if root := chain[len(chain)-1]; bytes.Contains(block.Bytes, root.RawSubjectPublicKeyInfo) && bytes.Contains(block.Bytes, root.RawSubject) {
				return true
			}
		}
	}
	return false
}

func (c *Credentials) verify(config *web.Config, user, password string) error {
	hash, known := config.Users[user]
	if !known {
		for _, hash = range config.Users { // Take as long as for a user who exists.
			break
		}
	}
	digest := sha256.Sum256([]byte(string(hash) + "\x00" + password))
	if last, _ := c.verified.Load(user); known && last == digest {
		return nil
	}
	c.hashing.Lock()
	defer c.hashing.Unlock()
	if bcrypt.CompareHashAndPassword([]byte(hash), []byte(password)) != nil || !known {
		return errWrongPassword
	}
	c.verified.Store(user, digest)
	return nil
}
