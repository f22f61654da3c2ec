package verify

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
)

// noteQuarantines asks each node which replicas it has quarantined. They are still compared, to show where they differ, but the
// partition never counts as identical.
func (r *run) noteQuarantines(ctx context.Context) error {
	for _, n := range r.nodes {
		st, _, err := r.client.Status(ctx, n.addr)
		if err != nil {
			return fmt.Errorf("node %d: %w", n.id, err)
		}
		for _, g := range st.Groups {
			for _, m := range g.Members {
				if m.Node != n.id {
					continue
				}
				for tp := range replicastate.Set(m.QuarantinedByTopic).All() { // the list with the reasons is capped
					r.noteQuarantine(n.id, &apply.PartitionStatus{TopicID: tp.Topic, Partition: tp.Partition, State: replicastate.Quarantined,
						Reason: "that node's log has the reason"})
				}
				for i := range m.Offline {
					r.noteQuarantine(n.id, &m.Offline[i])
				}
			}
		}
	}
	for _, p := range r.sorted() {
		for _, id := range slices.Sorted(maps.Keys(p.Quarantined)) {
			p.run.problem("node %d quarantines its replica: %s", id, p.Quarantined[id])
		}
	}
	return nil
}

func (r *run) noteQuarantine(node int32, s *apply.PartitionStatus) {
	p := r.parts[key{s.TopicID, s.Partition}]
	if p == nil || !s.State.IsQuarantined() {
		return
	}
	if p.Quarantined == nil {
		p.Quarantined = make(map[int32]string)
	}
	p.Quarantined[node] = s.Reason
	if p.Result == Identical || p.Result == Behind {
		p.Result = Quarantined
	}
}
