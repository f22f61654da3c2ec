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

func (s *site) service() BrokerService {
	return BrokerService{Unit: "kafka.service", File: s.Source.File, ConfigFile: s.installed(1, configFile)}
}

// guarded returns a site whose broker is migrated, and has its guard.
func guarded(t *testing.T, original string) *site {
	t.Helper()
	s := migrated(t, original)
	if err := s.service().Guard(s.config(1), nil); err != nil {
		t.Fatal(err)
	}
	return s
}

// start returns the settings with which the broker would start.
func (s *site) start(wantChange bool) kafkaconf.Properties {
	s.t.Helper()
	if changed, err := s.service().KeepPrivate(s.config(1)); err != nil || changed != wantChange {
		s.t.Fatalf("the guard has changed the file: %t, want %t: %v", changed, wantChange, err)
	}
	return s.brokerFile().settings
}

// withOwnUser lets the guard find the broker's user, whom a file with a password needs.
func withOwnUser(t *testing.T) string { return securedBroker + "log.dirs=" + t.TempDir() + "\n" }

func TestGuardKeepsTheBrokerBehindItsNode(t *testing.T) {
	original := withOwnUser(t)
	for name, rewrite := range map[string]func(s *site){
		"the template": func(s *site) { write(t, s.Source.File, original) },
		"a template with other listeners": func(s *site) {
			write(t, s.Source.File, strings.Replace(original, "SASL_PLAINTEXT://:9092", "SASL_PLAINTEXT://localhost:9095", 1))
		},
		"an appended line": func(s *site) {
			write(t, s.Source.File, string(s.brokerFile().raw)+"listeners=SASL_PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093\n")
		},
		"the last line of a setting": func(s *site) {
			s.edit("\nlisteners="+s.brokerFile().settings["listeners"], "\nlisteners=SASL_PLAINTEXT://:9094,CONTROLLER://localhost:9093")
		},
		"the advertised address": func(s *site) {
			s.edit("advertised.listeners=LOCKSTEP://127.0.0.1", "advertised.listeners=LOCKSTEP://kafka-1.example")
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := guarded(t, original)
			want := s.start(false)
			rewrite(s)
			if got := s.start(true); !maps.Equal(got, want) {
				t.Errorf("the broker would start with\n%v\nwant\n%v", got, want)
			}
			s.start(false)
			if copies := s.brokerFile().copies(); len(copies) != 1 {
				t.Errorf("the file has %d copies, and each rewrite would add one", len(copies))
			}
		})
	}
}

func TestGuardKeepsWhatTheOperatorAndTheToolHaveChanged(t *testing.T) {
	original := withOwnUser(t)
	s := guarded(t, original)
	const login = "listener.name.lockstep.plain.sasl.jaas.config"
	s.edit(` password="`, ` password="changed-`)
	want := s.start(false)[login]

	template := strings.Replace(original, "User:admin", "User:successor", 1) + "num.io.threads=3\n"
	write(t, s.Source.File, template)
	got := s.start(true)
	if got[login] != want || got["num.io.threads"] != "3" || got["super.users"] != "User:successor;User:"+s.config(1).Broker.SASL.Username {
		t.Errorf("the broker would start with %v", got)
	}
	if restored := must(s.brokerFile().Restored(s.config(1))); string(restored) != template {
		t.Errorf("leave would write\n%s", restored)
	}
	if mode := must(os.Stat(s.service().stored(linesSuffix))).Mode(); mode != 0o600 {
		t.Errorf("the stored password has the mode %s", mode)
	}
}

func TestGuardLeavesATemplateWithTheLinesAlone(t *testing.T) {
	s := guarded(t, withOwnUser(t))
	write(t, s.Source.File, string(blockMark.ReplaceAll(s.brokerFile().raw, nil)))
	s.start(false)
}

func TestGuardRefusesAFileThatItCannotCorrect(t *testing.T) {
	original := withOwnUser(t)
	for name, text := range map[string]string{"an empty file": "", "half of the lines": original + blockBegin + "\n"} {
		s := guarded(t, original)
		write(t, s.Source.File, text)
		if _, err := s.service().KeepPrivate(s.config(1)); err == nil {
			t.Errorf("with %s the broker would start", name)
		}
	}
}

func TestLinesOfAFileThatWasRewrittenBeforeItHadAGuard(t *testing.T) {
	original := withOwnUser(t)
	s := migrated(t, original)
	want := s.brokerFile().settings
	write(t, s.Source.File, original)

	if err := s.service().Guard(s.config(1), nil); !errors.Is(err, errLinesLost) || s.service().IsGuarded() {
		t.Fatalf("without the folder: %v", err)
	}
	if err := s.service().Guard(s.config(1), must(OpenFirstNode(InstallOptions{Folder: s.file(1, ""), Group: -1}))); err != nil {
		t.Fatal(err)
	}
	if got := s.start(true); !maps.Equal(got, want) {
		t.Errorf("the broker would start with\n%v\nwant\n%v", got, want)
	}
}

func TestBrokerThatTheOperatorHasOpenedGetsNoGuard(t *testing.T) {
	s := migrated(t, withOwnUser(t))
	node := s.config(1)
	write(t, s.Source.File, "listeners=PLAINTEXT://:"+strings.TrimPrefix(node.Broker.BootstrapServer, "127.0.0.1:")+"\n")
	if s.service().NeedsGuard(node) {
		t.Error("the guard would close a listener that the node uses")
	}
}

// A shell would obey LD_PRELOAD from the unit's environment, as root.
func TestGuardRunsNoShell(t *testing.T) {
	service := guarded(t, withOwnUser(t)).service()
	if text := string(must(os.ReadFile(service.guardPath()))); !strings.Contains(text, "\nExecStartPre=+lockstep broker-unit guard --config ") {
		t.Errorf("the drop-in is:\n%s", text)
	}
}

func TestReleaseRemovesWhatGuardAndOrderHaveWritten(t *testing.T) {
	s := guarded(t, withOwnUser(t))
	service := s.service()
	if err := service.Order(); err != nil {
		t.Fatal(err)
	}
	if all := must(BrokerServices(service.ConfigFile)); len(all) != 1 || all[0].File != service.File || !all[0].IsGuarded() || !all[0].IsOrdered() {
		t.Fatalf("the stored brokers are %+v", all)
	}

	if err := errors.Join(service.Release(), service.Release()); err != nil {
		t.Fatal(err)
	}
	for name, text := range contents(service.root()) {
		if text != "" {
			t.Errorf("%s stays", name)
		}
	}
}

func TestOrderOfAnEarlierReleaseIsRemoved(t *testing.T) {
	s := BrokerService{Unit: "lockstep-kafka.service", ConfigFile: filepath.Join(t.TempDir(), "etc/lockstep", configFile)}
	const head, tail = "[Unit]\nAfter=network-online.target\n", "RequiresMountsFor=/var/lib/lockstep-kafka\n"
	earlier := []change{publicFile(s.unitPath(s.Unit), head+earlierOrderLines+tail),
		NodeDropIn(s.ConfigFile, earlierOrderName).change("[Unit]\nAfter=broker.service\n")}
	if err := apply(earlier, 0o755); err != nil || EarlierBrokerUnit(s.ConfigFile) != "broker.service" {
		t.Fatalf("the earlier unit is %q: %v", EarlierBrokerUnit(s.ConfigFile), err)
	}

	if err := s.RemoveOppositeOrder(); err != nil {
		t.Fatal(err)
	}
	if text := string(must(os.ReadFile(s.unitPath(s.Unit)))); text != head+tail || EarlierBrokerUnit(s.ConfigFile) != "" {
		t.Errorf("the node still starts after %q, or after this unit:\n%s", EarlierBrokerUnit(s.ConfigFile), text)
	}
}

func TestNodeMayNotBindOrAdvertiseLess(t *testing.T) {
	const plain = "listeners=PLAINTEXT://:9092\n"
	for _, c := range []struct{ broker, inMetadata, bind, advertise, refusal string }{
		{plain, "kafka-1.example:9092", "0.0.0.0", "KAFKA-1.example", ""},
		{plain, "kafka-1.example:9092", "0.0.0.0", "kafka-1", "the node would advertise kafka-1:9092"},
		{plain, "localhost:9092", "0.0.0.0", "kafka-1", ""},
		{plain, "kafka-1.example:9092", "127.0.0.1", "kafka-1.example", "on all interfaces"},
		{plain + "advertised.listeners=PLAINTEXT://kafka-1:443\n", "kafka-1:443", "", "kafka-1", "as kafka-1:443"},
		{"listeners=PLAINTEXT://192.0.2.1:9092\n", "192.0.2.1:9092", "192.0.2.2", "192.0.2.1", "would listen at 192.0.2.2"},
		{"listeners=PLAINTEXT://:9092,SSL://:9094\n", "kafka-1:9092", "", "kafka-1", "--close-listeners SSL"},
		{"listeners=PLAINTEXT://:9092,SSL://localhost:9094,SASL_SSL://:9095\n", "kafka-1:9092", "", "kafka-1", ""},
	} {
		settings := resolvedSettings([]byte(c.broker))
		setOwnHostName(settings, c.inMetadata)
		node := configs.Config{Listeners: []configs.Listener{{Name: "L", Host: c.bind, Port: 9092}},
			AdvertisedListeners: []configs.Listener{{Name: "L", Host: c.advertise, Port: 9092}}}

		err := checkAddresses(settings, node, []string{"sasl_ssl"})
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestReplaceWritesOnlyTheFileThatWasRead(t *testing.T) {
	const first, other = "listeners=PLAINTEXT://:9092\n", "another file\n"
	dir := t.TempDir()
	link := filepath.Join(dir, "server.properties")
	if err := os.Symlink(write(t, filepath.Join(dir, "first"), first), link); err != nil {
		t.Fatal(err)
	}
	f := must(OpenBrokerFile(link))

	target := write(t, filepath.Join(t.TempDir(), "other"), other)
	if err := errors.Join(os.Remove(link), os.Symlink(target, link)); err != nil {
		t.Fatal(err)
	}
	if err := f.Replace([]byte(first+"node.id=1\n"), false); err == nil || string(must(os.ReadFile(target))) != other {
		t.Errorf("a file that was never read has %q: %v", must(os.ReadFile(target)), err)
	}
}

func TestGuardCopiesNoNewValueOfAConfigProvider(t *testing.T) {
	original := withOwnUser(t)
	s := guarded(t, original)
	dir := t.TempDir()
	template := strings.Replace(original, "CONTROLLER://localhost:9093", "CONTROLLER://${dir:"+dir+":host}:9093", 1) +
		"config.providers=dir\nconfig.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider\n"

	write(t, filepath.Join(dir, "host"), "localhost")
	write(t, s.Source.File, template)
	s.start(true)

	write(t, filepath.Join(dir, "host"), "only-root-reads-this")
	write(t, s.Source.File, template)
	if _, err := s.service().KeepPrivate(s.config(1)); err == nil || !s.brokerFile().Has([]byte(template)) {
		t.Errorf("the file has\n%s\n%v", s.brokerFile().raw, err)
	}
}
