//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// clusterTool is one of Kafka's command line tools, and what it prints when all is
// well: of a Kafka broker and of three nodes alike.
type clusterTool struct {
	class string
	args  []string
	want  []string
}

const (
	topicTool    = "org.apache.kafka.tools.TopicCommand"
	quorumTool   = "org.apache.kafka.tools.MetadataQuorumCommand"
	reassignTool = "org.apache.kafka.tools.reassign.ReassignPartitionsCommand"
	electionTool = "org.apache.kafka.tools.LeaderElectionCommand"
	configTool   = "kafka.admin.ConfigCommand"
)

// clusterTools are about the topic tools-0, whose replicas are the given nodes.
func clusterTools(t *testing.T, dir, replicas string) []clusterTool {
	t.Helper()
	plan := filepath.Join(dir, "reassignment.json")
	text := fmt.Sprintf(`{"version":1,"partitions":[{"topic":"tools","partition":0,"replicas":[%s]}]}`, replicas)
	if err := os.WriteFile(plan, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return []clusterTool{
		{topicTool, []string{"--describe", "--topic", "tools"}, []string{"PartitionCount: 1", "Replicas: " + replicas, "Isr: " + replicas}},
		{electionTool, []string{"--election-type", "preferred", "--topic", "tools", "--partition", "0"}, []string{"Valid replica already elected for partitions"}},
		{electionTool, []string{"--election-type", "preferred", "--all-topic-partitions"}, nil},
		{reassignTool, []string{"--execute", "--reassignment-json-file", plan}, []string{"Successfully started partition reassignment for tools-0"}},
		{reassignTool, []string{"--verify", "--reassignment-json-file", plan}, []string{"Reassignment of partition tools-0 is completed"}},
		{reassignTool, []string{"--list"}, []string{"No partition reassignments found."}},
		{quorumTool, []string{"describe", "--status"}, []string{"LeaderId:", "HighWatermark:", "MaxFollowerLag:"}},
		{quorumTool, []string{"describe", "--replication"}, []string{"LogEndOffset", "Leader"}},
		{configTool, []string{"--describe", "--entity-type", "topics"}, []string{"Dynamic configs for topic tools are:"}},
		{configTool, []string{"--describe", "--entity-type", "groups"}, nil},
		{configTool, []string{"--describe", "--entity-type", "client-metrics"}, nil},
	}
}

func (c clusterTool) run(t *testing.T, ctx context.Context, dir, addr string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	out, err := harness.Kafka(t).Tool(ctx, dir, c.class, append([]string{"--bootstrap-server", addr}, c.args...)...)
	name := c.class[strings.LastIndexByte(c.class, '.')+1:] + " " + strings.Join(c.args, " ")
	t.Logf("%s\n%s", name, out)
	if err != nil {
		t.Errorf("%s: %v", name, err)
	}
	for _, want := range c.want {
		if !strings.Contains(out, want) {
			t.Errorf("%s does not print %q", name, want)
		}
	}
}

// TestClusterToolsOfKafka runs the tools that ask for the quorum, elections and
// reassignments, against a Kafka broker and against three nodes, and again with a
// node down.
func TestClusterToolsOfKafka(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	t.Run("kafka", func(t *testing.T) {
		dir := harness.RunDir(t)
		b := harness.MakeBroker(t, filepath.Join(dir, "plain"), 1)
		harness.StartBrokers(t, b)
		if err := harness.CreateTopic(ctx, b.Addr(), "tools", 1, 1); err != nil {
			t.Fatal(err)
		}
		for _, tool := range clusterTools(t, dir, "1") {
			tool.run(t, ctx, dir, b.Addr())
		}
	})
	t.Run("lockstep", func(t *testing.T) {
		c := harness.NewCluster(t) // its first topic has the replicas 1,2,3 in this order
		c.CreateTopic(c.Node(1), "tools", 1)
		all := strings.Join(c.Bootstrap(), ",")
		for _, tool := range clusterTools(t, c.Dir, "1,2,3") {
			tool.run(t, ctx, c.Dir, all)
		}
		c.KillNode(3)
		waitShown(c, c.Others(3), c.Others(3)...)
		clusterTool{topicTool, []string{"--describe", "--topic", "tools"}, []string{"PartitionCount: 1", "Replicas: 1,2,3", "Isr: 1,2"}}.run(t, ctx, c.Dir, all)
		clusterTool{topicTool, []string{"--describe", "--under-replicated-partitions"}, []string{"Partition: 0"}}.run(t, ctx, c.Dir, all)
		clusterTool{quorumTool, []string{"describe", "--status"}, []string{"LeaderId:", "MaxFollowerLag:"}}.run(t, ctx, c.Dir, all)
	})
}
