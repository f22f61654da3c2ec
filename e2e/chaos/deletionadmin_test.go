//go:build e2e

package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/check"
	"lockstep/e2e/harness"
)

// alter asks any node that responds for a change of settings, and reports whether it was
// acknowledged within some seconds. A node that is paused may make it much later, so the
// request stays open until that node responds or ends.
func (d *deletion) alter(ctx context.Context, topic *agingTopic, to check.Settings) bool {
	addrs := d.l.c.Bootstrap()
	conn := &harness.KeptConn{Addr: addrs[rand.IntN(len(addrs))]}
	hello, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	if _, err := conn.RoundTrip(hello, harness.APIVersionsRequest(0)); err != nil {
		conn.Close()
		return false
	}
	e := check.Event{Kind: check.Alter, Topic: topic.name, Seq: int(d.changes.Add(1)), Settings: &to}
	configs := to.Configs()
	// A request that changes nothing would not keep an earlier one, still on its way, from taking effect.
	configs["max.message.bytes"] = fmt.Sprint(1_000_000 + e.Seq)
	d.l.log.Add(e)
	acked := make(chan bool, 1)
	d.requests.Go(func() {
		open := conn.Conn
		defer open.Close()
		defer context.AfterFunc(d.reading, func() { _ = open.Close() })()
		_ = open.SetDeadline(time.Time{})
		e.Kind, e.Settings = check.Unsure, nil
		if resp, err := harness.RoundTripOn(open, alterRequest(kmsg.ConfigResourceTypeTopic, topic.name, configs)); err == nil && wasAltered(resp) {
			e.Kind = check.Altered
		}
		d.l.log.Add(e)
		acked <- e.Kind == check.Altered
	})
	select {
	case ok := <-acked:
		return ok
	case <-time.After(3 * time.Second):
	case <-ctx.Done():
	}
	return false
}

// insist asks until a change is acknowledged, or ctx ends.
func (d *deletion) insist(ctx context.Context, topic *agingTopic, to check.Settings) bool {
	for !d.alter(ctx, topic, to) {
		if !harness.Pause(ctx, 200*time.Millisecond) {
			return false
		}
	}
	return true
}

func alterRequest(kind kmsg.ConfigResourceType, name string, configs map[string]string) kmsg.Request {
	res := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kind, ResourceName: name}
	for name, value := range configs {
		res.Configs = append(res.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}
	return &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{res}}
}

func wasAltered(resp kmsg.Response) bool {
	got := resp.(*kmsg.IncrementalAlterConfigsResponse).Resources
	return len(got) == 1 && got[0].ErrorCode == 0
}

// deleteRecords asks a few times to delete all but the newest records.
func (d *deletion) deleteRecords(ctx context.Context, topic *agingTopic) {
	offset := d.ends[topic.name].Load() - 5
	for try := 0; try < 5 && offset > 0; try++ {
		if d.deleteBelow(ctx, topic, offset) || !harness.Pause(ctx, 200*time.Millisecond) {
			return
		}
	}
}

func (d *deletion) deleteBelow(ctx context.Context, topic *agingTopic, offset int64) bool {
	leader := &harness.KeptConn{}
	defer leader.Close()
	if !d.l.findLeader(loadTopic{topic.name, 1}, 0, leader) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, 2500*time.Millisecond)
	defer cancel()
	e := check.Event{By: "operator", Topic: topic.name, Offset: offset}
	row := func(k check.Kind) { e.Kind = k; d.l.log.Add(e) }
	row(check.Look)
	row(check.Delete)
	answer, err := leader.RoundTrip(ctx, &kmsg.DeleteRecordsRequest{Version: 1, TimeoutMillis: 2000, Topics: []kmsg.DeleteRecordsRequestTopic{
		{Topic: topic.name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: offset}}}}})
	if err != nil {
		return false
	}
	got := answer.(*kmsg.DeleteRecordsResponse).Topics
	if len(got) != 1 || len(got[0].Partitions) != 1 || got[0].Partitions[0].ErrorCode != 0 {
		return false
	}
	row(check.Deleted)
	e.Offset, e.Text, e.Leading, e.Current = got[0].Partitions[0].LowWatermark, "DeleteRecords", true, true
	row(check.Start)
	return true
}

// chore is what an operator does in one go: the parts that are set, in this order.
type chore struct {
	set    check.Settings
	delete bool          // records
	stay   time.Duration // before the next chore
}

// operate starts an operator who does chores over and over, from a random round on.
func (d *deletion) operate(topic *agingTopic, rounds ...[]chore) {
	d.workers.Go(func() {
		for i := rand.IntN(len(rounds)); harness.Pause(d.working, time.Second+rand.N(2*time.Second)); i++ {
			for _, c := range rounds[i%len(rounds)] {
				if c.set != (check.Settings{}) && !d.insist(d.working, topic, c.set) {
					return
				}
				if c.delete {
					d.deleteRecords(d.working, topic)
				}
				if !harness.Pause(d.working, c.stay) {
					return
				}
			}
		}
	})
}
