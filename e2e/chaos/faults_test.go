//go:build e2e

package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"lockstep/e2e/check"
	"lockstep/e2e/harness"
)

// step is one fault of a schedule.
type step struct {
	At     time.Duration `json:"at"` // since the schedule began
	Kind   string        `json:"kind"`
	Target string        `json:"target"` // "leader:GROUP" or "node:ID", as it is when the step begins
	Lasts  time.Duration `json:"lasts"`  // 0: until the schedule's end
}

// uses says what of its node a fault has for itself while it lasts.
type uses uint8

const (
	usesProxy uses = 1 << iota
	usesBroker
	usesLinks // shared: links count their faults
)

// chaosKind is a kind of fault. begin makes it, and returns how it is undone
// and how one sees that it had an effect.
type chaosKind struct {
	name      string
	realOnly  bool // kills a broker, which the embedded one does not survive whole
	segments  bool // only with SEGMENTS=1
	everyNode bool
	once      bool // a second time could take the last good copy
	uses      uses
	alters    bool // settings
	loses     bool // it is about the one broker whose data faults take
	// fixed: every run has it, first after this part of its first minute, and it overlaps no other.
	fixed   *float64
	patient bool                // it lasts up to twice as long again, until it has landed
	lasts   time.Duration       // 0: at random
	ready   func(x *chaos) bool // it waits for that; may be nil
	// deposes is how long it must last for a leader that it hits to be
	// replaced, 0 if it need not be.
	deposes time.Duration
	begin   func(x *chaos, n *harness.Node) (undo func(), landed func() bool)
	// alone takes the place of begin in the faults of a cluster with a witness that lose a
	// machine for good. It returns that node, and the one that is away meanwhile.
	alone func(x *chaos) (lost, away *harness.Node)
	// whole takes the place of begin in a fault of several steps that needs a healthy cluster.
	whole func(x *chaos) error
	// ofBroker: it has no meaning without a broker, though it also uses the proxy.
	ofBroker bool
}

// fits reports whether a node can have the fault.
func (k *chaosKind) fits(n *harness.Node) bool {
	return !n.Witness || k.uses != usesBroker && !k.ofBroker
}

// certainly is how long a leader that hears no peer, or does not run, may stay
// the leader in the eyes of all.
const certainly = 2500 * time.Millisecond

const backUpBroker, restoreBroker = "back-up-broker", "restore-broker"

var chaosKinds = []chaosKind{
	{name: backUpBroker, fixed: new(0.0), lasts: 3 * time.Second, once: true, loses: true, uses: usesBroker, ready: (*chaos).mayBackUp, begin: (*chaos).backUp},
	{name: "stop-across-change", fixed: new(0.15), lasts: 5 * time.Second, patient: true, alters: true, uses: usesProxy, deposes: certainly, begin: (*chaos).stopAcrossChange},
	{name: restoreBroker, fixed: new(0.4), lasts: 3 * time.Second, loses: true, uses: usesBroker, ready: (*chaos).mayRestore, begin: (*chaos).restore},
	{name: "slow-broker", lasts: 7 * time.Second, uses: usesBroker, begin: func(x *chaos, n *harness.Node) (func(), func() bool) { return x.slow(n.Broker.Proc) }},
	{name: "kill-proxy", uses: usesProxy, deposes: certainly, begin: func(x *chaos, n *harness.Node) (func(), func() bool) {
		return x.down(syscall.SIGKILL, n.Proc), n.Proc.Exited
	}},
	{name: "stop-proxy", uses: usesProxy, deposes: certainly, begin: func(x *chaos, n *harness.Node) (func(), func() bool) {
		return x.down(syscall.SIGTERM, n.Proc), awaited
	}},
	{name: "pause-proxy", uses: usesProxy, deposes: certainly, begin: func(x *chaos, n *harness.Node) (func(), func() bool) { return x.pauseProxy(n) }},
	{name: "pause-broker", uses: usesBroker, begin: func(x *chaos, n *harness.Node) (func(), func() bool) { return x.pause(n.Broker.Proc) }},
	{name: "pause-node", uses: usesProxy | usesBroker, deposes: certainly, begin: func(x *chaos, n *harness.Node) (func(), func() bool) {
		undoProxy, landed := x.pauseProxy(n)
		if n.Witness {
			return undoProxy, landed
		}
		undoBroker, _ := x.pause(n.Broker.Proc)
		return func() { undoProxy(); undoBroker() }, landed
	}},
	{name: "restart-broker", uses: usesBroker, begin: func(x *chaos, n *harness.Node) (func(), func() bool) {
		return x.down(syscall.SIGTERM, n.Broker.Proc), awaited
	}},
	{name: "late-appends", ofBroker: true, uses: usesProxy | usesBroker, begin: func(x *chaos, n *harness.Node) (func(), func() bool) {
		// What the dead proxy sent is executed beside what the next one sends.
		undo, landed := x.pause(n.Broker.Proc)
		dead := n.Proc
		x.after(300*time.Millisecond, func() {
			x.kill(dead)
			n.StartProxy(x.t)
		})
		return undo, func() bool { return landed() || dead.Exited() }
	}},
	{name: "wipe-broker", once: true, loses: true, uses: usesBroker, begin: func(x *chaos, n *harness.Node) (func(), func() bool) {
		undo := x.down(syscall.SIGTERM, n.Broker.Proc)
		return func() {
			undo()
			x.wipe(n.Broker)
			x.loss.outdated = true
		}, awaited
	}},
	{name: "kill-in-refill", fixed: new(0.7), lasts: aloneGap, segments: true, whole: (*chaos).killInRefill},
	{name: "new-disks-in-turn", lasts: aloneGap, once: true, alters: true, whole: (*chaos).newDisks},
	{name: "recovered-copy", ofBroker: true, patient: true, uses: usesProxy, begin: (*chaos).knock},
	{name: "fill-disk", uses: usesProxy, begin: func(x *chaos, n *harness.Node) (func(), func() bool) { return x.fillDisk(n) }},
	{name: "damage-file", uses: usesProxy, begin: (*chaos).damageFile},
	{name: "kill-proxies", everyNode: true, uses: usesProxy, begin: func(x *chaos, n *harness.Node) (func(), func() bool) {
		return x.down(syscall.SIGKILL, n.Proc), n.Proc.Exited
	}},
	{name: "kill-broker", realOnly: true, uses: usesBroker, begin: func(x *chaos, n *harness.Node) (func(), func() bool) {
		return x.down(syscall.SIGKILL, n.Broker.Proc), n.Broker.Proc.Exited
	}},
	{name: "kill-node", realOnly: true, uses: usesProxy | usesBroker, deposes: certainly, begin: func(x *chaos, n *harness.Node) (func(), func() bool) {
		return x.down(syscall.SIGKILL, n.Processes()...), n.Proc.Exited
	}},
	{name: "kill-everything", realOnly: true, everyNode: true, uses: usesProxy | usesBroker, begin: func(x *chaos, n *harness.Node) (func(), func() bool) {
		return x.down(syscall.SIGKILL, n.Processes()...), n.Proc.Exited
	}},
	{name: clockAhead, uses: usesProxy, ready: (*chaos).clocksAreRight, begin: func(x *chaos, n *harness.Node) (func(), func() bool) { return x.jumpClock(n, 1) }},
	{name: clockBehind, uses: usesProxy, ready: (*chaos).clocksAreRight, begin: func(x *chaos, n *harness.Node) (func(), func() bool) { return x.jumpClock(n, -1) }},
	{name: "isolate", uses: usesLinks, deposes: certainly, begin: func(x *chaos, n *harness.Node) (func(), func() bool) {
		return x.links(n, func(o *harness.Node) []func() { return []func(){x.net.OneWay(n.ID, o.ID), x.net.OneWay(o.ID, n.ID)} })
	}},
	{name: "isolate-reset", uses: usesLinks, deposes: certainly, begin: func(x *chaos, n *harness.Node) (func(), func() bool) {
		return x.links(n, func(o *harness.Node) []func() { return []func(){x.net.Reset(n.ID, o.ID)} })
	}},
	{name: "mute", uses: usesLinks, deposes: certainly, begin: func(x *chaos, n *harness.Node) (func(), func() bool) {
		return x.links(n, func(o *harness.Node) []func() { return []func(){x.net.OneWay(n.ID, o.ID)} })
	}},
	{name: "deaf", uses: usesLinks, begin: func(x *chaos, n *harness.Node) (func(), func() bool) {
		return x.links(n, func(o *harness.Node) []func() { return []func(){x.net.OneWay(o.ID, n.ID)} })
	}},
	{name: "cut-link", uses: usesLinks, begin: func(x *chaos, n *harness.Node) (func(), func() bool) {
		return x.links(n, func(o *harness.Node) []func() {
			if o.ID != n.ID%3+1 {
				return nil
			}
			return []func(){x.net.OneWay(n.ID, o.ID), x.net.OneWay(o.ID, n.ID)}
		})
	}},
	{name: "cut-one-way", uses: usesLinks, begin: func(x *chaos, n *harness.Node) (func(), func() bool) {
		return x.links(n, func(o *harness.Node) []func() {
			if o.ID != n.ID%3+1 {
				return nil
			}
			return []func(){x.net.OneWay(n.ID, o.ID)}
		})
	}},
	{name: "swallow", uses: usesLinks, deposes: certainly, begin: func(x *chaos, n *harness.Node) (func(), func() bool) {
		return x.links(n, func(o *harness.Node) []func() { return []func(){x.net.Swallow(n.ID, o.ID), x.net.Swallow(o.ID, n.ID)} })
	}},
	{name: "swallow-one-way", uses: usesLinks, begin: func(x *chaos, n *harness.Node) (func(), func() bool) {
		return x.links(n, func(o *harness.Node) []func() { return []func(){x.net.Swallow(o.ID, n.ID)} })
	}},
	{name: "swallow-link", uses: usesLinks, begin: func(x *chaos, n *harness.Node) (func(), func() bool) {
		return x.links(n, func(o *harness.Node) []func() {
			if o.ID != n.ID%3+1 {
				return nil
			}
			return []func(){x.net.Swallow(n.ID, o.ID), x.net.Swallow(o.ID, n.ID)}
		})
	}},
	{name: "slow-links", uses: usesLinks, begin: func(x *chaos, n *harness.Node) (func(), func() bool) {
		return x.links(n, func(o *harness.Node) []func() { return []func(){x.net.Slow(n.ID, o.ID, 60*time.Millisecond)} })
	}},
	{name: "far-node", uses: usesLinks, begin: (*chaos).farNode},
	{name: "other-timeouts", lasts: 2 * time.Second, uses: usesProxy, begin: (*chaos).otherTimeouts},
	{name: "long-timeouts", lasts: 2 * time.Second, once: true, whole: (*chaos).longTimeouts},
	{name: blockLog, lasts: 7 * time.Second, patient: true, uses: usesProxy, begin: (*chaos).blockLog},
	{name: loseBroker, fixed: new(0.7), lasts: aloneGap, once: true, alone: func(x *chaos) (lost, away *harness.Node) { return x.mayLose(), x.keeper() }},
	{name: "lose-broker-witness-away", lasts: aloneGap, once: true, alone: func(x *chaos) (lost, away *harness.Node) { return x.mayLose(), x.witness() }},
	{name: "lose-witness-broker-away", lasts: aloneGap, once: true, alone: func(x *chaos) (lost, away *harness.Node) { return x.witness(), x.keeper() }},
}

func chaosKindOf(name string) *chaosKind {
	for i := range chaosKinds {
		if chaosKinds[i].name == name {
			return &chaosKinds[i]
		}
	}
	return nil
}

// down ends processes; undo starts them again.
func (x *chaos) down(sig syscall.Signal, procs ...*harness.Process) (undo func()) {
	for _, p := range procs {
		if err := p.Signal(sig); err != nil {
			x.t.Fatal(err)
		}
	}
	return func() {
		for _, p := range procs {
			select {
			case <-p.Done:
			case <-time.After(40 * time.Second): // a proxy may take twice 15 s
				report := x.t.Logf // a broker that hangs is one more fault
				if slices.ContainsFunc(x.c.Nodes, func(n *harness.Node) bool { return n.Proc == p }) {
					report = x.t.Errorf
				}
				report("%s ignores %s, and is killed", p.Name, sig)
				x.kill(p)
			}
		}
	}
}

func (x *chaos) kill(p *harness.Process) {
	if err := p.Kill9(); err != nil {
		x.t.Fatal(err)
	}
}

// pause stops a process with SIGSTOP.
func (x *chaos) pause(p *harness.Process) (undo func(), landed func() bool) {
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		x.t.Fatal(err)
	}
	stopped := func() bool {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.PID))
		i := strings.LastIndexByte(string(b), ')')
		return err == nil && i > 0 && strings.HasPrefix(string(b[i:]), ") T")
	}
	return func() {
		if err := p.Signal(syscall.SIGCONT); err != nil {
			x.t.Fatal(err)
		}
	}, stopped
}

// slow lets a process run for a twentieth of each second: it responds, and falls behind.
func (x *chaos) slow(p *harness.Process) (undo func(), landed func() bool) {
	ctx, cancel := context.WithCancel(x.t.Context())
	var pauses atomic.Int64
	done := make(chan error, 1)
	go func() {
		var err error
		for err == nil && harness.Pause(ctx, 50*time.Millisecond) {
			err = p.Signal(syscall.SIGSTOP)
			harness.Pause(ctx, 950*time.Millisecond)
			err = errors.Join(err, p.Signal(syscall.SIGCONT))
			pauses.Add(1)
		}
		done <- err
	}()
	return func() {
		cancel()
		if err := <-done; err != nil {
			x.t.Fatal(err)
		}
	}, func() bool { return pauses.Load() > 0 }
}

// wipe gives a broker that was stopped an empty disk.
func (x *chaos) wipe(b *harness.Broker) {
	ctx, cancel := context.WithTimeout(x.t.Context(), harness.BrokerReady)
	defer cancel()
	if err := errors.Join(os.RemoveAll(b.DataDir()), b.Format(ctx)); err != nil {
		x.t.Fatal(err)
	}
}

// raftDiskBytes is the size of the disk on which a node has its data_dir.
const raftDiskBytes = 256 << 20

// smallDisk gives a node a disk of its own for its data_dir. That takes a
// mount; who may not mount goes without full disks.
func (x *chaos) smallDisk(n *harness.Node) {
	if err := os.MkdirAll(n.DataDir(), 0o700); err != nil {
		x.t.Fatal(err)
	}
	if err := syscall.Mount("tmpfs", n.DataDir(), "tmpfs", 0, fmt.Sprintf("size=%d,mode=0700", raftDiskBytes)); err != nil {
		x.t.Logf("node %d gets no disk of its own, and no fault fills it: mount: %v", n.ID, err)
		return
	}
	x.disks[n.ID] = true
	x.t.Cleanup(func() {
		if err := syscall.Unmount(n.DataDir(), 2 /* MNT_DETACH: the processes end later */); err != nil {
			x.t.Error(err)
		}
	})
}

// fillDisk leaves no room on the disk of a node's data_dir. The node must stop
// by itself; it is started again when there is room.
func (x *chaos) fillDisk(n *harness.Node) (undo func(), landed func() bool) {
	if !x.disks[n.ID] {
		return func() {}, func() bool { return true } // said so at the start
	}
	filler := filepath.Join(n.DataDir(), "filler")
	f, err := os.Create(filler)
	if err == nil {
		piece := make([]byte, 1<<20)
		for ; err == nil && len(piece) > 0; piece = piece[:len(piece)/2] {
			for err == nil {
				_, err = f.Write(piece)
			}
			if errors.Is(err, syscall.ENOSPC) {
				err = nil
			}
		}
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		x.t.Fatal(err)
	}
	p := n.Proc
	return func() {
			if err := os.Remove(filler); err != nil {
				x.t.Fatal(err)
			}
			if !p.Exited() { // nothing new was written meanwhile, or it hangs
				x.kill(p)
			}
		}, func() bool {
			var fs syscall.Statfs_t
			return p.Exited() || syscall.Statfs(n.DataDir(), &fs) == nil && fs.Bavail == 0
		}
}

// pauseProxy is pause for a proxy, with a row at the moment when it goes on.
func (x *chaos) pauseProxy(n *harness.Node) (undo func(), landed func() bool) {
	goOn, landed := x.pause(n.Proc)
	return func() {
		x.log.Add(check.Event{Kind: check.Resume, By: endsReader(n)})
		goOn()
	}, landed
}

// links makes a fault of the links between a node and others. It landed if
// something came to a link while it lasted.
func (x *chaos) links(n *harness.Node, fault func(o *harness.Node) []func()) (undo func(), landed func() bool) {
	before := x.net.Felt()
	var undos []func()
	for _, o := range x.c.Others(n.ID) {
		undos = append(undos, fault(o)...)
	}
	return func() {
		for _, f := range undos {
			f()
		}
	}, func() bool { return x.net.Felt() > before }
}
