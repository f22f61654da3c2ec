//go:build e2e

package reboots

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// interruptAfterEveryStep sends SIGINT after each step of migrate. No client writes meanwhile, so it must roll back.
func (s *site) interruptAfterEveryStep() {
	s.verifyDryRun()

	step := 1
	for ; s.interruptAfter(step, func() {}) != 0; step++ {
		s.verifyRolledBack(fmt.Sprintf("step %d", step), inTurn(step))
	}
	// An interrupt comes too late only after the last step.
	if s.first.hit() || step <= fewestSteps {
		s.t.Fatalf("migrate was interrupted after step %d, and has continued", step)
	}
	s.verifyMigrated("after the migration")

	s.first.run(s.leaveLine())
	s.interruptWhileTheNodeServes(step - 1)
}

// interruptWhileTheNodeServes holds migrate before its last step until the node has adopted the topics. The rollback
// must then restore their configs. After a write through the node, there must be no rollback.
func (s *site) interruptWhileTheNodeServes(step int) {
	if s.interruptAfter(step, s.awaitNode) == 0 {
		s.t.Fatal("migrate was interrupted before the first write, and has continued")
	}
	s.verifyRolledBack("the adoption", orderly)

	s.interruptAfter(step, func() {
		s.awaitNode()
		s.write(shop, "a write through the node")
	})
	s.verifyMigrated("after an interrupt that followed a write")
	s.first.run(s.migrateLine())
	s.verifyMigrated("after the same command")
}

// interruptAfter freezes migrate after a step, calls meanwhile, and lets the command continue with SIGINT. It returns
// the exit code, which is 0 or 1. Afterwards, hit reports whether the command has ended another step.
func (s *site) interruptAfter(step int, meanwhile func()) (code int) {
	s.first.arm(step, "pause 2s")
	defer s.first.disarm()

	c := s.first.start("sh -c 'echo $$ >/run/migrate.pid; exec " + s.migrateLine() + "'; exit")
	harness.WaitFor(s.t, fmt.Sprintf("step %d", step), patience, func(context.Context) error {
		if s.first.hit() {
			return nil
		}
		if c.proc.Exited() {
			s.t.Fatalf("migrate has ended before step %d:\n%s", step, c.said.Text())
		}
		return errors.New("migrate has said:\n" + c.said.Text())
	})

	s.first.run("kill -STOP $(cat /run/migrate.pid)")
	meanwhile()
	s.first.arm(1, "pause 1ms")
	s.first.run("kill -INT $(cat /run/migrate.pid); kill -CONT $(cat /run/migrate.pid)")
	s.kills++

	if code = c.finish(); code != 0 && code != 1 {
		s.t.Fatalf("after SIGINT at step %d, migrate has the exit code %d", step, code)
	}
	return code
}

// awaitNode returns when the node serves every topic. It writes nothing.
func (s *site) awaitNode() {
	s.eventually("the node", shop, func(ctx context.Context, cl *kgo.Client) (err error) {
		if server := s.server(); server != "lockstep" {
			return fmt.Errorf("the clients' port belongs to %q", server)
		}
		for topic := range topicConfigs {
			_, unserved := endOffsets(ctx, cl, topic)
			err = errors.Join(err, unserved)
		}
		return err
	})
}

func (s *site) verifyRolledBack(from string, how shutdown) {
	s.t.Helper()
	s.verifyBrokerAlone("after the rollback from " + from)
	s.reboot(how, s.first)
	s.verifyBrokerAlone("after the rollback from " + from + " and a reboot")
}

func (s *site) verifyDryRun() {
	const state = "find /etc /var/lib/lockstep -type f -exec sha256sum {} + -o -print | sort; nft list ruleset; systemctl show --property MainPID kafka lockstep"
	before := s.first.ask(state)
	s.first.run("lockstep migrate --dry-run")
	if after := s.first.ask(state); after != before {
		s.t.Fatalf("--dry-run has changed the machine from\n%s\nto\n%s", before, after)
	}
}

// migrateWithBrokenNode wants a rollback under running applications, which must continue by themselves.
func (s *site) migrateWithBrokenNode() {
	const dropIn = "/etc/systemd/system/lockstep.service.d/broken.conf"
	s.first.write(dropIn, "[Service]\nExecStart=\nExecStart=/bin/false\n", 0o644)
	s.first.run("systemctl daemon-reload")
	s.startApplications()

	began := time.Now()
	if code := s.first.start(s.migrateLine()).finish(); code != 1 {
		s.t.Fatalf("the node cannot start, and migrate has the exit code %d", code)
	}
	s.verifyBrokerAlone("after the rollback")
	s.awaitApplications("after the rollback")
	s.logPauses("the migration that failed", began)

	// With a working unit, a node that was left enabled would start.
	s.first.run("rm " + dropIn)
	s.reboot(orderly, s.first)
	s.verifyBrokerAlone("after the rollback and a reboot")
	s.awaitApplications("after the rollback and a reboot")

	s.first.run(s.migrateLine())
	s.verifyMigrated("after the second attempt")
	s.awaitApplications("after the second attempt")
}
