package backup

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/backup/restore"
	"lockstep/internal/replica/offsetgap"
)

// endsStore is a backup of the topic orders in which only the log end offsets matter. Times are in seconds.
type endsStore struct {
	t       *testing.T
	memory  *memoryStore
	archive *archive.Archive
	last    map[string]format.Name // by folder
	states  map[string]*format.State

	name     string // of the topic in the next points
	reserved int64  // its partitions' ReservedEnd
}

const (
	oldFolder = "prod-0000000000000001"
	newFolder = "prod-0000000000000002"
	noLeader  = -1 // the uploader does not learn the partition's end
)

func second(n int64) time.Time { return time.Unix(1_800_000_000+n, 0) }

// point stores a point in which the topic has this id and these ends. Without ends, there is no such topic.
func (s *endsStore) point(folder string, at int64, id uint64, ends ...int64) format.Name {
	if s.states[folder] == nil {
		s.states[folder] = new(format.State)
		s.last[folder] = format.Name{Generation: &format.Generation{ClusterFolder: folder, Number: 1, BeganMs: second(at).UnixMilli()}}
	}
	before := s.states[folder]
	state := &format.State{Topics: map[uint64]format.Topic{}, Partitions: map[format.TP]format.Partition{}}
	for n, end := range ends {
		tp := format.TP{Topic: id, Partition: int32(n)}
		state.Topics[id] = format.Topic{Name: s.name, Partitions: int32(len(ends))}
		state.Partitions[tp] = format.Partition{Start: end, End: end, ReservedEnd: s.reserved, StoredEnd: end, FullyStored: true}
		if end == noLeader {
			state.Partitions[tp] = format.Partition{End: before.Partitions[tp].End}
		}
	}

	name := s.last[folder].Next(second(at), state.Complete())
	header := &format.Header{Changes: state.ChangesSince(before)}
	if name.IsSnapshot() {
		header.Changes = state.ChangesSince(new(format.State))
	}
	s.memory.objects[name.String()] = slices.Clone(must(must(format.NewWriter(testKeys)).Finish(name, header, nil)))
	s.last[folder] = name
	s.states[folder] = state
	return name
}

// busy stores two points, between which the only partition grows by 10,000 offsets a second.
func (s *endsStore) busy() {
	s.point(oldFolder, 0, 1, 0)
	s.point(oldFolder, 10, 1, 100_000)
}

func newEndsStore(t *testing.T) *endsStore {
	memory, a := newMemoryStore()
	return &endsStore{t: t, name: "orders", memory: memory, archive: a, last: map[string]format.Name{}, states: map[string]*format.State{}}
}

// firstNewOffsets plans a restore of the old cluster's point at second 10, unless the request has another.
func (s *endsStore) firstNewOffsets(req restore.Request, target restore.Target) []int64 {
	s.t.Helper()
	req.Topic = "orders"
	if req.Cluster == "" {
		req.Cluster = oldFolder
		req.At = second(10)
	}
	p, _, err := restore.MakePlan(s.t.Context(), s.archive, req, target)
	if err != nil {
		s.t.Fatal(err)
	}

	topic := p.Topics[0]
	if got := p.OffsetGap.Offsets(); got != topic.SkippedOffsets() {
		s.t.Errorf("the plan explains %d offsets, and skips %v", got, topic.Skipped)
	}
	return topic.FirstNewOffsets
}

func busyFor(seconds int64) int64 { return offsetgap.Bound(10_000, time.Duration(seconds)*time.Second) }

func TestFirstNewOffset(t *testing.T) {
	ownCluster := func(now int64, deleted ...fsm.FinalEnds) restore.Target {
		return restore.Target{Folder: oldFolder, Now: second(now), FinalEnds: deleted}
	}
	otherCluster := func(now int64) restore.Target {
		return restore.Target{Folder: "prod-0000000000000003", Now: second(now)}
	}
	deleted := func(id uint64, ends ...int64) fsm.FinalEnds {
		return fsm.FinalEnds{Topic: id, Name: "orders", Ends: ends}
	}
	const day = 86_400

	for _, c := range []struct {
		name    string
		later   func(s *endsStore) // what follows endsStore.busy
		request restore.Request
		target  restore.Target
		want    []int64
	}{
		{name: "a final end needs no margin", target: ownCluster(day, deleted(1, 100_200)), want: []int64{100_200}},
		{name: "a lost site may have run until now", target: otherCluster(day), want: []int64{100_000 + busyFor(day-10)}},
		{name: "the operator knows when it was lost", request: restore.Request{LostAt: second(70)}, target: otherCluster(day),
			want: []int64{100_000 + busyFor(60)}},
		{name: "the catalog missed the end, and the backup is stalled", target: ownCluster(day, deleted(1, fsm.UnknownEnd)),
			want: []int64{100_000 + busyFor(day-10)}},
		{name: "a later point shows the deletion", target: ownCluster(day), want: []int64{150_000 + busyFor(80)},
			later: func(s *endsStore) {
				s.point(oldFolder, 20, 1, 150_000)
				s.point(oldFolder, 100, 0)
				s.point(oldFolder, day, 0)
			}},
		{name: "an idle partition is confirmed by each point", target: otherCluster(4000), want: []int64{100_000 + busyFor(0)},
			later: func(s *endsStore) {
				for n := range int64(format.SnapshotEvery + 39) {
					s.point(oldFolder, 20+10*n, 1, 100_000)
				}
			}},
		{name: "a burst after an idle time sets the rate", target: otherCluster(1010), want: []int64{600_000 + 5*busyFor(0)},
			later: func(s *endsStore) {
				s.point(oldFolder, 1000, 1, 100_000)
				s.point(oldFolder, 1010, 1, 600_000)
			}},
		{name: "points in quick succession do not", target: otherCluster(11), want: []int64{150_000 + busyFor(0)},
			later: func(s *endsStore) { s.point(oldFolder, 11, 1, 150_000) }},
		{name: "a point without the partition's end confirms nothing", target: otherCluster(1000), want: []int64{100_000 + busyFor(990)},
			later: func(s *endsStore) {
				s.point(oldFolder, 500, 1, noLeader)
				s.point(oldFolder, 1000, 1, noLeader)
			}},
		{name: "neither does a point after a lost one", target: otherCluster(1000), want: []int64{100_000 + busyFor(990)},
			later: func(s *endsStore) {
				lost := s.point(oldFolder, 500, 1, 900_000)
				s.point(oldFolder, 1000, 1, 900_000)
				s.memory.unreadable = lost.String()
			}},
		{name: "partitions were added", target: ownCluster(day, deleted(1, 100_200, 7)), want: []int64{100_200, 7}},
		{name: "an added partition has the rate of the others", target: otherCluster(20), want: []int64{100_000 + busyFor(0), 7 + busyFor(0)},
			later: func(s *endsStore) { s.point(oldFolder, 20, 1, 100_000, 7) }},
		{name: "a client recreated the topic", target: ownCluster(day, deleted(1, 100_200), deleted(2, 5, 5, 5)), want: []int64{100_200}},
		{name: "it was restored and deleted again", target: ownCluster(day, deleted(1, 100_200), deleted(2, 100_350)), want: []int64{100_350}},
		{name: "the id of another cluster's topic proves nothing", want: []int64{100_000 + busyFor(10)},
			target: restore.Target{Folder: newFolder, Now: second(20), FinalEnds: []fsm.FinalEnds{deleted(1, 100_200)}}},
		{name: "the restored cluster is lost too, and its gap is no rate", target: otherCluster(200), want: []int64{900_000_010 + busyFor(80)},
			request: restore.Request{Cluster: newFolder},
			later: func(s *endsStore) {
				s.point(newFolder, 100, 1, noLeader)
				s.point(newFolder, 110, 1, 900_000_000)
				s.point(newFolder, 120, 1, 900_000_010)
			}},
		{name: "the first backup is restored after the second loss", target: otherCluster(200), want: []int64{900_000_000 + busyFor(100)},
			later: func(s *endsStore) { s.point(newFolder, 100, 1, 900_000_000) }},
		{name: "an unrelated cluster shares the store", target: otherCluster(10), want: []int64{100_000 + busyFor(0)},
			later: func(s *endsStore) { s.point("staging-0000000000000009", 100, 1, 900_000_000) }},
		{name: "another name", request: restore.Request{As: "copy"}, target: otherCluster(day), want: []int64{100_000}},
		{name: "a deleted name", request: restore.Request{As: "copy"}, want: []int64{100_700},
			target: ownCluster(day, fsm.FinalEnds{Topic: 0, Name: "copy", Ends: []int64{100_700, 9}})},
		{name: "a deleted name with a shorter log", request: restore.Request{As: "copy"}, want: []int64{100_000},
			target: ownCluster(day, fsm.FinalEnds{Topic: 2, Name: "copy", Ends: []int64{50}})},
		{name: "a name that only the backup knows", request: restore.Request{As: "copy"}, target: otherCluster(80),
			want: []int64{700_000 + offsetgap.Bound(0, time.Minute)},
			later: func(s *endsStore) {
				s.name = "copy"
				s.point(oldFolder, 20, 2, 700_000)
			}},
		{name: "a recovery has reserved offsets", target: otherCluster(20), want: []int64{900_000_000 + busyFor(0)},
			later: func(s *endsStore) {
				s.reserved = 900_000_000
				s.point(oldFolder, 20, 1, 100_000)
			}},
		{name: "the gap is no rate when it is written", target: otherCluster(30), want: []int64{900_000_005 + busyFor(0)},
			later: func(s *endsStore) {
				s.reserved = 900_000_000
				s.point(oldFolder, 20, 1, 100_000)
				s.point(oldFolder, 30, 1, 900_000_005)
			}},
		{name: "the old name with --as", request: restore.Request{As: "orders"}, target: otherCluster(10), want: []int64{100_000 + busyFor(0)}},
		{name: "no gap", request: restore.Request{SkipOffsets: new(int64(0))}, target: ownCluster(day, deleted(1, 100_200, 7)), want: []int64{100_000}},
		{name: "a given gap", request: restore.Request{SkipOffsets: new(int64(5))}, target: otherCluster(day), want: []int64{100_005}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newEndsStore(t)
			s.busy()
			if c.later != nil {
				c.later(s)
			}
			if got := s.firstNewOffsets(c.request, c.target); !slices.Equal(got, c.want) {
				t.Errorf("got %v, want %v", got, c.want)
			}
		})
	}
}

// The cluster that was restored first took a burst of records, and was lost before it had a backup.
func TestLaterRestoreOfASlowTopicEndsHigher(t *testing.T) {
	s := newEndsStore(t)
	s.point(oldFolder, 0, 1, 0)
	s.point(oldFolder, 10, 1, 100)

	first := s.firstNewOffsets(restore.Request{}, restore.Target{Now: second(100)})[0]
	again := s.firstNewOffsets(restore.Request{}, restore.Target{Now: second(115)})[0]
	if used := first + 500; again < used {
		t.Errorf("the second restore continues at offset %d, and the first cluster has used the offsets below %d", again, used)
	}
}

// The cluster was recovered at second 100, wrote records at the old rate, and was lost before it had a backup.
func TestRestoreOfASlowTopicEndsAboveARecovery(t *testing.T) {
	s := newEndsStore(t)
	s.point(oldFolder, 0, 1, 0)
	s.point(oldFolder, 10, 1, 100)

	recovered := 100 + offsetgap.Bound(10, 90*time.Second)
	restored := s.firstNewOffsets(restore.Request{}, restore.Target{Now: second(700)})[0]
	if used := recovered + 600*10; restored < used {
		t.Errorf("the restore continues at offset %d, and the recovered cluster has used the offsets below %d", restored, used)
	}
}

func TestLostAtMustFollowTheLastPoint(t *testing.T) {
	s := newEndsStore(t)
	s.busy()
	_, _, err := restore.MakePlan(t.Context(), s.archive, restore.Request{LostAt: second(5)}, restore.Target{Now: second(100)})
	if err == nil || !strings.Contains(err.Error(), "is too early") {
		t.Errorf("got %v", err)
	}
}

// checkGap fails the test unless a restore of point p continues above every offset that the world had used at the audit.
func (m *model) checkGap(a *archive.Archive, p format.Name, at audit) {
	t, ends := m.w.t, m.w.truths[at.newest.TimeMs].ends
	req := restore.Request{Cluster: p.Generation.ClusterFolder, At: p.Time()}
	plan, state, err := restore.MakePlan(t.Context(), a, req, restore.Target{Now: at.newest.Time()})
	if err != nil {
		t.Fatalf("a broken promise: %s can be restored, but has no plan: %v", p, err)
	}

	for _, tp := range slices.SortedFunc(maps.Keys(ends), fsm.TP.Compare) {
		topic := plan.Topics[slices.IndexFunc(plan.Topics, func(t restore.Topic) bool { return t.ID == tp.Topic })]
		// The cluster may have taken records after its newest point, so the margin must follow that point's end.
		if first := state.Partitions[format.TP(tp)].End + topic.Skipped[tp.Partition]; first < ends[tp]+offsetgap.Min {
			t.Fatalf("a broken promise: after a restore of %s, partition %v continues at offset %d, and its log had reached %d", p, tp, first, ends[tp])
		}
	}
}

func TestGapMustFitOnTheDisks(t *testing.T) {
	s := newEndsStore(t)
	s.busy()
	for free, fits := range map[int64]bool{1 << 20: false, 1 << 40: true} {
		plan, _, err := restore.MakePlan(t.Context(), s.archive, restore.Request{}, restore.Target{Now: second(86_400), FreeSpace: free})
		if err != nil {
			t.Fatal(err)
		}
		if err := plan.Refusal(); (err == nil) != fits || !fits && !strings.Contains(err.Error(), "--lost-at") {
			t.Errorf("with %d bytes free, a gap of %d offsets gets %v", free, plan.OffsetGap.Offsets(), err)
		}
	}
}
