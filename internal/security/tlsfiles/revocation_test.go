package tlsfiles

import (
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/internal/testkit/testcert"
)

func signsLists(c *x509.Certificate) {
	c.IsCA, c.BasicConstraintsValid, c.ExtKeyUsage = true, true, nil
	c.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
}

// listOf returns a CA's list as DER. Its successor is due in an hour.
func listOf(t testing.TB, ca *testcert.Cert, revoked ...*testcert.Cert) []byte {
	t.Helper()
	template := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: time.Now(), NextUpdate: time.Now().Add(time.Hour)}
	for _, c := range revoked {
		template.RevokedCertificateEntries = append(template.RevokedCertificateEntries, x509.RevocationListEntry{SerialNumber: c.Leaf.SerialNumber, RevocationTime: time.Now()})
	}
	der, err := x509.CreateRevocationList(rand.Reader, template, ca.Leaf, ca.PrivateKey.(crypto.Signer))
	if err != nil {
		t.Fatal(err)
	}
	return der
}

func asPEM(lists ...[]byte) (text []byte) {
	for _, der := range lists {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: der})...)
	}
	return text
}

// admit returns the server's error for a client that presents a chain.
func admit(t *testing.T, s *Server, ca *testcert.Cert, chain ...*testcert.Cert) error {
	t.Helper()
	var presented tls.Certificate
	for _, c := range chain {
		presented.Certificate = append(presented.Certificate, c.Leaf.Raw)
		presented.PrivateKey = chain[0].PrivateKey
	}

	near, far := net.Pipe()
	defer near.Close()
	go func() {
		client := tls.Client(far, &tls.Config{RootCAs: ca.Pool(), ServerName: "127.0.0.1",
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &presented, nil }})
		_, _ = client.Read(make([]byte, 1)) // it ends with the server's side
	}()
	return tls.Server(near, s.Config()).HandshakeContext(t.Context())
}

func TestRevocationListIsCheckedAndReloaded(t *testing.T) {
	ca := testcert.NewCA(t, "root", signsLists)
	team := ca.Issue(t, "team", signsLists)
	own, ann, bob, eve := ca.Issue(t, "node"), ca.Issue(t, "ann"), ca.Issue(t, "bob"), team.Issue(t, "eve")
	file := filepath.Join(t.TempDir(), "crl")
	put(t, file, listOf(t, ca, ann))

	s, err := Load(Files{CertFile: own.CertFile, KeyFile: own.KeyFile, CAFile: ca.CertFile, CRLFile: file, ClientAuth: ClientAuthRequested}, func(error) {})
	if err != nil {
		t.Fatal(err)
	}
	expect := func(refusal string, chain ...*testcert.Cert) {
		t.Helper()
		if err := admit(t, s, ca, chain...); (err == nil) != (refusal == "") || err != nil && !strings.Contains(err.Error(), refusal) {
			t.Errorf("got %v, want %q", err, refusal)
		}
	}
	expect(`"CN=ann" is revoked`, ann)
	expect("", bob)
	expect("")
	expect(`no revocation list of the CA "CN=team"`, eve, team)

	both := asPEM(listOf(t, ca, bob), listOf(t, team))
	put(t, file, slices.Concat([]byte("\ufeff"), []byte(strings.ReplaceAll(string(both), "\n", "\r\n"))))
	expect("", ann)
	expect(`"CN=bob" is revoked`, bob)
	expect("", eve, team)

	for _, damaged := range [][]byte{nil, both[:len(both)-40], []byte("<html>not found</html>")} {
		put(t, file, damaged)
		expect(`"CN=bob" is revoked`, bob)
		expect("", eve, team)
	}

	put(t, file, asPEM(listOf(t, ca, team), listOf(t, team)))
	expect(`"CN=team" is revoked`, eve, team)

	put(t, file, listOf(t, testcert.NewCA(t, "root", signsLists)))
	expect("no revocation list", ann)

	if issuer, _ := s.OutdatedList(time.Now()); issuer != "" {
		t.Errorf("the list of %s is outdated at once", issuer)
	}
	if issuer, _ := s.OutdatedList(time.Now().Add(2 * time.Hour)); issuer != "CN=root" {
		t.Errorf("two hours later, the outdated list is that of %q", issuer)
	}
}

func FuzzParseLists(f *testing.F) {
	ca := testcert.NewCA(f, "root", signsLists)
	der := listOf(f, ca, ca.Issue(f, "ann"))
	f.Add(der)
	f.Add(asPEM(der, der))
	f.Fuzz(func(t *testing.T, raw []byte) {
		if lists, err := parseLists(raw); err == nil && len(lists) == 0 {
			t.Error("a file without a list is accepted")
		}
	})
}
