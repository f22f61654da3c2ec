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
	"lockstep/fsm/codec"
)

// No hash covers a compacted log, so replicas are compared by the last value of each key. If one replica has a value for a key and
// another has none, there are two explanations: the second replica has a hole (it lost batches), or the first missed a tombstone
// that has since expired. The logs alone cannot tell which is true, so the replicas vote (keyvote.go).
//
// ReplicaTrust gives a replica its weight in that vote. The weight drops at the two events that can cause a hole: a restart of the
// broker, because files may be lost while it is down, and a copy, which inherits the holes of its source.

// The weights of a replica.
const (
	// weightNone is for a replica that has not been confirmed since it received copied batches, or was never confirmed.
	weightNone = iota
	// weightIndependent is for a replica that was confirmed once, and has since received batches only from the Raft log. Its
	// broker may have restarted.
	weightIndependent
	// weightConfirmed is for a replica whose applier has stayed connected to the broker since the log was empty, or since a vote
	// confirmed it.
	weightConfirmed
)

// IndependentReplicas stores which replicas are independent. Any goroutine may call its methods.
type IndependentReplicas interface {
	Get(fsm.TP) (independent, found bool)
	PutTogether(fsm.TP, bool) error
}

// TrustStore holds the parts of a node's ReplicaTrust values that survive a restart.
type TrustStore struct {
	Independent IndependentReplicas
	Conflicts   Conflicts
}

// ReplicaTrust tracks how far the last values in one local replica can be trusted. Any goroutine may call its methods.
//
// The replica's history is divided into periods. Within a period, the log changes only by appends from the Raft log, so the result
// of a comparison is valid only for the period in which it began. The first period is random, so that a peer does not mistake it
// for a period from before a restart.
type ReplicaTrust struct {
	tp     fsm.TP
	stored TrustStore

	storing sync.Mutex // serialises writes to stored; acquired before mu

	mu         sync.Mutex // guards what follows
	period     uint64     // changes whenever the log may have changed by other means than appends from the Raft log
	confirmed  bool
	mismatches uint64  // how often peers have reported a difference
	resolved   uint64  // how many of those a finished comparison has covered; at most mismatches
	sources    []int32 // the nodes from which the replica was copied
	preferred  []int32 // the nodes that outvoted the replica; the next copy tries them first
}

// NewReplicaTrust returns the ReplicaTrust of a replica that this process has not seen yet.
func NewReplicaTrust(tp fsm.TP, stored TrustStore) *ReplicaTrust {
	return &ReplicaTrust{tp: tp, stored: stored, period: rand.Uint64()}
}

// Connected records a new connection to the broker, and starts a new period. The broker may have restarted, so the replica is no
// longer confirmed. An empty log is the exception: it cannot have a hole, and counts as confirmed.
func (t *ReplicaTrust) Connected(empty bool) error {
	if empty {
		return errors.Join(t.beginPeriod(true), t.stored.Conflicts.Delete(t.tp))
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	t.period++
	t.confirmed = false
	return nil
}

// MarkCopied records that the replica receives batches that are not from the Raft log, which resets its weight. Call it before the
// broker has the batches.
func (t *ReplicaTrust) MarkCopied() error { return t.beginPeriod(false) }

// beginPeriod starts a new period, and stores that the replica is not independent. It does so even for an empty log, because
// segment files may replace that log.
func (t *ReplicaTrust) beginPeriod(confirmed bool) error {
	t.storing.Lock()
	defer t.storing.Unlock()

	t.mu.Lock()
	t.period++
	t.confirmed = confirmed
	t.mu.Unlock()

	return t.store(false)
}

// confirm records that a vote has confirmed the replica. It does nothing if the period in which the comparison began has ended.
func (t *ReplicaTrust) confirm(period uint64) error {
	t.storing.Lock()
	defer t.storing.Unlock()

	t.mu.Lock()
	valid := t.period == period
	if valid {
		t.confirmed = true
		t.sources = nil
		t.preferred = nil
	}
	t.mu.Unlock()

	if !valid {
		return nil
	}
	return t.store(true)
}

func (t *ReplicaTrust) store(independent bool) error {
	if before, _ := t.stored.Independent.Get(t.tp); before == independent {
		return nil
	}

	if err := t.stored.Independent.PutTogether(t.tp, independent); err != nil {
		return fmt.Errorf("store whether a replica is a copy (check the disk of data_dir): %w", err)
	}
	return nil
}

func (t *ReplicaTrust) report() trustReport {
	t.mu.Lock()
	defer t.mu.Unlock()

	_, conflict := t.Conflict()
	r := trustReport{period: t.period, disputed: conflict || t.mismatches > t.resolved}
	if independent, _ := t.stored.Independent.Get(t.tp); independent {
		r.weight = weightIndependent
	}
	if t.confirmed {
		r.weight = weightConfirmed
	}
	return r
}

// recordMismatch records that a peer has found a difference between its replica and this one.
func (t *ReplicaTrust) recordMismatch() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mismatches++
}

// resolveMismatches records the end of a comparison that began when mismatchCount had the given value.
func (t *ReplicaTrust) resolveMismatches(mismatches uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.resolved = mismatches
}

func (t *ReplicaTrust) mismatchCount() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mismatches
}

func (t *ReplicaTrust) noteSource(node int32) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if !slices.Contains(t.sources, node) {
		t.sources = append(t.sources, node)
	}
}

func (t *ReplicaTrust) isSource(node int32) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Contains(t.sources, node)
}

// preferSources makes the next copy try these nodes first, because any other peer may have the same damage as this replica.
func (t *ReplicaTrust) preferSources(nodes []int32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sources = nil
	t.preferred = nodes
}

// preferredFirst returns the nodes, with those from preferSources first.
func (t *ReplicaTrust) preferredFirst(nodes []int32) []int32 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return matchingFirst(nodes, func(node int32) bool { return slices.Contains(t.preferred, node) })
}

func matchingFirst(nodes []int32, matches func(int32) bool) []int32 {
	rest := slices.DeleteFunc(slices.Clone(nodes), matches)
	first := slices.DeleteFunc(slices.Clone(nodes), func(node int32) bool { return slices.Contains(rest, node) })
	return append(first, rest...)
}

// A node requests a peer's trustReport through the same RPC method as a copy.
//
//	request   version 1 | topic id 8 | partition 4 | the asking node has found a difference 1
//	response  weight 1 | disputed 1 | period 8
const (
	trustVersion     = 4
	trustRequestLen  = 14
	trustResponseLen = 10

	trustTimeout = 5 * time.Second
)

// trustReport is a snapshot of a ReplicaTrust. The zero value describes a replica about which nothing is known.
type trustReport struct {
	weight   int
	disputed bool
	period   uint64
}

// trusted reports whether a key that is absent from the replica can be assumed to have been deleted.
func (r trustReport) trusted() bool { return r.weight == weightConfirmed && !r.disputed }

func serveTrust(payload []byte, find func(fsm.TP) KeySource) ([]byte, error) {
	if len(payload) != trustRequestLen {
		return nil, fmt.Errorf("%w: a request of %d bytes", errCopyMessage, len(payload))
	}

	var r trustReport
	tp := fsm.TP{Topic: binary.BigEndian.Uint64(payload[1:]), Partition: int32(binary.BigEndian.Uint32(payload[9:]))}
	if p := find(tp); p != nil {
		if payload[13] == 1 {
			p.Trust().recordMismatch()
		}
		if _, serves := p.ServedEnd(); serves {
			r = p.Trust().report()
		}
	}
	return binary.BigEndian.AppendUint64([]byte{byte(r.weight), codec.Flag(r.disputed)}, r.period), nil
}

func decodeTrust(raw []byte) (trustReport, error) {
	if len(raw) != trustResponseLen || raw[0] > weightConfirmed {
		return trustReport{}, fmt.Errorf("%w: a trust report of %d bytes", errCopyMessage, len(raw))
	}
	return trustReport{weight: int(raw[0]), disputed: raw[1] != 0, period: binary.BigEndian.Uint64(raw[2:])}, nil
}

// askTrust requests a peer's trustReport. A peer that does not respond gets no weight. If differs is set, the peer records a
// mismatch, and then compares its replica with all others.
func (f *Fetcher) askTrust(ctx context.Context, node int32, tp fsm.TP, differs bool) trustReport {
	ctx, cancel := context.WithTimeout(ctx, trustTimeout)
	defer cancel()

	req := binary.BigEndian.AppendUint64([]byte{trustVersion}, tp.Topic)
	req = append(binary.BigEndian.AppendUint32(req, uint32(tp.Partition)), codec.Flag(differs))

	var r trustReport
	raw, err := f.cfg.Peers.Call(ctx, node, f.cfg.Method, req)
	if err == nil {
		r, err = decodeTrust(raw)
	}
	if err != nil {
		f.log.Trace("a peer does not report the trust level of its replica", "node", node, "partition", tp, "reason", err)
	}
	return r
}

// peerTrust is the trustReport of one peer's replica.
type peerTrust struct {
	node int32
	trustReport
}

// peerTrusts requests the nodes' reports, and sorts them by descending weight.
func (f *Fetcher) peerTrusts(ctx context.Context, tp fsm.TP, nodes []int32) []peerTrust {
	all := make([]peerTrust, len(nodes))
	for i, node := range nodes {
		all[i] = peerTrust{node, f.askTrust(ctx, node, tp, false)}
	}

	slices.SortStableFunc(all, func(a, b peerTrust) int { return cmp.Compare(b.weight, a.weight) })
	return all
}
