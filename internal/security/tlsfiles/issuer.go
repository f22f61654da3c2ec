package tlsfiles

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"sync"
	"time"
)

const (
	issuedFor = time.Hour       // how long a certificate is valid
	backdated = 5 * time.Minute // the broker's clock may be behind
	maxIssued = 4096            // certificates that are kept
)

var subjectAltName = asn1.ObjectIdentifier{2, 5, 29, 17}

// Issuer impersonates mTLS clients towards the broker. The node lacks a client's private key, so it issues a certificate with the
// same names, from a CA that the broker trusts. The broker derives the same principal. Safe for concurrent use.
type Issuer struct {
	ca  *Server
	key *ecdsa.PrivateKey // of all certificates; it never leaves the process

	mu     sync.Mutex
	by     *tls.Config // the CA that signed the cached certificates
	issued map[[sha256.Size]byte]*tls.Certificate
}

// NewIssuer returns the Issuer of a CA, whose certificate and key are the files of ca.
func NewIssuer(ca *Server) (*Issuer, error) {
	if leaf := ca.current().chain[0]; !leaf.IsCA {
		return nil, errors.New("the certificate is not that of a CA (basicConstraints CA:TRUE)")
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	return &Issuer{ca: ca, key: key}, err
}

// For returns a certificate with the subject and SANs of a verified one, copied as bytes: their text form is ambiguous.
func (i *Issuer) For(client *x509.Certificate, now time.Time) (*tls.Certificate, error) {
	template := &x509.Certificate{RawSubject: client.RawSubject, NotBefore: now.Add(-backdated), NotAfter: now.Add(issuedFor),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	names := append([]byte{}, client.RawSubject...) // DER is self-delimiting
	for _, e := range client.Extensions {
		if e.Id.Equal(subjectAltName) {
			template.ExtraExtensions = append(template.ExtraExtensions, e)
			names = append(names, e.Value...)
		}
	}
	id := sha256.Sum256(names)
	ca := i.ca.current()
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.by != ca.config || len(i.issued) >= maxIssued {
		i.by = ca.config
		i.issued = make(map[[sha256.Size]byte]*tls.Certificate)
	}
	if c := i.issued[id]; c != nil && now.After(c.Leaf.NotBefore) && c.Leaf.NotAfter.Sub(now) > issuedFor/2 {
		return c, nil
	}
	signer := ca.config.Certificates[0]
	der, err := x509.CreateCertificate(rand.Reader, template, ca.chain[0], &i.key.PublicKey, signer.PrivateKey)
	if err != nil {
		return nil, fmt.Errorf("issue a certificate for the client: %w", err)
	}
	c := &tls.Certificate{Certificate: append([][]byte{der}, signer.Certificate...), PrivateKey: i.key}
	if c.Leaf, err = x509.ParseCertificate(der); err != nil {
		return nil, fmt.Errorf("issue a certificate for the client: %w", err)
	}
	i.issued[id] = c
	return c, nil
}
