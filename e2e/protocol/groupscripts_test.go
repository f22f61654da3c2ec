//go:build e2e

package protocol

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

const scriptTopic = "orders"

// TestGroupScripts sends random scripts of group requests to a Kafka broker and to
// our coordinator: the responses must be equal. GROUP_SCRIPTS says how many,
// GROUP_SEED where they begin, GROUP_JOBS how many run at a time.
func TestGroupScripts(t *testing.T) {
	runGroupScripts(t, func() groupSide { return newLockstepSide(t) }, numberFrom(t, "GROUP_SCRIPTS", 500))
}

// TestGroupScriptsAtANode is TestGroupScripts with a node.
func TestGroupScriptsAtANode(t *testing.T) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Begin: 1})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := harness.CreateTopic(ctx, c.Node(1).KafkaAddr(), scriptTopic, 1, 1); err != nil {
		t.Fatal(err)
	}
	c.WaitLed(scriptTopic, 1)
	runGroupScripts(t, func() groupSide { return newKafkaSide(t, c.Node(1).KafkaAddr()) }, numberFrom(t, "GROUP_SCRIPTS", 50))
}

func runGroupScripts(t *testing.T, ours func() groupSide, count int) {
	b := newGroupBroker(t)
	first := numberFrom(t, "GROUP_SEED", 1)
	var next, ran, steps, cut, wrong atomic.Int64
	var jobs sync.WaitGroup
	for range numberFrom(t, "GROUP_JOBS", 4) { // a script mostly waits
		sides := [2]groupSide{newKafkaSide(t, b.Addr()), ours()}
		jobs.Go(func() {
			for n := int(next.Add(1)); n <= count && wrong.Load() < 5; n = int(next.Add(1)) {
				s, err := runGroupScript(t, first+n-1, sides)
				if err != nil {
					t.Errorf("script %d: %v\n%s", first+n-1, err, strings.Join(s.log, "\n"))
					wrong.Add(1)
				}
				ran.Add(1)
				steps.Add(int64(len(s.log)))
				if s.undecided {
					cut.Add(1)
				}
			}
		})
	}
	jobs.Wait()
	t.Logf("%d scripts, %d steps; %d ended early, because the broker is free to choose there", ran.Load(), steps.Load(), cut.Load())
}

// runGroupScript runs a script again, slowly, if the responses differ: either side may have taken
// two requests in another order.
func runGroupScript(t *testing.T, seed int, sides [2]groupSide) (*groupScript, error) {
	s := newGroupScript(t.Context(), seed, sides)
	first := s.run(25)
	if first == nil {
		return s, nil
	}
	s = newGroupScript(t.Context(), seed, sides)
	s.slow()
	err := s.run(25)
	if err == nil {
		t.Logf("script %d: equal when sent slowly; before: %v", seed, first)
	}
	return s, err
}

// newGroupBroker starts a broker that coordinates consumer groups.
func newGroupBroker(t *testing.T) *harness.Broker {
	b := harness.MakeBroker(t, harness.RunDir(t)+"/kafka", 12)
	b.Settings = []string{"offsets.topic.num.partitions=1"}
	harness.StartBrokers(t, b)
	ctx, cancel := context.WithTimeout(t.Context(), harness.BrokerReady)
	defer cancel()
	if err := harness.CreateLocalTopic(ctx, b.Addr(), scriptTopic, 1); err != nil {
		t.Fatal(err)
	}
	err := harness.WaitUntil(ctx, 100*time.Millisecond, func(ctx context.Context) error {
		find := kmsg.NewPtrFindCoordinatorRequest()
		find.CoordinatorKey = "ready"
		if _, err := harness.RawCall[*kmsg.FindCoordinatorResponse](ctx, b.Addr(), find); err != nil {
			return err
		}
		beat := kmsg.NewPtrHeartbeatRequest()
		beat.Group = "ready"
		r, err := harness.RawCall[*kmsg.HeartbeatResponse](ctx, b.Addr(), beat)
		if err != nil {
			return err
		}
		if code := r.ErrorCode; code != kerr.UnknownMemberID.Code {
			return fmt.Errorf("the broker does not coordinate yet: %w", kerr.ErrorForCode(code))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func numberFrom(t *testing.T, name string, otherwise int) int {
	text := os.Getenv(name)
	if text == "" {
		return otherwise
	}
	n, err := strconv.Atoi(text)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

// versions are those of JoinGroup, SyncGroup, Heartbeat, LeaveGroup and
// OffsetCommit that clients of one time send.
type versions [5]int16

var clientVersions = []versions{{2, 1, 1, 1, 6}, {4, 2, 2, 2, 6}, {5, 3, 3, 3, 7}, {9, 5, 4, 5, 8}}

// groupScript is one consumer group with up to three members.
type groupScript struct {
	ctx       context.Context
	rng       *rand.Rand
	group     string
	versions  versions
	sides     [2]groupSide
	members   []*scriptMember
	asked     []*asked
	names     [2]map[string]string // of members, by their ids
	log       []string
	undecided bool
	pause     time.Duration // after each request at least
	underWay  time.Duration // how long a request may take that seems not to be processed
}

// scriptMember is known to each side under another id.
type scriptMember struct {
	name       string
	instance   *string
	id         [2]string
	generation [2]int32
	protocol   [2]*string // of the generation
	leads      [2]bool    // the generation
	offers     []string   // the protocols that it joined with last
	waits      *asked     // for other members
}

// asked is a request that both sides were sent.
type asked struct {
	what    string
	by      *scriptMember
	answers [2]<-chan kmsg.Response
	patient bool // it may be answered when other members have asked for something
}

func newGroupScript(ctx context.Context, seed int, sides [2]groupSide) *groupScript {
	s := &groupScript{ctx: ctx, rng: rand.New(rand.NewPCG(uint64(seed), 0)), group: fmt.Sprint("g", seed), sides: sides,
		names: [2]map[string]string{{}, {}}, underWay: 250 * time.Millisecond}
	s.versions = clientVersions[s.rng.IntN(len(clientVersions))]
	for _, name := range []string{"A", "B", "C"} {
		m := &scriptMember{name: name, generation: [2]int32{-1, -1}}
		if s.versions[0] >= 5 && s.rng.IntN(3) == 0 {
			m.instance = new("static" + name)
		}
		s.members = append(s.members, m)
	}
	return s
}

// slow makes sure that each request is processed when the next one is sent.
func (s *groupScript) slow() {
	s.group += "-slowly"
	s.pause, s.underWay = 100*time.Millisecond, 2*time.Second
}

func (s *groupScript) run(steps int) error {
	defer s.sides[0].hangUp()
	defer s.sides[1].hangUp()
	for range steps {
		m := s.members[s.rng.IntN(len(s.members))]
		what, make, by := s.step(m)
		if make == nil {
			continue
		}
		m = by
		a := &asked{what: what, by: m}
		s.log = append(s.log, what)
		for i, side := range s.sides {
			a.answers[i] = side.ask(make(i))
		}
		s.asked = append(s.asked, a)
		if strings.HasPrefix(what, m.name+" joins") || strings.HasPrefix(what, m.name+" syncs") {
			m.waits, a.patient = a, true
		}
		if err := s.compare(); err != nil || s.undecided {
			return err
		}
	}
	return nil
}

// meet waits until the group looks the same on both sides: the broker may take
// requests of two connections in another order, and has timers.
func (s *groupScript) meet() error {
	describe := kmsg.NewPtrDescribeGroupsRequest()
	describe.Version, describe.Groups = 5, []string{s.group}
	ctx, cancel := context.WithTimeout(s.ctx, awaitResponse)
	defer cancel()
	begin := time.Now()
	return harness.WaitUntil(ctx, 2*time.Millisecond, func(ctx context.Context) error {
		<-time.After(min(2*time.Since(begin)+10*time.Millisecond, 200*time.Millisecond)) // each look costs both sides CPU time
		var looks [2]string
		for i, side := range s.sides {
			r, err := receive(ctx, side.ask(describe))
			if err != nil {
				return err
			}
			looks[i] = s.show(r, i)
		}
		if strings.Contains(looks[0], `Empty, type ""`) && strings.Contains(looks[1], `Dead, type ""`) {
			s.undecided = true // the broker keeps a group that never had a member, for some minutes
			return nil
		}
		if looks[0] != looks[1] && strings.Contains(looks[0]+looks[1], "Stable") && s.equalVotes() {
			s.undecided = true // a static member returned, and the broker chose the other protocol
			return nil
		}
		if looks[0] != looks[1] {
			return fmt.Errorf("the broker has\n%s\nand we have\n%s", looks[0], looks[1])
		}
		for i := range looks {
			if took := time.Since(begin); took < s.pause || took < s.underWay && s.unprocessed(i, looks[i]) {
				return fmt.Errorf("a request of %s is not processed yet", looks[i])
			}
		}
		return nil
	})
}

// equalVotes reports whether the members' votes leave the choice of the protocol to the broker.
func (s *groupScript) equalVotes() bool {
	votes := make(map[string]int)
	for _, m := range s.members {
		for _, p := range m.offers {
			if !slices.ContainsFunc(s.members, func(o *scriptMember) bool { return o.offers != nil && !slices.Contains(o.offers, p) }) {
				votes[p]++
				break
			}
		}
	}
	counts := slices.Sorted(maps.Values(votes))
	return len(counts) > 1 && counts[len(counts)-1] == counts[len(counts)-2]
}

// unprocessed reports whether a side has still to process a request, or to respond to it although
// no other member holds it up. look is what DescribeGroups says. It is a guess: which members
// hold up a rebalance is the broker's to know, since some have an id and never joined.
func (s *groupScript) unprocessed(side int, look string) bool {
	joins, syncs := 0, 0
	for _, a := range s.asked {
		switch {
		case len(a.answers[side]) > 0:
		case strings.Contains(a.what, " joins "):
			joins++
		case strings.HasSuffix(a.what, " syncs") && a.by.leads[side]:
			return true // the leader waits for no member
		case strings.HasSuffix(a.what, " syncs"):
			syncs++
		}
	}
	members := strings.Count(look, "; ")
	return joins > 0 && (members <= joins || !strings.Contains(look, "PreparingRebalance")) ||
		syncs > 0 && !strings.Contains(look, "CompletingRebalance")
}

// neverAnswered reports whether the broker would drop a request if the member left now: its
// process, or the one before of a static member, waits for its assignment.
func (s *groupScript) neverAnswered(m *scriptMember) bool {
	return slices.ContainsFunc(s.asked, func(a *asked) bool {
		return strings.HasSuffix(a.what, " syncs") && (a.by == m || m.instance != nil && a.by.instance == m.instance)
	})
}
