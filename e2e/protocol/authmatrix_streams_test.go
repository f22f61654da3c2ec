//go:build e2e

package protocol

import (
	"errors"
	"maps"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

func init() {
	maps.Copy(authScripts, map[int16]func(*authScript){
		int16(kmsg.StreamsGroupHeartbeat): authStreamsHeartbeat,
		int16(kmsg.StreamsGroupDescribe):  authStreamsDescribe,
	})
}

// ownStreams is a group that no other case names.
const ownStreams = harness.OwnName + "-auto"

func reading(source string, changelogs ...kmsg.TopicInfo) subtopology {
	return subtopology{SubtopologyID: "0", SourceTopics: []string{source}, StateChangelogTopics: changelogs}
}

func authStreamsHeartbeat(s *authScript) {
	const changelog = harness.OwnName + "-new"
	for name, req := range map[string]*kmsg.StreamsGroupHeartbeatRequest{
		"of another's group":          streamsJoin(harness.OtherName+"-auto", "member", reading(harness.OwnName+"-ghost")),
		"for another's topic":         streamsJoin(ownStreams, "member", reading(harness.OtherName+"-ghost")),
		"with a changelog of its own": streamsJoin(ownStreams, "member", reading(harness.OwnName, kmsg.TopicInfo{Topic: changelog})),
	} {
		c := s.add(name, req)
		c.same = func(d difference) bool {
			return d.field == "EndpointInformationEpoch" || strings.HasPrefix(d.field, "PartitionsByUserEndpoint")
		}
		c.mend = func(_ *principal, out [2]diffOutcome) error {
			told, ok := out[0].resp.(*kmsg.StreamsGroupHeartbeatResponse)
			if !ok || told.ErrorCode != 0 {
				return nil
			}
			detail := told.Status[len(told.Status)-1].StatusDetail
			created := strings.HasSuffix(detail, "missing: "+changelog)
			return errors.Join(s.m.onBoth(func(i int) error {
				code, err := s.m.offsetCode(i, changelog)
				if err == nil && (code != kerr.UnknownTopicOrPartition.Code) != created {
					err = errors.New("the changelog is not as the status says: " + detail)
				}
				return err
			}), s.m.dropStreams(req.Group), s.m.deleteTopics(created, changelog))
		}
	}
}

func authStreamsDescribe(s *authScript) {
	for _, topic := range []string{harness.OwnName, harness.OtherName} {
		c := s.add("of a group that reads "+topic, nil)
		c.build = func(side *harness.Side) kmsg.Request {
			for i := range s.m.sides {
				if s.m.sides[i] == side {
					s.m.joinStreams(i, reading(topic+"-ghost"))
				}
			}
			return &kmsg.StreamsGroupDescribeRequest{Groups: []string{ownStreams, harness.OtherName}, IncludeAuthorizedOperations: true}
		}
		c.mend = func(*principal, [2]diffOutcome) error { return s.m.dropStreams(ownStreams) }
	}
}

func (m *authMatrix) joinStreams(i int, part subtopology) {
	if _, err := adminCall[*kmsg.StreamsGroupHeartbeatResponse](m, i, 0, streamsJoin(ownStreams, "member", part)); err != nil {
		m.t.Error(err)
	}
}

// dropStreams deletes a streams group, after its member has left.
func (m *authMatrix) dropStreams(group string) error {
	return m.onBoth(func(i int) error {
		_, left := adminCall[*kmsg.StreamsGroupHeartbeatResponse](m, i, 0, &kmsg.StreamsGroupHeartbeatRequest{Group: group, MemberID: "member", MemberEpoch: -1})
		resp, err := adminCall[*kmsg.DeleteGroupsResponse](m, i, 2, &kmsg.DeleteGroupsRequest{Groups: []string{group}})
		if err == nil && resp.Groups[0].ErrorCode != kerr.GroupIDNotFound.Code {
			err = kerr.ErrorForCode(resp.Groups[0].ErrorCode)
		}
		return errors.Join(left, err)
	})
}
