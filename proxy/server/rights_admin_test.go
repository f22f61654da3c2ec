package server

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/proxy"
	"lockstep/proxy/rights"
)

// TestDeniedFirst: a client without the permission to a topic does not learn whether it exists, which
// node leads it, or what is wrong with the request.
func TestDeniedFirst(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("hidden", 2, nil)
	f.createTopic("moved", 1, nil)
	f.cluster.setLeader("moved", 0, 2)
	f.judge(nil)
	c := f.dial()
	denied := kerr.TopicAuthorizationFailed.Code
	produce := func(change func(*kmsg.ProduceRequest)) []int16 {
		req := produceTo("hidden", 0, batchOf("a"))
		change(req)
		var codes []int16
		for _, p := range do[*kmsg.ProduceResponse](c, 9, req).Topics[0].Partitions {
			codes = append(codes, p.ErrorCode)
		}
		return codes
	}
	for what, change := range map[string]func(*kmsg.ProduceRequest){
		"acks 2":               func(q *kmsg.ProduceRequest) { q.Acks = 2 },
		"a transaction's name": func(q *kmsg.ProduceRequest) { q.TransactionID = new("x") },
		"a partition twice": func(q *kmsg.ProduceRequest) {
			q.Topics[0].Partitions = append(q.Topics[0].Partitions, q.Topics[0].Partitions[0])
		},
	} {
		if got := produce(change); slices.ContainsFunc(got, func(code int16) bool { return code != denied }) {
			t.Errorf("Produce, %s: %v", what, got)
		}
	}
	fetch := do[*kmsg.FetchResponse](c, 12, fetchOf(0, fetchPart{name: "moved"}, fetchPart{name: "ghost"}, fetchPart{name: "hidden", partition: 99}))
	for key, p := range fetched(fetch) {
		if p.ErrorCode != denied {
			t.Errorf("Fetch of %v: code %d", key, p.ErrorCode)
		}
	}
	for _, replica := range []int32{-1, 5} {
		for _, name := range []string{"moved", "ghost"} {
			list := listOffsetsOf(name, 0, -1)
			list.ReplicaID = replica
			if got := do[*kmsg.ListOffsetsResponse](c, 7, list).Topics[0].Partitions[0].ErrorCode; got != denied {
				t.Errorf("ListOffsets of %s as %d: code %d", name, replica, got)
			}
		}
	}
}

// TestDeleteTopicsOfMissingTopics: a client that may describe a topic learns that it does not
// exist, also without the permission to delete it (ControllerApis.deleteTopics).
func TestDeleteTopicsOfMissingTopics(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("here", 1, nil)
	f.judge(map[string]int32{"here": rights.Describe, "ghost": rights.Describe})
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TopicNames = []string{"here", "ghost", "hidden"}
	var got []int16
	for _, topic := range do[*kmsg.DeleteTopicsResponse](f.dial(), 5, req).Topics {
		got = append(got, topic.ErrorCode)
	}
	denied := kerr.TopicAuthorizationFailed.Code
	if want := []int16{denied, kerr.UnknownTopicOrPartition.Code, denied}; !slices.Equal(got, want) {
		t.Errorf("codes %v, want %v", got, want)
	}
}

// TestCreatedTopicIsNotDescribed to a client that may create it, but not describe it.
func TestCreatedTopicIsNotDescribed(t *testing.T) {
	f := newFixture(t, nil)
	f.judge(map[string]int32{"blind": 1 << 5, "sighted": rights.DescribeConfigs})
	for name, want := range map[string]int16{"blind": kerr.TopicAuthorizationFailed.Code, "sighted": 0} {
		got := do[*kmsg.CreateTopicsResponse](f.dial(), 6, newTopicOf(name, 1, 1, setting("retention.ms", "86400000"))).Topics[0]
		if got.ErrorCode != 0 || got.ConfigErrorCode != want || (got.NumPartitions == 1) != (want == 0) || (len(got.Configs) == 1) != (want == 0) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

// TestSettingsOfOthersAreJudged: a client without the permission is told so, also about resources that
// no client can alter here.
func TestSettingsOfOthersAreJudged(t *testing.T) {
	for _, may := range []bool{false, true} {
		f := newFixture(t, nil)
		say := func(code int16) int16 {
			if may {
				return 0
			}
			return code
		}
		f.answer(kmsg.DescribeConfigs, func(req kmsg.Request) kmsg.Response {
			resp := req.ResponseKind().(*kmsg.DescribeConfigsResponse)
			for _, res := range req.(*kmsg.DescribeConfigsRequest).Resources {
				resp.Resources = append(resp.Resources, kmsg.DescribeConfigsResponseResource{
					ResourceType: res.ResourceType, ResourceName: res.ResourceName, ErrorCode: say(kerr.ClusterAuthorizationFailed.Code)})
			}
			return resp
		})
		f.answer(kmsg.IncrementalAlterConfigs, func(req kmsg.Request) kmsg.Response {
			if !req.(*kmsg.IncrementalAlterConfigsRequest).ValidateOnly {
				t.Error("the broker was asked in earnest")
			}
			resp := req.ResponseKind().(*kmsg.IncrementalAlterConfigsResponse)
			for _, res := range req.(*kmsg.IncrementalAlterConfigsRequest).Resources {
				out := kmsg.NewIncrementalAlterConfigsResponseResource()
				out.ResourceType, out.ResourceName, out.ErrorCode = res.ResourceType, res.ResourceName, say(kerr.GroupAuthorizationFailed.Code)
				resp.Resources = append(resp.Resources, out)
			}
			return resp
		})
		c := f.dial()
		describe := kmsg.NewPtrDescribeConfigsRequest()
		res := kmsg.NewDescribeConfigsRequestResource()
		res.ResourceType, res.ResourceName = kmsg.ConfigResourceTypeBroker, "5"
		describe.Resources = append(describe.Resources, res)
		want := kerr.InvalidRequest.Code
		if !may {
			want = kerr.ClusterAuthorizationFailed.Code
		}
		if got := do[*kmsg.DescribeConfigsResponse](c, 4, describe).Resources; len(got) != 1 || got[0].ErrorCode != want || got[0].ResourceName != "5" {
			t.Errorf("DescribeConfigs of another broker, may %t: %+v", may, got)
		}
		alter := kmsg.NewPtrIncrementalAlterConfigsRequest()
		group := kmsg.NewIncrementalAlterConfigsRequestResource()
		group.ResourceType, group.ResourceName = kmsg.ConfigResourceTypeGroupConfig, "g"
		alter.Resources = append(alter.Resources, group)
		if want = 0; !may {
			want = kerr.GroupAuthorizationFailed.Code
		}
		if got := do[*kmsg.IncrementalAlterConfigsResponse](c, 1, alter).Resources; len(got) != 1 || got[0].ErrorCode != want {
			t.Errorf("IncrementalAlterConfigs of a group, may %t: %+v", may, got)
		}
	}
}

// TestGroupsOfTheCatalogAreListed to clients that may describe the cluster, or the consumer group,
// although the broker does not know it.
func TestGroupsOfTheCatalogAreListed(t *testing.T) {
	for ops, want := range map[int32][]string{0: {"seen"}, rights.Describe: {"hidden", "seen"}} {
		f := newFixture(t, nil)
		f.ofCluster(ops)
		f.cluster.coordinated().addTopic(&proxy.Topic{ID: 1, Name: "orders", Partitions: make([]proxy.Partition, 1)})
		for _, group := range []string{"seen", "hidden"} {
			commit := consumers.OffsetCommit{Group: group, Epoch: 1, RetentionMs: -1, Offsets: []consumers.OffsetToCommit{{TP: fsm.TP{Topic: 1}, Offset: 5}}}
			f.cluster.coordinated().Propose(fsm.CommitCommand([]consumers.OffsetCommit{commit}), func(fsm.Result, error) {})
		}
		f.answer(kmsg.DescribeGroups, func(req kmsg.Request) kmsg.Response {
			resp := req.ResponseKind().(*kmsg.DescribeGroupsResponse)
			for _, name := range req.(*kmsg.DescribeGroupsRequest).Groups {
				g := kmsg.NewDescribeGroupsResponseGroup()
				g.Group, g.State = name, "Dead"
				if name == "hidden" {
					g.ErrorCode, g.State = kerr.GroupAuthorizationFailed.Code, ""
				}
				resp.Groups = append(resp.Groups, g)
			}
			return resp
		})
		var got []string
		for _, g := range do[*kmsg.ListGroupsResponse](f.dial(), 5, kmsg.NewPtrListGroupsRequest()).Groups {
			got = append(got, g.Group)
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("with the rights %d on the cluster: %q, want %q", ops, got, want)
		}
	}
}
