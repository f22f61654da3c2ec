//go:build e2e

package following

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// constantID is the leader's incarnation and its log directory. With the same incarnation, it can register again before its
// session has ended. With another directory, the controller would take its replicas for lost.
var constantID = [16]byte([]byte("following-leader"))

// register returns the leader's broker epoch. It claims every level of the features that the controller knows, so that it is not in
// the way of their upgrade.
func (s *scene) register() (epoch int64, err error) {
	versions, err := s.tryController[*kmsg.ApiVersionsResponse](harness.APIVersionsRequest(4))
	if err != nil {
		return 0, err
	}
	metadata := s.ask[*kmsg.MetadataResponse](&kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{}})

	req := &kmsg.BrokerRegistrationRequest{Version: 4, BrokerID: leaderID, ClusterID: *metadata.ClusterID, IncarnationID: constantID,
		LogDirs: [][16]byte{constantID}, PreviousBrokerEpoch: -1,
		Listeners: []kmsg.BrokerRegistrationRequestListener{{Name: s.leaderListener, Host: "127.0.0.1", Port: uint16(s.leaderPort)}}}
	if s.serverTLS != nil {
		const saslSSL = 3
		req.Listeners[0].SecurityProtocol = saslSSL
	}
	for _, f := range versions.SupportedFeatures {
		req.Features = append(req.Features, kmsg.BrokerRegistrationRequestFeature{Name: f.Name, MinSupportedVersion: f.MinVersion, MaxSupportedVersion: math.MaxInt16})
	}

	resp, err := s.tryController[*kmsg.BrokerRegistrationResponse](req)
	if err != nil {
		return 0, err
	}
	return resp.BrokerEpoch, kerr.ErrorForCode(resp.ErrorCode)
}

// heartbeat returns an error unless the leader is unfenced.
func (s *scene) heartbeat(epoch int64) error {
	req := &kmsg.BrokerHeartbeatRequest{Version: 1, BrokerID: leaderID, BrokerEpoch: epoch, CurrentMetadataOffset: 1 << 40}
	resp, err := s.tryController[*kmsg.BrokerHeartbeatResponse](req)
	switch {
	case err != nil:
		return err
	case resp.ErrorCode == 0 && resp.IsFenced:
		return errors.New("the leader is fenced")
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}

// startLeader returns when the controller may elect the leader.
func (s *scene) startLeader() {
	s.t.Helper()
	s.must(s.leader.listen(harness.Loopback(s.leaderPort), s.serverTLS))
	epoch, err := s.register()
	s.must(err)
	s.await("the leader to be unfenced", patience, func() error { return s.heartbeat(epoch) })

	ctx, cancel := context.WithCancel(s.t.Context())
	var beating sync.WaitGroup
	beating.Go(func() {
		for harness.Pause(ctx, time.Second) {
			_ = s.heartbeat(epoch) // the broker may be down
		}
	})
	s.stopHeartbeats = func() {
		cancel()
		beating.Wait()
	}
}

// stopLeader says nothing to the controller, like a node that is killed.
func (s *scene) stopLeader() {
	s.stopHeartbeats()
	s.leader.stop()
}

// takeLead makes the leader lead all partitions of a topic. It joins the ISR by one Fetch at the end of each log.
func (s *scene) takeLead(t topic) {
	s.t.Helper()
	s.await("the leader to lead "+t.name, patience, func() error {
		resp, err := s.try[*kmsg.MetadataResponse](&kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &t.name}}})
		if err != nil {
			return err
		}

		var outside, inSync []int32
		for _, p := range resp.Topics[0].Partitions {
			switch {
			case p.Leader == leaderID:
			case slices.Contains(p.ISR, leaderID):
				inSync = append(inSync, p.Partition)
			default:
				outside = append(outside, p.Partition)
			}
		}
		if len(outside)+len(inSync) == 0 {
			return nil
		}
		s.fetchAsReplica(t, outside)
		s.elect(t, inSync)
		return fmt.Errorf("it is outside the ISR of %d partitions, and follows in %d", len(outside), len(inSync))
	})
}

func (s *scene) fetchAsReplica(t topic, partitions []int32) {
	ends, err := s.listOffsets(t, latest)
	if err != nil || len(partitions) == 0 {
		return
	}
	var asked []kmsg.FetchRequestTopicPartition
	for _, number := range partitions {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.FetchOffset = number, ends[number]
		asked = append(asked, p)
	}
	s.ask[*kmsg.FetchResponse](fetchRequest(12, leaderID, t, asked...))
}

func (s *scene) elect(t topic, partitions []int32) {
	if len(partitions) > 0 {
		asked := []kmsg.ElectLeadersRequestTopic{{Topic: t.name, Partitions: partitions}}
		s.ask[*kmsg.ElectLeadersResponse](&kmsg.ElectLeadersRequest{Version: 2, TimeoutMillis: 30_000, Topics: asked})
	}
}

// reassign gives all partitions of a topic these replicas.
func (s *scene) reassign(t topic, replicas ...int32) {
	s.t.Helper()
	asked := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: t.name}
	for number := range t.partitions {
		asked.Partitions = append(asked.Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: number, Replicas: replicas})
	}
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.Topics = append(req.Topics, asked)
	resp := s.ask[*kmsg.AlterPartitionAssignmentsResponse](req)
	s.succeed("reassign "+t.name, resp.ErrorCode)
	for _, p := range resp.Topics[0].Partitions {
		s.succeed("reassign "+t.name, p.ErrorCode)
	}
	s.await("the new replicas of "+t.name, patience, func() error {
		for _, p := range s.describe(t) {
			if !slices.Equal(p.Replicas, replicas) {
				return fmt.Errorf("partition %d has the replicas %v", p.Partition, p.Replicas)
			}
		}
		return nil
	})
}

func (s *scene) describe(t topic) []kmsg.MetadataResponseTopicPartition {
	s.t.Helper()
	resp := s.ask[*kmsg.MetadataResponse](&kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &t.name}}})
	s.succeed("describe "+t.name, resp.Topics[0].ErrorCode)
	return resp.Topics[0].Partitions
}
