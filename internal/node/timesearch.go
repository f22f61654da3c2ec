package node

import (
	"context"
	"fmt"

	"lockstep/fsm"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/replica/timesearch"
	"lockstep/proxy"
	"lockstep/proxy/server"
)

// searchByTime serves ListOffsets by timestamp. It fetches as the node's user, because the client may lack the Read permission.
func searchByTime(v *monitor.Monitor, b *localBroker) server.TimeSearch {
	return func(ctx context.Context, topic *proxy.Topic, partition int32, ms int64, committed bool) (server.Found, error) {
		var log *timesearch.Log
		if g := v.GroupOf(topic.ID, partition); g != nil {
			g.Read(func(s *fsm.Group) {
				if p := s.Partitions[fsm.TP{Topic: topic.ID, Partition: partition}]; p != nil {
					log = new(timesearch.LogOf(topic.Name, p, committed))
				}
			})
		}
		if log == nil {
			return server.Found{}, fmt.Errorf("search %s/%d by time: the partition is closed", topic.Name, partition)
		}
		found, err := log.First(ctx, b, ms)
		return server.Found(found), err
	}
}
