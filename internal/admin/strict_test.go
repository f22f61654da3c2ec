package admin

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"

	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/testkit/clustertest"
)

// Clients can use a node that copies a partition, but a rolling restart must wait for it.
func TestStrictReadiness(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		m := r.Members[3]
		s := New(Config{Self: 3, Listen: "127.0.0.1:1"}, &Cluster{Monitor: m.Cluster.Monitor, Publisher: m.Cluster.Publisher, Reporter: m.Cluster.Reporter}, m.Node, nil)
		answers := func(query string, code int, text string) {
			t.Helper()
			var w *httptest.ResponseRecorder
			if !r.Poll(func() bool {
				w = httptest.NewRecorder()
				s.readyz(w, httptest.NewRequest(http.MethodGet, "/readyz"+query, nil))
				return w.Code == code && strings.Contains(w.Body.String(), text)
			}) {
				t.Fatalf("%s: %d %s; want %d with %q", query, w.Code, w.Body, code, text)
			}
		}
		answers("?strict=true", http.StatusOK, "[+]voter ok")
		answers("?strict=true", http.StatusOK, "[+]lag ok\n[+]restart ok")
		answers("?strict=true&exclude=lag", http.StatusBadRequest, "the only check")
		if all, err := s.strictChecks(url.Values{"strict": nil, "exclude": {"restart"}}); err != nil || all[len(all)-1].name != "lag" {
			t.Errorf("without the restart check: %v, %v", all, err)
		}
		m.Applier.Edit(func() {
			m.Applier.Trouble[1] = []apply.PartitionStatus{{Topic: "t", State: replicastate.Copying}}
		})
		answers("?strict=true", http.StatusServiceUnavailable, "[-]replicas failed: node 3 has no complete replica of 1 partitions: partition t/0 is copying")
		answers("?strict", http.StatusServiceUnavailable, "[-]replicas")
		answers("", http.StatusOK, "[+]groups ok")
		answers("?strict=false", http.StatusOK, "[+]groups ok")
		answers("?strict=very", http.StatusBadRequest, "neither true nor false")
	})
}
