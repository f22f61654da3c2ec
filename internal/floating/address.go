package floating

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
)

const (
	// An address is free if this many probes in a row get no response.
	probeCount    = 3
	probeInterval = 50 * time.Millisecond
	// An address in use is probed often at first, because its holder may be about to release it, and slowly after occupantThreshold.
	fastRetryInterval = 200 * time.Millisecond
	slowRetryInterval = time.Second
	occupantThreshold = 3 * time.Second

	// A holder renews the address and probes at this interval. Some switches disable a port at 15 ARP packets a second.
	renewInterval = time.Second
	// A new holder announces at each renewal. It later announces at this interval, in case a network partition has left stale ARP caches.
	announceInterval = 5 * time.Second

	// standInLifetime is how long the kernel keeps another node's address without a renewal.
	standInLifetime = 3 * time.Second
	// ownerConflictTimeout is how long a node keeps its own address while another machine responds at it. By then the address has
	// expired on a stand-in whose helper has died.
	ownerConflictTimeout = 2 * standInLifetime
	// releaseDelay is how long a released address stays on the interface, so that the node can close its connections.
	releaseDelay = 200 * time.Millisecond
)

// resetDelays says when to try to reset stale connections. The tries are spaced, because Linux responds to one SYN-ACK in 0.5 s at most.
var resetDelays = []time.Duration{0, 600 * time.Millisecond, 1500 * time.Millisecond, 3 * time.Second}

// ErrNoCarrier is returned when the interface in an address's subnet is down, or has lost its cable or its switch.
var ErrNoCarrier = errors.New("no carrier")

// link manages one floating address on a network interface.
type link interface {
	// check returns an error if the interface must not have the address now.
	check() error
	// hardwareAddrs returns the MAC addresses that this machine may respond with, separated by spaces.
	hardwareAddrs() string
	// subnet returns the interface's subnet as it was when the link was opened.
	subnet() netip.Prefix
	// add puts the address on the interface, or renews it. A lifetime of 0 is unlimited.
	add(lifetime time.Duration) error
	remove() error
	// probe asks whether another machine has the address. A response arrives on the channel Helper.claims.
	probe() error
	// announce tells the subnet that the address belongs to the given MAC address, or to this machine if that is nil.
	announce(mac net.HardwareAddr) error
	resetConnections([]connection) error
	close()
}

// claim is an ARP or NDP packet which shows that another machine uses an address.
type claim struct {
	addr netip.Addr
	mac  net.HardwareAddr
}

// address is the helper's state for one floating address. Only the goroutine of Helper.Run uses it.
type address struct {
	addr  netip.Addr
	isOwn bool
	ports []uint16 // the ports of the node's listeners
	log   hclog.Logger
	// open finds the interface, and reports whether it has the address already.
	open func() (l link, present bool, err error)

	link      link // nil if it is not open
	linkError string
	checkedAt time.Time
	// firstSubnet is the subnet of the first link that was opened. If that interface loses its own address, another interface with a
	// wider subnet may seem to fit, but the clients would not reach it.
	firstSubnet netip.Prefix

	phase       phase
	phaseStart  time.Time
	nextStepAt  time.Time
	probesSent  int // probes in a row without a response
	renewedAt   time.Time
	announcedAt time.Time
	// nextHolderAnnounced allows one announcement of the next holder per phase. It prevents a loop: with IPv6, the machine receives its
	// own announcement as another claim.
	nextHolderAnnounced bool

	conflict conflict
	// lastOccupant is the occupant's MAC address. It outlasts the conflict, because an unresponsive machine may only be restarting.
	lastOccupant string
	staleConns   staleConnections
}

// conflict records a series of claims of the address by another machine.
type conflict struct {
	mac             net.HardwareAddr // nil if there is no conflict
	firstAt, lastAt time.Time
}

func (c conflict) duration() time.Duration { return c.lastAt.Sub(c.firstAt) }

// staleConnections are the client connections of the address's previous holder, which this machine must reset.
type staleConnections struct {
	acceptsList bool // true from when the address is taken until the node has sent the list
	conns       []connection
	start       time.Time
	attempts    int
}

func (a *address) status() addressStatus {
	s := addressStatus{Phase: a.phase, LinkError: a.linkError, LastOccupant: a.lastOccupant}
	if a.link != nil {
		s.HardwareAddrs = a.link.hardwareAddrs()
	}
	if a.phase != held && a.conflict.duration() >= occupantThreshold {
		s.Occupant = a.conflict.mac.String()
	}
	return s
}

// step does the work that is due, and returns when it should be called again.
func (a *address) step(now time.Time, wanted, takeBack bool) time.Time {
	if now.Sub(a.conflict.lastAt) > 3*renewInterval {
		a.conflict = conflict{}
	}
	if a.link == nil && !now.Before(a.nextStepAt) {
		a.reopen(now)
	}

	switch {
	case a.link == nil:
	case a.phase == free:
		a.stepFree(now, wanted, takeBack)
	case a.phase == held:
		a.stepHeld(now, wanted)
	case !now.Before(a.nextStepAt):
		a.remove(now)
	}

	if next, pending := a.resetStaleConnections(now); pending && next.Before(a.nextStepAt) {
		return next
	}
	return a.nextStepAt
}

func (a *address) reopen(now time.Time) {
	l, present, err := a.open()
	if err != nil {
		a.closeAfterError(now, err)
		return
	}

	a.link = l
	if !a.firstSubnet.IsValid() {
		a.firstSubnet = l.subnet()
	}
	if l.subnet().Bits() < a.firstSubnet.Bits() {
		a.closeAfterError(now, fmt.Errorf("no network interface of this machine is in its subnet %s any more, only in the wider %s",
			a.firstSubnet, l.subnet()))
		return
	}

	a.linkError = ""
	if present { // an earlier helper left the address on the interface
		a.enterPhase(held, now, 0)
		a.renewedAt = now
	}
}

// checkLink reports whether the interface can have the address, and calls closeAfterError if not. The address must be removed in that
// case, because NetworkManager does not reconfigure an interface that still has an address from another program.
func (a *address) checkLink(now time.Time) bool {
	a.checkedAt = now
	err := a.link.check()
	if err != nil {
		a.closeAfterError(now, err)
	}
	return err == nil
}

// closeAfterError removes the address and closes the link, which step reopens later. It skips the releasing phase, in which the node would
// close its connections. Clients would not see that over a broken link, and the next holder resets only connections that are still open.
func (a *address) closeAfterError(now time.Time, err error) {
	if a.linkError != err.Error() {
		a.log.Warn("cannot use a floating address", "error", err, "next", "see docs/operating/floating-addresses.md")
	}
	if a.link != nil {
		_ = a.link.remove() // if this fails, openLink tries again
		a.link.close()
	}

	a.link = nil
	a.linkError = err.Error()
	a.enterPhase(free, now, slowRetryInterval)
}

func (a *address) enterPhase(p phase, now time.Time, delay time.Duration) {
	a.phase = p
	a.phaseStart = now
	a.nextStepAt = now.Add(delay)
	a.probesSent = 0
	a.nextHolderAnnounced = false
	a.staleConns = staleConnections{}
}

func (a *address) stepFree(now time.Time, wanted, takeBack bool) {
	switch {
	case !wanted:
		a.probesSent = 0
		if now.Sub(a.checkedAt) >= renewInterval { // keep checking: the node may offer to stand in only while the link works
			a.checkLink(now)
		}
	case takeBack && a.isOwn:
		a.take(now)
	case now.Before(a.nextStepAt):
	case a.probesSent == probeCount:
		a.take(now)
	case a.checkLink(now): // without a carrier, a probe that gets no response proves nothing
		a.probesSent++
		a.nextStepAt = now.Add(probeInterval)
		if err := a.link.probe(); err != nil {
			a.closeAfterError(now, err)
		}
	}
}

func (a *address) take(now time.Time) {
	a.enterPhase(held, now, 0)
	a.conflict = conflict{}
	a.lastOccupant = ""
	a.staleConns.acceptsList = true
	if a.renew(now) {
		a.log.Info("took a floating address")
	}
}

func (a *address) stepHeld(now time.Time, wanted bool) {
	switch {
	case !wanted:
		a.startRelease(now, "the node no longer requests the address, or does not respond")
	case !a.isOwn && now.Sub(a.renewedAt) >= standInLifetime: // this process was frozen, so the address has expired
		a.startRelease(now, "the helper did not renew the address in time")
	case !now.Before(a.nextStepAt):
		a.renew(now)
	}
}

// renew adds or renews the address, which also restores it if a network manager has removed it. The node's own address gets no
// lifetime, so that the node stays reachable if the helper dies.
func (a *address) renew(now time.Time) bool {
	if !a.checkLink(now) {
		return false
	}

	lifetime := standInLifetime
	if a.isOwn {
		lifetime = 0
	}
	if err := a.link.add(lifetime); err != nil {
		a.closeAfterError(now, err)
		return false
	}
	a.renewedAt = now
	a.nextStepAt = now.Add(renewInterval)

	// Errors are ignored, because the announcement and the probe are both repeated.
	if now.Sub(a.phaseStart) < announceInterval || now.Sub(a.announcedAt) >= announceInterval {
		a.announcedAt = now
		_ = a.link.announce(nil)
	}
	_ = a.link.probe()
	return true
}

// startRelease enters the releasing phase. It probes for the next holder, so that it can announce a holder whose own helper is dead.
func (a *address) startRelease(now time.Time, reason string) {
	a.log.Info("giving up a floating address", "why", reason)
	a.enterPhase(releasing, now, releaseDelay)
	_ = a.link.probe() // if this fails, the next holder normally announces itself
}

func (a *address) remove(now time.Time) {
	if err := a.link.remove(); err != nil {
		a.closeAfterError(now, err)
		return
	}
	a.enterPhase(free, now, 0)
}

// handleClaim records that another machine uses the address. A stand-in releases the address immediately.
func (a *address) handleClaim(now time.Time, mac net.HardwareAddr) {
	if a.link == nil || a.phase == free && a.probesSent == 0 {
		return
	}
	if a.conflict.mac == nil {
		a.conflict.firstAt = now
	}
	a.conflict.mac = mac
	a.conflict.lastAt = now

	switch {
	case a.phase == releasing && !a.nextHolderAnnounced:
		a.nextHolderAnnounced = true
		_ = a.link.announce(mac) // if this fails, the new holder normally announces itself
	case a.phase == held && (!a.isOwn || a.conflict.duration() >= ownerConflictTimeout):
		a.startRelease(now, "the machine "+mac.String()+" also uses the address")
	case a.phase == free && a.conflict.duration() < occupantThreshold:
		a.enterPhase(free, now, fastRetryInterval)
	case a.phase == free:
		a.lastOccupant = mac.String()
		a.enterPhase(free, now, slowRetryInterval)
	}
}

// scheduleReset selects the connections to this address's listener ports for a reset, if the address has just been taken.
func (a *address) scheduleReset(now time.Time, all []connection) {
	var matching []connection
	for _, c := range all {
		if c.Server.Addr() == a.addr && slices.Contains(a.ports, c.Server.Port()) && c.Client.IsValid() &&
			c.Client.Addr().Is4() == a.addr.Is4() {
			matching = append(matching, c)
		}
	}

	if matching != nil && a.staleConns.acceptsList {
		a.staleConns = staleConnections{conns: matching[:min(len(matching), maxConnections)], start: now}
	}
}

// resetStaleConnections makes the next attempt to reset the connections if it is due, and returns the time of the following one.
func (a *address) resetStaleConnections(now time.Time) (next time.Time, pending bool) {
	s := &a.staleConns
	if s.conns == nil {
		return next, false
	}
	if next = s.start.Add(resetDelays[s.attempts]); now.Before(next) {
		return next, true
	}

	if err := a.link.resetConnections(s.conns); err != nil && s.attempts == 0 {
		a.log.Warn("cannot reset the previous holder's connections; some clients will wait for their own timeouts", "error", err)
	}
	s.attempts++
	if s.attempts == len(resetDelays) {
		*s = staleConnections{}
		return next, false
	}
	return s.start.Add(resetDelays[s.attempts]), true
}
