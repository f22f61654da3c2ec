package server

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

// groupFixture is a proxy that coordinates every group, and a topic.
func groupFixture(t *testing.T) (*fixture, *rawClient) {
	f := newFixture(t, nil)
	f.createTopic("orders", 2, nil)
	return f, f.dial()
}

func commitOf(group string, generation int32, topic string, offsets ...int64) *kmsg.OffsetCommitRequest {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.Generation = group, generation
	t := kmsg.NewOffsetCommitRequestTopic()
	t.Topic = topic
	for n, offset := range offsets {
		p := kmsg.NewOffsetCommitRequestTopicPartition()
		p.Partition, p.Offset, p.Metadata = int32(n), offset, new("note")
		t.Partitions = append(t.Partitions, p)
	}
	req.Topics = append(req.Topics, t)
	return req
}

// fetchAll reads everything that a group has committed, as text.
func fetchAll(c *rawClient, version int16, group string) string {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Group, req.Topics = group, nil
	g := kmsg.NewOffsetFetchRequestGroup()
	g.Group, g.Topics = group, nil
	req.Groups = append(req.Groups, g)
	resp := do[*kmsg.OffsetFetchResponse](c, version, req)
	topics, code := resp.Topics, resp.ErrorCode
	if version >= 8 {
		topics, code = plainTopics(resp.Groups[0].Topics), resp.Groups[0].ErrorCode
	}
	if code != 0 {
		return kerr.ErrorForCode(code).Error()
	}
	var out []string
	for _, t := range topics {
		for _, p := range t.Partitions {
			out = append(out, fmt.Sprintf("%s/%d=%d %s %d", t.Topic, p.Partition, p.Offset, *p.Metadata, p.ErrorCode))
		}
	}
	return fmt.Sprint(out)
}

// TestOffsetsAreReadFromTheCatalog, whatever the broker remembers of the group.
func TestOffsetsAreReadFromTheCatalog(t *testing.T) {
	f, c := groupFixture(t)
	stale := commitOf("g", -1, "orders", 1, 1)
	stale.SetVersion(8)
	if _, err := roundTrip[*kmsg.OffsetCommitResponse](f.upstream, stale); err != nil {
		t.Fatal(err)
	}
	for version := int16(2); version <= 9; version++ {
		if got := fetchAll(c, version, "g"); got != "[]" {
			t.Errorf("v%d: only the broker has offsets: %s", version, got)
		}
	}
	do[*kmsg.OffsetCommitResponse](c, 8, commitOf("g", -1, "orders", 5, 77))
	for version := int16(2); version <= 9; version++ {
		if got := fetchAll(c, version, "g"); got != "[orders/0=5 note 0 orders/1=77 note 0]" {
			t.Errorf("v%d: %s", version, got)
		}
	}
	catalog := f.cluster.coordinated()
	catalog.mu.Lock()
	catalog.err = errors.New("no leader")
	catalog.mu.Unlock()
	for version := int16(2); version <= 9; version++ {
		if got := fetchAll(c, version, "g"); got != kerr.NotCoordinator.Error() {
			t.Errorf("v%d, without a catalog: %s", version, got)
		}
	}
}

// TestGroupsOfTheCatalog: consumer groups that only the catalog knows are listed, described and
// deleted.
func TestGroupsOfTheCatalog(t *testing.T) {
	f, c := groupFixture(t)
	const ours, both, ghost = "in-the-catalog", "in-both", "at-the-broker"
	for _, g := range []string{ours, both} {
		do[*kmsg.OffsetCommitResponse](c, 8, commitOf(g, -1, "orders", 7, 8))
	}
	for _, g := range []string{both, ghost} {
		stale := commitOf(g, -1, "orders", 1)
		stale.SetVersion(8)
		if _, err := roundTrip[*kmsg.OffsetCommitResponse](f.upstream, stale); err != nil {
			t.Fatal(err)
		}
	}
	list := func(version int16, states ...string) string {
		req := kmsg.NewPtrListGroupsRequest()
		req.StatesFilter = states
		var listed []string
		for _, g := range do[*kmsg.ListGroupsResponse](c, version, req).Groups {
			listed = append(listed, g.Group)
		}
		slices.Sort(listed)
		return fmt.Sprint(listed)
	}
	want := []string{ours, both}
	slices.Sort(want)
	for version := int16(0); version <= 5; version++ {
		if got := list(version); got != fmt.Sprint(want) {
			t.Errorf("v%d lists %s, want %v", version, got, want)
		}
	}
	if got := list(4, "Stable"); got != "[]" {
		t.Errorf("stable groups: %s", got)
	}
	describe := kmsg.NewPtrDescribeGroupsRequest()
	describe.Groups = []string{ours, both, ghost}
	for version := int16(0); version <= 5; version++ {
		for _, g := range do[*kmsg.DescribeGroupsResponse](c, version, describe).Groups {
			if want := map[string]string{ours: "Empty", both: "Empty", ghost: "Dead"}[g.Group]; g.State != want {
				t.Errorf("v%d: %s is %s, want %s", version, g.Group, g.State, want)
			}
		}
	}
	del := kmsg.NewPtrOffsetDeleteRequest()
	del.Group = ours
	dt := kmsg.NewOffsetDeleteRequestTopic()
	dt.Topic, dt.Partitions = "orders", []kmsg.OffsetDeleteRequestTopicPartition{{Partition: 1}}
	del.Topics = append(del.Topics, dt)
	if resp := do[*kmsg.OffsetDeleteResponse](c, 0, del); resp.ErrorCode != 0 || resp.Topics[0].Partitions[0].ErrorCode != 0 {
		t.Errorf("offset delete: %+v", resp)
	}
	if got := fetchAll(c, 8, ours); got != "[orders/0=7 note 0]" {
		t.Errorf("after the offset delete: %s", got)
	}
	groups := kmsg.NewPtrDeleteGroupsRequest()
	groups.Groups = []string{ours, both}
	for _, g := range do[*kmsg.DeleteGroupsResponse](c, 1, groups).Groups {
		if g.ErrorCode != 0 {
			t.Errorf("delete %s: code %d", g.Group, g.ErrorCode)
		}
	}
	if got := list(3); got != "[]" {
		t.Errorf("after the delete: %s", got)
	}
	groups.Groups = []string{ours}
	if code := do[*kmsg.DeleteGroupsResponse](c, 1, groups).Groups[0].ErrorCode; code != kerr.GroupIDNotFound.Code {
		t.Errorf("deleted twice: code %d", code)
	}
}

// TestCoordinatorThatIsNotReady: a node does not coordinate while it hears nothing of the catalog.
func TestCoordinatorThatIsNotReady(t *testing.T) {
	f, c := groupFixture(t)
	f.cluster.update(func(v *proxy.View) { v.CatalogReady = false })
	for key, row := range groupRequests("g") {
		want := kerr.CoordinatorNotAvailable.Code
		if key == kmsg.OffsetFetch {
			want = kerr.NotCoordinator.Code
		}
		if got := row.code(do[kmsg.Response](c, apiOf(t, key).Max, row.req)); got != want {
			t.Errorf("%s: code %d, want %d", key.Name(), got, want)
		}
	}
}

// plainTopics turns the form of version 8 into that of the earlier ones.
func plainTopics(in []kmsg.OffsetFetchResponseGroupTopic) (out []kmsg.OffsetFetchResponseTopic) {
	for _, t := range in {
		plain := kmsg.OffsetFetchResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			plain.Partitions = append(plain.Partitions, kmsg.OffsetFetchResponseTopicPartition(p))
		}
		out = append(out, plain)
	}
	return out
}
