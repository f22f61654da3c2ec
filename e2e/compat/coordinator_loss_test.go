//go:build e2e

package compat

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

const (
	lossTopic   = "loss"
	lossRecords = 60              // three seconds' worth
	lossCatchUp = 3 * time.Minute // on a machine that many clients share
)

// Of each consumer group: LOSS_MEMBERS and LOSS_PARTITIONS.
var lossMembers, lossPartitions = lossSize("LOSS_MEMBERS", 2), lossSize("LOSS_PARTITIONS", 4)

func lossSize(name string, def int) int {
	if n, err := strconv.Atoi(os.Getenv(name)); err == nil && n > 0 {
		return n
	}
	return def
}

// lossWays are the ways in which a node that coordinates is lost.
var lossWays = []lossWay{
	{name: "killed", take: coordinatorHost.kill, back: coordinatorHost.restart, abrupt: true},
	{name: "stopped as planned", take: coordinatorHost.stop, back: coordinatorHost.restart},
	{name: "suspended for 10 s", take: coordinatorHost.suspend, back: coordinatorHost.resume, lasts: 10 * time.Second},
}

type lossWay struct {
	name       string
	take, back func(h coordinatorHost, id int)
	lasts      time.Duration // zero: until all clients have gone on without it
	abrupt     bool          // the port closes before members hear of the next coordinator
}

// TestCoordinatorLoss: no member of a consumer group notices that the node which
// coordinates it is lost. Clients of many kinds, and a Kafka Streams application, read
// and commit once in two seconds; the coordinator is lost in each of lossWays,
// E2E_ROUNDS times. No record may be processed again, or never. With LOSS_NATIVE=1 a
// native cluster of three brokers goes through the same first; LOSS_ONLY and LOSS_WAY
// are regular expressions for the names of clients and of ways.
func TestCoordinatorLoss(t *testing.T) {
	dir := harness.RunDir(t)
	clients := lossClients(t, dir, regexp.MustCompile(os.Getenv("LOSS_ONLY")))
	if os.Getenv("LOSS_NATIVE") == "1" {
		t.Run("native", func(t *testing.T) {
			k := harness.Native(t, "native", "native cluster", nil, func(int) []string {
				return []string{"offsets.topic.num.partitions=1"} // one broker coordinates every group
			})
			loseCoordinators(t, k, &nativeNodes{t, k}, clients)
		})
	}
	t.Run("lockstep", func(t *testing.T) {
		c := harness.NewCluster(t)
		k := &harness.Contestant{Name: "Lockstep", Seeds: c.Bootstrap(), Cluster: c, Copies: 3}
		loseCoordinators(t, k, &lockstepNodes{c}, clients).check(t)
		c.Verify()
	})
}

// coordinatorLoss is what one cluster and its clients go through.
type coordinatorLoss struct {
	t       *testing.T
	k       *harness.Contestant
	host    coordinatorHost
	feeder  *lossFeeder
	groups  []*lossGroup
	streams *lossStreams
	pauses  []time.Duration
}

func loseCoordinators(t *testing.T, k *harness.Contestant, host coordinatorHost, clients []*lossClient) *coordinatorLoss {
	t.Helper()
	rounds := harness.EnvInt(t, "E2E_ROUNDS", 1)
	ctx, cancel := context.WithTimeout(t.Context(), time.Duration(5+3*rounds)*3*time.Minute)
	defer cancel()
	l := &coordinatorLoss{t: t, k: k, host: host}
	if err := k.Topic(ctx, lossTopic, lossPartitions); err != nil {
		t.Fatal(err)
	}
	if app := regexp.MustCompile(os.Getenv("LOSS_ONLY")).MatchString(lossAppName); app {
		l.streams = startLossStreams(ctx, t, k)
	}
	l.feeder = startLossFeeder(t, k.Seeds, l.streams != nil)
	for _, cl := range clients {
		l.groups = append(l.groups, startLossGroup(t, k.Seeds, cl))
	}
	l.goOn(ctx, 0, "at first")
	for _, g := range l.groups {
		g.settle(ctx, t)
	}
	for round := range rounds {
		for _, way := range lossWays {
			if regexp.MustCompile(os.Getenv("LOSS_WAY")).MatchString(way.name) {
				l.lose(ctx, way, round+1)
			}
		}
	}
	l.feeder.stop(ctx, t)
	l.goOn(ctx, 0, "at the end")
	if l.streams != nil {
		l.streams.finish(ctx, t, l.feeder.sent())
	}
	l.report()
	return l
}

// lose takes the coordinator away and gives it back.
func (l *coordinatorLoss) lose(ctx context.Context, way lossWay, round int) {
	l.t.Helper()
	before := make([]lossCount, len(l.groups))
	for i, g := range l.groups {
		before[i] = g.count()
	}
	id := l.coordinator(ctx)
	begin := time.Now()
	way.take(l.host, id)
	if way.lasts > 0 {
		select {
		case <-time.After(way.lasts):
		case <-ctx.Done():
		}
		way.back(l.host, id)
	}
	pause := l.resumed(ctx, begin)
	l.pauses = append(l.pauses, pause)
	l.goOn(ctx, lossRecords, fmt.Sprintf("when node %d was %s", id, way.name))
	if way.lasts == 0 {
		way.back(l.host, id)
	}
	l.host.settled(ctx)
	l.goOn(ctx, lossRecords, fmt.Sprintf("after node %d had come back", id))
	l.awaitCommits(ctx)
	var said []string
	for i, g := range l.groups {
		now := g.count()
		now.repeated -= before[i].repeated
		now.assigned -= before[i].assigned
		g.byWay[way.name] = g.byWay[way.name].plus(now)
		if now != (lossCount{}) {
			said = append(said, fmt.Sprintf("%s %s", g.cl.name, now))
		}
	}
	l.t.Logf("%s, round %d: node %d %s; every partition was read again after %s; %s", l.k.Name, round, id, way.name, harness.Ms(pause),
		strings.Join(append(said, "nobody else noticed"), ", "))
}

// resumed returns how long after the loss every group had a record of every partition that
// was produced after it.
func (l *coordinatorLoss) resumed(ctx context.Context, since time.Time) time.Duration {
	l.t.Helper()
	first := l.feeder.next.Load()/int64(lossPartitions) + 1 // an offset: one producer fills them in turn
	ctx, cancel := context.WithTimeout(ctx, lossCatchUp)
	defer cancel()
	for _, g := range l.groups {
		err := harness.WaitUntil(ctx, 20*time.Millisecond, func(context.Context) error {
			g.count()
			for p := range int32(lossPartitions) {
				if g.newest[p] < first {
					return fmt.Errorf("partition %d is read up to %d, not yet to %d", p, g.newest[p], first)
				}
			}
			return g.running()
		})
		if err != nil {
			l.t.Fatalf("%s: %s: %v", l.k.Name, g.cl.name, err)
		}
	}
	return time.Since(since)
}

// awaitCommits returns when every group has committed what it has read by now. A client may read
// on and commit nothing, without an error.
func (l *coordinatorLoss) awaitCommits(ctx context.Context) {
	l.t.Helper()
	for _, g := range l.groups {
		harness.WaitFor(l.t, "the commits of "+g.cl.name, time.Minute, func(context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
			defer cancel()
			id, err := harness.CoordinatorAt(ctx, l.k.Seeds[0], g.name)
			if err != nil {
				return err
			}
			got, err := harness.CommittedOffsets(ctx, l.k.Seeds[id-1], g.name, lossTopic, int32(lossPartitions))
			for p, read := range g.newest {
				if err == nil && got[p] <= read {
					err = fmt.Errorf("partition %d is read up to %d, and committed up to %d", p, read, got[p])
				}
			}
			return err
		})
	}
}

func (l *coordinatorLoss) coordinator(ctx context.Context) (id int) {
	l.t.Helper()
	harness.WaitFor(l.t, "a coordinator", time.Minute, func(context.Context) (err error) {
		id, err = harness.CoordinatorAt(ctx, l.k.Seeds[0], l.groups[0].name)
		return err
	})
	return id
}

// goOn returns when every group has processed what is produced by now, and some more
// records.
func (l *coordinatorLoss) goOn(ctx context.Context, more int, when string) {
	l.t.Helper()
	due := l.feeder.acked() + more
	for _, g := range l.groups {
		if err := g.reaches(ctx, due); err != nil {
			l.t.Fatalf("%s: %s does not go on %s: %v", l.k.Name, g.cl.name, when, err)
		}
	}
}

// report prints what was processed again, by client and way.
func (l *coordinatorLoss) report() {
	var table strings.Builder
	for _, g := range l.groups {
		fmt.Fprintf(&table, "\n  %-28s", g.cl.name)
		for _, way := range lossWays {
			fmt.Fprintf(&table, " | %s: %s", way.name, g.byWay[way.name])
		}
	}
	if l.streams != nil {
		fmt.Fprintf(&table, "\n  %s", l.streams)
	}
	l.t.Logf("%s: every partition was read again after %s at the median", l.k.Name, harness.Ms(harness.Median(slices.Clone(l.pauses))))
	l.t.Logf("%s, %d records for each group:%s", l.k.Name, l.feeder.sent(), table.String())
}

// check holds a cluster to what its clients may expect.
func (l *coordinatorLoss) check(t *testing.T) {
	t.Helper()
	for _, g := range l.groups {
		for _, way := range lossWays {
			if n := g.byWay[way.name].repeated; n > 0 && (!g.cl.rejoins || !way.abrupt) {
				t.Errorf("%s: %d records were processed again when the coordinator was %s", g.cl.name, n, way.name)
			}
		}
	}
	if l.streams != nil && (l.streams.wrong > 0 || l.streams.repeated > 0) {
		t.Errorf("%s", l.streams)
	}
}
