package doctor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"syscall"

	"lockstep/configs"
	"lockstep/internal/cluster/status"
	"lockstep/internal/ops/kafkaclient"
	"lockstep/internal/ops/kafkaconf"
)

const applicationCheckName = "as an application"

// applicationCheck connects as a client to every advertised address. commandConfig is a client's properties file, or empty.
func applicationCheck(cfg configs.Config, commandConfig string, ask func(context.Context) (status.Cluster, error)) Check {
	return Check{applicationCheckName, func(ctx context.Context) []Finding {
		cluster, err := ask(ctx)
		switch {
		case errors.Is(err, syscall.ECONNREFUSED):
			return unknown("run doctor again when the node is running", "not checked: the node does not run")
		case err != nil:
			return unknown("check the node's log", "not checked: the node does not report the cluster's addresses")
		}

		a := testClient{cfg: cfg, cluster: cluster}
		found := a.readProperties(commandConfig)
		return append(found, a.tryAll(ctx)...)
	}}
}

// testClient is a client on this machine.
type testClient struct {
	cfg     configs.Config
	cluster status.Cluster
	props   kafkaconf.Properties // from --command-config; nil if there is no usable file
}

// readProperties sets a.props, or returns a finding that says why the file cannot be used.
func (a *testClient) readProperties(file string) []Finding {
	if file == "" {
		return nil
	}

	props, err := kafkaconf.ReadClient(file)
	if err == nil {
		_, _, err = kafkaconf.ClientSecurity(props, "")
	}
	if err != nil {
		return unknown("correct the file, or try it with kafka-broker-api-versions.sh", "not checked with --command-config: %v", err)
	}

	matches := func(l configs.Listener) bool { return a.protocolOf(l) == props.ClientProtocol() }
	if !slices.ContainsFunc(a.cfg.Listeners, matches) {
		return []Finding{{Severity: Warning, What: "no listener has the protocol of --command-config, " + props.ClientProtocol(),
			Why:  "an application with this file probably cannot connect",
			Next: "correct security.protocol in the file, or the node's listeners"}}
	}

	a.props = props
	return nil
}

// protocolOf returns the security.protocol that a listener's clients need. The broker may require SASL where the node does not.
func (a *testClient) protocolOf(l configs.Listener) string {
	b := a.cfg.Broker
	ownServer := b.ServerFor(l.Name) != "" || l.Encrypted() && b.ClientCertificates.Enabled()
	if !l.Authenticated() && !ownServer && configs.Authenticated(b.ClientProtocol()) {
		return "SASL_" + l.SecurityProtocol()
	}
	return l.SecurityProtocol()
}

// tryAll tries all addresses concurrently, so that an unresponsive address does not use up the timeout of the others.
func (a *testClient) tryAll(ctx context.Context) []Finding {
	advertised := make(map[string]map[int32]string)
	for _, n := range a.cluster.Nodes {
		for name, addr := range n.Kafka {
			if advertised[name] == nil {
				advertised[name] = make(map[int32]string)
			}
			advertised[name][n.ID] = addr
		}
	}
	if len(advertised) == 0 {
		return unknown("run doctor again when the cluster has formed", "not checked: no node advertises an address yet")
	}

	names := slices.Sorted(maps.Keys(advertised))
	return findConcurrently(names, func(name string) []Finding { return a.tryListener(ctx, name, advertised[name]) })
}

// tryListener tries one listener on all nodes. It uses --command-config only if the protocols match, so that a password meant for a
// TLS listener is never sent in cleartext.
func (a *testClient) tryListener(ctx context.Context, name string, addrs map[int32]string) []Finding {
	own := slices.IndexFunc(a.cfg.Listeners, func(l configs.Listener) bool { return l.Name == name })
	if own < 0 {
		return unknown("run doctor on a node that has this listener", "not checked: this node's configuration has no listener %s", name)
	}

	l := clusterListener{name: name, clusterID: a.cluster.ClusterID, addrs: addrs}
	switch protocol := a.protocolOf(a.cfg.Listeners[own]); protocol {
	case configs.ProtocolPlaintext:
	case a.props.ClientProtocol():
		l.clientProps = a.props
	default:
		return unknown("pass an application's properties as --command-config", "not checked: the listener %s needs security.protocol=%s", name, protocol)
	}

	nodes := slices.DeleteFunc(slices.Clone(a.cluster.Nodes), func(n status.Node) bool { return addrs[n.ID] == "" })
	return findConcurrently(nodes, func(n status.Node) []Finding { return l.try(ctx, n, nodes) })
}

// clusterListener is one listener on all nodes.
type clusterListener struct {
	name        string
	clusterID   string
	addrs       map[int32]string // by node id
	clientProps kafkaconf.Properties
}

func (l clusterListener) try(ctx context.Context, n status.Node, nodes []status.Node) []Finding {
	addr := l.addrs[n.ID]
	where := fmt.Sprintf("node %d at %s://%s", n.ID, l.name, addr)
	if !n.Alive {
		return unknown("run doctor again when that node is up", "not checked: %s is down", where)
	}

	// Metadata does not say which node responded, so a shared address cannot be tested. The check "node" reports it as an error.
	if i := slices.IndexFunc(nodes, func(o status.Node) bool { return o.Alive && o.ID != n.ID && l.addrs[o.ID] == addr }); i >= 0 {
		return unknown("run doctor again when each node advertises its own address",
			"not checked: %s: node %d advertises the same address", where, nodes[i].ID)
	}

	m, err := l.metadata(ctx, addr)
	if err != nil {
		return []Finding{clientFailure(where, err)}
	}

	if m.ClusterID != l.clusterID {
		return misdirectedFindings("%s: the cluster %q responds there, and this cluster is %q", where, m.ClusterID, l.clusterID)
	}
	for _, id := range slices.Sorted(maps.Keys(m.Brokers)) {
		if m.Brokers[id] != l.addrs[id] {
			return misdirectedFindings("%s: a broker or another listener responds at this address, and sends clients to %q", where, m.Brokers[id])
		}
	}

	if configs.Authenticated(l.clientProps.ClientProtocol()) {
		return ok("%s accepts the login, and returns Metadata", where)
	}
	return ok("%s returns Metadata", where)
}

func (l clusterListener) metadata(ctx context.Context, addr string) (kafkaclient.Metadata, error) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return kafkaclient.Metadata{}, err
	}

	tlsConfig, login, err := kafkaconf.ClientSecurity(l.clientProps, host)
	if err != nil {
		return kafkaclient.Metadata{}, err
	}

	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return kafkaclient.Client{ID: "lockstep-doctor", Addr: addr, TLS: tlsConfig, Login: login}.Metadata(ctx)
}

func misdirectedFindings(format string, args ...any) []Finding {
	return []Finding{{Severity: Warning, What: fmt.Sprintf(format, args...), Why: "clients that use this address may not reach that node",
		Next: "correct that node's advertised_listeners, DNS, or the port forwarding"}}
}

// clientFailure returns an Error only for failures that would occur on any machine. A network failure is only a Warning, because this
// machine or container may not have the applications' routes.
func clientFailure(where string, err error) Finding {
	const whyAnywhere = "an application with this file fails when that node leads one of its partitions"
	const whyHere = "clients on this machine cannot use that node; clients elsewhere were not checked"
	what := fmt.Sprintf("%s: %v", where, err)

	switch {
	case errors.Is(err, kafkaclient.ErrLogin):
		return Finding{Severity: Error, What: what, Why: whyAnywhere,
			Next: "correct sasl.mechanism and sasl.jaas.config in the file, or give that node's broker the user and the mechanism"}
	case errors.Is(err, kafkaclient.ErrTLS):
		return Finding{Severity: Error, What: what, Why: whyAnywhere,
			Next: "compare the file's truststore and keystore with that node's ssl settings; its certificate must name the advertised host"}
	case errors.Is(err, kafkaclient.ErrUnreachable), errors.Is(err, kafkaclient.ErrNotKafka):
		return Finding{Severity: Warning, What: what, Why: whyHere, Next: "check that node's advertised_listeners, DNS and the firewall"}
	}
	return Finding{Severity: Warning, What: what, Why: whyHere, Next: "check that node's log, its broker, and its allowed_clients"}
}
