package tlsfiles

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"slices"
	"testing"
	"time"

	"lockstep/internal/testkit/testcert"
)

func issuerOf(t *testing.T, ca *testcert.Cert) (*Issuer, error) {
	t.Helper()
	files, err := Load(Files{CertFile: ca.CertFile, KeyFile: ca.KeyFile}, func(error) {})
	if err != nil {
		t.Fatal(err)
	}
	return NewIssuer(files)
}

func TestIssuedCertificates(t *testing.T) {
	clients, ca := testcert.NewCA(t, "clients"), testcert.NewCA(t, "node")
	if _, err := issuerOf(t, ca.Issue(t, "no CA")); err == nil {
		t.Error("a certificate that is no CA's issues others")
	}
	issuer, err := issuerOf(t, ca)
	if err != nil {
		t.Fatal(err)
	}
	// Go would write this subject in another order, and drop the domain component.
	subject, _ := asn1.Marshal(pkix.RDNSequence{{{Type: asn1.ObjectIdentifier{2, 5, 4, 3}, Value: "alice,O=admins"}},
		{{Type: asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 25}, Value: "example"}}, {{Type: asn1.ObjectIdentifier{2, 5, 4, 6}, Value: "NZ"}}})
	alice := clients.Issue(t, "", func(c *x509.Certificate) {
		c.RawSubject, c.DNSNames, c.IsCA, c.BasicConstraintsValid = subject, []string{"a.example"}, true, true
	}).Leaf
	now := time.Now()
	issue := func(client *x509.Certificate, at time.Time) *x509.Certificate {
		t.Helper()
		c, err := issuer.For(client, at)
		if err == nil {
			_, err = c.Leaf.Verify(x509.VerifyOptions{Roots: ca.Pool(), CurrentTime: at, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
		}
		if err != nil {
			t.Fatal(err)
		}
		return c.Leaf
	}
	first := issue(alice, now)
	if !bytes.Equal(first.RawSubject, subject) || !slices.Equal(first.DNSNames, alice.DNSNames) || first.IsCA {
		t.Errorf("subject %s, names %v, CA %t", first.Subject, first.DNSNames, first.IsCA)
	}
	namesake := clients.Issue(t, "", func(c *x509.Certificate) { c.RawSubject = subject }).Leaf
	if issue(alice, now.Add(time.Minute)) != first || len(issue(namesake, now).DNSNames) > 0 {
		t.Error("certificates are not kept, or kept by the subject alone")
	}
	issue(alice, now.Add(2*issuedFor))
	ca.Replace(t, testcert.NewCA(t, "the node's next"))
	issue(alice, now.Add(2*issuedFor))
	for i := range maxIssued + 1 {
		name, _ := asn1.Marshal(pkix.Name{CommonName: fmt.Sprint(i)}.ToRDNSequence())
		if _, err := issuer.For(&x509.Certificate{RawSubject: name}, now); err != nil || len(issuer.issued) > maxIssued {
			t.Fatalf("%d certificates are kept: %v", len(issuer.issued), err)
		}
	}
}

func TestWhichCAEndsNext(t *testing.T) {
	now := time.Now()
	in := func(days int) *testcert.Cert {
		return testcert.NewCA(t, fmt.Sprint(days), testcert.Until(now.AddDate(0, 0, days)))
	}
	gone, soon, late := in(-1), in(10), in(400)
	for _, c := range []struct {
		cas    []*testcert.Cert
		signer *testcert.Cert
		want   *testcert.Cert
	}{
		{[]*testcert.Cert{late, soon, gone}, late, soon},
		{[]*testcert.Cert{late, gone}, late, late},
		{[]*testcert.Cert{late, gone}, gone, gone},
		{[]*testcert.Cert{gone}, late, gone},
	} {
		var cas []*x509.Certificate
		for _, ca := range c.cas {
			cas = append(cas, ca.Leaf)
		}
		if got := NextCAToExpire(cas, []*x509.Certificate{c.signer.Issue(t, "node").Leaf}, now); got != c.want.Leaf {
			t.Errorf("of %d CAs %s ends next, want %s", len(cas), got.Subject, c.want.Leaf.Subject)
		}
	}
}
