//go:build e2e

package backup

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/stores"
)

// tripwire stands between a node and its broker. It kills the node once the broker has got so many
// requests that name a topic.
type tripwire struct {
	mu    sync.Mutex
	topic []byte
	left  int
	kill  func()
}

// arm returns whether the last one has tripped.
func (w *tripwire) arm(topic string, nth int, kill func()) (tripped bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	tripped, w.topic, w.left, w.kill = w.left <= 0, []byte(topic), nth, kill
	return tripped
}

func (w *tripwire) Write(sent []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.left > 0 && bytes.Contains(sent, w.topic) {
		w.left--
		if w.left == 0 {
			w.kill()
		}
	}
	return len(sent), nil
}

func (w *tripwire) before(t *testing.T, b *harness.Broker) string {
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	t.Cleanup(func() { l.Close(); wg.Wait() })
	wg.Go(func() {
		for node, err := l.Accept(); err == nil; node, err = l.Accept() {
			broker, err := new(net.Dialer).DialContext(t.Context(), "tcp", b.Addr())
			if err != nil {
				node.Close()
				continue
			}
			hangUp := func() { node.Close(); broker.Close() }
			context.AfterFunc(t.Context(), hangUp)
			wg.Go(func() { _, _ = io.Copy(io.MultiWriter(broker, w), node); hangUp() })
			wg.Go(func() { _, _ = io.Copy(node, broker); hangUp() })
		}
	})
	return l.Addr().String()
}

// TestKillAtEveryStepOfARestore kills the restoring node after its first request about the topic, then
// after its second, and so on until a restore ends before that. Each time the topic is whole, or not there.
func TestKillAtEveryStepOfARestore(t *testing.T) {
	wire := new(tripwire)
	s := newSite(t, harness.ClusterOpts{Settings: stores.Directory(t).With(), Via: func(b *harness.Broker) string { return wire.before(t, b) }})
	s.create("source", 1)
	s.transact("source", 4)
	resp, err := (&kmsg.DeleteRecordsRequest{TimeoutMillis: 30_000, Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: "source",
		Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 3}}}}}).RequestWith(t.Context(), s.cl)
	s.must(err)
	s.must(kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
	s.Node(1).Must(t, "backup", "now")
	n, resumed, at := s.Node(2), 0, stores.FormatTime(time.Now()) // each comparison makes the source longer
	for nth := 1; ; nth++ {
		name, proc := fmt.Sprintf("restored-%03d", nth), n.Proc
		restore := []string{"restore", "--topic", "source", "--at", at, "--as", name, "--yes"}
		killed, done := make(chan error, 1), make(chan error, 1)
		wire.arm(name, nth, func() { killed <- proc.Kill9() })
		go func() {
			_, err := n.CLI(t.Context(), restore...)
			done <- err
		}()
		select {
		case err = <-killed:
			s.must(err)
			n.StartProxy(t)
			t.Logf("kill %d: the command ends with %v", nth, <-done) // the node goes on either way
		case err = <-done:
			if !wire.arm("", 0, nil) {
				s.must(err)
				if resumed < 5 {
					t.Errorf("only %d restores were resumed", resumed)
				}
				t.Logf("%d kills; %d restores were resumed", nth-1, resumed)
				s.WaitHealthy()
				s.Verify()
				return
			}
			s.must(<-killed)
			n.StartProxy(t)
		}
		s.WaitHealthy()
		if len(n.LogLines("restoring from the backup")) == resumed {
			continue // the kill came while it made its plan
		}
		resumed++
		harness.WaitFor(t, name, time.Minute, func(ctx context.Context) error {
			_, err := harness.PartitionLeaders(ctx, n, name, 1)
			return err
		})
		s.same("source", name)
	}
}
