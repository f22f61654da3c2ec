package monitor

import (
	"maps"
	"slices"
	"sync"

	"lockstep/fsm"
	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/finding"
)

// Builds below feature level fsm.CoordinatorLevel let their brokers coordinate consumer groups, which this build cannot
// interoperate with. The nodes' handshake does not reveal such a build; only its periodic announcements do. It stays in the Raft
// groups, because it still replicates records safely, and excluding it could cost the majority.

// upgradeWays describes the supported upgrade paths from such a build.
const upgradeWays = "either stop all nodes and start them all with the new build, " +
	"or upgrade node by node to release 0.2.0 (build 5ecf3f4) first, and then to the new build"

// outdatedNodes remembers which outdated processes have been told to upgrade.
type outdatedNodes struct {
	mu       sync.Mutex
	notified map[int32]string // the process, by node
}

// firstSeen says whether the process of an announcement is seen for the first time.
func (o *outdatedNodes) firstSeen(a *Announcement) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if process, ok := o.notified[a.Node]; ok && process == a.Process {
		return false
	}
	if o.notified == nil {
		o.notified = make(map[int32]string)
	}
	o.notified[a.Node] = a.Process
	return true
}

// outdatedReason says what to do about a node, empty if its build is compatible with this one.
func (m *Monitor) outdatedReason(a *Announcement) string {
	if a.FeatureLevel >= fsm.CoordinatorLevel || fsm.FeatureLevel-m.cfg.UnknownLevels < fsm.CoordinatorLevel {
		return ""
	}
	if m.node.FeatureLevel() >= fsm.CoordinatorLevel {
		return "node " + itoa(a.Node) + " runs a build that is too old for this cluster" + advice.Next + "start it with the build of the other nodes"
	}
	return "node " + itoa(a.Node) + " runs a build that is too old to serve consumer groups together with the new build of node " +
		itoa(m.cfg.Self) + advice.Next + upgradeWays
}

// tellIfOutdated logs the upgrade advice on this node and on the outdated node, once per process.
func (m *Monitor) tellIfOutdated(a *Announcement) {
	if why := m.outdatedReason(a); why != "" && m.outdated.firstSeen(a) {
		m.log.Error("a node's build is too old", "node", a.Node, "version", a.Version, "reason", why)
		m.node.RejectWithMessage(a.Node, why) // that peer logs it
	}
}

// outdatedProblem returns the problem that this node announces while an older build blocks the feature level. The older build
// shows it in its status, and assigns this node no consumer groups.
func (m *Monitor) outdatedProblem(announced map[int32]*Announcement) finding.Reason {
	if m.node.FeatureLevel() >= fsm.CoordinatorLevel {
		return finding.Reason{}
	}
	for _, id := range slices.Sorted(maps.Keys(announced)) {
		if why := m.outdatedReason(announced[id]); why != "" {
			return finding.Because(finding.OldRelease, why)
		}
	}
	return finding.Reason{}
}
