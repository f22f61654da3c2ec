package node

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/broker"
)

func TestClientsShareTheListOfTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		requests, topic := 0, "old"
		l := newTopicList(func(context.Context) ([]broker.TopicInfo, error) {
			requests++
			return []broker.TopicInfo{{Name: topic}}, nil
		})
		start := time.Now()
		l.since(t.Context(), start)
		topic = "new"
		if got := l.since(t.Context(), start.Add(-time.Second)); !got["old"] || requests != 1 {
			t.Errorf("a client that accepts the last list got %v after %d requests", got, requests)
		}

		var clients sync.WaitGroup
		for range 100 {
			clients.Go(func() {
				if got := l.since(t.Context(), start); !got["new"] || got["old"] {
					t.Errorf("a client that needs a new list got %v", got)
				}
			})
		}
		clients.Wait()
		if took := time.Since(start); requests != 2 || took != listingPause {
			t.Errorf("%d requests in %v, want 2 in %v", requests, took, listingPause)
		}
	})
}
