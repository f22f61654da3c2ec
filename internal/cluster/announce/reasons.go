package announce

import "lockstep/internal/sys/finding"

// Reason returns why the node does not take part in the cluster, or the zero value.
func (a *Announcement) Reason() finding.Reason { return finding.Because(a.ProblemKind, a.Problem) }

// Rejection returns why the node rejects a peer, or the zero value.
func (a *Announcement) Rejection(peer int32) finding.Reason {
	return finding.Because(a.RejectedKinds[peer], a.RejectedPeers[peer])
}

// SetReason sets what Reason returns.
func (a *Announcement) SetReason(why finding.Reason) {
	a.ProblemKind = why.Kind
	a.Problem = why.Text
}

// SetRejections sets what Rejection returns.
func (a *Announcement) SetRejections(rejected map[int32]finding.Reason) {
	a.RejectedKinds = make(map[int32]finding.Kind, len(rejected))
	a.RejectedPeers = make(map[int32]string, len(rejected))
	for id, why := range rejected {
		a.RejectedKinds[id] = why.Kind
		a.RejectedPeers[id] = why.Text
	}
}
