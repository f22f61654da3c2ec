package safety

import "lockstep/fsm"

// Replicas returns the nodes whose brokers should have a partition of a Raft group, and those that have all of it.
func (r *Report) Replicas(group uint32, tp fsm.TP) (all, complete []int32) {
	voters := r.groups[group].voters
	all = make([]int32, 0, len(voters))
	complete = make([]int32, 0, len(voters))

	for _, v := range voters {
		if !v.Witness {
			all = append(all, v.ID)
		}
		if v.has(tp) {
			complete = append(complete, v.ID)
		}
	}
	return all, complete
}
