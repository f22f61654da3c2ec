//go:build e2e

package reboots

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// bookmarks is the group for which the test itself commits.
const bookmarks = "bookmarks"

// ledger is what the clients were promised.
type ledger struct {
	applications []*application // also those that were stopped
	sent         int            // records of the test itself
	acknowledged []harness.OrdinaryEvent
	committed    map[string]offsets // by group
	records      int                // acknowledged to anybody, at the last verification
}

// verify waits until a new client is served at the old address, and then checks everything that was promised so far.
func (s *site) verify(when string) {
	s.t.Helper()
	began := time.Now()
	next := s.write(shop, "a write "+when)
	served := time.Since(began).Round(100 * time.Millisecond)

	s.verifyCommits(when)
	s.eventually("a commit "+when, shop, func(ctx context.Context, cl *kgo.Client) error {
		return commitOffsets(ctx, cl, bookmarks, next)
	})
	s.ledger.committed[bookmarks] = next

	s.verifyRecords(when)
	s.verifyConfigs(when)
	s.t.Logf("%s %s: %s served a new client after %s, and has all %d acknowledged records", began.Format(time.TimeOnly), when, s.server(), served, s.ledger.records)
}

// write sends a record to each partition, and returns the offsets after them.
func (s *site) write(user, what string) (next offsets) {
	s.t.Helper()
	s.eventually(what, user, func(ctx context.Context, cl *kgo.Client) error {
		for p := range int32(partitions) {
			s.ledger.sent++
			r := &kgo.Record{Topic: "orders", Partition: p, Value: fmt.Appendf(nil, "test-%d", s.ledger.sent)}
			if err := cl.ProduceSync(ctx, r).FirstErr(); err != nil {
				return err
			}
			s.ledger.acknowledged = append(s.ledger.acknowledged, harness.OrdinaryEvent{At: time.Now(), What: "ok", Text: string(r.Value), Partition: p, Offset: r.Offset})
			next[p] = r.Offset + 1
		}
		return nil
	}, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	return next
}

// committedByGroup returns the offsets of the test's own group, and of all applications.
func (s *site) committedByGroup(when string) map[string]offsets {
	s.t.Helper()
	groups := []string{bookmarks}
	for _, a := range s.ledger.applications {
		groups = append(groups, a.name)
	}

	now := map[string]offsets{}
	s.eventually("the committed offsets "+when, shop, func(ctx context.Context, cl *kgo.Client) (err error) {
		for _, group := range groups {
			if now[group], err = committedOffsets(ctx, cl, group); err != nil {
				return err
			}
		}
		return nil
	})
	return now
}

// verifyCommits wants the test's own last commit, and no application's group below the commit that was last seen.
func (s *site) verifyCommits(when string) {
	s.t.Helper()
	now := s.committedByGroup(when)
	for group, before := range s.ledger.committed {
		if !now[group].reach(before) || group == bookmarks && now[group] != before {
			s.t.Fatalf("%s, the group %s has the offsets %v, but it had committed %v", when, group, now[group], before)
		}
	}
	s.ledger.committed = now
}

// verifyRecords wants each record that a producer or a consumer has reported at its offset.
func (s *site) verifyRecords(when string) {
	s.t.Helper()
	reported := map[string][]harness.OrdinaryEvent{"the test's producer": s.ledger.acknowledged}
	for _, a := range s.ledger.applications {
		reported[a.name+" producer"] = a.events("producer")
		reported[a.name+" consumer"] = a.events("consumer")
	}

	stored := s.readTopic("orders")
	s.ledger.records = 0
	for who, events := range reported {
		for _, e := range events {
			if e.What != "ok" {
				continue
			}
			if got := stored[place{e.Partition, e.Offset}]; got != e.Text {
				s.t.Fatalf("%s, a record is lost: %s reported %s at %d/%d at %s, and now %q is there", when, who, e.Text, e.Partition, e.Offset, e.At.Format(time.TimeOnly), got)
			}
			if strings.HasSuffix(who, "producer") {
				s.ledger.records++
			}
		}
	}
}

func (s *site) verifyConfigs(when string) {
	s.t.Helper()
	for topic, want := range topicConfigs {
		var got map[string]string
		s.eventually("the configs of "+topic, shop, func(ctx context.Context, cl *kgo.Client) (err error) {
			got, err = ownConfigs(ctx, cl, topic)
			return err
		})
		if !maps.Equal(got, want) {
			s.t.Fatalf("%s, the topic %s has the configs %v, want %v", when, topic, got, want)
		}
	}
}

// verifyTransactions wants both records of a committed transaction once, and none of an aborted one. The
// applications must have been stopped, because an open transaction hides the later ones.
func (s *site) verifyTransactions() (committed int) {
	s.t.Helper()
	copies := map[string]int{}
	for _, value := range s.readTopic("payments") {
		copies[value]++
	}

	for _, app := range s.ledger.applications {
		for _, e := range app.events("transactions") {
			a, b := copies[e.Text+"/a"], copies[e.Text+"/b"]
			want, ended := map[string]int{"ok": 1, "aborted": 0, "unknown": min(a, 1)}[e.What]
			if ended && (a != want || b != want) {
				s.t.Errorf("the transaction %s ended with %q at %s, and its records are there %d and %d times", e.Text, e.What, e.At.Format(time.TimeOnly), a, b)
			}
			if e.What == "ok" {
				committed++
			}
		}
	}
	return committed
}

// verifyRefused wants a user who can log in, but may not write.
func (s *site) verifyRefused(user string) {
	s.t.Helper()
	s.eventually("a response to "+user, user, func(ctx context.Context, cl *kgo.Client) error {
		err := harness.SendAs(ctx, cl, "orders", "forbidden")
		if err == nil {
			s.t.Fatalf("%s has no ACL, and could write", user)
		}
		if errors.Is(err, kerr.TopicAuthorizationFailed) {
			return nil
		}
		return err
	})
}

// server returns the name of the program that has the clients' port on the first machine.
func (s *site) server() string {
	return s.first.ask(`ss -Hltnp 'sport = :9092' | cut -d '"' -f 2 | sort -u`)
}

// verifyMigrated wants a node that serves, and that will start at the next boot.
func (s *site) verifyMigrated(when string) {
	s.t.Helper()
	if server := s.server(); server != "lockstep" {
		s.t.Fatalf("%s, the clients' port belongs to %q, want the node", when, server)
	}
	if state := s.first.ask("systemctl is-enabled lockstep"); state != "enabled" {
		s.t.Fatalf("%s, the node's unit is %s", when, state)
	}
	s.verify(when)
}

// verifyBrokerAlone wants the broker to serve with its original file, and no node on any machine.
func (s *site) verifyBrokerAlone(when string) {
	s.t.Helper()
	if got := s.first.read(brokerConfig); got != s.original {
		s.t.Fatalf("%s, the broker's file is not the original:\n%s\nwant:\n%s", when, got, s.original)
	}
	if got := s.first.ask("stat --format '%U:%G %a' " + brokerConfig); got != "root:kafka 640" {
		s.t.Fatalf("%s, the broker's file has the owner and the mode %s", when, got)
	}
	if state := s.first.ask("systemctl is-enabled lockstep"); state != "disabled" {
		s.t.Fatalf("%s, the node's unit is %s", when, state)
	}

	s.verify(when)
	if server := s.server(); server != "java" {
		s.t.Fatalf("%s, the clients' port belongs to %q, want the broker", when, server)
	}
	for _, m := range s.machines {
		if m.nspawn != nil {
			s.verifyNoNode(when, m)
		}
	}
}

// verifyNoNode wants a unit that neither runs nor waits for its next attempt.
func (s *site) verifyNoNode(when string, m *machine) {
	s.t.Helper()
	if state := m.ask("systemctl is-active lockstep"); state != "inactive" && state != "failed" {
		s.t.Fatalf("%s, the node of %s is %s", when, m.name, state)
	}
	if ports := m.ask("ss -Hltnp"); strings.Contains(ports, `"lockstep"`) {
		s.t.Fatalf("%s, a node listens on %s:\n%s", when, m.name, ports)
	}
}

// conclude stops the applications, verifies everything once more, and logs the figures of the case.
func (s *site) conclude() {
	s.t.Helper()
	s.stopApplications()
	s.verify("in the end")
	transactions := s.verifyTransactions()
	s.t.Logf("RESULT %s: %d kills, %d reboots, %d acknowledged records, %d committed transactions, offsets of %d groups",
		s.t.Name(), s.kills, s.reboots, s.ledger.records, transactions, len(s.ledger.committed))
}
