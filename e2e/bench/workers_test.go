//go:build e2e

package bench

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/shares"
)

// workers are the members of a share group, which begins at its topic's start.
type workers struct {
	b       *bench
	log     *topicLog
	group   string
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
	fed     []chan struct{} // each is closed at a member's first records
}

func (b *bench) newWorkers(ctx context.Context, l *topicLog) *workers {
	b.topics++
	w := &workers{b: b, log: l, group: fmt.Sprint("workers", b.topics)}
	w.ctx, w.cancel = context.WithCancel(ctx)
	b.must(shares.Configure(ctx, l.side.Seeds[0], w.group, "share.auto.offset.reset", "earliest"))
	b.quiet(ctx)
	return w
}

// add starts a member, which accepts its records when work returns. kill ends its connections without a word,
// as the kernel does for a killed process.
func (w *workers) add(work func(*kgo.Client, kgo.Fetches), opts ...kgo.Opt) (kill func()) {
	alive, kill := context.WithCancel(context.Background())
	dial := func(_ context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(alive, network, addr)
		if err == nil {
			context.AfterFunc(alive, func() { conn.Close() })
		}
		return conn, err
	}
	cl, err := kgo.NewClient(slices.Concat(harness.ClientOpts(w.log.side.Seeds), opts, []kgo.Opt{kgo.WithContext(alive), kgo.Dialer(dial),
		kgo.ShareGroup(w.group), kgo.ConsumeTopics(w.log.name), kgo.FetchMaxWait(500 * time.Millisecond)})...)
	w.b.must(err)
	fed := make(chan struct{})
	w.fed = append(w.fed, fed)
	w.running.Go(func() {
		defer kill()
		defer cl.Close()
		for first := sync.OnceFunc(func() { close(fed) }); w.ctx.Err() == nil; {
			if got := cl.PollFetches(w.ctx); got.NumRecords() > 0 {
				first()
				work(cl, got)
				cl.MarkAcks(kgo.AckAccept)
			}
		}
	})
	return kill
}

// await fails the run unless all channels deliver in time.
func (w *workers) await(what string, all ...chan struct{}) {
	for _, c := range all {
		select {
		case <-c:
		case <-w.ctx.Done():
			w.b.t.Fatalf("%s: waited in vain for %s", w.log.side.What, what)
		}
	}
}

func (w *workers) awaitRecords() { w.await("every member's first records", w.fed...) }

func (w *workers) close() {
	w.cancel()
	w.running.Wait()
}
