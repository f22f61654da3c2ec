package staging

import (
	"bytes"
	"context"
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"

	"lockstep/internal/broker"
	"lockstep/internal/segment"
	"lockstep/internal/testkit/stagingtest"
	"lockstep/kafkawire"
)

const far = int64(1_000_000_000_000)

// rig is a node with one topic of three partitions, on a broker with two log directories, in simulated time.
type rig struct {
	*testing.T
	broker *stagingtest.Broker
	cfg    Config
	area   *Area
	key    Key
	want   [3][]kafkawire.Batch
}

func run(t *testing.T, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{T: t, broker: stagingtest.NewBroker(t, 2), key: Key{Name: "orders", Owner: "topic-1"}}
		r.cfg = Config{Enabled: true, DataDir: t.TempDir(), Broker: r.broker}
		defer func() { r.check(r.area.Close()) }()

		r.restart()
		test(r)
	})
}

func (r *rig) check(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) restart() {
	r.check(r.area.Close())
	var err error
	r.area, err = Open(r.Context(), r.cfg)
	r.check(err)
	synctest.Wait()
}

func (r *rig) tryStage() (*Topic, error) {
	info, err := r.broker.Topic(r.Context(), r.key.Name)
	if err != nil {
		info = r.create()
	}
	return r.area.Stage(r.Context(), r.key, info, nil)
}

func (r *rig) stage() *Topic {
	r.Helper()
	t, err := r.tryStage()
	r.check(err)
	return t
}

func (r *rig) log(partition int32) *Log {
	r.Helper()
	l, err := r.stage().Partition(partition)
	r.check(err)
	return l
}

func batchAt(offset int64, size int) kafkawire.Batch {
	payload := append(binary.AppendVarint([]byte{1}, int64(size)), make([]byte, size+1)...)
	b, _ := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{{TimestampMs: 5, Payload: payload}}, 7, 0, 0)
	segment.Place(b, offset)
	return b
}

func appendTo(l *Log, b kafkawire.Batch) error {
	return l.Append(b.BaseOffset(), [kafkawire.BatchHeaderLen]byte(b), b[kafkawire.BatchHeaderLen:])
}

// write appends batches of a size, and closes the log.
func (r *rig) write(partition int32, size int, offsets ...int64) *Log {
	r.Helper()
	l := r.log(partition)
	for _, offset := range offsets {
		b := batchAt(offset, size)
		r.check(appendTo(l, b))
		r.want[partition] = append(r.want[partition], b)
	}
	r.check(l.Close())
	return l
}

func (r *rig) fill() {
	for p := range int32(len(r.want)) {
		r.write(p, 10, far, 2*far+int64(p))
	}
}

func (r *rig) seal() {
	r.Helper()
	r.check(r.stage().Seal(r.Context()))
	r.broker.DeleteLogs(r.key.Name)
}

func (r *rig) create() broker.TopicInfo {
	r.Helper()
	info, err := r.area.CreateTopic(r.Context(), r.key, int32(len(r.want)), nil)
	r.check(err)
	return info
}

// interrupt loses the response to a CreateTopic after it has created this many partitions.
func (r *rig) interrupt(partitions int32) {
	r.broker.Create = func(_ context.Context, name string, _ int32, _ map[string]string) (broker.TopicInfo, error) {
		if partitions > 0 {
			r.broker.OpenLogs(stagingtest.NewTopic(name, partitions))
		}
		return broker.TopicInfo{}, broker.ErrConnLost
	}
	if _, err := r.area.CreateTopic(r.Context(), r.key, int32(len(r.want)), nil); err == nil {
		r.Fatal("no error")
	}
	r.broker.Create = nil
}

// finish creates the topic, and expects its batches on the broker and no leftover files.
func (r *rig) finish() {
	r.Helper()
	r.create()
	for _, key := range r.area.Keys() {
		r.check(r.area.Discard(key))
	}

	logs := r.broker.Logs(r.key.Name)
	for p, want := range r.want {
		if !bytes.Equal(slices.Concat(logs[p].Batches...), slices.Concat(want...)) || !exists(logs[p].Folder) {
			r.Errorf("partition %d has %d batches, want %d; or its folder is gone", p, len(logs[p].Batches), len(want))
		}
	}

	notes, _ := os.ReadDir(filepath.Join(r.cfg.DataDir, manifestDir))
	if left := r.broker.Leftovers(); len(left)+len(notes) > 0 {
		r.Errorf("left behind: %v %v", left, notes)
	}
}

func (r *rig) finishEmpty() {
	r.Helper()
	clear(r.want[:])
	r.finish()
}
