package server

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// noDeletion disables the deletion of topics or, with err, does not know whether it is enabled.
type noDeletion struct {
	noSettings
	err error
}

func (s noDeletion) MayDeleteTopics(context.Context) (bool, error) { return false, s.err }

func TestDeleteTopicsIsDisabled(t *testing.T) {
	for _, c := range []struct {
		version int16
		unknown error
		want    *kerr.Error
	}{
		{1, nil, kerr.InvalidRequest},
		{2, nil, kerr.InvalidRequest},
		{3, nil, kerr.TopicDeletionDisabled},
		{6, nil, kerr.TopicDeletionDisabled},
		{6, context.DeadlineExceeded, kerr.NotController},
	} {
		f := newFixture(t, func(cfg *Config) { cfg.Brokers = noDeletion{err: c.unknown} })
		f.createTopic("orders", 1, nil)
		req := kmsg.NewPtrDeleteTopicsRequest()
		req.TopicNames = []string{"orders", "nowhere"}
		req.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: new("orders")}, {TopicID: [16]byte{7}}}

		got := do[*kmsg.DeleteTopicsResponse](f.dial(), c.version, req).Topics
		if len(got) != 2 || got[0].ErrorCode != c.want.Code || got[1].ErrorCode != c.want.Code {
			t.Errorf("%+v: %+v", c, got)
		}
		if f.cluster.View().Topics.Named("orders") == nil {
			t.Errorf("%+v: the topic is deleted", c)
		}
	}
}
