package status

import (
	"strings"
	"testing"

	"lockstep/internal/cluster/announce"
)

// Node 3 is a witness, and node 4 runs a build that tells nothing.
func TestDifferentSettingsAreNamed(t *testing.T) {
	var s Cluster
	s.addDifferentSettings(map[int32]*announce.Announcement{
		1: {Settings: "raft.heartbeat_timeout=5s\nreads=leader"}, 2: {Settings: "raft.heartbeat_timeout=500ms\nreads=leader"},
		3: {Settings: "raft.heartbeat_timeout=500ms"}, 4: {}})
	if got := s.Warnings(); len(got) != 1 || !strings.HasPrefix(got[0], "raft.heartbeat_timeout differs (5s on node 1, 500ms on node 2, 500ms on node 3)") {
		t.Errorf("%q", got)
	}
}
