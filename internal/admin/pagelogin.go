package admin

import (
	"net/http"
	"time"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"
)

// loginDocument is the status page for a reader who has not logged in. It shows nothing of the cluster. A browser cannot send the
// token when it follows a link, so every view begins as this document, and the script then requests the content with the token.
func (s *Server) loginDocument(r *http.Request) g.Node {
	top := pageHeader(pageQuery{r.URL.Query()}, nodeLabel(s.cfg.Self))
	login := card{id: "locked", title: "Log in"}.html(
		g.If(s.cfg.Token != "", tokenForm(r.Header.Get("Authorization") != "")),
		g.If(s.cfg.Certificates, h.P(h.Class("soft"), g.Text("To log in with a certificate, import one into your browser that is "+
			"signed by a CA in this node's admin.tls.ca_file, and load this page again."))),
		g.If(!s.hasCredentials(), h.P(h.Class("soft"), g.Text(s.missingCredentials().Error()))))
	stale := staleNotices(s.cfg.Self, "Lockstep", time.Now())

	return h.Doctype(h.HTML(h.Lang("en"), documentHead("Lockstep"), pageBody(s.cfg.Version, top, g.Group{stale, login})))
}

func tokenForm(refused bool) g.Node {
	return g.Group{
		h.P(h.Class("soft"), g.Text("This page needs the admin token, which is kept only in this browser tab. It is in this node's "+
			"admin.token_file, usually /etc/lockstep/admin.token. "), link(manualRoute+"operating/monitoring.md#log-in", "How to get it")),
		// The field has no name, so that no browser can put it into a URL.
		h.Form(h.ID("unlock"),
			h.Input(h.ID("token"), h.Type("password"), h.AutoComplete("off"), h.Required(), h.MaxLength("4096"),
				h.Placeholder("Admin token"), h.Aria("label", "Admin token")),
			h.Button(g.Text("Log in"))),
		h.P(h.Class("cleartext"), warn("No TLS").html(), g.Text(" Anyone on the network can read the token, and change the cluster with it.")),
		g.If(refused, h.P(h.Role("alert"), bad("Refused").html(), g.Text(" That is not this node's token."))),
		h.P(h.Class("scriptless"), g.Text("This form needs JavaScript.")),
	}
}
