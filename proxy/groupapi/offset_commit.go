package groupapi

import (
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// OffsetCommit 2 to 10.
func offsetCommit(r *client.Request, req *kmsg.OffsetCommitRequest) (kmsg.Response, error) {
	c, code := coordinatorFor(r, rights.Read, req.Group)
	if code != 0 {
		return client.CodeResponse(req, code), nil
	}
	unknown := nameCommitted(r, req)
	allowed := topicPermissions(r, client.TopicNames(req))
	v := r.ViewWith(client.PartitionsOf(req))
	resp := newCommitResponse(v, req, func(topic string) int16 {
		if topic == "" && hasTopicIDs(r) {
			return unknown
		}
		return allowed.May(rights.Read, topic).Code(kerr.CoordinatorNotAvailable)
	})
	offsets, codes := toCommit(v, req, resp)
	if len(offsets) == 0 {
		return resp, nil
	}
	c.Commit(req, retention(r, req), offsets, func(code int16, each []int16) {
		// Adoption does not import group members, which may still be running. Java's consumer rejoins on UNKNOWN_MEMBER_ID, but
		// fails on GROUP_ID_NOT_FOUND.
		if code == kerr.GroupIDNotFound.Code && hasAdopted(v, resp) {
			code = kerr.UnknownMemberID.Code
		}
		for i := range codes {
			*codes[i] = code
			if code == 0 && each != nil {
				*codes[i] = each[i]
			}
		}
		r.Reply(resp)
	})
	return nil, nil
}

// hasAdopted reports whether a commit names a topic that was adopted.
func hasAdopted(v *proxy.View, resp *kmsg.OffsetCommitResponse) bool {
	return slices.ContainsFunc(resp.Topics, func(t kmsg.OffsetCommitResponseTopic) bool { return v.Topics.Named(t.Topic).AdoptedEpoch(0) >= 0 })
}

// newCommitResponse prepares the response. As in Kafka, a topic that is named without a partition is left out, unless it is
// unknown or the client may not read it.
func newCommitResponse(v *proxy.View, req *kmsg.OffsetCommitRequest, code func(topic string) int16) *kmsg.OffsetCommitResponse {
	req.Topics = slices.DeleteFunc(req.Topics, func(t kmsg.OffsetCommitRequestTopic) bool {
		return len(t.Partitions) == 0 && code(t.Topic) == 0 && v.Shown(t.Topic) != nil
	})
	resp := kmsg.NewPtrOffsetCommitResponse()
	client.Outline(resp, req)
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			t.Partitions[i].ErrorCode = code(t.Topic)
		}
	}
	return resp
}

// toCommit returns the offsets of the partitions that have no error yet, and pointers to their error codes in resp.
func toCommit(v *proxy.View, req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse) (offsets []proxy.OffsetToCommit, codes []*int16) {
	for i, t := range req.Topics {
		topic := v.Topics.Named(t.Topic)
		for j, p := range t.Partitions {
			code := &resp.Topics[i].Partitions[j].ErrorCode
			switch {
			case *code != 0:
			case t.TopicID != proxy.NoTopicID && !v.HasID(t.Topic, t.TopicID): // it was deleted just now
				*code = kerr.UnknownTopicID.Code
			case t.Topic == proxy.OffsetsTopic && p.Partition == 0: // not stored; an error would stop a consumer whose pattern matches it
			case !topic.Has(p.Partition):
				*code = client.MissingPartition(v, t.Topic)
			default:
				o := proxy.OffsetToCommit{Partition: topic.At(p.Partition), Offset: p.Offset, LeaderEpoch: p.LeaderEpoch}
				if p.Metadata != nil {
					o.Metadata = *p.Metadata
				}
				offsets = append(offsets, o)
				codes = append(codes, code)
			}
		}
	}
	return offsets, codes
}

// retention is how long the client wants its offsets to be kept, -1 for the default.
func retention(r *client.Request, req *kmsg.OffsetCommitRequest) int64 {
	if r.Version <= 4 && req.RetentionTimeMillis >= 0 {
		return min(req.RetentionTimeMillis, math.MaxInt64-1) // older versions cannot read MaxInt64
	}
	return -1
}
