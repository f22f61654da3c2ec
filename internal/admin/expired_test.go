package admin

import (
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"lockstep/internal/testkit/testcert"
)

func TestExpiredCertificatesAreNamed(t *testing.T) {
	past, future := testcert.Until(time.Now().Add(-time.Hour)), testcert.Until(time.Now().Add(time.Hour))
	for name, tc := range map[string]struct {
		ca, node, client testcert.Change
		what, next       string
	}{
		"the node's":          {future, past, future, "the node's certificate", "lockstep init renew"},
		"the CA":              {past, future, future, "the node's CA", "A new CA"},
		"the CA and the node": {past, past, future, "the node's CA", "A new CA"},
		"the client's":        {future, future, past, "--admin-cert", "have a new one issued"},
	} {
		t.Run(name, func(t *testing.T) {
			ca := testcert.NewCA(t, "ca", tc.ca)
			node, operator := ca.Issue(t, "node", tc.node), ca.Issue(t, "operator", tc.client)
			pair, err := tls.LoadX509KeyPair(node.CertFile, node.KeyFile)
			if err != nil {
				t.Fatal(err)
			}
			s := httptest.NewUnstartedServer(http.NotFoundHandler())
			s.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientCAs: ca.Pool(), ClientAuth: tls.VerifyClientCertIfGiven}
			s.Config.ErrorLog = log.New(io.Discard, "", 0)
			s.StartTLS()
			defer s.Close()

			secure, err := ClientTLS(ca.CertFile, operator.CertFile, operator.KeyFile)
			if err != nil {
				t.Fatal(err)
			}
			c := NewClient(secure)
			defer c.Close()
			_, err = c.Partitions(t.Context(), s.Listener.Addr().String())
			if !errors.Is(err, ErrExpired) || !strings.Contains(err.Error(), tc.what) || !strings.Contains(err.Error(), tc.next) {
				t.Errorf("got %v, want that %s has expired, and the step %q", err, tc.what, tc.next)
			}
		})
	}
}
