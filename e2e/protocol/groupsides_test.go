//go:build e2e

package protocol

import (
	"context"
	"fmt"
	"math"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/groups/coordinator"
)

// groupSide serves requests of consumer groups. A response may take as long as
// other members take, and comes through the channel.
type groupSide interface {
	ask(req kmsg.Request) <-chan kmsg.Response
	// quiet returns when nothing is under way that needs no other request, if that is
	// known.
	quiet()
	// hangUp ends what still waits.
	hangUp()
}

// kafkaSide is a Kafka broker, or a node. A request that waits holds its connection, as a
// client's does.
type kafkaSide struct {
	t    *testing.T
	addr string

	mu   sync.Mutex // guards what follows
	idle []net.Conn
	busy map[net.Conn]struct{}
}

func newKafkaSide(t *testing.T, addr string) *kafkaSide {
	k := &kafkaSide{t: t, addr: addr, busy: make(map[net.Conn]struct{})}
	t.Cleanup(func() {
		k.hangUp()
		for _, c := range k.idle {
			_ = c.Close()
		}
	})
	return k
}

func (k *kafkaSide) conn() net.Conn {
	k.mu.Lock()
	defer k.mu.Unlock()
	var conn net.Conn
	if n := len(k.idle); n > 0 {
		conn, k.idle = k.idle[n-1], k.idle[:n-1]
	} else {
		var err error
		if conn, err = net.DialTimeout("tcp", k.addr, 10*time.Second); err != nil {
			k.t.Fatal(err)
		}
	}
	k.busy[conn] = struct{}{}
	return conn
}

func (k *kafkaSide) ask(req kmsg.Request) <-chan kmsg.Response {
	conn := k.conn()
	answer := make(chan kmsg.Response, 1)
	go func() {
		resp, err := harness.RoundTripOn(conn, req)
		k.mu.Lock()
		defer k.mu.Unlock()
		if _, ours := k.busy[conn]; !ours {
			return
		}
		delete(k.busy, conn)
		if err != nil {
			k.t.Errorf("%s to the broker: %v", kmsg.NameForKey(req.Key()), err)
			_ = conn.Close()
			return
		}
		k.idle = append(k.idle, conn)
		answer <- resp
	}()
	return answer
}

func (k *kafkaSide) quiet() {}

// hangUp ends the connections whose requests still wait.
func (k *kafkaSide) hangUp() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for c := range k.busy {
		_ = c.Close()
	}
	clear(k.busy)
}

// lockstepSide is the coordinator before a catalog of its own, whose log takes
// everything at once. Below it stands what the nodes' handlers will do.
type lockstepSide struct {
	t       *testing.T
	c       *coordinator.Coordinator
	pending sync.WaitGroup // responses of the log

	mu      sync.Mutex // guards catalog
	catalog *fsm.Group
}

func newLockstepSide(t *testing.T) *lockstepSide {
	s := &lockstepSide{t: t, catalog: fsm.NewGroup(fsm.CatalogGroup)}
	s.Propose(fsm.Control(fsm.KindCreateTopic, fsm.CreateTopic{Name: scriptTopic, Partitions: 1, Groups: 1}), func(fsm.Result, error) {})
	s.quiet()
	s.catalog.Catalog.FeatureLevel = 2
	settings := coordinator.Settings{MinSession: 6 * time.Second, MaxSession: 30 * time.Minute, MaxSize: math.MaxInt, MaxEntryBytes: 8 << 20, MaxAssignedPartitions: 1 << 20}
	c, err := coordinator.New(1, nil, func() coordinator.Settings { return settings }, s, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	s.c = c
	t.Cleanup(c.Close)
	return s
}

// Propose implements coordinator.Log.
func (s *lockstepSide) Propose(cmd fsm.Command, done func(fsm.Result, error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r, err := s.catalog.ApplyInTerm(1, s.catalog.Index+1, fsm.EncodeEntry(0, []fsm.Command{cmd}))
	if err != nil {
		s.t.Error(err)
		return
	}
	s.pending.Go(func() { done(r[0], nil) })
}

// Committed implements coordinator.Log. There are no members from before.
func (s *lockstepSide) Committed(string) map[fsm.TP]int64 { return nil }

// HasGroup implements coordinator.Log.
func (s *lockstepSide) HasGroup(group string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.catalog.Catalog.Consumers.Groups[group] != nil
}

// ConfirmLeadership implements coordinator.Log.
func (s *lockstepSide) ConfirmLeadership(done func(error)) { s.pending.Go(func() { done(nil) }) }

func (s *lockstepSide) quiet() { s.pending.Wait() }

func (s *lockstepSide) hangUp() {}

func (s *lockstepSide) ask(req kmsg.Request) <-chan kmsg.Response {
	answers := make(chan kmsg.Response, 1)
	// What a client sees is what its version has.
	answer := func(r kmsg.Response) {
		r.SetVersion(req.GetVersion())
		seen := req.ResponseKind()
		if err := seen.ReadFrom(r.AppendTo(nil)); err != nil {
			s.t.Errorf("%s: %v", kmsg.NameForKey(req.Key()), err)
		}
		answers <- seen
	}
	sent := kmsg.RequestForKey(req.Key())
	sent.SetVersion(req.GetVersion())
	if err := sent.ReadFrom(req.AppendTo(nil)); err != nil {
		s.t.Errorf("%s: %v", kmsg.NameForKey(req.Key()), err)
	}
	switch req := sent.(type) {
	case *kmsg.JoinGroupRequest:
		s.c.Join(req, coordinator.Client{ID: "e2e", Host: "/127.0.0.1"}, func(r *kmsg.JoinGroupResponse) { answer(r) })
	case *kmsg.SyncGroupRequest:
		s.c.Sync(req, func(r *kmsg.SyncGroupResponse) { answer(r) })
	case *kmsg.LeaveGroupRequest:
		s.c.Leave(req, func(r *kmsg.LeaveGroupResponse) { answer(r) })
	case *kmsg.HeartbeatRequest:
		r := kmsg.NewPtrHeartbeatResponse()
		r.ErrorCode = s.c.Heartbeat(req)
		answer(r)
	case *kmsg.OffsetCommitRequest:
		s.commit(req, answer)
	case *kmsg.DescribeGroupsRequest:
		answer(s.describe(req))
	case *kmsg.DeleteGroupsRequest:
		s.c.Delete(req.Groups[0], func(code int16) {
			r := kmsg.NewPtrDeleteGroupsResponse()
			r.Groups = []kmsg.DeleteGroupsResponseGroup{{Group: req.Groups[0], ErrorCode: code}}
			answer(r)
		})
	default:
		s.t.Errorf("no answer to %T", req)
	}
	return answers
}

func (s *lockstepSide) commit(req *kmsg.OffsetCommitRequest, answer func(kmsg.Response)) {
	by := coordinator.Committer{MemberID: req.MemberID, Instance: req.InstanceID, Generation: req.Generation, Version: req.Version}
	p := req.Topics[0].Partitions[0]
	s.c.Commit(by, consumers.OffsetCommit{Group: req.Group, RetentionMs: -1, Offsets: []consumers.OffsetToCommit{{TP: fsm.TP{Topic: 1}, Offset: p.Offset}}},
		func(code int16, codes []int16) {
			if len(codes) > 0 {
				code = codes[0]
			}
			r := kmsg.NewPtrOffsetCommitResponse()
			r.Topics = []kmsg.OffsetCommitResponseTopic{{Topic: scriptTopic, Partitions: []kmsg.OffsetCommitResponseTopicPartition{{ErrorCode: code}}}}
			answer(r)
		})
}

func (s *lockstepSide) describe(req *kmsg.DescribeGroupsRequest) kmsg.Response {
	d, ok := s.c.Describe(req.Groups[0])
	if !ok {
		s.mu.Lock()
		d.State = "Dead"
		if s.catalog.Catalog.Consumers.Groups[d.Group] != nil {
			d.State = "Empty"
		}
		s.mu.Unlock()
	}
	r := kmsg.NewPtrDescribeGroupsResponse()
	r.Groups = append(r.Groups, d)
	return r
}

// awaitResponse is how long a side may take that should respond.
const awaitResponse = 10 * time.Second

func receive(ctx context.Context, answers <-chan kmsg.Response) (kmsg.Response, error) {
	select {
	case r := <-answers:
		return r, nil
	case <-time.After(awaitResponse):
		return nil, fmt.Errorf("no answer within %s", awaitResponse)
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// Read implements coordinator.Log.
func (s *lockstepSide) Read(f func(*fsm.Group)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(s.catalog)
}
