package topics

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/store"
	"lockstep/internal/sys/watch"
)

// memoryBroker has topics without records. The test may hold a creation back.
type memoryBroker struct {
	Broker
	creating, create chan struct{}          // nil: topics are created at once
	configured       chan map[string]string // gets the settings of every EnsureTopicConfig

	mu     sync.Mutex
	topics map[string]broker.TopicInfo
	made   byte
}

func (b *memoryBroker) WaitUp(context.Context) error { return nil }

func (b *memoryBroker) Topic(_ context.Context, name string) (broker.TopicInfo, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	info, ok := b.topics[name]
	if !ok {
		return info, broker.ErrNoTopic
	}
	return info, nil
}

func (b *memoryBroker) CreateTopic(ctx context.Context, name string, partitions int32, _ map[string]string) (broker.TopicInfo, error) {
	if b.create != nil {
		close(b.creating)
		<-b.create
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.made++
	b.topics[name] = broker.TopicInfo{Name: name, UUID: [16]byte{b.made}, Partitions: partitions}
	return b.topics[name], ctx.Err() // a broker does not notice that its client has given up
}

func (b *memoryBroker) DeleteTopic(_ context.Context, name string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.topics, name)
	return nil
}

func (b *memoryBroker) EnsureTopicConfig(_ context.Context, _ string, config map[string]string) (bool, error) {
	b.configured <- config
	return true, nil
}

// trustedReader returns the reader of a Raft group that is never suspended.
func (k *Keeper) trustedReader() LogReader {
	return LogReader{Context: k.ctx, Suspended: func() bool { return false }}
}

// newKeeper returns a keeper with an empty broker and an empty file.
func newKeeper(t *testing.T) (*Keeper, *memoryBroker, keeperConfig) {
	t.Helper()
	file, err := store.Open(filepath.Join(t.TempDir(), "bindings.db"))
	if err != nil {
		t.Fatal(err)
	}
	b := &memoryBroker{topics: make(map[string]broker.TopicInfo), configured: make(chan map[string]string, 10)}
	cfg := keeperConfig{Config{Broker: b, Logger: hclog.NewNullLogger()}, file}
	k, err := openKeeper(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { k.Wait(); file.Close() })
	return k, b, cfg
}

// ensure runs Ensure in the background, and releases its permit.
func ensure(t *testing.T, k *Keeper, id uint64) <-chan error {
	done := make(chan error, 1)
	go func() {
		permit, err := k.Ensure(t.Context(), fsm.TP{Topic: id})
		if err == nil {
			permit.Release()
		}
		done <- err
	}()
	return done
}

func TestNameIsUsedAgainOnlyAfterTheLastPermit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, b, _ := newKeeper(t)
		k.NoteOpened(&fsm.Open{Topic: 1, Name: "a", Total: 1})
		permit, err := k.Ensure(t.Context(), fsm.TP{Topic: 1})
		if err != nil {
			t.Fatal(err)
		}
		k.NoteOpened(&fsm.Open{Topic: 2, Name: "a", Total: 1})
		newer := ensure(t, k, 2)
		synctest.Wait()
		if info, _ := b.Topic(t.Context(), "a"); !watch.Closed(permit.Revoked) || info.UUID != [16]byte{1} {
			t.Errorf("while a permit is out: revoked %t, the broker has %+v", watch.Closed(permit.Revoked), info)
		}
		permit.Release()
		if err := <-newer; err != nil {
			t.Fatal(err)
		}
		if now, _ := k.Binding(2); now.UUID != [16]byte{2} {
			t.Errorf("the newer topic is bound to %v", now.UUID)
		}
		if err := <-ensure(t, k, 1); !errors.Is(err, ErrDeleted) {
			t.Errorf("the older topic: %v, want %v", err, ErrDeleted)
		}
	})
}

func TestSettingsThatChangeWhileTheTopicIsCreated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, b, _ := newKeeper(t)
		b.creating, b.create = make(chan struct{}), make(chan struct{})
		k.NoteOpened(&fsm.Open{Topic: 1, Name: "a", Total: 1})
		created := ensure(t, k, 1)
		<-b.creating
		k.NoteOpened(&fsm.Open{Topic: 1, Name: "a", Total: 1, Revision: 1, Config: map[string]string{"segment.ms": "1000"}})
		synctest.Wait() // the keeper has found no topic to configure
		close(b.create)
		if err := <-created; err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if len(b.configured) != 1 || (<-b.configured)["segment.ms"] != "1000" {
			t.Error("the broker did not get the newer settings")
		}
	})
}

func TestTopicThatIsDeletedWhileItIsCreated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, b, _ := newKeeper(t)
		b.creating, b.create = make(chan struct{}), make(chan struct{})
		k.NoteOpened(&fsm.Open{Topic: 1, Name: "a", Total: 1})

		lane, closeLane := context.WithCancel(t.Context())
		go func() {
			if permit, err := k.Ensure(lane, fsm.TP{Topic: 1}); err == nil {
				permit.Release()
			}
		}()
		<-b.creating

		removed := make(chan struct{})
		closeLane()
		k.Remove(k.trustedReader(), &fsm.Close{Topic: 1, Name: "a"}, func() { close(removed) })
		synctest.Wait()
		close(b.create)
		<-removed

		if info, err := b.Topic(t.Context(), "a"); err == nil {
			t.Errorf("the broker keeps %+v", info)
		}
	})
}

// operatorsBroker has topics that are empty and compacted.
type operatorsBroker struct{ *memoryBroker }

func (operatorsBroker) LogEnd(context.Context, string, int32) (start, end int64, err error) {
	return 0, 0, nil
}

func (operatorsBroker) OwnTopicConfig(context.Context, string) (map[string]string, error) {
	return map[string]string{"cleanup.policy": "compact"}, nil
}

func TestEmptyTopicIsNotReplacedInSilence(t *testing.T) {
	k, b, _ := newKeeper(t)
	var warnings strings.Builder
	k.broker, k.log = operatorsBroker{b}, hclog.New(&hclog.LoggerOptions{Output: &warnings, Level: hclog.Warn})
	b.topics["a"] = broker.TopicInfo{Name: "a", UUID: [16]byte{9}, Partitions: 12}
	k.NoteOpened(&fsm.Open{Topic: 1, Name: "a", Total: 1})
	if err := <-ensure(t, k, 1); err != nil {
		t.Fatal(err)
	}
	if got := warnings.String(); !strings.Contains(got, "partitions=12") || !strings.Contains(got, "cleanup.policy:compact") {
		t.Errorf("the warnings are %q", got)
	}
}

// The newest revision wins, whichever group brings it.
func TestMergeOpens(t *testing.T) {
	old := &fsm.Open{Topic: 1, Total: 3, Revision: 2, Config: map[string]string{"x": "2"}}
	for _, tc := range []struct {
		total    int32
		revision uint64
		want     string
	}{{3, 1, "2"}, {2, 3, "3"}, {6, 0, "2"}, {6, 3, "3"}} {
		got := MergeOpens(old, &fsm.Open{Topic: 1, Total: tc.total, Revision: tc.revision, Config: map[string]string{"x": "3"}})
		if got.Config["x"] != tc.want || got.Revision != max(2, tc.revision) || got.Total != max(3, tc.total) {
			t.Errorf("%+v: got %+v", tc, got)
		}
	}
}

// If the mark cannot be stored, the broker must not be told to compact. After a restart the
// node would not know of the gaps.
func TestCompactionMarkThatCannotBeStored(t *testing.T) {
	k, _, cfg := newKeeper(t)
	if err := cfg.File.Close(); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := k.NoteCompacted(&fsm.Open{Topic: 1, Name: "a"}); err == nil {
			t.Fatal("the mark counts as written")
		}
	}
}

// The mark is stored even while the brokers' defaults are unknown, because a log that is copied
// meanwhile has offset gaps already.
func TestCompactionMarkBeforeTheDefaultsAreKnown(t *testing.T) {
	k, _, cfg := newKeeper(t)
	k.defaults.awaited = true
	for id, policy := range map[uint64]string{1: "compact", 2: "delete"} {
		if _, _, known, err := k.applyConfig(t.Context(), &fsm.Open{Topic: id, Config: map[string]string{"cleanup.policy": policy}}); err != nil || known {
			t.Fatalf("known: %t, %v", known, err)
		}
	}
	restarted, err := openKeeper(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if !restarted.Compacted(1) || restarted.Compacted(2) {
		t.Errorf("compacted after a restart: %t and %t, want only the first", restarted.Compacted(1), restarted.Compacted(2))
	}
}

// If a topic always had its own cleanup policy, the broker's default did not compact it.
func TestTopicWithItsOwnPolicyIsNotCompacted(t *testing.T) {
	_, _, cfg := newKeeper(t)
	cfg.AwaitDefaults = true
	for _, when := range []string{"at once", "after a restart"} {
		k, err := openKeeper(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		k.SetDefaults(map[string]string{"cleanup.policy": "compact"}, map[string]string{"cleanup.policy": "delete"})
		open := &fsm.Open{Topic: 1, Name: "a", Total: 1}
		k.NoteOpened(open)
		if err := <-ensure(t, k, 1); err != nil {
			t.Fatal(err)
		}
		if _, _, _, err := k.applyConfig(t.Context(), open); err != nil {
			t.Fatal(err)
		}
		if k.Compacted(1) {
			t.Errorf("%s it counts as compacted", when)
		}
	}
}

type keeperConfig struct {
	Config
	File *store.File
}

func openKeeper(ctx context.Context, cfg keeperConfig) (*Keeper, error) {
	k := New(cfg.Config)
	return k, k.Open(ctx, cfg.File)
}
