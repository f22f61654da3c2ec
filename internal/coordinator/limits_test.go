package coordinator

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A member that would make the generation too large is refused, and the others notice nothing.
func TestGenerationTooLarge(t *testing.T) {
	inWorld(t, func(w *world) {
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
	inWorld(t, func(w *world) {
		a := w.consumer("")
		a.enter()
		a.joined()
		codes := make(chan int16, 1)
		w.coordinator().Sync(&kmsg.SyncGroupRequest{Group: "g", MemberID: a.id, Generation: a.generation,
			GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: a.id, MemberAssignment: make([]byte, testSettings.MaxBytes)}}},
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
	inWorld(t, func(w *world) {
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
