package setup

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"software.sslmate.com/src/go-pkcs12"

	"lockstep/internal/security/tlsfiles"
	"lockstep/internal/sys/smallfile"
)

const (
	day    = 24 * time.Hour
	caLife = 3650 * day
	// backdated allows for machines whose clocks are behind.
	backdated = time.Hour
	// expiryWarning is how long before a certificate expires the nodes start to warn.
	expiryWarning = 30 * day
)

// secret returns 256 random bits as text.
func secret() string {
	b := make([]byte, 32)
	_, _ = rand.Read(b) // it never fails
	return hex.EncodeToString(b)
}

// sign makes a key and its certificate. Without a CA the certificate signs itself.
func sign(ca *tls.Certificate, template *x509.Certificate, life time.Duration) (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	template.NotBefore = now.Add(-backdated)
	template.NotAfter = now.Add(life)
	parent := &tls.Certificate{Leaf: template, PrivateKey: key}
	if ca != nil {
		parent = ca
		if ca.Leaf.NotAfter.Before(template.NotAfter) {
			template.NotAfter = ca.Leaf.NotAfter
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent.Leaf, key.Public(), parent.PrivateKey)
	if err != nil {
		return nil, fmt.Errorf("make the certificate of %s: %w", template.Subject.CommonName, err)
	}
	leaf, err := x509.ParseCertificate(der)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}, err
}

func newCA(name string) (*tls.Certificate, error) {
	return sign(nil, &x509.Certificate{Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature}, caLife)
}

// issue makes a certificate for hosts. The first is also its subject.
func issue(ca *tls.Certificate, life time.Duration, hosts []string, usage ...x509.ExtKeyUsage) (*tls.Certificate, error) {
	t := &x509.Certificate{Subject: pkix.Name{CommonName: hosts[0][:min(64, len(hosts[0]))]}, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: append(usage, x509.ExtKeyUsageServerAuth)}
	for _, host := range slices.Compact(slices.Sorted(slices.Values(hosts))) {
		if ip := net.ParseIP(host); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
		} else {
			t.DNSNames = append(t.DNSNames, host)
		}
	}
	return sign(ca, t, life)
}

// loadCA reads a CA that can still sign.
func loadCA(certFile, keyFile string) (*tls.Certificate, error) {
	ca, err := smallfile.KeyPair(certFile, keyFile)
	switch {
	case err != nil:
		return nil, fmt.Errorf("the CA %s with its key %s: %w", certFile, keyFile, err)
	case !ca.Leaf.IsCA:
		return nil, fmt.Errorf("%s is not the certificate of a CA: name the one that signs the broker's", certFile)
	case time.Until(ca.Leaf.NotAfter) < expiryWarning:
		return nil, fmt.Errorf(`the CA %s is valid only until %s: roll out another, as "A new CA" in docs/operating/certificates.md says`, certFile, ca.Leaf.NotAfter.Format(time.DateOnly))
	}
	return &ca, nil
}

func certificatePEM(chain ...[]byte) (text []byte) {
	for _, der := range chain {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	return text
}

// putPair adds a certificate and its key.
func (t tree) putPair(certName, keyName string, pair *tls.Certificate) error {
	der, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	if err != nil {
		return fmt.Errorf("write %s: %w", keyName, err)
	}
	t[certName] = certificatePEM(pair.Certificate...)
	t[keyName] = pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
	return nil
}

// signers holds the CAs that issue and renew certificates.
type signers struct {
	ca    *tls.Certificate
	trust []byte // the CAs that nodes trust; during a change there are two
	// listenerCA is a CA that the clients trust, or nil.
	listenerCA *tls.Certificate
	life       time.Duration
}

// putNodeCertificate adds the node's certificate for Raft connections and the admin port.
func (s signers) putNodeCertificate(t tree, n Node) error {
	pair, err := issue(s.ca, s.life, []string{n.peerName(), n.Name, "localhost", "127.0.0.1", "::1"}, x509.ExtKeyUsageClientAuth)
	if err != nil {
		return err
	}
	t[caFile] = s.trust
	return t.putPair(nodeCert, nodeKey, pair)
}

// putListenerCertificate adds a certificate that listenerCA signs.
func (s signers) putListenerCertificate(t tree, hosts []string) error {
	pair, err := issue(s.listenerCA, s.life, hosts)
	if err != nil {
		return err
	}
	pair.Certificate = append(pair.Certificate, s.listenerCA.Certificate...) // clients may trust only its root
	return t.putPair(listenerCert, listenerKey, pair)
}

// validUntil returns the date on which the first of the certificates for nodes and listeners in the tree expires.
func (t tree) validUntil() string {
	var all []*x509.Certificate
	for name, data := range t {
		block, _ := pem.Decode(data)
		if block == nil || !strings.HasSuffix(name, nodeCert) && !strings.HasSuffix(name, listenerCert) {
			continue
		}
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			all = append(all, cert)
		}
	}
	return tlsfiles.FirstToExpire(all).NotAfter.UTC().Format(time.DateOnly) // every folder has a node's certificate
}

func hostsOf(c *x509.Certificate) []string {
	hosts := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		hosts = append(hosts, ip.String())
	}
	return hosts
}

func covers(c *x509.Certificate, hosts []string) bool {
	return !slices.ContainsFunc(hosts, func(host string) bool { return c.VerifyHostname(host) != nil })
}

// putIssuer adds the node's CA for broker.client_certificates, and the broker's keystore and truststore. The stores are PKCS12,
// because Kafka rejects PEM if another listener's store has a password.
func (t tree) putIssuer(n Node, brokerHost, storePassword string) error {
	ca, err := newCA("clients of " + n.peerName())
	if err != nil {
		return err
	}
	server, err := issue(ca, caLife, []string{brokerHost})
	if err != nil {
		return err
	}
	if t[brokerKeystore], err = pkcs12.Modern.Encode(server.PrivateKey, server.Leaf, nil, storePassword); err != nil {
		return fmt.Errorf("write %s: %w", brokerKeystore, err)
	}
	if t[brokerTrust], err = pkcs12.Modern.EncodeTrustStore([]*x509.Certificate{ca.Leaf}, storePassword); err != nil {
		return fmt.Errorf("write %s: %w", brokerTrust, err)
	}
	return t.putPair(issuerCert, issuerKey, ca)
}
