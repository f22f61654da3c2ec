package controller

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"lockstep/internal/replica/apply"
	"lockstep/internal/sys/quorum"
)

// A rebuild deletes every partition of a topic on this broker, so each needs verified copies elsewhere:
//
//   - As a rule, on a majority of the other nodes. If two copies fail the check, the check itself may be
//     wrong, and an operator decides.
//   - A dispensable copy is outdated or holds no record, and waiting never makes it complete. A peer's
//     dispensable copy is left out when the majority is computed. If this node's copy is dispensable,
//     one verified copy elsewhere is enough.
//   - With force, one verified copy is enough.

// copyState is what is known of another node's copy of a partition.
type copyState int

const (
	copyUnknown copyState = iota // the node has not responded, or lags
	copyVerified
	copyFilling // being copied from a peer
	copyDispensable
	copyWrong
	copyStates
)

// peerCopy is another node's copy of a partition.
type peerCopy struct {
	is  copyState
	why error // why it is not verified; nil before the node has responded

	start int64 // where a verified log starts
}

// errOnlyCopy is returned when no other node has a copy.
var errOnlyCopy = errors.New("no other node with a broker votes in its Raft group: this is the only copy")

var errNoResponse = errors.New("it has not responded")

// tally decides whether this node may delete its copy of a topic.
type tally struct {
	local       []localPartition
	quarantined map[int32]bool // partitions of this node
	dispensable map[int32]bool // the quarantined partitions that are outdated or empty
	force       bool
	copies      map[int32]map[int32]peerCopy // by node and partition
}

func newTally(local []localPartition, d apply.Damage, dispensable []int32, force bool) *tally {
	t := &tally{local: local, quarantined: make(map[int32]bool), dispensable: make(map[int32]bool), force: force,
		copies: make(map[int32]map[int32]peerCopy)}
	for _, p := range d.Partitions {
		t.quarantined[p.Partition] = true
	}
	for _, n := range dispensable {
		t.dispensable[n] = true
	}
	return t
}

// result returns why the topic must not be deleted, or nil. If stuck is true, waiting does not help.
func (t *tally) result() (why error, stuck bool) {
	othersFirst := t.anotherMayRebuild()
	for _, p := range t.local {
		if len(p.others) == 0 {
			return errOnlyCopy, true
		}
		n := t.count(p)
		countedPeers := len(p.others) - n[copyDispensable]
		need := quorum.Majority(countedPeers)
		if t.force || t.dispensable[p.number] {
			need = 1
		}
		if n[copyVerified] >= need {
			continue
		}
		complete := !t.quarantined[p.number]
		possible := n[copyVerified] + n[copyUnknown]
		if complete || possible > 0 { // a copy in progress can finish only if a complete source may exist
			possible += n[copyFilling]
		}
		if possible < need && (countedPeers > 0 || !complete || !othersFirst) {
			return t.reasons(p), true
		}
		if why == nil {
			why = t.reasons(p)
		}
	}
	return why, false
}

// count counts the other nodes' copies of a partition.
func (t *tally) count(p localPartition) (n [copyStates]int) {
	for _, id := range p.others {
		n[t.copies[id][p.number].is]++
	}
	return n
}

// anotherMayRebuild reports whether some peer can rebuild first: it does not hold the only complete replica of any partition.
func (t *tally) anotherMayRebuild() bool {
	needed := make(map[int32]bool)
	for _, p := range t.local {
		last := t.quarantined[p.number] && t.count(p)[copyVerified] == 1
		for _, id := range p.others {
			needed[id] = needed[id] || last && t.copies[id][p.number].is == copyVerified
		}
	}
	return slices.Contains(slices.Collect(maps.Values(needed)), false)
}

// reasons names the copies of a partition that are not verified.
func (t *tally) reasons(p localPartition) error {
	var all []error
	for _, id := range p.others {
		if c := t.copies[id][p.number]; c.is != copyVerified {
			all = append(all, fmt.Errorf("node %d: %w", id, cmp.Or(c.why, errNoResponse)))
		}
	}
	return errors.Join(all...)
}
