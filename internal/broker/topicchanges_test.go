package broker

import (
	"context"
	"errors"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/brokertest"
)

// Changes that wait behind a request share the next ones, and each gets its own result.
func TestTopicChangesShareRequests(t *testing.T) {
	k, addr := brokertest.New(t)
	requests, release := make(chan []string, 20), make(chan struct{})
	k.ControlKey(int16(kmsg.CreateTopics), func(req kmsg.Request) (kmsg.Response, error, bool) {
		k.KeepControl()
		var names []string
		for _, topic := range req.(*kmsg.CreateTopicsRequest).Topics {
			names = append(names, topic.Topic)
		}
		requests <- names
		<-release
		return nil, nil, false
	})
	a, ctx := newAdmin(t, addr), brokertest.Context(t)
	add := func(ctx context.Context, kind changeKind, name string, partitions int32) *topicChange {
		c := &topicChange{kind: kind, waiting: ctx, done: make(chan error, 1),
			topic: kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: 1}}
		a.changes.add(c)
		return c
	}
	add(ctx, changeCreate, "first", 1)
	<-requests
	ended, cancel := context.WithCancel(ctx)
	cancel()
	add(ended, changeCreate, "given-up", 1)
	want := make(map[*topicChange]error)
	want[add(ctx, changeCreate, "a", 1)] = nil
	want[add(ctx, changeValidate, "validated", 1)] = nil
	existing := add(ctx, changeCreate, brokertest.Topic, 1)
	want[add(ctx, changeDelete, "first", 0)] = nil
	want[add(ctx, changeDelete, "missing", 0)] = ErrNoTopic
	want[add(ctx, changeCreate, "first", 2)] = nil
	want[add(ctx, changeCreate, "large", maxChangeRecords)] = nil
	want[add(ctx, changeCreate, "b", 1)] = nil
	close(release)
	var code *CodeError
	if err := <-existing.done; !errors.As(err, &code) || code.Code != kerr.TopicAlreadyExists.Code {
		t.Errorf("create a topic that exists: %v", err)
	}
	for c, wantErr := range want {
		if err := <-c.done; !errors.Is(err, wantErr) {
			t.Errorf("change %d of %s: %v, want %v", c.kind, c.topic.Topic, err, wantErr)
		}
	}
	var got [][]string
	for len(requests) > 0 {
		got = append(got, <-requests)
	}
	if want := [][]string{{"a", brokertest.Topic, "b"}, {"validated"}, {"first"}, {"large"}}; !reflect.DeepEqual(got, want) {
		t.Errorf("requests %q, want %q", got, want)
	}
	if _, err := a.Topic(ctx, "validated"); !errors.Is(err, ErrNoTopic) {
		t.Errorf("a topic that was only validated: %v", err)
	}
	_ = a.Close()
	if err := a.DeleteTopic(ctx, "a"); !errors.Is(err, ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
}
