package admin

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestManualIsServedUnderThePagesPolicy(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /docs/{page...}", new(Server).manualPage)

	for path, c := range map[string]struct {
		code int
		has  []string
	}{
		"/docs/":                       {http.StatusOK, []string{`href="operating/full-disk.md"`, `<a href="../">Status</a>`}},
		"/docs/operating/exchange.md":  {http.StatusOK, []string{`id="the-way-back"`, `<a href="../../">Status</a>`, `href="../../docs/"`}},
		"/docs/operating/%3Cb%3Eno.md": {http.StatusNotFound, []string{"No such page", `href="../../docs/"`}},
		"/docs/images/none.png":        {http.StatusNotFound, []string{"No such page"}},
		"/docs/..%2Fgo.mod":            {http.StatusNotFound, []string{`<a href="../">Status</a>`}},
	} {
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))

		body := w.Body.String()
		if w.Code != c.code || w.Header().Get("Content-Security-Policy") != pagePolicy || strings.Contains(body, "<b>no") {
			t.Errorf("%s: HTTP %d, %v", path, w.Code, w.Header())
		}
		for _, want := range append(c.has, "<style>"+pageCSS+"</style>") {
			if !strings.Contains(body, want) {
				t.Errorf("%s lacks %.60s", path, want)
			}
		}
	}
}

func TestManualServesItsPictures(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /docs/{page...}", new(Server).manualPage)

	for name, want := range map[string]string{"deployment.svg": "image/svg+xml", "status-healthy.png": "image/png"} {
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/docs/images/"+name, nil))
		if w.Header().Get("Content-Type") != want || w.Body.String() != fileText(t, "../../docs/images/"+name) {
			t.Errorf("%s: HTTP %d, %v", name, w.Code, w.Header())
		}
	}
}
