package server

import (
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync"

	"github.com/prometheus/exporter-toolkit/web"
	"golang.org/x/crypto/bcrypt"
	"gopkg.in/yaml.v3"
)

// Credentials applies the web configuration file to protocols other than HTTP. Like the HTTP server, it reads the file on
// each use, so that certificates and passwords can change without a restart.
type Credentials struct {
	File string // May be empty.
	// Required makes it an error if the file no longer configures authentication.
	Required bool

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
	if c.Required && !authenticates(config) {
		return nil, errAuthenticationRemoved
	}
	config.TLSConfig.SetDirectory(filepath.Dir(c.File))
	return config, nil
}

var errAuthenticationRemoved = errors.New("the web configuration no longer requires authentication, but the node listens on a non-loopback address: " +
	"restore the file, or restart the node with the new settings")

// Guard returns 503 while required authentication is missing from the file. web.Serve would let every request through.
func (c *Credentials) Guard(next http.Handler) http.Handler {
	if !c.Required {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := c.read(); errors.Is(err, errAuthenticationRemoved) {
			w.Header().Set("Retry-After", "5")
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		next.ServeHTTP(w, r)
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

type wrongPassword struct{}

func (wrongPassword) Error() string   { return "wrong user name or password" }
func (wrongPassword) HTTPStatus() int { return http.StatusUnauthorized }

// Verify returns an error if the file has users and the password is not that user's.
func (c *Credentials) Verify(user, password string) error {
	config, err := c.read()
	if err != nil || len(config.Users) == 0 {
		return err
	}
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
		return wrongPassword{}
	}
	c.verified.Store(user, digest)
	return nil
}
