package announce

import (
	"encoding/json"
	"testing"

	"lockstep/internal/sys/finding"
)

func TestAnnouncedReasonsKeepTheirKinds(t *testing.T) {
	why := finding.Because(finding.NotVoting, "its topic is called members replace")
	var sent, got Announcement
	sent.SetReason(why)
	sent.SetRejections(map[int32]finding.Reason{2: why})

	raw, err := json.Marshal(&sent)
	if err != nil || json.Unmarshal(raw, &got) != nil {
		t.Fatalf("%s, %v", raw, err)
	}
	if got.Reason() != why || got.Rejection(2) != why || got.Rejection(3) != (finding.Reason{}) {
		t.Errorf("%s is read as %v and %v", raw, got.Reason(), got.Rejection(2))
	}
}
