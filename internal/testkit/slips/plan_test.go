package slips

import (
	"math/rand/v2"
	"time"
)

// plan is what a seed decides before the round begins.
type plan struct {
	cluster
	sets     []string // further settings of every node
	episodes []episode
}

type cluster struct {
	Nodes, Groups int
	Witness       bool // the last node is one
	Authorizer    bool // the brokers have one
	SavesNothing  bool // recovery.save_bytes is 0, so a rebuild that would lose records waits for the operator
	ShortLogs     bool // the Raft logs are trimmed early, so that an empty broker must copy from a peer
	UsersSettings bool // no timeout or rate differs from the defaults
}

func (c cluster) brokers() int {
	if c.Witness {
		return c.Nodes - 1
	}
	return c.Nodes
}

// An episode begins and ends with a healthy cluster. Its slips overlap, and then the operator takes them back.
type episode struct {
	busy  bool // clients write meanwhile
	slips []slip
}

type slip struct {
	kind    slipKind
	machine int           // counted among those that hold the records
	variant uint64        // seeds the details
	pause   time.Duration // before the next step
}

type slipKind int

const (
	noVolume slipKind = iota
	stopped
	writesPast
	otherSettings
	newDisks
	slipKinds
)

const episodes = 2

func newPlan(seed uint64) plan {
	rnd := rand.New(rand.NewPCG(seed, 1))
	c := cluster{Nodes: 3, Groups: 1 + rnd.IntN(2), Witness: seed%4 == 0, Authorizer: rnd.IntN(2) == 0, ShortLogs: rnd.IntN(4) > 0}
	c.SavesNothing = seed%5 == 0
	switch seed % 16 {
	case 7:
		c.Nodes = 1
	case 15:
		c.Nodes, c.Groups = 5, 1
	}

	p := plan{cluster: c}
	for range episodes {
		p.episodes = append(p.episodes, newEpisode(rnd, c))
	}
	return p
}

// newEpisode spares one broker's volume, so that the cluster can always heal without a loss. That volume may be away only
// while nobody writes: new records would be on disks that the operator discards.
func newEpisode(rnd *rand.Rand, c cluster) episode {
	e := episode{busy: c.Nodes > 1 && rnd.IntN(2) == 0}
	holders := min(c.brokers(), 3)
	spared := rnd.IntN(holders)

	for want := 1 + rnd.IntN(3); len(e.slips) < want; {
		s := slip{kind: slipKind(rnd.IntN(int(slipKinds))), machine: rnd.IntN(holders), variant: rnd.Uint64(), pause: time.Duration(rnd.IntN(8)) * tick}
		harmless := !e.busy && (s.kind == noVolume || s.kind == stopped)
		switch {
		case s.kind == newDisks && len(e.slips) == 0 && c.Nodes > 1:
			e.slips = []slip{s} // it spares no volume, so it comes alone
			return e
		case s.kind != newDisks && (s.machine != spared || harmless):
			e.slips = append(e.slips, s)
		}
	}
	return e
}
