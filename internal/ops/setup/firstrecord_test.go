package setup

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"lockstep/internal/kafkaconfig/synonyms"
)

// upgrade installs a program that is newer than all files so far, and older than all later ones.
func upgrade(t *testing.T) {
	earlier := ownProgram
	t.Cleanup(func() { ownProgram = earlier })
	awaitNextFileTime(t)
	ownProgram = write(t, filepath.Join(t.TempDir(), "lockstep"), "")
	awaitNextFileTime(t)
}

// awaitNextFileTime returns when the coarse clock that the kernel uses for files has advanced.
func awaitNextFileTime(t *testing.T) {
	path := filepath.Join(t.TempDir(), "clock")
	now := func() time.Time { return must(os.Stat(write(t, path, "tick"))).ModTime() }
	first := now()
	for !now().After(first) {
		runtime.Gosched()
	}
}

func TestFirstChangeAfterAnUpgradeIsNotAccepted(t *testing.T) {
	tlsBroker := brokerWithTLS(t)
	for _, line := range []string{"ssl.client.auth=required", "auto.create.topics.enable=false", "listener.security.protocol.map=SSL:SASL_SSL,CONTROLLER:PLAINTEXT"} {
		for _, hasCopy := range []bool{true, false} {
			s := guarded(t, tlsBroker)
			if !hasCopy {
				_ = os.Remove(s.Source.File + backupSuffix)
			}
			upgrade(t)
			write(t, s.Source.File, tlsBroker+line+"\n")
			if v := s.service().JudgeProtections(s.brokerFile(), s.config(1)); len(v.Added) != 1 {
				t.Errorf("with %s, doctor would say %+v", line, v)
			}
			wantError(t, s.guard(), "has a new protection")
			s.mustStartWith(tlsBroker)
		}
	}
}

func TestBrokerStartsWithWhatItHadBeforeTheUpgrade(t *testing.T) {
	tlsBroker := brokerWithTLS(t)
	s := guarded(t, tlsBroker)
	write(t, s.Source.File, tlsBroker+"ssl.cipher.suites=A\n")
	t.Setenv("KAFKA_OPTS", "-Djdk.tls.namedGroups=x25519")
	upgrade(t)
	if err := s.guard(); err != nil {
		t.Fatal(err)
	}
	s.mustStartWith(tlsBroker + "ssl.cipher.suites=A\nnum.io.threads=3\n")

	if v := s.service().JudgeProtections(s.brokerFile(), s.config(1)); v.Earlier["ssl.cipher.suites"] == "" {
		t.Errorf("doctor would say %+v", v)
	}
}

// Release 1.5.0 did not store what the operator had given up.
func TestBrokerStartsWithWhatItHadAtTheMigration(t *testing.T) {
	limited := plainBroker + "max.connections.per.ip=5\n"
	s := guarded(t, limited)
	upgrade(t)
	write(t, s.Source.File, limited+"num.io.threads=3\n")

	node := s.config(1)
	node.Broker.GivenUp = nil
	if err := s.service().KeepProtections(node); err != nil {
		t.Error(err)
	}
}

func TestFirstOptionOfJavaAfterAnUpgradeIsNotAccepted(t *testing.T) {
	s := guarded(t, brokerWithTLS(t))
	variables := write(t, filepath.Join(t.TempDir(), "kafka"), "")
	write(t, s.service().unitPath("kafka.service"), "[Service]\nEnvironmentFile=-"+variables+"\n")
	upgrade(t)

	write(t, variables, "KAFKA_OPTS=-Djdk.tls.namedGroups=x25519\n")
	t.Setenv("KAFKA_OPTS", "-Djdk.tls.namedGroups=x25519")
	wantError(t, s.guard(), "jdk.tls.namedGroups")
}

func TestUpgradeRecordsTheRunningBroker(t *testing.T) {
	const had = "-Djdk.tls.namedGroups=x25519"
	tlsBroker := brokerWithTLS(t) + "ssl.cipher.suites=A\n"
	s := guarded(t, strings.TrimSuffix(tlsBroker, "ssl.cipher.suites=A\n"))
	write(t, s.Source.File, tlsBroker)

	broker := exec.CommandContext(t.Context(), "/bin/sh", "-c", "echo; read line", "kafka.Kafka", s.Source.File)
	broker.Args[0], broker.Env = "java", []string{"KAFKA_OPTS=" + had}
	input, output := must(broker.StdinPipe()), must(broker.StdoutPipe())
	if err := broker.Start(); err != nil {
		t.Fatal(err)
	}
	must(output.Read(make([]byte, 1)))
	upgrade(t)
	if err := s.service().RecordRunning(s.config(1)); err != nil {
		t.Error(err)
	}
	input.Close()
	_ = broker.Wait() // read fails at the end of its input

	t.Setenv("KAFKA_OPTS", had+" -Djdk.tls.server.protocols=TLSv1.3")
	wantError(t, s.guard(), "jdk.tls.server.protocols")
	t.Setenv("KAFKA_OPTS", had)
	s.mustStartWith(tlsBroker + "num.io.threads=3\n")
}

func TestBanFromBeforeTheUpgradeReachesTheNode(t *testing.T) {
	for givenUp, want := range map[string]string{perAddress: "true", synonyms.DeleteTopicEnable: ""} {
		s := guarded(t, plainBroker)
		write(t, s.Source.File, "delete.topic.enable=false\n"+string(s.brokerFile().raw))
		upgrade(t)

		node := s.config(1)
		node.Broker.GivenUp = []string{givenUp}
		if err := s.service().KeepProtections(node); err != nil {
			t.Fatal(err)
		}
		wantText(t, want, s.brokerFile().settings[synonyms.DeletionDisabled])
		if v := s.service().JudgeProtections(s.brokerFile(), node); len(v.Added)+len(v.Earlier) > 0 {
			t.Errorf("doctor would say %+v", v)
		}
	}
}
