package apply

import (
	"fmt"

	"lockstep/internal/watch"
)

// laneCopy is a lane's copy from a peer's broker. The lane's mu guards it.
type laneCopy struct {
	target        int64  // the lane does not serve before everything below it is copied; 0: nothing to copy
	err           string // why copying waits, empty if it does not
	startIndex    uint64 // the lane's batches begin after this entry, or with a copy of the state there
	completeIndex uint64 // a copy may have brought the batches of skipped entries up to it
}

// reason describes why the lane copies. acked is the broker's log end.
func (c *laneCopy) reason(acked int64) string {
	s := fmt.Sprintf("the broker holds offsets up to %d, and the raft log begins at %d", acked, c.target)
	if c.err != "" {
		s += "; " + c.err
	}
	return s
}

// setCopyError notes why copying waits, empty if it does not.
func (l *lane) setCopyError(why string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.copying.err = why
	watch.Signal(l.requests.wake)
}

// noteCopied stores that the lane is about to serve a copy. It may hold the batches of entries
// up to missing, which this node's log never had.
func (l *lane) noteCopied(missing uint64) error {
	if err := l.f.a.copied.PutTogether(l.tp, missing); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.copying.completeIndex = missing
	return nil
}
