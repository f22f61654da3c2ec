package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/admin"
	"lockstep/internal/ops/doctor"
	"lockstep/internal/sys/watch"
)

// differs runs a command against a node. It returns nil if the command ends with that code, and its
// output or its error matches every pattern.
func (c *inCluster) differs(id int32, command func() *cobra.Command, args []string, code int, patterns ...string) error {
	args = slices.Concat(args, c.login)
	out, got, err := runCommand(command(), append(args, "--admin", c.nodes[id].cfg.Admin.Listen)...)
	if err != nil {
		out += err.Error()
	}
	missing := slices.DeleteFunc(slices.Clone(patterns), func(p string) bool { return regexp.MustCompile(p).MatchString(out) })
	if got == code && len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("%s %v at node %d: code %d, lacks %q:\n%s", command().Name(), args, id, got, missing, out)
}

// prints runs a command once.
func (c *inCluster) prints(id int32, command func() *cobra.Command, args []string, code int, patterns ...string) {
	c.t.Helper()
	if err := c.differs(id, command, args, code, patterns...); err != nil {
		c.t.Fatal(err)
	}
}

// omits requires that a command succeeds, and that its output does not contain text.
func (c *inCluster) omits(id int32, command func() *cobra.Command, args []string, text string) {
	c.t.Helper()
	out, code, err := runCommand(command(), append(args, "--admin", c.nodes[id].cfg.Admin.Listen)...)
	if code != 0 || strings.Contains(out, text) {
		c.t.Errorf("%s %v at node %d: code %d, %v; want success without %q:\n%s", command().Name(), args, id, code, err, text, out)
	}
}

// awaitOutput repeats a command whose result rests on announcements, which come in real time here.
func (c *inCluster) awaitOutput(id int32, command func() *cobra.Command, args []string, code int, patterns ...string) {
	c.t.Helper()
	for {
		err := c.differs(id, command, args, code, patterns...)
		if err == nil {
			return
		}
		if !watch.Pause(c.ctx, 50*time.Millisecond) {
			c.t.Fatal(err)
		}
	}
}

// Two whole nodes and a witness, as applications and operators meet them.
func TestTwoNodesAndAWitness(t *testing.T) {
	c := startWithWitness(t, 3)
	c.awaitOutput(3, statusCommand, []string{"--verbose"}, 0, `  healthy  .*3/3 nodes, tolerates 1 failure`, `(?m)^3 +- +\S+ +witness +alive`, `transactions: on`)
	c.awaitOutput(3, statusCommand, []string{"--ready"}, 0, `\[\+\]votes ok`)
	c.awaitHealthy() // node 1 may get the announcements later than the witness
	c.prints(1, membersListCommand, nil, 0, `(?m)^3 +member,witness `)
	c.prints(1, rebalanceCommand, nil, 1, `node 3 is a witness`)
	c.prints(3, prepareCommand, nil, 1, `node 3 is a witness, and has no broker`)

	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis, req.Topics = 30_000, []kmsg.CreateTopicsRequestTopic{{Topic: "t", NumPartitions: 3, ReplicationFactor: 3,
		Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "min.insync.replicas", Value: new("2")}}}}
	if got := c.request(1, req).(*kmsg.CreateTopicsResponse).Topics[0]; got.ErrorCode != 0 || got.ReplicationFactor != 3 {
		t.Fatalf("a topic with three replicas: %+v", got)
	}
	for seen := 0; seen < 2; { // a node is not listed while its announcement is late
		got := c.request(2, kmsg.NewPtrMetadataRequest()).(*kmsg.MetadataResponse).Brokers
		if seen = len(got); slices.ContainsFunc(got, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == 3 }) || seen < 2 && !watch.Pause(c.ctx, 50*time.Millisecond) {
			t.Fatalf("clients see %+v", got)
		}
	}
	c.produce(c.client(c.kafka(1)), "t", "all", 3, 2)
	c.identical()
	c.checkWitnessMetrics()
	var examined strings.Builder
	if err := doctor.Print(&examined, doctor.ExamineWitness(c.ctx, c.nodes[3].cfg)); !strings.Contains(examined.String(), "node 2 is on this machine") || strings.Contains(examined.String(), "bootstrap_server") {
		t.Errorf("doctor: %v\n%s", err, examined.String())
	}

	// One broker and the witness are two copies, also after a start without the other broker.
	c.stop(2)
	c.stop(1)
	c.start(1)
	c.led(1, "t", 2, 3)
	c.produce(c.client(c.kafka(1)), "t", "alone", 3, 2)
	c.awaitOutput(3, statusCommand, nil, 1, `the Raft logs keep what the broker of node 2 is missing`, `tolerates 0 failures`)

	c.awaitOutput(1, membersCommand, []string{"excuse", "2"}, 0)
	c.awaitOutput(1, statusCommand, []string{"--verbose"}, 1, `NOT HEALTHY, one copy`, `unreachable, excused`)
	c.start(2)
	c.awaitOutput(1, statusCommand, nil, 0, `  healthy  `)
	c.identical()
}

// checkWitnessMetrics: no alert about a broker can fire on the witness.
func (c *inCluster) checkWitnessMetrics() {
	c.t.Helper()
	client := admin.NewClient(nil)
	defer client.Close()
	raw, err := client.Raw(c.ctx, c.nodes[3].cfg.Admin.Listen, "/metrics")
	if text := string(raw); err != nil || !strings.Contains(text, "\nlockstep_one_copy 0\n") || strings.Contains(text, "lockstep_broker_up") || strings.Contains(text, "lockstep_broker_lag") {
		c.t.Errorf("metrics of the witness: %v\n%s", err, text)
	}
	if raw, err := client.Raw(c.ctx, c.nodes[3].cfg.Admin.Listen, "/"); err != nil || !strings.Contains(string(raw), "witness") {
		c.t.Errorf("status page of the witness: %v\n%s", err, raw)
	}
}
