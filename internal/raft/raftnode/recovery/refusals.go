package recovery

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/finding"
)

// A higher recovery number is only one node's claim. It may come from a drill, or from an operator who could not see the
// majority. A node with a higher number is therefore always rejected, and this node shuts down because of it only if all of these
// conditions hold:
//
//   - The recovered node runs at the member's address. A copy elsewhere says nothing about the member.
//   - This node has had no contact with a majority lately.
//   - No peer has had such contact either, so restarting one node does not destroy the majority.
//
// Nodes that come back after a real recovery ask the other members before they vote, so they meet these conditions if they reach
// the recovered cluster then. If they do not, or if the majority was never lost, the result is a split brain, which both clusters
// report.

// showRefusalFor is how long status shows a rejected node. Such a node soon forgets its old peers and stops connecting.
const showRefusalFor = 10 * time.Minute

// twoClustersFor is how long a split brain is reported after the last contact with the other cluster. The clusters connect
// several times a second while both run.
const twoClustersFor = 10 * time.Second

// Error is the refusal of a node with a higher recovery number.
type Error struct {
	Node        int32
	Number, Own int16
}

func (e *Error) Error() string {
	return fmt.Sprintf("node %d has recovery number %d, and its former cluster has %d: lockstep recover has made it a cluster of its own", e.Node, e.Number, e.Own)
}

// Stop returns the error with which this node shuts down after it has found a recovered node.
func (e *Error) Stop() error {
	return fmt.Errorf("the cluster was recovered without this node: node %[1]d has recovery number %[2]d, this node has %[3]d; "+
		"%[4]s; if that recovery was a mistake, keep the data, stop node %[1]d, and start this node again",
		e.Node, e.Number, e.Own, advice.Rejoin("add NODE --address HOST:PORT"))
}

// Refusals is what a node remembers of recovered nodes. The zero value is ready. It is safe for concurrent use.
type Refusals struct {
	mu        sync.Mutex // guards what follows
	last      map[int32]refusal
	runningAt time.Time // see NoteRecoveredSeen

	other   finding.Finding // the other cluster, as of otherAt
	otherAt time.Time
}

type refusal struct {
	number int16
	at     time.Time
}

// Refuse notes a recovered node, and returns the error for its handshake.
func (r *Refusals) Refuse(node int32, number, own int16) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.last == nil {
		r.last = make(map[int32]refusal)
	}
	r.last[node] = refusal{number, time.Now()}
	return &Error{Node: node, Number: number, Own: own}
}

// NoteRecoveredSeen is called whenever a recovered node is found at a member's address. led is set if this node's cluster has a
// leader. From then on the cluster counts as running, even during elections, until the recovered node has not been seen for the
// duration patience.
func (r *Refusals) NoteRecoveredSeen(led bool, patience time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if led || time.Since(r.runningAt) < patience {
		r.runningAt = time.Now()
	}
}

// CountsAsRunning reports whether the cluster counts as running; see NoteRecoveredSeen.
func (r *Refusals) CountsAsRunning(patience time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Since(r.runningAt) < patience
}

// NoteRecoveredMember notes that a recovered node runs at a member's address, where clients reach it, while this node's cluster
// has a majority.
func (r *Refusals) NoteRecoveredMember(node int32) {
	r.noteOther("there are two clusters: lockstep recover has made node %d a cluster of its own, and this one still has a majority", node)
}

// NoteFormerCluster notes that a node that the recovery left out is in contact with a majority of the former cluster.
func (r *Refusals) NoteFormerCluster(node int32) {
	r.noteOther("there are two clusters: this one was recovered without node %d, whose cluster has a majority and serves clients too", node)
}

// noteOther keeps the text while the finding lasts, so that it does not change with every peer that calls.
func (r *Refusals) noteOther(format string, node int32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.otherAt) >= twoClustersFor {
		r.other = finding.New(finding.TwoClusters, format, node).
			WithNext("choose the cluster that stays, stop the nodes of the other one, and keep their disks").
			WithPage("docs/operating/split-brain.md#after-a-recovery")
	}
	r.otherAt = time.Now()
}

// Findings reports another cluster that runs, and the recovered nodes that were refused lately. A refused node may be a drill's
// copy, which does the cluster no harm.
func (r *Refusals) Findings() (found []finding.Finding) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.otherAt) < twoClustersFor {
		found = append(found, r.other)
	}
	for _, id := range slices.Sorted(maps.Keys(r.last)) {
		if l := r.last[id]; time.Since(l.at) < showRefusalFor {
			found = append(found, finding.New(finding.RecoveredNodeRefused, "refused a recovered node %d (recovery number %d), which is a cluster of its own", id, l.number))
		}
	}
	return found
}
