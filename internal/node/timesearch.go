package node

import (
	"context"
	"fmt"

	"lockstep/fsm"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/replica/timesearch"
	"lockstep/proxy"
	"lockstep/proxy/server"
)

// searchByTime serves ListOffsets by timestamp. It fetches as the node's user, because the client may lack the Read permission.
func searchByTime(v *clientview.Publisher, b *localBroker) server.TimeSearch {
	return func(ctx context.Context, topic *proxy.Topic, partition int32, ms int64, committed bool) (server.Found, error) {
		log, _ := logToSearch(v, topic, partition, committed)
		if log == nil {
			return server.Found{}, fmt.Errorf("search %s/%d by time: the partition is closed", topic.Name, partition)
		}
		found, err := log.First(ctx, b, ms)
		return server.Found(found), err
	}
}

// correctByTime corrects a broker's search by timestamp in a partition that has had transactions, or was adopted or restored.
func correctByTime(v *clientview.Publisher, b *localBroker) server.TimeCorrection {
	return func(ctx context.Context, topic *proxy.Topic, partition int32, ms int64, committed bool, brokers server.Found) (server.Found, error) {
		log, hadTransactions := logToSearch(v, topic, partition, committed)
		if log == nil {
			return brokers, nil
		}
		if ms < 0 { // MAX_TIMESTAMP
			ms = brokers.TimestampMs
		} else if hadTransactions {
			found, err := log.CorrectWithMarkers(ctx, b, ms, timesearch.Found(brokers))
			return server.Found(found), err
		}
		found, err := log.Correct(ctx, b, ms, timesearch.Found(brokers))
		return server.Found(found), err
	}
}

// logToSearch returns nil if the partition is closed.
func logToSearch(v *clientview.Publisher, topic *proxy.Topic, partition int32, committed bool) (log *timesearch.Log, hadTransactions bool) {
	g := v.GroupOf(topic.ID, partition)
	if g == nil {
		return nil, false
	}
	g.Read(func(s *fsm.Group) {
		if p := s.Partitions[fsm.TP{Topic: topic.ID, Partition: partition}]; p != nil {
			log = new(timesearch.LogOf(topic.Name, p, committed))
			log.AdoptedEnd = s.Topics[topic.ID].AdoptedEnd(partition)
			hadTransactions = p.HadTransactions()
		}
	})
	return log, hadTransactions
}
