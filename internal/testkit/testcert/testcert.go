// Package testcert makes CAs and certificates for tests.
package testcert

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Cert is a certificate with its key, in memory and in PEM files.
type Cert struct {
	tls.Certificate
	CertFile, KeyFile string
}

// A Change edits a certificate before it is signed.
type Change func(*x509.Certificate)

// Until sets when a certificate expires. The default is a year from now.
func Until(end time.Time) Change {
	return func(c *x509.Certificate) { c.NotBefore, c.NotAfter = end.AddDate(-2, 0, 0), end }
}

// NewCA returns a CA that signs itself.
func NewCA(t testing.TB, name string, changes ...Change) *Cert {
	t.Helper()
	return sign(t, nil, name, &x509.Certificate{IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}, changes)
}

// Issue returns a certificate of the CA for clients, and for servers at 127.0.0.1.
func (ca *Cert) Issue(t testing.TB, name string, changes ...Change) *Cert {
	t.Helper()
	return sign(t, ca, name, &x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}}, changes)
}

// Pool returns a pool that trusts the CA alone.
func (ca *Cert) Pool() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AddCert(ca.Leaf)
	return pool
}

// Replace puts the files of next in the place of c's, as a renewal does.
func (c *Cert) Replace(t testing.TB, next *Cert) {
	t.Helper()
	check(t, os.Rename(next.KeyFile, c.KeyFile))
	check(t, os.Rename(next.CertFile, c.CertFile))
	c.Certificate = next.Certificate
}

func sign(t testing.TB, ca *Cert, name string, template *x509.Certificate, changes []Change) *Cert {
	t.Helper()
	template.Subject = pkix.Name{CommonName: name}
	Until(time.Now().AddDate(1, 0, 0))(template)
	for _, change := range changes {
		change(template)
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(t, err)
	parent, signer := template, any(key)
	if ca != nil {
		parent, signer = ca.Leaf, ca.PrivateKey
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, &key.PublicKey, signer)
	check(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	check(t, err)
	dir := t.TempDir()
	c := &Cert{CertFile: filepath.Join(dir, "cert.pem"), KeyFile: filepath.Join(dir, "key.pem")}
	check(t, os.WriteFile(c.CertFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
	check(t, os.WriteFile(c.KeyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), 0o600))
	c.Certificate, err = tls.LoadX509KeyPair(c.CertFile, c.KeyFile)
	check(t, err)
	return c
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
