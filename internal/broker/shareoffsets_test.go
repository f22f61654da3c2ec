package broker

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/brokertest"
)

// After its restart Kafka first tells no start offset. Then it tells an old one, and a lag of 0.
func TestShareGroupIsReadWhenItsCoordinatorHasLoaded(t *testing.T) {
	c, addr := brokertest.New(t, kfake.SeedTopics(1, "jobs"))
	loading := 3
	c.Control(func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		switch resp := req.ResponseKind().(type) {
		case *kmsg.ApiVersionsResponse:
			for key, versions := range usable {
				resp.ApiKeys = append(resp.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: int16(key), MaxVersion: versions[1]})
			}
			return resp, nil, true
		case *kmsg.ListGroupsResponse:
			resp.Groups = []kmsg.ListGroupsResponseGroup{{Group: "workers", ProtocolType: ShareProtocol}}
			return resp, nil, true
		case *kmsg.DescribeShareGroupOffsetsResponse:
			p := kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{StartOffset: 7}
			if loading > 0 {
				p.StartOffset, p.Lag = -1, -1
			}
			resp.Groups = []kmsg.DescribeShareGroupOffsetsResponseGroup{{Topics: []kmsg.DescribeShareGroupOffsetsResponseGroupTopic{
				{Topic: "jobs", Partitions: []kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{p}}}}}
			return resp, nil, true
		case *kmsg.ReadShareGroupStateSummaryResponse:
			loading--
			resp.Topics = []kmsg.ReadShareGroupStateSummaryResponseTopic{{Partitions: []kmsg.ReadShareGroupStateSummaryResponseTopicPartition{
				{ErrorCode: kerr.CoordinatorLoadInProgress.Code}}}}
			return resp, nil, true
		case *kmsg.ListOffsetsResponse:
			resp.Topics = []kmsg.ListOffsetsResponseTopic{{Topic: "jobs", Partitions: []kmsg.ListOffsetsResponseTopicPartition{{Offset: 400}}}}
			return resp, nil, true
		}
		return nil, nil, false
	})
	got, err := newAdmin(t, addr).TopicOffsets(brokertest.Context(t), "jobs", 1)
	if err != nil || len(got) != 1 || got[0] != (GroupOffset{Group: "workers", Share: true, Offset: 400}) || loading > 0 {
		t.Errorf("%+v, %v; it is still loading: %t", got, err, loading > 0)
	}
}

// The log has the offsets from 10 to 100.
func TestWhereAShareGroupContinues(t *testing.T) {
	for name, c := range map[string]struct {
		start, lag int64
		reset      string
		want       GroupOffset
	}{
		"all is done":                  {20, 0, "latest", GroupOffset{Offset: 100}},
		"some is done":                 {20, 50, "latest", GroupOffset{Offset: 20, Again: 30}},
		"nothing is done":              {20, 80, "latest", GroupOffset{Offset: 20}},
		"a broker that tells no lag":   {0, -1, "latest", GroupOffset{Offset: 0, Again: 90}},
		"no acknowledgement, latest":   {-1, -1, "latest", GroupOffset{Offset: 100, Guessed: true}},
		"no acknowledgement, by time":  {-1, -1, "by_duration:PT1H", GroupOffset{Offset: -1, Guessed: true}},
		"no acknowledgement, earliest": {-1, -1, "earliest", GroupOffset{Offset: -1}},
	} {
		c.want.Share = true
		if got := continueAt(c.start, c.lag, 10, 100, c.reset); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
	if got := continueAt(-1, -1, 100, 100, "latest"); got.Guessed || got.Offset != 100 {
		t.Errorf("in an empty log: %+v", got)
	}
}

// Kafka 4.0 has group configs, and none of streams groups. To try again would not help.
func TestUnknownGroupConfigIsUnsupported(t *testing.T) {
	for message, want := range map[string]bool{"Unknown group config name: streams.num.standby.replicas": true, "must be greater than 1": false} {
		c, addr := brokertest.New(t)
		c.ControlKey(int16(kmsg.AlterConfigs), func(req kmsg.Request) (kmsg.Response, error, bool) {
			return &kmsg.AlterConfigsResponse{Version: req.GetVersion(),
				Resources: []kmsg.AlterConfigsResponseResource{{ErrorCode: kerr.InvalidConfig.Code, ErrorMessage: &message}}}, nil, true
		})
		if err := newAdmin(t, addr).ReplaceGroupConfig(brokertest.Context(t), "app", nil); err == nil || errors.Is(err, ErrUnsupported) != want {
			t.Errorf("%s: %v", message, err)
		}
	}
}
