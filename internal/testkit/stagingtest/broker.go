// Package stagingtest plays a broker that treats its log directories as Kafka does, for tests of package staging and its users.
// TestReleases of e2e/segmentfiles shows that Kafka does so.
package stagingtest

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"lockstep/internal/broker"
	"lockstep/internal/segment"
	"lockstep/kafkawire"
)

// Broker implements staging.Broker. Set its fields before it is used.
type Broker struct {
	Dirs     []string
	Versions *kversion.Versions
	// Create and Delete pass all but scratch topics on to another fake, which calls OpenLogs and DeleteLogs. They may be nil.
	Create func(ctx context.Context, name string, partitions int32, config map[string]string) (broker.TopicInfo, error)
	Delete func(ctx context.Context, name string) error

	t testing.TB

	mu        sync.Mutex // guards the fields below
	topics    map[string]*topic
	preferred map[string]string // log directories by the name of a folder
	opened    int
}

type topic struct {
	info broker.TopicInfo
	logs []Log
}

// NewBroker returns a broker of release 4.3 with some log directories, and with broker.ScratchTopic.
func NewBroker(t testing.TB, dirs int) *Broker {
	b := &Broker{t: t, Versions: kversion.V4_3_0()}
	for range dirs {
		b.Dirs = append(b.Dirs, t.TempDir())
	}
	b.Wipe()
	return b
}

// Wipe gives the broker empty disks.
func (b *Broker) Wipe() {
	b.mu.Lock()
	b.topics, b.preferred = make(map[string]*topic), make(map[string]string)
	for _, dir := range b.Dirs {
		b.check(os.RemoveAll(dir))
		b.check(os.Mkdir(dir, 0o755))
		b.check(os.WriteFile(filepath.Join(dir, segment.MetaProperties), nil, 0o644))
	}
	b.mu.Unlock()

	b.OpenLogs(NewTopic(broker.ScratchTopic, 2))
}

func (b *Broker) check(err error) {
	if err != nil {
		b.t.Errorf("the broker would shut down: %v", err)
	}
}

// NewTopic describes a topic with a new id.
func NewTopic(name string, partitions int32) broker.TopicInfo {
	return broker.TopicInfo{Name: name, UUID: [16]byte([]byte(rand.Text())), Partitions: partitions, Ready: true}
}

// ApiVersions implements staging.Broker.
func (b *Broker) ApiVersions(context.Context) (offered []kmsg.ApiVersionsResponseApiKey, err error) {
	b.Versions.EachMaxKeyVersion(func(key, version int16) {
		offered = append(offered, kmsg.ApiVersionsResponseApiKey{ApiKey: key, MaxVersion: version})
	})
	return offered, nil
}

// TopicDefaults implements staging.Broker.
func (b *Broker) TopicDefaults(context.Context) (map[string]string, error) {
	return map[string]string{}, nil
}

// LogDirs implements staging.Broker.
func (b *Broker) LogDirs(_ context.Context, name string, partitions int32) (dirs []broker.LogDir, err error) {
	for _, path := range b.Dirs {
		dir := broker.LogDir{Path: path}
		for p, l := range b.Logs(name) {
			if filepath.Dir(l.Folder) == path && int32(p) < partitions {
				dir.Partitions = append(dir.Partitions, int32(p))
			}
		}
		dirs = append(dirs, dir)
	}
	return dirs, nil
}

// PreferLogDir implements staging.Broker.
func (b *Broker) PreferLogDir(_ context.Context, dir, name string, partitions []int32) error {
	b.mu.Lock()
	defer b.mu.Unlock()

	for _, p := range partitions {
		b.preferred[segment.Folder("", name, p)] = dir
	}
	return nil
}

// Topic implements staging.Broker.
func (b *Broker) Topic(_ context.Context, name string) (broker.TopicInfo, error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.topics[name] == nil {
		return broker.TopicInfo{}, fmt.Errorf("%s: %w", name, broker.ErrNoTopic)
	}
	return b.topics[name].info, nil
}

// Logs returns a topic's logs as they were opened.
func (b *Broker) Logs(name string) []Log {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.topics[name] == nil {
		return nil
	}
	return slices.Clone(b.topics[name].logs)
}

// CreateTopic implements staging.Broker.
func (b *Broker) CreateTopic(ctx context.Context, name string, partitions int32, config map[string]string) (broker.TopicInfo, error) {
	if b.Create != nil && !kafkawire.IsScratchTopic(name) {
		return b.Create(ctx, name, partitions, config)
	}
	if b.Logs(name) != nil {
		return broker.TopicInfo{}, &broker.CodeError{Code: kerr.TopicAlreadyExists.Code}
	}

	info := NewTopic(name, partitions)
	b.OpenLogs(info)
	return info, nil
}

// ExtendTopic implements staging.Broker.
func (b *Broker) ExtendTopic(ctx context.Context, name string, total int32) error {
	info, err := b.Topic(ctx, name)
	if err == nil {
		info.Partitions = total
		b.OpenLogs(info)
	}
	return err
}

// DeleteTopic implements staging.Broker.
func (b *Broker) DeleteTopic(ctx context.Context, name string) error {
	if b.Delete != nil && !kafkawire.IsScratchTopic(name) {
		return b.Delete(ctx, name)
	}

	b.DeleteLogs(name)
	return nil
}

// LogEnds implements staging.Broker.
func (b *Broker) LogEnds(_ context.Context, name string, partitions int32) (starts, ends map[int32]int64, err error) {
	logs := b.Logs(name)
	if len(logs) < int(partitions) {
		return nil, nil, broker.ErrNoTopic
	}

	starts, ends = make(map[int32]int64), make(map[int32]int64)
	for p := range partitions {
		starts[p], ends[p] = logs[p].Start, logs[p].End
	}
	return starts, ends, nil
}

// StableOffset implements staging.Broker.
func (b *Broker) StableOffset(_ context.Context, name string, partition int32) (int64, error) {
	logs := b.Logs(name)
	if len(logs) <= int(partition) {
		return 0, broker.ErrNoTopic
	}
	return logs[partition].Stable, nil
}
