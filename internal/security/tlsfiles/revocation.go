package tlsfiles

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"sync"
	"time"

	"lockstep/internal/sys/smallfile"
)

// revocationList is one CA's list of revoked certificates.
type revocationList struct {
	signed  *pkix.CertificateList
	serials map[string]bool
}

// revocations are the lists of one file. Safe for concurrent use.
type revocations struct {
	lists []*revocationList

	mu   sync.Mutex
	byCA map[string][]*revocationList // by the CA's certificate; checking the signature of a long list takes milliseconds
}

// maxCachedCAs bounds byCA, because clients send their own intermediate CAs.
const maxCachedCAs = 1024

func readRevocations(file string) (*revocations, error) {
	raw, err := smallfile.Read(file)
	if err != nil {
		return nil, err
	}
	lists, err := parseLists(raw)
	if err != nil {
		return nil, fmt.Errorf("%s is not a complete certificate revocation list, as PEM or DER: %w", file, err)
	}
	return &revocations{lists: lists}, nil
}

// parseLists reads PEM with one or more lists, or DER with one. x509.ParseRevocationList refuses version 1, which openssl ca writes
// unless it has a crlnumber file.
func parseLists(raw []byte) (lists []*revocationList, err error) {
	const begin = "-----BEGIN X509 CRL-----"

	encoded := [][]byte{raw}
	if count := bytes.Count(raw, []byte(begin)); count > 0 {
		encoded = nil
		for block, rest := pem.Decode(bytes.TrimPrefix(raw, []byte("\ufeff"))); block != nil; block, rest = pem.Decode(rest) {
			if block.Type == "X509 CRL" {
				encoded = append(encoded, block.Bytes)
			}
		}
		if len(encoded) < count { // pem.Decode skips a damaged block
			return nil, fmt.Errorf("only %d of its %d lists can be read", len(encoded), count)
		}
	}

	for _, der := range encoded {
		signed, err := x509.ParseDERCRL(der) //nolint:staticcheck // see above
		if err != nil {
			return nil, errNoList
		}
		l := &revocationList{signed: signed, serials: make(map[string]bool)}
		for _, revoked := range signed.TBSCertList.RevokedCertificates {
			l.serials[revoked.SerialNumber.String()] = true
		}
		lists = append(lists, l)
	}
	return lists, nil
}

var errNoList = errors.New("it has another format")

// of returns the lists that a CA has signed.
func (r *revocations) of(ca *x509.Certificate) []*revocationList {
	r.mu.Lock()
	defer r.mu.Unlock()
	if lists, isKnown := r.byCA[string(ca.Raw)]; isKnown {
		return lists
	}

	var lists []*revocationList
	for _, l := range r.lists {
		if ca.CheckCRLSignature(l.signed) == nil { //nolint:staticcheck // see parseLists
			lists = append(lists, l)
		}
	}
	if r.byCA == nil || len(r.byCA) >= maxCachedCAs {
		r.byCA = make(map[string][]*revocationList)
	}
	r.byCA[string(ca.Raw)] = lists
	return lists
}

// verify accepts a client if one of its verified chains passes. A client without a certificate has no chain.
func (r *revocations) verify(s tls.ConnectionState) (err error) {
	for _, chain := range s.VerifiedChains {
		if err = r.verifyChain(chain); err == nil {
			return nil
		}
	}
	return err
}

// verifyChain needs a list from each CA of the chain, as Java does: without one, it is unknown whether a certificate is revoked.
func (r *revocations) verifyChain(chain []*x509.Certificate) error {
	for i, ca := range chain[1:] {
		cert := chain[i]
		lists := r.of(ca)
		if len(lists) == 0 {
			return fmt.Errorf("ssl.crl_file has no revocation list of the CA %.100q", ca.Subject)
		}
		for _, l := range lists {
			if l.serials[cert.SerialNumber.String()] {
				return fmt.Errorf("the certificate %.100q is revoked", cert.Subject)
			}
		}
	}
	return nil
}

// OutdatedList returns the issuer of a revocation list whose successor was due before now, or "". Such a list stays in use.
func (s *Server) OutdatedList(now time.Time) (issuer string, due time.Time) {
	r := s.current().revocations
	if r == nil {
		return "", due
	}
	for _, l := range r.lists {
		if next := l.signed.TBSCertList.NextUpdate; !next.IsZero() && now.After(next) {
			return l.signed.TBSCertList.Issuer.String(), next
		}
	}
	return "", due
}
