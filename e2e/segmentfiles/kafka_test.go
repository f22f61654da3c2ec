//go:build e2e

// Package segmentfiles gives the files of internal/segment to one real broker of each release, without a node.
package segmentfiles

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"lockstep/e2e/harness"
	"lockstep/internal/broker"
)

func TestMain(m *testing.M) { harness.Main(m) }

// The two users have no group in common. The node may write to the log directories because it is in theirs.
const (
	brokerUser = 61001
	nodeUser   = 61002
	patience   = 2 * time.Minute
)

// kafka is a broker with two log directories that runs as brokerUser.
type kafka struct {
	*broker.Admin
	*broker.Reader
	t    *testing.T
	cfg  broker.Config
	home string
	dirs []string
	proc *harness.Process
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newKafka(t *testing.T, release string) *kafka {
	if os.Geteuid() != 0 {
		t.Fatal("this test runs the broker and the node as two other users: run it as root")
	}
	home, err := os.MkdirTemp("", "lockstep-segmentfiles-") // other users cannot enter t.TempDir
	check(t, err)

	cfg := broker.Config{BootstrapServer: harness.Loopback(harness.FreePort(t))}
	k := &kafka{Admin: broker.NewAdmin(cfg), Reader: broker.NewReader(cfg), t: t, cfg: cfg, home: home}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(harness.Tail(k.path("java.out"), 10), harness.Tail(k.path("java.log"), 10))
		}
		check(t, errors.Join(k.Admin.Close(), k.Reader.Close(), os.RemoveAll(home)))
	})

	k.dirs = []string{k.path("disk0"), k.path("disk1")}
	for _, dir := range append([]string{home, k.path("node")}, k.dirs...) {
		check(t, errors.Join(os.MkdirAll(dir, 0o700), os.Chown(dir, brokerUser, nodeUser), os.Chmod(dir, 0o770)))
	}
	check(t, os.CopyFS(k.path("libs"), os.DirFS(jars(t, release))))

	// 3.9 brings a second logging library, which might win over the configured one.
	others, err := filepath.Glob(k.path("libs/slf4j-reload4j-*"))
	check(t, err)
	for _, jar := range others {
		check(t, os.Remove(jar))
	}

	logging, err := os.ReadFile("testdata/log4j2.properties")
	check(t, errors.Join(err, os.WriteFile(k.path("log4j2.properties"), logging, 0o644)))
	return k
}

// jars returns the folder of a release in the harness's cache.
func jars(t *testing.T, release string) string {
	const pom = "testdata/pom.xml"
	text, err := os.ReadFile(pom)
	check(t, err)
	cache, err := filepath.Abs("../.cache/kafka-" + release)
	check(t, errors.Join(err, os.MkdirAll(cache, 0o755)))

	unlock, err := harness.LockFile(filepath.Join(cache, "lock"))
	check(t, err)
	defer unlock()

	sum := sha256.Sum256(text)
	dist := &harness.KafkaDist{Version: release, Libs: fmt.Sprintf("%s/libs-%x", cache, sum[:4])}
	check(t, dist.FetchJars(pom))
	return dist.Libs
}

func (k *kafka) path(name string) string { return filepath.Join(k.home, name) }

func (k *kafka) configure(lines ...string) {
	lines = append(lines, "advertised.listeners=PLAINTEXT://"+k.cfg.BootstrapServer, "log.dirs="+strings.Join(k.dirs, ","),
		"auto.create.topics.enable=false", "transaction.partition.verification.enable=false", "log.retention.ms=-1",
		"log.cleaner.backoff.ms=200", "log.cleaner.dedupe.buffer.size=8388608", "log.retention.check.interval.ms=200",
		"log.initial.task.delay.ms=200", "log.segment.delete.delay.ms=200")
	check(k.t, os.WriteFile(k.path("server.properties"), []byte(strings.Join(lines, "\n")), 0o644))
}

func (k *kafka) formatKRaft() {
	controller := harness.Loopback(harness.FreePort(k.t))
	k.configure("process.roles=broker,controller", "node.id=1", "controller.quorum.voters=1@"+controller,
		"listeners=PLAINTEXT://"+k.cfg.BootstrapServer+",CONTROLLER://"+controller, "controller.listener.names=CONTROLLER",
		"broker.session.timeout.ms=4000", "broker.heartbeat.interval.ms=500")
	k.tool("kafka.tools.StorageTool", "format", "-t", "MkU3OEVBNTcwNTJENDM2Qk", "-c", k.path("server.properties"))
}

// java starts a class as the broker's user. Its output replaces java.out.
func (k *kafka) java(args ...string) *harness.Process {
	check(k.t, os.RemoveAll(k.path("java.out")))
	out, err := os.Create(k.path("java.out"))
	check(k.t, err)
	defer out.Close()

	user := fmt.Sprint(brokerUser)
	flags := []string{"--reuid", user, "--regid", user, "--clear-groups", "--pdeathsig", "KILL", "java", "-Xms256m", "-Xmx384m",
		"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Dlog4j2.configurationFile=log4j2.properties",
		"-Dkafka.log.file=java.log", "-cp", "libs/*"}
	cmd := harness.CommandTo(out, "setpriv", append(flags, args...)...)
	cmd.Dir = k.home
	p, err := harness.StartProcess(args[0], cmd)
	check(k.t, err)

	k.t.Cleanup(func() { check(k.t, p.Kill9()) })
	return p
}

func (k *kafka) tool(args ...string) string {
	check(k.t, k.java(args...).Wait(k.t.Context()))
	out, err := os.ReadFile(k.path("java.out"))
	check(k.t, err)
	return string(out)
}

// starts reports whether the broker comes up with all its log directories.
func (k *kafka) starts() (healthy bool) {
	k.proc = k.java("kafka.Kafka", k.path("server.properties"))
	harness.WaitFor(k.t, "the broker's start or end", patience, func(ctx context.Context) error {
		if k.proc.Exited() {
			return nil
		}
		if _, err := k.TopicDefaults(ctx); err != nil {
			return err
		}

		dirs, err := k.LogDirs(ctx, broker.ScratchTopic, 0)
		healthy = err == nil && len(dirs) == len(k.dirs)
		return nil
	})
	return healthy
}

func (k *kafka) start() {
	k.t.Helper()
	if !k.starts() {
		k.t.Fatal("the broker did not start with all log directories")
	}

	check(k.t, k.OpenScratch(k.t.Context(), broker.ScratchTopic, 2, 2))
	topics, err := k.Topics(k.t.Context())
	check(k.t, err)
	for _, topic := range topics {
		check(k.t, k.ExtendTopic(k.t.Context(), topic.Name, topic.Partitions)) // waits until it is served
	}
}

// as calls do while the whole process is another user, with a umask that lets nobody else in.
func (k *kafka) as(user int, do func()) {
	umask := syscall.Umask(0o077)
	check(k.t, errors.Join(syscall.Setegid(user), syscall.Seteuid(user)))
	defer func() {
		syscall.Umask(umask)
		check(k.t, errors.Join(syscall.Seteuid(0), syscall.Setegid(0)))
	}()

	do()
}

// files returns what matches a pattern in the log directories.
func (k *kafka) files(pattern string) []string {
	paths, err := filepath.Glob(k.path("disk?/" + pattern))
	check(k.t, err)
	return paths
}
