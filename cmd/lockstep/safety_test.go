package main

import (
	"fmt"
	"net"
	"testing"

	"lockstep/configs"
)

func TestStatusOfRunningNodesCountsReplicasAndLimits(t *testing.T) {
	const maxConnections = 32
	c := startConfigured(t, 0, func(cfg *configs.Config) { cfg.Limits.MaxConnections = maxConnections })
	c.createTopic(1, "orders", 3)
	c.produce(c.client(c.kafka(1)), "orders", "record", 3, 5)
	c.prints(1, statusCommand, []string{"--wait", "1m"}, 0, "tolerates 1 failure")

	// All three nodes still vote.
	c.nodes[2].stopBroker()
	c.nodes[3].stopBroker()
	c.awaitOutput(1, statusCommand, nil, exitFailed, "3/3 nodes, tolerates 0 failures", "orders/0  complete on: 1  not on: 2,3",
		"records: AT RISK: 3 of 3 partitions", "cause: +node 2 runs, but its broker does not")

	c.startBroker(2, t.TempDir())
	c.startBroker(3, t.TempDir())
	c.prints(1, statusCommand, []string{"--wait", "1m"}, 0, "tolerates 1 failure")
	c.identical()

	for range maxConnections + 1 {
		conn, err := net.Dial("tcp", c.kafka(2))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
	c.awaitOutput(1, statusCommand, nil, exitFailed, fmt.Sprintf(`node 2: clients are refused.*max_connections \(%d\)`, maxConnections))
	c.prints(1, statusCommand, []string{"--wait", "30s"}, 0, "NOT HEALTHY")
}
