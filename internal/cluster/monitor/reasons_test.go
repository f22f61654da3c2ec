package monitor

import (
	"encoding/json"
	"testing"

	"lockstep/internal/sys/finding"
)

func TestAnnouncedReasonsKeepTheirKinds(t *testing.T) {
	why := finding.Because(finding.NotVoting, "its topic is called members replace")
	var sent, got Announcement
	sent.setReason(why)
	sent.setRejections(map[int32]finding.Reason{2: why})

	raw, err := json.Marshal(&sent)
	if err != nil || json.Unmarshal(raw, &got) != nil {
		t.Fatalf("%s, %v", raw, err)
	}
	if got.Reason() != why || got.Rejection(2) != why || got.Rejection(3) != (finding.Reason{}) {
		t.Errorf("%s is read as %v and %v", raw, got.Reason(), got.Rejection(2))
	}
}

func TestReasonsOfAnOlderNodeGetKinds(t *testing.T) {
	const raw = `{"problem":"Raft group 1 has stood still on this node","strangers":{"2":"there are two clusters with one cluster.id: that of node 2"}}`
	var a Announcement
	if err := json.Unmarshal([]byte(raw), &a); err != nil || a.Reason().Kind != finding.StandsStill || a.Rejection(2).Kind != finding.TwoClusters {
		t.Errorf("%v and %v, %v", a.Reason(), a.Rejection(2), err)
	}
}
