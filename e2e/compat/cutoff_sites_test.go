//go:build e2e

package compat

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"lockstep/e2e/harness"
	"lockstep/internal/testkit/testcert"
)

const (
	routerMachine = 4
	nameOfAll     = "kafka.test"
)

var (
	secureNames     = map[int]string{1: "kafka-1.test", 2: "kafka-2.test"}
	secureAddresses = map[int]string{1: "2001:db8::11", 2: "2001:db8::12"}
)

// nameMachines replaces /etc/hosts in the test's own mounts. nameOfAll has the silent machine first.
func (b *cutBench) nameMachines(t *testing.T) {
	host, _ := os.Hostname() // an empty one does no harm
	text := "127.0.0.1 localhost " + host + "\n"
	for _, m := range b.machines[1:routerMachine] {
		text += m.Host + " " + nameOfAll + "\n"
	}
	for id, name := range secureNames {
		text += secureAddresses[id] + " " + name + "\n"
	}

	file := filepath.Join(b.dir, "hosts")
	harness.WriteSecret(t, file, []byte(text))
	harness.RunOn(t, b.machines[0], fmt.Sprintf("mount --bind %q /etc/hosts", file))
}

func (b *cutBench) startSilent(t *testing.T, name string, table *pauseTable) *silentRun {
	r := &silentRun{name: name, kinds: make(map[string]string), table: table}
	var o harness.SiteOpts
	switch name {
	case nativeCluster:
		r.cluster = harness.NativeOn(t, b.machines, name, "", nil, func(int) []string {
			return []string{"transaction.state.log.replication.factor=3", "transaction.state.log.min.isr=2", "share.coordinator.state.topic.replication.factor=3"}
		})
		r.steady = b.newSteady(t, r.cluster, "silent-"+name, 3)
		return r
	case floatingCluster:
		o.Floating = harness.FloatingIPv4
	case natCluster:
		b.masquerade(t)
		o.Floating = harness.FloatingIPv4
	case secureCluster:
		b.routeIPv6(t)
		o, r.settings = secureSite(t)
	}

	r.site = harness.NewSite(t, b.machines, o)
	r.cluster = &harness.Contestant{Name: name, Seeds: r.site.Bootstrap(), Cluster: r.site.Cluster, Copies: 3}
	r.steady = b.newSteady(t, r.cluster, "silent-"+name, 3)
	r.seeds = r.site.AppsSeeds()
	return r
}

// masquerade lets the clients reach the floating addresses only as containers do on Docker's default network, until the test ends.
func (b *cutBench) masquerade(t *testing.T) {
	host := b.machines[routerMachine]
	harness.RunOn(t, b.machines[0], fmt.Sprintf("ip link add name contained up type veth peer name docker netns %d; "+
		"ip address add 198.51.100.2/24 dev contained; ip route add 192.0.2.8/29 via 198.51.100.1", host.PID))
	harness.RunOn(t, host, "ip link set docker up; ip address add 198.51.100.1/24 dev docker; "+
		"nft 'table ip nat { chain out { type nat hook postrouting priority srcnat; iifname docker counter masquerade; }; }'; "+
		"echo 1 >/proc/sys/net/ipv4/ip_forward") // of this namespace alone

	t.Cleanup(func() {
		harness.RunOn(t, host, "nft list table ip nat | grep -q 'packets [1-9]'; nft delete table ip nat; ip link delete docker") // it fails if NAT was not used
	})
}

// routeIPv6 gives the nodes' machines a subnet that the clients reach only through a router.
func (b *cutBench) routeIPv6(t *testing.T) {
	router := b.machines[routerMachine]
	harness.RunOn(t, b.machines[0], fmt.Sprintf("ip link add name uplink type veth peer name eth1 netns %d; ip link set uplink up; "+
		"ip address add 2001:db8:1::2/64 dev uplink nodad; ip route add 2001:db8::/64 via 2001:db8:1::1", router.PID))
	harness.RunOn(t, router, "ip link set eth1 up; ip address add 2001:db8:1::1/64 dev eth1 nodad; ip address add 2001:db8::fe/64 dev eth0 nodad; "+
		"echo 1 >/proc/sys/net/ipv6/conf/all/forwarding") // of this namespace alone

	for id := 1; id < routerMachine; id++ {
		harness.RunOn(t, b.machines[id], fmt.Sprintf("ip address add 2001:db8::%d/64 dev eth0 nodad; ip route add 2001:db8:1::/64 via 2001:db8::fe", id))
	}
}

// secureSite has SASL_SSL on APPS. Both nodes' certificates have both names.
func secureSite(t *testing.T) (harness.SiteOpts, steadySettings) {
	const user, logins, open = "app", "127.0.0.1:19093", "127.0.0.1:19094"
	ca := testcert.NewCA(t, "clients")

	o := harness.SiteOpts{Floating: secureAddresses, Advertised: secureNames,
		Witness: true,
		Prepare: func(t *testing.T, n *harness.Node) {
			if n.Witness {
				return
			}

			cert := ca.Issue(t, "node", func(c *x509.Certificate) { c.DNSNames = []string{secureNames[1], secureNames[2]} })
			n.Settings = append(n.Settings, "listener_security_protocol_map=APPS:SASL_SSL", "ssl.cert_file="+cert.CertFile, "ssl.key_file="+cert.KeyFile,
				"broker.client_server="+logins, "broker.client_security_protocol=SASL_PLAINTEXT", "broker.listeners=PLAINTEXT://"+open)

			b := n.Broker
			b.Settings = append(b.Settings,
				fmt.Sprintf("listeners=PLAINTEXT://%s,CONTROLLER://%s,APPS://%s,OPEN://%s", b.Addr(), b.Machine.Addr(b.ControllerPort), logins, open),
				fmt.Sprintf("advertised.listeners=PLAINTEXT://%s,APPS://%s,OPEN://%s", b.Addr(), logins, open),
				"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,APPS:SASL_PLAINTEXT,OPEN:PLAINTEXT",
				"listener.name.apps.sasl.enabled.mechanisms=PLAIN",
				fmt.Sprintf("listener.name.apps.plain.sasl.jaas.config=%s required user_%s=%[2]q;", plainModule, user))
		}}

	return o, steadySettings{
		java: []string{"security.protocol=SASL_SSL", "sasl.mechanism=PLAIN", "ssl.truststore.type=PEM", "ssl.truststore.location=" + ca.CertFile,
			fmt.Sprintf("sasl.jaas.config=%s required username=%q password=%[2]q;", plainModule, user)},
		librdkafka: []string{"security.protocol=SASL_SSL", "sasl.mechanism=PLAIN", "ssl.ca.location=" + ca.CertFile, "sasl.username=" + user, "sasl.password=" + user},
		franz:      []kgo.Opt{kgo.DialTLSConfig(&tls.Config{RootCAs: ca.Pool()}), kgo.SASL(plain.Auth{User: user, Pass: user}.AsMechanism())},
	}
}

const plainModule = "org.apache.kafka.common.security.plain.PlainLoginModule"
