// Package cutoff drops the packets of a broker's clients while the broker stops for the migration, so that no transaction ends
// during its shutdown (see broker.Admin.SkipsMarkers). It needs Linux, root and nft, and for a container also nsenter.
//
// The packets are dropped and not rejected, so clients keep their connections and wait. The broker's responses still reach them.
// Its connections to itself stay open, so that its coordinator writes the markers of the commits that it has accepted.
//
// For this the package finds the broker's process and its file, which init, migrate and doctor also need.
package cutoff

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"lockstep/configs"
	"lockstep/internal/sys/watch"
)

const (
	// lease is how long the kernel drops packets unless the rules are renewed. It ends the cut-off if this process is killed.
	lease      = 20 * time.Second
	renewEvery = 4 * time.Second

	// readTimeout bounds the wait until the broker has read the requests that had arrived.
	readTimeout = 10 * time.Second
	// settle is the broker's time to handle those requests, and to write their markers.
	settle = 2 * time.Second

	// stopTimeout bounds the wait for a broker whose stop command has returned before it stopped.
	stopTimeout = 2 * time.Minute
	// failedStopTimeout is the same after a command that failed or was interrupted: it may have signalled the broker already.
	failedStopTimeout = 3 * time.Second

	pollEvery = 50 * time.Millisecond
)

// Broker is a Kafka process on this machine whose clients can be cut off.
type Broker struct {
	pid       int
	listeners []socket // those whose ports the node will take
	firewall  firewall
}

// ErrNotNeeded means that the broker is older than the fault. It must not be cut off: with ZooKeeper, its controlled shutdown opens
// a new connection to its own listener.
var ErrNotNeeded = errors.New("the broker has loaded ZooKeeper's library, so it is assumed to be older than Kafka 4")

// Find returns the Kafka that listens where the node will, or the reason why its clients cannot be cut off. It changes nothing.
// container is a process of the broker's container, or 0 if the broker shares the network of this process.
func Find(ctx context.Context, listeners []configs.Listener, container int) (*Broker, error) {
	b, err := findKafka(listeners, container)
	if err != nil {
		return nil, err
	}

	if hasZooKeeper(b.pid) {
		return nil, ErrNotNeeded
	}

	if container != 0 {
		if b.firewall.network, err = os.Open(procFile(b.pid, "ns/net")); err != nil {
			return nil, fmt.Errorf("open the network of the broker's container: %w", err)
		}
	}
	if err := b.firewall.run(ctx, dropRules(b.listeners, connections{}), "--check"); err != nil {
		b.Close()
		return nil, err
	}
	return b, nil
}

// Process returns the id of the Kafka process on this machine that listens at the port of one of the listeners.
func Process(listeners []configs.Listener) (int, error) {
	b, err := findKafka(listeners, 0)
	if err != nil {
		return 0, err
	}
	return b.pid, nil
}

// Close releases the network of the broker's container.
func (b *Broker) Close() {
	if b.firewall.network != nil {
		_ = b.firewall.network.Close() // nothing was written
	}
}

// Stop cuts the clients off, calls stop, and lets them in again when the broker has closed its ports, even if stop still runs. It
// also lets them in if stop fails or ctx ends. It does not call stop unless the clients are cut off, and returns after stop.
func (b *Broker) Stop(ctx context.Context, stop func() error) error {
	var running errgroup.Group
	err := b.whileCutOff(ctx, func() error {
		returned := make(chan error, 1)
		running.Go(func() error {
			err := stop()
			returned <- err
			return err
		})
		return b.awaitClosed(ctx, returned)
	})
	return errors.Join(running.Wait(), err)
}

// awaitClosed returns an error if the broker keeps its ports although the command that stops it has succeeded.
func (b *Broker) awaitClosed(ctx context.Context, returned <-chan error) error {
	lasting := context.WithoutCancel(ctx) // the command ends with ctx
	for len(returned) == 0 {
		if await(lasting, pollEvery, b.hasClosed) {
			return nil
		}
	}

	if failed := <-returned != nil; failed {
		await(lasting, failedStopTimeout, b.hasClosed)
	} else if !await(ctx, stopTimeout, b.hasClosed) {
		return fmt.Errorf("the broker (process %d) still has its ports, and its clients reach it again: name a command that stops it", b.pid)
	}
	return nil
}

// whileCutOff calls do when the broker has handled the last requests of its clients.
func (b *Broker) whileCutOff(ctx context.Context, do func() error) (err error) {
	lasting := context.WithoutCancel(ctx) // an interrupted nft would leave it unknown whether the rules exist
	open, err := b.connections()
	if err != nil {
		return err
	}

	rules := dropRules(b.listeners, open)
	defer func() { err = errors.Join(err, b.firewall.remove(lasting)) }()
	if err := b.firewall.run(lasting, rules); err != nil {
		return fmt.Errorf("cut the clients off: %w; the broker was not stopped", err)
	}

	renewing, endRenewal := context.WithCancel(lasting)
	renewed := make(chan error, 1)
	go func() { renewed <- b.renew(renewing, rules) }()
	defer func() {
		endRenewal()
		err = errors.Join(err, <-renewed)
	}()

	await(ctx, readTimeout, b.hasReadAll)
	if !watch.Pause(ctx, settle) {
		return errors.New("interrupted before the broker was stopped: run the command again")
	}
	return do()
}

// renew keeps the rules in force until ctx ends. It returns the last failure.
func (b *Broker) renew(ctx context.Context, rules string) (failure error) {
	for watch.Pause(ctx, renewEvery) {
		if err := b.firewall.run(context.WithoutCancel(ctx), rules); err != nil {
			failure = fmt.Errorf("keep the clients cut off: %w; they may have reached the broker while it stopped, so check their last commits", err)
		}
	}
	return failure
}

// await reports whether done became true in time.
func await(ctx context.Context, timeout time.Duration, done func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	for !done() {
		if !watch.Pause(ctx, pollEvery) {
			return false
		}
	}
	return true
}
