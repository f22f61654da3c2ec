package admin

import (
	"bytes"
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"net/http"
	"time"

	g "maragu.dev/gomponents"
)

// The status page is one document with its own style and script. It needs neither the internet nor JavaScript. The script
// requests the page again and replaces what has changed. So all rendering and escaping happens on the server.
//
// The page is not made by html/template, which looks methods up by name. The linker would then keep every exported method of
// every library: 8 MiB in each node's memory.

//go:embed statuspage.css
var pageCSS string

//go:embed statuspage.js
var pageJS string

// pagePolicy allows the page's own script and style, by their hashes, and requests to this node. The page loads nothing else
// and cannot be framed.
var pagePolicy = "default-src 'none'; script-src '" + cspHash(pageJS) + "'; style-src '" + cspHash(pageCSS) +
	"'; connect-src 'self'; img-src 'self' data:; base-uri 'none'; form-action 'self'; frame-ancestors 'none'"

func cspHash(s string) string {
	sum := sha256.Sum256([]byte(s))
	return "sha256-" + base64.StdEncoding.EncodeToString(sum[:])
}

func (s *Server) page(w http.ResponseWriter, r *http.Request) {
	if !s.isAuthorized(r) {
		s.writeDocument(w, http.StatusOK, s.loginDocument(r))
		return
	}

	query := pageQuery{r.URL.Query()}
	lists := s.listsFor(r, query.view()) // first, because it may wait

	p := newPage(s.cluster.Status(), time.Now())
	p.Version = s.cfg.Version // the status has none while the node starts, and a change reloads the page
	p.Query = query
	p.Lists = lists
	p.Hour = s.cluster.LastHour.Hour()
	s.writeDocument(w, http.StatusOK, p.document())
}

// writeDocument renders the whole document first, so that an error never leaves half a page.
func (s *Server) writeDocument(w http.ResponseWriter, code int, document g.Node) {
	var body bytes.Buffer
	if err := document.Render(&body); err != nil {
		s.cfg.Logger.Error("cannot make the status page", "error", err)
		http.Error(w, "the status page could not be made: see the node's log", http.StatusInternalServerError)
		return
	}

	writeUnderPolicy(w, code, "text/html; charset=utf-8", body.Bytes())
}

func writeUnderPolicy(w http.ResponseWriter, code int, mediaType string, body []byte) {
	h := w.Header()
	h.Set("Content-Type", mediaType)
	h.Set("Content-Security-Policy", pagePolicy)
	h.Set("Cache-Control", "no-store")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(code)
	_, _ = w.Write(body) // fails if the client is gone
}
