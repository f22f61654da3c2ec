package broker

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/stall"
	"lockstep/kafkawire"
)

// RemoveEndpoint leaves no trace of a node's leader endpoint in the broker's metadata, and returns when the broker leads all its
// partitions. It needs no node, and may be repeated after an interruption. The endpoint must have stopped its heartbeats.
func (a *Admin) RemoveEndpoint(ctx context.Context) error {
	offered, err := a.ApiVersions(ctx)
	if err != nil {
		return err
	}
	if !Offers(offered, kmsg.UnregisterBroker, 0) {
		return nil // only a broker in KRaft mode can have one
	}

	meta, err := requestMetadata(ctx, a.logs.caller, nil)
	if err != nil {
		return fmt.Errorf("list topics: %w", err)
	}
	isInUse := listedEndpoint(meta) != nil || len(followedTopics(meta)) > 0
	if !isInUse && !hasTopic(meta, FollowerScratchTopic) {
		return nil
	}

	// A node that may not unregister has mostly not been allowed to register either.
	if err := a.UnregisterEndpoint(ctx); err != nil && (isInUse || !IsPermanent(err)) {
		return err
	}
	// Only now can no further topic get the endpoint as a replica.
	if meta, err = requestMetadata(ctx, a.logs.caller, nil); err != nil {
		return fmt.Errorf("list topics: %w", err)
	}
	if err := a.ReturnTopics(ctx, followedTopics(meta)); err != nil {
		return err
	}
	if err := a.DeleteTopic(ctx, FollowerScratchTopic); err != nil && !IsPermanent(err) { // delete.topic.enable may be false
		return err
	}
	return nil
}

func followedTopics(meta *kmsg.MetadataResponse) (names []string) {
	for i := range meta.Topics {
		if t := &meta.Topics[i]; t.Topic != nil && topicInfo(t).Followed {
			names = append(names, *t.Topic)
		}
	}
	return names
}

// UnregisterEndpoint takes every leadership from the node's leader endpoint. It returns when the broker's metadata shows that.
func (a *Admin) UnregisterEndpoint(ctx context.Context) error {
	req := kmsg.NewPtrUnregisterBrokerRequest()
	req.BrokerID = kafkawire.LeaderEndpointID
	resp, err := req.RequestWith(ctx, a.changes.caller)
	if err == nil && resp.ErrorCode != kerr.BrokerIDNotRegistered.Code {
		err = codeError(resp.ErrorCode, resp.ErrorMessage)
	}
	if err == nil {
		err = await(ctx, func() (bool, error) {
			e, err := a.Endpoint(ctx)
			return err == nil && e.Port == 0, err
		})
	}
	if err != nil {
		return fmt.Errorf("unregister the node from the broker's controller: %w", err)
	}
	return nil
}

// ReturnTopics makes the broker the only replica of some topics, and returns when it leads them. The endpoint must not be registered.
func (a *Admin) ReturnTopics(ctx context.Context, names []string) error {
	for part := range slices.Chunk(names, topicsPerRequest) {
		if err := await(ctx, func() (bool, error) { return a.returnTopics(ctx, part) }); err != nil {
			return fmt.Errorf("give the broker the leadership of its topics: %w", err)
		}
		stall.Progress(ctx)
	}
	return nil
}

// returnTopics takes the next step. The config goes before the assignment, which alone shows that a topic is unfinished.
func (a *Admin) returnTopics(ctx context.Context, names []string) (done bool, err error) {
	meta, err := requestMetadata(ctx, a.logs.caller, metadataTopics(names...))
	if err != nil {
		return false, err
	}
	brokerID, err := brokerIDOf(meta)
	if err != nil {
		return false, err
	}

	var configs []topicChange
	var assigned, joining, leaderless []partitionKey
	all := make(map[string][]int32)
	for _, t := range meta.Topics {
		if t.Topic == nil || t.ErrorCode != 0 {
			continue
		}
		hasConfig := false
		for _, p := range t.Partitions {
			all[*t.Topic] = append(all[*t.Topic], p.Partition)
			if slices.Contains(p.Replicas, kafkawire.LeaderEndpointID) {
				assigned = append(assigned, partitionKey{*t.Topic, p.Partition})
			}
			if p.Leader == brokerID && len(p.Replicas) > 1 {
				joining = append(joining, partitionKey{*t.Topic, p.Partition})
			}
			if p.Leader < 0 {
				leaderless = append(leaderless, partitionKey{*t.Topic, p.Partition})
			}
			hasConfig = hasConfig || slices.Equal(p.Replicas, placement{brokerID: brokerID}.replicas(true))
		}
		if hasConfig {
			configs = append(configs, topicChange{name: *t.Topic, config: map[string]*string{uncleanElections: nil}})
		}
	}

	if len(assigned) == 0 { // the broker shows its metadata before it acts on it
		ends, err := requestOffsets(ctx, a.logs.caller, consumerReplicaID, all, logEnds)
		return err == nil && !ends.hasNotLeader(), err
	}
	if _, err := a.configureAll(ctx, configs); err != nil {
		return false, err
	}
	// From Kafka 4.3 on, a reassignment keeps the additions of an unfinished one, and would wait for the endpoint to join the ISR.
	if err := a.reassign(ctx, joining, cancelReassignment); err != nil {
		return false, err
	}
	return false, cmp.Or(a.reassign(ctx, assigned, []int32{brokerID}), a.elect(ctx, uncleanElection, leaderless))
}
