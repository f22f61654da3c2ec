package admin

import (
	"cmp"
	"errors"
	"io/fs"
	"net/http"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"lockstep/internal/admin/manual"
)

// manualRoute is the manual's folder in the source tree too. So a page's name in status is its link from the status page.
const manualRoute = "docs/"

// manualPage serves the manual of this build. It is public, so it needs no token.
func (s *Server) manualPage(w http.ResponseWriter, r *http.Request) {
	name := cmp.Or(r.PathValue("page"), manual.Index)
	if picture, mediaType, found := manual.Picture(name); found {
		writeUnderPolicy(w, http.StatusOK, mediaType, picture)
		return
	}
	p, err := manual.Render(name)

	// Links are relative, because a reverse proxy may serve the port below a path.
	root := strings.Repeat("../", strings.Count(r.URL.EscapedPath(), "/")-1)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		missing := g.Group{h.H1(g.Text("No such page")),
			h.P(g.Text("The manual of this node's release does not have it. "), link(root+manualRoute, "The index"), g.Text(" lists all pages."))}
		s.writeDocument(w, http.StatusNotFound, s.manualDocument(root, "No such page", missing))
	case err != nil:
		writeError(w, http.StatusInternalServerError, err)
	default:
		s.writeDocument(w, http.StatusOK, s.manualDocument(root, p.Title, g.Raw(p.HTML)))
	}
}

func (s *Server) manualDocument(root, title string, content g.Node) g.Node {
	return h.Doctype(h.HTML(h.Lang("en"),
		documentHead(title+" · Lockstep"),
		h.Body(
			h.Header(h.Class("top"), h.Div(h.Class("wrap"),
				h.P(h.B(g.Text("Lockstep ")), span("soft", s.cfg.Version)),
				h.Nav(h.Aria("label", "Views"),
					link(root, "Status"),
					h.A(h.Href(root+manualRoute), h.Aria("current", "true"), g.Text("Manual"))))),
			h.Main(h.Class("wrap"), h.Article(h.Class("card manual"), content)))))
}
