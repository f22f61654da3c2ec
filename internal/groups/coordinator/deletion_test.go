package coordinator

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
)

// The fixture fails the test if a command is too large.
func TestStaticMemberNamedManyTimes(t *testing.T) {
	withFixture(t, func(w *fixture) {
		a := &modernClient{w: w, id: longestText, instance: "one", topics: []string{"orders"}}
		a.sendHeartbeat(true)
		req := &kmsg.LeaveGroupRequest{Version: 5, Group: "g", Members: slices.Repeat([]kmsg.LeaveGroupRequestMember{{InstanceID: &a.instance}}, 100)}
		answers := make(chan *kmsg.LeaveGroupResponse, 1)
		w.coordinator().Leave(req, func(r *kmsg.LeaveGroupResponse) { answers <- r })
		if r := <-answers; r.ErrorCode != codeNone || len(r.Members) != len(req.Members) {
			t.Errorf("code %d, %d members", r.ErrorCode, len(r.Members))
		}
		if d, _ := w.coordinator().DescribeConsumer("g"); d.State != "Empty" {
			t.Errorf("the consumer group is %s", d.State)
		}
	})
}

func (w *fixture) deleteOffsets(offsets []TopicPartitions) (code int16, subscribed map[string]bool) {
	done := make(chan struct{})
	w.coordinator().DeleteOffsets("g", offsets, func(c int16, s map[string]bool) { code, subscribed = c, s; close(done) })
	<-done
	return code, subscribed
}

func TestSubscriptionsAreReadOnceForADeletion(t *testing.T) {
	withFixture(t, func(w *fixture) {
		a := w.consumer("")
		for i := range 1000 {
			a.topics = append(a.topics, fmt.Sprint("read-", i))
		}
		w.settle(a)
		offsets := []TopicPartitions{{Topic: "orders"}}
		for i := range 100 {
			offsets = append(offsets, TopicPartitions{Topic: fmt.Sprint("unread-", i)})
		}
		allocs := testing.AllocsPerRun(1, func() {
			if code, subscribed := w.deleteOffsets(offsets); code != codeNone || !subscribed["orders"] || subscribed["unread-1"] {
				t.Errorf("code %d, subscribed: %v", code, subscribed)
			}
		})
		if allocs > 5*float64(len(a.topics)) {
			t.Errorf("%v allocations for %d subscriptions", allocs, len(a.topics))
		}
	})
}

func TestDeletionOfOffsetsFitsIntoAnEntry(t *testing.T) {
	withFixture(t, func(w *fixture) {
		a := w.consumer("")
		a.topics = []string{"bills"}
		w.settle(a)
		a.commit(7)
		many := []TopicPartitions{{Topic: "orders"}}
		for p := range int32(20_000) {
			many[0].Partitions = append(many[0].Partitions, fsm.TP{Topic: 1, Partition: p})
		}
		left := func() int { return len((&testLog{w, w.term}).Committed("g")) }
		if code, _ := w.deleteOffsets(many); code != kerr.InvalidRequest.Code || left() != 1 {
			t.Errorf("too many partitions: code %d, %d offsets are left", code, left())
		}
		w.coordinator().Expire("g", many, 1)
		if left() != 0 {
			t.Error("of too many offsets none expires")
		}
		a.commit(8)
		repeated := slices.Repeat([]TopicPartitions{{Topic: "orders", Partitions: []fsm.TP{{Topic: 1}, {Topic: 1}}}}, 20_000)
		if code, _ := w.deleteOffsets(repeated); code != codeNone || left() != 0 {
			t.Errorf("one partition many times: code %d, %d offsets are left", code, left())
		}
	})
}

func TestUnknownGroupsAreDeletedWithoutEntries(t *testing.T) {
	withFixture(t, func(w *fixture) {
		before, codes := w.written(), make(chan int16, 100)
		for i := range cap(codes) {
			w.coordinator().Delete(fmt.Sprint(i), func(code int16) { codes <- code })
		}
		for range cap(codes) {
			if code := <-codes; code != kerr.GroupIDNotFound.Code {
				t.Fatalf("code %d", code)
			}
		}
		if n := w.written() - before; n != 0 {
			t.Errorf("%d entries", n)
		}
		w.mu.Lock()
		w.term++ // the next leader may know the group
		w.mu.Unlock()
		if code := w.delete("g"); code != kerr.NotCoordinator.Code {
			t.Errorf("at a replaced coordinator: code %d", code)
		}
	})
}

// A group that has only offsets can be deleted, even while their commit is still in flight.
func TestDeletionFollowsACommit(t *testing.T) {
	withFixture(t, func(w *fixture) {
		tool := w.consumer("")
		tool.generation = -1
		tool.commit(7)
		if code := w.delete("g"); code != codeNone {
			t.Errorf("after the commit: code %d", code)
		}
		w.holdLog()
		go tool.commit(8)
		synctest.Wait()
		codes := make(chan int16, 1)
		w.coordinator().Delete("g", func(code int16) { codes <- code })
		w.release()
		if code := <-codes; code != codeNone {
			t.Errorf("behind the commit: code %d", code)
		}
	})
}
