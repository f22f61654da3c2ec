package admin

import (
	"fmt"
	"net/http"
	"slices"

	"lockstep/internal/cluster/status"
)

// needsBroker rejects the request on a witness.
func (s *Server) needsBroker(handle http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if s.node.IsWitness(s.cfg.Self) {
			writeError(w, http.StatusConflict, fmt.Errorf("node %d is a witness, and has no broker: name another node with --admin", s.cfg.Self))
			return
		}
		handle(w, r)
	}
}

// votesEverywhere returns nil if the leaders of all Raft groups list a node as a voter.
func votesEverywhere(members []status.Member, id int32, groups int) error {
	votes := 0
	if i := slices.IndexFunc(members, func(m status.Member) bool { return m.ID == id }); i >= 0 {
		votes = len(members[i].Votes)
	}
	if votes < groups {
		return fmt.Errorf("the witness is known to vote in %d of %d Raft groups", votes, groups)
	}
	return nil
}

// collectWitness emits the metrics that exist only in a cluster with a witness.
func collectWitness(emit emit, st *status.Cluster) {
	if !slices.ContainsFunc(st.Nodes, func(n status.Node) bool { return n.Witness }) {
		return
	}
	wait := status.LogWait{Seconds: -1}
	if st.LogWait != nil {
		wait = *st.LogWait
	}
	emit("log_wait_percent", wait.Percent)
	emit("log_wait_seconds_left", wait.Seconds)
}
