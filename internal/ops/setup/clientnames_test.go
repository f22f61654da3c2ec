package setup

import (
	"crypto/tls"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/testkit/testcert"
)

// oldName is what the applications of tlsSite have.
const oldName = "kafka.example"

func tlsSite(t *testing.T) *site {
	ca := testcert.NewCA(t, "company")
	s := newSite(t, "listeners=SSL://:9093\nadvertised.listeners=SSL://"+oldName+":9093\n"+keystore(t, ca, oldName, "alias.example"))
	s.ListenerCA, s.ListenerCAKey = ca.CertFile, ca.KeyFile
	return s
}

func (s *site) wantCertified(id int32, hosts ...string) {
	s.t.Helper()
	if leaf := must(tls.LoadX509KeyPair(s.file(id, listenerCert), s.file(id, listenerKey))).Leaf; !covers(leaf, hosts) {
		s.t.Errorf("the certificate of node %d has %v, and not all of %v", id, hostsOf(leaf), hosts)
	}
}

func TestFloatingAddressesTakeOneOption(t *testing.T) {
	s := tlsSite(t)
	s.Names, s.Witness = s.Names[:2], "small.example"
	s.Floating = []string{oldName + "=192.0.2.11", "192.0.2.12", "2001:db8::11", "2001:db8::12"}
	s.create()

	const all = "[1=192.0.2.11 1=2001:db8::11 2=192.0.2.12 2=2001:db8::12]"
	wantText(t, all+" [SSL://kafka.example:9093] "+all+" [SSL://192.0.2.12:9093] []",
		s.config(1).Floating.Addresses, s.config(1).AdvertisedListeners, s.config(2).Floating.Addresses, s.config(2).AdvertisedListeners, s.config(3).Floating.Addresses)
	s.wantCertified(1, oldName, "alias.example", "192.0.2.12")
	s.wantCertified(2, oldName, "alias.example", "192.0.2.12")
	if strings.Count(s.steps, startFloating) != 1 || !strings.Contains(s.steps, "Let kafka.example resolve to 192.0.2.11") { // migrate starts the first
		t.Errorf("the steps lack the helpers, or DNS:\n%s", s.steps)
	}
	if steps := must(Install(InstallOptions{Folder: s.file(2, ""), Group: -1})); !strings.Contains(steps, startFloating) {
		t.Errorf("init install says:\n%s", steps)
	}

	_, err := Add(s.Dir, "kafka-4.example", false, s.Certificates)
	wantError(t, err, "pass this one's as --floating")
	_, err = Add(s.Dir, "kafka-4.example", false, s.Certificates, "192.0.2.12")
	wantError(t, err, "node 2 has it already")

	steps := must(Add(s.Dir, "kafka-4.example", false, s.Certificates, "192.0.2.14"))
	s.wantCertified(4, oldName, "192.0.2.12", "192.0.2.14")
	if len(s.config(4).Floating.Addresses) != 5 || !strings.Contains(steps, "4=192.0.2.14] on the other nodes") {
		t.Errorf("node 4 has %v, and the steps are:\n%s", s.config(4).Floating.Addresses, steps)
	}
}

func TestBootstrapNameIsNoNodesOwn(t *testing.T) {
	s := tlsSite(t)
	s.BootstrapName = "Kafka.Example."
	s.create()

	wantText(t, oldName+" [SSL://kafka-1.example:9093]", s.config(3).BootstrapName, s.config(1).AdvertisedListeners)
	s.wantCertified(1, oldName, "kafka-1.example")
	s.wantCertified(3, oldName, "kafka-3.example")
}

func TestRenewalAddsClientNames(t *testing.T) {
	s := tlsSite(t).create()
	must(Renew(s.Dir, s.Certificates, ClientNames{Floating: []string{"a.example=192.0.2.11", "b.example=192.0.2.12", "c.example=192.0.2.13"}}))
	s.wantCertified(2, "kafka-2.example", "a.example", "b.example", "c.example")

	_, err := Add(s.Dir, "kafka-4.example", false, s.Certificates)
	wantError(t, err, "--floating")
}

func TestFloatingWidensOnlyANamedListener(t *testing.T) {
	s := newSite(t, "listeners=PLAINTEXT://kafka-1.example:9092")
	s.Floating = []string{"192.0.2.11", "192.0.2.12", "192.0.2.13"}
	wantError(t, s.try(), "name it in --listeners")

	s.Listeners = []string{"PLAINTEXT"}
	wantText(t, "[PLAINTEXT://0.0.0.0:9092] [PLAINTEXT://192.0.2.11:9092]", s.create().config(1).Listeners, s.config(1).AdvertisedListeners)
}

func TestMistakesOfClientNames(t *testing.T) {
	floating := func(first string) ClientNames {
		return ClientNames{Floating: []string{first, "192.0.2.12", "192.0.2.13"}}
	}
	for want, names := range map[string]ClientNames{
		"one for each":          {Floating: []string{"192.0.2.11"}},
		"not an IP address":     floating("kafka.example"),
		"cannot move":           floating("127.0.0.2"),
		"neither a DNS name":    floating("$(id)=192.0.2.11"),
		"the machine of node 1": floating("kafka-1.example=192.0.2.11"),
		"node 1 has it already": floating("192.0.2.12"),
		"another name":          {BootstrapName: "kafka-1.example"},
		"write a DNS name":      {BootstrapName: "192.0.2.1"},
	} {
		s := newSite(t, plainBroker)
		s.ClientNames = names
		wantError(t, s.try(), want)
	}
}

func TestBrokerKeepsTheNamesOfItsQuorum(t *testing.T) {
	const kraft = "process.roles=broker,controller\ncontroller.listener.names=CONTROLLER\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\n"
	floating := ClientNames{Floating: []string{oldName + "=192.0.2.11", "192.0.2.12", "192.0.2.13"}}

	for key, file := range map[string]string{
		"controller.quorum.voters":            kraft + "controller.quorum.voters=1@Kafka.Example.:9093",
		"controller.quorum.bootstrap.servers": kraft + "controller.quorum.bootstrap.servers=kafka.example:9093",
		"advertised.listeners":                kraft + "advertised.listeners=PLAINTEXT://kafka.example:9092,CONTROLLER://kafka.example:9093",
		"listeners":                           kraft + "listeners=PLAINTEXT://:9092,CONTROLLER://kafka.example:9093",
		"zookeeper.connect":                   "zookeeper.connect=other.example:2181, kafka.example/kafka",
	} {
		want := "the broker's " + key + " has " + oldName
		for _, names := range []ClientNames{floating, {BootstrapName: oldName}} {
			s := newSite(t, file)
			s.ClientNames = names
			wantError(t, s.try(), want)

			s.ClientNames = ClientNames{}
			_, err := Renew(s.create().Dir, s.Certificates, names)
			wantError(t, err, want)
		}
	}

	s := newSite(t, kraft+"controller.quorum.voters=1@quorum.example:9093\nadvertised.listeners=PLAINTEXT://kafka.example:9092")
	s.ClientNames = floating
	_, err := Add(s.create().Dir, "kafka-4.example", false, s.Certificates, "quorum.example=192.0.2.14")
	wantError(t, err, "controller.quorum.voters has quorum.example")

	second := write(t, filepath.Join(t.TempDir(), "server.properties"), kraft+"controller.quorum.voters=1@192.0.2.12:9093")
	_, err = Install(InstallOptions{Folder: s.file(2, ""), BrokerFile: second, Group: -1})
	wantError(t, err, "controller.quorum.voters has 192.0.2.12")
}

func TestDynamicQuorumNeedsTheMachinesName(t *testing.T) {
	machine := must(os.Hostname())
	settings := kafkaconf.Properties{"controller.listener.names": "CONTROLLER", "listeners": "PLAINTEXT://:9092,CONTROLLER://:9093"}
	if key, _ := settings.QuorumHosts().Among([]string{machine}); (key != "") == kafkaconf.IsLoopback(machine) {
		t.Errorf("on %s the broker needs %v", machine, settings.QuorumHosts())
	}

	settings["controller.quorum.voters"] = "1@localhost:9093"
	if needed := settings.QuorumHosts(); len(needed) > 0 {
		t.Errorf("with a static quorum on loopback the broker needs %v", needed)
	}
}

func TestBootstrapNameNeedsALoginBesideKerberos(t *testing.T) {
	const sasl = "listeners=SASL_PLAINTEXT://:9092\n"
	for _, mechanisms := range []string{"", "sasl.enabled.mechanisms=GSSAPI"} {
		s := newSite(t, sasl+mechanisms)
		s.BootstrapName = oldName
		wantError(t, s.try(), "Kerberos ticket")

		s.BootstrapName = ""
		_, err := Renew(s.create().Dir, s.Certificates, ClientNames{BootstrapName: oldName})
		wantError(t, err, "Kerberos ticket")
	}

	for _, settings := range []string{
		sasl + "listener.name.sasl_plaintext.sasl.enabled.mechanisms=PLAIN",
		sasl + "sasl.enabled.mechanisms=PLAIN,GSSAPI",
		"listeners=SASL_PLAINTEXT://:9092,PLAINTEXT://:9094\n",
	} {
		s := newSite(t, settings)
		s.BootstrapName = oldName
		s.create()
	}
}

// 1.2.0 accepted a bootstrap name with Kerberos alone.
func TestEarlierBootstrapNameIsNotRefusedForKerberos(t *testing.T) {
	s := newSite(t, "listeners=SASL_PLAINTEXT://:9092\n")
	dir := s.create().Dir
	d, err := open(dir, s.Certificates)
	if err != nil {
		t.Fatal(err)
	}
	defer d.lock.Close()

	d.plan.BootstrapName = oldName
	if err := d.plan.checkClientNames(ClientNames{Floating: []string{"192.0.2.11"}}); err != nil {
		t.Error(err)
	}
}
