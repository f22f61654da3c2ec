package node

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/broker"
)

func TestLastBatchesAreReadSideBySide(t *testing.T) {
	k, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(lastBatchReaders, "orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer k.Close()

	asked := make(chan struct{}, lastBatchReaders)
	k.ControlKey(kmsg.Fetch.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
		k.KeepControl()
		asked <- struct{}{}
		return nil, nil, true // no response
	})

	b := newLocalBroker(broker.Config{BootstrapServer: k.ListenAddrs()[0], RequestTimeout: time.Hour, Logger: hclog.NewNullLogger()})
	defer func() { _ = b.Close() }()
	var reading sync.WaitGroup
	defer reading.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()

	for n := range int32(lastBatchReaders) {
		reading.Go(func() { _, _ = b.LastBatch(ctx, "orders", n, 1) }) // ends with ctx
		select {
		case <-asked:
		case <-ctx.Done():
			t.Fatalf("partition %d waits for those before it", n)
		}
	}
	if _, _, err := b.LogEnd(ctx, "orders", 0); err != nil {
		t.Errorf("a request for offsets waits for the batches: %v", err)
	}
}
