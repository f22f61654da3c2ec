package inventory

import (
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/groups/coordinator/streams"
	"lockstep/kafkawire"
)

// consumerProtocol is the protocol type of classic groups that assign partitions. Kafka Connect's workers have another.
const consumerProtocol = "consumer"

type assignedMember struct {
	Member
	partitions []fsm.TP
}

func (s *Snapshot) membersOf(g *storedGroup) ([]assignedMember, error) {
	switch {
	case g.size() == 0:
		return nil, nil
	case g.members == nil:
		return s.classicMembers(g.generation)
	}
	return s.epochMembers(g.members)
}

// assign gives a member the partitions that exist, each once. A classic group's leader may have sent anything.
func (s *Snapshot) assign(m Member, partitions []fsm.TP) assignedMember {
	partitions = slices.DeleteFunc(partitions, func(tp fsm.TP) bool { return !s.has(tp) })
	slices.SortFunc(partitions, fsm.TP.Compare)
	partitions = slices.Compact(partitions)

	m.PartitionCount = new(len(partitions))
	return assignedMember{m, partitions}
}

func (s *Snapshot) classicMembers(g *consumers.Generation) ([]assignedMember, error) {
	roster, err := g.Roster()
	if err != nil {
		return nil, err
	}

	assignments, err := g.Assignments()
	if err != nil {
		return nil, err
	}

	all := make([]assignedMember, len(roster.Members))
	for i, m := range roster.Members {
		all[i].Member = Member{ID: m.ID, InstanceID: m.Instance, ClientID: m.ClientID, Host: m.ClientHost}
		if roster.ProtocolType != consumerProtocol || i >= len(assignments) {
			continue
		}

		if partitions, readable := s.readAssignment(assignments[i]); readable {
			all[i] = s.assign(all[i].Member, partitions)
		}
	}
	return all, nil
}

func (s *Snapshot) readAssignment(raw []byte) (partitions []fsm.TP, readable bool) {
	assignment, err := kafkawire.ReadAssignment(raw)
	if err != nil {
		return nil, false
	}

	for _, t := range assignment.Topics {
		for _, number := range t.Partitions {
			partitions = append(partitions, s.partition(t.Topic, number))
		}
	}
	return partitions, true
}

func (s *Snapshot) epochMembers(stored *consumers.ModernMembers) ([]assignedMember, error) {
	members, err := stored.All()
	if err != nil {
		return nil, err
	}

	if stored.Topology != nil {
		if err := s.tasksToPartitions(stored.Topology, members); err != nil {
			return nil, err
		}
	}

	all := make([]assignedMember, len(members))
	for i, m := range members {
		all[i] = s.assign(Member{ID: m.ID, InstanceID: m.Instance, ClientID: m.ClientID, Host: m.ClientHost}, m.Assigned)
	}
	return all, nil
}

// tasksToPartitions replaces the tasks of a streams group's members by the partitions that their active tasks read.
func (s *Snapshot) tasksToPartitions(encoded []byte, members []consumers.ModernMember) error {
	topology, err := streams.ReadTopology(encoded)
	if err != nil {
		return err
	}

	inputs := make(map[fsm.TP][]fsm.TP)
	for _, name := range topology.Inputs() {
		t := s.topics[name]
		if t == nil {
			continue
		}

		for number := range t.Opened {
			task, _ := topology.TaskOf(name, number)
			inputs[task] = append(inputs[task], fsm.TP{Topic: t.ID, Partition: number})
		}
	}

	for i := range members {
		var partitions []fsm.TP
		for _, task := range members[i].Assigned {
			partitions = append(partitions, inputs[task]...)
		}
		members[i].Assigned = partitions
	}
	return nil
}
