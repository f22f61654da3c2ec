package raftnode

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/transport"
)

// Kinds of Raft messages.
const (
	simBeat     = "beats"
	simAppend   = "appends"
	simVote     = "votes"
	simSnapshot = "snapshots"
)

var simKinds = []string{simBeat, simAppend, simVote, simSnapshot}

var errLost = errors.New("lost on the simulated network")

// simRule is what happens to messages of some kinds.
type simRule struct {
	From, To int32 // 0: any
	Kinds    []string
	Delay    time.Duration // the longest one
	Lose     float64       // share of requests that are lost
	Mute     float64       // share of responses that are lost
	Repeat   float64       // share of requests that arrive twice
}

func (r simRule) String() string {
	return fmt.Sprintf("%s from %d to %d, delay %s, lost %.1f, answers lost %.1f, twice %.1f",
		strings.Join(r.Kinds, ","), r.From, r.To, r.Delay, r.Lose, r.Mute, r.Repeat)
}

// simRaft is the Raft transport of a group on one machine.
type simRaft struct {
	*groupTransport
	w     *simWorld
	self  int32
	group uint32
}

// send sends a request according to the rules.
func (s *simRaft) send(id raft.ServerID, kind string, f func() error) error {
	delay, lost, mute, twice := s.w.fate(s.self, transport.NodeOf(id), kind)
	if delay > 0 {
		<-time.After(delay)
	}
	if lost {
		return errLost
	}
	if twice {
		_ = f()
	}
	if err := f(); err != nil || !mute {
		return err
	}
	return errLost
}

func (s *simRaft) AppendEntries(id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	kind := simAppend
	if args.PrevLogEntry == 0 && len(args.Entries) == 0 && args.LeaderCommitIndex == 0 {
		kind = simBeat
	}
	s.w.noteLeader(s.group, args.Term, s.self)
	return s.send(id, kind, func() error { return s.groupTransport.AppendEntries(id, to, args, resp) })
}

func (s *simRaft) RequestVote(id raft.ServerID, to raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if args.LeadershipTransfer && s.group == 1 {
		s.w.noteTransfer(args.Term)
	}
	return s.send(id, simVote, func() error {
		if err := s.groupTransport.RequestVote(id, to, args, resp); err != nil {
			return err
		}
		if err := s.w.votes.note(s.group, id, s.self, resp); err != nil {
			s.w.faultf("%v", err)
		}
		return nil
	})
}

func (s *simRaft) RequestPreVote(id raft.ServerID, to raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return s.send(id, simVote, func() error { return s.groupTransport.RequestPreVote(id, to, args, resp) })
}

func (s *simRaft) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	delay, lost, _, _ := s.w.fate(s.self, transport.NodeOf(id), simSnapshot)
	if delay > 0 {
		<-time.After(delay)
	}
	if lost {
		return errLost
	}
	return s.groupTransport.InstallSnapshot(id, to, args, resp, data)
}

func (s *simRaft) AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress) (raft.AppendPipeline, error) {
	inner, err := s.groupTransport.AppendEntriesPipeline(id, to)
	if err != nil {
		return nil, err
	}
	return simPipeline{inner, s, id}, nil
}

// simPipeline delays requests. If it loses one, it loses all later ones, like a connection.
type simPipeline struct {
	raft.AppendPipeline
	s  *simRaft
	id raft.ServerID
}

func (p simPipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.s.w.noteLeader(p.s.group, args.Term, p.s.self)
	delay, lost, _, _ := p.s.w.fate(p.s.self, transport.NodeOf(p.id), simAppend)
	if delay > 0 {
		<-time.After(delay)
	}
	if lost {
		_ = p.Close()
		return nil, errLost
	}
	return p.AppendPipeline.AppendEntries(args, resp)
}

// judge draws what one rule does to a message.
func (r *simRule) judge(rnd *rand.Rand, from, to int32, kind string) (delay time.Duration, lost, mute, twice bool) {
	if r.From != 0 && r.From != from || r.To != 0 && r.To != to || !slices.Contains(r.Kinds, kind) {
		return 0, false, false, false
	}
	if r.Delay > 0 {
		delay = time.Duration(rnd.Int64N(int64(r.Delay)))
	}
	return delay, rnd.Float64() < r.Lose, rnd.Float64() < r.Mute, rnd.Float64() < r.Repeat
}
