package server

import (
	"errors"
	"strings"

	"github.com/hashicorp/go-hclog"
)

// errOutdated is the cause when a client speaks a protocol from before Kafka 0.11.
var errOutdated = errors.New("client's protocol is too old")

// maxShownClientID bounds a client id in the log, and in the memory of what was logged.
const maxShownClientID = 200

// noteOutdated counts a request whose version or message format Kafka 4 has dropped. Such a client retries silently for ever, so
// its id is logged, once.
func (r *request) noteOutdated() {
	r.c.srv.metrics.outdated.Inc()
	id := r.shownClientID()
	r.c.srv.notices.once(r.Host, id, "refused a client whose protocol is older than Kafka 0.11: upgrade its library, "+
		"or remove the setting that names an old broker version (such as api_version, Version or broker.version.fallback)",
		"client-id", hclog.Quote(id), "remote", r.Remote, "listener", r.Listener, "api", r.API, "version", r.Version)
}

// shownClientID returns a bounded copy of the request's client id.
func (r *request) shownClientID() string {
	if r.ClientID == nil {
		return ""
	}
	return strings.Clone((*r.ClientID)[:min(len(*r.ClientID), maxShownClientID)])
}
