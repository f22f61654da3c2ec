package kafkaconf

import (
	"cmp"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
)

// QuorumHosts has, by setting, the hosts that a broker needs for its controller or its ZooKeeper. Loopback is left out.
type QuorumHosts map[string][]string

// QuorumHosts reads them from the settings of a broker on this machine.
func (p Properties) QuorumHosts() QuorumHosts {
	const (
		keyVoters    = "controller.quorum.voters"
		keyBootstrap = "controller.quorum.bootstrap.servers"
		keyZooKeeper = "zookeeper.connect"
	)
	hosts := QuorumHosts{}

	zooKeeper, _, _ := strings.Cut(p[keyZooKeeper], "/")
	for key, addresses := range map[string][]string{keyVoters: p.List(keyVoters), keyBootstrap: p.List(keyBootstrap), keyZooKeeper: strings.Split(zooKeeper, ",")} {
		for _, address := range addresses {
			hosts.add(key, hostOf(address))
		}
	}

	_, controllers, _ := p.Listeners() // a broker with malformed listeners does not start at all
	for _, l := range controllers {
		hosts.add(KeyListeners, l.Bound.Host)
		hosts.add(KeyAdvertised, l.Advertised.Host)

		// A dynamic quorum dials what the controller advertises, and that is the machine's name by default.
		if l.Bound.Port != 0 && cmp.Or(l.Advertised, l.Bound).Host == "" && p[keyVoters] == "" {
			machine, _ := os.Hostname() // an empty one is left out
			hosts.add(KeyAdvertised, machine)
		}
	}
	return hosts
}

// hostOf returns the host of [ID@]HOST[:PORT].
func hostOf(address string) string {
	address = strings.TrimSpace(address[strings.Index(address, "@")+1:])
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}

func (q QuorumHosts) add(key, host string) {
	if host = plainHost(host); !(Endpoint{Host: host}).Everywhere() && !IsLoopback(host) {
		q[key] = append(q[key], host)
	}
}

// plainHost returns one spelling of a DNS name or an IP address.
func plainHost(host string) string {
	if addr, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil {
		return addr.Unmap().String()
	}
	return strings.TrimSuffix(strings.ToLower(host), ".")
}

// Among returns the first setting that has one of these hosts, and that host. Both are empty if there is none.
func (q QuorumHosts) Among(hosts []string) (key, host string) {
	for _, key := range slices.Sorted(maps.Keys(q)) {
		for _, host := range hosts {
			if slices.Contains(q[key], plainHost(host)) {
				return key, host
			}
		}
	}
	return "", ""
}
