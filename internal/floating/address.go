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
	probes     = 3
	probeEvery = 50 * time.Millisecond
	// An occupied address is tried again soon at first, because its holder may be about to let go.
	retrySoon   = 200 * time.Millisecond
	retryLater  = time.Second
	occupiedFor = 3 * time.Second

	// A holder renews and probes at this pace. Some switches close a port at 15 ARP packets a second.
	renewEvery = time.Second
	// It announces at each renewal at first, and later at this pace: after a cut, caches may name another holder.
	announceEvery = 5 * time.Second

	// lifetime is how long the kernel keeps another node's address without a renewal.
	lifetime = 3 * time.Second
	// contestedFor is how long a node keeps its own address while another machine responds to it. That outlasts a stand-in whose
	// helper has died.
	contestedFor = 2 * lifetime
	// leaveAfter is the time for the node to close its connections.
	leaveAfter = 200 * time.Millisecond
)

// wakeAfter are the times after an order at which connections are woken. Linux responds to one such segment in 0.5 s.
var wakeAfter = []time.Duration{0, 600 * time.Millisecond, 1500 * time.Millisecond, 3 * time.Second}

// ErrNoCarrier is returned when the interface in an address's subnet is down, or has lost its cable or its switch.
var ErrNoCarrier = errors.New("no carrier")

// link is a machine's network interface, as far as it concerns one floating address.
type link interface {
	// check returns why the interface must not have the address now.
	check() error
	// hardwareAddrs returns those with which this machine may respond, with spaces between them.
	hardwareAddrs() string
	// subnet returns the one in which the interface had the address when the link was opened.
	subnet() netip.Prefix
	// add puts the address on the interface, or renews it. A lifetime of 0 is unlimited.
	add(lifetime time.Duration) error
	remove() error
	// probe asks who else has the address. A response arrives as a claim.
	probe() error
	// announce tells the subnet that the address is at that machine, or at this one for nil.
	announce(at net.HardwareAddr) error
	wake([]connection) error
	close()
}

// claim says that another machine uses an address.
type claim struct {
	addr netip.Addr
	by   net.HardwareAddr
}

// address is a floating address on this machine. The helper's goroutine owns it.
type address struct {
	addr  netip.Addr
	own   bool
	ports []uint16 // of the node's listeners
	log   hclog.Logger
	// open finds the interface, and reports whether it has the address already.
	open func() (l link, present bool, err error)

	link     link // nil if it is not open
	unusable string
	checked  time.Time
	// firstSubnet is that of the first link. When its interface loses its own address, another network with a wider subnet may
	// seem to fit, but the clients are not there.
	firstSubnet netip.Prefix

	phase     phase
	since     time.Time // of phase
	due       time.Time // of the phase's next step
	probed    int       // probes without a response
	renewed   time.Time
	announced time.Time
	// redirected is set once the next holder was announced in this phase. Each announcement can cause further claims: with
	// IPv6 the machine hears its own.
	redirected bool

	rival rival
	// lastOccupant outlasts the rival: a machine that has fallen silent may only be restarting.
	lastOccupant string
	sleep        sleepers
}

// rival is another machine that has claimed the address again and again.
type rival struct {
	at          net.HardwareAddr // nil if there is none
	first, last time.Time
}

func (r rival) lasted() time.Duration { return r.last.Sub(r.first) }

// sleepers are the connections of an earlier holder.
type sleepers struct {
	awaited bool // the node may name them once after each take
	all     []connection
	since   time.Time
	woken   int // how often
}

func (a *address) condition() condition {
	c := condition{Phase: a.phase, Unusable: a.unusable, LastOccupant: a.lastOccupant}
	if a.link != nil {
		c.HardwareAddrs = a.link.hardwareAddrs()
	}
	if a.phase != held && a.rival.lasted() >= occupiedFor {
		c.Occupant = a.rival.at.String()
	}
	return c
}

// step does what is due, and returns when it should be called again.
func (a *address) step(now time.Time, wanted, takeBack bool) time.Time {
	if now.Sub(a.rival.last) > 3*renewEvery {
		a.rival = rival{}
	}
	if a.link == nil && !now.Before(a.due) {
		a.reopen(now)
	}

	switch {
	case a.link == nil:
	case a.phase == free:
		a.stepFree(now, wanted, takeBack)
	case a.phase == held:
		a.stepHeld(now, wanted)
	case !now.Before(a.due):
		a.remove(now)
	}

	if next, sleeps := a.wake(now); sleeps && next.Before(a.due) {
		return next
	}
	return a.due
}

func (a *address) reopen(now time.Time) {
	l, present, err := a.open()
	if err != nil {
		a.fail(now, err)
		return
	}

	a.link = l
	if !a.firstSubnet.IsValid() {
		a.firstSubnet = l.subnet()
	}
	if l.subnet().Bits() < a.firstSubnet.Bits() {
		a.fail(now, fmt.Errorf("no network interface of this machine is in its subnet %s any more, only in the wider %s", a.firstSubnet, l.subnet()))
		return
	}

	a.unusable = ""
	if present { // an earlier helper has left it
		a.enter(held, now, 0)
		a.renewed = now
	}
}

// check reports whether the interface can have the address. NetworkManager does not configure an interface again that it has
// taken down, if somebody else has put an address there.
func (a *address) check(now time.Time) bool {
	a.checked = now
	err := a.link.check()
	if err != nil {
		a.fail(now, err)
	}
	return err == nil
}

// fail removes the address and closes the link, which is opened again later. It skips the phase leaving: the clients would not
// see their connections close, and the next holder wakes only those that are still open.
func (a *address) fail(now time.Time, err error) {
	if a.unusable != err.Error() {
		a.log.Warn("cannot use a floating address", "error", err, "next", "see docs/operating/floating-addresses.md")
	}
	if a.link != nil {
		_ = a.link.remove() // the next attempt to open the link tries again
		a.link.close()
	}

	a.link, a.unusable = nil, err.Error()
	a.enter(free, now, retryLater)
}

func (a *address) enter(p phase, now time.Time, nextStep time.Duration) {
	a.phase, a.since, a.due = p, now, now.Add(nextStep)
	a.probed, a.redirected, a.sleep = 0, false, sleepers{}
}

func (a *address) stepFree(now time.Time, wanted, takeBack bool) {
	switch {
	case !wanted:
		a.probed = 0
		if now.Sub(a.checked) >= renewEvery { // so that the node offers to stand in only while it could
			a.check(now)
		}
	case takeBack && a.own:
		a.take(now)
	case now.Before(a.due):
	case a.probed == probes:
		a.take(now)
	case a.check(now): // without a carrier, a probe that gets no response proves nothing
		a.probed++
		a.due = now.Add(probeEvery)
		if err := a.link.probe(); err != nil {
			a.fail(now, err)
		}
	}
}

func (a *address) take(now time.Time) {
	a.enter(held, now, 0)
	a.rival, a.lastOccupant, a.sleep.awaited = rival{}, "", true
	if a.renew(now) {
		a.log.Info("took a floating address")
	}
}

func (a *address) stepHeld(now time.Time, wanted bool) {
	switch {
	case !wanted:
		a.leave(now, "the node does not want it, or does not respond")
	case !a.own && now.Sub(a.renewed) >= lifetime: // this process was frozen
		a.leave(now, "it was not renewed in time")
	case !now.Before(a.due):
		a.renew(now)
	}
}

// renew also brings back an address that a network manager has removed. The node's own address has no lifetime, so that the
// death of this process takes no node from its clients.
func (a *address) renew(now time.Time) bool {
	if !a.check(now) {
		return false
	}

	limit := lifetime
	if a.own {
		limit = 0
	}
	if err := a.link.add(limit); err != nil {
		a.fail(now, err)
		return false
	}
	a.renewed, a.due = now, now.Add(renewEvery)

	// Both may fail, and are repeated.
	if now.Sub(a.since) < announceEvery || now.Sub(a.announced) >= announceEvery {
		a.announced = now
		_ = a.link.announce(nil)
	}
	_ = a.link.probe()
	return true
}

// leave probes, so that clients can be sent to the next holder even if its helper is dead.
func (a *address) leave(now time.Time, why string) {
	a.log.Info("giving up a floating address", "why", why)
	a.enter(leaving, now, leaveAfter)
	_ = a.link.probe() // the next holder announces it too
}

func (a *address) remove(now time.Time) {
	if err := a.link.remove(); err != nil {
		a.fail(now, err)
		return
	}
	a.enter(free, now, 0)
}

// claimed takes note that another machine uses the address. A stand-in gives way at once.
func (a *address) claimed(now time.Time, by net.HardwareAddr) {
	if a.link == nil || a.phase == free && a.probed == 0 {
		return
	}
	if a.rival.at == nil {
		a.rival.first = now
	}
	a.rival.at, a.rival.last = by, now

	switch {
	case a.phase == leaving && !a.redirected:
		a.redirected = true
		_ = a.link.announce(by) // that machine announces it too, if it can
	case a.phase == held && (!a.own || a.rival.lasted() >= contestedFor):
		a.leave(now, "the machine "+by.String()+" has it")
	case a.phase == free && a.rival.lasted() < occupiedFor:
		a.enter(free, now, retrySoon)
	case a.phase == free:
		a.lastOccupant = by.String()
		a.enter(free, now, retryLater)
	}
}

// noteSleepers takes those of the connections that were at a listener's port of this address, if it has just been taken.
func (a *address) noteSleepers(now time.Time, all []connection) {
	var here []connection
	for _, c := range all {
		if c.Server.Addr() == a.addr && slices.Contains(a.ports, c.Server.Port()) && c.Client.IsValid() && c.Client.Addr().Is4() == a.addr.Is4() {
			here = append(here, c)
		}
	}

	if here != nil && a.sleep.awaited {
		a.sleep = sleepers{all: here[:min(len(here), maxConnections)], since: now}
	}
}

// wake wakes the sleepers if that is due, and returns the time of the next attempt.
func (a *address) wake(now time.Time) (next time.Time, sleeps bool) {
	s := &a.sleep
	if s.all == nil {
		return next, false
	}
	if next = s.since.Add(wakeAfter[s.woken]); now.Before(next) {
		return next, true
	}

	if err := a.link.wake(s.all); err != nil && s.woken == 0 {
		a.log.Warn("cannot end the connections of the last holder; some clients wait for their own timeouts", "error", err)
	}
	s.woken++
	if s.woken == len(wakeAfter) {
		*s = sleepers{}
		return next, false
	}
	return s.since.Add(wakeAfter[s.woken]), true
}
