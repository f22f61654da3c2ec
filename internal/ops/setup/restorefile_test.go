package setup

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lockstep/configs"
	"lockstep/internal/ops/kafkaconf"
)

// securedBroker has a line that Lockstep turns into a comment, a limit that it lifts, and super users that it extends.
const securedBroker = `process.roles=broker,controller
listeners=SASL_PLAINTEXT://:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
security.inter.broker.protocol=\
  SASL_PLAINTEXT
sasl.enabled.mechanisms=SCRAM-SHA-256
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin
max.connections.per.ip=50
`

// migrated returns a site whose broker's file has Lockstep's lines.
func migrated(t *testing.T, original string) *site {
	t.Helper()
	s := newSite(t, original).givingUp(perAddress).create()
	node := must(OpenFirstNode(InstallOptions{Folder: s.file(1, ""), Group: -1}))
	file := s.brokerFile()
	if err := file.Replace(must(node.Migrated(file)), true); err != nil || !s.brokerFile().IsMigrated() {
		t.Fatalf("the file has not got Lockstep's lines: %v", err)
	}
	return s
}

func (s *site) brokerFile() *BrokerFile { return must(OpenBrokerFile(s.Source.File)) }

func (s *site) edit(old, now string) {
	s.t.Helper()
	text := string(s.brokerFile().raw)
	if strings.Count(text, old) != 1 {
		s.t.Fatalf("the file does not have %q once:\n%s", old, text)
	}
	write(s.t, s.Source.File, strings.Replace(text, old, now, 1))
}

func TestRestoredFileEqualsTheOriginal(t *testing.T) {
	for name, original := range map[string]string{
		"plain":               plainBroker,
		"logins and limits":   securedBroker,
		"Windows line ends":   strings.ReplaceAll(securedBroker, "\n", "\r\n"),
		"no last line end":    strings.TrimSuffix(plainBroker, "\n"),
		"empty lines":         plainBroker + "\n\n",
		"a backslash":         plainBroker + "num.partitions=3\\",
		"a byte order mark":   "\ufeff# The broker.\n" + plainBroker,
		"a comment in Latin1": plainBroker + "# caf\xe9\n",
	} {
		t.Run(name, func(t *testing.T) {
			s := migrated(t, original)
			file := s.brokerFile()
			if err := file.Replace(must(file.WithoutNode(s.config(1), true)), false); err != nil {
				t.Fatal(err)
			}

			same(t, map[string]string{s.Source.File: original}, map[string]string{s.Source.File: string(s.brokerFile().raw)})
			if left := must(os.ReadDir(filepath.Dir(s.Source.File))); len(left) != 1 {
				t.Errorf("a copy is left: %v", left)
			}
		})
	}
}

func TestRestoredFileKeepsTheOperatorsChanges(t *testing.T) {
	s := migrated(t, securedBroker)
	s.edit("max.connections.per.ip=50\n", "max.connections.per.ip=70\n")
	s.edit("super.users=User:admin;", "super.users=User:admin;User:backup;")
	s.edit("\nmin.insync.replicas=1\n", "\nmin.insync.replicas=1\nnum.io.threads=16\n")
	s.edit("delete.topic.enable=true", "delete.topic.enable=false")
	s.edit(blockEnd+"\n", blockEnd+"\nlog.retention.hours=1\n")

	restored := must(s.brokerFile().WithoutNode(s.config(1), true))

	want := resolvedSettings([]byte(securedBroker))
	maps.Copy(want, map[string]string{"max.connections.per.ip": "70", "super.users": "User:admin;User:backup", "num.io.threads": "16",
		"delete.topic.enable": "false", "log.retention.hours": "1"})
	same(t, want, resolvedSettings(restored))
}

func TestTopicsStayProtectedAfterLeaving(t *testing.T) {
	const protected = plainBroker + "delete.topic.enable=false\n"
	s := migrated(t, protected)
	if s.config(3).Topics.DeleteTopicEnable {
		t.Error("a new node lets clients delete topics")
	}
	if got := must(s.brokerFile().WithoutNode(s.config(1), true)); string(got) != protected {
		t.Errorf("the broker gets this file back:\n%s", got)
	}

	s = migrated(t, plainBroker)
	node := s.config(1)
	node.Topics.DeleteTopicEnable = false
	for _, wasInService := range []bool{true, false} {
		if got := must(s.brokerFile().WithoutNode(node, wasInService)); !disablesDeletion(resolvedSettings(got)) {
			t.Errorf("the node's setting is lost:\n%s", got)
		}
	}
}

func TestLeavingOpensNothingThatWasClosedSince(t *testing.T) {
	twoListeners := strings.NewReplacer("listeners=SASL_PLAINTEXT://:9092,", "listeners=SASL_PLAINTEXT://:9092,OPEN://:9094,",
		"protocol.map=", "protocol.map=OPEN:PLAINTEXT,").Replace(securedBroker)
	for name, secure := range map[string]func(*configs.Config){
		"another protocol":   func(c *configs.Config) { c.Listeners[0].Protocol = "SASL_SSL" },
		"a removed listener": func(c *configs.Config) { c.Listeners = c.Listeners[:1] },
		"allowed clients":    func(c *configs.Config) { c.AllowedClients = []string{"OPEN:192.0.2.0/24"} },
		"one address":        func(c *configs.Config) { c.Listeners[1].Host = "192.0.2.1" },
	} {
		s := migrated(t, twoListeners)
		node := s.config(1)
		if _, err := s.brokerFile().WithoutNode(node, true); err != nil {
			t.Fatal(err)
		}

		secure(&node)
		if _, err := s.brokerFile().WithoutNode(node, true); !errors.Is(err, ErrOwnListeners) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestLeavingChecksTheBrokersOwnTLS(t *testing.T) {
	future := resolvedSettings([]byte("listeners=SSL://:9092\nssl.keystore.location=" + filepath.Join(t.TempDir(), "gone.p12")))
	node := configs.Default()
	node.Listeners = []configs.Listener{must(configs.ParseListener("SSL://:9092"))}
	wantError(t, new(BrokerFile).checkListeners(future, node), "keystore of the listener SSL is missing")

	node.SSL.ClientAuth = configs.ClientAuthRequired
	wantError(t, new(BrokerFile).checkListeners(future, node), "would not require a client certificate")
}

func TestLeavingNamesAnotherAdvertisedHost(t *testing.T) {
	node := configs.Default()
	node.AdvertisedListeners = []configs.Listener{must(configs.ParseListener("PLAINTEXT://kafka-1.example:9092"))}
	for host, want := range map[string]int{"localhost": 1, "kafka-1.example": 0} {
		if notes := AdvertisedNotes([]byte("advertised.listeners=PLAINTEXT://"+host+":9092"), node); len(notes) != want {
			t.Errorf("%s: %q", host, notes)
		}
	}
}

func TestNewBrokerGetsTheNodesListeners(t *testing.T) {
	for name, original := range map[string]string{"plain": plainBroker, "logins": securedBroker} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, original).givingUp(perAddress).create()
			file := must(OpenBrokerFile(s.file(2, freshFile)))
			content := must(file.WithoutNode(s.config(2), false))

			clients, controllers, err := resolvedSettings(content).Listeners()
			l := kafkaconf.Find(clients, s.config(2).Listeners[0].Name)
			if err != nil || len(controllers) != 1 || l.Bound.String() != "0.0.0.0:9092" || l.Advertised.String() != "kafka-2.example:9092" {
				t.Fatalf("%v\n%s", err, content)
			}

			file = must(OpenBrokerFile(write(t, file.Path, string(content))))
			if !file.Has(must(file.WithoutNode(s.config(2), false))) {
				t.Error("a second run changes the file again")
			}
		})
	}
}

func FuzzRestoredFile(f *testing.F) {
	f.Add([]byte(plainBroker + "\n" + blockBegin + "\nsuper.users=a;b\nx=\\\n" + blockEnd + "\n"))
	f.Add([]byte(disabledPrefix + "a=b\r\n" + blockEnd + "\n" + blockBegin))
	f.Fuzz(func(t *testing.T, raw []byte) {
		file := &BrokerFile{Path: filepath.Join(t.TempDir(), "missing"), raw: raw}
		restored, err := file.Restored(configs.Default())
		if err == nil && !file.IsMigrated() && !file.Has(restored) {
			t.Errorf("a file without Lockstep's lines is changed to %q", restored)
		}
	})
}
