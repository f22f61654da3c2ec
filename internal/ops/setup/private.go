package setup

import (
	"fmt"
	"net/netip"
	"slices"

	"lockstep/configs"
	"lockstep/internal/ops/kafkaconf"
)

// privateNetworks are the ranges from which clients can reach a private address.
var privateNetworks = []string{"10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7"}

func isPrivate(host string) bool {
	addr, err := netip.ParseAddr(host)
	return err == nil && slices.ContainsFunc(privateNetworks, func(network string) bool { return netip.MustParsePrefix(network).Contains(addr) })
}

// needsLogin reports whether a listener refuses a client without a password or a certificate.
func needsLogin(b *Broker, l Listener) bool {
	return configs.Authenticated(l.Protocol) || configs.Encrypted(l.Protocol) && b.Settings.ClientAuth(l.Listener) == configs.ClientAuthRequired
}

// isSecured reports whether the broker has an authorizer, or a listener that requires authentication.
func isSecured(b *Broker, all []kafkaconf.Listener) bool {
	return b.Settings[keyAuthorizer] != "" || slices.ContainsFunc(all, func(l kafkaconf.Listener) bool { return needsLogin(b, Listener{Listener: l}) })
}

// hidesClients reports whether node 1 sees all clients at its engine's address, so that allowed_clients admits everyone.
func (p *Plan) hidesClients() bool {
	if !p.bridged() {
		return false
	}
	project := p.Containers.Broker.Project
	return project != nil && project.HidesClients
}

func (p *Plan) privateNotes() (notes []string) {
	for _, l := range p.Listeners {
		if l.Allowed == nil {
			continue
		}
		who := "the cluster's machines"
		if slices.Contains(l.Allowed, configs.AllowLocal) {
			who += " and their containers"
		}
		if slices.Contains(l.Allowed, privateNetworks[0]) {
			who = "private addresses, " + who
		}
		p.Version = privateVersion
		if p.hidesClients() {
			notes = append(notes, fmt.Sprintf("Docker hides the clients' addresses on this machine, so only a firewall can keep the listener %q at port %d private.", l.Name, l.published()))
			continue
		}
		notes = append(notes, fmt.Sprintf("The listener %q stays private: at port %d the nodes admit only %s. allowed_clients in %s admits more.", l.Name, l.published(), who, configFile))
	}
	return notes
}

// resolveNames looks up the machines' addresses if their names become container aliases. It returns notes for the operator.
func (p *Plan) resolveNames(resolve func(string) ([]string, error)) (notes []string) {
	if p.Containers == nil || !p.Containers.Aliased || resolve == nil {
		return nil
	}
	for i, n := range p.Nodes {
		if _, err := netip.ParseAddr(n.Name); err == nil || n.Witness {
			continue
		}
		if found, err := resolve(n.Name); err == nil {
			p.Nodes[i].Addresses = slices.DeleteFunc(found, kafkaconf.IsLoopback)
		}
	}
	if first := p.Nodes[0]; p.aliased(first) {
		notes = append(notes, fmt.Sprintf("In the project's networks %s will resolve to the node. If a service reaches anything else by "+
			"that name, delete the alias in %s of %s.",
			first.Name, p.Containers.Broker.ComposeFileName(), first.Folder()))
	}
	return notes
}

func (p *Plan) allowedClients(n Node) (all []string) {
	for _, l := range p.Listeners {
		allowed := l.Allowed
		if allowed != nil && p.aliased(n) {
			allowed = slices.Concat(allowed, n.Addresses)
		}
		for _, who := range allowed {
			all = append(all, l.nodeName()+":"+who)
		}
	}
	return all
}
