package node

import (
	"bytes"
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"herringbone/adapter/config"
	"herringbone/adapter/server/servertest"
)

// TestCertificatesRenewed: nodes that run connect with what the files of the certificates hold, or
// held before if that cannot be used.
func TestCertificatesRenewed(t *testing.T) {
	dir := t.TempDir()
	cert, key := filepath.Join(dir, "node.crt"), filepath.Join(dir, "node.key")
	c := config.ClusterConfig{CertFile: cert, KeyFile: key, CAFile: cert} // It has signed itself.
	servertest.MakeCertificate(t, cert, key)
	var logged bytes.Buffer
	answering, err := certificates(c)
	if err != nil {
		t.Fatal(err)
	}
	answering.log = slog.New(slog.NewTextHandler(&logged, nil))
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	s.Listener = tls.NewListener(s.Listener, answering.server())
	s.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, 0)
	s.Start()
	defer s.Close()
	asking, err := certificates(c)
	if err != nil {
		t.Fatal(err)
	}
	hc := &http.Client{Transport: &http.Transport{DialTLSContext: func(ctx context.Context, _, address string) (net.Conn, error) { return asking.dial(ctx, address, "") }}}
	// connect returns the certificate of the other side.
	connect := func(hc *http.Client) ([]byte, error) {
		hc.CloseIdleConnections()
		resp, err := hc.Get("https://" + s.Listener.Addr().String())
		if err != nil {
			return nil, err
		}
		return resp.TLS.PeerCertificates[0].Raw, resp.Body.Close()
	}
	first, err := connect(hc)
	if err != nil {
		t.Fatal(err)
	}
	before := asking.current()

	whole, err := os.ReadFile(cert)
	if err != nil {
		t.Fatal(err)
	}
	servertest.MakeCertificate(t, filepath.Join(dir, "next.crt"), filepath.Join(dir, "next.key"))
	next, err := os.ReadFile(filepath.Join(dir, "next.crt"))
	if err != nil {
		t.Fatal(err)
	}
	told := func() int {
		answering.mu.Lock()
		defer answering.mu.Unlock()
		return strings.Count(logged.String(), "could not load new certificates")
	}
	for i, wrong := range []struct {
		name string
		text []byte
	}{
		{"half written", whole[:len(whole)/2]},
		{"empty", nil},
		{"followed by half of another one", append(whole[:len(whole):len(whole)], next[:len(next)/2]...)},
		{"without its key", next},
	} {
		if err := os.WriteFile(cert, wrong.text, 0o600); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if got, err := connect(hc); err != nil || !bytes.Equal(got, first) {
				t.Errorf("a certificate that is %s: %v", wrong.name, err)
			}
		}
		if n := told(); n != i+1 { // Once each.
			t.Errorf("%d lines after a certificate that is %s", n, wrong.name)
		}
	}

	if err := os.Rename(filepath.Join(dir, "next.key"), key); err != nil {
		t.Fatal(err)
	}
	if got, err := connect(hc); err != nil || bytes.Equal(got, first) {
		t.Errorf("new files are not used: %v", err)
	}
	before = before.Clone()
	before.RootCAs = asking.current().RootCAs
	if _, err := connect(&http.Client{Transport: &http.Transport{TLSClientConfig: before}}); err == nil {
		t.Error("who has a certificate that is trusted no more is answered")
	}
}

func TestCertificateRemaining(t *testing.T) {
	dir := t.TempDir()
	cert, key := filepath.Join(dir, "node.crt"), filepath.Join(dir, "node.key")
	servertest.MakeCertificate(t, cert, key) // For an hour.
	own, err := certificates(config.ClusterConfig{CertFile: cert, KeyFile: key, CAFile: cert})
	if err != nil {
		t.Fatal(err)
	}
	reg := prometheus.NewRegistry()
	registerCertificate(reg, own)
	if n, err := testutil.GatherAndCount(reg, "herringbone_replicas_certificate_remaining_seconds"); n != 1 || err != nil {
		t.Fatal(n, err)
	}
	all, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	if got := all[0].Metric[0].Gauge.GetValue(); got <= 0 || got > time.Hour.Seconds() {
		t.Errorf("%v seconds remain", got)
	}
}

// A query-only node is verified by the name that it announces if its certificate does not cover its address.
func TestAnnouncedServerName(t *testing.T) {
	cert, key := filepath.Join(t.TempDir(), "node.crt"), filepath.Join(t.TempDir(), "node.key")
	servertest.MakeCertificate(t, cert, key, "*.nodes.test")
	trust, err := certificates(config.ClusterConfig{CertFile: cert, KeyFile: key, CAFile: cert})
	if err != nil {
		t.Fatal(err)
	}
	s := httptest.NewUnstartedServer(http.NotFoundHandler())
	s.Listener = tls.NewListener(s.Listener, trust.server())
	s.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, 0)
	s.Start()
	defer s.Close()
	address := strings.Replace(s.Listener.Addr().String(), "127.0.0.1", "localhost", 1)
	for i, name := range []string{trust.serverName(address), "", "other.test"} {
		c, err := trust.dial(t.Context(), address, name)
		if err == nil {
			c.Close()
		}
		if (err == nil) != (i == 0) {
			t.Errorf("server name %q: %v", name, err)
		}
	}
}
