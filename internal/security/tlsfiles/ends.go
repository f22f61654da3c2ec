package tlsfiles

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"time"

	"lockstep/internal/sys/smallfile"
)

// ReadCertificates reads all certificates of a PEM file. It has at least one.
func ReadCertificates(file string) ([]*x509.Certificate, error) {
	text, err := smallfile.Read(file)
	if err != nil {
		return nil, err
	}
	var certs []*x509.Certificate
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil && block.Type == "CERTIFICATE" { // as x509.CertPool reads them
			certs = append(certs, cert)
		}
	}
	if len(certs) == 0 {
		return nil, fmt.Errorf("%s holds no PEM certificate", file)
	}
	return certs, nil
}

// Pool returns a pool that trusts the CAs.
func Pool(cas []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, ca := range cas {
		pool.AddCert(ca)
	}
	return pool
}

// FirstToExpire returns the certificate of a chain that expires first, nil if there is none.
func FirstToExpire(chain []*x509.Certificate) *x509.Certificate {
	if len(chain) == 0 {
		return nil
	}
	return slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
}

// NextCAToExpire returns the CA that expires next. CA files often keep expired ones, so those count only if the node's own chain
// needs one, or if all have expired.
func NextCAToExpire(cas, own []*x509.Certificate, now time.Time) *x509.Certificate {
	valid := slices.DeleteFunc(slices.Clone(cas), func(ca *x509.Certificate) bool { return now.After(ca.NotAfter) })
	if len(own) > 0 {
		signs := func(ca *x509.Certificate) bool { return own[len(own)-1].CheckSignatureFrom(ca) == nil }
		if i := slices.IndexFunc(cas, signs); i >= 0 && !slices.ContainsFunc(valid, signs) {
			return cas[i]
		}
	}
	if len(valid) == 0 {
		return FirstToExpire(cas)
	}
	return FirstToExpire(valid)
}

// Ends returns the certificate of the server's chain, and the CA (nil if none), that expire first.
func (s *Server) Ends(now time.Time) (own, ca *x509.Certificate) {
	l := s.current()
	return FirstToExpire(l.chain), NextCAToExpire(l.cas, l.chain, now)
}
