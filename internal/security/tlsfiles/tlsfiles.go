// Package tlsfiles reads the TLS files of listeners. The files may be replaced while the
// process runs.
package tlsfiles

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"

	"lockstep/internal/sys/smallfile"
)

// ErrClientAuth is returned by Load for an unknown client authentication.
var ErrClientAuth = errors.New("client authentication is none, requested or required")

// Values of the client authentication, as in Kafka's ssl.client.auth.
const (
	ClientAuthNone      = "none"
	ClientAuthRequested = "requested"
	ClientAuthRequired  = "required"
)

// Files names a server's PEM files. CAFile may be empty if clients need no certificate.
type Files struct {
	CertFile, KeyFile, CAFile string
	CRLFile                   string // revocation lists for the clients' certificates; may be empty
	ClientAuth                string // empty: none
}

// Server holds the newest valid content of the files. Before every handshake it checks
// whether a file has changed and reads the files again, so new files need neither a
// restart nor a signal. If new files are invalid, for example half written, the previous
// content stays in use. Open connections keep their certificate. Safe for use by many
// goroutines.
type Server struct {
	files  Files
	auth   tls.ClientAuthType
	report func(error)

	mu       sync.Mutex
	seen     []os.FileInfo // of the files in loaded
	reported string        // the last reported error, "" if there is none
	loaded   *content
}

// content is what the files held. It is immutable.
type content struct {
	config     *tls.Config
	chain, cas []*x509.Certificate

	revocations *revocations // nil without a CRLFile
}

// Load reads the files. When changed files are invalid, the server calls report with the
// error, once for each error. When it uses new files, it calls report with nil. The
// goroutine of the handshake calls report, which must not block.
func Load(f Files, report func(error)) (*Server, error) {
	s := &Server{files: f, report: report}
	switch f.ClientAuth {
	case "", ClientAuthNone:
	case ClientAuthRequested: // a client without certificate is accepted, one with a wrong certificate is not
		s.auth = tls.VerifyClientCertIfGiven
	case ClientAuthRequired:
		s.auth = tls.RequireAndVerifyClientCert
	default:
		return nil, fmt.Errorf("%w, not %q", ErrClientAuth, f.ClientAuth)
	}
	seen, err := s.stat()
	if err != nil {
		return nil, err
	}
	if s.loaded, err = s.read(); err != nil {
		return nil, err
	}
	s.seen = seen
	return s, nil
}

// Config returns the configuration for tls.Server. It serves all connections.
func (s *Server) Config() *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return s.Current(), nil },
	}
}

// Current is the configuration for one connection, with the newest usable files. It is
// not to be changed.
func (s *Server) Current() *tls.Config { return s.current().config }

func (s *Server) current() *content {
	s.mu.Lock()
	defer s.mu.Unlock()
	seen, err := s.stat()
	if err == nil {
		if slices.EqualFunc(s.seen, seen, unchanged) {
			s.reported = "" // the previous files may have been restored
			return s.loaded
		}
		var next *content
		if next, err = s.read(); err == nil {
			s.seen = seen
			s.loaded = next
			s.reported = ""
			s.report(nil)
			return next
		}
	}
	if s.reported != err.Error() {
		s.reported = err.Error()
		s.report(err)
	}
	return s.loaded
}

func (s *Server) names() []string {
	names := []string{s.files.CertFile, s.files.KeyFile}
	if s.auth != tls.NoClientCert {
		names = append(names, s.files.CAFile)
	}
	if s.files.CRLFile != "" {
		names = append(names, s.files.CRLFile)
	}
	return names
}

func (s *Server) stat() ([]os.FileInfo, error) {
	var infos []os.FileInfo
	for _, name := range s.names() {
		info, err := os.Stat(name)
		if err != nil {
			return nil, err
		}
		infos = append(infos, info)
	}
	return infos, nil
}

func unchanged(old, now os.FileInfo) bool {
	return os.SameFile(old, now) && old.ModTime().Equal(now.ModTime()) && old.Size() == now.Size()
}

func (s *Server) read() (*content, error) {
	cert, err := smallfile.KeyPair(s.files.CertFile, s.files.KeyFile)
	if err != nil {
		return nil, fmt.Errorf("certificate %s with key %s: %w", s.files.CertFile, s.files.KeyFile, err)
	}
	c := &content{config: &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{cert}, ClientAuth: s.auth,
		SessionTicketsDisabled: true}} // a resumed session would not check the certificate again
	if c.chain, err = x509.ParseCertificates(slices.Concat(cert.Certificate...)); err != nil {
		return nil, fmt.Errorf("certificate %s: %w", s.files.CertFile, err)
	}
	if s.auth != tls.NoClientCert {
		if c.cas, err = ReadCertificates(s.files.CAFile); err != nil {
			return nil, err
		}
		c.config.ClientCAs = Pool(c.cas)
	}
	if s.files.CRLFile != "" {
		if c.revocations, err = readRevocations(s.files.CRLFile); err != nil {
			return nil, err
		}
		c.config.VerifyConnection = c.revocations.verify
	}
	return c, nil
}

// ReadAuthorities reads the certificates of trusted authorities.
func ReadAuthorities(file string) (*x509.CertPool, error) {
	cas, err := ReadCertificates(file)
	return Pool(cas), err
}
