package doctor

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/configs"
	"lockstep/internal/broker"
)

// unreadyBroker has one topic, whose partition has no leader whenever unready says so.
func unreadyBroker(t *testing.T, unready func() bool) broker.Config {
	t.Helper()
	k, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(k.Close)

	k.ControlKey(kmsg.ListOffsets.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		k.KeepControl()
		if !unready() {
			return nil, nil, false
		}
		partitions := []kmsg.ListOffsetsResponseTopicPartition{{ErrorCode: kerr.NotLeaderForPartition.Code}}
		return &kmsg.ListOffsetsResponse{Version: req.GetVersion(), Topics: []kmsg.ListOffsetsResponseTopic{{Topic: "orders", Partitions: partitions}}}, nil, true
	})
	return broker.Config{BootstrapServer: k.ListenAddrs()[0]}
}

func TestPrescanRetriesATemporaryError(t *testing.T) {
	for failures, succeeds := range map[int32]bool{4: true, 1000: false} {
		var asked atomic.Int32
		bc := unreadyBroker(t, func() bool { return asked.Add(1) <= failures })
		if _, err := Prescan(t.Context(), bc, io.Discard); (err == nil) != succeeds {
			t.Errorf("after %d failures: %v", failures, err)
		}
	}
}

func TestInterruptedPrescanDoesNotBlameTheBroker(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	bc := unreadyBroker(t, func() bool {
		cancel()
		return false
	})

	found, err := RunningBroker{}.ExamineBeforeMigration(ctx, configs.Config{DataDir: t.TempDir()}, bc, io.Discard)
	if !errors.Is(err, errInterrupted) || found != nil {
		t.Errorf("%v, %v", found, err)
	}
}

func TestLongPauseIsReported(t *testing.T) {
	for want, m := range map[Severity]*Migration{
		Error:   {Topics: []ScannedTopic{{Bytes: 1 << 40}}, SaveErr: errors.New("the disk is full")},
		Warning: {Topics: slices.Repeat([]ScannedTopic{{Partitions: 1}}, 1000)},
		OK:      {Topics: []ScannedTopic{{Bytes: 1 << 40, Partitions: 1000}}},
	} {
		if got := m.pauseFinding(); got.Severity != want {
			t.Errorf("%+v, want %v", got, want)
		}
	}
}
