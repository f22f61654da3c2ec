package repair

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/internal/sys/mutant"
)

// No hash covers a compacted log. If one replica has a key's value and another has nothing, either the second has a hole, or the
// first lacks a tombstone that has expired since. A replica's standing says how much it counts then. Records go missing while a
// broker is down, and a copy takes over what its source lacks.

// The weights of a replica.
const (
	// weightNone: something was copied into it, or it was never compared.
	weightNone = iota
	// weightIndependent: it was confirmed once, and has since got all its batches from the Raft log. Its broker may have restarted.
	weightIndependent
	// weightConfirmed: its lane has stayed connected since the log was empty, or since it agreed with other replicas (keyvote.go).
	weightConfirmed
)

// IndependentReplicas stores which replicas are independent. Any goroutine may call its methods.
type IndependentReplicas interface {
	Get(fsm.TP) (independent, found bool)
	PutTogether(fsm.TP, bool) error
}

// StandingStore has what the standings of a node keep through a restart.
type StandingStore struct {
	Independent IndependentReplicas
	Conflicts   Conflicts
}

// Standing is what is known of the last values in one local replica. Any goroutine may call its methods.
type Standing struct {
	tp     fsm.TP
	stored StandingStore

	storing sync.Mutex // held while stored changes, before mu

	mu        sync.Mutex // guards what follows
	period    uint64     // changes whenever the log may have changed by other means than appends from the Raft log
	confirmed bool
	doubts    uint64  // how often a peer has said that it differs
	resolved  uint64  // of those, the ones that this node has looked into
	sources   []int32 // the nodes that it was copied from
	preferred []int32 // the nodes whose replicas it was given up for
}

// NewStanding returns the standing of a replica that this process has not seen yet.
func NewStanding(tp fsm.TP, stored StandingStore) *Standing {
	return &Standing{tp: tp, stored: stored, period: rand.Uint64()}
}

// Connected notes a new connection to the broker, which may have restarted. An empty log lacks nothing so far.
func (s *Standing) Connected(empty bool) error {
	if empty {
		return errors.Join(s.beginPeriod(true), s.stored.Conflicts.Delete(s.tp))
	}
	if mutant.On(mutant.OverlookHoles) {
		return nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.period, s.confirmed = s.period+1, false
	return nil
}

// Mixed notes that the replica gets batches that are not from the Raft log. It is called before the broker has them.
func (s *Standing) Mixed() error { return s.beginPeriod(false) }

// beginPeriod also ends the independence of an empty log, because segment files may take its place.
func (s *Standing) beginPeriod(confirmed bool) error {
	s.storing.Lock()
	defer s.storing.Unlock()

	s.mu.Lock()
	s.period, s.confirmed = s.period+1, confirmed
	s.mu.Unlock()

	return s.store(false)
}

// confirm notes that the replica has agreed with others, unless the period of that comparison is over.
func (s *Standing) confirm(period uint64) error {
	s.storing.Lock()
	defer s.storing.Unlock()

	s.mu.Lock()
	valid := s.period == period
	if valid {
		s.confirmed, s.sources, s.preferred = true, nil, nil
	}
	s.mu.Unlock()

	if !valid {
		return nil
	}
	return s.store(true)
}

func (s *Standing) store(independent bool) error {
	if before, _ := s.stored.Independent.Get(s.tp); before == independent {
		return nil
	}

	if err := s.stored.Independent.PutTogether(s.tp, independent); err != nil {
		return fmt.Errorf("store whether a replica is a copy (check the disk of data_dir): %w", err)
	}
	return nil
}

func (s *Standing) report() standingReport {
	s.mu.Lock()
	defer s.mu.Unlock()

	_, conflict := s.Conflict()
	r := standingReport{period: s.period, disputed: conflict || s.doubts > s.resolved}
	if independent, _ := s.stored.Independent.Get(s.tp); independent {
		r.weight = weightIndependent
	}
	if s.confirmed {
		r.weight = weightConfirmed
	}
	return r
}

// doubt notes that a peer has found a difference.
func (s *Standing) doubt() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.doubts++
}

// resolve notes that a comparison which began after that many doubts has ended.
func (s *Standing) resolve(doubts uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.resolved = doubts
}

func (s *Standing) doubtCount() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.doubts
}

func (s *Standing) noteSource(node int32) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if !slices.Contains(s.sources, node) {
		s.sources = append(s.sources, node)
	}
}

func (s *Standing) isSource(node int32) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Contains(s.sources, node)
}

// giveUpFor makes the next copy begin with these nodes. Another peer may have the same fault as this replica.
func (s *Standing) giveUpFor(nodes []int32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sources, s.preferred = nil, nodes
}

// preferredFirst sorts nodes to copy from.
func (s *Standing) preferredFirst(nodes []int32) []int32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return matchingFirst(nodes, func(node int32) bool { return slices.Contains(s.preferred, node) })
}

func matchingFirst(nodes []int32, matches func(int32) bool) []int32 {
	rest := slices.DeleteFunc(slices.Clone(nodes), matches)
	first := slices.DeleteFunc(slices.Clone(nodes), func(node int32) bool { return slices.Contains(rest, node) })
	return append(first, rest...)
}

// A node asks for a peer's standing by the method of copies. Releases up to 1.1.0 refuse the version.
//
//	request   version 1 | topic id 8 | partition 4 | the asking node has found a difference 1
//	response  weight 1 | disputed 1 | period 8
const (
	standingVersion     = 4
	standingRequestLen  = 14
	standingResponseLen = 10

	standingTimeout = 5 * time.Second
)

// standingReport is a Standing at one moment. The zero value stands for a replica of which nothing is known.
type standingReport struct {
	weight   int
	disputed bool
	period   uint64
}

// trusted reports whether a key that the replica lacks was deleted.
func (r standingReport) trusted() bool { return r.weight == weightConfirmed && !r.disputed }

func flagByte(set bool) byte {
	if set {
		return 1
	}
	return 0
}

func serveStanding(payload []byte, find func(fsm.TP) CopySource) ([]byte, error) {
	if len(payload) != standingRequestLen {
		return nil, fmt.Errorf("%w: a request of %d bytes", errCopyMessage, len(payload))
	}

	var r standingReport
	tp := fsm.TP{Topic: binary.BigEndian.Uint64(payload[1:]), Partition: int32(binary.BigEndian.Uint32(payload[9:]))}
	if p := find(tp); p != nil {
		if payload[13] == 1 {
			p.Standing().doubt()
		}
		if _, serves := p.ServedEnd(); serves {
			r = p.Standing().report()
		}
	}
	return binary.BigEndian.AppendUint64([]byte{byte(r.weight), flagByte(r.disputed)}, r.period), nil
}

func decodeStanding(raw []byte) (standingReport, error) {
	if len(raw) != standingResponseLen || raw[0] > weightConfirmed {
		return standingReport{}, fmt.Errorf("%w: a standing of %d bytes", errCopyMessage, len(raw))
	}
	return standingReport{weight: int(raw[0]), disputed: raw[1] != 0, period: binary.BigEndian.Uint64(raw[2:])}, nil
}

// askStanding gives no weight to a node that does not respond. With differs, the node compares its replica with all others.
func (f *Fetcher) askStanding(ctx context.Context, node int32, tp fsm.TP, differs bool) standingReport {
	ctx, cancel := context.WithTimeout(ctx, standingTimeout)
	defer cancel()

	req := binary.BigEndian.AppendUint64([]byte{standingVersion}, tp.Topic)
	req = append(binary.BigEndian.AppendUint32(req, uint32(tp.Partition)), flagByte(differs))

	var r standingReport
	raw, err := f.cfg.Peers.Call(ctx, node, f.cfg.Method, req)
	if err == nil {
		r, err = decodeStanding(raw)
	}
	if err != nil {
		f.log.Trace("a peer does not tell the standing of its replica", "node", node, "partition", tp, "reason", err)
	}
	return r
}

// peerStanding is the standing of one peer's replica.
type peerStanding struct {
	node int32
	standingReport
}

// standings asks the nodes, and sorts them by weight, the highest first.
func (f *Fetcher) standings(ctx context.Context, tp fsm.TP, nodes []int32) []peerStanding {
	all := make([]peerStanding, len(nodes))
	for i, node := range nodes {
		all[i] = peerStanding{node, f.askStanding(ctx, node, tp, false)}
	}

	slices.SortStableFunc(all, func(a, b peerStanding) int { return cmp.Compare(b.weight, a.weight) })
	return all
}
