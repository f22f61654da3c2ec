package broker

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/brokertest"
)

// A broker that pauses delays the handshake or the probe that precedes a request.
func TestNothingIsChangedForACallerThatLeftBeforeTheRequest(t *testing.T) {
	for key, change := range map[kmsg.Key]func(context.Context, *Admin) error{
		kmsg.DeleteTopics: func(ctx context.Context, a *Admin) error { return a.DeleteTopic(ctx, brokertest.Topic) },
		kmsg.DeleteRecords: func(ctx context.Context, a *Admin) error {
			return second(a.DeleteRecords(ctx, brokertest.Topic, 0, 0))
		},
		kmsg.IncrementalAlterConfigs: func(ctx context.Context, a *Admin) error {
			return a.AlterConfig(ctx, kmsg.ConfigResourceTypeTopic, brokertest.Topic, map[string]*string{"retention.bytes": new("0")})
		},
	} {
		t.Run(key.Name(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, network := meteredBroker(t)
				release := network.hold(kmsg.ApiVersions)
				impatient, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				if err := change(impatient, a); !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("the caller got %v", err)
				}

				release()
				watch.Pause(t.Context(), time.Second)
				if n := network.takeCounts()[key]; n > 0 {
					t.Errorf("%d requests were sent after their caller had left", n)
				}
			})
		})
	}
}

func TestACallerThatLeavesTakesOnlyItsOwnChangeAlong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, network := meteredBroker(t)
		ctx := t.Context()
		mustCreateTopics(t, a, 2)

		// Both deletions wait behind a creation, so they share a batch.
		var callers sync.WaitGroup
		endCreation := network.hold(kmsg.CreateTopics)
		callers.Go(func() { _, _ = a.CreateTopic(ctx, "first", 1, nil) })
		watch.Pause(ctx, 100*time.Millisecond)
		impatient, leave := context.WithCancel(ctx)
		callers.Go(func() { _ = a.DeleteTopic(impatient, "topic-000") })
		callers.Go(func() {
			if err := a.DeleteTopic(ctx, "topic-001"); err != nil {
				t.Errorf("the caller that stayed: %v", err)
			}
		})
		synctest.Wait()

		endProbe := network.hold(kmsg.ApiVersions)
		endCreation()
		watch.Pause(ctx, 100*time.Millisecond)
		leave()
		endProbe()
		callers.Wait()

		if _, err := a.Topic(ctx, "topic-000"); err != nil {
			t.Errorf("the topic of the caller that left: %v", err)
		}
		if _, err := a.Topic(ctx, "topic-001"); !errors.Is(err, ErrNoTopic) {
			t.Errorf("the topic of the caller that stayed: %v", err)
		}
	})
}
