//go:build e2e

package releases

import (
	"context"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

const (
	lossTopic = "orders"
	// assigned is the role of a consumer that keeps its offsets itself.
	assigned = "assigned"
	// With reused offsets, a consumer would skip as many new records of a partition as it has read lost ones.
	lostRecords, newRecords = 10, 15
)

// TestOldClientsAfterALoss lets every release read records that the cluster then loses. No consumer may skip a record that is
// written afterwards, whether it runs or was stopped, in a group or with its own offsets.
func TestOldClientsAfterALoss(t *testing.T) {
	names := regexp.MustCompile(os.Getenv("OLD_CLIENTS"))
	releases := slices.DeleteFunc(slices.Clone(allReleases), func(r release) bool { return !names.MatchString(r.name()) })
	if len(releases) == 0 {
		t.Fatalf("no release matches %q", names)
	}
	programs := install(t, releases)

	t.Run("recover", func(t *testing.T) {
		newLosses(t, programs, 3).play("recover", true, (*losses).recoverSurvivor)
	})
	t.Run("restore", func(t *testing.T) {
		// A restored topic has a new id, at which some running consumers stop, as they do on Kafka.
		l := newLosses(t, programs, 1)
		l.play("deleted", false, (*losses).restoreDeletedTopic)
		l.play("earlier", false, (*losses).restoreEarlierPoint)
		l.play("site", false, (*losses).restoreLostSite)
	})
}

// losses is a cluster that loses the end of one topic, and the consumers of that topic.
type losses struct {
	t        *testing.T
	cluster  *harness.Cluster
	store    string // of the backup
	programs []program
	running  []*application
	ends     [partitions]int64 // of the records that were written last
}

func newLosses(t *testing.T, programs []program, nodes int) *losses {
	l := &losses{t: t, programs: programs, store: t.TempDir()}
	settings := []string{noAutoCreation, "backup.to=" + l.store, "backup.key_file=none"}
	l.cluster = harness.NewClusterWith(t, harness.ClusterOpts{Begin: nodes, Settings: func(*harness.Node) []string { return settings }})
	check(t, harness.CreateTopic(t.Context(), l.cluster.Node(1).KafkaAddr(), lossTopic, partitions, -1))
	l.commit("first")
	l.start("first", l.ends)
	return l
}

// play runs one loss. lose calls writeLost once the part that survives is decided, and returns when clients are served again.
func (l *losses) play(name string, mustContinue bool, lose func(l *losses, writeLost func())) {
	l.awaitRead(l.write(name+"-old", lostRecords), "before "+name)
	l.commit(name)
	var stored [partitions]int64
	lose(l, func() {
		l.awaitRead(l.write(name+"-lost", lostRecords), "before "+name)
		l.commit(name)
		stored = l.ends
		l.signal(syscall.SIGSTOP) // so the new records are there before any consumer can notice a shorter log
	})

	fresh := l.write(name+"-new", newRecords)
	l.t.Logf("%s: the consumers are at %v, and the new records end at %v", name, stored, l.ends)
	l.wantLost(name + "-lost-0-0")
	l.signal(syscall.SIGCONT)
	limit := kafkaLimit
	if mustContinue {
		limit = lockstepLimit
	}
	stopped := l.readUpTo(fresh, limit, "running through "+name)
	if mustContinue && len(stopped) > 0 {
		l.t.Errorf("%s: these running consumers do not continue: %v", name, stopped)
	}
	l.t.Logf("%s: %d of %d running consumers need a restart: %q", name, len(stopped), 2*len(l.running), slices.Sorted(maps.Keys(stopped)))

	l.start(name, stored)
	l.awaitRead(fresh, "started after "+name)
}

func (l *losses) recoverSurvivor(writeLost func()) {
	c, survivor := l.cluster, l.cluster.Node(1)
	c.WaitHealthy()
	survivor.StopProxy(l.t)
	writeLost()
	c.Lose(c.Node(2))
	c.Lose(c.Node(3))
	survivor.Recover(l.t)
	survivor.StartProxy(l.t)
	survivor.Must(l.t, "status", "--wait", "2m")
	// While the survivor was down, Metadata listed only the other nodes, and most libraries never return to their bootstrap servers.
	c.GrowAfterRecovery(survivor)
}

func (l *losses) restoreDeletedTopic(writeLost func()) {
	l.takePoint()
	harness.WithoutStore(l.t, l.store, func() {
		writeLost()
		l.deleteTopic()
	})
	l.restore("--topic", lossTopic)
}

func (l *losses) restoreEarlierPoint(writeLost func()) {
	l.takePoint()
	at := time.Now().UTC().Format(time.RFC3339Nano)
	writeLost()
	l.takePoint()
	l.deleteTopic()
	l.restore("--topic", lossTopic, "--at", at)
}

func (l *losses) restoreLostSite(writeLost func()) {
	l.takePoint()
	harness.WithoutStore(l.t, l.store, func() {
		writeLost()
		l.cluster.Lose(l.cluster.Node(1))
	})
	l.cluster.RestartNode(1)
	l.cluster.WaitHealthy()
	l.restore("--all")
}

func (l *losses) takePoint() { l.cluster.Node(1).Must(l.t, "backup", "now") }

// wantLost fails the test if the cluster still has a value, because the consumers then had nothing to skip.
func (l *losses) wantLost(value string) {
	ctx, cancel := context.WithTimeout(l.t.Context(), time.Minute)
	defer cancel()
	stored, err := harness.ReadTo(ctx, []string{l.runningNode().KafkaAddr()}, lossTopic, map[int32]int64{0: l.ends[0]})
	check(l.t, err)
	if slices.ContainsFunc(stored[0], func(r harness.Stored) bool { return r.Value == value }) {
		l.t.Errorf("%s was not lost", value)
	}
}

func (l *losses) deleteTopic() {
	check(l.t, harness.DeleteTopic(l.t.Context(), l.cluster.Node(1).KafkaAddr(), lossTopic))
}

func (l *losses) restore(flags ...string) {
	l.t.Log(l.cluster.Node(1).Must(l.t, slices.Concat([]string{"restore", "--yes"}, flags)...))
}

func (l *losses) runningNode() *harness.Node {
	return l.cluster.Nodes[slices.IndexFunc(l.cluster.Nodes, (*harness.Node).Running)]
}

// write appends a batch to each partition, and returns the values by partition.
func (l *losses) write(prefix string, count int) (values [partitions][]string) {
	for p := range int32(partitions) {
		for n := range count {
			values[p] = append(values[p], fmt.Sprintf("%s-%d-%d", prefix, p, n))
		}
		harness.WaitFor(l.t, "a leader that takes records", time.Minute, func(ctx context.Context) error {
			leaders, err := harness.PartitionLeaders(ctx, l.runningNode(), lossTopic, partitions)
			if err != nil {
				return err
			}
			base, code, err := harness.RawProduce(ctx, l.cluster.Node(leaders[p]).KafkaAddr(), lossTopic, p, harness.Batch{Values: values[p], ProducerID: -1, Epoch: -1, Sequence: -1})
			if err != nil {
				return err
			}
			l.ends[p] = base + int64(count)
			return kerr.ErrorForCode(code)
		})
	}
	return values
}

// commit stores the log ends for the groups of a later start, as if their members had read everything and stopped. Each start has
// its own groups, so that nobody waits for the session of a killed member.
func (l *losses) commit(start string) {
	topic := kmsg.OffsetCommitRequestTopic{Topic: lossTopic}
	for p, end := range l.ends {
		topic.Partitions = append(topic.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: int32(p), Offset: end, LeaderEpoch: -1})
	}
	for _, p := range l.programs {
		req := &kmsg.OffsetCommitRequest{Version: 7, Group: p.name() + "-" + start, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{topic}}
		harness.WaitFor(l.t, "a commit for "+req.Group, time.Minute, func(ctx context.Context) error {
			id, err := harness.CoordinatorAt(ctx, l.runningNode().KafkaAddr(), req.Group)
			if err != nil {
				return err
			}
			resp, err := harness.RawCall[*kmsg.OffsetCommitResponse](ctx, l.cluster.Node(id).KafkaAddr(), req)
			if err != nil {
				return err
			}
			return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
		})
	}
}

// start replaces the running applications by new ones, whose own offsets are the given ones.
func (l *losses) start(name string, offsets [partitions]int64) {
	for _, a := range l.running {
		check(l.t, a.proc.Kill9())
	}
	var texts, addrs []string
	for _, offset := range offsets {
		texts = append(texts, strconv.FormatInt(offset, 10))
	}
	for _, n := range l.cluster.Nodes {
		if n.Running() {
			addrs = append(addrs, n.KafkaAddr())
		}
	}

	l.running = nil
	dir := harness.RunDir(l.t)
	env := []string{"ORDINARY_TOPIC=" + lossTopic, "ORDINARY_SECOND_TOPIC=", "ORDINARY_OFFSETS=" + strings.Join(texts, ",")}
	for _, p := range l.programs {
		l.running = append(l.running, startApplication(l.t, p, p.name()+"-"+name, dir, addrs, env))
	}
}

func (l *losses) signal(sig syscall.Signal) {
	for _, a := range l.running {
		if !a.proc.Exited() {
			check(l.t, a.proc.Signal(sig))
		}
	}
}

func (l *losses) awaitRead(values [partitions][]string, when string) {
	if stopped := l.readUpTo(values, lockstepLimit, when); len(stopped) > 0 {
		l.t.Errorf("%s: these consumers do not read all records: %v", when, stopped)
	}
}

// readUpTo waits until every consumer has read the last of the values, or none has done so for the limit. It fails the test if a
// consumer has skipped one, and returns those that have not finished, with their last words.
func (l *losses) readUpTo(values [partitions][]string, limit time.Duration, when string) (stopped map[part]string) {
	deadline := time.Now().Add(limit)
	skipped := map[part]string{}
	for before := -1; ; before = len(stopped) {
		stopped = map[part]string{}
		for _, a := range l.running {
			for _, role := range []string{consumer, assigned} {
				finished, missed := a.progress(role, values)
				if missed != "" {
					skipped[a.part(role)] = missed
				}
				if !finished {
					stopped[a.part(role)] = a.lastWords(role)
				}
			}
		}
		if len(stopped) != before {
			deadline = time.Now().Add(limit)
		}
		if len(stopped) == 0 || time.Now().After(deadline) || !harness.Pause(l.t.Context(), 500*time.Millisecond) {
			break
		}
	}

	for p, value := range skipped {
		l.t.Errorf("%s: %s has skipped %s", when, p, value)
	}
	return stopped
}

// progress reports whether a role has read the last value of each partition. skipped is a value that it has not read, although it
// has read a later one.
func (a *application) progress(role string, values [partitions][]string) (finished bool, skipped string) {
	read := map[string]bool{}
	for _, e := range a.with(role, "ok") {
		read[e.Text] = true
	}

	finished = true
	for _, inOrder := range values {
		finished = finished && read[inOrder[len(inOrder)-1]]
		for i := 1; i < len(inOrder); i++ {
			if read[inOrder[i]] && !read[inOrder[i-1]] {
				skipped = inOrder[i-1]
			}
		}
	}
	return finished, skipped
}
