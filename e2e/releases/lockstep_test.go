//go:build e2e

package releases

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// raftGroups is the number of partitions of an application's topic, so that each has a partition on every node.
const raftGroups = partitions

// noAutoCreation is what lockstep init takes over from a broker of the tests. Otherwise clients would create a deleted topic again.
const noAutoCreation = "topics.auto_create_topics_enable=false"

// lockstepCluster is three nodes, of which the first has adopted the topics of a plain broker.
type lockstepCluster struct {
	*harness.Cluster
	id string
}

// migrateToLockstep starts a plain broker and calls onPlainBroker. Then it does what docs/start/from-one-to-three.md says.
func migrateToLockstep(t *testing.T, program *harness.Program, onPlainBroker func(addrs []string)) *lockstepCluster {
	c := &lockstepCluster{}
	var loopback int
	c.Cluster = harness.NewClusterWith(t, harness.ClusterOpts{Begin: 1, Spare: 2, Groups: raftGroups, Program: program,
		Prepare: func(_ *testing.T, n *harness.Node) {
			if n.ID == 1 {
				loopback = n.Broker.Port
				n.Broker.Port = n.KafkaPort
				n.Broker.NodeID = n.ID
			}
		},
		Seed: func(plain *harness.Cluster) {
			c.Cluster = plain
			onPlainBroker([]string{c.Node(1).KafkaAddr(), c.Node(2).KafkaAddr(), c.Node(3).KafkaAddr()})
			c.moveBroker(c.Node(1), loopback)
		}})

	c.Nodes = slices.Concat(c.Nodes, c.Spare)
	c.Spare = nil
	var members []string
	for _, n := range c.Nodes {
		members = append(members, fmt.Sprintf("%d=%s", n.ID, n.RaftAddr()))
	}
	c.startEmpty(c.Node(2))
	c.startEmpty(c.Node(3))
	c.Node(1).Must(t, "members", "set", strings.Join(members, ","), "--wait", "5m")
	c.settle()
	return c
}

// moveBroker restarts the plain broker on another port, and prepares the node that takes its place.
func (c *lockstepCluster) moveBroker(n *harness.Node, port int) {
	t := c.T
	ctx, cancel := context.WithTimeout(t.Context(), harness.BrokerReady)
	defer cancel()
	known, err := harness.RawCall[*kmsg.MetadataResponse](ctx, n.KafkaAddr(), &kmsg.MetadataRequest{Version: 9})
	check(t, err)
	c.id = *known.ClusterID
	n.Settings = []string{"topics.adopt=all", "raft.founders=1", "cluster.id=" + c.id, noAutoCreation}
	n.Upstream = harness.Loopback(port)
	check(t, n.WriteConfig(c.Nodes, c.id, raftGroups, "wal"))

	_, err = harness.RunTool(ctx, n.Bin, "cut-off", "--config", n.ConfFile(), "sh", "-c", "kill "+strconv.Itoa(n.Broker.Proc.PID))
	check(t, err)
	_ = n.Broker.Proc.Wait(ctx) // Java reports the signal as an error
	check(t, ctx.Err())

	n.Broker.Port = port
	check(t, n.Broker.WriteProperties())
	check(t, n.Broker.Spawn())
}

// startEmpty starts a machine with empty disks, whose node waits to be admitted.
func (c *lockstepCluster) startEmpty(n *harness.Node) {
	check(c.T, n.Broker.Format(c.T.Context()))
	n.Settings = []string{"raft.join=true", noAutoCreation}
	n.Upstream = n.Broker.Addr()
	check(c.T, n.WriteConfig(c.Nodes, c.id, raftGroups, "wal"))
	c.RestartNode(n.ID)
}

func (c *lockstepCluster) settle() {
	c.WaitHealthy()
	c.BringLeadersHome()
}

func (c *lockstepCluster) kill(id int) { c.KillNode(id) }

func (c *lockstepCluster) stop(id int) {
	c.Node(id).StopProxy(c.T)
	c.Node(id).Broker.Stop(c.T)
}

func (c *lockstepCluster) start(id int) {
	c.RestartNode(id)
	c.settle()
}

func (c *lockstepCluster) drain(id int) { c.Node(id).Must(c.T, "drain", strconv.Itoa(id)) }

func (c *lockstepCluster) undrain(id int) {
	c.Node(id).Must(c.T, "undrain", strconv.Itoa(id))
	c.settle()
}

// replace follows docs/operating/lost-machine.md.
func (c *lockstepCluster) replace(id int) {
	n := c.Node(id)
	c.kill(id)
	check(c.T, os.RemoveAll(n.DataDir()))
	check(c.T, os.RemoveAll(n.Broker.DataDir()))
	// The command is refused until the other nodes have elected their leaders.
	harness.WaitFor(c.T, "the replacement to be accepted", time.Minute, func(ctx context.Context) error {
		_, err := c.Others(id)[0].CLI(ctx, "members", "replace", strconv.Itoa(id), "--yes")
		return err
	})
	c.startEmpty(n)
	c.settle()
}

// migrateFleet starts applications on a plain broker, and migrates the broker when all of them work.
func migrateFleet(t *testing.T, lockstep *harness.Program, programs []program, tick time.Duration) (c *lockstepCluster, f *fleet) {
	c = migrateToLockstep(t, lockstep, func(addrs []string) {
		f = startFleet(t, programs, addrs, tick)
		f.wantAllToContinue("on the plain broker")
		f.awaitCommits()
	})
	return c, f
}
