//go:build e2e

package following

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// TestFollowerGoesOnAlone takes the leader away in each order, and gives it the lead back. No log may become shorter.
// E2E_PARTITIONS is the number of partitions.
func TestFollowerGoesOnAlone(t *testing.T) {
	partitions := int32(harness.EnvInt(t, "E2E_PARTITIONS", 10))
	eachRelease(t, func(s *scene) {
		s.begin()
		t := s.create("orders", partitions)
		var written []int64
		writeOne := func() {
			written = append(written, int64(len(written)))
			s.writeAt(t, written[len(written)-1])
		}
		resume := func() {
			s.leader.takeLowestFetch(t.first())
			s.timed("the leader has the lead again", func() {
				s.startLeader()
				s.takeLead(t)
				writeOne()
			})
			if lowest := s.leader.takeLowestFetch(t.first()); lowest != written[len(written)-1] {
				s.t.Errorf("the broker has fetched from offset %d, and its log ended at %d", lowest, written[len(written)-1])
			}
		}
		writeOne()

		s.stopHeartbeats() // its connections stay, as in a pause
		s.timed("the leader is silent, and the broker serves alone", func() { s.awaitAlone(t, written...) })
		s.stopLeader()
		resume()

		s.stopLeader()
		s.broker.Kill9(s.t)
		s.timed("both are killed, and the broker starts and serves alone", func() {
			s.startBroker()
			s.awaitAlone(t, written...)
		})
		resume()

		// The broker leaves the ISR, and nobody adds it again.
		s.broker.Stop(s.t)
		s.startBroker()
		writeOne()
		s.stopLeader()
		s.timed("the leader stops after the broker's restart, and the broker serves alone", func() { s.awaitAlone(t, written...) })
	})
}

// TestFollowerSurvivesAPowerCut checks that the broker fetches what it has lost, and that it serves the rest without its leader.
func TestFollowerSurvivesAPowerCut(t *testing.T) {
	for _, release := range []string{oldestKRaft, harness.NewestKafka} {
		t.Run(release, func(t *testing.T) {
			disk := harness.MountDisk(t, 1<<30)
			s := newScene(t, release, filepath.Join(disk.Dir, "broker"))
			s.begin()
			orders := s.create("orders", 1)
			s.writeAt(orders, 0, 1, far)
			syscall.Sync()
			s.writeAt(orders, far+1, far+2)

			s.must(disk.CutPower())
			s.broker.Kill9(t)
			s.stopLeader()
			s.must(disk.Remount())
			s.startBroker()
			s.awaitAlone(orders, 0, 1, far)

			s.startLeader()
			s.takeLead(orders)
			s.awaitRecords(orders, 0, 1, far, far+1, far+2)
		})
	}
}

// TestTopicBecomesFollowedAndReturns converts a topic that has records, and then removes the leader while that is down.
func TestTopicBecomesFollowedAndReturns(t *testing.T) {
	eachRelease(t, func(s *scene) {
		s.begin()
		t := s.createOn([]int32{brokerID}, "existing", 3)
		produce := func(offset int64) {
			s.await("a direct Produce", patience, func() error {
				base, code, err := harness.RawProduce(s.t.Context(), s.broker.Addr(), t.name, 0, harness.Batch{ProducerID: -1, Values: []string{fmt.Sprint(offset)}})
				if err == nil && (code != 0 || base != offset) {
					return fmt.Errorf("%s at offset %d", harness.CodeName(code), base)
				}
				return err
			})
		}
		produce(0)

		s.setUncleanElections(t, kmsg.IncrementalAlterConfigOpSet)
		s.reassign(t, leaderID, brokerID)
		s.takeLead(t)
		s.writeAt(t, 1, 100)

		s.stopLeader()
		s.awaitAlone(t, 0, 1, 100)
		s.reassign(t, brokerID)
		s.setUncleanElections(t, kmsg.IncrementalAlterConfigOpDelete)
		s.succeed("unregister the leader", s.ask[*kmsg.UnregisterBrokerResponse](&kmsg.UnregisterBrokerRequest{BrokerID: leaderID}).ErrorCode)

		s.broker.Stop(s.t)
		s.startBroker()
		produce(101)
		s.awaitRecords(t, 0, 1, 100, 101)
		if err := s.lists(leaderID); !errors.Is(err, errNotListed) {
			s.t.Errorf("the leader is still listed: %v", err)
		}
		for _, p := range s.describe(t) {
			if slices.Contains(slices.Concat(p.Replicas, p.ISR, p.OfflineReplicas), leaderID) {
				s.t.Errorf("a partition still names the leader: %+v", p)
			}
		}
	})
}

func (s *scene) setUncleanElections(t topic, op kmsg.IncrementalAlterConfigOp) {
	s.t.Helper()
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.name,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: uncleanElections, Op: op, Value: new("true")}}}
	req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}
	s.succeed("configure "+t.name, s.ask[*kmsg.IncrementalAlterConfigsResponse](req).Resources[0].ErrorCode)
}
