package aclsync

import (
	"testing"

	"lockstep/kafkawire"
)

func TestWhatWasSetOnAnyBrokerIsKnown(t *testing.T) {
	own, theirs := kafkawire.Quota{UserIs: kafkawire.NameDefault, Key: "producer_byte_rate"}, kafkawire.Quota{UserIs: kafkawire.NameGiven, User: "a = b", Key: "consumer_byte_rate"}
	other := newUserWorld(t, mustKeys(t, keyA), nil)
	other.broker.edit(func() { other.broker.users[user("carol")], other.broker.quotas[theirs] = "x", 5 })
	w := newUserWorld(t, mustKeys(t, keyA), map[int32]*Enforcer{2: other.access})
	w.finds(`"carol"`, "consumer_byte_rate")
	w.alter(password("replicated", "x"))
	w.broker.edit(func() { w.broker.users[user("dave")], w.broker.quotas[own] = "x", 5 })
	got, err := w.access.ReadDirectRules(t.Context())
	if err != nil || !got.HasUser("carol") || !got.HasUser("dave") || got.HasUser("replicated") || !got.HasQuota(own) || !got.HasQuota(theirs) {
		t.Errorf("%v, %v", got, err)
	}
}
