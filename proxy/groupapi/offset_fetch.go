package groupapi

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// OffsetFetch 1 to 10. Deviations from Kafka: a coordinator that is not available is reported as
// NOT_COORDINATOR, the one code after which every client looks for another; and see shownEpoch.
func offsetFetch(r *client.Request, req *kmsg.OffsetFetchRequest) (kmsg.Response, error) {
	asked, _ := client.OnceEach(req.Groups, func(g *kmsg.OffsetFetchRequestGroup) string { return g.Group })
	if r.Version < 8 { // it names one consumer group
		asked = []kmsg.OffsetFetchRequestGroup{{Group: req.Group, MemberEpoch: -1}}
		if req.Topics != nil {
			asked[0].Topics = []kmsg.OffsetFetchRequestGroupTopic{}
		}
		for _, t := range req.Topics {
			asked[0].Topics = append(asked[0].Topics, kmsg.OffsetFetchRequestGroupTopic{Topic: t.Topic, Partitions: t.Partitions})
		}
	}
	results := make([]kmsg.OffsetFetchResponseGroup, len(asked))
	var names []string
	for i, code := range fetchDenied(r, asked) {
		g := &asked[i]
		results[i].Group = g.Group
		results[i].ErrorCode = fetchCode(code)
		if code == 0 {
			names = append(names, g.Group)
		}
	}
	v := r.Cluster.View() // read the View first: an adopted topic in it already has its offsets
	var committed map[string][]proxy.CommittedOffset
	var err error
	if len(names) > 0 {
		ctx, cancel := context.WithTimeout(r.Context, catalogTimeout)
		defer cancel()
		committed, err = r.Cluster.Committed(ctx, names)
	}
	unnamedMayExist := len(names) > 0 && err == nil && nameFetched(r, asked)
	for i := range results {
		switch g := &results[i]; {
		case g.ErrorCode != 0:
		case err != nil:
			g.ErrorCode = fetchCode(catalogCode(err))
		case awaitsOffsets(v, asked[i].Topics), unnamedMayExist && slices.ContainsFunc(asked[i].Topics, isUnnamed):
			g.ErrorCode = kerr.CoordinatorLoadInProgress.Code
		default:
			g.Topics, g.ErrorCode = shownOffsets(r, v, asked[i].Topics, committed[g.Group], req.RequireStable)
		}
	}
	if r.Version >= 8 {
		return &kmsg.OffsetFetchResponse{Groups: results}, nil
	}
	return oneGroup(r, req, &results[0]), nil
}

// awaitsOffsets reports whether offsets from before Lockstep may still await adoption. A consumer that got no
// offset would reset its position.
func awaitsOffsets(v *proxy.View, asked []kmsg.OffsetFetchRequestGroupTopic) bool {
	return v.Adoption.Unlisted || slices.ContainsFunc(asked, func(t kmsg.OffsetFetchRequestGroupTopic) bool { return v.Awaits(t.Topic) })
}

// fetchDenied returns for each consumer group why the client may not fetch its offsets here, or 0.
func fetchDenied(r *client.Request, asked []kmsg.OffsetFetchRequestGroup) []int16 {
	c, code := coordinatorHere(r)
	names := make([]string, len(asked))
	for i, g := range asked {
		names[i] = g.Group
	}
	allowed := groupPermissions(r, code, rights.Describe, names)
	codes := make([]int16, len(asked))
	for i, g := range asked {
		codes[i] = allowed(g.Group)
		if codes[i] == 0 && g.MemberID != nil && g.MemberEpoch >= 0 {
			codes[i] = c.ValidateOffsetFetch(g.Group, *g.MemberID, g.MemberEpoch)
		}
	}
	return codes
}

func fetchCode(code int16) int16 {
	if code == kerr.CoordinatorNotAvailable.Code {
		return kerr.NotCoordinator.Code
	}
	return code
}

type partition struct {
	topic  string
	number int32
}

// listedTopics returns the partitions that have offsets, as a request would name them.
func listedTopics(committed []proxy.CommittedOffset) (topics []kmsg.OffsetFetchRequestGroupTopic) {
	for i := range committed {
		c := &committed[i]
		if c.Unstable && c.Offset == -1 { // as in Kafka, an offset that is only pending in a transaction is not listed
			continue
		}
		if n := len(topics); n == 0 || topics[n-1].Topic != c.Topic { // they are in order
			topics = append(topics, kmsg.OffsetFetchRequestGroupTopic{Topic: c.Topic})
		}
		last := &topics[len(topics)-1]
		last.Partitions = append(last.Partitions, c.Partition)
	}
	return topics
}

// shownOffsets returns the committed offsets of the requested topics or, if asked is nil, of all that the client may describe. If
// authorization is unavailable, it fails the whole group, because clients treat a partition's error as final. v is older than the
// offsets.
func shownOffsets(r *client.Request, v *proxy.View, asked []kmsg.OffsetFetchRequestGroupTopic, committed []proxy.CommittedOffset, stable bool) ([]kmsg.OffsetFetchResponseGroupTopic, int16) {
	all := asked == nil
	if all {
		asked = listedTopics(committed)
	}
	if all && hasTopicIDs(r) {
		var certain bool
		if asked, certain = identifyListed(r, v, asked); !certain {
			return nil, kerr.CoordinatorLoadInProgress.Code
		}
	}
	at := make(map[partition]*proxy.CommittedOffset, len(committed))
	for i := range committed {
		at[partition{committed[i].Topic, committed[i].Partition}] = &committed[i]
	}
	names := make([]string, len(asked))
	for i := range asked {
		names[i] = asked[i].Topic
	}
	allowed := topicPermissions(r, names)
	if allowed.Unknown() != nil {
		return nil, kerr.NotCoordinator.Code
	}
	topics := []kmsg.OffsetFetchResponseGroupTopic{}
	seen := make(map[partition]bool) // an offset may have 4 KiB of metadata
	for _, t := range asked {
		if t.Topic == "" && hasTopicIDs(r) {
			topics = append(topics, unknownTopic(r, t))
			continue
		}
		may := allowed.May(rights.Describe, t.Topic)
		if all && !may.Yes() {
			continue
		}
		denied := may.Code(kerr.NotCoordinator)
		shown := kmsg.OffsetFetchResponseGroupTopic{Topic: t.Topic, TopicID: t.TopicID}
		for _, n := range t.Partitions {
			if seen[partition{t.Topic, n}] {
				continue
			}
			seen[partition{t.Topic, n}] = true
			shown.Partitions = append(shown.Partitions, shownOffset(r, n, at[partition{t.Topic, n}], denied, stable))
		}
		if len(shown.Partitions) > 0 || len(t.Partitions) == 0 {
			topics = append(topics, shown)
		}
	}
	return topics, 0
}

// shownOffset shows one partition; c is nil if nothing is committed. A client that requires stable
// offsets must ask again while a transaction may still change this one (KIP-447).
func shownOffset(r *client.Request, partition int32, c *proxy.CommittedOffset, denied int16, stable bool) kmsg.OffsetFetchResponseGroupTopicPartition {
	p := kmsg.NewOffsetFetchResponseGroupTopicPartition()
	p.Partition = partition
	p.Offset = -1
	p.Metadata = new("")
	p.ErrorCode = denied
	switch {
	case c == nil || denied != 0:
	case c.Unstable && stable:
		p.ErrorCode = kerr.UnstableOffsetCommit.Code
	default:
		p.Offset = c.Offset
		p.LeaderEpoch = shownEpoch(r, c)
		p.Metadata = new(c.Metadata)
	}
	return p
}

// shownEpoch returns the committed leader epoch, or -1 where it would stop a consumer.
//
// A committed epoch above that of fetched batches comes from Metadata, another cluster or an older version. No batch ever reaches
// it, so librdkafka would treat every new position as stale and stop committing. A consumer that validated an epoch below the topic's
// offset might be sent back to the start of the log. An offset of 1 continues no deleted topic, so a client's default of 0 stays.
func shownEpoch(r *client.Request, c *proxy.CommittedOffset) int32 {
	t := r.Cluster.View().Topics.Named(c.Topic)
	if c.LeaderEpoch > t.BatchEpoch(c.Partition) {
		return -1
	}
	if t != nil && t.EpochOffset > 1 && c.LeaderEpoch < t.EpochOffset {
		return -1
	}
	return c.LeaderEpoch
}

// oneGroup builds the response of versions up to 7. Version 1 has no top-level error, so every partition carries it.
func oneGroup(r *client.Request, req *kmsg.OffsetFetchRequest, g *kmsg.OffsetFetchResponseGroup) *kmsg.OffsetFetchResponse {
	resp := kmsg.NewPtrOffsetFetchResponse()
	resp.ErrorCode = g.ErrorCode
	if g.ErrorCode != 0 && r.Version < 2 {
		client.Outline(resp, req)
		for _, t := range resp.Topics {
			for i := range t.Partitions {
				t.Partitions[i].Offset = -1
				t.Partitions[i].ErrorCode = g.ErrorCode
				t.Partitions[i].Metadata = new("")
			}
		}
	}
	for _, t := range g.Topics {
		plain := kmsg.OffsetFetchResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			plain.Partitions = append(plain.Partitions, kmsg.OffsetFetchResponseTopicPartition(p))
		}
		resp.Topics = append(resp.Topics, plain)
	}
	return resp
}
