package main

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"

	"herringbone/adapter/server/servertest"
)

func TestExposedNodeIsRefused(t *testing.T) {
	out, code := runAdapter("--data.dir="+t.TempDir(), "--web.listen-address=0.0.0.0:0")
	if code != 1 || !strings.Contains(out, "refusing to listen on a non-loopback address") {
		t.Errorf("exit code %d, output %q", code, out)
	}
}

func TestOpenNodeSaysSo(t *testing.T) {
	p := startNode(t, t.TempDir(), "--web.listen-address=0.0.0.0:0", "--web.insecure-allow-unauthenticated")
	p.await(t, "listening on a non-loopback address")
	_, port, _ := net.SplitHostPort(p.address)
	if _, body := get(t, "http://127.0.0.1:"+port+"/metrics"); !strings.Contains(body, "\nherringbone_web_unauthenticated 1\n") {
		t.Error("no herringbone_web_unauthenticated 1 among the metrics")
	}
}

func TestTLSAndBasicAuth(t *testing.T) {
	f := servertest.MakeWebFiles(t)
	if err := os.Chmod(f.Both, 0o644); err != nil {
		t.Fatal(err)
	}
	p := startNode(t, t.TempDir(), "--web.listen-address=0.0.0.0:0", "--web.config.file="+f.Both)
	p.await(t, "the web configuration file is readable by other users")
	_, port, _ := net.SplitHostPort(p.address)
	url := "https://127.0.0.1:" + port + "/api/v1/query?query=1"

	strict := tlsClient(&tls.Config{RootCAs: f.Roots})
	tests := map[string]struct {
		client         *http.Client
		url            string
		user, password string
		want           int // 0: no connection.
	}{
		"right password":           {strict, url, servertest.User, servertest.Password, 200},
		"wrong password":           {strict, url, servertest.User, "guess", 401},
		"unknown user":             {strict, url, "bob", servertest.Password, 401},
		"no password":              {strict, url, "", "", 401},
		"metrics need it too":      {strict, strings.Replace(url, "/api/v1/query?query=1", "/metrics", 1), "", "", 401},
		"plain text":               {strict, strings.Replace(url, "https", "http", 1), servertest.User, servertest.Password, 400},
		"client that trusts no CA": {tlsClient(&tls.Config{RootCAs: x509.NewCertPool()}), url, servertest.User, servertest.Password, 0},
		"TLS 1.1":                  {tlsClient(&tls.Config{RootCAs: f.Roots, MinVersion: tls.VersionTLS10, MaxVersion: tls.VersionTLS11}), url, servertest.User, servertest.Password, 0},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			req, err := http.NewRequest(http.MethodGet, tt.url, nil)
			if err != nil {
				t.Fatal(err)
			}
			if tt.user != "" {
				req.SetBasicAuth(tt.user, tt.password)
			}
			res, err := tt.client.Do(req)
			if err != nil {
				if tt.want != 0 {
					t.Fatal(err)
				}
				return
			}
			if code, body := readAnswer(t, res); code != tt.want {
				t.Errorf("%d %s, want %d", code, body, tt.want)
			}
		})
	}
	p.stop(t)
	if strings.Contains(p.log(), servertest.Password) {
		t.Error("the log tells the password")
	}
}

func tlsClient(c *tls.Config) *http.Client {
	return &http.Client{Transport: &http.Transport{TLSClientConfig: c, DisableKeepAlives: true}}
}
