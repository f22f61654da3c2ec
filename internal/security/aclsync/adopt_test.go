package aclsync

import (
	"context"
	"testing"

	"lockstep/fsm"
	"lockstep/kafkawire"
)

func (c *accessCatalog) CreateACLs(_ context.Context, acls []kafkawire.ACL) error {
	c.commit(fsm.KindCreateACLs, fsm.CreateACLs{ACLs: acls})
	return nil
}

func (c *accessCatalog) AlterQuotas(_ context.Context, changes []kafkawire.QuotaChange) error {
	c.commit(fsm.KindAlterQuotas, fsm.AlterQuotas{Changes: changes})
	return nil
}

func TestTheBrokersRulesAreAdopted(t *testing.T) {
	w := newAccessWorld(t)
	w.running.Stop() // the broker keeps what the catalog has deleted
	acls, quota := readACL("kept", "revoked"), kafkawire.Quota{UserIs: kafkawire.NameGiven, User: "alice", Key: "producer_byte_rate"}
	w.catalog.commit(fsm.KindDeleteACLs, fsm.DeleteACLs{ACLs: acls[1:]})
	w.broker.edit(func() {
		w.broker.acls[acls[0]], w.broker.acls[acls[1]] = true, true
		w.broker.quotas[quota], w.broker.quotas[w.access.ownQuotas()[0]] = 1000, 5
	})
	if err := w.access.Adopt(t.Context(), w.catalog); err != nil {
		t.Fatal(err)
	}
	got := w.catalog.g.Catalog.Access
	if kept := got.ACLs[acls[0]]; kept.Revision == 0 || kept.Deleted || !got.ACLs[acls[1]].Deleted || len(got.Quotas) != 1 || got.Quotas[quota].Value != 1000 {
		t.Errorf("the catalog has %v and %v", got.ACLs, got.Quotas)
	}
}
