package clientview

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/replica/replicastate"
)

// heldForSpools returns all partitions whose producers wait for a copy.
func heldForSpools(announced map[int32]*announce.Announcement) replicastate.Set {
	var held []fsm.TP
	for id, a := range announced {
		for g := range a.Groups {
			held = append(held, announce.HeldForSpool(uint32(g), id, announced)...)
		}
	}
	return replicastate.SetOf(held...)
}

// CopyAwaited reports whether producers wait for a copy to this node's broker. defaults returns the default topic configs. Any
// goroutine.
func (pb *Publisher) CopyAwaited(defaults func() map[string]string) bool {
	announced := pb.monitor.Announcements()
	own := announced[pb.cfg.Self]
	if own == nil {
		return false
	}

	copies := false
	for i := range own.Groups {
		rep := &own.Groups[i]
		logFull := rep.Log.Room != nil && rep.Log.Room.Bytes < 0
		if rep.Copies() && (rep.Leading || logFull) || len(announce.HeldForSpool(rep.Group, own.Node, announced)) > 0 {
			return true
		}
		copies = copies || rep.Copies()
	}
	return copies && neededInSync(pb.published.Get(), defaults()[kafkaconfig.MinInSyncReplicas])
}

// neededInSync reports whether a partition is below its min.insync.replicas while this node is not in sync.
func neededInSync(pub *Published, byDefault string) bool {
	for _, t := range pub.Degraded() {
		least, err := strconv.Atoi(strings.TrimSpace(cmp.Or(t.Config[kafkaconfig.MinInSyncReplicas], byDefault)))
		if err != nil {
			continue
		}

		for _, p := range t.Partitions {
			if inSync, all := p.Copies(); inSync < min(least, all) && !slices.Contains(p.ISR, pub.View.Self) {
				return true
			}
		}
	}
	return false
}
