package leaderendpoint

import (
	"context"
	"time"

	"lockstep/internal/broker"
	"lockstep/internal/sys/watch"
)

// takeLeaderships works for the sessions that wait to be opened, until ctx ends. They share their requests.
func (e *Endpoint) takeLeaderships(ctx context.Context) {
	const (
		// shortestPause is mostly enough for the broker to ask for a partition that the endpoint leads already.
		shortestPause = 10 * time.Millisecond
		longestPause  = 500 * time.Millisecond
	)
	for range watch.Each(ctx, e.server.sessionWaits) {
		for pause := shortestPause; watch.Pause(ctx, pause); {
			partitions, newest := e.server.unfetched()
			if len(partitions) == 0 {
				break
			}
			e.server.noteObstacle(e.cfg.Admin.PassLeadership(ctx, partitions))
			pause = min(max(time.Since(newest)/4, shortestPause), longestPause)
		}
	}
}

// unfetched returns the partitions whose session waits for the broker to fetch them, and when the newest began to wait.
func (s *server) unfetched() (partitions []broker.Partition, newest time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for session := range s.waiting {
		if s.fetched[session.key] == nil {
			partitions = append(partitions, session.partition)
		}
	}
	return partitions, s.lastWaitBegan
}

func (s *server) noteObstacle(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.obstacle = err
}
