// Package recovery prevents lockstep recover, which forces one node into a new cluster after the loss of a quorum, from destroying
// a cluster that still has its majority.
//
// Before a recovery, the package asks the peers. It refuses if a majority of any Raft group responds, if a peer is in contact with
// one, or if a peer runs but cannot be asked.
//
// After a recovery, it decides what an old node does when it meets the recovered one. A restarted node asks the other members
// for up to 2 s before it votes. It stops only if the recovered node runs at a member's address and no peer reports a majority. A
// running majority never stops for one node's claim; both sides report a split brain instead.
package recovery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/quorum"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// askTimeout is how long a peer may take before it counts as lost.
const askTimeout = 5 * time.Second

// ownAddress is a fake node id for dialing this node's own address, because the transport does not dial its own id. If this
// node is a clone, the original runs there.
const ownAddress = math.MaxInt32

// response is the part of the response to transport.MethodJoin that a recovery needs.
type response struct {
	Member      bool  `json:"member"`
	Recovery    int16 `json:"recovery"`
	HasMajority bool  `json:"has_majority"` // it has been in contact with a majority lately
}

// joinCall sends an empty request, which does not ask to enter the cluster.
var joinCall = peercall.NewMethod[struct{}, response](transport.MethodJoin, "a join request")

type admitAll struct{}

func (admitAll) Admit(transport.Hello, bool) error { return nil }

// CheckPeers returns why the node of cfg must not be recovered: its cluster may still have a majority, or another node was
// recovered already. voters lists each Raft group's voters according to the node's logs. patience is how long a peer goes on
// reporting a majority that it has lost.
func CheckPeers(cfg transport.Config, voters [][]int32, patience time.Duration) error {
	running, withMajority, err := runningPeers(cfg)
	if err != nil {
		return err
	}
	for _, all := range voters {
		responding := slices.DeleteFunc(slices.Clone(running), func(id int32) bool { return !slices.Contains(all, id) })
		if len(responding) >= quorum.Majority(len(all)) {
			return fmt.Errorf("nothing was changed: nodes %v of this cluster respond, a majority of its %d voters; %s", responding, len(all), runningPeersAdvice)
		}
	}
	if len(withMajority) == 0 {
		return nil
	}

	// The voters may have changed since this node's logs end. A leader needs time to notice that it has lost its majority.
	<-time.After(2 * patience)
	if _, withMajority, err = runningPeers(cfg); err != nil || len(withMajority) == 0 {
		return err
	}
	return fmt.Errorf("nothing was changed: nodes %v of this cluster respond, and are in contact with a majority; %s", withMajority, runningPeersAdvice)
}

const runningPeersAdvice = "run `lockstep status` on those nodes. For a recovery drill, use a network that cannot reach them. To abandon their data, stop them first"

const rejectedPeerAdvice = "correct that cause, and start this node again; recover it only if it then has no majority. " +
	"If the address now belongs to another machine, confirm that the lost node is down, and give it an unused address with " +
	"--set raft.peers=ID=HOST:PORT,..."

// runningPeers returns the members that respond, and those of them that report a majority. It fails if a peer has already been
// recovered, or cannot be asked although it runs.
func runningPeers(cfg transport.Config) (running, withMajority []int32, err error) {
	responses, err := askPeers(cfg)
	if err != nil {
		return nil, nil, err
	}
	for _, id := range slices.Sorted(maps.Keys(responses)) {
		a := responses[id]
		if a.Recovery > cfg.Self.Recovery {
			return nil, nil, fmt.Errorf("nothing was changed: node %d at %s belongs to a cluster that was recovered without this node; %s",
				id, cfg.Peers[id], advice.Rejoin("add NODE --address HOST:PORT"))
		}
		if !a.Member || a.Recovery < cfg.Self.Recovery {
			continue
		}
		running = append(running, id)
		if a.HasMajority {
			withMajority = append(withMajority, id)
		}
	}
	return running, withMajority, nil
}

// askPeers returns the responses, by node. A peer whose handshake fails is not lost: it may belong to a majority that has other
// certificates, or a release that refuses this one.
func askPeers(cfg transport.Config) (map[int32]response, error) {
	self := cfg.Self
	peers := cfg.Peers
	cfg.Self.Recovery = 0 // a member rejects the calls of a node with a higher number
	cfg.Peers = maps.Clone(peers)
	cfg.Peers[ownAddress] = peers[self.NodeID]
	t := transport.New(cfg, admitAll{})
	defer func() { _ = t.Close() }() // never fails
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()

	ids := slices.Sorted(maps.Keys(peers))
	responses, _ := peercall.AskAll(ids, func(id int32) (response, error) { return ask(ctx, t, self, id) })
	for _, id := range ids {
		if failure := t.DialFailure(id); failure.Fault.Rejected() {
			return nil, fmt.Errorf("nothing was changed: node %d may run at %s and have a majority, but the handshake with it fails (%s); %s",
				id, peers[id], failure.Reason, rejectedPeerAdvice)
		}
	}
	return responses, nil
}

func ask(ctx context.Context, t *transport.Transport, self transport.Hello, id int32) (response, error) {
	if id != self.NodeID {
		return joinCall.Ask(ctx, t, id, struct{}{})
	}

	// The original rejects a handshake with its own id or with a foreign certificate, which proves that it runs.
	_, err := joinCall.Ask(ctx, t, ownAddress, struct{}{})
	if err == nil || !t.DialFailure(ownAddress).Fault.Rejected() {
		return response{}, errors.New("no other node with this id runs at its address")
	}
	return response{Member: true, Recovery: self.Recovery}, nil
}
