package main

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/configs"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/testcert"
	"lockstep/internal/testkit/weakbroker"
)

// Only node 3 has the setting, as if the others had been added with files that were written by hand.
func TestOneNodesSettingProtectsTopicsOnAll(t *testing.T) {
	c := startConfigured(t, 0, func(cfg *configs.Config) { cfg.Topics.DeleteTopicEnable = cfg.Node.ID != 3 })
	c.awaitOutput(1, statusCommand, nil, 0, "3/3 nodes", "topics.delete_topic_enable differs")
	c.createTopic(1, "orders", 1)

	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TimeoutMillis = 30_000
	req.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: new("orders")}}
	for id := range c.nodes {
		resp, err := req.RequestWith(c.ctx, c.client(c.kafka(id)).SeedBrokers()[0])
		if err != nil || resp.Topics[0].ErrorCode != kerr.TopicDeletionDisabled.Code {
			t.Errorf("node %d: %+v, %v", id, resp, err)
		}
	}
}

// The embedded broker reports Kafka's seven days. Node 3 is a witness, and has no broker of its own.
func TestNodesFollowTheBrokersOffsetsRetention(t *testing.T) {
	c := startConfigured(t, 3, func(*configs.Config) {})
	for id, n := range c.nodes {
		for n.app.Monitor().RetentionSettings().Offsets != 7*24*time.Hour {
			if !watch.Pause(c.ctx, 20*time.Millisecond) {
				t.Fatalf("node %d keeps offsets for %v", id, n.app.Monitor().RetentionSettings().Offsets)
			}
		}
	}
}

// Node 3 is a witness, so it learns of the authorizer from the catalog.
func TestAdminPortWithoutATokenIsClosedBehindACLs(t *testing.T) {
	c := startConfigured(t, 3, func(*configs.Config) {}, weakbroker.LaxAuthorizer)
	for id := range c.nodes {
		c.awaitOutput(id, topicsCommand, nil, exitFailed, "has no token", "admin.token_file")
		c.awaitOutput(id, statusCommand, []string{"--ready"}, 0)
	}
}

// The brokers have no authorizer, and the witness has no setting that tells of the clients' certificates.
func TestWitnessKeepsItsAdminPortClosedWhileAlone(t *testing.T) {
	ca := testcert.NewCA(t, "clients")
	cert := ca.Issue(t, "node")
	c := startConfigured(t, 3, func(cfg *configs.Config) {
		if !cfg.Node.Witness {
			cfg.Listeners[0].Name, cfg.AdvertisedListeners[0].Name = "SSL", "SSL"
			cfg.SSL = configs.SSL{CertFile: cert.CertFile, KeyFile: cert.KeyFile, CAFile: ca.CertFile, ClientAuth: configs.ClientAuthRequired}
		}
	})
	c.awaitOutput(3, topicsCommand, nil, exitFailed, "has no token")

	c.stop(1)
	c.stop(2)
	c.prints(3, topicsCommand, nil, exitFailed, "has no token")
}
