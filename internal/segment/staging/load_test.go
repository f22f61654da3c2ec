package staging

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kversion"

	"lockstep/internal/broker"
	"lockstep/internal/segment"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/stagingtest"
)

func TestLoad(t *testing.T) {
	run(t, func(r *rig) {
		r.broker.OpenLogs(stagingtest.NewTopic(r.key.Name, 1))
		r.check(r.log(0).StartAt(5))
		r.write(0, 10, far, far+9)
		r.check(r.broker.ExtendTopic(r.Context(), r.key.Name, 3))
		r.check(r.log(1).StartAt(far))
		r.seal()

		if info := r.create(); !r.area.Loaded(r.key, info) {
			r.Error("not loaded")
		}
		r.finish()

		logs := r.broker.Logs(r.key.Name)
		if logs[0].Start != 5 || logs[1].Start != far || logs[1].End != far || logs[2].End != 0 {
			r.Errorf("%+v", logs)
		}
		if s := r.area.Status(); !s.Usable || s.Topics != 1 || s.Bytes != int64(2*len(r.want[0][0])) {
			r.Errorf("%+v", s)
		}
	})
}

func TestLongestName(t *testing.T) {
	run(t, func(r *rig) {
		r.key.Name = strings.Repeat("n", 249)
		if _, err := r.tryStage(); !errors.Is(err, ErrUnusable) || !r.area.Status().Usable {
			r.Errorf("with two log directories: %v, %+v", err, r.area.Status())
		}

		r.broker = stagingtest.NewBroker(r.T, 1)
		r.cfg.Broker = r.broker
		r.restart()
		r.fill()
		r.seal()
		r.restartBeforeCreate(1)
		r.finish()
	})
}

func TestLoadContinues(t *testing.T) {
	for name, c := range map[string]struct {
		created      int32
		node, broker bool // restarts
	}{
		"placed":                  {0, true, false},
		"strays":                  {0, false, true},
		"strays, and a new node":  {0, true, true},
		"partly created":          {1, true, false},
		"partly created, strays":  {1, true, true},
		"created, and a new node": {3, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				r.fill()
				r.seal()
				r.interrupt(c.created)
				if c.broker {
					r.broker.Restart()
				}
				if c.node {
					r.restart()
				}

				info, _ := r.broker.Topic(r.Context(), r.key.Name)
				if got := r.area.Loaded(r.key, info); got != (c.created > 0) {
					r.Errorf("Loaded is %v", got)
				}
				r.finish()
			})
		})
	}
}

// restartBeforeCreate makes the broker rename the folders as strays just before the next times that it creates the topic.
func (r *rig) restartBeforeCreate(times int) {
	r.broker.Create = func(_ context.Context, name string, n int32, _ map[string]string) (broker.TopicInfo, error) {
		if times > 0 {
			times--
			r.broker.Restart()
		}
		info := stagingtest.NewTopic(name, n)
		r.broker.OpenLogs(info)
		return info, nil
	}
}

func TestUnnoticedBrokerRestartDoesNotRepeatTheCopy(t *testing.T) {
	run(t, func(r *rig) {
		r.fill()
		r.seal()
		r.restartBeforeCreate(1)
		r.finish()
	})
}

func (r *rig) wantUnusable(reason string) {
	r.Helper()
	_, err := r.tryStage()
	if s := r.area.Status(); !errors.Is(err, ErrUnusable) || s.Usable || !strings.Contains(s.Reason, reason) {
		r.Errorf("%v, %+v; want %q", err, s, reason)
	}
}

func (r *rig) wantUsableAfter(d time.Duration) {
	r.Helper()
	watch.Pause(r.Context(), d)
	synctest.Wait()
	if s := r.area.Status(); !s.Usable {
		r.Errorf("%+v", s)
	}
}

func TestBrokerThatDoesNotLoad(t *testing.T) {
	run(t, func(r *rig) {
		r.fill()
		r.seal()
		r.restartBeforeCreate(loadAttempts)
		r.finishEmpty()

		r.wantUnusable("did not load")
		r.wantUsableAfter(pauseAfterFailedWrite)
	})
}

func TestUnwantedFoldersAreNotLoaded(t *testing.T) {
	for name, change := range map[string]func(*rig){
		"another owner": func(r *rig) { r.key.Owner = "topic-2" },
		"discarded":     func(r *rig) { r.check(r.area.Discard(r.key)) },
		"lost data_dir": func(r *rig) { r.cfg.DataDir = r.TempDir() },
		"damaged note":  func(r *rig) { r.check(os.Truncate(r.area.manifestPath(r.area.topic(r.key).id), 9)) },
		"turned off":    func(r *rig) { r.cfg.Enabled = false },
		"wiped broker":  func(r *rig) { r.broker.Wipe() },
		"a newer broker": func(r *rig) {
			newer := kversion.V4_4_0()
			newer.SetMaxKeyVersion(lastAPI+1, 0)
			r.broker.Versions = newer
		},
		"a lost file": func(r *rig) {
			r.broker.Restart()
			l := r.area.topic(r.key).log(1)
			r.check(os.Remove(l.path(l.segments[0])))
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				r.fill()
				r.seal()
				r.interrupt(0)
				change(r)
				r.restart()
				r.finishEmpty()
			})
		})
	}
}

func TestDiscardLeavesWhatTheBrokerUses(t *testing.T) {
	run(t, func(r *rig) {
		r.fill()
		r.seal()
		r.interrupt(1)
		r.check(r.area.Discard(r.key))
		r.check(r.broker.ExtendTopic(r.Context(), r.key.Name, 3))

		logs, left := r.broker.Logs(r.key.Name), r.broker.Leftovers()
		if !exists(filepath.Join(logs[0].Folder, segment.FileName(far, segment.LogSuffix))) || logs[1].End != 0 || len(left) > 0 {
			r.Errorf("%+v, left %v", logs, left)
		}
	})
}

func TestAnotherTopicOfThatNameIsNotDeleted(t *testing.T) {
	run(t, func(r *rig) {
		r.fill()
		r.seal()
		first := r.key
		r.key.Owner = "restore-1"
		r.write(0, 10, 5)
		r.seal()
		other := r.create()

		_, err := r.area.CreateTopic(r.Context(), first, 3, nil)
		now, _ := r.broker.Topic(r.Context(), first.Name)
		if !broker.HasCode(err, kerr.TopicAlreadyExists) || now.UUID != other.UUID || r.area.Loaded(first, now) {
			r.Errorf("%v, and the topic is %+v", err, now)
		}
	})
}

func TestWipedDuringTheCopy(t *testing.T) {
	run(t, func(r *rig) {
		r.fill()
		old := r.stage()
		r.broker.Wipe()
		r.create()
		if err := old.Seal(r.Context()); !errors.Is(err, ErrLost) {
			r.Fatal(err)
		}

		clear(r.want[:])
		r.write(0, 10, 1)
		r.seal()
		r.finish()
	})
}

func TestAnotherBrokersDirectoriesAreLeftAlone(t *testing.T) {
	run(t, func(r *rig) {
		r.fill()
		r.seal()

		other := &rig{T: r.T, broker: stagingtest.NewBroker(r.T, 1), key: r.key}
		other.cfg = Config{Enabled: true, DataDir: r.TempDir(), Broker: other.broker, LogDirs: r.broker.Dirs}
		other.restart()
		other.wantUnusable("set broker.log_dirs")
		r.check(other.area.Close())

		r.finish()
	})
}

func TestFixedMountIsNoticed(t *testing.T) {
	run(t, func(r *rig) {
		mount := filepath.Join(r.TempDir(), "volume")
		r.cfg.LogDirs = []string{mount}
		r.restart()
		r.wantUnusable("set broker.log_dirs")

		r.check(os.Symlink(filepath.Dir(r.broker.Dirs[0]), mount))
		r.wantUsableAfter(pauseAfterFailedCheck)
		r.fill()
		r.seal()
		r.finish()
	})
}

func TestOtherReleasesAreOff(t *testing.T) {
	run(t, func(r *rig) {
		vendor := kversion.V4_0_0()
		vendor.SetMaxKeyVersion(10000, 0)
		newer := kversion.V4_4_0()
		newer.SetMaxKeyVersion(lastAPI+1, 0)
		for _, r.broker.Versions = range []*kversion.Versions{kversion.V3_7_0(), newer, vendor} {
			r.restart()
			r.wantUnusable("KRaft")
		}
	})
}

func TestNilArea(t *testing.T) {
	var a *Area
	_, err := a.Stage(t.Context(), Key{}, broker.TopicInfo{}, nil)
	if !errors.Is(err, ErrUnusable) || a.Status().Enabled || a.Keys() != nil || a.Loaded(Key{}, broker.TopicInfo{}) || a.Discard(Key{}) != nil {
		t.Error(err)
	}
}

func FuzzManifestAndName(f *testing.F) {
	f.Add(`{"id":"lockstep-staged-0123456789abcdef","layout":{"dirs":[{}],"partitions":[0]},"logs":[{"end":1}]}`)
	f.Add("_3_-1_1000")
	f.Fuzz(func(t *testing.T, text string) {
		if n, ok := decodeManifest([]byte(text)); ok {
			for _, p := range n.stagedPartitions(0, 1<<30) {
				n.Layout.dirOf(p)
			}
		}

		partition, s, ok := parseStagedName(text)
		l := &Log{topic: &Topic{}, partition: partition}
		if ok && l.path(s) != text {
			t.Fatalf("%q is taken for %q", text, l.path(s))
		}
	})
}
