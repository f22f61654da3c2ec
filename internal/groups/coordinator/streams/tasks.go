package streams

import (
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
)

// Tasks are stored as fsm.TP, like a consumer group's partitions. Topic is twice the subtopology's index, plus 1 for a standby.

// unknownSubtopology is the index used for a subtopology id that is not in the topology.
const unknownSubtopology = math.MaxInt32

func activeTask(subtopology int, partition int32) fsm.TP {
	return fsm.TP{Topic: 2 * uint64(subtopology), Partition: partition}
}

func subtopologyOf(task fsm.TP) int { return int(task.Topic / 2) }

func standbyOf(task fsm.TP) fsm.TP { return fsm.TP{Topic: task.Topic | 1, Partition: task.Partition} }

// ActiveOf returns the active task for a standby task, and an active task unchanged.
func ActiveOf(task fsm.TP) fsm.TP { return fsm.TP{Topic: task.Topic &^ 1, Partition: task.Partition} }

// TaskOf returns the active task that reads a partition.
func (t *Topology) TaskOf(topic string, partition int32) (fsm.TP, bool) {
	i, reads := t.readers[topic]
	return activeTask(i, partition), reads
}

// OwnedTasks returns the sorted tasks that a heartbeat reports as owned, or nil if it omits them.
func (t *Topology) OwnedTasks(req *kmsg.StreamsGroupHeartbeatRequest) []fsm.TP {
	if req.ActiveTasks == nil {
		return nil
	}
	all := []fsm.TP{}
	for role, tasks := range [][]kmsg.TaskIDs{req.ActiveTasks, req.StandbyTasks} {
		for _, ids := range tasks {
			i, known := t.byID[ids.SubtopologyID]
			if !known {
				i = unknownSubtopology
			}
			for _, n := range ids.Partitions {
				all = append(all, fsm.TP{Topic: 2*uint64(i) + uint64(role), Partition: n})
			}
		}
	}
	slices.SortFunc(all, fsm.TP.Compare)
	return slices.Compact(all)
}

// checkOwned refuses tasks that do not exist.
func (p *Plan) checkOwned(req *kmsg.StreamsGroupHeartbeatRequest) *Refusal {
	for _, ids := range slices.Concat(req.ActiveTasks, req.StandbyTasks, req.WarmupTasks) {
		i, known := p.byID[ids.SubtopologyID]
		if !known {
			return refusalf(kerr.InvalidRequest, "Subtopology %.100s does not exist in the topology.", ids.SubtopologyID)
		}
		for _, n := range ids.Partitions {
			if n < 0 || n >= p.taskCount(i) {
				return refusalf(kerr.InvalidRequest, "Task %d for subtopology %.100s is invalid. Number of tasks for this subtopology: %d",
					n, ids.SubtopologyID, p.taskCount(i))
			}
		}
	}
	return nil
}

// toAssignment converts sorted tasks to the protocol's format. No list in the result is nil.
func (t *Topology) toAssignment(tasks []fsm.TP) kmsg.StreamsAssignment {
	a := kmsg.StreamsAssignment{ActiveTasks: []kmsg.TaskIDs{}, StandbyTasks: []kmsg.TaskIDs{}, WarmupTasks: []kmsg.TaskIDs{}}
	for i, task := range tasks {
		list := &a.StandbyTasks
		if task == ActiveOf(task) {
			list = &a.ActiveTasks
		}
		if i == 0 || tasks[i-1].Topic != task.Topic {
			*list = append(*list, kmsg.TaskIDs{SubtopologyID: t.subtopologies[subtopologyOf(task)].SubtopologyID})
		}
		last := &(*list)[len(*list)-1]
		last.Partitions = append(last.Partitions, task.Partition)
	}
	return a
}
