//go:build e2e

package harness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// shared is the cluster of SharedCluster. Tests run one after the other.
var shared *Cluster

// SharedCluster is NewCluster for a test that needs topics of its own and no more: it
// gets the cluster that the test before it had, if every process of it comes back to
// health, and a new one otherwise. A test that fails takes its cluster down with it.
func SharedCluster(t *testing.T) *Cluster {
	t.Helper()
	if shared != nil {
		if err := shared.reuse(t); err != nil {
			t.Logf("a new cluster, since the one of the tests before is not usable: %v", err)
			if err := endSharedCluster(); err != nil {
				t.Fatal(err)
			}
		}
	}
	if shared == nil {
		dir, err := os.MkdirTemp(os.Getenv("E2E_DIR"), "lockstep-e2e-*")
		if err != nil {
			t.Fatal(err)
		}
		shared = &Cluster{Dir: dir} // to be removed, whatever happens to the start
		shared = NewClusterWith(t, ClusterOpts{Dir: dir, shared: true})
	}
	t.Cleanup(func() {
		shared.wantNoDivergence(t)
		if !t.Failed() {
			return
		}
		printLogs(t, shared.Dir)
		if err := shared.kill(); err != nil {
			t.Error(err)
		}
		shared = nil
	})
	return shared
}

// reuse hands the cluster to the next test: running, healthy and without topics.
func (c *Cluster) reuse(t *testing.T) error {
	t.Helper()
	c.T = t
	ctx, cancel := context.WithTimeout(t.Context(), HealthyWithin)
	defer cancel()
	for _, n := range c.Nodes {
		if n.Broker.Proc.Exited() {
			if err := n.Broker.Spawn(); err != nil {
				return err
			}
		}
		if !n.Running() {
			n.StartProxy(t)
		}
	}
	if err := WaitUntil(ctx, 100*time.Millisecond, c.healthy); err != nil {
		return err
	}
	if err := c.deleteTopics(ctx); err != nil {
		return err
	}
	for _, n := range c.Nodes {
		log, err := os.Stat(n.LogFile())
		if err != nil {
			return err
		}
		n.loggedBefore = int(log.Size())
	}
	return nil
}

// deleteTopics deletes every topic, and returns when no node knows one.
func (c *Cluster) deleteTopics(ctx context.Context) error {
	return WaitUntil(ctx, 100*time.Millisecond, func(ctx context.Context) error {
		var errs error
		for _, n := range c.Nodes {
			all := kmsg.NewPtrMetadataRequest()
			all.SetVersion(9)
			md, err := RawCall[*kmsg.MetadataResponse](ctx, n.KafkaAddr(), all)
			if err != nil {
				return err
			}
			if len(md.Topics) == 0 {
				continue
			}
			del := kmsg.NewPtrDeleteTopicsRequest()
			del.SetVersion(5)
			del.TimeoutMillis = 20_000
			for _, t := range md.Topics {
				del.TopicNames = append(del.TopicNames, *t.Topic)
			}
			errs = errors.Join(errs, fmt.Errorf("node %d still had %d topics", n.ID, len(md.Topics)))
			resp, err := RawCall[*kmsg.DeleteTopicsResponse](ctx, n.KafkaAddr(), del)
			if err != nil {
				return err
			}
			if i := slices.IndexFunc(resp.Topics, func(t kmsg.DeleteTopicsResponseTopic) bool { return t.ErrorCode != 0 }); i >= 0 {
				errs = errors.Join(errs, fmt.Errorf("delete %s: %w", *resp.Topics[i].Topic, kerr.ErrorForCode(resp.Topics[i].ErrorCode)))
			}
		}
		return errs
	})
}

// endSharedCluster ends the cluster's processes and removes what they wrote.
func endSharedCluster() error {
	if shared == nil {
		return nil
	}
	c := shared
	shared = nil
	return errors.Join(c.kill(), os.RemoveAll(c.Dir))
}
