//go:build e2e

package floating

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// fault is something that lasts on one machine. Two faults of one part are never on a machine together.
type fault struct {
	name       string
	parts      []string
	begin, end func(s *harness.Site, id int)
}

// The parts of a machine.
const (
	cable  = "cable"
	peers  = "peers"
	node   = "node"
	broker = "broker"
	helper = "helper"
)

func signal(sig syscall.Signal, of ...func(*harness.Site, int) *harness.Process) func(*harness.Site, int) {
	return func(s *harness.Site, id int) {
		for _, process := range of {
			p := process(s, id)
			if err := p.Signal(sig); err != nil {
				s.T.Fatal(err)
			}
			if sig == syscall.SIGKILL || sig == syscall.SIGTERM {
				<-p.Done
			}
		}
	}
}

func ofNode(s *harness.Site, id int) *harness.Process   { return s.Node(id).Proc }
func ofHelper(s *harness.Site, id int) *harness.Process { return s.Helpers[id] }
func startNode(s *harness.Site, id int)                 { s.Node(id).StartProxy(s.T) }

var faults = []fault{
	{"power off", []string{cable, node, broker, helper}, (*harness.Site).PowerOff, (*harness.Site).PowerOn},
	{"unplugged", []string{cable}, func(s *harness.Site, id int) { s.Machines.Unplug(s.T, id) }, func(s *harness.Site, id int) { s.Machines.Plug(s.T, id) }},
	{"without a carrier", []string{cable}, func(s *harness.Site, id int) { setPorts(s.T, s.Machines, []int{id}, "down") },
		func(s *harness.Site, id int) { setPorts(s.T, s.Machines, []int{id}, "up") }},
	{"cut off from its peers", []string{peers},
		func(s *harness.Site, id int) {
			harness.RunOn(s.T, s.Machines[id], "nft add rule ip cut in iifname eth0 ip saddr 192.0.2.1-192.0.2.3 drop")
		},
		func(s *harness.Site, id int) { harness.RunOn(s.T, s.Machines[id], "nft flush chain ip cut in") }},
	{"node killed", []string{node}, signal(syscall.SIGKILL, ofNode), startNode},
	{"node frozen", []string{node}, signal(syscall.SIGSTOP, ofNode), signal(syscall.SIGCONT, ofNode)},
	{"helper killed", []string{helper}, signal(syscall.SIGKILL, ofHelper), (*harness.Site).StartHelper},
	{"helper stopped", []string{helper}, signal(syscall.SIGTERM, ofHelper), (*harness.Site).StartHelper},
	{"helper frozen", []string{helper}, signal(syscall.SIGSTOP, ofHelper), signal(syscall.SIGCONT, ofHelper)},
	{"node and helper frozen", []string{node, helper}, signal(syscall.SIGSTOP, ofNode, ofHelper), signal(syscall.SIGCONT, ofNode, ofHelper)},
	{"broker stopped", []string{broker}, func(s *harness.Site, id int) { s.Node(id).Broker.Stop(s.T) }, func(s *harness.Site, id int) { s.Node(id).Broker.Restart(s.T) }},
}

type lasting struct {
	*fault
	machine int
}

// storm has up to maxFaults at a time.
type storm struct {
	*harness.Site
	random *rand.Rand
	now    []lasting
}

const maxFaults = 3

// TestFloatingFaults: after any mix of faults each address has one holder again, and no record is lost or repeated.
func TestFloatingFaults(t *testing.T) {
	if !harness.InOwnNetwork(t) {
		return
	}

	duration, err := time.ParseDuration(harness.EnvOr("FLOATING_DURATION", "1m"))
	if err != nil {
		t.Fatal(err)
	}
	seed := harness.EnvInt(t, "FLOATING_SEED", 1)
	s := &storm{Site: harness.NewSite(t, harness.NewMachines(t, 3), siteOpts()), random: rand.New(rand.NewPCG(uint64(seed), 0))}
	s.CreateTopic(s.Node(1), topic, partitions)
	w := startClients(s.Site)

	var took []time.Duration
	for end := time.Now().Add(duration); time.Now().Before(end); {
		s.change()
		if s.random.IntN(3) == 0 { // the next one meets addresses that are on their way
			harness.Pause(t.Context(), time.Duration(s.random.IntN(2500))*time.Millisecond)
			continue
		}
		took = append(took, s.awaitSettled())
	}

	for len(s.now) > 0 {
		s.endFault(0)
	}
	awaitHolders(s.Site, nodeIDs, 1, 2, 3)
	awaitWrites(t, w)
	checkRecords(s.Site, w)
	t.Logf("seed %d: the addresses settled %d times, after %s at the median and %s at most", seed, len(took), harness.Ms(harness.Median(took)), harness.Ms(slices.Max(took)))
}

func (s *storm) lacks(machine int, parts ...string) bool {
	return slices.ContainsFunc(s.now, func(l lasting) bool {
		return l.machine == machine && slices.ContainsFunc(parts, func(part string) bool { return slices.Contains(l.parts, part) })
	})
}

func (s *storm) change() {
	if s.random.IntN(maxFaults) < len(s.now) {
		s.endFault(s.random.IntN(len(s.now)))
		return
	}

	for {
		l := lasting{&faults[s.random.IntN(len(faults))], 1 + s.random.IntN(3)}
		// The test asks a broker whether it has started, which needs the cable.
		needs := l.parts
		if slices.Contains(needs, broker) || slices.Contains(needs, cable) {
			needs = append([]string{broker, cable}, needs...)
		}

		if !s.lacks(l.machine, needs...) {
			s.T.Logf("%s machine %d: %s", time.Now().Format("15:04:05.0"), l.machine, l.name)
			s.now = append(s.now, l)
			l.begin(s.Site, l.machine)
			return
		}
	}
}

func (s *storm) endFault(i int) {
	l := s.now[i]
	s.T.Logf("%s machine %d: no longer %s", time.Now().Format("15:04:05.0"), l.machine, l.name)
	s.now = slices.Delete(s.now, i, i+1)
	l.end(s.Site, l.machine)
}

// awaitSettled returns how long it took until the holders were right, and stayed so for longer than a dead helper's addresses live.
func (s *storm) awaitSettled() time.Duration {
	const stays = 3500 * time.Millisecond
	began := time.Now()
	rightSince := began
	for tick := time.Tick(200 * time.Millisecond); time.Since(rightSince) < stays; <-tick {
		if err := s.checkHolders(); err != nil {
			rightSince = time.Now()
			if time.Since(began) > settleWithin {
				s.T.Fatalf("after %s: %v", settleWithin, err)
			}
		}
	}
	return rightSince.Sub(began)
}

// checkHolders allows an address no holder only if no node with a majority, a broker and a helper is left.
func (s *storm) checkHolders() error {
	with := func(parts ...string) []int {
		return slices.DeleteFunc(slices.Clone(nodeIDs), func(id int) bool { return s.lacks(id, parts...) })
	}
	var able []int
	if len(with(cable, peers, node)) >= 2 {
		able = with(cable, peers, node, broker, helper)
	}

	holders, err := s.Holders(with(cable))
	for _, id := range nodeIDs {
		if got := holders[id]; len(got) > 1 || len(got) == 0 && len(able) > 0 || slices.Contains(able, id) && !slices.Equal(got, []int{id}) {
			return fmt.Errorf("the address of node %d is on machines %v, while %v could hold it", id, got, able)
		}
	}
	return err
}
