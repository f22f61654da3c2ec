package streams

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"maps"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// Endpoints tell interactive queries which host has which partition. They are never modified.
type Endpoints struct {
	all []kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpoint // never nil
	// epoch is a hash of the list. Members only compare it for equality, and a hash stays the same when the coordinator changes.
	epoch int32
}

// Endpoints returns the members' endpoints. Each host is listed once for all its threads, because Kafka Streams keeps only a
// host's last entry.
func (p *Plan) Endpoints(members []*consumers.ModernMember) *Endpoints {
	tasks := make(map[consumers.Endpoint][]fsm.TP)
	for _, m := range members {
		if at := m.Streams.Endpoint; at.Host != "" && p.inputs != nil {
			tasks[at] = append(tasks[at], m.Assigned...)
		}
	}
	e := &Endpoints{all: []kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpoint{}}
	hash := fnv.New32a()
	for _, at := range slices.SortedFunc(maps.Keys(tasks), func(a, b consumers.Endpoint) int {
		return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Port, b.Port))
	}) {
		one := kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpoint{UserEndpoint: kmsg.Endpoint{Host: at.Host, Port: at.Port}}
		active, standby := p.partitionsOf(tasks[at])
		for _, topic := range slices.Sorted(maps.Keys(active)) {
			one.ActivePartitions = append(one.ActivePartitions,
				kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpointActivePartition{Topic: topic, Partitions: active[topic]})
		}
		for _, topic := range slices.Sorted(maps.Keys(standby)) {
			one.StandbyPartitions = append(one.StandbyPartitions,
				kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpointStandbyPartition{Topic: topic, Partitions: standby[topic]})
		}
		e.all = append(e.all, one)
		_, _ = fmt.Fprint(hash, at, active, standby) // never fails, and prints maps in order
	}
	e.epoch = int32(hash.Sum32() & math.MaxInt32)
	return e
}

// partitionsOf returns the partitions that tasks read, by topic.
func (p *Plan) partitionsOf(tasks []fsm.TP) (active, standby map[string][]int32) {
	active = make(map[string][]int32)
	standby = make(map[string][]int32)
	slices.SortFunc(tasks, fsm.TP.Compare)
	for _, task := range tasks {
		byTopic := standby
		if task == ActiveOf(task) {
			byTopic = active
		}
		for _, in := range p.inputs[subtopologyOf(task)] {
			if task.Partition >= in.partitions {
				break
			}
			byTopic[in.topic] = append(byTopic[in.topic], task.Partition)
		}
	}
	return active, standby
}
