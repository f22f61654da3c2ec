package main

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/configs"
	"lockstep/proxy"
)

func (c *inCluster) setCleanupPolicy(topic, policy string) {
	c.t.Helper()
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "cleanup.policy", Value: &policy}}}}
	if err := kerr.ErrorForCode(c.request(1, req).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode); err != nil {
		c.t.Fatal(err)
	}
	c.shown(1, "the policy", func(v *proxy.View) bool { return v.Topics.Named(topic).Config["cleanup.policy"] == policy })
}

// produceSavedAsOlderCommand leaves the check to the node.
func (c *inCluster) produceSavedAsOlderCommand(query string) string {
	c.t.Helper()
	resp, err := http.Post("http://"+c.nodes[1].cfg.Admin.Listen+"/saved/produce?"+query, "", nil)
	if err != nil {
		c.t.Fatal(err)
	}
	defer resp.Body.Close()

	said, err := io.ReadAll(resp.Body)
	if err != nil {
		c.t.Fatal(err)
	}
	return string(said)
}

func TestSavedRecordsReplaceNoNewerValuesUnasked(t *testing.T) {
	// Otherwise the catalog returns to node 1 in the middle of the test, and a request fails with NOT_CONTROLLER.
	c, _ := writePastNode(t, configs.MiB, func(cfg *configs.Config) { cfg.Raft.LeaderRebalanceDelay = time.Hour })
	c.start(1)
	c.awaitOutput(2, statusCommand, nil, 0, `node 1: 6 records`)

	refuses := func(to string) {
		t.Helper()
		if said := c.produceSavedAsOlderCommand("topic=orders&to=" + to); !strings.Contains(said, "is or was compacted") {
			t.Fatalf("to %s, the node says %s", to, said)
		}
		c.prints(1, savedCommand, []string{"produce", "orders", "--to", to}, 1, `is or was compacted.*--to.*--overwrite`)
		c.prints(1, savedCommand, nil, 0, `orders/0 +2 +0 `)
	}

	c.createTopic(1, "table", 1)
	c.setCleanupPolicy("table", "compact,delete")
	refuses("table")

	c.setCleanupPolicy("orders", "compact")
	refuses("orders")
	c.identical()
	c.setCleanupPolicy("orders", "delete")
	refuses("orders")

	c.prints(1, savedCommand, []string{"produce", "orders", "--overwrite"}, 0, `produced 6 records`)
}
