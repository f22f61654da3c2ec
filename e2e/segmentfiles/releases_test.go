//go:build e2e

package segmentfiles

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/e2e/harness"
	"lockstep/internal/broker"
	"lockstep/internal/ops/fillers"
	"lockstep/internal/segment"
	"lockstep/internal/segment/staging"
	"lockstep/internal/testkit/wiretest"
	"lockstep/kafkawire"
)

// TestReleases is what a release must pass before package staging writes files for it.
func TestReleases(t *testing.T) {
	for _, release := range []string{"3.9.1", "4.0.0", "4.1.1", "4.2.0", "4.3.1", "4.4.0"} {
		t.Run(release, func(t *testing.T) {
			s := newScene(newKafka(t, release))
			s.formatKRaft()
			s.start()

			offered, err := s.ApiVersions(t.Context())
			if got := staging.TestedRelease(offered); err != nil || !strings.HasPrefix(release, got+".") {
				t.Fatalf("taken for release %q (%v): %v", got, err, offered)
			}

			s.withoutPermission()
			s.loadAll()
			s.lookUpTimes()
			s.continueSequence()
			s.endTransaction()
			s.clean()
			s.deleteSegments()
			s.crashBeforeCreate()
			s.leave()
			s.traps()
		})
	}
}

// scene is one broker and its replicas.
type scene struct {
	*kafka
	plain, sparse, transactions, filled, empty, late replica
}

func newScene(k *kafka) *scene {
	s := &scene{kafka: k}
	s.plain = replica{"plain", 1, map[string]string{"segment.ms": "99000"}, far, k.records(400, 1)}
	s.sparse = replica{"sparse", 1, nil, 0, k.records(10, 1<<30)}
	s.empty = replica{"empty", 34, nil, far, nil}                          // the last two partitions come by CreatePartitions
	s.late = replica{strings.Repeat("n", 213), 2, nil, 5, k.records(3, 1)} // the longest name for several log directories
	s.filled = replica{"filled", 1, nil, far, append(k.records(2, 1), at(far+9, kafkawire.AppendFiller(nil, 1, applier, 0, 2)))}
	s.transactions = replica{"transactions", 1, nil, far, []kafkawire.Batch{
		inTransaction(k.record(far, 1, 0, 0)),
		inTransaction(k.record(far+1, 2, 0, 1)),
		at(far+2, wiretest.Marker(1, 1, 7, false, epoch+2)),
		at(far+3, wiretest.Marker(2, 0, 8, true, epoch+3)),
		inTransaction(k.record(far+4, 2, 1, 4)),
	}}
	return s
}

func (s *scene) withoutPermission() {
	check(s.t, os.Chmod(s.dirs[1], 0o750))
	s.withArea(nodeUser, s, func(area *staging.Area) {
		s.await("the examination", func() bool { return area.Status().Examined })
		if status := area.Status(); status.Usable || !strings.Contains(status.Reason, "let this node's user write") {
			s.t.Errorf("%+v", status)
		}
	})
	check(s.t, os.Chmod(s.dirs[1], 0o770))
}

func (s *scene) loadAll() {
	s.withArea(nodeUser, s, func(area *staging.Area) {
		for _, r := range []replica{s.plain, s.sparse, s.transactions, s.filled} {
			s.seal(area, r)
			s.load(area, r)
		}
	})
	s.withArea(0, s, func(area *staging.Area) {
		s.seal(area, s.empty)
		s.load(area, s.empty)
	})

	log, err := os.ReadFile(s.path("java.log"))
	check(s.t, err)
	if !strings.Contains(string(log), "Loading producer state from snapshot file") {
		s.t.Error("the broker's log names no producer snapshot")
	}
	if line := regexp.MustCompile(`.*(recovering segment|Failed to load producer).*`).Find(log); line != nil {
		s.t.Errorf("the broker read a segment to load it: %s", line)
	}
}

// dump gives Kafka's own tool files that no broker has opened.
func (s *scene) dump(files []string) {
	class := "org.apache.kafka.tools.DumpLogSegments"
	if regexp.MustCompile(`/(3|4\.[0-2])\.`).MatchString(s.t.Name()) {
		class = "kafka.tools.DumpLogSegments"
	}

	out := s.tool(class, "--deep-iteration", "--files", strings.Join(files, ","))
	if line := regexp.MustCompile(`(?i).*(mismatch|out of order|not found|invalid|isvalid: false|exception|corrupt).*`).FindString(out); line != "" {
		s.t.Errorf("kafka-dump-log.sh: %s", line)
	}
	for _, want := range []string{
		fmt.Sprintf("producerId: 1 firstOffset: %d lastOffset: %d lastStableOffset: %d", far, far+2, far+1),
		"endTxnMarker: ABORT coordinatorEpoch: 7",
		"producerId: 2 producerEpoch: 0 coordinatorEpoch: 8",
		fmt.Sprintf("timestamp: %d offset: %d", epoch+399_000, far+399),
		fmt.Sprintf("offset: %d position: %d", far+32, 32*len(s.plain.batches[0])),
	} {
		if !strings.Contains(out, want) {
			s.t.Errorf("kafka-dump-log.sh does not print %q", want)
		}
	}
}

func (s *scene) wantAtTime(r replica, timestamp, want int64) {
	s.t.Helper()
	got, err := s.OffsetAt(s.t.Context(), r.name, 0, timestamp)
	if err != nil || got != want {
		s.t.Errorf("%s at time %d: offset %d (%v), want %d", r.name, timestamp, got, err, want)
	}
}

func (s *scene) lookUpTimes() {
	for _, i := range []int64{0, 33, 99, 100, 250, 399} {
		s.wantAtTime(s.plain, epoch+i*1000-1, far+i)
	}
	s.wantAtTime(s.sparse, 0, far)
	s.wantAtTime(s.sparse, epoch+5000, far+5<<30)
}

func (s *scene) continueSequence() {
	s.produce(s.plain.name, s.plain.batches[399], 0) // a duplicate
	s.produce(s.plain.name, s.record(0, applier, 402, 399_000), kerr.OutOfOrderSequenceNumber.Code)
	s.extend(&s.plain, s.record(far+400, applier, 400, 399_000))
	s.extend(&s.empty, s.record(far, applier, 77, 0))
}

func (s *scene) extend(r *replica, b kafkawire.Batch) {
	s.t.Helper()
	s.produce(r.name, b, 0)
	r.batches = append(r.batches, b)
}

func (s *scene) wantTransactions(stable int64, aborted ...int64) {
	s.t.Helper()
	p, err := s.FetchCommitted(s.t.Context(), s.transactions.name, far)
	check(s.t, err)

	var got []int64
	for _, txn := range p.AbortedTransactions {
		got = append(got, txn.FirstOffset)
	}
	if p.LastStableOffset != stable || !slices.Equal(got, aborted) {
		s.t.Errorf("stable offset %d, aborted from %v; want %d and %v", p.LastStableOffset, got, stable, aborted)
	}
}

func (s *scene) endTransaction() {
	s.wantTransactions(far+4, far)
	for i, want := range []int16{kerr.TransactionCoordinatorFenced.Code, 0} {
		marker := &broker.Marker{Producer: 2, CoordinatorEpoch: int32(7 + i)}
		got := s.send(broker.Append{Topic: s.transactions.name, Marker: marker})
		if got.Code != want {
			s.t.Errorf("marker %+v: %+v, want code %d", marker, got, want)
		}
	}
	s.wantTransactions(far+6, far, far+4)
}

func (s *scene) await(what string, done func() bool) {
	s.t.Helper()
	harness.WaitFor(s.t, what, patience/4, func(context.Context) error {
		if !done() {
			return errors.New("not yet")
		}
		return nil
	})
}

// clean leaves the active segment's two records, and the last one before them.
func (s *scene) clean() {
	check(s.t, s.ConfigureTopic(s.t.Context(), s.sparse.name, map[string]string{"cleanup.policy": "compact"}))
	s.sparse.batches = s.sparse.batches[7:]
	s.await("the cleaner", func() bool {
		_, left := s.read(s.sparse.name, 0)
		return len(left) == len(s.sparse.batches)
	})
	s.wantLog(s.sparse, 0)
}

func (s *scene) deleteSegments() {
	_, err := s.DeleteRecords(s.t.Context(), s.plain.name, 0, far+150)
	check(s.t, err)
	s.await("DeleteRecords to free a segment", func() bool { return len(s.files("plain-0/*.log*")) == 3 })

	size := fmt.Sprint(150 * len(s.plain.batches[0]))
	check(s.t, s.ConfigureTopic(s.t.Context(), s.plain.name, map[string]string{"retention.bytes": size}))
	s.await("retention to free a segment", func() bool { return len(s.files("plain-0/*.log*")) == 2 })

	s.plain.start, s.plain.batches = far+200, s.plain.batches[200:]
}

// crashBeforeCreate kills the broker beside all that a node's crash can leave: staged files, a work folder that the broker may
// not enter, and placed folders.
func (s *scene) crashBeforeCreate() {
	fresh := newScene(s.kafka)
	fresh.plain.name, fresh.transactions.name = "dumped.plain", "dumped.transactions"
	work := segment.SkippedFolder(s.dirs[1], "lockstep-staged-0123456789abcdef", 0)
	s.withArea(nodeUser, crashing{s.kafka}, func(area *staging.Area) {
		for _, r := range []replica{s.late, fresh.plain, fresh.transactions} {
			s.seal(area, r)
			if _, err := area.CreateTopic(s.t.Context(), r.key(), r.partitions, r.config); !errors.Is(err, errCrash) {
				s.t.Fatalf("%v: %+v", err, area.Status())
			}
		}
		check(s.t, os.Mkdir(work, 0o700))
	})

	check(s.t, s.proc.Kill9())
	s.dump(s.files("dumped.*-0/0*"))
	s.start()
	check(s.t, os.Remove(work))
	if strays := s.files("*-stray"); len(strays) != 4 {
		s.t.Errorf("strays: %v, want 4", strays)
	}

	s.withArea(nodeUser, s, func(area *staging.Area) {
		s.load(area, s.late)
		check(s.t, errors.Join(area.Discard(fresh.plain.key()), area.Discard(fresh.transactions.key())))
		s.await("the examination", func() bool { return area.Status().Usable })
	})
	if left := slices.Concat(s.files("*-stray"), s.files("lockstep-staged-*"), s.files("*/lockstep-staged-*")); len(left) > 0 {
		s.t.Errorf("left behind: %v", left)
	}

	// The broker has this segment open as a stray too. It must not cut it to that size when it stops.
	s.extend(&s.late, s.record(far+3, applier, 3, 3000))
	s.wantAll()
}

func (s *scene) wantAll() {
	s.t.Helper()
	for _, r := range []replica{s.plain, s.sparse, s.filled, s.empty, s.late} {
		s.wantLog(r, 0)
	}
	s.wantTransactions(far+6, far, far+4)
	s.wantAtTime(s.late, 0, far)
}

// leave does what lockstep leave --log-dir does.
func (s *scene) leave() {
	check(s.t, s.proc.Stop(s.t.Context()))
	for _, dir := range s.dirs {
		_, err := fillers.Remove(s.t.Context(), dir, func(int, int) {})
		check(s.t, err)
	}

	s.filled.batches[2] = kafkawire.AppendEmptied(nil, s.filled.batches[2])
	s.start()
	s.extend(&s.filled, s.record(far+10, 5, 0, 2000))
	s.wantAll()
}

// traps shows that the two folders which a node never makes would harm this broker, and so that its starts above prove something.
func (s *scene) traps() {
	check(s.t, s.proc.Stop(s.t.Context()))
	for _, name := range []string{"lockstep.staging", "unwritable-0"} {
		folder := filepath.Join(s.dirs[0], name)
		check(s.t, os.Mkdir(folder, 0o755))
		if s.starts() {
			s.t.Errorf("the broker starts with folder %s", name)
		}
		check(s.t, errors.Join(s.proc.Kill9(), os.RemoveAll(folder)))
	}
}

// TestZooKeeperGetsNoFiles also shows why: such a broker does not set a waiting folder aside when it starts. It keeps it open
// as a log, so the node could never take it back, and any later topic of that name would get its records.
func TestZooKeeperGetsNoFiles(t *testing.T) {
	k, port := newKafka(t, "3.9.1"), harness.FreePort(t)
	config := fmt.Sprintf("dataDir=%s\nclientPort=%d\nclientPortAddress=127.0.0.1\n", k.path("zookeeper"), port)
	check(t, os.WriteFile(k.path("zoo.cfg"), []byte(config), 0o644))
	k.java("-Dzookeeper.admin.enableServer=false", "org.apache.zookeeper.server.ZooKeeperServerMain", k.path("zoo.cfg"))

	k.as(brokerUser, func() {
		folder := segment.Folder(k.dirs[0], "waiting", 0)
		check(t, os.Mkdir(folder, 0o700))
		check(t, os.WriteFile(filepath.Join(folder, segment.FileName(far, segment.LogSuffix)), nil, 0o600))
	})
	k.configure("broker.id=1", "zookeeper.connect="+harness.Loopback(port), "listeners=PLAINTEXT://"+k.cfg.BootstrapServer)
	k.start()

	waiting := replica{name: "waiting", start: far}
	info, err := k.CreateTopic(t.Context(), waiting.name, 1, nil)
	check(t, err)
	k.wantLog(waiting, 0)

	k.withArea(nodeUser, k, func(area *staging.Area) {
		_, err := area.Stage(t.Context(), waiting.key(), info, nil)
		if !errors.Is(err, staging.ErrUnusable) || !strings.Contains(area.Status().Reason, "KRaft") {
			t.Errorf("%v: %+v", err, area.Status())
		}
	})
}
