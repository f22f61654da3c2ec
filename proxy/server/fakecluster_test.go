package server

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

// fakeCluster is a catalog that lives in memory, with three nodes of which
// node 1 leads everything until a test says otherwise.
type fakeCluster struct {
	elsewhere func(*proxy.View) // changes that this node has not heard of; guarded by mu
	upstream  endpoint

	mu      sync.Mutex
	view    *proxy.View
	changed chan struct{}
	last    lastIDs
	ends    map[partitionKey]int64      // EndOffset; what is missing is asked of the broker
	create  func(proxy.TopicSpec) error // before a topic is created
	here    func(*proxy.Topic)          // called for what is waited for
	catalog *fakeCatalog                // coordinates consumer groups; nil: not yet
	reads   fakeReads
	peers   fakePeers
	fakeAccess
	*fakeTails
	next *proxy.View // replaces the view, unannounced, once it has been looked at
}

// lastIDs are the newest ids that were given out.
type lastIDs struct {
	topic    uint64
	producer int64
}

// fakePeers is what is known from the other nodes.
type fakePeers struct {
	gone  int32 // a node whose process has ended
	nowMs int64 // the cluster's time; 0: this machine's
}

// fakeReads decides who may serve reads.
type fakeReads struct {
	lag      fakeLag
	deposed  map[uint64]bool // topics whose leadership no majority confirms
	noLease  bool
	asked    []proxy.TopicPartition                                       // of Confirmed
	nearest  func(rack string, partitions []proxy.TopicPartition) []int32 // ReadReplicas; nil: none
	starts   map[proxy.TopicPartition]int64                               // committed log starts
	reserved map[proxy.TopicPartition]proxy.Reserved
	follows  map[proxy.TopicPartition]bool // what is left out, not

	checks        int // round trips of Confirmed and UpToDate
	lastCheck     proxy.LastCheck
	confirmedEnds map[partitionKey]int64 // replace the ends at a check
}

func newFakeCluster(upstream endpoint) *fakeCluster {
	v := &proxy.View{ClusterID: "test-cluster", Self: 1, Controller: 1, CatalogReady: true, Coordinator: 1, Transactions: true}
	for id := int32(1); id <= 3; id++ {
		v.Nodes = append(v.Nodes, proxy.Node{ID: id, Rack: fmt.Sprint("r", id), Alive: id == 1,
			Listeners: map[string]proxy.Endpoint{testListener: {Host: "127.0.0.1", Port: 1}}})
	}
	return &fakeCluster{fakeTails: new(fakeTails), upstream: upstream, view: v, changed: make(chan struct{}), last: lastIDs{producer: 1 << 40}, ends: map[partitionKey]int64{}}
}

func (c *fakeCluster) setEndpoint(addr string) {
	host, port := splitAddr(addr)
	c.update(func(v *proxy.View) {
		v.Nodes[0].Listeners = map[string]proxy.Endpoint{testListener: {Host: host, Port: port}}
	})
}

func splitAddr(addr string) (string, int32) {
	a, err := net.ResolveTCPAddr("tcp", addr)
	if err != nil {
		panic(err)
	}
	return a.IP.String(), int32(a.Port)
}

// update publishes a changed copy of the view.
func (c *fakeCluster) update(change func(*proxy.View)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	v := *c.view
	v.Nodes = slices.Clone(v.Nodes)
	change(&v)
	c.view = &v
	close(c.changed)
	c.changed = make(chan struct{})
}

// behave changes what the cluster returns.
func (c *fakeCluster) behave(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

// setLeader moves a partition.
func (c *fakeCluster) setLeader(topic string, partition, leader int32) {
	c.update(func(v *proxy.View) {
		t := *v.Topics.Named(topic)
		t.Partitions = slices.Clone(t.Partitions)
		t.Partitions[partition].Leader = leader
		v.Topics.Put(&t)
	})
}

func (c *fakeCluster) View() *proxy.View {
	c.mu.Lock()
	defer c.mu.Unlock()
	if paused := c.reads.lag.unconfirmed; paused != nil {
		return paused
	}
	v := c.view
	if c.next != nil {
		c.view, c.next = c.next, nil
	}
	return v
}

func (c *fakeCluster) Changed() (*proxy.View, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.view, c.changed
}

// UpToDate brings what other nodes have told their clients.
func (c *fakeCluster) UpToDate(context.Context) error {
	c.mu.Lock()
	news, err := c.elsewhere, c.reads.lag.unreachable
	c.elsewhere = nil
	c.reads.checks++
	c.mu.Unlock()
	if err != nil {
		return err
	}
	if news != nil {
		c.update(news)
	}
	return nil
}

func (c *fakeCluster) CreateTopic(ctx context.Context, spec proxy.TopicSpec) error {
	c.mu.Lock()
	create, exists := c.create, c.view.Topics.Named(spec.Name) != nil
	c.mu.Unlock()
	if create != nil {
		if err := create(spec); err != nil {
			return err
		}
	}
	if exists {
		return &proxy.KafkaError{Code: kerr.TopicAlreadyExists.Code, Message: "exists"}
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.SetVersion(5)
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic, t.NumPartitions, t.ReplicationFactor = spec.Name, spec.Partitions, 1
	req.Topics = append(req.Topics, t)
	resp, err := roundTrip[*kmsg.CreateTopicsResponse](c.upstream, req)
	if err != nil {
		return err
	}
	if code := resp.Topics[0].ErrorCode; code != 0 {
		return kerr.ErrorForCode(code)
	}
	c.update(func(v *proxy.View) {
		c.last.topic++
		nt := &proxy.Topic{ID: c.last.topic, KafkaID: [16]byte{1, 15: byte(c.last.topic)}, Name: spec.Name, Config: spec.Config}
		nt.Recreated = spec.Name == recreatedTopic
		for range spec.Partitions {
			nt.Partitions = append(nt.Partitions, proxy.Partition{Leader: 1, Replicas: []int32{1, 2, 3}, ISR: []int32{1, 2, 3}})
		}
		v.Topics.Put(nt)
		if c.catalog != nil {
			c.catalog.addTopic(nt)
		}
	})
	return nil
}

func (c *fakeCluster) DeleteTopic(ctx context.Context, topic *proxy.Topic) error {
	if now := c.View().Topics.Named(topic.Name); now == nil || now.ID != topic.ID {
		return proxy.Errorf(kerr.UnknownTopicOrPartition, "no such topic")
	}
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.SetVersion(5)
	req.TopicNames = []string{topic.Name}
	if _, err := roundTrip[*kmsg.DeleteTopicsResponse](c.upstream, req); err != nil {
		return err
	}
	c.update(func(v *proxy.View) { v.Topics.Delete(topic.Name) })
	return nil
}

func (c *fakeCluster) CreatePartitions(ctx context.Context, name string, total int32) error {
	req := kmsg.NewPtrCreatePartitionsRequest()
	req.SetVersion(1)
	t := kmsg.NewCreatePartitionsRequestTopic()
	t.Topic, t.Count = name, total
	req.Topics = append(req.Topics, t)
	if _, err := roundTrip[*kmsg.CreatePartitionsResponse](c.upstream, req); err != nil {
		return err
	}
	c.update(func(v *proxy.View) {
		t := *v.Topics.Named(name)
		t.Partitions = slices.Clone(t.Partitions)
		for int32(len(t.Partitions)) < total {
			t.Partitions = append(t.Partitions, proxy.Partition{Leader: 1, Replicas: []int32{1, 2, 3}, ISR: []int32{1, 2, 3}})
		}
		v.Topics.Put(&t)
	})
	return nil
}

func (c *fakeCluster) AlterTopicConfig(_ context.Context, name string, change func(map[string]string) (map[string]string, error)) error {
	old := maps.Clone(c.View().Topics.Named(name).Config)
	if old == nil {
		old = map[string]string{}
	}
	config, err := change(old)
	if err != nil {
		return err
	}
	c.update(func(v *proxy.View) {
		t := *v.Topics.Named(name)
		t.Config = config
		v.Topics.Put(&t)
	})
	return nil
}

func (c *fakeCluster) Confirmed(_ context.Context, arrived time.Time, partitions []proxy.TopicPartition) []bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(partitions) > 0 && !c.reads.lastCheck.Covers(arrived) {
		c.reads.checks++
		c.reads.lastCheck.Passed(time.Now())
		maps.Copy(c.ends, c.reads.confirmedEnds)
	}
	c.reads.asked = append(c.reads.asked, partitions...)
	out := make([]bool, len(partitions))
	for i, p := range partitions {
		out[i] = !c.reads.deposed[p.Topic]
	}
	return out
}

func (c *fakeCluster) checks() (n int) {
	c.behave(func() { n = c.reads.checks })
	return n
}

func (c *fakeCluster) Leads(proxy.TopicPartition) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.reads.noLease
}

func (c *fakeCluster) ReadReplicas(rack string, partitions []proxy.TopicPartition) []int32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reads.nearest == nil {
		return make([]int32, len(partitions))
	}
	return c.reads.nearest(rack, partitions)
}

func (c *fakeCluster) Follows(p proxy.TopicPartition) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.reads.follows[p]
}

func (c *fakeCluster) TopicHere(_ context.Context, topic *proxy.Topic) {
	if c.here != nil {
		c.here(topic)
	}
}

// DeleteRecords asks the broker, as the applier would.
func (c *fakeCluster) DeleteRecords(ctx context.Context, topic *proxy.Topic, partition int32, offset int64) (int64, error) {
	req := kmsg.NewPtrDeleteRecordsRequest()
	req.SetVersion(2)
	t := kmsg.NewDeleteRecordsRequestTopic()
	t.Topic = topic.Name
	p := kmsg.NewDeleteRecordsRequestTopicPartition()
	p.Partition, p.Offset = partition, offset
	t.Partitions = append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	resp, err := roundTrip[*kmsg.DeleteRecordsResponse](c.upstream, req)
	if err != nil {
		return 0, err
	}
	got := resp.Topics[0].Partitions[0]
	if got.ErrorCode != 0 {
		return 0, &proxy.KafkaError{Code: got.ErrorCode}
	}
	return got.LowWatermark, nil
}

func (c *fakeCluster) LogStart(p proxy.TopicPartition) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.reads.starts[p]
}

func (c *fakeCluster) Reserved(p proxy.TopicPartition) proxy.Reserved {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.reads.reserved[p]
}

func (c *fakeCluster) BrokerEnd(p proxy.TopicPartition) (int64, bool) {
	for _, t := range c.View().Topics.All() {
		if t.ID == p.Topic {
			end, err := listOffset(c.upstream, t.Name, p.Partition, -1)
			return end, err == nil
		}
	}
	return 0, false
}

func (c *fakeCluster) ProducerID(context.Context) (int64, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last.producer++
	return c.last.producer, nil
}

func (c *fakeCluster) EndOffset(ctx context.Context, topic *proxy.Topic, partition int32, _ bool) (int64, error) {
	key := partitionKey{topic.Name, partition}
	c.mu.Lock()
	end, ok := c.ends[key]
	c.mu.Unlock()
	if ok {
		return end, nil
	}
	return listOffset(c.upstream, topic.Name, partition, -1)
}
