//go:build e2e

package compat

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"lockstep/e2e/harness"
)

var kafkaScripts = map[string]string{
	"kafka-server-start.sh": "kafka.Kafka",
	"kafka-storage.sh":      "kafka.tools.StorageTool",
	"kafka-topics.sh":       "org.apache.kafka.tools.TopicCommand",
	"kafka-configs.sh":      "kafka.admin.ConfigCommand",

	"kafka-console-producer.sh": "org.apache.kafka.tools.ConsoleProducer",
	"kafka-console-consumer.sh": "org.apache.kafka.tools.consumer.ConsoleConsumer",
}

// packKafka prepares what the stand-in for curl packs. A machine must mount the release's cache at jars, where
// the broker's user can read it.
func packKafka(t *testing.T, dir string, dist *harness.KafkaDist, jars string) {
	home := filepath.Join(dir, "download", "kafka_2.13-"+dist.Version)
	java, err := filepath.EvalSymlinks(dist.Java)
	check(t, err)
	logging, err := os.ReadFile(dist.Conf)
	check(t, err)
	flags := strings.NewReplacer(filepath.Dir(dist.Libs), jars, dist.Conf, "$home/log4j2.properties").
		Replace(`"` + strings.Join(dist.JVMFlags(512, "${LOG_DIR:-/var/log}/server.log"), `" "`) + `"`)
	check(t, os.MkdirAll(filepath.Join(home, "bin"), 0o755))
	check(t, os.WriteFile(filepath.Join(home, "log4j2.properties"), logging, 0o644))
	check(t, os.Symlink(jars+"/"+filepath.Base(dist.Libs), filepath.Join(home, "libs")))
	for name, class := range kafkaScripts {
		script := fmt.Sprintf("#!/bin/sh\nhome=$(dirname \"$0\")/..\nexec %s %s %s \"$@\"\n", java, flags, class)
		check(t, os.WriteFile(filepath.Join(home, "bin", name), []byte(script), 0o755))
	}
}

// unitCommand returns what a unit runs. The first broker has no unit file.
func (h *host) unitCommand(unit string) (*exec.Cmd, error) {
	file := fmt.Sprintf("/proc/%d/root/etc/systemd/system/%s.service", h.pid, unit)
	switch {
	case unit == "zookeeper":
		return h.oldJava("zookeeper-server.log", "org.apache.zookeeper.server.ZooKeeperServerMain", "/etc/kafka/zookeeper.properties"), nil
	case unit == "kafka" && h.old != nil:
		return h.oldJava("broker.log", "kafka.Kafka", brokerConfig), nil
	case unit == "kafka":
		return h.java("broker.log", "kafka.Kafka", brokerConfig), nil
	case unit == "lockstep":
		file = "../deploy/systemd/lockstep.service"
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	value := func(key string) string {
		if m := regexp.MustCompile(`(?m)^` + key + `=(.*)$`).FindSubmatch(text); m != nil {
			return string(m[1])
		}
		return ""
	}
	if logs := value("LogsDirectory"); logs != "" {
		if out, err := h.command("chown", value("User"), "/var/log/"+logs).CombinedOutput(); err != nil {
			return nil, fmt.Errorf("%w: %s", err, out)
		}
	}
	return h.command(strings.Fields(fmt.Sprintf("env -C / %s setpriv --reuid %s --regid %[2]s --clear-groups --pdeathsig keep %s",
		value("Environment"), value("User"), value("ExecStart")))...), nil
}

// oldJava runs a class of the release with ZooKeeper.
func (h *host) oldJava(log string, args ...string) *exec.Cmd {
	java, err := filepath.EvalSymlinks(h.old.Java)
	check(h.t, err)
	flags := append([]string{java, "-Duser.timezone=UTC", "-Dlog4j.configuration=file:" + h.old.Conf}, h.old.JVMFlags(400, filepath.Join(h.dir, log))...)
	return h.command(append(flags, args...)...)
}

// installWithZooKeeper sets up and starts the first broker.
func (h *host) installWithZooKeeper(dist *harness.KafkaDist, settings string) {
	h.old = dist
	check(h.t, os.WriteFile(filepath.Join(h.dir, brokerConfig), []byte(settings), 0o600))
	check(h.t, os.WriteFile(filepath.Join(h.dir, "etc/kafka/zookeeper.properties"),
		[]byte("dataDir=/var/lib/zookeeper\nclientPort=2181\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n"), 0o644))
	h.run("systemctl start zookeeper kafka")
	h.awaitBroker()
}
