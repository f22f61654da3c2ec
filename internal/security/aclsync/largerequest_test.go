package aclsync

import (
	"fmt"
	"testing"
	"time"

	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

func TestEntriesOfALargeDeletionReachTheBrokerTogether(t *testing.T) {
	withComparedBroker(t, func(t *testing.T, w *accessWorld) {
		var acls []kafkawire.ACL
		for i := range 2*largeEntry + 1 {
			acls = append(acls, readACL(fmt.Sprint("topic", i))...)
		}
		w.create(acls...)
		watch.Pause(t.Context(), time.Second)

		w.remove(acls[:largeEntry]...)
		watch.Pause(t.Context(), nextEntryWait/2)
		w.remove(acls[largeEntry : 2*largeEntry]...)
		watch.Pause(t.Context(), nextEntryWait/2)
		w.hasAtOnce("after the last entry", w.remove(acls[2*largeEntry:]...), "old")
		if requests := len(w.broker.state().log); requests != 2 {
			t.Errorf("the broker got %d changes, want one creation and one deletion", requests)
		}
	})
}
