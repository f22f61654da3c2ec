package admin

import (
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"

	"lockstep/configs"
	"lockstep/internal/sys/smallfile"
)

var (
	errWebPage = errors.New("requests from web pages are refused")
	errNoToken = errors.New("this is refused, because the admin port is not on loopback: set admin.token_file, or admin.tls with ca_file, on the node")
	errBypass  = errors.New("this is refused, because Kafka clients need a login or an ACL, and the admin port has no token: " +
		"make one with openssl rand -hex 32, save it in a file that only the node's user may read, name that file in admin.token_file " +
		"on all nodes, remove admin.insecure, and restart the nodes one at a time")
	errHost = errors.New("refused: the request names a host other than this node; ask by address (127.0.0.1) or as localhost")
)

// How to log in, for the text of a refusal.
const (
	withToken = "the token in the node's admin.token_file: run the command with sudo on the node's machine, pass --token-file FILE, " +
		"or set " + TokenVariable + "; other programs send the header Authorization: Bearer TOKEN"
	withCertificate = "a certificate from a CA in the node's admin.tls.ca_file: pass --admin-cert FILE and --admin-key FILE, " +
		"or set " + CertVariable + " and " + KeyVariable
)

// openRoutes are the only routes that need no login. Without one, their handlers must not name a topic, a group or a user.
var openRoutes = []string{"GET /livez", "GET /readyz", "GET /metrics", "GET /docs/{page...}", "GET /{$}"}

// Bounds on the token's length. The minimum prevents guessing.
const (
	minToken = 16
	maxToken = 4 << 10
)

// ReadToken reads the single line of a token file. An error names the file, never its content.
func ReadToken(file string) (string, error) {
	text, err := smallfile.Read(file)
	if err != nil {
		return "", fmt.Errorf("admin token: %w", err)
	}
	token := strings.TrimSpace(strings.TrimPrefix(string(text), "\ufeff"))
	if len(token) < minToken || len(token) > maxToken || strings.ContainsAny(token, " \t\r\n") {
		return "", fmt.Errorf("admin token: %s must hold one line of %d to %d characters; make one with: openssl rand -hex 32", file, minToken, maxToken)
	}
	return token, nil
}

// guard checks every request. All but openRoutes need the token or a certificate, if one of them is configured. A change must
// not come from a web page. A port on loopback only serves requests that name the machine itself. Otherwise a
// web page whose name resolves to 127.0.0.1 (DNS rebinding) would have the same origin as the node.
func (s *Server) guard(routes *http.ServeMux) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.onLoopback() && !namesLocal(r.Host) {
			writeError(w, http.StatusForbidden, errHost)
			return
		}

		changes := r.Method != http.MethodGet && r.Method != http.MethodHead
		if changes && isFromWebPage(r) {
			writeError(w, http.StatusForbidden, errWebPage)
			return
		}

		_, route := routes.Handler(r)
		if !slices.Contains(openRoutes, route) && !s.isAuthorized(r) {
			s.refuse(w, r)
			return
		}

		if changes && s.cfg.Migration.BeforeChange != nil {
			if err := s.cfg.Migration.BeforeChange(); err != nil {
				writeError(w, http.StatusInternalServerError, err)
				return
			}
		}
		routes.ServeHTTP(w, r)
	})
}

func isFromWebPage(r *http.Request) bool {
	return r.Header.Get("Origin") != "" || r.Header.Get("Sec-Fetch-Site") == "cross-site"
}

func (s *Server) onLoopback() bool {
	host, _, _ := net.SplitHostPort(s.cfg.Listen) // Open has listened there
	return configs.IsLoopback(host)
}

// hasCredentials reports whether the port has a token or a CA by which clients can log in.
func (s *Server) hasCredentials() bool { return s.cfg.Token != "" || s.cfg.Certificates }

// mayLackCredentials reports whether the port is on loopback, or was opened on purpose.
func (s *Server) mayLackCredentials() bool { return s.onLoopback() || s.cfg.Insecure }

func (s *Server) isProtected() bool { return s.cfg.Protected != nil && s.cfg.Protected() }

// isAuthorized reports whether a request may read and change everything. Either the token or a client certificate is enough.
func (s *Server) isAuthorized(r *http.Request) bool {
	switch {
	case !s.hasCredentials():
		return s.mayLackCredentials() && !s.isProtected()
	case s.cfg.Token != "" && hasToken(r, s.cfg.Token):
		return true
	}
	return s.cfg.Certificates && hasCertificate(r)
}

// missingCredentials explains a refusal by a port without a token and a CA.
func (s *Server) missingCredentials() error {
	if s.mayLackCredentials() {
		return errBypass
	}
	return errNoToken
}

// refuse responds to a request that is not authorized, and says how to log in.
func (s *Server) refuse(w http.ResponseWriter, r *http.Request) {
	if !s.hasCredentials() {
		writeError(w, http.StatusForbidden, s.missingCredentials())
		return
	}

	problem := "this needs"
	var ways []string
	if s.cfg.Token != "" {
		w.Header().Set("WWW-Authenticate", "Bearer")
		ways = append(ways, withToken)
		if r.Header.Get("Authorization") != "" {
			problem = "the token is wrong; this needs"
		}
	}
	if s.cfg.Certificates {
		ways = append(ways, withCertificate)
	}
	writeError(w, http.StatusUnauthorized, fmt.Errorf("%s %s", problem, strings.Join(ways, ". Or use ")))
}

// hasToken reports whether the request carries the token. It compares hashes, so that timing reveals neither the token's length
// nor a prefix.
func hasToken(r *http.Request, token string) bool {
	scheme, got, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	a := sha256.Sum256([]byte(strings.TrimSpace(got)))
	b := sha256.Sum256([]byte(token))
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
