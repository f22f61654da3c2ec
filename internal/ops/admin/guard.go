package admin

import (
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"

	"lockstep/configs"
)

var (
	errWebPage = errors.New("requests from web pages are refused")
	errToken   = errors.New("this needs the node's admin token: pass --token-file FILE or set LOCKSTEP_ADMIN_TOKEN, with what the node's admin.token_file holds")
	errCert    = errors.New("this needs a certificate from a CA in the node's admin.tls.ca_file: pass --admin-cert FILE and --admin-key FILE, or set LOCKSTEP_ADMIN_CERT and LOCKSTEP_ADMIN_KEY")
	errEither  = errors.New("this needs the node's admin token (--token-file FILE or LOCKSTEP_ADMIN_TOKEN), or a certificate from a CA in the node's admin.tls.ca_file (--admin-cert FILE and --admin-key FILE, or LOCKSTEP_ADMIN_CERT and LOCKSTEP_ADMIN_KEY)")
	errNoToken = errors.New("changes are refused here: this admin port is not on loopback; set admin.token_file, or admin.tls with ca_file, on the node")
	errHost    = errors.New("refused: the request names a host other than this node; ask by address (127.0.0.1) or as localhost")
)

// Bounds on the token's length. The minimum prevents guessing.
const (
	minToken = 16
	maxToken = 4 << 10
)

// ReadToken reads the single line of a token file. An error names the file, never its content.
func ReadToken(file string) (string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return "", fmt.Errorf("admin token: %w", err)
	}
	token := strings.TrimSpace(strings.TrimPrefix(string(text), "\ufeff"))
	if len(token) < minToken || len(token) > maxToken || strings.ContainsAny(token, " \t\r\n") {
		return "", fmt.Errorf("admin token: %s must hold one line of %d to %d characters; make one with: openssl rand -hex 32", file, minToken, maxToken)
	}
	return token, nil
}

// guard checks every request. A change needs the token or a certificate, if one of them is configured, and must
// not come from a web page. A port on loopback only serves requests that name the machine itself. Otherwise a
// web page whose name resolves to 127.0.0.1 (DNS rebinding) would have the same origin as the node.
func (s *Server) guard(next http.Handler) http.Handler {
	host, _, _ := net.SplitHostPort(s.cfg.Listen) // Open has listened there
	local := configs.IsLoopback(host)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if local && !namesLocal(r.Host) {
			writeError(w, http.StatusForbidden, errHost)
			return
		}
		if r.Method == http.MethodGet || r.Method == http.MethodHead {
			next.ServeHTTP(w, r)
			return
		}
		if r.Header.Get("Origin") != "" || r.Header.Get("Sec-Fetch-Site") == "cross-site" {
			writeError(w, http.StatusForbidden, errWebPage)
			return
		}
		if code, err := s.authorizeChange(r, local); err != nil {
			s.writeRefusal(w, code, err)
			return
		}
		if s.cfg.Migration.BeforeChange != nil {
			if err := s.cfg.Migration.BeforeChange(); err != nil {
				writeError(w, http.StatusInternalServerError, err)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

func (s *Server) writeRefusal(w http.ResponseWriter, code int, err error) {
	if s.cfg.Token != "" {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	writeError(w, code, err)
}

// authorizeChange authorizes a mutating request. Either the token or a client certificate is enough.
func (s *Server) authorizeChange(r *http.Request, local bool) (code int, err error) {
	token, certificates := s.cfg.Token != "", s.cfg.Certificates
	switch {
	case !token && !certificates && !local && !s.cfg.Insecure:
		return http.StatusForbidden, errNoToken
	case !token && !certificates, token && hasToken(r, s.cfg.Token), certificates && hasCertificate(r):
		return 0, nil
	case token && certificates:
		return http.StatusUnauthorized, errEither
	case certificates:
		return http.StatusUnauthorized, errCert
	}
	return http.StatusUnauthorized, errToken
}

// hasToken reports whether the request carries the token. It compares hashes, so that timing reveals neither the token's length
// nor a prefix.
func hasToken(r *http.Request, token string) bool {
	scheme, got, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	a, b := sha256.Sum256([]byte(strings.TrimSpace(got))), sha256.Sum256([]byte(token))
	return strings.EqualFold(scheme, "Bearer") && subtle.ConstantTimeCompare(a[:], b[:]) == 1
}

// namesLocal reports whether a Host header is localhost or an IP address, which DNS rebinding cannot produce.
func namesLocal(hostport string) bool {
	host, _, err := net.SplitHostPort(hostport)
	if err != nil {
		host = strings.Trim(hostport, "[]")
	}
	return strings.EqualFold(host, "localhost") || net.ParseIP(host) != nil
}
