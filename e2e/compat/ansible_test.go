//go:build e2e

package compat

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// ansibleRun runs a playbook with the modules of the role ansible-kafka-admin.
type ansibleRun struct {
	t      *testing.T
	ctx    context.Context
	role   string
	python string // runs Ansible
	target string // the Python that runs the modules
}

// TestAnsibleComesToRest declares topics on a single broker, moves it into a cluster of three, and declares them again.
func TestAnsibleComesToRest(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()

	a := &ansibleRun{t: t, ctx: ctx, role: os.Getenv("ANSIBLE_KAFKA_ADMIN")}
	if a.role == "" {
		t.Skip("not run: set ANSIBLE_KAFKA_ADMIN to the absolute path of a checkout of StephenSorriaux/ansible-kafka-admin")
	}
	python, err := harness.VirtualEnv(ctx, "ansible", "compat/ansible/requirements.txt")
	a.must(err)
	a.python = python
	a.target, err = harness.OldVirtualEnv(ctx, "ansible-modules", "compat/ansible/modules.txt")
	a.must(err)

	c := harness.NewClusterWith(t, harness.ClusterOpts{Begin: 1, Spare: 2,
		Settings: func(*harness.Node) []string { return []string{"topics.adopt=all", "raft.founders=1"} },
		Seed: func(c *harness.Cluster) {
			a.play("on the single broker", c.Node(1).Broker.Addr(), 1, 1)
			a.play("on the single broker again", c.Node(1).Broker.Addr(), 1, 0)
		}})
	a.grow(c)

	a.play("after the move", c.Node(1).KafkaAddr(), 1, 0)
	a.play("with a higher factor", c.Node(2).KafkaAddr(), 2, 1)
	a.play("with that factor again", c.Node(3).KafkaAddr(), 2, 0)

	status, _ := c.Node(1).CLI(ctx, "status") // only its warnings count
	if !strings.Contains(status, "of topic tuned allows them") || !strings.Contains(status, "raft.max_entry_bytes") {
		t.Errorf("status does not name the limit that cannot hold:\n%s", status)
	}
	a.produceLargeWithoutANode(c)
}

func (a *ansibleRun) must(err error) {
	a.t.Helper()
	if err != nil {
		a.t.Fatal(err)
	}
}

func (a *ansibleRun) play(when, servers string, factor, changed int) {
	a.t.Helper()
	vars := fmt.Sprintf(`{"servers": %q, "factor": %d, "ansible_python_interpreter": %q}`, servers, factor, a.target)
	home := a.t.TempDir()

	cmd := exec.CommandContext(a.ctx, a.python, "-m", "ansible", "playbook", "-v", "-i", "localhost,", "-e", vars, "compat/ansible/topics.yml")
	cmd.Env = append(os.Environ(), "LC_ALL=C.UTF-8", "ANSIBLE_HOME="+home, "ANSIBLE_REMOTE_TMP="+home,
		"ANSIBLE_LIBRARY="+filepath.Join(a.role, "library"), "ANSIBLE_MODULE_UTILS="+filepath.Join(a.role, "module_utils"))

	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), fmt.Sprintf(" changed=%d ", changed)) {
		a.t.Fatalf("%s, want changed=%d: %v\n%s", when, changed, err, out)
	}
	a.t.Logf("%s: changed=%d", when, changed)
}

func (a *ansibleRun) grow(c *harness.Cluster) {
	for len(c.Spare) > 0 {
		n := c.Spare[0]
		c.Spare = c.Spare[1:]
		c.Nodes = append(c.Nodes, n)

		a.must(n.Broker.Format(a.ctx))
		a.must(n.Broker.Start(a.ctx))
		n.Upstream = n.Broker.Addr()
		a.must(n.WriteConfig(c.Nodes, filepath.Base(c.Dir), harness.EnvInt(a.t, "E2E_GROUPS", 3), harness.EnvOr("E2E_LOG_STORE", "wal")))

		_, err := c.Node(1).CLI(a.ctx, "members", "add", strconv.Itoa(n.ID), "--address", n.RaftAddr())
		a.must(err)
		n.StartProxy(a.t)
		c.WaitHealthyWithin(2 * time.Minute)
	}
}

// produceLargeWithoutANode shows that the declared size holds, and that the declared factor takes away no copy.
func (a *ansibleRun) produceLargeWithoutANode(c *harness.Cluster) {
	metadata, err := harness.Metadata(a.ctx, c.Node(1).KafkaAddr(), "large")
	a.must(err)
	shown := int(metadata.Topics[0].Partitions[0].Replicas[1])
	c.KillNode(shown)

	cl, err := kgo.NewClient(append(harness.ClientOpts(c.Bootstrap()), kgo.ProducerBatchMaxBytes(25<<20), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	a.must(err)
	defer cl.Close()

	const records = 3
	for range records {
		a.must(cl.ProduceSync(a.ctx, &kgo.Record{Topic: "large", Value: make([]byte, 25_000_000)}).FirstErr())
	}

	c.RestartNode(shown)
	c.WaitBrokersHold(c.Nodes, "large", map[int32]int64{0: records})
	c.WaitHealthy()
	c.Verify()
}
