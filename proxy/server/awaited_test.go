package server

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func connWithTraffic() *conn {
	c := &conn{srv: &Server{metrics: &metrics{traffic: newTraffic([]Listener{{Name: "IN"}})}}}
	c.Listener = "IN"
	return c
}

func TestOnlyAClientThatKeepsAskingAwaitsLeaders(t *testing.T) {
	led := kmsg.MetadataResponseTopic{Partitions: []kmsg.MetadataResponseTopicPartition{{Leader: 2}, {Leader: -1}}}
	unknown := kmsg.MetadataResponseTopic{ErrorCode: kerr.UnknownTopicOrPartition.Code}
	for name, tt := range map[string]struct {
		gap    time.Duration
		topics []kmsg.MetadataResponseTopic
		want   []int32
	}{
		"a start":           {10 * time.Millisecond, []kmsg.MetadataResponseTopic{led}, nil},
		"retries":           {500 * time.Millisecond, []kmsg.MetadataResponseTopic{led}, []int32{2}},
		"timeouts":          {10 * time.Second, []kmsg.MetadataResponseTopic{led}, []int32{2}},
		"regular refreshes": {28 * time.Second, []kmsg.MetadataResponseTopic{led}, nil},
		"a missing topic":   {time.Second, []kmsg.MetadataResponseTopic{led, unknown}, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := connWithTraffic()
			for range 8 {
				<-time.After(tt.gap)
				c.noteLeaders(tt.topics)
			}
			if _, awaited := c.srv.Traffic(); !slices.Equal(awaited["IN"], tt.want) {
				t.Errorf("%s: clients await %v, want %v", name, awaited, tt.want)
			}

			<-time.After(trafficWindow)
			if _, awaited := c.srv.Traffic(); len(awaited) > 0 {
				t.Errorf("%s: clients that have left await %v", name, awaited)
			}
		})
	}
}

func TestOnlyARequestForAPartitionShowsThatClientsArrive(t *testing.T) {
	c := connWithTraffic()
	c.noteRequest(int16(kmsg.Metadata))
	if served, _ := c.srv.Traffic(); served != nil {
		t.Errorf("a bootstrap counts for %v", served)
	}

	c.noteRequest(int16(kmsg.Fetch))
	if served, _ := c.srv.Traffic(); !slices.Equal(served, []string{"IN"}) {
		t.Errorf("a Fetch counts for %v", served)
	}
}
