package setup

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"lockstep/configs"
	"lockstep/internal/adopt/brokersettings"
	"lockstep/internal/adopt/protections"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/security/tlsfiles"
)

// guard is what runs before each start of the broker.
func (s *site) guard() error {
	_ = s.service().RecordStarting(s.config(1)) // KeepProtections needs no stored record
	_, err := s.service().KeepPrivate(s.config(1))
	return cmp.Or(err, s.service().KeepProtections(s.config(1)))
}

func (s *site) mustStartWith(text string) {
	s.t.Helper()
	write(s.t, s.Source.File, text)
	if err := s.guard(); err != nil {
		s.t.Fatal(err)
	}
}

// started returns a site whose broker has started once since its migration.
func started(t *testing.T, original string) *site {
	s := guarded(t, original)
	s.mustStartWith(original)
	return s
}

// brokerWithTLS has a truststore, and asks for no certificate.
func brokerWithTLS(t *testing.T) string {
	ca := must(newCA("clients"))
	files := tree{}
	if err := files.putPair("cert", "key", ca); err != nil {
		t.Fatal(err)
	}
	keystore := write(t, filepath.Join(t.TempDir(), "keystore.pem"), string(files["key"])+string(files["cert"]))
	truststore := write(t, filepath.Join(t.TempDir(), "truststore.pem"), string(files["cert"]))

	return strings.ReplaceAll(plainBroker, "PLAINTEXT://", "SSL://") + "listener.security.protocol.map=SSL:SSL,CONTROLLER:PLAINTEXT\n" +
		"ssl.keystore.type=PEM\nssl.truststore.type=PEM\nssl.keystore.location=" + keystore + "\nssl.truststore.location=" + truststore + "\n"
}

func TestBrokerDoesNotStartWithAnyAddedProtection(t *testing.T) {
	lines := []string{"ssl.client.auth=required", "listener.name.ssl.ssl.client.auth=required", "listener.name.ssl.max.connections=5", "max.connections=5",
		"auto.create.topics.enable=false", "listener.security.protocol.map=SSL:SASL_SSL,CONTROLLER:PLAINTEXT"}
	for _, name := range brokersettings.Names() {
		for _, value := range []string{"2", "99999999999"} {
			if len(brokersettings.LostProtections(map[string]string{name: value}, nil)) > 0 && name != perAddress { // migrated gives that up
				lines = append(lines, name+"="+value)
			}
		}
	}

	tlsBroker := brokerWithTLS(t)
	s := started(t, tlsBroker)
	for _, line := range lines {
		write(t, s.Source.File, tlsBroker+line+"\n")
		for range 2 { // systemd tries again
			if err := s.guard(); err == nil || !strings.Contains(err.Error(), "has a new protection") {
				t.Errorf("with %s: %v", line, err)
			}
		}
	}
	s.mustStartWith(tlsBroker + "num.io.threads=3\nssl.client.auth=none\nmin.insync.replicas=1\nbroker.rack=east\n")
}

func TestGuardTellsTheNodeOfItsRefusal(t *testing.T) {
	tlsBroker := brokerWithTLS(t)
	s := started(t, tlsBroker)
	refusal := func() protections.Refusal { return protections.ReadRefusal(s.service().ConfigFile) }

	for _, end := range []func() error{func() error { s.mustStartWith(tlsBroker); return nil }, s.service().Release} {
		write(t, s.Source.File, tlsBroker+"ssl.client.auth=required\ndelete.topic.enable=false\n")
		wantError(t, s.guard(), "has a new protection")
		if r := refusal(); r.Added["ssl.client.auth"] == "" || !r.DisablesDeletion || s.brokerFile().settings[synonyms.DeletionDisabled] == "" {
			t.Errorf("the node would read %+v, beside the file\n%s", r, s.brokerFile().raw)
		}
		if err := end(); err != nil || refusal().Added != nil {
			t.Errorf("the node would still read %+v: %v", refusal(), err)
		}
	}
}

func TestApplyProtectionsSeesWhatTheGuardHasRefused(t *testing.T) {
	twoPorts := strings.NewReplacer("listeners=SSL://", "listeners=INNER://127.0.0.1:9091,SSL://", "map=", "map=INNER:PLAINTEXT,").Replace(brokerWithTLS(t))
	for name, add := range map[string]func(*site){
		"jdk.tls.namedGroups": func(*site) { t.Setenv("KAFKA_OPTS", "-Djdk.tls.namedGroups=x25519") },
		"listeners": func(s *site) {
			write(t, s.Source.File, strings.NewReplacer(":9092", ":9094", "SSL:SSL", "SSL:SASL_SSL").Replace(twoPorts))
		},
	} {
		s := started(t, twoPorts)
		must(Install(InstallOptions{Folder: s.file(1, ""), Group: -1}))
		add(s)
		wantError(t, s.guard(), name)
		t.Setenv("KAFKA_OPTS", "")

		if v := s.service().JudgeProtections(s.brokerFile(), s.config(1)); v.Added[name] == "" {
			t.Errorf("doctor would say %+v", v)
		}
		_, err := s.service().PlanProtections(nil)
		wantError(t, err, "--give-up "+name)
		if err := must(s.service().PlanProtections([]string{name})).Write(); err != nil || protections.ReadRefusal(s.service().ConfigFile).Added != nil {
			t.Errorf("the refusal of %s stays: %v", name, err)
		}
	}
}

func TestAddedBanOnDeletionReachesTheNode(t *testing.T) {
	const banned = plainBroker + "delete.topic.enable=false\n"
	s := started(t, plainBroker)
	expect := func(want string) {
		t.Helper()
		if err := s.guard(); err != nil {
			t.Fatal(err)
		}
		if got := s.brokerFile().settings; got[synonyms.DeletionDisabled] != want || got[synonyms.DeleteTopicEnable] != "true" {
			t.Errorf("the broker would start with %v", got)
		}
	}

	for range 2 { // the second time, the stored lines have the ban
		s.mustStartWith(banned)
		expect("true")
	}
	if restored := must(s.brokerFile().Restored(s.config(1))); string(restored) != banned {
		t.Errorf("leave would write\n%s", restored)
	}
	s.mustStartWith(plainBroker)
	expect("")
}

func TestGivenUpProtectionsAreInTheNodesFile(t *testing.T) {
	s := newSite(t, plainBroker+"max.connections.per.ip=5\n").givingUp(perAddress).create()
	o := InstallOptions{Folder: s.file(1, ""), Group: -1}
	must(Install(o))
	o.GiveUp = []string{"min.insync.replicas"}
	if err := must(OpenFirstNode(o)).Install(); err != nil {
		t.Fatal(err)
	}

	installed := must(configs.Read(s.installed(1, configFile), nil, nil))
	wantText(t, "max.connections.per.ip min.insync.replicas", strings.Join(installed.Broker.GivenUp, " "))
}

func TestApplyProtections(t *testing.T) {
	tlsBroker := brokerWithTLS(t)
	s := started(t, tlsBroker)
	must(Install(InstallOptions{Folder: s.file(1, ""), Group: -1}))
	write(t, s.Source.File, tlsBroker+"ssl.client.auth=required\nauto.create.topics.enable=false\nmax.connections=50\nssl.cipher.suites=A\n")
	wantError(t, s.guard(), "lockstep migrate --apply-protections")

	_, err := s.service().PlanProtections(nil)
	wantError(t, err, "repeat the command with --give-up ssl.cipher.suites")
	if err := must(s.service().PlanProtections([]string{"ssl.cipher.suites"})).Write(); err != nil {
		t.Fatal(err)
	}

	node := must(configs.Load(s.installed(1, configFile), nil, nil))
	wantText(t, "required false 50", node.SSL.ClientAuth+" "+fmt.Sprint(node.Topics.AutoCreateTopicsEnable, node.Limits.MaxConnections))
	if cas := must(tlsfiles.ReadCertificates(node.SSL.CAFile)); len(cas) != 1 {
		t.Errorf("the node trusts %v", cas)
	}
	if err := s.service().KeepProtections(node); err != nil {
		t.Error(err)
	}
	if again := must(s.service().PlanProtections([]string{"ssl.cipher.suites"})); again.Sets != nil {
		t.Errorf("a second run sets %v", again.Sets)
	}
}

// The node would show the authorizer every client as User:ANONYMOUS.
func TestClientCertificatesForAnAuthorizerAreNotApplied(t *testing.T) {
	tlsBroker := brokerWithTLS(t)
	s := started(t, tlsBroker)
	must(Install(InstallOptions{Folder: s.file(1, ""), Group: -1}))
	write(t, s.Source.File, tlsBroker+"ssl.client.auth=required\nauthorizer.class.name=a.B\n")

	_, err := s.service().PlanProtections(nil)
	wantError(t, err, "security.md#clients-with-certificates")
}

func TestBrokerDoesNotStartWithAnAddedOptionOfJava(t *testing.T) {
	asking := brokerWithTLS(t) + "ssl.client.auth=required\nlog.dirs=" + t.TempDir() + "\n"
	s := started(t, asking)
	security := write(t, filepath.Join(t.TempDir(), "java.security"), "networkaddress.cache.ttl=1\n")
	t.Setenv("KAFKA_OPTS", "-Xmx1g -Djava.security.properties=="+security)
	s.mustStartWith(asking)

	write(t, security, "jdk.certpath.disabledAlgorithms=RSA keySize < 3072\n")
	wantError(t, s.guard(), "jdk.certpath.disabledAlgorithms")

	t.Setenv("KAFKA_OPTS", `-Dcom.sun.security.enableCRLDP=true "-Dcom.sun.net.ssl.checkRevocation=true"`)
	wantError(t, s.guard(), "set ssl.crl_file")
}

func TestInitFindsRevocationInAComposeFile(t *testing.T) {
	checking := strings.NewReplacer("PLAINTEXT:PLAINTEXT", "PLAINTEXT:SSL", "KAFKA_NUM_PARTITIONS: 6", "KAFKA_SSL_CLIENT_AUTH: required",
		"-Dprice=$$5", "-Dcom.sun.net.ssl.checkRevocation=true").Replace(shopCompose)
	s := newComposeSite(t, checking)
	wantError(t, s.try(), "--give-up com.sun.net.ssl.checkRevocation")

	s.Sets = append(s.Sets, "ssl.crl_file=/etc/lockstep/tls/crl.pem")
	if steps := textOf(filepath.Join(s.create().Dir, readmeFile)); !strings.Contains(steps, "checkRevocation") {
		t.Errorf("the option may stay:\n%s", steps)
	}
}
