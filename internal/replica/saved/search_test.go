package saved

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/testdir"
	"lockstep/kafkawire"
)

const topicID, deletedID = 7, 6

// memoryLog is a partition's log. logOf describes it.
type memoryLog struct {
	batches    []kafkawire.Batch
	start, end int64
	unreadable map[int64]bool
}

func recordOf(value rune) kafkawire.Record {
	return kafkawire.Record{TimestampMs: int64(value), Payload: []byte{2, 'k', 2, byte(value), 2, 2, 'h', 2, 'v'}}
}

// logOf makes a batch of each word, with a record for each letter. A node wrote it, unless it has a prefix:
//
//	!  another producer      (  another producer's transaction, which + commits and - aborts
//	~  a wrong checksum      ?  the broker cannot read it
//	^  of a deleted topic    _  a gap of one offset
func logOf(t testing.TB, words string) *memoryLog {
	l := &memoryLog{unreadable: make(map[int64]bool)}
	for word := range strings.FieldsSeq(words) {
		if word == "_" {
			l.end++
			continue
		}

		b := batchOf(t, word)
		binary.BigEndian.PutUint64(b, uint64(l.end))
		l.unreadable[l.end] = word[0] == '?'
		l.batches, l.end = append(l.batches, b), partlog.LastOffset(b)+1
	}
	return l
}

func batchOf(t testing.TB, word string) kafkawire.Batch {
	const client = 5
	producer := partlog.ProducerID(topicID)
	switch word[0] {
	case '+', '-':
		return kafkawire.AppendMarker(nil, client, 0, word == "+")
	case '!', '(':
		producer = client
	case '^':
		producer = partlog.ProducerID(deletedID)
	}

	var records []kafkawire.Record
	for _, value := range strings.TrimLeft(word, "!(~?^") {
		records = append(records, recordOf(value))
	}
	b, err := kafkawire.AppendBatch(nil, 0, records, producer, 0, 0)
	if err != nil {
		t.Fatal(err)
	}

	switch word[0] {
	case '(':
		kafkawire.MarkTransactional(b)
	case '~':
		b[len(b)-1]++
	}
	return b
}

// read returns two batches at a time.
func (l *memoryLog) read(from, to int64) (raw []byte, err error) {
	n := 0
	for _, b := range l.batches {
		if partlog.LastOffset(b) < from || b.BaseOffset() >= to || from < l.start || n == 2 {
			continue
		}
		if l.unreadable[b.BaseOffset()] {
			return nil, broker.ErrMalformed
		}
		raw = append(raw, b...)
		n++
	}
	return raw, nil
}

// scene is a topic of one partition on two brokers.
type scene struct {
	t           *testing.T
	local, peer *memoryLog // peer is nil while it is down
	committed   Partition
	onlyHere    repair.Offsets
	notReplica  bool
	isCopy      bool
	brokerDown  atomic.Bool
	cfg         Config
	store       *Store
}

func newScene(t *testing.T, local, peer string) *scene {
	s := &scene{t: t, local: logOf(t, local), peer: logOf(t, peer)}
	s.committed.End = s.peer.end
	s.cfg = Config{DataDir: testdir.InMemory(t), Limit: 1 << 20, Room: func() int64 { return 1 << 30 }, Logger: hclog.NewNullLogger()}
	s.restart()
	return s
}

func (s *scene) restart() {
	var err error
	if s.store, err = Open(s.cfg); err != nil {
		s.t.Fatal(err)
	}
}

func (s *scene) Topic(context.Context, string) (broker.TopicInfo, error) {
	if s.brokerDown.Load() {
		return broker.TopicInfo{}, errDown
	}
	return broker.TopicInfo{Partitions: 1}, nil
}

func (s *scene) LogEnd(context.Context, string, int32) (start, end int64, err error) {
	return s.local.start, s.local.end, nil
}

func (s *scene) Range(_ context.Context, _ string, _ int32, from, to int64, _ int32) ([]byte, int64, error) {
	raw, err := s.local.read(from, to)
	return raw, s.local.start, err
}

var errDown = errors.New("the peer is down")

func (s *scene) topic() Topic {
	return Topic{ID: topicID, Name: "orders", Broker: s,
		Partition: func(int32) (Partition, bool) { return s.committed, true },
		IsReplica: func(broker.TopicInfo) bool { return !s.notReplica },
		IsCopy:    func(broker.TopicInfo) bool { return s.isCopy },
		Deleted:   func(id uint64) bool { return id == deletedID },
		OnlyHere: func(context.Context, fsm.TP) (*repair.Offsets, error) {
			if s.peer == nil {
				return nil, errDown
			}
			return &s.onlyHere, nil
		},
		ReadPeer: func(_ context.Context, _ fsm.TP, from int64) (repair.Stretch, error) {
			if s.peer == nil {
				return repair.Stretch{}, errDown
			}
			raw, err := s.peer.read(from, s.peer.end)
			return repair.Stretch{Start: s.peer.start, End: s.peer.end, Batches: raw}, err
		}}
}

func (s *scene) save(mode Mode) error {
	search := s.store.Search(s.topic(), mode)
	defer search.Close()
	if err := search.Read(s.t.Context()); err != nil {
		return err
	}
	return search.Commit()
}

func (s *scene) mustSave(mode Mode) *scene {
	s.t.Helper()
	if err := s.save(mode); err != nil {
		s.t.Fatal(err)
	}
	return s
}

// wantSaved produces the saved records after a restart.
func (s *scene) wantSaved(want string) {
	s.t.Helper()
	s.restart()
	if n, _ := s.store.Records(); n != int64(len(want)) {
		s.t.Errorf("%d records are counted, want %d", n, len(want))
	}

	c := newCluster(s.t)
	_, err := s.store.Produce(s.t.Context(), c, "orders", "orders")
	if c.values != want || (err == nil) != (want != "") {
		s.t.Errorf("produced %q, %v; want %q", c.values, err, want)
	}
	if left, _ := os.ReadDir(s.store.dir); len(left) > 0 {
		s.t.Errorf("left in the folder: %v", left)
	}
}

func TestExactlyWhatOthersLackIsSaved(t *testing.T) {
	for name, c := range map[string]struct {
		local, peer, want string
		edit              func(*scene)
	}{
		"equal logs":                      {"ab c d", "ab c d e", "", nil},
		"foreign records at the end":      {"ab !xy !z", "ab", "xyz", nil},
		"at offsets that the others used": {"ab !xy", "ab cd e", "xy", nil},
		"the same value as theirs":        {"a !b", "a b", "b", nil},
		"below the others' log start":     {"a !x", "a b c", "x", func(s *scene) { s.peer.start = 3 }},
		"appends that they displaced":     {"a !xy b !z cd", "a b cd", "xyz", nil},
		"in the place of committed ones":  {"a !x c d", "a b c d", "x", nil},
		"an append stored twice":          {"a bc bc d", "a bc d", "", nil},
		"compacted on the peer":           {"abc d e", "_ b _ _ e", "", nil},
		"batched differently":             {"a b cd", "abc d", "", nil},
		"given up":                        {"a bc d", "a _ _ d", "bc", func(s *scene) { s.committed.Lost = fsm.LostRanges{{From: 1, To: 3}} }},
		"lost in a recovery":              {"a b c", "a x", "bc", nil},
		"adopted":                         {"!ab c !x", "ab c", "x", func(s *scene) { s.committed.AdoptedEnd = 2 }},
		"a namesake of an adopted topic":  {"!x !y", "_ b", "xy", func(s *scene) { s.committed.AdoptedEnd, s.notReplica = 2, true }},
		"in a copy of an adopted topic":   {"!x !y", "a _ c", "xy", func(s *scene) { s.committed.AdoptedEnd, s.isCopy, s.peer.start = 3, true, 1 }},
		"a replica of a deleted topic":    {"^ab !x", "c", "x", nil},
		"transactions":                    {"a (x - (y !z (w +", "a", "yzw", nil},
		"only an aborted transaction":     {"a (x -", "a", "", nil},
		"a flipped bit":                   {"a ~bc d", "a bc d", "", nil},
		"unreadable batches":              {"a ?bcd ?e f", "a bcd e f", "", nil},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScene(t, c.local, c.peer)
			if c.edit != nil {
				c.edit(s)
			}
			s.mustSave(SaveFew).wantSaved(c.want)
		})
	}
}

func TestWhatWaitsForAnOperator(t *testing.T) {
	for reason, edit := range map[string]func(*scene){
		"recovery.save_bytes": func(s *scene) { s.cfg.Limit = entryOverhead + 100 },
		"cannot read all":     func(s *scene) { s.local = logOf(t, "!x ?abcdefghi !y !z") },
	} {
		s := newScene(t, "a !x !y !z", "a")
		edit(s)
		s.restart()
		if err := s.save(SaveFew); !errors.Is(err, ErrNeedsOperator) || !strings.Contains(err.Error(), reason) {
			t.Errorf("want %q: %v", reason, err)
		}
		s.mustSave(SaveAll).wantSaved("xyz")
	}
}

func TestSavingLeavesTheReserve(t *testing.T) {
	s := newScene(t, "!x", "")
	s.cfg.Room = func() int64 { return 10 }
	s.restart()
	if err := s.save(SaveAll); !errors.Is(err, ErrNeedsOperator) {
		t.Error(err)
	}
}

func TestUnknownIsNoCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, "a b", "a")
		s.committed.End = 2
		if err := s.save(SaveAll); !errors.Is(err, errPeerLags) {
			t.Errorf("a peer that lags: %v", err)
		}

		s.peer = nil
		if err := s.save(SaveAll); !errors.Is(err, errDown) {
			t.Errorf("no peer: %v", err)
		}
	})
}

func TestASecondAttemptSavesNothingTwice(t *testing.T) {
	s := newScene(t, "a !x", "a").mustSave(SaveFew).mustSave(SaveFew)
	s.local = logOf(t, "a !x !y")
	s.mustSave(SaveFew)

	s.local = logOf(t, "a !z") // the next slip, at a broker without topic ids
	s.mustSave(SaveFew).wantSaved("xyz")
}

func TestACrashLeavesNoHalfFolder(t *testing.T) {
	s := newScene(t, "!x", "")
	if err := s.store.Search(s.topic(), SaveFew).Read(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.wantSaved("")
}

func TestRecordsOnTheBrokerAreCountedWithoutPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, "a !xy", "a")
		s.peer = nil
		var damaged watch.Value[map[uint64]bool]
		damaged.Set(map[uint64]bool{topicID: true})
		go s.store.CountWaiting(t.Context(), damaged.Get, func(uint64) (Topic, bool) { return s.topic(), true })

		<-time.After(5 * time.Second)
		if _, warnings := finding.Messages(s.store.Findings()); !strings.Contains(fmt.Sprint(warnings), "has 2 records that no other broker has (orders)") {
			t.Error(warnings)
		}

		s.brokerDown.Store(true)
		<-time.After(2 * countEvery)
		if _, n := s.store.Records(); n != 2 {
			t.Errorf("%d records are counted while the broker is down, want 2", n)
		}

		damaged.Set(nil)
		<-time.After(countEvery)
		if problems, warnings := finding.Messages(s.store.Findings()); len(slices.Concat(problems, warnings)) > 0 {
			t.Error(problems, warnings)
		}
	})
}
