package server

import (
	"cmp"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/proxy/rights"
)

// A denied client usually retries for ever, and it chooses the names. These limits bound the log, and the memory for it.
const (
	denialWindow        = time.Minute
	maxDenialsPerWindow = 100
	maxDenialsPerClient = 10  // in a window, so that one client cannot hide the others
	maxLoggedName       = 255 // bytes
)

// logDenials logs the permissions that a request lacked. The broker's log cannot replace this: the broker sees only the probe,
// and the node's address. It runs on the connection's reader, because it may ask the broker for the principal.
func (r *request) logDenials() {
	denials := r.Denials.All()
	if len(denials) == 0 {
		return
	}
	principal, err := r.May().Principal(r.Context)
	if err != nil {
		r.NoteBroker(err)
	}
	who := deniedClient{r.Host, clipped(cmp.Or(principal, "unknown"))}
	clientID := ""
	if r.ClientID != nil {
		clientID = clipped(*r.ClientID)
	}
	for _, d := range denials {
		d.Name = clipped(d.Name)
		suppressed, ok := r.c.srv.notices.denials.admit(time.Now(), who, d)
		if !ok {
			continue
		}
		args := []any{"principal", hclog.Quote(who.principal), "operation", d.Operation.String(), "resource-type", d.Resource.String(),
			"resource", hclog.Quote(d.Name), "api", r.API, "client-id", hclog.Quote(clientID)}
		if suppressed > 0 {
			args = append(args, "suppressed", suppressed)
		}
		r.c.log.Warn("denied a request", args...)
	}
}

// clipped returns a copy of the start of a name, which does not keep the request in memory.
func clipped(name string) string {
	if len(name) > maxLoggedName {
		return name[:maxLoggedName] + "..."
	}
	return strings.Clone(name)
}

type deniedClient struct{ host, principal string }

// denialLimiter decides which denials are logged. It remembers only those that it has admitted in the current window.
type denialLimiter struct {
	mu         sync.Mutex
	since      time.Time
	admitted   map[deniedClient]map[rights.Denial]bool
	total      int
	suppressed int // since the last line, of all clients
}

// admit reports whether to log a denial, and how many were left out before it.
func (l *denialLimiter) admit(now time.Time, who deniedClient, d rights.Denial) (suppressed int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Sub(l.since) >= denialWindow {
		l.since = now
		l.total = 0
		l.admitted = make(map[deniedClient]map[rights.Denial]bool)
	}
	own := l.admitted[who]
	if own[d] || len(own) >= maxDenialsPerClient || l.total >= maxDenialsPerWindow {
		l.suppressed++
		return 0, false
	}
	if own == nil {
		own = make(map[rights.Denial]bool)
		l.admitted[who] = own
	}
	own[d] = true
	l.total++
	suppressed = l.suppressed
	l.suppressed = 0
	return suppressed, true
}
