package admin

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"lockstep/internal/ops/inventory"
)

// guardedInventory fails every snapshot, so the status 503 shows that a request got through.
type guardedInventory struct{ readers, afterwards inventory.Readers }

func (g *guardedInventory) Readers() inventory.Readers { return g.readers }

func (g *guardedInventory) Snapshot(context.Context) (*inventory.Snapshot, error) {
	g.readers = g.afterwards
	return nil, errors.New("got through")
}

func TestWhoReadsTheInventory(t *testing.T) {
	const token, through = "0123456789abcdef", http.StatusServiceUnavailable
	for _, test := range []struct {
		name      string
		cfg       Config
		sent      string
		certified bool
		want      [3]int // by inventory.Readers
	}{
		{"loopback", Config{Listen: "127.0.0.1:1"}, "", false, [3]int{403, through, through}},
		{"insecure", Config{Listen: ":1", Insecure: true}, token, false, [3]int{403, through, through}},
		{"nothing configured", Config{Listen: ":1"}, "", false, [3]int{403, 403, through}},
		{"no token", Config{Listen: "127.0.0.1:1", Token: token}, "", false, [3]int{401, 401, through}},
		{"wrong token", Config{Token: token}, token[1:], false, [3]int{401, 401, through}},
		{"token", Config{Token: token}, token, false, [3]int{through, through, through}},
		{"no certificate", Config{Certificates: true}, "", false, [3]int{401, 401, through}},
		{"certificate", Config{Certificates: true}, "", true, [3]int{through, through, through}},
	} {
		for i, want := range test.want {
			readers := inventory.Readers(i)
			s := New(test.cfg, &Cluster{Inventory: &guardedInventory{readers, readers}}, nil, nil)
			for _, path := range []string{"/topics", "/topics?topic=t", "/groups", "/groups?group="} {
				r := httptest.NewRequest(http.MethodGet, path, nil)
				r.Header.Set("Authorization", "Bearer "+test.sent)
				if test.certified {
					r.TLS = &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{{NotAfter: time.Now().Add(time.Hour)}}}}
				}

				w := httptest.NewRecorder()
				s.http.Handler.ServeHTTP(w, r)
				if w.Code != want {
					t.Errorf("%s, readers %d, %s: %d %s, want %d", test.name, readers, path, w.Code, w.Body, want)
				}
			}
		}
	}
}

func TestAnAuthorizerAppearsWhileTheInventoryIsTaken(t *testing.T) {
	s := New(Config{}, &Cluster{Inventory: &guardedInventory{inventory.Anyone, inventory.Authenticated}}, nil, nil)
	w := httptest.NewRecorder()
	s.http.Handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/groups", nil))

	if w.Code != http.StatusForbidden || !strings.Contains(w.Body.String(), "admin.token_file") {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}
