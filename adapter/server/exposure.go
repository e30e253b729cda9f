package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"

	"github.com/prometheus/exporter-toolkit/web"
	"go.yaml.in/yaml/v3"
	"golang.org/x/crypto/bcrypt"

	"herringbone/internal/human"
)

// Exposure says how --web.config.file protects the HTTP server.
type Exposure struct {
	tls  bool
	auth bool // Passwords, tokens, or client certificates that are verified.

	users bool // The file has passwords.
}

// ReadExposure checks the web configuration file and says how it protects the server.
// Without a file there is no protection.
func ReadExposure(name string) (Exposure, error) {
	if name == "" {
		return Exposure{}, nil
	}
	text, err := os.ReadFile(name)
	if err != nil {
		return Exposure{}, fmt.Errorf("read web configuration: %w", err)
	}
	var c web.Config
	parseErr := yaml.Unmarshal(text, &c)
	for user, hash := range c.Users {
		if _, err := bcrypt.Cost([]byte(hash)); err != nil {
			return Exposure{}, fmt.Errorf("web configuration %s: the password of user %q in basic_auth_users is not a bcrypt hash: generate one with htpasswd -nBC 10 USERNAME", name, user)
		}
	}
	if err := cmp.Or(web.Validate(name), parseErr); err != nil {
		return Exposure{}, fmt.Errorf("web configuration %s: %s", name, human.YAML(err.Error()))
	}
	e := Exposure{tls: c.TLSConfig.IsEnabled()}
	e.users = len(c.Users) > 0
	e.auth = authenticates(&c)
	return e, nil
}

func authenticates(c *web.Config) bool {
	return len(c.Users) > 0 || requiresCertificate(c)
}

func requiresCertificate(c *web.Config) bool {
	return c.TLSConfig.IsEnabled() && c.TLSConfig.ClientAuth == "RequireAndVerifyClientCert"
}

// NeedProtection reports whether any of the addresses is allowed only with TLS and authentication.
func NeedProtection(ctx context.Context, insecure bool, addresses ...string) bool {
	return slices.ContainsFunc(addresses, func(address string) bool {
		_, err := Exposure{}.Check(ctx, address, insecure)
		return errors.Is(err, errExposed)
	})
}

// WithTokens is e for a node that asks for tokens itself. It is an error if the file has passwords: a request
// has one Authorization header, and cannot send both.
func (e Exposure) WithTokens() (Exposure, error) {
	if e.users {
		return e, errors.New("tenants.mode: token cannot be combined with basic_auth_users in --web.config.file, because both use the Authorization header: " +
			"remove the users from that file and give each a token, which can be sent as the password")
	}
	e.auth = true
	return e, nil
}

// OnlyTLS reports whether the file configures TLS but no authentication.
func (e Exposure) OnlyTLS() bool { return e.tls && !e.auth }

// WarnReadable warns of a file with password hashes or keys that other users of
// the machine can read. Group access is allowed, because the service reads files in /etc through its group.
func WarnReadable(name string, log *slog.Logger) {
	if name == "" {
		return
	}
	st, err := os.Stat(name)
	if err == nil && st.Mode().Perm()&0o007 != 0 {
		log.Warn("the web configuration file is readable by other users", "file", name, "mode", st.Mode().Perm())
	}
}

var errExposed = errors.New("refusing to listen on a non-loopback address without TLS and authentication: " +
	"configure both in --web.config.file (tenants.mode: token also counts as authentication), or set --web.insecure-allow-unauthenticated")

// Check refuses addresses that other machines can reach, unless e protects them or
// insecure allows it. open reports that only insecure allowed it.
func (e Exposure) Check(ctx context.Context, address string, insecure bool) (open bool, err error) {
	local, err := isLoopback(ctx, address)
	switch {
	case err != nil:
		return false, err
	case local || e.tls && e.auth:
		return false, nil
	case insecure:
		return true, nil
	}
	return false, fmt.Errorf("%s: %w", address, errExposed)
}

// CheckInternal refuses an address for calls between nodes that other machines can reach,
// unless certificates protect it or insecure allows it.
func CheckInternal(ctx context.Context, address string, certificates, insecure bool) error {
	if certificates || insecure {
		return nil
	}
	local, err := isLoopback(ctx, address)
	if err == nil && !local {
		err = errors.New("refusing to listen on a non-loopback address without certificates")
	}
	return err
}

// isLoopback reports whether address ("host:port") can be reached from this
// machine only. A name must resolve to loopback addresses alone.
func isLoopback(ctx context.Context, address string) (bool, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return false, fmt.Errorf("invalid listen address: %w", err)
	}
	if host == "" {
		return false, nil // Every address of the machine.
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return false, fmt.Errorf("invalid listen address: %w", err)
	}
	for _, ip := range ips {
		if !ip.Unmap().IsLoopback() {
			return false, nil
		}
	}
	return true, nil
}
