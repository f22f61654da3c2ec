//go:build linux

package setup

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"lockstep/internal/broker"
	"lockstep/internal/ops/container"
)

const perAddress = "max.connections.per.ip"

func (s *site) givingUp(names ...string) *site {
	s.GiveUp = names
	return s
}

func TestInitStopsUntilEachProtectionIsGivenUp(t *testing.T) {
	s := newSite(t, plainBroker+"max.connections.per.ip=0\ncreate.topic.policy.class.name=a.B\n")
	wantError(t, s.try(), "--give-up create.topic.policy.class.name --give-up max.connections.per.ip")
	wantError(t, s.givingUp(perAddress).try(), "with --give-up create.topic.policy.class.name")
	if exists(s.Dir) {
		t.Fatal("init has refused, and has written its directory")
	}

	s.givingUp(perAddress, "create.topic.policy.class.name").create()
	must(Install(InstallOptions{Folder: s.file(1, ""), Group: -1, BrokerFile: s.Source.File}))
}

// These are the values of the files that Kafka 3 and 4 ship, and what images and operators usually add.
func TestUsualSettingsNeedNoFlag(t *testing.T) {
	const usual = `node.id=1 num.network.threads=3 num.io.threads=8 socket.send.buffer.bytes=102400 socket.receive.buffer.bytes=102400
		socket.request.max.bytes=104857600 log.dirs=/tmp/kraft-combined-logs num.partitions=1 num.recovery.threads.per.data.dir=2
		offsets.topic.replication.factor=1 share.coordinator.state.topic.replication.factor=1 share.coordinator.state.topic.min.isr=1
		transaction.state.log.replication.factor=1 transaction.state.log.min.isr=1 log.retention.hours=168 log.segment.bytes=1073741824
		log.retention.check.interval.ms=300000 group.initial.rebalance.delay.ms=0 zookeeper.connection.timeout.ms=18000
		min.insync.replicas=1 delete.topic.enable=true confluent.support.metrics.enable=false ssl.endpoint.identification.algorithm=
		ssl.secure.random.implementation=SHA1PRNG ssl.enabled.protocols=TLSv1.2,TLSv1.1,TLSv1`
	s := newSite(t, plainBroker+strings.Join(strings.Fields(usual), "\n")).create()
	must(Install(InstallOptions{Folder: s.file(1, ""), Group: -1, BrokerFile: s.Source.File}))
}

func TestProtectionsOfAContainer(t *testing.T) {
	limited := strings.Replace(shopCompose, "KAFKA_NUM_PARTITIONS", "KAFKA_MAX_CONNECTIONS_PER_IP", 1)
	wantError(t, newComposeSite(t, limited).try(), "--give-up max.connections.per.ip")
}

func TestProtectionThatInitHasNotSeen(t *testing.T) {
	for line, name := range map[string]string{
		"delete.topic.enable=false":                 "delete.topic.enable",
		"listener.name.plaintext.max.connections=5": "listener.name.plaintext.max.connections",
	} {
		s := newSite(t, plainBroker).create()
		write(t, s.Source.File, plainBroker+line)
		o := InstallOptions{Folder: s.file(1, ""), Group: -1, BrokerFile: s.Source.File}

		_, err := Install(o)
		wantError(t, err, "--give-up "+name)
		o.GiveUp = []string{name}
		must(Install(o))
	}
}

func TestNewBrokerKeepsItsTopicsFromDeletion(t *testing.T) {
	s := newSite(t, plainBroker).create()
	own := write(t, filepath.Join(t.TempDir(), "server.properties"), plainBroker+"max.connections.per.ip=500\ndelete.topic.enable=false\n")
	o := InstallOptions{Folder: s.file(2, ""), Group: -1, BrokerFile: own}

	_, err := Install(o)
	wantError(t, err, "set topics.delete_topic_enable: false")
	o.GiveUp = []string{"delete.topic.enable"}
	must(Install(o))
}

func TestMigrateAsksTheRunningBroker(t *testing.T) {
	running := must(kfake.NewCluster(kfake.NumBrokers(1), kfake.BrokerConfigs(map[string]string{"min.insync.replicas": "2"})))
	defer running.Close()
	admin := broker.NewAdmin(broker.Config{BootstrapServer: running.ListenAddrs()[0], RequestTimeout: askTimeout})
	defer admin.Close()

	s := newSite(t, plainBroker).create()
	node := must(OpenFirstNode(InstallOptions{Folder: s.file(1, ""), Group: -1}))
	wantError(t, node.CheckProtections(t.Context(), s.brokerFile(), admin), "--give-up min.insync.replicas")
}

// publicSite has a secured broker whose file has the mode with which Kafka ships it.
func publicSite(t *testing.T, logDir string) *site {
	s := newSite(t, securedBroker+"log.dirs="+logDir+"\n").givingUp(perAddress).create()
	if err := os.Chmod(s.Source.File, 0o644); err != nil {
		t.Fatal(err)
	}
	return s
}

func formattedDir(t *testing.T) string {
	return filepath.Dir(write(t, filepath.Join(t.TempDir(), "records", metaFile), "version=1\n"))
}

func TestInstallWritesNoPasswordIntoAPublicFile(t *testing.T) {
	s := publicSite(t, formattedDir(t))
	o := InstallOptions{Folder: s.file(1, ""), Group: -1, BrokerFile: s.Source.File}
	must(Install(o))
	wantText(t, "-rw------- -rw-r--r--", mode(s.Source.File), mode(s.Source.File+backupSuffix))

	for _, edit := range []string{"", "num.partitions=2\n"} { // as 1.4.0 has left it; an edit gives the file a second copy
		write(t, s.Source.File, string(s.brokerFile().raw)+edit)
		if err := os.Chmod(s.Source.File, 0o644); err != nil || s.brokerFile().PublicFiles() == nil {
			t.Fatalf("the file is not public: %v", err)
		}
		must(Install(o))
		if public := s.brokerFile().PublicFiles(); public != nil {
			t.Errorf("everyone can read the password in %v", public)
		}
	}
}

func TestMigrateWritesNoPasswordIntoAPublicFile(t *testing.T) {
	logDir := formattedDir(t)
	brokersUID := otherUserIfRoot()
	if err := os.Chown(logDir, brokersUID, -1); err != nil {
		t.Fatal(err)
	}

	s := publicSite(t, logDir)
	node := must(OpenFirstNode(InstallOptions{Folder: s.file(1, ""), Group: -1}))
	replace := func(content []byte, keepCopy bool, wantMode string, wantUID int) {
		t.Helper()
		if err := s.brokerFile().Replace(content, keepCopy); err != nil {
			t.Fatal(err)
		}
		wantText(t, fmt.Sprint(wantMode, " ", wantUID), mode(s.Source.File), ownerOf(must(os.Stat(s.Source.File))).uid)
	}

	replace(must(node.Migrated(s.brokerFile())), true, "-rw-------", brokersUID)
	replace(must(s.brokerFile().Restored(s.config(1))), false, "-rw-r--r--", os.Geteuid())
}

// The broker may write to its log directory through a group, and could not read a file of the directory's owner.
func TestPrivateFileBelongsToTheUserWhoWritesTheLogs(t *testing.T) {
	logDir := formattedDir(t)
	if err := os.Chmod(logDir, 0o770); err != nil {
		t.Fatal(err)
	}
	s := publicSite(t, logDir)
	o := InstallOptions{Folder: s.file(1, ""), Group: -1, BrokerFile: s.Source.File}
	_, err := Install(o)
	wantError(t, err, "chmod")

	brokersUID := otherUserIfRoot()
	if err := os.Chown(write(t, filepath.Join(logDir, recoveryPointFile), "0\n0\n"), brokersUID, -1); err != nil {
		t.Fatal(err)
	}
	must(Install(o))
	wantText(t, fmt.Sprint("-rw------- ", brokersUID), mode(s.Source.File), ownerOf(must(os.Stat(s.Source.File))).uid)
}

// otherUserIfRoot returns a user to whom the test may give a file.
func otherUserIfRoot() int { return cmp.Or(os.Geteuid(), nobody.uid) }

func TestPublicFileOfAnUnknownUserIsRefused(t *testing.T) {
	s := publicSite(t, filepath.Join(t.TempDir(), "missing"))
	_, err := must(OpenFirstNode(InstallOptions{Folder: s.file(1, ""), Group: -1})).Migrated(s.brokerFile())
	wantError(t, err, "chmod")
}

// A checkout or a copy by hand has made the file public.
func TestReplacedSecretIsPrivateAgain(t *testing.T) {
	path := write(t, filepath.Join(t.TempDir(), container.OverrideFile), "old password")
	if err := os.Chmod(path, 0o644); err != nil {
		t.Fatal(err)
	}

	if err := apply(must(changed(change{path: path, data: []byte("new password"), mode: 0o600, uid: -1, gid: -1})), 0o700); err != nil {
		t.Fatal(err)
	}
	wantText(t, "-rw------- -rw-------", mode(path), mode(path+backupSuffix))
}
