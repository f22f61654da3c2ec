package lookup

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"lockstep/internal/sys/finding"
)

const (
	// verySlow is how long a lookup takes at least if a name server does not respond.
	verySlow = time.Second
	// One lost packet costs one lookup 5 s. An outage spoils failingAfter in a row, or makes one take longer than overdue.
	// Each dial makes a lookup, so those in a row must also be some seconds apart.
	failingAfter = 2
	overdue      = 6 * time.Second
	// staleAfter is when the last lookup of a name that nobody dials any more stops counting.
	staleAfter = lookupTimeout + 2*refreshEvery

	noResponse = "no response from the name servers"
)

// count notes the outcome of a lookup.
func (n *name) count() {
	if n.bad == 0 {
		n.badSince = n.began
	}
	n.bad++
	n.badFor = n.began.Sub(n.badSince)

	if n.took < verySlow && n.err == nil || n.isOfStoppedPeer() {
		n.bad = 0
	}
}

// isOfStoppedPeer reports whether failing lookups of the name may be a mere symptom. A container's name goes when the container
// stops. Its name server then says so, or forwards the query to a server that fails or does not respond. Status reports the peer
// instead, and a real outage shows in the names of the peers that run.
func (n *name) isOfStoppedPeer() bool {
	return !n.inUse && (n.addresses != nil || isNotFound(n.err))
}

// logChanges logs the beginning and the end of an outage. The caller holds mu.
func (d *Dialer) logChanges() {
	for host, n := range d.names {
		switch reason := n.trouble(); {
		case reason != "" && !n.logged:
			n.logged = true
			d.cfg.Logger.Warn("lookups fail", "host", host, "reason", reason, "last-addresses", strings.Join(n.addresses, ","))
		case n.logged && n.bad == 0 && n.err == nil && reason == "":
			n.logged = false
			d.cfg.Logger.Info("lookups work again", "host", host)
		}
	}
}

// trouble says what is wrong with the lookups of a name, or is empty.
func (n *name) trouble() string {
	switch age := time.Since(n.began); {
	case n.isOfStoppedPeer():
		return ""
	case n.running != nil && age > overdue:
		return noResponse
	case age > staleAfter, n.took < overdue && (n.bad < failingAfter || n.badFor < refreshEvery/2):
		return ""
	case n.err != nil:
		return n.err.Error()
	}
	return "a name server responds late or not at all"
}

// livesOnMemory reports whether only the remembered addresses lead to a host that is in use, so that a restarted node would not
// find it. Lookups that are slow and succeed do not count. Call it for a name that has trouble.
func (n *name) livesOnMemory() bool {
	switch {
	case !n.inUse || n.addresses == nil:
		return false
	case n.err != nil:
		return true
	}
	return n.running != nil && time.Since(n.began) > n.took.Truncate(verySlow)+overdue
}

// failing returns the names whose lookups fail, in order, and the reason of the first. vital says that one of them lives on memory.
func (d *Dialer) failing() (hosts []string, reason string, vital bool) {
	d.mu.Lock()
	defer d.mu.Unlock()

	for _, host := range slices.Sorted(maps.Keys(d.names)) {
		if n := d.names[host]; n.trouble() != "" {
			hosts = append(hosts, host)
			vital = vital || n.livesOnMemory()
		}
	}
	if hosts == nil {
		return nil, "", false
	}
	return hosts, d.names[hosts[0]].trouble(), vital
}

// Findings names failing lookups, for status.
func (d *Dialer) Findings() []finding.Finding {
	hosts, reason, vital := d.failing()
	if hosts == nil {
		return nil
	}

	f := finding.New(finding.LookupsFail, "lookups of %s fail (%s)", strings.Join(hosts, ", "), reason)
	if !vital {
		f = f.As(finding.Warning).WithNext("check the name servers of that machine, or put the names into its /etc/hosts")
	}
	return []finding.Finding{f}
}

// Metric counts the names whose lookups fail.
func (d *Dialer) Metric() prometheus.Collector {
	opts := prometheus.GaugeOpts{Name: "lockstep_failing_lookups", ConstLabels: prometheus.Labels{"of": d.cfg.Of},
		Help: "Host names whose DNS lookups fail or take over a second. The label is `peers` or `broker`."}

	return prometheus.NewGaugeFunc(opts, func() float64 {
		hosts, _, _ := d.failing()
		return float64(len(hosts))
	})
}
