package kafkaconf

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
	"software.sslmate.com/src/go-pkcs12"

	"lockstep/internal/testkit/testcert"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func fileOf(t *testing.T, raw []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "store")
	if err := os.WriteFile(path, raw, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// jks returns a store that trusts the CA, and has the key of own unless that is nil.
func jks(t *testing.T, ca, own *testcert.Cert) []byte {
	t.Helper()
	ks, root := keystore.New(), keystore.Certificate{Type: "X.509", Content: ca.Leaf.Raw}
	err := ks.SetTrustedCertificateEntry("ca", keystore.TrustedCertificateEntry{Certificate: root})
	if err == nil && own != nil {
		err = ks.SetPrivateKeyEntry("own", keystore.PrivateKeyEntry{PrivateKey: must(x509.MarshalPKCS8PrivateKey(own.PrivateKey)),
			CertificateChain: []keystore.Certificate{{Type: "X.509", Content: own.Leaf.Raw}, root}}, []byte("key-secret"))
	}
	var out bytes.Buffer
	if err == nil {
		err = ks.Store(&out, []byte("store-secret"))
	}
	return must(out.Bytes(), err)
}

func TestStores(t *testing.T) {
	ca, stranger := testcert.NewCA(t, "ca"), testcert.NewCA(t, "stranger")
	own := ca.Issue(t, "broker")
	caPEM, certPEM, keyPEM := must(os.ReadFile(ca.CertFile)), must(os.ReadFile(own.CertFile)), must(os.ReadFile(own.KeyFile))
	oneLine := func(text ...[]byte) string { return strings.ReplaceAll(string(bytes.Join(text, nil)), "\n", " ") }
	files := func(keys, trust []byte) Properties {
		return Properties{"ssl.keystore.location": fileOf(t, keys), "ssl.truststore.location": fileOf(t, trust),
			"ssl.keystore.password": "store-secret", "ssl.truststore.password": "store-secret", "ssl.key.password": "key-secret"}
	}
	all := map[string]Properties{
		"JKS":                         files(jks(t, ca, own), jks(t, ca, nil)),
		"truststore without password": files(jks(t, ca, own), jks(t, ca, nil)),
		"PKCS12": files(must(pkcs12.Modern.Encode(own.PrivateKey, own.Leaf, []*x509.Certificate{stranger.Leaf, ca.Leaf}, "store-secret")),
			must(pkcs12.Modern.EncodeTrustStore([]*x509.Certificate{ca.Leaf}, "store-secret"))),
		"PEM file": files(bytes.Join([][]byte{caPEM, keyPEM, certPEM}, nil), caPEM),
		"PEM text": {"ssl.keystore.key": oneLine(keyPEM), "ssl.keystore.certificate.chain": oneLine(certPEM, caPEM), "ssl.truststore.certificates": oneLine(caPEM)},
	}
	delete(all["truststore without password"], "ssl.truststore.password")
	for name, p := range all {
		pair, err := p.KeyPair()
		if err != nil || !pair.Leaf.Equal(own.Leaf) || len(pair.Certificate) != 2 || !bytes.Equal(pair.Certificate[1], ca.Leaf.Raw) {
			t.Errorf("%s: the chain is not the broker's and its CA's: %v", name, err)
		}
		if trusted, err := p.Trusted(); err != nil || len(trusted) != 1 || !trusted[0].Equal(ca.Leaf) {
			t.Errorf("%s: %d are trusted: %v", name, len(trusted), err)
		}
	}
	for _, wrong := range [][2]string{{"JKS", "ssl.key.password"}, {"JKS", "ssl.keystore.password"}, {"PKCS12", "ssl.keystore.password"}} {
		p := all[wrong[0]].Of("")
		p[wrong[1]] = "wrong-secret"
		if _, err := p.KeyPair(); err == nil || !strings.Contains(err.Error(), "password") || strings.Contains(err.Error(), "-secret") {
			t.Errorf("a wrong %s: %v", wrong, err)
		}
	}
}

func TestClientChecksTheBrokersCertificate(t *testing.T) {
	ca := testcert.NewCA(t, "ca")
	own, foreign := ca.Issue(t, "in-subject.example"), testcert.NewCA(t, "ca").Issue(t, "in-subject.example")
	for _, tt := range []struct {
		host, names string
		shown       *testcert.Cert
		ok          bool
	}{
		{"127.0.0.1", "https", own, true}, {"in-subject.example", "https", own, true}, {"other.example", "https", own, false},
		{"other.example", "", own, true}, {"127.0.0.1", "https", foreign, false}, {"127.0.0.1", "", foreign, false},
	} {
		secure, _, err := ClientSecurity(Properties{"security.protocol": "ssl", "ssl.truststore.location": ca.CertFile, "ssl.endpoint.identification.algorithm": tt.names}, tt.host)
		if err != nil {
			t.Fatal(err)
		}
		if err := secure.VerifyConnection(tls.ConnectionState{PeerCertificates: []*x509.Certificate{tt.shown.Leaf}}); (err == nil) != tt.ok {
			t.Errorf("%s, names %q, own %t: %v", tt.host, tt.names, tt.shown == own, err)
		}
	}
}

// Java ignores the password of a PKCS12 truststore that has no MAC.
func TestPasswordlessTruststoreIgnoresThePassword(t *testing.T) {
	ca := testcert.NewCA(t, "ca")
	open := func(format *pkcs12.Encoder, password string) ([]*x509.Certificate, error) {
		raw := must(format.EncodeTrustStore([]*x509.Certificate{ca.Leaf}, password))
		return Properties{"ssl.truststore.location": fileOf(t, raw), "ssl.truststore.password": "changeit"}.Trusted()
	}
	if trusted, err := open(pkcs12.Passwordless, ""); err != nil || len(trusted) != 1 {
		t.Errorf("%d are trusted: %v", len(trusted), err)
	}
	for _, password := range []string{"", "store-secret"} {
		if _, err := open(pkcs12.Modern, password); err == nil {
			t.Errorf("a store with the password %q was opened with another one", password)
		}
	}
}

func TestJKSPasswordOutsideASCII(t *testing.T) {
	own := testcert.NewCA(t, "ca").Issue(t, "broker")
	ks, asJava := keystore.New(), []byte("s\xe9cret") // the library widens each byte to one of Java's characters
	err := ks.SetPrivateKeyEntry("own", keystore.PrivateKeyEntry{PrivateKey: must(x509.MarshalPKCS8PrivateKey(own.PrivateKey)),
		CertificateChain: []keystore.Certificate{{Type: "X.509", Content: own.Leaf.Raw}}}, asJava)
	var out bytes.Buffer
	if err == nil {
		err = ks.Store(&out, asJava)
	}

	p := Properties{"ssl.keystore.location": fileOf(t, must(out.Bytes(), err)), "ssl.keystore.password": "sécret"}
	if _, err := p.KeyPair(); err != nil {
		t.Error(err)
	}
}
