package staging

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"lockstep/internal/broker"
	"lockstep/internal/segment"
	"lockstep/internal/testkit/stagingtest"
)

// delayTopicID makes a partition's folder look as it does before the broker has written the topic id.
func (r *rig) delayTopicID(partition int32) (write func()) {
	folder := r.broker.Logs(r.key.Name)[partition].Folder
	path := filepath.Join(folder, segment.PartitionMetadata)
	r.check(os.Rename(path, path+".tmp"))
	r.check(os.Chtimes(folder, time.Now(), time.Now()))
	return func() { r.check(os.Rename(path+".tmp", path)) }
}

func TestLoadCountsOnlyWithTheTopicID(t *testing.T) {
	run(t, func(r *rig) {
		r.fill()
		r.seal()
		r.interrupt(3)
		write := r.delayTopicID(2)

		if _, err := r.area.CreateTopic(r.Context(), r.key, 3, nil); err == nil {
			r.Error("the topic counts as loaded, but a crash of the broker would empty partition 2")
		}
		write()
		r.finish()
	})
}

func TestLateTopicIDDoesNotRepeatTheCopy(t *testing.T) {
	run(t, func(r *rig) {
		r.fill()
		staged := r.stage()
		write := r.delayTopicID(0)

		if err := staged.Seal(r.Context()); err == nil || errors.Is(err, ErrUnusable) {
			r.Fatalf("got %v, want an error to try again after", err)
		}
		write()
		r.seal()
		r.finish()
	})
}

func TestOldFolderWithoutTopicIDIsRefused(t *testing.T) {
	run(t, func(r *rig) {
		r.create()
		r.delayTopicID(0)
		old := time.Now().Add(-time.Hour)
		r.check(os.Chtimes(r.broker.Logs(r.key.Name)[0].Folder, old, old))

		r.wantUnusable("set broker.log_dirs")
	})
}

// openingBroker has not opened the last partition of a topic when it is first asked for its directories.
type openingBroker struct {
	*stagingtest.Broker
	topic string
	asked bool
}

func (b *openingBroker) LogDirs(ctx context.Context, name string, partitions int32) ([]broker.LogDir, error) {
	if name == b.topic && !b.asked {
		b.asked = true
		partitions--
	}
	return b.Broker.LogDirs(ctx, name, partitions)
}

func TestStagingWorksWhileLogsAreBeingOpened(t *testing.T) {
	run(t, func(r *rig) {
		r.cfg.Broker = &openingBroker{Broker: r.broker, topic: r.key.Name}
		r.restart()

		r.fill()
		r.seal()
		r.finish()
	})
}
