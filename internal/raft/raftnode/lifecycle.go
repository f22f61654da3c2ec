package raftnode

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"lockstep/internal/sys/watch"
)

// stopTimeout bounds Close on a node whose disk hangs.
const stopTimeout = 3 * time.Second

var errDiskHangs = errors.New("a write to disk hangs")

// lifecycle runs the node's goroutines, and records the error that forces the node to stop.
type lifecycle struct {
	ctx    context.Context // ends when Close begins
	cancel context.CancelFunc
	wg     sync.WaitGroup

	watching sync.WaitGroup // the checks of data_dir, which stopTimeout must not cut short

	// starting is held while groups start and while ctx is cancelled, so that Close finds every running group.
	starting sync.Mutex
	spawning sync.Mutex // held while wg grows and while ctx is cancelled

	closeOnce sync.Once
	closeErr  error

	failOnce sync.Once
	failed   chan struct{} // closed when the node must stop
	failErr  error         // set before failed is closed
}

func newLifecycle() *lifecycle {
	l := &lifecycle{failed: make(chan struct{})}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

// beginClose cancels ctx.
func (l *lifecycle) beginClose() {
	l.starting.Lock()
	defer l.starting.Unlock()
	l.spawning.Lock()
	defer l.spawning.Unlock()
	l.cancel()
}

// spawn runs f in a goroutine that Close waits for. It does nothing once Close has begun.
func (n *Node) spawn(f func()) {
	n.life.spawning.Lock()
	defer n.life.spawning.Unlock()
	if n.life.ctx.Err() == nil {
		n.life.wg.Go(f)
	}
}

// Close stops the node and returns when its goroutines have ended. It does not
// transfer leadership: do that before. If the node failed, Close returns within
// stopTimeout, because a write to disk may hang. All callers wait.
func (n *Node) Close() error {
	l := n.life
	l.closeOnce.Do(func() {
		l.beginClose()
		stopped := make(chan error, 1)
		go func() { stopped <- n.stopAll() }()
		l.closeErr = l.awaitStop(stopped)
		if !errors.Is(l.closeErr, errDiskHangs) {
			l.closeErr = errors.Join(l.closeErr, n.stopWatching())
		}
	})
	return l.closeErr
}

func (n *Node) stopAll() error {
	var errs []error
	for _, g := range n.groups {
		errs = append(errs, g.stop())
	}
	if n.transport != nil {
		errs = append(errs, n.transport.Close())
	}
	n.life.wg.Wait()
	return errors.Join(errs...)
}

func (l *lifecycle) awaitStop(stopped <-chan error) error {
	select {
	case err := <-stopped:
		return err
	case <-l.failed:
	}
	select {
	case err := <-stopped:
		return err
	case <-time.After(stopTimeout):
		return fmt.Errorf("not everything was stopped within %s: %w", stopTimeout, errDiskHangs)
	}
}

// Failed is closed when the node must stop at once. Err returns the reason.
func (n *Node) Failed() <-chan struct{} { return n.life.failed }

// Err returns why the node must stop, nil if it need not.
func (n *Node) Err() error {
	if !watch.Closed(n.life.failed) {
		return nil
	}
	return n.life.failErr
}

// fail tells the node's owner to stop it, and ends its leaderships at once.
func (n *Node) fail(err error) {
	n.life.failOnce.Do(func() {
		n.log.Error("this node must stop", "error", err)
		n.life.failErr = err
		close(n.life.failed)
		for _, g := range n.groups {
			g.stopLeading()
		}
	})
}

// diskFailed is called when a write to data_dir fails or hangs, or its files cannot be examined. It closes the Raft streams, because
// Raft would otherwise keep sending heartbeats, and the peers would not elect a new leader.
func (n *Node) diskFailed(err error) {
	n.DisableRaft()
	n.fail(fmt.Errorf("the disk under data_dir failed: %w", err))
}

// DisableRaft closes this node's Raft streams until the process ends. The other
// nodes then elect new leaders.
func (n *Node) DisableRaft() { n.transport.DisableRaft() }
