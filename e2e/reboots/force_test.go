//go:build e2e

package reboots

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

const (
	// maxAge is how far the offsets on a broker may be behind the cluster's.
	maxAge = 10 * time.Second
	// inFlight is how long before a failure a client of several nodes may have been told of something that the kept broker lacks.
	inFlight = 2 * time.Second

	quickRetention = "log.retention.check.interval.ms=1000\nlog.initial.task.delay.ms=1000\n"
	shortLived     = "clicks" // a topic whose records expire after a second

	killNode      = "systemctl kill --signal KILL lockstep"
	deleteDataDir = "rm -rf /var/lib/lockstep"
)

// commitsAt are the offsets of all groups, which had been committed by a certain time.
type commitsAt struct {
	at     time.Time
	groups map[string]offsets
}

func (s *site) forceLine() string { return s.leaveLine() + " --force" }

// forceOnOneMachine lets systemd start the node again, on an empty data_dir.
func (s *site) forceOnOneMachine() {
	s.migrateWithRetention()
	s.wantRefusal("leave out --force")

	history := s.failAfterCommits(func() { s.first.run(killNode + "; " + deleteDataDir) })
	harness.WaitFor(s.t, "the node to find data_dir empty", patience, func(context.Context) error {
		if said := s.first.ask("lockstep status"); !strings.Contains(said, "may have lost its data_dir") {
			return errors.New(said)
		}
		return nil
	})
	s.first.run(s.forceLine())
	s.verifyForced(history)
}

// forceThroughKills begins with a stopped broker. Each run of the command gets one step further, and then the machine reboots.
func (s *site) forceThroughKills() {
	s.migrateWithRetention()
	history := s.failAfterCommits(func() { s.first.run(killNode + "; systemctl stop lockstep kafka; " + deleteDataDir) })

	// The first step is the decision, which later runs skip.
	for step := 0; s.killAfter(max(step, 1), s.forceLine()); step++ {
		s.reboot(inTurn(step), s.first)
	}
	if s.kills < fewestSteps {
		s.t.Fatalf("leave passes the failpoint only %d times", s.kills)
	}
	s.verifyForced(history)
}

// forceOnTheLastOfThree also lets one of the lost machines return.
func (s *site) forceOnTheLastOfThree() {
	s.migrateWithRetention()
	s.grow()
	s.first.run("systemctl stop lockstep")
	s.wantRefusal("still serves clients")
	s.first.run("systemctl start lockstep; lockstep status --wait 4m")
	s.awaitApplications("on three machines")

	history := s.failAfterCommits(func() {
		for _, a := range s.running {
			a.distrust(time.Now().Add(-inFlight), "producer", "consumer", "transactions")
		}
		for _, m := range s.machines[1:] {
			m.down(crash)
		}
		s.first.run(killNode + "; " + deleteDataDir)
	})
	s.first.run(s.forceLine() + " | tee said; grep -q 'Node 2 could not be asked' said; grep -q 'Node 3 could not be asked' said")
	s.verifyForced(history)

	s.machines[1].boot()
	s.first.run(s.forceLine())
	harness.WaitFor(s.t, "the end of node 2", patience, func(context.Context) error {
		if state := s.machines[1].ask("systemctl is-active lockstep"); state != "inactive" {
			return fmt.Errorf("it is %s", state)
		}
		return nil
	})
	s.machines[1].start("systemctl start lockstep").finish()
	s.verifyBrokerAlone("after a lost machine has returned")
}

func (s *site) wantRefusal(text string) {
	s.t.Helper()
	c := s.first.start(s.forceLine())
	if code := c.finish(); code != 1 || !strings.Contains(c.said.Text(), text) {
		s.t.Fatalf("the command has not refused with %q", text)
	}
}

// migrateWithRetention creates a topic whose configs the broker has never had.
func (s *site) migrateWithRetention() {
	s.original += quickRetention
	s.first.write(brokerConfig, s.original, 0o640)
	s.first.run(s.migrateLine())

	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, harness.NewTopic(shortLived, 1, "retention.ms", "1000"))
	s.eventually("the topic "+shortLived, shop, func(ctx context.Context, cl *kgo.Client) error {
		resp, err := req.RequestWith(ctx, cl)
		if err != nil || resp.Topics[0].ErrorCode == kerr.TopicAlreadyExists.Code {
			return err
		}
		return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	})
	if s.ca != nil {
		s.setPasswords(latecomer)
		s.allow(latecomer)
	}
	s.startApplications()
}

// failAfterCommits notes the groups' commits for longer than maxAge, lets the cluster fail under load, and then kills the applications.
func (s *site) failAfterCommits(fail func()) (history []commitsAt) {
	pace := time.Tick(200 * time.Millisecond)
	for began := time.Now(); time.Since(began) < maxAge+5*time.Second; <-pace {
		next := s.write(shop, "a write before the failure")
		s.eventually("a commit before the failure", shop, func(ctx context.Context, cl *kgo.Client) error {
			return commitOffsets(ctx, cl, bookmarks, next)
		})
		groups := s.committedByGroup("before the failure")
		history = append(history, commitsAt{time.Now(), groups})
	}

	fail()
	s.killApplications()
	return history
}

func (s *site) verifyForced(history []commitsAt) {
	s.verifyResumption(history)
	s.verifyBrokerAlone("after leaving by force")
	s.verifyRetention()
	if s.ca != nil {
		s.write(latecomer, "a write of a user who was made in the cluster")
		s.verifyRefused(guest)
	}

	s.stopApplications()
	s.startApplications()
	s.first.start(deleteDataDir + "; systemctl start lockstep").finish()
	s.verifyBrokerAlone("after an attempt to start the node on an empty data_dir")
}

// verifyResumption wants each group between what it had committed maxAge before the failure, and its last commit. An application may
// have committed once more than the test has seen, but not beyond what it had read.
func (s *site) verifyResumption(history []commitsAt) {
	last := history[len(history)-1]
	var oldest commitsAt
	for _, h := range history {
		if last.at.Sub(h.at) >= maxAge {
			oldest = h
		}
	}
	if oldest.groups == nil {
		s.t.Fatalf("the test has noted no commits from %s before the failure", maxAge)
	}

	newest := map[string]offsets{bookmarks: last.groups[bookmarks]}
	for _, a := range s.running {
		newest[a.name] = a.position()
	}

	s.ledger.committed = s.committedByGroup("after leaving by force")
	for group, got := range s.ledger.committed {
		if !got.reach(oldest.groups[group]) || !newest[group].reach(got) {
			s.t.Fatalf("the group %s resumes at %v, want from %v to %v", group, got, oldest.groups[group], newest[group])
		}
		s.t.Logf("the group %s resumes at %v; it had committed %v, and %v %s earlier", group, got, last.groups[group], oldest.groups[group], maxAge)
	}
}

// verifyRetention wants the broker to delete a record of the topic shortLived.
func (s *site) verifyRetention() {
	record := &kgo.Record{Topic: shortLived, Value: []byte("expires")}
	s.eventually("a write to "+shortLived, shop, func(ctx context.Context, cl *kgo.Client) error {
		return cl.ProduceSync(ctx, record).FirstErr()
	})

	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: shortLived,
		Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: -2}}}}
	s.eventually("the retention of "+shortLived, shop, func(ctx context.Context, cl *kgo.Client) error {
		resp, err := req.RequestWith(ctx, cl)
		if err != nil {
			return err
		}
		if start := resp.Topics[0].Partitions[0].Offset; start <= record.Offset {
			return fmt.Errorf("the log starts at %d, and the expired record is at %d", start, record.Offset)
		}
		return nil
	})
}
