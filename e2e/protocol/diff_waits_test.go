//go:build e2e

package protocol

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// longWait is the wait of the requests that test when a response comes. Half of it is far more than a response takes on a
// busy machine.
const (
	longWaitMillis = 8000
	longWait       = longWaitMillis * time.Millisecond
)

// wasHeld reports whether half of a request's wait or timeout has passed since it was sent. A wait below longWait counts as
// longWait, because a busy machine would decide the result.
func wasHeld(req kmsg.Request, sent time.Time) bool {
	wait := longWait
	for _, name := range []string{"MaxWaitMillis", "TimeoutMillis"} {
		if field := reflect.ValueOf(req).Elem().FieldByName(name); field.IsValid() {
			wait = max(wait, time.Duration(field.Int())*time.Millisecond)
		}
	}
	return time.Since(sent) >= min(wait, recordedWithin)/2
}

// answered is the outcome of a request whose response has just come.
func answered(req kmsg.Request, resp kmsg.Response, sent time.Time) diffOutcome {
	return diffOutcome{state: "answered", resp: resp, held: wasHeld(req, sent)}
}

func (o diffOutcome) when() string {
	if o.held {
		return "held"
	}
	return "at once"
}

func TestTimeOfAResponseIsCompared(t *testing.T) {
	after := func(req kmsg.Request, took time.Duration) diffOutcome {
		return answered(req, req.ResponseKind(), time.Now().Add(-took))
	}
	for _, c := range []struct {
		req  kmsg.Request
		took time.Duration // on Kafka
		want string
	}{
		{&kmsg.FetchRequest{MaxWaitMillis: longWaitMillis}, longWait, "[| API | 1 | request | `time` | held | at once |]"},
		{&kmsg.HeartbeatRequest{}, longWait, "[| API | 1 | request | `time` | held | at once |]"},
		{&kmsg.FetchRequest{MaxWaitMillis: 20}, time.Second, "[]"},
		{&kmsg.CreateTopicsRequest{TimeoutMillis: 20_000}, 5 * time.Second, "[]"},
	} {
		diffs := differences("API", 1, "request", harness.Normal{}, harness.Normal{}, after(c.req, c.took), after(c.req, 0))
		if got := fmt.Sprint(diffs); got != c.want {
			t.Errorf("%T after %s: %s, want %s", c.req, c.took, got, c.want)
		}
	}
}

// waitingFetch joins requests for one partition each into one that waits for a record.
func waitingFetch(parts ...*kmsg.FetchRequest) *kmsg.FetchRequest {
	req := fetchRequest("", 0, 0)
	req.MaxWaitMillis, req.MinBytes, req.Topics = longWaitMillis, 1, nil
	for _, p := range parts {
		t := p.Topics[0]
		if n := len(req.Topics); n > 0 && req.Topics[n-1].Topic == t.Topic {
			req.Topics[n-1].Partitions = append(req.Topics[n-1].Partitions, t.Partitions...)
			continue
		}
		req.Topics = append(req.Topics, t)
	}
	return req
}

// fetchWaits names the unknown topic by an id in the versions that have ids.
func fetchWaits(r *recorder) {
	idle, records, outOfRange := fetchRequest("read", 1, 0), fetchRequest("read", 0, 0), fetchRequest("read", 0, 10)
	noTopic, noPartition := fetchRequest("unknown", 0, 0), fetchRequest("read", 99, 0)
	r.add("a wait for an idle partition", waitingFetch(idle)).held = true
	r.add("a wait beside an unknown topic", waitingFetch(idle, noTopic)).held = true
	r.add("a wait beside an unknown partition", waitingFetch(idle, noPartition)).held = true
	r.add("a wait beside an offset out of range", waitingFetch(idle, outOfRange))
	r.add("a wait beside an offset out of range and an unknown topic", waitingFetch(idle, outOfRange, noTopic))
	r.add("a wait beside records and an unknown topic", waitingFetch(idle, records, noTopic))
	r.add("a wait for unknown partitions only", waitingFetch(noPartition, noTopic))
	r.add("a wait for no topic", waitingFetch())

	atLeast := func(bytes int32, parts ...*kmsg.FetchRequest) *kmsg.FetchRequest {
		req := waitingFetch(parts...)
		req.MinBytes = bytes
		return req
	}
	r.add("a wait for no bytes", atLeast(0, idle))
	r.add("a wait for more bytes", atLeast(1<<19, records)).held = true
	r.add("a wait for more bytes beside an unknown topic", atLeast(1<<19, records, noTopic)).held = true
	capped := atLeast(1<<19, records)
	capped.MaxBytes = 1
	r.add("a wait for more bytes than are allowed", capped)
}

// waitingShareFetch asks for partitions of the member's topic.
func (m *sharer) waitingShareFetch(partitions ...int32) *kmsg.ShareFetchRequest {
	req := m.fetch(100)
	req.Topics[0].Partitions = nil
	for _, p := range partitions {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: p})
	}
	return req
}

func shareFetchWaits(r *recorder) {
	// The member holds all records of partition 0, which is therefore idle.
	idle := func(name string, change func(*kmsg.ShareFetchRequest), partitions ...int32) *exchange {
		return r.asSharer(name, func(m *sharer) kmsg.Request {
			req := m.after(m.fetch(100)).waitingShareFetch(partitions...)
			change(req)
			return req
		})
	}
	same := func(*kmsg.ShareFetchRequest) {}
	idle("a wait for an idle partition", same, 0).held = true
	idle("a wait beside an unknown partition", same, 0, 99).held = true
	idle("a wait beside an unknown topic", func(q *kmsg.ShareFetchRequest) {
		q.Topics = append(q.Topics, kmsg.ShareFetchRequestTopic{TopicID: [16]byte{7, 7, 7}, Partitions: q.Topics[0].Partitions})
	}, 0).held = true
	idle("a wait with all forgotten", func(q *kmsg.ShareFetchRequest) {
		q.ForgottenTopicsData = []kmsg.ShareFetchRequestForgottenTopicsData{{TopicID: q.Topics[0].TopicID, Partitions: []int32{0}}}
		q.Topics = nil
	})
	idle("a wait for no records", func(q *kmsg.ShareFetchRequest) { q.MaxRecords = 0 }, 0)
	idle("a wait beside a refused acknowledgement", func(q *kmsg.ShareFetchRequest) {
		q.Topics[0].Partitions[0].AcknowledgementBatches = []acks{acksOf(4, 2, 1)}
	}, 0).held = true

	r.asSharer("a wait for an unknown partition only", func(m *sharer) kmsg.Request { return m.waitingShareFetch(99) })
	r.asSharer("a wait for no partition", func(m *sharer) kmsg.Request { return m.waitingShareFetch() })
	r.asSharer("a wait for more bytes", func(m *sharer) kmsg.Request {
		req := m.fetch(100)
		req.MinBytes = 1 << 19
		return req
	}).held = true
}

// pair is a consumer group of two members whose rebalances time out after longWait.
type pair struct {
	ctx         context.Context
	addr, group string
}

// join returns the outcome of the request that the member sends once it has an id.
func (g pair) join(version int16, member string) (diffOutcome, error) {
	req := joinRequest(g.group, member)
	req.Version, req.RebalanceTimeoutMillis = version, longWaitMillis
	if version == 0 { // its session timeout is also its rebalance timeout
		req.SessionTimeoutMillis = longWaitMillis
	}
	sent := time.Now()
	resp, err := harness.RawCall[*kmsg.JoinGroupResponse](g.ctx, g.addr, req)
	if err != nil {
		return diffOutcome{}, err
	}
	if resp.ErrorCode == kerr.MemberIDRequired.Code && member == "" {
		return g.join(version, resp.MemberID)
	}
	return answered(req, resp, sent), kerr.ErrorForCode(resp.ErrorCode)
}

func memberOf(joined diffOutcome) string { return joined.resp.(*kmsg.JoinGroupResponse).MemberID }

// leave empties the group, whose state would otherwise change while later requests list it.
func (g pair) leave(members ...diffOutcome) (err error) {
	for _, m := range members {
		_, failed := harness.RawRoundTrip(g.ctx, g.addr, &kmsg.LeaveGroupRequest{Version: 2, Group: g.group, MemberID: memberOf(m)})
		err = errors.Join(err, failed)
	}
	return err
}

// inPair adds a held request. talk gets a group with its first member.
func (r *recorder) inPair(name string, talk func(g pair, first diffOutcome) (diffOutcome, error)) {
	group := r.of("pair")
	x := r.add(name, nil)
	x.held = true
	x.talk = func(ctx context.Context, s *harness.Side) (diffOutcome, error) {
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		g := pair{ctx, s.Addr, group}
		first, err := g.join(joinVersion, "")
		if err != nil {
			return diffOutcome{}, err
		}
		return talk(g, first)
	}
}

func joinGroupWaits(r *recorder) {
	r.inPair("a wait for a member that does not join again", func(g pair, _ diffOutcome) (diffOutcome, error) {
		second, err := g.join(r.version, "")
		if err != nil {
			return second, err
		}
		return second, g.leave(second)
	})
}

func syncGroupWaits(r *recorder) {
	r.inPair("a wait for a leader that sends no assignment", func(g pair, leader diffOutcome) (diffOutcome, error) {
		follower, err := g.addFollower(leader)
		if err != nil {
			return diffOutcome{}, err
		}
		req := syncRequest(g.group, memberOf(follower), 2)
		req.Version, req.GroupAssignment = r.version, nil
		sent := time.Now()
		resp, err := harness.RawRoundTrip(g.ctx, g.addr, req)
		return answered(req, resp, sent), errors.Join(err, g.leave(follower))
	})
}

// addFollower begins the second generation, with the leader and a new member.
func (g pair) addFollower(leader diffOutcome) (follower diffOutcome, err error) {
	joined := make(chan error, 1)
	go func() {
		var failed error
		follower, failed = g.join(joinVersion, "")
		joined <- failed
	}()

	err = harness.WaitUntil(g.ctx, 10*time.Millisecond, func(ctx context.Context) error {
		resp, err := harness.RawCall[*kmsg.DescribeGroupsResponse](ctx, g.addr, &kmsg.DescribeGroupsRequest{Groups: []string{g.group}})
		if err == nil && len(resp.Groups[0].Members) < 2 {
			err = errors.New("the second member has not arrived")
		}
		return err
	})
	if err == nil {
		_, err = g.join(joinVersion, memberOf(leader))
	}
	err = errors.Join(err, <-joined)
	return follower, err
}
