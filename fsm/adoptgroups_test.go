package fsm

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/consumers"
	"lockstep/kafkawire"
)

func atRestoreLevel(t *testing.T) *machine {
	m := newMachine(t, CatalogGroup)
	m.want("the level", Control(KindRaiseFeatureLevel, RaiseFeatureLevel{Level: RestoreLevel, Seed: 1}), Done, 0)
	return m
}

// readByMany reserves a name, and returns an adoption with the offsets of 30 consumer groups and a share group.
func readByMany(m *machine) AdoptTopic {
	id := m.want("reserve", Control(KindReserveTopic, ReserveTopic{Name: "a"}), Done, 0).Topic
	a := AdoptTopic{Topic: id, Name: "a", Groups: 1, Adopted: &Adopted{Sources: []string{"h"}, Partitions: make([]AdoptedPartition, 20)}}
	for p := range int32(20) {
		a.Offsets = append(a.Offsets, AdoptedOffset{Group: []byte("share"), Partition: p, Share: true})
		for g := range 30 {
			a.Offsets = append(a.Offsets, AdoptedOffset{Group: fmt.Append(nil, "g\xff", g), Partition: p, Offset: int64(g), Metadata: fmt.Append(nil, p)})
		}
		a.GroupConfigs = append(a.GroupConfigs, consumers.GroupConfig{Group: fmt.Append(nil, "c", p), Set: map[string]string{"k": "v"}})
	}
	return a
}

func TestOffsetsInPartsComeWithTheirTopic(t *testing.T) {
	whole, m := atRestoreLevel(t), atRestoreLevel(t)
	one := readByMany(whole)
	if one.InParts(1<<20) != nil {
		t.Error("what fits one entry is divided")
	}
	whole.want("at once", Control(KindAdoptTopic, one), Done, 0)

	const partBytes = 700
	a := readByMany(m)
	for _, part := range a.InParts(partBytes) {
		if cmd := Control(KindAdoptGroups, part); cmd.Size() > 2*partBytes || m.applyOne(cmd).Verdict != Done {
			t.Fatalf("a part of %d bytes", cmd.Size())
		}
	}
	m.Group = reload(t, m.Group)
	if size, _ := m.Size(); len(m.Catalog.Consumers.Groups)+len(m.Catalog.Consumers.Configs)+len(a.Offsets) > 0 || size < len(m.Encode()) {
		t.Fatalf("before the adoption: %d groups, %d offsets left, %d bytes estimated", len(m.Catalog.Consumers.Groups), len(a.Offsets), size)
	}
	m.want("adopt", Control(KindAdoptTopic, a), Done, 0)
	got, want := m.Catalog.Consumers, whole.Catalog.Consumers
	if len(got.Groups) != 31 || len(got.Shared("share")[a.Topic].Starts) != 20 || len(got.Configs) != 20 || len(m.Catalog.names.reserved.groups) > 0 {
		t.Errorf("%d groups, %d with configs", len(got.Groups), len(got.Configs))
	}
	for name, g := range want.Groups {
		if fmt.Sprint(got.Groups[name].Offsets) != fmt.Sprint(g.Offsets) {
			t.Errorf("group %q has %v, want %v", name, got.Groups[name].Offsets, g.Offsets)
		}
	}
}

func TestPartsEndWithTheirReservation(t *testing.T) {
	m := atRestoreLevel(t)
	a := readByMany(m)
	part := Control(KindAdoptGroups, a.InParts(700)[0])
	m.want("a part", part, Done, 0)
	again := readByMany(m)
	m.want("a late part", part, Rejected, CodeNotReserved)
	again.Offsets = nil
	m.want("adopt", Control(KindAdoptTopic, again), Done, 0)
	if c := reload(t, m.Group).Catalog; len(c.Consumers.Groups)+len(c.names.reserved.groups) > 0 {
		t.Errorf("the first attempt has left %d groups and %d parts", len(c.Consumers.Groups), len(c.names.reserved.groups))
	}
}

func TestRestoresCommandsNeedTheirLevel(t *testing.T) {
	m := newMachine(t, CatalogGroup)
	m.want("a lower level", Control(KindRaiseFeatureLevel, RaiseFeatureLevel{Level: RestoreLevel - 1, Seed: 1}), Done, 0)
	m.want("a part", Control(KindAdoptGroups, AdoptGroups{Topic: readByMany(m).Topic}), Rejected, kerr.InvalidRequest.Code)
	m.want("rules", Control(KindRestoreAccess, RestoreAccess{}), Rejected, kerr.InvalidRequest.Code)
}

func TestRestoredRulesOnlyFillGaps(t *testing.T) {
	m := atRestoreLevel(t)
	user := func(name string, mechanism int8, sealed string) EncryptedUser {
		return EncryptedUser{User: kafkawire.User{Name: name, Mechanism: mechanism}, Encrypted: []byte(sealed)}
	}
	acls, quota := []kafkawire.ACL{{Name: "before"}, {Name: "after"}}, kafkawire.Quota{Key: "rate"}
	m.entry(0, Control(KindAlterUsers, AlterUsers{Changes: []EncryptedUser{user("alice", 1, "fresh"), user("alice", 2, ""), user("bob", 1, "")}}),
		Control(KindDeleteACLs, DeleteACLs{ACLs: acls[:1]}))
	restore := Control(KindRestoreAccess, RestoreAccess{PlanRevision: m.Catalog.Access.Revision, ACLs: acls, Quotas: []kafkawire.QuotaChange{{Quota: quota, Value: 1}},
		Users: []EncryptedUser{user("alice", 1, "leaked"), user("alice", 2, "leaked"), user("bob", 1, "old"), user("bob", 2, "old")}})
	m.entry(0, Control(KindDeleteACLs, DeleteACLs{ACLs: acls[1:]}), Control(KindAlterQuotas, AlterQuotas{Changes: []kafkawire.QuotaChange{{Quota: quota, Value: 2}}}))
	check := func(when, bob string) {
		t.Helper()
		m.want(when, restore, Done, 0)
		a := m.Catalog.Access
		sealed := func(name string) string {
			return a.Users[user(name, 1, "").User].Encrypted + "," + a.Users[user(name, 2, "").User].Encrypted
		}
		if sealed("alice") != "fresh," || sealed("bob") != bob || a.ACLs[acls[0]].Deleted || !a.ACLs[acls[1]].Deleted || a.Quotas[quota].Value != 2 {
			t.Errorf("%s: %+v", when, a)
		}
	}
	check("the first attempt", "old,old")
	m.entry(0, Control(KindAlterUsers, AlterUsers{Changes: []EncryptedUser{user("bob", 1, ""), user("bob", 2, "")}}))
	check("after a crash", ",")
}
