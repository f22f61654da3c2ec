package kafkaconf

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/sha1"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
	"software.sslmate.com/src/go-pkcs12"

	"lockstep/internal/sys/smallfile"
)

// store is the content of a keystore or a truststore.
type store struct {
	key   crypto.Signer
	certs []*x509.Certificate
}

// KeyPair returns the certificate and key of ssl.keystore.*, nil if none is set.
func (p Properties) KeyPair() (*tls.Certificate, error) {
	inline := strings.TrimSpace(p["ssl.keystore.key"] + "\n" + p["ssl.keystore.certificate.chain"])
	s, name, err := p.openStore("ssl.keystore", inline, true)
	if s == nil || err != nil {
		return nil, err
	}
	if s.key == nil {
		return nil, fmt.Errorf("%s has no private key", name)
	}
	i := slices.IndexFunc(s.certs, func(c *x509.Certificate) bool {
		public, ok := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
		return ok && public.Equal(s.key.Public())
	})
	if i < 0 {
		return nil, fmt.Errorf("%s has no certificate for its private key", name)
	}
	// A store may hold other certificates, and in any order.
	pair := &tls.Certificate{PrivateKey: s.key, Leaf: s.certs[i]}
	for i >= 0 {
		last := s.certs[i]
		pair.Certificate = append(pair.Certificate, last.Raw)
		s.certs = slices.DeleteFunc(s.certs, last.Equal)
		i = slices.IndexFunc(s.certs, func(c *x509.Certificate) bool { return bytes.Equal(c.RawSubject, last.RawIssuer) })
	}
	return pair, nil
}

// Trusted returns the certificates of ssl.truststore.*, nil if none is set.
func (p Properties) Trusted() ([]*x509.Certificate, error) {
	s, name, err := p.openStore("ssl.truststore", p["ssl.truststore.certificates"], false)
	if s == nil || err != nil {
		return nil, err
	}
	if len(s.certs) == 0 {
		return nil, fmt.Errorf("%s has no certificate", name)
	}
	return s.certs, nil
}

var passwordSetting = regexp.MustCompile(`password\s*[=:]`)

// openStore detects the format from the content, not from the type setting: Java also reads PKCS12 when JKS is configured.
func (p Properties) openStore(prefix, inline string, withKey bool) (s *store, name string, err error) {
	raw := []byte(inline)
	name = prefix
	location := p[prefix+".location"]
	if inline == "" {
		if location == "" {
			return nil, "", nil
		}
		if passwordSetting.MatchString(location) { // an error with the path would show it
			return nil, "", fmt.Errorf("%s.location has a password in its line: write one setting a line", prefix)
		}
		if raw, err = smallfile.Read(location); err != nil {
			return nil, "", fmt.Errorf("%s.location: %w", prefix, err)
		}
		name = fmt.Sprintf("%s %q", prefix, location)
	}
	password := p[prefix+".password"]
	switch {
	case bytes.HasPrefix(raw, []byte{0xfe, 0xed, 0xfe, 0xed}):
		s, err = readJKS(raw, password, cmp.Or(p["ssl.key.password"], password), withKey)
	case bytes.Contains(raw, []byte("-----BEGIN ")):
		s, err = readPEM(raw, withKey)
	default:
		s, err = readPKCS12(raw, password, withKey)
	}
	if err != nil {
		return nil, "", fmt.Errorf("%s cannot be read: %w", name, err)
	}
	return s, name, nil
}

// In a properties file a PEM block is one line, which encoding/pem does not read.
var pemBlock = regexp.MustCompile(`-----BEGIN ([A-Z0-9 ]+)-----([^-]*)-----END `)

func readPEM(raw []byte, withKey bool) (*store, error) {
	s := new(store)
	for _, m := range pemBlock.FindAllSubmatch(raw, -1) {
		der, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(string(m[2])), ""))
		switch kind := string(m[1]); {
		case err != nil:
		case kind == "CERTIFICATE":
			err = s.addCertificate(der)
		case !withKey:
		case kind == "ENCRYPTED PRIVATE KEY":
			err = errors.New("its PEM key is encrypted; openssl pkey decrypts it")
		case strings.HasSuffix(kind, "PRIVATE KEY"):
			err = s.setKey(der)
		}
		if err != nil {
			return nil, err
		}
	}
	return s, nil
}

func (s *store) addCertificate(der []byte) error {
	cert, err := x509.ParseCertificate(der)
	s.certs = append(s.certs, cert)
	return err
}

func (s *store) setKey(der []byte) error {
	if s.key != nil {
		return errors.New("it has several private keys")
	}
	key, err := x509.ParsePKCS8PrivateKey(der)
	if err != nil {
		key, err = x509.ParsePKCS1PrivateKey(der)
	}
	if err != nil {
		key, err = x509.ParseECPrivateKey(der)
	}
	signer, ok := key.(crypto.Signer)
	if err != nil || !ok {
		return errors.New("its private key is not RSA, EC or Ed25519")
	}
	s.key = signer
	return nil
}

// signedWithoutPassword returns a JKS file whose digest fits the empty password. Without a password Java does not check a
// truststore's digest, but the library always does. The digest ends the file, and covers the password, a fixed text and the entries.
func signedWithoutPassword(raw []byte) []byte {
	entries := raw[:max(0, len(raw)-sha1.Size)]
	digest := sha1.Sum(slices.Concat([]byte("Mighty Aphrodite"), entries))
	return slices.Concat(entries, digest[:])
}

// jksPassword returns a password as the library expects it, with one byte for each of Java's characters. The library cannot
// represent a character above U+00FF, so such a password fails like a wrong one.
func jksPassword(password string) []byte {
	var narrow []byte
	for _, c := range password {
		narrow = append(narrow, byte(c))
	}
	return narrow
}

func readJKS(raw []byte, password, keyPassword string, withKey bool) (*store, error) {
	ks := keystore.New(keystore.WithOrderedAliases(), keystore.WithCaseExactAliases())
	if !withKey && password == "" {
		raw = signedWithoutPassword(raw)
	}
	if err := ks.Load(bytes.NewReader(raw), jksPassword(password)); err != nil {
		return nil, fmt.Errorf("check its password: %w", err)
	}
	s := new(store)
	var errs []error
	for _, alias := range ks.Aliases() {
		chain, _ := ks.GetPrivateKeyEntryCertificateChain(alias) // none for another kind of entry
		switch trusted, err := ks.GetTrustedCertificateEntry(alias); {
		case err == nil && !withKey:
			chain = []keystore.Certificate{trusted.Certificate}
		case err != nil && !withKey:
			chain = chain[:min(1, len(chain))] // Java trusts only a key's own certificate
		case err != nil:
			entry, err := ks.GetPrivateKeyEntry(alias, jksPassword(keyPassword))
			if err != nil {
				return nil, fmt.Errorf("check ssl.key.password: %w", err)
			}
			errs = append(errs, s.setKey(entry.PrivateKey))
		}
		for _, c := range chain {
			errs = append(errs, s.addCertificate(c.Content))
		}
	}
	return s, errors.Join(errs...)
}

func readPKCS12(raw []byte, password string, withKey bool) (*store, error) {
	if !withKey {
		certs, err := pkcs12.DecodeTrustStore(raw, password)
		if err != nil && !errors.Is(err, pkcs12.ErrIncorrectPassword) {
			// Java ignores the password of a store without a MAC, but the library accepts only the empty one.
			certs, err = pkcs12.DecodeTrustStore(raw, "")
		}
		if err == nil {
			return &store{certs: certs}, nil
		}
	}
	key, first, others, err := pkcs12.DecodeChain(raw, password)
	if err != nil {
		return nil, fmt.Errorf("it is not JKS, PKCS12 or PEM, or its password is wrong: %w", err)
	}
	if !withKey && len(others) > 0 {
		// Java trusts only certificates with a certain attribute, which the library does not expose.
		return nil, errors.New("it has a private key and several certificates: export the trusted ones with keytool -exportcert -rfc")
	}
	signer, _ := key.(crypto.Signer)
	return &store{key: signer, certs: append([]*x509.Certificate{first}, others...)}, nil
}
