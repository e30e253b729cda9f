// Package servertest makes web configuration files for tests.
package servertest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"
)

// WebFiles are web configuration files of every kind of protection.
type WebFiles struct {
	None, TLS, Auth, Both, ClientCerts, OptionalCerts string
	Roots                                             *x509.CertPool
}

// User and Password are those that the files with authentication know.
const (
	User     = "ann"
	Password = "correct horse"
)

// MakeWebFiles writes them into a folder of the test.
func MakeWebFiles(t *testing.T) WebFiles {
	t.Helper()
	dir := t.TempDir()
	roots := MakeCertificate(t, filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem"))
	hash, err := bcrypt.GenerateFromPassword([]byte(Password), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	tlsText := "tls_server_config:\n  cert_file: cert.pem\n  key_file: key.pem\n"
	authText := "basic_auth_users:\n  " + User + ": " + string(hash) + "\n"
	file := func(name, text string) string {
		name = filepath.Join(dir, name)
		writeFile(t, name, text)
		return name
	}
	return WebFiles{
		None:          file("none.yml", ""),
		TLS:           file("tls.yml", tlsText),
		Auth:          file("auth.yml", authText),
		Both:          file("both.yml", tlsText+authText),
		ClientCerts:   file("client.yml", tlsText+"  client_auth_type: RequireAndVerifyClientCert\n  client_ca_file: cert.pem\n"),
		OptionalCerts: file("optional.yml", tlsText+"  client_auth_type: RequestClientCert\n"),
		Roots:         roots,
	}
}

// MakeCertificate writes a certificate for 127.0.0.1 and names, signed by itself, and its key. It
// returns what a client has to trust.
func MakeCertificate(t testing.TB, certFile, keyFile string, names ...string) *x509.CertPool {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "herringbone test"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, DNSNames: names, IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, c, c, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	certPEM := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	writeFile(t, certFile, string(certPEM))
	writeFile(t, keyFile, string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(certPEM)
	return roots
}

func writeFile(t testing.TB, name, text string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}
