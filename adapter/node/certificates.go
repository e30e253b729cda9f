package node

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"log/slog"
	"math"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/adapter/config"
	"herringbone/internal/instrument"
)

// certReloader holds the TLS certificates for both ends of a connection between nodes. It checks the files at
// each handshake, so certificates can be renewed while the node runs. It is safe for concurrent use.
type certReloader struct {
	config config.ClusterConfig
	log    *slog.Logger

	mu sync.Mutex // Guards what follows.
	// contents holds the file contents from which valid was built.
	contents [3][]byte
	valid    *tls.Config
	// lastErr is the most recent error, kept so that it is logged only once.
	lastErr string
}

// certificates returns nil if there are none.
func certificates(c config.ClusterConfig) (*certReloader, error) {
	if c.CertFile == "" {
		return nil, nil
	}
	t := &certReloader{config: c, log: slog.New(slog.DiscardHandler)}
	return t, t.read()
}

// read changes nothing if it returns an error.
func (t *certReloader) read() error {
	var texts [3][]byte
	for i, file := range []struct{ key, name string }{
		{"cert_file", t.config.CertFile}, {"key_file", t.config.KeyFile}, {"ca_file", t.config.CAFile},
	} {
		text, err := os.ReadFile(file.name)
		if err == nil && cutOff(text) {
			err = fmt.Errorf("%s contains an incomplete certificate or key", file.name)
		}
		if err != nil {
			return fmt.Errorf("cluster.%s: %w", file.key, err)
		}
		texts[i] = text
	}
	if t.valid != nil && slices.EqualFunc(texts[:], t.contents[:], bytes.Equal) {
		return nil
	}
	own, err := tls.X509KeyPair(texts[0], texts[1])
	if err != nil {
		return fmt.Errorf("cluster.cert_file: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(texts[2]) {
		return fmt.Errorf("cluster.ca_file %s contains no PEM certificate", t.config.CAFile)
	}
	t.contents, t.valid = texts, &tls.Config{
		Certificates: []tls.Certificate{own}, RootCAs: roots, ClientCAs: roots,
		ClientAuth: tls.RequireAndVerifyClientCert, MinVersion: tls.VersionTLS12,
	}
	return nil
}

// cutOff reports whether the last block of a PEM file has no end: the file is being written.
func cutOff(text []byte) bool {
	for {
		block, rest := pem.Decode(text)
		if block == nil {
			return bytes.Contains(text, []byte("-----BEGIN "))
		}
		text = rest
	}
}

// current is for one handshake. Files that cannot be used, as one that is half written, leave it
// as it is.
func (t *certReloader) current() *tls.Config {
	t.mu.Lock()
	defer t.mu.Unlock()
	before, wrong := t.valid, ""
	if err := t.read(); err != nil {
		wrong = err.Error()
	}
	if wrong != "" && wrong != t.lastErr {
		t.log.Warn("could not load new certificates, keeping the previous ones", "err", wrong)
	}
	if t.lastErr = wrong; t.valid != before {
		t.log.Info("certificates reloaded", "expires", t.valid.Certificates[0].Leaf.NotAfter)
	}
	return t.valid
}

// server is for those who connect to this node.
func (t *certReloader) server() *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return t.current(), nil },
	}
}

// registerCertificate tells when the certificate ends with which this node answers others; t is
// nil if there is none.
func registerCertificate(reg prometheus.Registerer, t *certReloader) {
	instrument.New(reg, "herringbone_replicas_").GaugeFunc("certificate_remaining_seconds",
		"Seconds until this node's cluster certificate expires, or NaN if no certificate is configured.", func() float64 {
			if t == nil {
				return math.NaN()
			}
			return time.Until(t.current().Certificates[0].Leaf.NotAfter).Seconds()
		})
}

// peerDialer has short timeouts, because the other node's kernel responds even if its process is busy. The keep-alive
// closes the idle connections to a lost host after 15 seconds, rather than leaving each of them for a request to find.
var peerDialer = &net.Dialer{
	Timeout:         2 * time.Second,
	KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 10 * time.Second, Interval: time.Second, Count: 5},
}

// dial verifies the other node's certificate against serverName, or the host of address if that is empty. Only ctx limits
// the handshake. t may be nil.
func (t *certReloader) dial(ctx context.Context, address, serverName string) (net.Conn, error) {
	plain, err := peerDialer.DialContext(ctx, "tcp", address)
	if err != nil || t == nil {
		return plain, err
	}
	host, _, _ := net.SplitHostPort(address) // The dialler has accepted it.
	c := t.current().Clone()
	c.ServerName = cmp.Or(serverName, host)
	conn := tls.Client(plain, c)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = plain.Close()
		return nil, err
	}
	return conn, nil
}

// serverName returns a name that this node's certificate is valid for, unless it is valid for address. The pods of a
// Deployment need one, because they have only IP addresses. t may be nil.
func (t *certReloader) serverName(address string) string {
	if t == nil {
		return ""
	}
	host, _, _ := net.SplitHostPort(address) // The configuration has been validated.
	own := t.current().Certificates[0].Leaf
	if own.VerifyHostname(host) == nil || len(own.DNSNames) == 0 {
		return ""
	}
	return strings.Replace(own.DNSNames[0], "*", "query", 1)
}
