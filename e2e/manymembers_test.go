//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

const (
	manyPerGroup   = 100
	manyHeartbeats = 3 * time.Second // apart, of each member, as clients do by default
	manySession    = 45 * time.Second
)

// TestManyMembers has MEMBERS members (1,000), a hundred in each consumer group and each on a
// connection of its own, join, read nothing and send heartbeats for half a minute. None of
// these is written to the log. What the members cost is printed.
func TestManyMembers(t *testing.T) {
	count := harness.EnvInt(t, "MEMBERS", 1000)
	c := harness.NewClusterWith(t, harness.ClusterOpts{Embedded: true, Settings: func(*harness.Node) []string { return []string{"raft.snapshot_bytes=1MiB"} }})
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	idle := manyCost(t, c)
	id, err := findCoordinator(ctx, c, "many-0")
	if err != nil {
		t.Fatal(err)
	}
	m := &manyMembers{addr: c.Node(id).KafkaAddr()}
	defer m.close()
	begin := time.Now()
	if err := m.join(ctx, count); err != nil {
		t.Fatal(err)
	}
	t.Logf("%d members of %d consumer groups had joined after %s", count, count/manyPerGroup, time.Since(begin).Round(100*time.Millisecond))
	before, err := restingIndex(ctx, c)
	if err != nil {
		t.Fatal(err)
	}
	stop := m.heartbeats(ctx)
	busy := manyCost(t, c)
	lat, refused := stop()
	after, err := committedIndex(ctx, c)
	if err != nil {
		t.Fatal(err)
	}
	if refused > 0 {
		t.Errorf("%d heartbeats were refused", refused)
	}
	if after > before+3 { // once a minute offsets expire
		t.Errorf("the catalog's log grew by %d entries", after-before)
	}
	t.Logf("idle: %s", idle)
	t.Logf("%d heartbeats in the same time: %s; answered after p50 %.1f ms, p99 %.1f ms; the newest snapshot has %d KiB",
		lat.Count(), busy, lat.At(0.5), lat.At(0.99), newestSnapshot(c.Node(id))>>10)
}

// manyCost is what the busiest proxy uses in half a minute.
func manyCost(t *testing.T, c *harness.Cluster) string {
	t.Helper()
	const span = 30 * time.Second
	var before []float64
	for _, n := range c.Nodes {
		before = append(before, harness.CPUSeconds(n.Proc.PID))
	}
	end := time.NewTimer(span)
	defer end.Stop()
	<-end.C
	worst, memory := 0.0, int64(0)
	for i, n := range c.Nodes {
		worst, memory = max(worst, harness.CPUSeconds(n.Proc.PID)-before[i]), max(memory, harness.ResidentBytes(n.Proc.PID))
	}
	return fmt.Sprintf("%.1f %% of a core, %d MiB", worst/span.Seconds()*100, memory>>20)
}

// committedIndex is the end of the catalog's log.
func committedIndex(ctx context.Context, c *harness.Cluster) (uint64, error) {
	s, err := c.Node(1).Status(ctx)
	if err != nil {
		return 0, err
	}
	var end uint64
	for _, m := range s.Groups[0].Members {
		end = max(end, m.CommitIndex)
	}
	return end, nil
}

// restingIndex waits until the catalog's log does not grow. Nodes tell each other of its end
// four times a second, or later when the machine is busy.
func restingIndex(ctx context.Context, c *harness.Cluster) (end uint64, err error) {
	err = harness.WaitUntil(ctx, time.Second, func(ctx context.Context) error {
		last := end
		if end, err = committedIndex(ctx, c); err == nil && end != last {
			err = fmt.Errorf("the catalog's log grew from %d to %d", last, end)
		}
		return err
	})
	return end, err
}

func newestSnapshot(n *harness.Node) int64 {
	files, _ := filepath.Glob(filepath.Join(n.DataDir(), "raft", "group-0", "snapshots", "*", "state.bin")) // the pattern is good
	var newest os.FileInfo
	for _, f := range files {
		if info, err := os.Stat(f); err == nil && (newest == nil || info.ModTime().After(newest.ModTime())) {
			newest = info
		}
	}
	if newest == nil {
		return 0
	}
	return newest.Size()
}

// manyMembers are members of consumer groups.
type manyMembers struct {
	addr string
	all  []*manyMember
}

type manyMember struct {
	conn       net.Conn
	group, id  string
	generation int32
}

func (m *manyMembers) close() {
	for _, one := range m.all {
		one.conn.Close()
	}
}

// join opens the connections, then lets all members join at the same time.
func (m *manyMembers) join(ctx context.Context, count int) error {
	for i := range count {
		conn, err := net.DialTimeout("tcp", m.addr, 10*time.Second)
		if err != nil {
			return err
		}
		m.all = append(m.all, &manyMember{conn: conn, group: fmt.Sprint("many-", i/manyPerGroup)})
	}
	errs := make(chan error, count)
	for _, one := range m.all {
		go func() { errs <- one.join(ctx) }()
	}
	var err error
	for range count {
		err = errors.Join(err, <-errs)
	}
	return err
}

// join joins until the member has an assignment: others join at the same time.
func (m *manyMember) join(ctx context.Context) error {
	for ctx.Err() == nil {
		join := kmsg.NewPtrJoinGroupRequest()
		join.Version, join.Group, join.MemberID, join.ProtocolType = 3, m.group, m.id, "consumer"
		join.SessionTimeoutMillis, join.RebalanceTimeoutMillis = int32(manySession.Milliseconds()), 300_000
		metadata := kmsg.ConsumerMemberMetadata{Topics: []string{"orders", "payments"}, UserData: make([]byte, 700)}
		for _, name := range []string{"range", "cooperative-sticky"} {
			join.Protocols = append(join.Protocols, kmsg.JoinGroupRequestProtocol{Name: name, Metadata: metadata.AppendTo(nil)})
		}
		joined, err := manyAsk[*kmsg.JoinGroupResponse](m, join)
		if err != nil {
			return err
		}
		if joined.ErrorCode != 0 {
			return fmt.Errorf("join: %w", kerr.ErrorForCode(joined.ErrorCode))
		}
		m.id, m.generation = joined.MemberID, joined.Generation
		sync := kmsg.NewPtrSyncGroupRequest()
		sync.Version, sync.Group, sync.MemberID, sync.Generation = 2, m.group, m.id, m.generation
		for _, o := range joined.Members {
			sync.GroupAssignment = append(sync.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: o.MemberID, MemberAssignment: make([]byte, 200)})
		}
		synced, err := manyAsk[*kmsg.SyncGroupResponse](m, sync)
		if err != nil {
			return err
		}
		switch synced.ErrorCode {
		case 0:
			return nil
		case kerr.RebalanceInProgress.Code:
		default:
			return fmt.Errorf("sync: %w", kerr.ErrorForCode(synced.ErrorCode))
		}
	}
	return ctx.Err()
}

func manyAsk[R kmsg.Response](m *manyMember, req kmsg.Request) (none R, err error) {
	if err := m.conn.SetDeadline(time.Now().Add(5 * time.Minute)); err != nil {
		return none, err
	}
	if _, err := m.conn.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("many")).AppendRequest(nil, req, 1)); err != nil {
		return none, err
	}
	resp, err := (&harness.RawConn{Conn: m.conn}).Receive(req)
	if err != nil {
		return none, err
	}
	return resp.(R), nil
}

// heartbeats has every member send them until stop is called, which returns how long the
// responses took, and how many were not as they should be.
func (m *manyMembers) heartbeats(ctx context.Context) (stop func() (*harness.Latencies, int64)) {
	ctx, cancel := context.WithCancel(ctx)
	all := new(harness.Latencies)
	var refused atomic.Int64
	var wg sync.WaitGroup
	for i, one := range m.all {
		wg.Go(func() {
			first := time.NewTimer(manyHeartbeats * time.Duration(i) / time.Duration(len(m.all)))
			defer first.Stop()
			tick := time.NewTicker(manyHeartbeats)
			defer tick.Stop()
			for due := first.C; ; due = tick.C {
				select {
				case <-due:
				case <-ctx.Done():
					return
				}
				req := kmsg.NewPtrHeartbeatRequest()
				req.Version, req.Group, req.MemberID, req.Generation = 2, one.group, one.id, one.generation
				begin := time.Now()
				resp, err := manyAsk[*kmsg.HeartbeatResponse](one, req)
				all.Add(time.Since(begin))
				if err != nil || resp.ErrorCode != 0 {
					refused.Add(1)
				}
			}
		})
	}
	return func() (*harness.Latencies, int64) {
		cancel()
		wg.Wait()
		return all, refused.Load()
	}
}
