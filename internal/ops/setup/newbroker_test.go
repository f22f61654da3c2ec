package setup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lockstep/internal/ops/kafkaconf"
)

// formatter stands in for Kafka's tool, which e2e/compat runs. It keeps its arguments in what it writes.
const formatter = `#!/bin/sh
grep -q refuse.me "$5" && { echo "a setting is wrong" >&2; exit 1; }
for dir in $(sed -n 's/^log.dirs=//p' "$5" | tail -n 1 | tr , ' ') $(sed -n 's/^metadata.log.dir=//p' "$5" | tail -n 1); do
  mkdir -p "$dir/__cluster_metadata-0"
  echo "cluster.id=$3 $6" > "$dir/meta.properties"
  : > "$dir/__cluster_metadata-0/0.checkpoint"
done
`

const zooKeeperBroker = "broker.id=7\nlisteners=PLAINTEXT://:9092\nlog.dirs=/srv/bus\nzookeeper.connect=127.0.0.1:2181\nnum.partitions=4\n" +
	"authorizer.class.name=kafka.security.authorizer.AclAuthorizer\nallow.everyone.if.no.acl.found=true\n"

func unpackedKafka(t *testing.T, release string) string {
	dir := t.TempDir()
	write(t, filepath.Join(dir, "libs/kafka-clients-"+release+".jar"), "")
	write(t, filepath.Join(dir, "bin/kafka-server-start.sh"), "")
	if err := os.Chmod(write(t, storageTool(dir), formatter), 0o700); err != nil {
		t.Fatal(err)
	}
	return dir
}

func (s *site) onMachine(id int32, path string) string {
	return (&Plan{Root: s.Root}).path(Node{ID: id}, path)
}

func (s *site) withKafka(id int32) InstallOptions {
	return InstallOptions{Folder: s.file(id, ""), Group: -1, NewBroker: NewBroker{Kafka: unpackedKafka(s.t, "4.3.1")}}
}

func TestInstallPreparesANewBroker(t *testing.T) {
	s := newSite(t, plainBroker).create()
	o := s.withKafka(2)
	if steps := must(Install(o)); !strings.Contains(steps, "systemctl enable --now lockstep-kafka lockstep") {
		t.Errorf("the steps:\n%s", steps)
	}
	file, data := s.installed(2, "lockstep-kafka.properties"), s.onMachine(2, "var/lib/lockstep-kafka")
	wantLines(t, must(kafkaconf.Read(file)), "process.roles=broker,controller\nlog.dirs="+data)
	unit := string(must(os.ReadFile(s.onMachine(2, "etc/systemd/system/lockstep-kafka.service"))))
	if mode(file) != 0o640 || !strings.Contains(unit, "\nExecStart="+o.NewBroker.Kafka+"/bin/kafka-server-start.sh "+file+"\n") ||
		!exists(filepath.Join(data, metaFile)) || !exists(filepath.Join(data, "__cluster_metadata-0/0.checkpoint")) {
		t.Errorf("the mode is %o, the storage %q, and the unit:\n%s", mode(file), contents(data), unit)
	}
	logging := s.installed(2, "lockstep-kafka-log4j2.yaml")
	if !strings.Contains(unit, "configurationFile="+logging+"\n") || !strings.Contains(string(must(os.ReadFile(logging))), "SizeBasedTriggeringPolicy") {
		t.Errorf("the broker's logs have no limit:\n%s", unit)
	}
	write(t, filepath.Join(data, "orders-0/0.log"), "records")
	before := contents(s.Root)
	if steps := must(Install(o)); !strings.Contains(steps, "in place already") {
		t.Errorf("repeated:\n%s", steps)
	}
	same(t, before, contents(s.Root))
}

func TestNewBrokerMistakesChangeNothing(t *testing.T) {
	for want, spoil := range map[string]func(*site, *InstallOptions){
		"is not empty": func(s *site, _ *InstallOptions) {
			write(t, s.onMachine(2, "var/lib/lockstep-kafka/"+metaFile), "of another broker")
		},
		"name one with --log-dir": func(s *site, o *InstallOptions) { o.NewBroker.LogDir = write(t, s.onMachine(2, "file"), "") },
		"starts another broker": func(s *site, o *InstallOptions) {
			o.NewBroker.Unit = "kafka"
			write(t, s.onMachine(2, "usr/lib/systemd/system/kafka.service"), "ExecStart=/old")
		},
		"exists and differs": func(s *site, _ *InstallOptions) { write(t, s.installed(2, "lockstep-kafka.properties"), "log.dirs=/x") },
		"a setting is wrong": func(s *site, _ *InstallOptions) { write(t, s.file(2, freshFile), "refuse.me=1\n") },
		"wrote no meta":      func(_ *site, o *InstallOptions) { write(t, storageTool(o.NewBroker.Kafka), "#!/bin/sh\nmkdir 0\n") },
		"an earlier release": func(s *site, _ *InstallOptions) { _ = os.Remove(s.file(2, freshFile)) },
		"is Kafka 3":         func(_ *site, o *InstallOptions) { o.NewBroker.Kafka = unpackedKafka(t, "3.9.1") },
		"unpacked Apache":    func(_ *site, o *InstallOptions) { o.NewBroker.Kafka = t.TempDir() },
		"would misread":      func(s *site, o *InstallOptions) { o.NewBroker.LogDir = s.Root + "/a\nUser=root" },
		"without .service":   func(_ *site, o *InstallOptions) { o.NewBroker.Unit = "../kafka.service" },
	} {
		s := newSite(t, plainBroker).create()
		o := s.withKafka(2)
		spoil(s, &o)
		before := contents(s.Root)
		_, err := Install(o)
		wantError(t, err, want)
		same(t, before, contents(s.Root))
	}
}

func TestZooKeeperStaysUntilTheExchange(t *testing.T) {
	s := newSite(t, zooKeeperBroker).create()
	_, last, _ := strings.Cut(s.steps, "members set")
	if !strings.Contains(last, "exchange begin && systemctl disable --now kafka && systemctl restart lockstep && systemctl enable --now lockstep-kafka") {
		t.Errorf("the steps do not end with the exchange:\n%s", s.steps)
	}
	must(Install(InstallOptions{Folder: s.file(1, ""), Group: -1, BrokerFile: s.Source.File}))
	wantLines(t, must(kafkaconf.Read(s.Source.File)), `broker.id=7
zookeeper.connect=127.0.0.1:2181
authorizer.class.name=kafka.security.authorizer.AclAuthorizer
super.users=User:`+s.config(1).Broker.SASL.Username+`
process.roles=
controller.listener.names=`)

	// The operator has edited the node's file since.
	edited := string(must(os.ReadFile(s.installed(1, configFile)))) + "log: {level: debug}\n"
	write(t, s.installed(1, configFile), edited)
	old := contents(filepath.Dir(s.Source.File))
	if steps := must(Install(s.withKafka(1))); !strings.Contains(steps, "exchange begin") || !strings.HasPrefix(string(must(os.ReadFile(s.installed(1, configFile)))), edited) {
		t.Errorf("the edit is lost, or the steps are not those of the exchange:\n%s", steps)
	}
	same(t, old, contents(filepath.Dir(s.Source.File)))
	wantLines(t, must(kafkaconf.Read(s.installed(1, "lockstep-kafka.properties"))), `broker.id=
zookeeper.connect=
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
allow.everyone.if.no.acl.found=true
num.partitions=4`)

	// The new broker would not know the node's password.
	other := newSite(t, zooKeeperBroker)
	other.Root = s.Root
	o := other.create().withKafka(1)
	o.NewBroker.Unit = "third"
	_, err := Install(o)
	wantError(t, err, "exists and differs")
}

func TestSeparateControllerStays(t *testing.T) {
	s := newSite(t, "process.roles=broker\nnode.id=2\nlisteners=PLAINTEXT://:9092\ncontroller.listener.names=QUORUM\ncontroller.quorum.voters=1@other.example:9093\n"+
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,QUORUM:SSL\nauthorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n").create()
	if !strings.Contains(s.steps, s.config(1).Broker.SASL.Username+" to super.users in the controller's file") {
		t.Errorf("the steps of init:\n%s", s.steps)
	}
	if steps := must(Install(InstallOptions{Folder: s.file(1, ""), Group: -1, BrokerFile: s.Source.File})); !strings.Contains(steps, s.config(1).Broker.SASL.Username+" to super.users in the controller's file") {
		t.Errorf("the steps:\n%s", steps)
	}
	got := must(kafkaconf.Read(s.Source.File))
	wantLines(t, got, "process.roles=broker\ncontroller.listener.names=QUORUM\ncontroller.quorum.voters=1@other.example:9093\nsasl.mechanism.controller.protocol=")
	if strings.Contains(got[kafkaconf.KeyListeners], "QUORUM") || !strings.Contains(got[kafkaconf.KeyProtocols], "QUORUM:SSL") {
		t.Errorf("the listeners are %s, with %s", got[kafkaconf.KeyListeners], got[kafkaconf.KeyProtocols])
	}
}

func TestOwnFileGetsItsEmptyStorageFormatted(t *testing.T) {
	t.Setenv("PATH", "/usr/bin:/bin")
	s := newSite(t, plainBroker).create()
	home, data := unpackedKafka(t, "3.9.1"), t.TempDir()
	text := "process.roles=broker,controller\nlisteners=PLAINTEXT://:9092,C://:9093\ncontroller.listener.names=C\nlog.dirs=" + data + "/a," + data + "/b\nmetadata.log.dir=" + data + "/m\n"
	empty := contents(data)
	elsewhere := InstallOptions{Folder: s.file(2, ""), Group: -1, BrokerFile: write(t, filepath.Join(t.TempDir(), "server.properties"), text)}
	if steps := must(Install(elsewhere)); !strings.Contains(steps, "is not formatted") {
		t.Errorf("without Kafka's tool:\n%s", steps)
	}
	must(Install(InstallOptions{Folder: s.file(1, ""), Group: -1, BrokerFile: write(t, filepath.Join(home, "config/first.properties"), text)}))
	same(t, empty, contents(data)) // the broker in service has its records somewhere
	o := InstallOptions{Folder: s.file(3, ""), Group: -1, BrokerFile: write(t, filepath.Join(home, "config/kraft/server.properties"), text)}
	must(Install(o))
	formatted := contents(data)
	for _, dir := range []string{"a", "b", "m"} {
		if !strings.Contains(formatted[filepath.Join(data, dir, metaFile)], "--standalone") {
			t.Errorf("%s is not formatted for a dynamic quorum: %q", dir, formatted)
		}
	}
	must(Install(o))
	same(t, formatted, contents(data))
}

func TestAnotherLogDirHarmsNeitherTheOldBrokerNorTheNode(t *testing.T) {
	s := newSite(t, zooKeeperBroker).create()
	old, link := s.onMachine(1, "old"), s.onMachine(1, "link")
	write(t, filepath.Join(old, metaFile), "cluster.id=old")
	write(t, filepath.Join(old, "orders-0/0.log"), "records")
	if err := os.Symlink(filepath.Join(old, "orders-0"), link); err != nil {
		t.Fatal(err)
	}
	o := s.withKafka(1)
	must(Install(o))
	edited := string(must(os.ReadFile(s.installed(1, configFile)))) + "log: {level: debug}\n"
	write(t, s.installed(1, configFile), edited)
	o.Force = true
	for dir, want := range map[string]string{old: "is not empty", old + "/new": "is inside", old + "/a/b": "is inside", link + "/new": "is inside"} {
		o.NewBroker.LogDir = dir
		before := contents(s.Root)
		_, err := Install(o)
		wantError(t, err, want)
		same(t, before, contents(s.Root))
	}
	o.NewBroker.LogDir = old + "-not"
	must(Install(o))
	wantLines(t, must(kafkaconf.Read(s.installed(1, "lockstep-kafka.properties"))), "log.dirs="+o.NewBroker.LogDir)
	if string(must(os.ReadFile(s.installed(1, configFile)))) != edited {
		t.Error("the node has its first file again")
	}
}
