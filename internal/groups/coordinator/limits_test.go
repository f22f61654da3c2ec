package coordinator

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A member that would make the generation too large is refused, and the others notice nothing.
func TestGenerationTooLarge(t *testing.T) {
	withFixture(t, func(w *fixture) {
		a, b := w.consumer(""), w.consumer("")
		a.topics = slices.Repeat([]string{longestText}, 5)
		b.topics = a.topics
		w.settle(a)
		w.settle(a) // it is not counted twice
		b.join()
		if code := b.joined(); code != kerr.GroupMaxSizeReached.Code {
			t.Errorf("the second member: code %d", code)
		}
		if code := a.heartbeat(); code != codeNone {
			t.Errorf("the first member: code %d", code)
		}
	})
}

func TestAssignmentsTooLarge(t *testing.T) {
	withFixture(t, func(w *fixture) {
		a := w.consumer("")
		a.joinWithNewID()
		a.joined()
		codes := make(chan int16, 1)
		w.coordinator().Sync(&kmsg.SyncGroupRequest{Group: "g", MemberID: a.id, Generation: a.generation,
			GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: a.id, MemberAssignment: make([]byte, testSettings.MaxEntryBytes)}}},
			func(r *kmsg.SyncGroupResponse) { codes <- r.ErrorCode })
		if code := <-codes; code != kerr.UnknownServerError.Code {
			t.Errorf("code %d", code)
		}
		w.settle(a)
	})
}

// A node is often elected before its broker has started. The broker's settings count from when
// they are known.
func TestSettingsArriveLater(t *testing.T) {
	withFixture(t, func(w *fixture) {
		stricter := testSettings
		stricter.MinSession = time.Minute
		w.settings.Store(&stricter)
		a := w.consumer("")
		a.join()
		if code := a.joined(); code != kerr.InvalidSessionTimeout.Code {
			t.Errorf("code %d", code)
		}
	})
}

// nearEnd holds a generation or epoch just below the maximum, and the maximum.
var nearEnd = []int32{math.MaxInt32 - 1, math.MaxInt32}

// expectDeletable checks that the members are removed, and that the name can then be used again.
func (w *fixture) expectDeletable() {
	w.t.Helper()
	advanceClock(time.Minute)
	w.expectUsable()
	if code := w.delete("g"); code != codeNone {
		w.t.Fatalf("DeleteGroups: code %d", code)
	}
	w.settle(w.consumer(""))
}

func (w *fixture) delete(group string) int16 {
	done := make(chan int16, 1)
	w.coordinator().Delete(group, func(code int16) { done <- code })
	return <-done
}

func TestMaxGeneration(t *testing.T) {
	for _, number := range nearEnd {
		withFixture(t, func(w *fixture) {
			a := w.consumer("")
			w.settle(a)
			w.catalog.Catalog.Consumers.Groups["g"].Generation.Number = number
			w.failOver()
			a.join()
			if code := a.joined(); code != kerr.InvalidGroupID.Code {
				t.Errorf("a join in generation %d: code %d", number, code)
			}
			w.expectDeletable()
		})
	}
}

func TestMaxEpoch(t *testing.T) {
	for _, number := range nearEnd {
		withFixture(t, func(w *fixture) {
			a, b, c := &modernClient{w: w, id: "a"}, &modernClient{w: w, id: "b"}, &modernClient{w: w, id: "c"}
			a.sendHeartbeat(true)
			b.sendHeartbeat(true)
			w.catalog.Catalog.Consumers.Groups["g"].Members.GroupEpoch = number
			w.failOver()
			if code := c.sendHeartbeat(true).ErrorCode; code != kerr.InvalidGroupID.Code {
				t.Errorf("a join in epoch %d: code %d", number, code)
			}
			if code := a.leave(leaveEpoch); code != codeNone {
				t.Errorf("a member leaves in epoch %d: code %d", number, code)
			}
			w.expectDeletable()
		})
	}
}

// Unused pending member ids are evicted, whichever group they belong to.
func TestPendingIDsAreBounded(t *testing.T) {
	for _, groups := range []int{1, 3000} {
		withFixture(t, func(w *fixture) {
			c := w.coordinator()
			for i := range 3000 {
				req := w.consumer("").request()
				req.Group = fmt.Sprint(i % groups)
				c.Join(req, Client{ID: longestText}, func(*kmsg.JoinGroupResponse) {})
			}
			ids := 0
			c.mu.Lock()
			for _, g := range c.groups {
				ids += len(g.pendingIDs)
			}
			c.mu.Unlock()
			if kept := len(c.List()); ids > 1024 || kept > 1024 {
				t.Errorf("%d ids in %d consumer groups are kept", ids, kept)
			}
			w.settle(w.consumer(""))
		})
	}
}
