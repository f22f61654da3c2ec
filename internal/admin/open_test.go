package admin

import (
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"

	"lockstep/configs"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/testkit/clustertest"
	"lockstep/internal/testkit/testaddr"
)

const testToken = "0123456789abcdef"

// respond passes a request through the guard. An empty token is not sent.
func respond(s *Server, method, target, token string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, "http://127.0.0.1:1"+target, nil)
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	w := httptest.NewRecorder()
	s.guard(s.routes).ServeHTTP(w, r)
	return w
}

// The servers have no cluster, so a handler that is reached would panic.
func TestEveryOtherRouteNeedsALogin(t *testing.T) {
	t.Parallel()
	open := []string{"GET /", "GET /docs/{page...}", "GET /livez", "GET /readyz", "GET /metrics"}
	routes := slices.DeleteFunc(routesInSource(t), func(route string) bool { return slices.Contains(open, route) })
	routes = append(routes, "GET /added-later", "HEAD /status", "POST /livez", "POST /", "GET /metrics/x", "GET /docs/../status", "GET //log")

	for _, test := range []struct {
		cfg  Config
		sent string
		code int
		says string
	}{
		{Config{Listen: "127.0.0.1:1", Token: testToken}, "", http.StatusUnauthorized, "with sudo"},
		{Config{Listen: ":1", Token: testToken}, "", http.StatusUnauthorized, "Authorization: Bearer"},
		{Config{Listen: ":1", Token: testToken}, testToken[1:], http.StatusUnauthorized, "the token is wrong"},
		{Config{Listen: ":1", Certificates: true}, testToken, http.StatusUnauthorized, "--admin-cert"},
		{Config{Listen: ":1"}, "", http.StatusForbidden, "set admin.token_file"},
	} {
		s := New(test.cfg, nil, nil, nil)
		s.routes.HandleFunc("GET /added-later", func(http.ResponseWriter, *http.Request) {})

		for _, route := range routes {
			method, path, _ := strings.Cut(route, " ")
			w := respond(s, method, path, test.sent)
			if w.Code != test.code || !strings.Contains(w.Body.String(), test.says) {
				t.Errorf("%s at %+v: %d %s, want %d with %q", route, test.cfg, w.Code, w.Body, test.code, test.says)
			}
		}
	}
}

func TestThePageAndTheManualNeedNoLogin(t *testing.T) {
	t.Parallel()
	s := New(Config{Listen: ":1", Token: testToken, Certificates: true}, nil, nil, nil)
	for _, test := range []struct{ target, sent, want string }{
		{"/", "", "This page needs the admin token"},
		{"/?view=raft", "", "admin.tls.ca_file"},
		{"/?token=" + testToken, "", "This page needs the admin token"},
		{"/?topic=payroll", "another token", "Refused"},
		{"/docs/operating/security.md", "", "Secure a cluster"},
	} {
		w := respond(s, http.MethodGet, test.target, test.sent)
		if w.Code != http.StatusOK || !strings.Contains(w.Body.String(), test.want) {
			t.Errorf("%s: %d, want 200 with %q", test.target, w.Code, test.want)
		}
	}

	if w := respond(s, http.MethodGet, "/docs", ""); w.Header().Get("Location") != "/docs/" {
		t.Errorf("/docs does not lead to the manual: %d %s", w.Code, w.Body)
	}
}

func TestHealthChecksAndMetricsShowNamesOnlyAfterALogin(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		lag := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "lockstep_share_lag"}, []string{shareGroupLabel})
		lag.WithLabelValues("payroll-readers").Set(3)
		lag.WithLabelValues("payroll-auditors").Set(4)

		r := clustertest.Running(t, nil)
		m := r.Members[3]
		cfg := Config{Self: 3, Token: testToken, Metrics: []prometheus.Collector{lag}}
		s := New(cfg, &Cluster{Monitor: m.Cluster.Monitor, Publisher: m.Cluster.Publisher, Reporter: m.Cluster.Reporter}, m.Node, nil)
		m.Applier.Edit(func() {
			m.Applier.Trouble[1] = []apply.PartitionStatus{{Topic: "payroll", State: replicastate.Copying}}
		})

		for target, want := range map[string]string{"/readyz?strict=true": "[-]replicas failed", "/metrics": "\nlockstep_share_lag 7\n"} {
			var complete *httptest.ResponseRecorder
			if !r.Poll(func() bool {
				complete = respond(s, http.MethodGet, target, testToken)
				return strings.Contains(complete.Body.String(), "payroll")
			}) {
				t.Fatalf("%s lacks the name after a login: %s", target, complete.Body)
			}

			w := respond(s, http.MethodGet, target, "")
			if w.Code != complete.Code || !strings.Contains(w.Body.String(), want) {
				t.Errorf("%s: %d %s, want %d with %q", target, w.Code, w.Body, complete.Code, want)
			}
			if strings.Contains(w.Body.String(), "payroll") {
				t.Errorf("%s shows a name without a login: %s", target, w.Body)
			}
		}
		if w := respond(s, http.MethodGet, "/livez", ""); w.Code != http.StatusOK {
			t.Errorf("/livez: %d %s", w.Code, w.Body)
		}
	})
}

// A new label must be listed here if its values are ids or fixed words. Otherwise withoutNames must remove it.
func TestNoOtherLabelHasNames(t *testing.T) {
	t.Parallel()
	harmless := strings.Fields("api cause certificate error goversion group listener node of outcome path peer_id reason type version")
	lists := captured(`(?m)^\| .\w+\{([\w,]+)\}`, fileText(t, referenceDir+"metrics.md"))
	if !slices.Contains(lists, shareGroupLabel) {
		t.Fatalf("the reference has the labels %q", lists)
	}

	for _, list := range lists {
		for label := range strings.SplitSeq(list, ",") {
			if list != shareGroupLabel && !slices.Contains(harmless, label) {
				t.Errorf("/metrics shows the label %s without a login", label)
			}
		}
	}
}

func TestOwnClientLogsInOrSaysWhyNot(t *testing.T) {
	addr := testaddr.Local().Free(t)
	s := New(Config{Listen: addr, Token: testToken, Log: func() []byte { return nil }}, nil, nil, nil)
	if err := s.Open(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte(testToken), 0o600); err != nil {
		t.Fatal(err)
	}

	for _, test := range []struct{ file, variable, want string }{
		{file: file},
		{file: file, variable: "the token of another cluster"},
		{file: file + ".none", variable: testToken},
		{file: file + ".none", want: "token.none: no such file"},
	} {
		t.Setenv(TokenVariable, test.variable)
		c, err := OwnClient(configs.Admin{TokenFile: test.file})
		if err != nil {
			t.Fatal(err)
		}
		_, err = c.Raw(t.Context(), addr, "/log")
		c.Close()

		if test.want == "" && err != nil {
			t.Errorf("%+v: %v", test, err)
		}
		if test.want != "" && (!NeedsLogin(err) || !strings.Contains(err.Error(), test.want)) {
			t.Errorf("%+v: %v", test, err)
		}
	}

	c := NewClient(nil)
	defer c.Close()
	c.tokenErr = fs.ErrPermission // root, who may run this test, can read every file
	if _, err := c.Raw(t.Context(), addr, "/log"); err == nil || !strings.Contains(err.Error(), "may not read") {
		t.Errorf("with a token file that only root can read: %v", err)
	}
}
