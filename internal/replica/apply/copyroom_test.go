package apply

import (
	"context"
	"strings"
	"testing"

	"lockstep/internal/replica/repair"
)

// waitingCopy returns a world whose broker was wiped, and has room for five batches until room is closed.
func waitingCopy(t *testing.T) (w *world, p *twin, room chan struct{}) {
	w, p = newCopyingWorld(t)
	w.open(1, 1, "a", 0)
	w.send(tpA, 20)
	w.settled()
	w.based(1)
	w.stop()
	w.broker.stop()
	w.broker.wipe()
	w.broker.start()
	room, left := make(chan struct{}), 5
	w.edit = func(a *wired) {
		quickly(a)
		a.CopyFrom(repair.CopyConfig{Peers: p, Broker: w.local, Method: 17, Room: func(ctx context.Context, _ int64, show func(string)) error {
			left--
			if left >= 0 {
				return nil
			}
			show("no room")
			defer show("")
			select {
			case <-room:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}})
	}
	w.start()
	w.await("a copy that says why it waits", func() bool {
		l := w.applier.lane(tpA)
		if l == nil {
			return false
		}
		_, trouble := l.status()
		_, end, _ := w.local.LogEnd(t.Context(), "a", 0) // the topic may not be there yet
		return trouble != nil && strings.Contains(trouble.Reason, "no room") && end == w.want[tpA][5].Base
	})
	return w, p, room
}

func TestRetentionFreesWhatAWaitingCopyHas(t *testing.T) {
	w, p, room := waitingCopy(t)
	start := w.want[tpA][12].Base
	p.mu.Lock()
	p.start[tpA] = start
	p.mu.Unlock()
	w.deleteBelow(tpA, start)
	w.startsAt(w.want[tpA][5].Base)
	close(room)
	if err := w.visible(tpA, w.end(tpA)); err != nil {
		t.Fatal(err)
	}
	w.startsAt(start)
	w.paths(map[Path]uint64{PathQuarantine: 0})
}

func TestTopicIsDeletedWhileItsCopyWaits(t *testing.T) {
	w, _, _ := waitingCopy(t)
	w.closeTopic(1, 1)
	w.await("the deletion on the broker", func() bool {
		topics, err := w.local.Topics(t.Context())
		return err == nil && len(topics) == 0
	})
}
