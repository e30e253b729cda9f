package workload

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"
)

// writeCertificates creates a CA and a node certificate with 2048-bit RSA keys, as the high availability guide does, and returns
// their settings for the cluster block. All nodes have the same address, so they share the certificate.
func writeCertificates(dir string) (settings string, err error) {
	caKey, caErr := rsa.GenerateKey(rand.Reader, 2048)
	nodeKey, nodeErr := rsa.GenerateKey(rand.Reader, 2048)
	if err := errors.Join(caErr, nodeErr); err != nil {
		return "", err
	}
	from, until := time.Now().Add(-time.Hour), time.Now().Add(365*Day)
	ca := &x509.Certificate{
		Subject: pkix.Name{CommonName: "herringbone-ca"}, NotBefore: from, NotAfter: until, BasicConstraintsValid: true, IsCA: true,
	}
	node := &x509.Certificate{
		Subject: pkix.Name{CommonName: "node"}, NotBefore: from, NotAfter: until, BasicConstraintsValid: true,
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	caDER, caErr := x509.CreateCertificate(rand.Reader, ca, ca, caKey.Public(), caKey)
	nodeDER, nodeErr := x509.CreateCertificate(rand.Reader, node, ca, nodeKey.Public(), caKey)
	if err := errors.Join(caErr, nodeErr); err != nil {
		return "", err
	}
	caFile, certFile, keyFile := filepath.Join(dir, "ca.crt"), filepath.Join(dir, "node.crt"), filepath.Join(dir, "node.key")
	return fmt.Sprintf("ca_file: %q, cert_file: %q, key_file: %q", caFile, certFile, keyFile), errors.Join(
		writePEM(caFile, "CERTIFICATE", caDER),
		writePEM(certFile, "CERTIFICATE", nodeDER),
		writePEM(keyFile, "RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(nodeKey)),
	)
}

func writePEM(path, kind string, der []byte) error {
	return os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600)
}
