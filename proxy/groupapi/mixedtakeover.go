package groupapi

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
)

// When a consumer group moves to another node, that node's broker knows none of its
// members. If it told them, they would give up their partitions as lost, and process
// again what they have not committed. So the node answers in the broker's place until the
// first generation at the broker: it asks the members to join again, as in any rebalance,
// and takes what they commit before.

const (
	// takeoverLasts is how long after a node became coordinator earlier members may come.
	// A live member asks for something every few seconds.
	takeoverLasts = time.Minute
	// takeoverJoins is how long the first generation waits for them: two heartbeat
	// intervals. Members that come later have lost their partitions.
	takeoverJoins = 6 * time.Second
)

// takeovers are the consumer groups that this node has lately begun to coordinate.
type takeovers struct {
	mu     sync.Mutex
	groups map[string]*takeover
	swept  time.Time // when those that are over were last dropped
}

// takeover is a consumer group that may have earlier members.
type takeover struct {
	group string
	epoch int64
	since time.Time // when this node became its coordinator
	isNew bool      // it had committed nothing by then

	committing sync.Mutex                     // held while one member's commit is judged
	highest    map[proxy.TopicPartition]int64 // committed offsets; nil until asked for; guarded by committing

	mu     sync.Mutex      // guards what follows
	met    time.Time       // when the first earlier member came
	formed bool            // it has a generation at this broker
	issued map[string]bool // member ids that this broker gave out
}

// takeover returns the takeover of a consumer group, nil if there is none under way.
func (a *API) takeover(c proxy.Cluster, v *proxy.View, group string) *takeover {
	epoch, since := v.CoordinatorEpoch(group), v.CoordinatorSince(group)
	ts := &a.takeovers
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.sweep()
	if epoch == 0 || time.Since(since) > takeoverLasts {
		delete(ts.groups, group)
		return nil
	}
	t := ts.groups[group]
	if t == nil || t.epoch != epoch {
		t = &takeover{group: group, epoch: epoch, since: since, isNew: !c.HasCommitted(group), issued: make(map[string]bool)}
		ts.groups[group] = t
	}
	if t.isNew || t.hasFormed() {
		return nil
	}
	return t
}

// sweep drops takeovers that are over. mu is held.
func (ts *takeovers) sweep() {
	if time.Since(ts.swept) < takeoverLasts {
		return
	}
	ts.swept = time.Now()
	maps.DeleteFunc(ts.groups, func(_ string, t *takeover) bool { return time.Since(t.since) > takeoverLasts })
}

func (t *takeover) hasFormed() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.formed
}

// asksToJoin reports whether an earlier member is to be told that a rebalance is under
// way, in place of what the broker would say.
func (t *takeover) asksToJoin(member string) bool {
	if t == nil || member == "" {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.met.IsZero() {
		t.met = time.Now()
	}
	return !t.issued[member]
}

// awaitMembers returns true when earlier members have had the time to come, and false if
// the consumer group has moved.
func (t *takeover) awaitMembers(r *client.Request, joins time.Duration, moved func(*proxy.View) bool) bool {
	t.mu.Lock()
	from := t.since
	if t.met.After(from) {
		from = t.met
	}
	t.mu.Unlock()
	return !r.AwaitView(time.Until(from.Add(joins)), moved) && r.Context.Err() == nil
}

// joined notes the broker's answer to a join.
func (t *takeover) joined(resp *kmsg.JoinGroupResponse) {
	if resp.ErrorCode != 0 && resp.ErrorCode != kerr.MemberIDRequired.Code {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.formed = t.formed || resp.ErrorCode == 0
	t.issued[resp.MemberID] = true
}

// unknownMember are the codes with which a broker refuses the commit of a member that it
// does not know, after it has checked the client and the topics.
var unknownMember = map[int16]bool{kerr.UnknownMemberID.Code: true, kerr.GroupIDNotFound.Code: true,
	kerr.IllegalGeneration.Code: true, kerr.RebalanceInProgress.Code: true}

// commit takes what an earlier member commits, unless the broker has refused it for
// another reason. Two members may have had a partition one after the other, so it lowers
// no offset. Commits are judged one by one. It returns nil if the first generation has
// formed meanwhile.
func (t *takeover) commit(r *client.Request, v *proxy.View, req *kmsg.OffsetCommitRequest, codes map[partition]int16) kmsg.Response {
	t.committing.Lock()
	defer t.committing.Unlock()
	if t.hasFormed() {
		return nil
	}
	ctx, cancel := context.WithTimeout(r.Context, catalogTimeout)
	defer cancel()
	if err := t.learn(ctx, r.Cluster, v); err != nil {
		return client.AnswerCode(req, catalogCode(err))
	}
	for key, code := range codes {
		if unknownMember[code] {
			codes[key] = 0
		}
	}
	resp := committing(req, judged(codes))
	all, codesOfAll := toCommit(v, req, resp)
	var offsets []proxy.OffsetToCommit
	var each []*int16
	for i, o := range all {
		if old, ok := t.highest[proxy.TopicPartition{Topic: o.Topic, Partition: o.Partition}]; !ok || o.Offset >= old {
			offsets, each = append(offsets, o), append(each, codesOfAll[i])
		}
	}
	if len(offsets) == 0 {
		return resp
	}
	committed := make(chan []int16, 1)
	r.Cluster.CommitOffsets(commitOf(r, v, req, offsets), func(codes []int16) { committed <- codes })
	for i, code := range <-committed {
		if *each[i] = code; code == 0 {
			t.highest[proxy.TopicPartition{Topic: offsets[i].Topic, Partition: offsets[i].Partition}] = offsets[i].Offset
		}
	}
	return resp
}

// learn asks once what the consumer group has committed. committing is held.
func (t *takeover) learn(ctx context.Context, c proxy.Cluster, v *proxy.View) error {
	if t.highest != nil {
		return nil
	}
	committed, err := c.Committed(ctx, []string{t.group})
	if err != nil {
		return err
	}
	t.highest = make(map[proxy.TopicPartition]int64)
	for _, o := range committed[t.group] {
		if topic := v.Topics[o.Topic]; topic != nil {
			t.highest[topic.At(o.Partition)] = o.Offset
		}
	}
	return nil
}
